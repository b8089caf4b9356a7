//! The "Leaders" panel of `report.html`, for runs that use a lock for leader election. It shows for
//! how long two clients were the leader at once, and for how long none was.

use askama::Template;

use super::Panel;
use crate::ReportError;
use crate::draw::leaders::strip;
use crate::explain::leadership::{MAX_LOCKS, sentences};
use crate::read::Run;

pub(crate) const PANEL: Panel = Panel {
    id: "leaders",
    title: "Leaders",
    open: true,
    body,
};

#[derive(Template)]
#[template(
    ext = "html",
    source = r##"
{% for lock in locks %}<p>{{ lock.sentences }}</p>
{{ lock.strip|safe }}
{% endfor %}<p class="small">Solid bars are proven, and outlined bars are possible. Faults are shaded. A client leads from its grant until it steps down or exits, except while it is paused. The time before the first election is not counted.{% if is_cut %} Some locks, workers or intervals are only in verdict.json.{% endif %}</p>
"##
)]
struct Body {
    locks: Vec<Lock>,
    is_cut: bool,
}

struct Lock {
    sentences: String,
    strip: String,
}

fn body(run: &Run) -> Result<Option<String>, ReportError> {
    let all = run.leadership();
    if all.is_empty() {
        return Ok(None);
    }
    let mut body = Body {
        locks: Vec::new(),
        is_cut: all.len() > MAX_LOCKS,
    };
    for leadership in all.iter().take(MAX_LOCKS) {
        let sentences = sentences(leadership);
        let (strip, is_cut) = strip(leadership, &run.scan.faults, &sentences);
        body.is_cut |= is_cut;
        body.locks.push(Lock { sentences, strip });
    }
    Ok(Some(body.render()?))
}
