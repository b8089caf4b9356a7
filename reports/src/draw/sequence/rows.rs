//! Builds the sequence diagram of a run's violation. It turns the operations, grants and faults
//! around the violation into rows, and drops the least important rows if there are too many.

use fencepost_checker::fold::{End, F, Grant, Stamp, Who};
use fencepost_checker::verdict::{Culprit, Role};
use fencepost_history::body::worker_named;
use fencepost_history::{Event, FaultKind, Process, Refusal};

use super::model::{Bar, Client, Place, Row, Sequence, Span, Tone, Weight, What};
use super::{evidence, requests, servers};
use crate::explain::fault_effects::suffered;
use crate::read::Run;
use crate::read::exhibit::Exhibit;
use crate::read::scan::excerpt::{Act, Answer};
use crate::read::scan::receipts::Told;
use crate::words::{about, clip};

/// The most rows and clients that fit on a slide.
const MAX_ROWS: usize = 16;
const MAX_CLIENTS: usize = 3;

/// The most servers that get a lane beside that of the service.
const MAX_SERVERS: usize = 3;

/// The diagram of an exhibit, or `None` if it has no trace. Only a finding is drawn without a
/// client.
pub(crate) fn rows(run: &Run, exhibit: &Exhibit) -> Option<Sequence> {
    let steps = exhibit.story.steps.iter().map(|s| s.index);
    let (first, last) = (steps.clone().min()?, steps.max()?);
    let close = &exhibit.close;
    let clients = clients(run, exhibit);
    if clients.is_empty() && !exhibit.is_finding() {
        return None;
    }
    let spans = server_spans(run, exhibit);
    let it = Excerpt {
        run,
        exhibit,
        clients,
        servers: servers_with_lanes(run, &spans),
        first,
        last,
    };

    let mut rows: Vec<Row> = Vec::new();
    let mut left_out = close.left_out;
    for act in &close.acts {
        match it.client(act.op.process, act.op.grant) {
            Some(client) if it.tells(act) => it.act(act, client, &mut rows),
            Some(_) => {}
            None => left_out += 1,
        }
    }
    let held: Vec<&Grant> = close.grants.iter().filter(|g| it.shown(g)).collect();
    rows.extend(held.iter().filter_map(|g| it.lease_end(g)));
    for grant in &held {
        it.renewal(grant, &mut rows);
        it.end_of_use(grant, &mut rows);
    }
    for told in &run.scan.faults {
        it.fault(told, &mut rows);
    }
    it.leaders(&mut rows);
    // At equal times, a paused client's resumption comes before its operations.
    let order = |r: &Row| !matches!(r.what, What::GoesOn(_));
    rows.sort_by_key(|r| (r.at.time, r.at.index, order(r)));
    join(&mut rows, |at| it.is_step(at));
    if let Some(culprit) = &exhibit.details().operation {
        it.mark(culprit, &mut rows);
    }
    left_out += thin(&mut rows);
    if !it.servers.is_empty() {
        it.name_clients(&mut rows);
    }

    evidence::add_missing(run, exhibit, &|event| it.lane(event), &mut rows);
    if exhibit.is_finding() || !exhibit.check.as_expected() {
        evidence::mark_violation(exhibit, &mut rows);
    }
    evidence::mark_late_write(exhibit, &mut rows);

    let failure = exhibit.finding.iter().flat_map(|case| &case.failure).next();
    let bars = held.iter().filter_map(|g| it.bar(g));
    let store = rows.iter().any(|r| touches(r, Place::Store));
    Some(Sequence {
        bars: bars.collect(),
        clients: it.clients.iter().map(|(_, lane)| lane.clone()).collect(),
        service: match run.service_name() {
            "" => "lock service".into(),
            name => clip(name, 24),
        },
        store: store.then(|| {
            match run.facts.store.fenced {
                true if run.facts.system.fence => "checks tokens",
                true => "gets no tokens",
                false => "no token check",
            }
            .into()
        }),
        rows,
        spans: (spans.into_iter())
            .filter(|span| it.servers.contains(&span.server))
            .collect(),
        servers: it.servers.clone(),
        violation: failure.map(|failure| failure.headline().into()),
        left_out,
        ..Sequence::default()
    })
}

