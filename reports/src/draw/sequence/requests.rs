//! Builds the sequence diagram of a failed `fencepost test` case, from the requests that led to the
//! failure. It has a lane for each client process, and one for the lock service.

use fencepost_checker::fold::{Grant, Stamp};

use super::model::{Bar, Client, Place, Row, Sequence, Tone, Weight, What};
use crate::explain::suite::excerpt;
use crate::read::scan::holds::Hold;
use crate::read::suite::{Effect, TraceLine};
use crate::words::of;

/// One lane for each process that appears in `rows`, and one for the servers of `service`.
pub(crate) fn requests(rows: &[excerpt::Row], grants: &[Grant], service: &str) -> Sequence {
    let (start, end) = match (rows.first(), rows.last()) {
        (Some(first), Some(last)) => (first.end, last.end),
        _ => (0, 0),
    };
    let visible = |g: &&Grant| g.ok.time <= end && Hold::of(g).until() >= start;
    let grants: Vec<(char, &Grant)> = (grants.iter().filter(visible))
        .filter_map(|g| Some((process(&g.who.actor()?), g)))
        .collect();
    let mut lanes: Vec<char> = (rows.iter().map(|row| process(&row.line.actor)))
        .chain(grants.iter().map(|(name, _)| *name))
        .collect();
    lanes.sort_unstable();
    lanes.dedup();
    let lane = |name: char| lanes.partition_point(|known| *known < name);
    // A lane that shows only one client of its process, such as `C2`, has that client's name.
    let title = |name: char| {
        let actors = rows.iter().map(|row| row.line.actor.clone());
        let first = actors.filter(|actor| process(actor) == name).min();
        first.unwrap_or(name.into())
    };
    let clients = lanes.iter().map(|name| Client {
        name: format!("client {}", title(*name)),
        caption: if *name == 'A' { "under test" } else { "rival" }.into(),
    });
    let bars = grants.iter().map(|(name, g)| bar(lane(*name), g));
    let drawn = rows.iter().flat_map(|row| {
        let gap = (row.cut_before > 0).then(|| {
            let text = format!("({} not shown)", of(row.cut_before, "line"));
            at(row.line.time, What::Gap, text, Tone::Plain)
        });
        gap.into_iter()
            .chain([draw(row, lane(process(&row.line.actor)))])
    });
    Sequence {
        clients: clients.collect(),
        service: service.into(),
        rows: drawn.collect(),
        bars: bars.collect(),
        ..Sequence::default()
    }
}

pub(super) fn bar(client: usize, grant: &Grant) -> Bar {
    Bar {
        client,
        hold: Hold::of(grant),
    }
}

/// `A` for both `A` and `A2`, because requests are attributed to processes.
fn process(actor: &str) -> char {
    actor.chars().next().unwrap_or('?')
}

fn draw(row: &excerpt::Row, lane: usize) -> Row {
    let line = &row.line;
    if !row.is_request() {
        let text = format!("{} {}", line.actor, line.text);
        return at(row.end, event(line, lane), text, Tone::Plain);
    }
    let what = What::Request {
        from: Place::Client(lane),
        to: Place::Service,
        answered: line.response.is_some() && line.disturbed.is_none(),
        outcome: row.outcome("→"),
    };
    at(row.end, what, line.text.clone(), disturbance(line))
}

/// How a line that is no request is drawn in the lane of its client.
pub(super) fn event(line: &TraceLine, lane: usize) -> What {
    match line.effect {
        Some(Effect::Stops) => What::Stops(lane),
        Some(Effect::Resumes) => What::GoesOn(lane),
        _ => What::Note(Place::Client(lane)),
    }
}

/// The tone that shows what the proxy did to a request.
pub(super) fn disturbance(line: &TraceLine) -> Tone {
    match (&line.disturbed, line.effect) {
        (None, _) => Tone::Plain,
        (Some(_), Some(Effect::Delays)) => Tone::Late,
        (Some(_), _) => Tone::Lost,
    }
}

pub(super) fn at(time: i64, what: What, text: String, tone: Tone) -> Row {
    Row {
        at: Stamp { index: 0, time },
        what,
        text,
        tone,
        weight: Weight::Story,
        events: Vec::new(),
    }
}
