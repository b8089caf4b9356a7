//! Builds the sequence diagram of a failed server case. It has a lane for each server, and one for
//! each client that appears in the lock's story.

use fencepost_checker::fold::Grant;
use fencepost_history::FaultKind;

use super::model::{Client, Place, Sequence, Span, Tone, What};
use super::requests::{at, bar};
use crate::explain::suite::server_story::{RIVALS, Row};
use crate::read::scan::Scan;
use crate::read::suite::{Effect, LineKind};
use crate::words::of;

/// `grants` are the grants of the lock that the trace is about.
pub(crate) fn servers(rows: &[Row], grants: &[Grant], servers: usize, scan: &Scan) -> Sequence {
    let end = rows.last().map_or(0, |row| row.line.time);
    let rows = rows.iter().filter(|row| row.line.actor != RIVALS);
    let of_clients = rows.clone().filter(|row| row.line.kind != LineKind::Server);
    let mut lanes: Vec<&str> = of_clients.map(|row| &*row.line.actor).collect();
    lanes.sort_unstable();
    lanes.dedup();
    let lane = |actor: &str| lanes.iter().position(|name| *name == actor);
    let holds = grants.iter().filter(|grant| grant.ok.time <= end);
    let bars = holds.filter_map(|grant| Some(bar(lane(&grant.who.actor()?)?, grant)));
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
            (Some(Place::Client(client)), None) if line.effect == Some(Effect::Stops) => {
                What::Stops(client)
            }
            (Some(client), None) => What::Note(client),
            (None, Some(server)) => What::Note(Place::Server(server)),
            (None, None) => What::Gap,
        };
        let text = format!("{} {}", line.actor, row.text());
        drawn.push(at(line.time, what, text.trim().into(), Tone::Plain));
    }
    let client = |name: &&str| Client {
        name: format!("client {name}"),
        caption: String::new(),
    };
    Sequence {
        clients: lanes.iter().map(client).collect(),
        servers: (0..servers).collect(),
        has_only_servers: true,
        spans: spans(scan, servers),
        rows: drawn,
        bars: bars.collect(),
        ..Sequence::default()
    }
}

/// The faults and leaderships of each server. A leadership lasts until another server is seen to
/// lead, or until the leader is killed.
pub(super) fn spans(scan: &Scan, servers: usize) -> Vec<Span> {
    // A power cut is drawn as its kill, and a failover as the change of leader.
    let applied = scan
        .faults
        .iter()
        .filter(|f| f.applied() && !f.is_power_cut());
    let faults = applied
        .map(|f| &f.fault)
        .filter(|f| f.kind != Some(FaultKind::Failover));
    let mut spans = Vec::new();
    for server in 0..servers {
        let target = format!("node:{server}").into();
        let own = faults.clone().filter(|f| f.targets.contains(&target));
        spans.extend(own.clone().map(|fault| Span {
            server,
            from: fault.start.time,
            until: fault.heal.or(fault.end).map_or(i64::MAX, |at| at.time),
            fault: Some(fault.fault.to_string()),
        }));
        let kills = own.filter(|f| f.is(FaultKind::ends)).map(|f| f.start.time);
        let ends = kills.chain(scan.leaders.iter().map(|(at, _)| at.time));
        let is_own = |leader| leader == Some(server as u32);
        for (at, _) in scan.leaders.iter().filter(|(_, leader)| is_own(*leader)) {
            let until = ends.clone().filter(|end| *end > at.time).min();
            spans.push(Span {
                server,
                from: at.time,
                until: until.unwrap_or(i64::MAX),
                fault: None,
            });
        }
    }
    spans
}
