//! The "Ordering conflict" panel of `report.html`, which shows why the operations of a violation
//! fit no valid sequential order. It draws a cycle of events in which each must precede the next.
//! If the history is not linearizable, it draws the operations around the point where every order
//! fails.

use askama::Template;
use fencepost_checker::Outcome;

use super::Panel;
use crate::ReportError;
use crate::draw::bars::drawn;
use crate::draw::cycle::{circle, draw, names};
use crate::read::{Run, evidence};

pub(crate) const PANEL: Panel = Panel {
    id: "order",
    title: "Ordering conflict",
    open: false,
    body,
};

#[derive(Template)]
#[template(
    ext = "html",
    source = r##"
{% if !circle.is_empty() %}<figure class="circle"><figcaption>Each event must precede the next, and the last must precede the first, so no valid order exists.</figcaption>
{{ circle|safe }}</figure>{% endif %}
{% if !picture.is_empty() %}<p>{{ prefix }}</p>
<figure>{{ picture|safe }}</figure>{% endif %}
"##
)]
struct Body {
    circle: String,
    prefix: String,
    picture: String,
}

fn body(run: &Run) -> Result<Option<String>, ReportError> {
    let links = circle(run);
    let circle = match links.is_empty() {
        true => String::new(),
        false => draw(&links, &|index| run.shows(index)),
    };
    let names = names(run);
    let model = evidence::contradiction(run);
    let model = model.as_ref();
    let picture =
        model.and_then(|r| Some(drawn(r.picture.as_deref()?, r, &|p| names.get(&p).cloned())));
    if circle.is_empty() && picture.is_none() {
        return Ok(None);
    }
    let prefix = match model.map(|r| &r.outcome) {
        Some(Outcome::Violated(e)) => {
            let far = e.prefix.map(|at| {
                format!(
                    "The acquires and releases of this lock have a valid order up to event {at}. "
                )
            });
            let stuck = e
                .cannot_follow
                .as_ref()
                .map(|what| format!("No operation can come next: {what}."));
            format!("{}{}", far.unwrap_or_default(), stuck.unwrap_or_default())
        }
        _ => String::new(),
    };
    Ok(Some(
        Body {
            circle,
            prefix,
            picture: picture.unwrap_or_default(),
        }
        .render()?,
    ))
}