/// The faults and leaderships of the servers during the trace, if a fault struck one of several
/// servers then.
fn server_spans(run: &Run, exhibit: &Exhibit) -> Vec<Span> {
    let (begin, end) = exhibit.span().unwrap_or_default();
    let count = run.facts.nodes.unwrap_or(0).min(u8::MAX.into()) as usize;
    let mut spans = servers::spans(&run.scan, count);
    spans.retain(|span| span.from <= end && span.until >= begin);
    spans.retain(|span| !exhibit.was_complete_before(span.from));

    if count < 2 || spans.iter().all(|span| span.fault.is_none()) {
        return Vec::new();
    }
    spans
}

/// All servers if they are few. Otherwise those that led come before those that had a fault.
fn servers_with_lanes(run: &Run, spans: &[Span]) -> Vec<usize> {
    let count = run.facts.nodes.unwrap_or(0) as usize;
    if count <= MAX_SERVERS && !spans.is_empty() {
        return (0..count).collect();
    }

    let (faults, leaderships): (Vec<_>, Vec<_>) =
        spans.iter().partition(|span| span.fault.is_some());
    let mut servers = Vec::new();
    for span in leaderships.into_iter().chain(faults) {
        if !servers.contains(&span.server) && servers.len() < MAX_SERVERS {
            servers.push(span.server);
        }
    }
    servers.sort_unstable();
    servers
}

fn touches(row: &Row, place: Place) -> bool {
    match row.what {
        What::Call { from, to, .. } | What::Answer { from, to, .. } => from == place || to == place,
        What::Note(at) => at == place,
        _ => false,
    }
}

/// The processes that the evidence cites, with their lane headings, in order of appearance.
fn clients(run: &Run, exhibit: &Exhibit) -> Vec<(u64, Client)> {
    let close = &exhibit.close;
    let mut clients: Vec<(u64, Who)> = Vec::new();
    for act in close.acts.iter().filter(|a| close.tells(a)) {
        let known = clients.iter().any(|(p, _)| *p == act.op.process);
        if !known && clients.len() < MAX_CLIENTS {
            clients.push((act.op.process, act.op.who));
        }
    }
    if let Some(op) = exhibit.details().operation
        && clients.iter().all(|(p, _)| *p != op.who.process)
    {
        clients.push((op.who.process, op.who));
    }
    // If the clients are all in different workers, the worker is enough as a name.
    let mut workers: Vec<_> = clients.iter().map(|(_, who)| who.worker).collect();
    workers.sort_unstable();
    let apart = workers.windows(2).all(|w| w[0] != w[1]);
    let lane = |(process, who): (u64, Who)| {
        let who = if apart && !run.is_case {
            who.whole()
        } else {
            who
        };
        let (name, caption) = (run.naming().name(who), String::new());
        (process, Client { name, caption })
    };
    clients.into_iter().map(lane).collect()
}

struct Excerpt<'a> {
    run: &'a Run,
    exhibit: &'a Exhibit,
    clients: Vec<(u64, Client)>,
    /// The servers that have a lane.
    servers: Vec<usize>,
    first: u64,
    last: u64,
}

