//! Builds the sequence diagram of a failed server case. It has a lane for each server, and one for
//! each worker that appears in the lock's story.

use fencepost_checker::fold::Grant;

use super::model::{Client, Place, Sequence, Tone, What};
use super::requests::{at, hold, process};
use crate::explain::suite::server_story::{RIVALS, Row};
use crate::read::suite::LineKind;
use crate::words::of;

/// `grants` are the grants of the lock that the trace is about.
pub(crate) fn servers(rows: &[Row], grants: &[Grant], servers: usize) -> Sequence {
    let end = rows.last().map_or(0, |row| row.line.time);
    let rows = rows.iter().filter(|row| row.line.actor != RIVALS);
    let of_clients = rows.clone().filter(|row| row.line.kind != LineKind::Server);
    let mut lanes: Vec<char> = of_clients.map(|row| process(&row.line.actor)).collect();
    lanes.sort_unstable();
    lanes.dedup();
    let lane = |actor: &str| lanes.iter().position(|name| *name == process(actor));
    let holds = grants.iter().filter(|grant| grant.ok.time <= end);
    let holds = holds.filter_map(|grant| Some(hold(lane(&grant.who.actor()?)?, grant)));
    let mut drawn = Vec::new();
    for row in rows {
        let line = &row.line;
        if row.cut_before > 0 {
            let text = format!("({} not shown)", of(row.cut_before, "line"));
            drawn.push(at(line.time, What::Gap, text, Tone::Plain));
        }
        let server = line.server.filter(|server| *server < servers);
        let what = match (lane(&line.actor).map(Place::Client), server) {
            (Some(from), Some(server)) => What::Request {
                from,
                to: Place::Server(server),
                answered: true,
                outcome: match line.leader {
                    Some(leader) if leader != server => {
                        format!("through server {server}, while server {leader} leads")
                    }
                    Some(_) => format!("through server {server}, the leader"),
                    None => format!("through server {server}"),
                },
            },
            (Some(client), None) => What::Note(client),
            (None, Some(server)) => What::Note(Place::Server(server)),
            (None, None) => What::Gap,
        };
        let text = format!("{} {}", line.actor, row.text());
        drawn.push(at(line.time, what, text.trim().into(), Tone::Plain));
    }
    let client = |name: &char| Client {
        name: name.to_string(),
        caption: String::new(),
    };
    Sequence {
        clients: lanes.iter().map(client).collect(),
        servers,
        rows: drawn,
        holds: holds.collect(),
        ..Sequence::default()
    }
}
