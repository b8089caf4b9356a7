//! A lock that was given away twice: who got it, and from whom it should have been kept.

use fencepost_checker::fold::{F, Grant};

use crate::read::Run;
use crate::words::{clip, seconds};

pub(crate) struct Twice {
    /// Who was granted the story's lock while it surely was another's, since when that had it, and
    /// whether a store could still tell the two apart.
    pub how: String,
    /// Somebody else had released it.
    pub stray: bool,
}

pub(crate) fn of(run: &Run) -> Option<Twice> {
    let close = &run.scan.close;
    let told = |g: &&Grant| close.told(g.ok.index) || close.told(g.acquire.index);
    let held: Vec<&Grant> = close.grants.iter().filter(told).collect();
    let from = |b: &Grant| {
        let mut before = held.iter().filter(|a| a.ok.index < b.ok.index);
        before.find(|a| a.conflicts(b) && a.outlasts(b.ok)).copied()
    };
    let (a, b) = held.iter().find_map(|b| Some((from(b)?, *b)))?;
    let whole = a.who.worker != b.who.worker;
    let name = |g: &Grant| if whole { g.who.whole() } else { g.who }.to_string();
    let fences = match (a.fence, b.fence) {
        (Some(x), Some(y)) if x == y => {
            format!(" Both got fencing token {x}, so that no store can tell them apart.")
        }
        (Some(x), Some(y)) if x > y => {
            format!(
                " The newer one's fencing token is lower ({y} < {x}): a store that checks them refuses the wrong one."
            )
        }
        _ => String::new(),
    };
    let stray = close.acts.iter().find(|r| {
        let at = r.op.invoke.index;
        let between = (a.ok.index..b.ok.index).contains(&at) && close.told(at);
        r.op.f == F::Release && between && r.op.grant != Some(a.id)
    });
    let freed = stray.as_ref().map_or(String::new(), |r| {
        let at = seconds(r.op.invoke.time);
        format!(
            ": {} had released it at {at}, though it was not its own",
            r.op.who.whole()
        )
    });
    let how = format!(
        "At {} {} was granted the lock \"{}\", which {} had been granted at {} and still held{freed}.{fences}",
        seconds(b.ok.time),
        name(b),
        clip(&b.name, 40),
        name(a),
        seconds(a.ok.time),
    );
    let stray = stray.is_some();
    Some(Twice { how, stray })
}