impl Excerpt<'_> {
    fn client(&self, process: u64, grant: Option<u64>) -> Option<usize> {
        // After an unknown outcome, a client continues under a new process id.
        let held = self.exhibit.close.grant(grant).map(|g| g.process);
        let mut all = self.clients.iter();
        all.position(|(p, _)| *p == process || Some(*p) == held)
    }

    fn shown(&self, g: &Grant) -> bool {
        (self.first..=self.last).contains(&g.ok.index) && self.client(g.process, None).is_some()
    }

    /// Whether the operation is within the trace's period, and not under an earlier grant.
    fn tells(&self, act: &Act) -> bool {
        // A grant from before the trace is not kept.
        let grant = self.exhibit.close.grant(act.op.grant);
        let now = act.op.grant.is_none() || grant.is_some_and(|g| self.shown(g));
        // An operation that the trace cites is always shown, such as a release of another's lock.
        let ours = act.op.f == F::Acquire || now || self.exhibit.close.tells(act);
        ours && act.op.invoke.index <= self.last && act.end() >= self.first
    }

    fn is_step(&self, at: Stamp) -> bool {
        let mut steps = self.exhibit.story.steps.iter();
        steps.any(|step| (step.index, step.time) == (at.index, at.time))
    }

    fn bar(&self, g: &Grant) -> Option<Bar> {
        Some(requests::bar(self.client(g.process, None)?, g))
    }

    fn act(&self, act: &Act, client: usize, rows: &mut Vec<Row>) {
        let close = &self.exhibit.close;
        let told = close.tells(act);
        let (place, call, answer, tone, weight) = self.words(act);
        // A call and its response that are both steps of the trace need a row each.
        let has_two_steps =
            self.is_step(act.op.act) && act.answered.is_some_and(|at| self.is_step(at));
        let whole = matches!(weight, Weight::Side | Weight::Rest) && !has_two_steps;
        let weight = if told { Weight::Story } else { weight };
        let from = Place::Client(client);
        // A paused client sends its pending request only after it resumes.
        let sent = act.op.act;
        if act.held_up() && close.told(act.op.invoke.index) {
            rows.push(Row {
                at: act.op.invoke,
                what: What::Note(from),
                text: format!("is about to {}", act.op.f.name()),
                tone: Tone::Plain,
                weight: Weight::Story,
                events: vec![act.op.invoke.index],
            });
        }
        // If call and response share a row, use the response's stamp if the trace cites it.
        let heard = act.answered.filter(|at| whole && close.told(at.index));
        let mut events = vec![act.op.invoke.index];
        events.extend(act.answered.filter(|_| whole).map(|at| at.index));
        rows.push(Row {
            at: heard.unwrap_or(sent),
            what: What::Call {
                from,
                to: place,
                answered: whole && act.answered.is_some() && act.answer != Answer::Unknown,
            },
            text: match whole {
                true => format!("{call}: {answer}"),
                false => call,
            },
            tone: if whole { tone } else { Tone::Plain },
            weight,
            events,
        });
        if let Some(at) = act.answered.filter(|_| !whole) {
            rows.push(Row {
                at,
                what: What::Answer {
                    from: place,
                    to: from,
                    is_grant: act.op.f == F::Acquire && act.answer == Answer::Ok,
                },
                text: answer,
                tone,
                weight,
                events: vec![at.index],
            });
        }
    }

    /// Returns an operation's target lane, the labels of its call and response, and its style.
    fn words(&self, act: &Act) -> (Place, String, String, Tone, Weight) {
        let f = act.op.f;
        let (place, fence) = match f {
            F::Read | F::Write | F::Add => (Place::Store, act.op.fence),
            _ => (Place::Service, None),
        };
        let call = format!("{}{}", f.name(), with(fence));
        let (said, tone, weight) = match (f, &act.answer) {
            (F::Acquire, Answer::Ok) => (self.granted(act), Tone::Plain, Weight::Main),
            (F::Write | F::Add, Answer::Ok) => self.taken(act),
            (F::Write | F::Add, Answer::Refused(why)) => {
                let late = self.run.store.late(&act.op);
                let why = late.map_or_else(
                    || refused(why),
                    |l| format!("rejected: token is below {}", l.highest),
                );
                (why, Tone::Rejected, Weight::Story)
            }
            (F::Acquire | F::Renew, Answer::Refused(why)) => {
                (refused(why), Tone::Plain, Weight::Rest)
            }
            (F::Renew, Answer::Ok) => ("ok".into(), Tone::Plain, Weight::Rest),
            (_, Answer::Ok) => ("ok".into(), Tone::Plain, Weight::Side),
            (_, Answer::Refused(why)) => (refused(why), Tone::Unsure, Weight::Side),
            (_, Answer::Unknown) => ("no response".into(), Tone::Unsure, Weight::Side),
        };
        (place, call, said, tone, weight)
    }

    fn granted(&self, act: &Act) -> String {
        let made = |g: &&Grant| Some(g.ok) == act.answered && g.process == act.op.process;
        let grant = self.exhibit.close.grants.iter().find(made);
        let lease = match grant.and_then(|g| g.ttl) {
            Some(ttl) if grant.is_some_and(Grant::may_share_older_lease) => {
                format!(" for up to {}", about(ttl))
            }
            Some(ttl) => format!(" for {}", about(ttl)),
            None => String::new(),
        };
        format!("granted{lease}{}", with(grant.and_then(|g| g.fence)))
    }

    /// The label and style of a write that the store accepted.
    fn taken(&self, act: &Act) -> (String, Tone, Weight) {
        let late = self.run.store.late(&act.op).filter(|l| l.accepted);
        let close = &self.exhibit.close;
        let held = close.grant(act.op.grant);
        match (
            late,
            held.and_then(|g| g.late_write(act.op.act, &close.grants)),
        ) {
            (Some(l), _) => (
                format!("accepted after token {}", l.highest),
                Tone::Bad,
                Weight::Story,
            ),
            (None, Some(_)) => ("accepted".into(), Tone::Bad, Weight::Story),
            (None, None) => ("accepted".into(), Tone::Good, Weight::Main),
        }
    }

    /// Marks the row of the operation that caused the violation, and adds the row if it is missing.
    fn mark(&self, culprit: &Culprit, rows: &mut Vec<Row>) {
        let (place, call, note) = match culprit.role {
            Role::StaleRelease => (Place::Service, "release", "not the holder"),
            Role::StaleRenewal => (Place::Service, "renew", "not the holder"),
            Role::IgnoredRenewal => (Place::Service, "renew", "the lock was not kept"),
            Role::LateWrite => (Place::Store, "write", "too late"),
            Role::UnheldWrite => (Place::Store, "write", "without the lock"),
            Role::RefusedRenewal => (Place::Service, "renew", "refused before the lease's end"),
            Role::RefusedRelease => (
                Place::Service,
                "release",
                "not held, before the lease's end",
            ),
        };
        let Some(client) = self.client(culprit.who.process, None) else {
            return;
        };
        let from = Place::Client(client);
        let at = culprit.completion.unwrap_or(culprit.invoke);
        let is_culprit = |r: &Row| {
            let same = r.at == at || culprit.completion.is_none() && r.at.index > at.index;
            same && touches(r, from) && touches(r, place)
        };
        let n = rows.iter().position(is_culprit).unwrap_or_else(|| {
            let n = rows.partition_point(|r| r.at.time <= at.time);
            rows.insert(n, call_row(at, from, place, call));
            n
        });
        let row = &mut rows[n];
        row.text = format!("{} ({note})", row.text);
        row.weight = Weight::Story;
        if row.tone != Tone::Rejected {
            row.tone = Tone::Bad;
        }
    }

    /// The last renewal of a grant, if the trace cites it and the worker made it without a request
    /// from the controller.
    fn renewal(&self, g: &Grant, rows: &mut Vec<Row>) {
        let close = &self.exhibit.close;
        if let (Some((_, at)), Some(client)) = (g.renewed, self.client(g.process, None))
            && close.told(at.index)
            && close.acts.iter().all(|a| a.answered != Some(at))
        {
            rows.push(call_row(
                at,
                Place::Client(client),
                Place::Service,
                "renew: ok",
            ));
        }
    }

    /// Shows why a bar ends, if that happens during the trace and has no row yet.
    fn end_of_use(&self, g: &Grant, rows: &mut Vec<Row>) {
        let (Some((how, at)), Some(client)) = (g.end, self.client(g.process, None)) else {
            return;
        };
        let text = match how {
            End::Released => "begins its release",
            End::Lost => "reports that it lost the lock",
            // The fault that ended a worker has a row of its own.
            End::Closed | End::Exited => return,
        };

        let is_in_trace = self.exhibit.span().is_some_and(|(_, end)| at.time <= end);
        // A row between a write and its response would split the arrow that matters most.
        let mut writes = self.exhibit.close.acts.iter().filter(|act| act.writes());
        let is_writing = writes.any(|act| {
            act.op.grant == Some(g.id) && (act.op.invoke.index..act.end()).contains(&at.index)
        });
        if is_in_trace && !is_writing && rows.iter().all(|row| !row.events.contains(&at.index)) {
            rows.push(Row {
                at,
                what: What::Note(Place::Client(client)),
                text: text.into(),
                tone: Tone::Plain,
                weight: Weight::Main,
                events: vec![at.index],
            });
        }
    }

    /// The earliest possible expiry of a lease, if the trace cites it or the client had not
    /// released the lock by then.
    fn lease_end(&self, g: &Grant) -> Option<Row> {
        let name = &self.clients[self.client(g.process, None)?].1.name;
        let is_cited = |time: i64| (self.exhibit.story.steps.iter()).any(|step| step.time == time);
        let expiry = g
            .earliest_expiry()
            .filter(|time| is_cited(*time) || g.release.is_none_or(|r| *time < r.time))?;
        let (_, after) = self.exhibit.span()?;
        let why = if g.may_share_older_lease() {
            ", whose session may be older than its grant"
        } else {
            ""
        };
        (expiry <= after).then(|| Row {
            at: Stamp {
                index: g.renewed.map_or(g.ok, |(_, response)| response).index,
                time: expiry,
            },
            what: What::Note(Place::Service),
            text: format!("earliest possible expiry for {name}{why}"),
            tone: Tone::Unsure,
            weight: Weight::Story,
            events: Vec::new(),
        })
    }

    /// Adds a row for each change of the leading server during the trace.
    fn leaders(&self, rows: &mut Vec<Row>) {
        let taken = self.run.scan.leader_changes();
        let told = taken.filter(|(at, _)| (self.first..=self.last).contains(&at.index));
        let told = told.filter(|(at, _)| !self.exhibit.was_complete_before(at.time));
        rows.extend(told.map(|(at, node)| Row {
            at,
            what: What::Note(self.lane_of_server(node as usize)),
            text: format!("server {node} leads from now on"),
            tone: Tone::Unsure,
            weight: Weight::Story,
            events: vec![at.index],
        }));
    }

    fn lane_of_server(&self, server: usize) -> Place {
        if self.servers.contains(&server) {
            Place::Server(server)
        } else {
            Place::Service
        }
    }

    /// The lane of the client that an event comes from, or else that of the service.
    fn lane(&self, event: &Event) -> Place {
        let client = match &event.process {
            Process::Client(process) => self.client(*process, None),
            Process::Named(name) => worker_named(name).and_then(|worker| {
                (0..self.clients.len()).find(|client| self.worker_of(*client) == Some(worker))
            }),
        };
        client.map_or(Place::Service, Place::Client)
    }

    fn worker_of(&self, client: usize) -> Option<u32> {
        let mut acts = self.exhibit.close.acts.iter();
        acts.find(|act| act.op.process == self.clients[client].0)?
            .op
            .worker
    }

    /// Begins each label with the name of its client, for labels that stand beside the lanes.
    fn name_clients(&self, rows: &mut [Row]) {
        for row in rows {
            let is_own = |client: &usize| {
                touches(row, Place::Client(*client))
                    || [What::Stops(*client), What::GoesOn(*client)].contains(&row.what)
            };
            if let Some(client) = (0..self.clients.len()).find(is_own) {
                row.text = format!("{}: {}", self.clients[client].1.name, row.text);
            }
        }
    }

    /// Adds the rows of a fault that was active during the trace.
    fn fault(&self, told: &Told, rows: &mut Vec<Row>) {
        let fault = &told.fault;
        let Some(((_, to), (begin, end))) = fault.span().zip(self.exhibit.span()) else {
            return;
        };
        let is_later = fault.start.time > end || self.exhibit.was_complete_before(fault.start.time);
        if is_later || fault.end.is_some_and(|at| at.time < begin) {
            return;
        }
        let mut tell = |at, what, text, events: [Option<Stamp>; 2]| {
            rows.push(Row {
                at,
                what,
                text,
                tone: Tone::Unsure,
                weight: Weight::Story,
                events: events.iter().flatten().map(|at| at.index).collect(),
            });
        };
        let (injection, healing) = ([Some(fault.start), fault.sure], [fault.heal, fault.end]);

        let from = fault.began();
        if fault.is_on_servers() {
            let place = match &fault.targets[..] {
                [target] => target.strip_prefix("node:").and_then(|n| n.parse().ok()),
                _ => None,
            };
            let note =
                What::Note(place.map_or(Place::Service, |server| self.lane_of_server(server)));
            let [begins, ends] = told.steps();
            tell(from, note.clone(), begins, injection);
            if let Some(heal) = fault.heal.filter(|heal| heal.time <= end) {
                tell(heal, note, ends, healing);
            }
            return;
        }

        let is_hit = |client: &usize| {
            self.worker_of(*client)
                .is_some_and(|w| fault.workers.contains(&w))
        };
        for client in (0..self.clients.len()).filter(is_hit) {
            let effect = suffered(fault, to.map_or(end, |t| t.time));
            let effect = effect.trim_start_matches("was ").to_owned();
            // A client that is partitioned or has a skewed clock keeps running.
            if !fault.is(FaultKind::stops) && !fault.is(FaultKind::ends) {
                tell(from, What::Note(Place::Client(client)), effect, injection);
                continue;
            }

            tell(from, What::Stops(client), effect, injection);
            if let Some(at) = to {
                let text = if fault.is(FaultKind::ends) {
                    "is restarted"
                } else {
                    "resumes"
                };
                tell(at, What::GoesOn(client), text.to_owned(), healing);
            }
        }
    }
}

