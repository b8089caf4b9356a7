//! Why no order explains the evidence: the circle of events that must each precede the next, and
//! for answers that contradict each other how far they can be explained.

use askama::Template;
use fencepost_checker::Outcome;

use super::Panel;
use crate::ReportError;
use crate::draw::bars::drawn;
use crate::draw::cycle::{circle, draw, names};
use crate::read::Run;

pub(crate) const PANEL: Panel = Panel {
    id: "order",
    title: "Why it cannot be right",
    open: false,
    body,
};

#[derive(Template)]
#[template(
    ext = "html",
    source = r##"
{% if !circle.is_empty() %}<figure class="circle"><figcaption>Each of these must come before the next, and the last before the first: no order has room for all of them.</figcaption>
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
    let model = run.contradiction.as_deref();
    let picture =
        model.and_then(|r| Some(drawn(r.picture.as_deref()?, r, &|p| names.get(&p).cloned())));
    if circle.is_empty() && picture.is_none() {
        return Ok(None);
    }
    let prefix = match model.map(|r| &r.outcome) {
        Some(Outcome::Violated(e)) => {
            let far = e.prefix.map(|at| {
                format!(
                    "Up to event {at} some order explains every acquire and release of this lock. "
                )
            });
            let stuck = e
                .cannot_follow
                .as_ref()
                .map(|what| format!("Then nothing can follow: {what}."));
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
