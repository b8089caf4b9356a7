//! Compares the checks of a store, which see only the history, with the reference store's log.
//!
//! Three clients take turns at random. Each one gets a new token, reads, writes and reads again,
//! whatever the others have done meanwhile.
#![allow(clippy::unwrap_used)]

use fencepost_checker::checks::{
    HOLDER_REJECTED, LOST_UPDATE, Lineup, REJECTED_WRITE, STALE_FENCE_ACCEPTED,
};
use fencepost_checker::verdict::Verdict;
use fencepost_history::json::parse_value;
use fencepost_history::run::{OwnStore, StoreFacts};
use fencepost_history::{Event, EventType, Process, RunFile};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

use super::state::{Rules, State};
use super::wire::{Ask, Told, Verb};

const CHECKS: [&str; 4] = [
    STALE_FENCE_ACCEPTED,
    LOST_UPDATE,
    REJECTED_WRITE,
    HOLDER_REJECTED,
];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Mutation {
    None,
    NoCheck,
    UnfencedRead,
    /// A stale write is applied, and then reported as rejected.
    RejectsTooLate,
    /// A write needs a token above the highest one, which its own read has raised.
    RejectsOwnToken,
}

#[derive(Default)]
struct Client {
    process: u64,
    token: u64,
    /// The number of operations that it has begun.
    operations: u64,
    last_read: Value,
    sent: Option<Ask>,
    response: Option<Told>,
}

struct Simulation {
    mutation: Mutation,
    state: State,
    log: Vec<u8>,
    events: Vec<Event>,
    highest_granted: u64,
    highest_applied: u64,
    /// The values of the writes that were applied, but reported as rejected.
    disowned: Vec<Value>,
    has_rejected_holder: bool,
}

impl Simulation {
    fn new(mutation: Mutation) -> Simulation {
        let rules = Rules {
            fenced: mutation != Mutation::NoCheck,
            raise_on_read: !matches!(mutation, Mutation::NoCheck | Mutation::UnfencedRead),
        };
        Simulation {
            mutation,
            state: State::new(rules),
            log: Vec::new(),
            events: Vec::new(),
            highest_granted: 0,
            highest_applied: 0,
            disowned: Vec::new(),
            has_rejected_holder: false,
        }
    }

    fn record(&mut self, client: &Client, kind: EventType, f: &str, value: &Value) {
        let index = self.events.len() as u64;
        self.events.push(Event {
            index,
            time: index as i64,
            process: Process::Client(client.process),
            kind,
            f: f.into(),
            key: Some("L0".into()),
            value: parse_value(&value.to_string()).unwrap(),
            error: (kind == EventType::Fail).then(|| "stale-fence".into()),
        });
    }

    fn send(&mut self, client: &mut Client) {
        if client.operations.is_multiple_of(3) {
            self.highest_granted += 1;
            client.token = self.highest_granted;
            let grant = json!({"owner": client.token.to_string(), "fence": client.token});
            self.record(client, EventType::Invoke, "acquire", &json!({}));
            self.record(client, EventType::Ok, "acquire", &grant);
        }

        let mut request = json!({"owner": client.token.to_string(), "fence": client.token});
        let mut op = "read";
        if client.operations % 3 == 1 {
            op = "write";
            request["value"] = json!(self.events.len());
            request["prev"] = client.last_read.clone();
        }
        self.record(client, EventType::Invoke, op, &request);

        (request["id"], request["op"], request["key"]) = (json!(0), json!(op), json!("L0"));
        client.sent = Some(serde_json::from_value(request).unwrap());
        client.operations += 1;
    }

    fn apply(&mut self, ask: &Ask) -> Told {
        let token = ask.fence.unwrap().0;
        let verdict = match (self.mutation, ask.op) {
            (Mutation::RejectsTooLate, Verb::Write) => Some(true),
            (Mutation::RejectsOwnToken, Verb::Write) => Some(token > self.highest_applied),
            _ => None,
        };
        let mut told = self.state.apply(ask, verdict, 0, &mut self.log);

        if verdict == Some(true) && token < self.highest_applied {
            told.ok = false;
            self.disowned.push(json!(ask.value));
        }
        self.has_rejected_holder |= !told.ok && token == self.highest_granted;
        self.highest_applied = self.highest_applied.max(token);
        told
    }