fn call_row(at: Stamp, from: Place, to: Place, text: &str) -> Row {
    Row {
        at,
        what: What::Call {
            from,
            to,
            answered: true,
        },
        text: text.into(),
        tone: Tone::Plain,
        weight: Weight::Story,
        events: vec![at.index],
    }
}

/// Formats a token as `, token 33`, or returns nothing if there is none.
fn with(fence: Option<u64>) -> String {
    fence.map_or(String::new(), |f| format!(", token {f}"))
}

fn refused(why: &str) -> String {
    match why {
        why if Refusal::Deadline.is(why) => "not sent: its own deadline had passed".to_owned(),
        // A library's free-form message is too long for a label. The event has it in full.
        other if other.contains(' ') => "an error".to_owned(),
        other => clip(other, 40),
    }
}

/// Merges each call with its response, if no row lies between them and they are not two steps of
/// the trace.
fn join(rows: &mut Vec<Row>, is_step: impl Fn(Stamp) -> bool) {
    let mut joined: Vec<Row> = Vec::with_capacity(rows.len());
    for row in rows.drain(..) {
        if let What::Answer { from, to, is_grant } = row.what
            && let Some(call) = joined.last_mut()
            && !(is_step(call.at) && is_step(row.at))
            && call.what
                == (What::Call {
                    from: to,
                    to: from,
                    answered: false,
                })
        {
            call.what = What::Call {
                from: to,
                to: from,
                answered: true,
            };
            // A grant implies its request, so the label omits the request.
            call.text = match is_grant {
                true => row.text,
                false => format!("{}: {}", call.text, row.text),
            };
            call.at = row.at;
            call.tone = row.tone;
            call.events.extend(row.events);
            continue;
        }
        joined.push(row);
    }
    *rows = joined;
}

/// Drops all rows of the lowest weight until the rest fit. Returns the number of calls dropped.
fn thin(rows: &mut Vec<Row>) -> u64 {
    let calls = |rows: &[Row]| {
        let calls = rows.iter().filter(|r| matches!(r.what, What::Call { .. }));
        calls.count() as u64
    };
    let before = calls(rows);
    for least in [Weight::Rest, Weight::Side, Weight::Main] {
        if rows.len() > MAX_ROWS {
            rows.retain(|r| r.weight < least);
        }
    }
    rows.truncate(2 * MAX_ROWS);
    before - calls(rows)
}
