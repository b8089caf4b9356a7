//! Builds the sequence diagram of a case of `fencepost test --app`. It has a lane for each copy of
//! the program, and one for each service.

use std::collections::BTreeSet;

use super::model::{Client, Place, Row, Sequence, Tone, What};
use super::requests::{at, disturbance, event};
use crate::explain::suite::app::rows::{self, is_request, outcome, service};
use crate::read::suite::{Effect, TraceLine};

/// The names of the lanes, each in the order in which they are drawn.
#[derive(Default)]
struct Lanes {
    copies: BTreeSet<String>,
    services: Vec<String>,
}

/// `marked` is the tone of the marked rows.
pub(super) fn app(excerpt: &[rows::Row], marked: Tone) -> Sequence {
    let mut lanes = Lanes::default();
    for row in excerpt {
        if let rows::Row::Line { line, .. } = row {
            lanes.add(line);
        }
    }

    let drawn = Vec::from_iter(excerpt.iter().map(|row| match row {
        rows::Row::Folded(folded) => at(folded.time, What::Gap, folded.text(), Tone::Plain),
        rows::Row::Line { line, is_marked } => {
            let tone = if *is_marked {
                marked
            } else {
                disturbance(line)
            };
            lanes.draw(line, tone)
        }
    }));
    let clients = lanes.copies.iter().map(|name| Client {
        name: format!("copy {name}"),
        caption: String::new(),
    });
    Sequence {
        clients: clients.collect(),
        services: lanes.services,
        has_only_servers: true,
        rows: drawn,
        ..Sequence::default()
    }
}

impl Lanes {
    fn add(&mut self, line: &TraceLine) {
        if !line.actor.is_empty() {
            self.copies.insert(line.actor.clone());
        }
        if is_request(line) && !self.services.contains(&service(line)) {
            self.services.push(service(line));
        }
    }

    fn draw(&self, line: &TraceLine, tone: Tone) -> Row {
        // The passing of time belongs to no copy.
        let Some(copy) = self.copies.iter().position(|name| *name == line.actor) else {
            return at(line.time, What::Gap, format!("({})", line.text), tone);
        };
        if !is_request(line) {
            let text = format!("{} {}", line.actor, line.text);
            return at(line.time, event(line, copy), text, tone);
        }

        let name = service(line);
        let lane = self.services.iter().position(|known| *known == name);
        let is_delivered = line.disturbed.is_none() || line.effect == Some(Effect::Delays);
        let what = What::Request {
            from: Place::Client(copy),
            to: Place::Named(lane.unwrap_or_default()),
            answered: line.response.is_some() && is_delivered,
            outcome: outcome(line, "→"),
        };
        at(
            line.time,
            what,
            format!("{} to {name}: {}", line.actor, line.text),
            tone,
        )
    }
}