    /// A client gives up its token after anything but an acknowledgement.
    fn respond(&mut self, client: &mut Client, told: &Told, is_lost: bool) {
        let is_read = client.sent.take().unwrap().op == Verb::Read;
        let kind = match (is_lost, told.ok) {
            (true, _) => EventType::Info,
            (false, true) => EventType::Ok,
            (false, false) => EventType::Fail,
        };

        let mut value = Value::Null;
        if is_read && kind == EventType::Ok {
            client.last_read = json!(told.value);
            value = json!({"value": told.value});
        }
        self.record(client, kind, if is_read { "read" } else { "write" }, &value);

        if kind != EventType::Ok {
            client.operations = 0;
        }
        if is_lost {
            client.process += 3;
        }
    }

    /// If `is_serial`, no operations overlap and no response is lost, so the history shows as much
    /// as the log.
    fn run(mutation: Mutation, seed: u64, is_serial: bool) -> Simulation {
        let (mut simulation, mut rng) = (Simulation::new(mutation), StdRng::seed_from_u64(seed));
        let mut clients = [0, 1, 2].map(|process| Client {
            process,
            ..Client::default()
        });

        let mut turn = 0;
        for _ in 0..3 * rng.random_range(3..20) {
            if !is_serial || clients[turn].sent.is_none() {
                turn = rng.random_range(0..3);
            }
            let client = &mut clients[turn];
            match (&client.sent, client.response.take()) {
                (None, _) => simulation.send(client),
                (Some(ask), None) => client.response = Some(simulation.apply(ask)),
                (Some(_), Some(told)) => {
                    simulation.respond(client, &told, !is_serial && rng.random_ratio(1, 8));
                }
            }
        }
        simulation
    }

    /// The checks that the history violates.
    fn by_history(&self) -> Vec<&'static str> {
        let facts = r#"{"system":{"lease":true,"fence":true},"lease":{"ttl_ms":1000}}"#;
        let mut run = RunFile::parse(facts).unwrap();
        run.store = StoreFacts::of_own(OwnStore::default());

        let mut lineup = Lineup::new(&run);
        for event in &self.events {
            assert_eq!(lineup.event(event).odd, None);
        }
        let results = lineup.finish();
        let mut violated = CHECKS.to_vec();
        violated.retain(|check| results[*check].verdict == Verdict::Violated);
        violated
    }

    /// The checks whose property the store has broken, according to its log.
    fn by_log(&self) -> Vec<&'static str> {
        let (mut highest, mut current, mut violated) = (0, Value::Null, Vec::new());
        for line in serde_json::Deserializer::from_slice(&self.log).into_iter::<Value>() {
            let line = line.unwrap();
            if line["accepted"] == false {
                continue;
            }
            if line["op"] == "read" {
                violated.extend(self.disowned.contains(&current).then_some(REJECTED_WRITE));
                continue;
            }

            let token = line["fence"].as_u64().unwrap();
            violated.extend((token < highest).then_some(STALE_FENCE_ACCEPTED));
            violated.extend((line["prev"] != current).then_some(LOST_UPDATE));
            (highest, current) = (highest.max(token), line["value"].clone());
        }
        violated.extend(self.has_rejected_holder.then_some(HOLDER_REJECTED));
        violated
    }
}

const MUTATIONS: [(Mutation, &str); 5] = [
    (Mutation::NoCheck, STALE_FENCE_ACCEPTED),
    (Mutation::NoCheck, LOST_UPDATE),
    (Mutation::UnfencedRead, LOST_UPDATE),
    (Mutation::RejectsTooLate, REJECTED_WRITE),
    (Mutation::RejectsOwnToken, HOLDER_REJECTED),
];

#[test]
fn correct_store_violates_nothing() {
    for seed in 0..500 {
        let simulation = Simulation::run(Mutation::None, seed, false);
        assert_eq!(simulation.by_log(), [""; 0], "seed {seed}");
        assert_eq!(simulation.by_history(), [""; 0], "seed {seed}");
    }
}

#[test]
fn log_confirms_every_violation() {
    for (mutation, expected) in MUTATIONS {
        let mut found = 0;
        for seed in 0..300 {
            let simulation = Simulation::run(mutation, seed, false);
            let (by_history, by_log) = (simulation.by_history(), simulation.by_log());
            for check in &by_history {
                assert!(by_log.contains(check), "{mutation:?}, seed {seed}: {check}");
            }
            found += usize::from(by_history.contains(&expected));
        }
        assert!(found >= 10, "{mutation:?}: {expected} in {found} of 300");
    }
}

#[test]
fn serial_history_shows_what_the_log_shows() {
    for (mutation, check) in MUTATIONS {
        for seed in 0..300 {
            let simulation = Simulation::run(mutation, seed, true);
            assert_eq!(
                simulation.by_history().contains(&check),
                simulation.by_log().contains(&check),
                "{mutation:?}, seed {seed}: {check}"
            );
        }
    }
}
