//! The "Ordering conflict" panel of `report.html`, which shows why the operations of a violation
//! fit no valid sequential order. It draws a cycle of events in which each must precede the next.
//! If the history is not linearizable, it draws the operations around the point where every order
//! fails.

use askama::Template;
use fencepost_checker::{Outcome, Report};

use super::Panel;
use crate::ReportError;
use crate::draw::bars::drawn;
use crate::draw::cycle::{circle, draw, names};
use crate::read::timeline::lock_label;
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
{% if !circle.is_empty() %}<figure class="circle"><figcaption>On {{ lock }}, each event must precede the next, and the last must precede the first, so no valid order exists.</figcaption>
{{ circle|safe }}</figure>{% endif %}
{% if !picture.is_empty() %}<p>{{ prefix }}</p>
<figure>{{ picture|safe }}</figure>{% endif %}
"##
)]
struct Body {
    /// The lock of the cycle.
    lock: String,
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
    let key = run.lead().and_then(|lead| lead.close.key());
    let lock = key.map(|key| &**run.scan.fold.key_name(key));

    // The panel is about one lock, and the linearizability check may have stopped at another.
    let report = evidence::contradiction(run);
    let report = report.filter(|(own, _)| circle.is_empty() || lock == Some(own));
    let (lock, picture, prefix) = match &report {
        Some((own, report)) => (own.as_str(), bars(run, report), valid_prefix(own, report)),
        None => (lock.unwrap_or_default(), None, String::new()),
    };
    if circle.is_empty() && picture.is_none() {
        return Ok(None);
    }

    Ok(Some(
        Body {
            lock: named(lock),
            circle,
            prefix,
            picture: picture.unwrap_or_default(),
        }
        .render()?,
    ))
}

fn named(lock: &str) -> String {
    match lock {
        "" => "the lock".into(),
        name => format!("lock {:?}", lock_label(name)),
    }
}

fn bars(run: &Run, report: &Report) -> Option<String> {
    let names = names(run);
    let name_of = |process: u64| names.get(&process).cloned();
    Some(drawn(report.picture.as_deref()?, report, &name_of))
}

/// Says how far the operations of `lock` can be ordered, and what stops them.
fn valid_prefix(lock: &str, report: &Report) -> String {
    let Outcome::Violated(evidence) = &report.outcome else {
        return String::new();
    };

    let lock = named(lock);
    let mut text = match evidence.prefix {
        Some(at) => {
            format!("The acquires and releases of {lock} have a valid order up to event {at}.")
        }
        None => format!("The acquires and releases of {lock} have no valid order."),
    };
    if let Some(what) = &evidence.cannot_follow {
        text += &format!(" No operation can come next: {what}.");
    }
    text
}
