//! A second implementation of some checks, with which tests cross-check the checker's verdicts. It
//! reads a run folder as plain JSON. It finds grants that provably overlap, refusals of a provably
//! free lock, and faults during which a service stopped although it had to keep serving.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::path::Path;

use serde_json::Value;

const MS: f64 = 1e6;

struct Hold {
    worker: String,
    owner: String,
    mode: String,
    answered: f64,
    end: f64,
}

/// Counts overlapping grants, refusals of a free lock, and faults during which required service
/// stopped. `unfreed` counts the releases in a fault-free run after which such a refusal lasted
/// longer than contention can explain.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Measured {
    pub overlaps: u64,
    /// The locks have no lease, so their end is unknown and no overlap is measured.
    pub endless: bool,
    pub refused_free: u64,
    pub unfreed: u64,
    pub unserved: u64,
}

fn text(v: &Value) -> String {
    v.as_str().map_or_else(|| v.to_string(), str::to_owned)
}

fn number(v: &Value) -> f64 {
    v.as_f64().unwrap_or(0.0)
}

pub fn measure(dir: &Path) -> Measured {
    let run = super::json(&dir.join("run.json"));
    let system = &run["system"];
    let one_holder = run["mode"].as_str().unwrap_or("exclusive") == "exclusive";
    let events = super::history(dir);
    let calm = !events.iter().any(|e| e["f"] == "fault");
    let (refused_free, unfreed) = match one_holder && system["reentrant"] != true {
        true => refused_free(&events),
        false => (0, 0),
    };
    let endless = system["lease"] != true || system["ends_with_connection"] == true;
    Measured {
        overlaps: match endless {
            true => 0,
            false => overlaps(&events, number(&system["granularity_ms"]), &run["permits"]),
        },
        endless,
        refused_free,
        unfreed: if calm { unfreed } else { 0 },
        unserved: unserved(&events, &run),
    }
}

fn overlaps(events: &[Value], granularity: f64, permits: &Value) -> u64 {
    let permits = permits.as_u64().unwrap_or(1) as usize;
    let margin = |ttl: f64| ttl * 0.01 + (5.0 + granularity) * MS;
    let lost: HashMap<String, f64> = events
        .iter()
        .filter(|e| e["f"] == "lost")
        .map(|e| {
            (
                text(&e["value"]["owner"]),
                number(&e["value"]["after"]["time"]),
            )
        })
        .collect();
    let mut asked: HashMap<u64, &Value> = HashMap::new();
    let mut live: HashMap<String, Vec<Hold>> = HashMap::new();
    let mut count = 0;
    for e in events {
        let (f, v, time) = (text(&e["f"]), &e["value"], number(&e["time"]));
        let holds = live.entry(text(&e["key"])).or_default();
        match e["process"].as_u64() {
            Some(p) if e["type"] == "invoke" => {
                asked.insert(p, e);
                if f == "release" {
                    holds.retain(|h| h.owner != text(&v["owner"]));
                }
            }
            Some(p) => {
                let Some(invoked) = asked.remove(&p) else {
                    continue;
                };
                if f != "acquire" || e["type"] != "ok" {
                    continue;
                }
                let began = number(&invoked["time"]).max(number(&v["after"]["time"]));
                let lease = match v["ttl_ms"].as_f64() {
                    Some(ms) => began + ms * MS - margin(ms * MS),
                    None => f64::INFINITY,
                };
                let (owner, mode) = (text(&v["owner"]), text(&invoked["value"]["mode"]));
                let beside = holds
                    .iter()
                    .filter(|h| {
                        let end = h
                            .end
                            .min(lost.get(&h.owner).copied().unwrap_or(f64::INFINITY));
                        let both_read = mode == "shared" && h.mode == "shared";
                        !both_read && h.owner != owner && end > time && lease > h.answered
                    })
                    .count();
                let allowed = if mode == "semaphore" { permits } else { 1 };
                count += u64::from(beside >= allowed);
                holds.push(Hold {
                    worker: format!("w{}", invoked["value"]["worker"]),
                    owner,
                    mode,
                    answered: time,
                    end: lease,
                });
            }
            None if f == "renew" && v["ok"] == true => {
                let ms = number(&v["ttl_ms"]) * MS;
                let end = number(&v["after"]["time"]) + ms - margin(ms);
                for h in holds.iter_mut().filter(|h| h.owner == text(&v["owner"])) {
                    h.end = h.end.max(end);
                }
            }
            None if f == "lost" => holds.retain(|h| h.owner != text(&v["owner"])),
            // From here on the workers exit, which ends their holds.
            None if f == "phase" && (v["phase"] == "final" || v["phase"] == "interrupted") => {
                break;
            }
            None if f == "close" => {
                let worker = text(&e["process"]);
                for holds in live.values_mut() {
                    holds.retain(|h| h.worker != worker);
                }
            }
            None => {}
        }
    }
    count
}

fn refused_free(events: &[Value]) -> (u64, u64) {
    let mut asked: HashMap<u64, &Value> = HashMap::new();
    // For each key, the periods in which some client may have held it.
    let mut taken: HashMap<String, Vec<(f64, f64)>> = HashMap::new();
    let mut grants: HashMap<String, (String, usize)> = HashMap::new();
    let mut refused: Vec<(String, f64, f64)> = Vec::new();
    for e in events {
        let Some(p) = e["process"].as_u64() else {
            continue;
        };
        if e["type"] == "invoke" {
            asked.insert(p, e);
            continue;
        }
        let Some(invoked) = asked.remove(&p) else {
            continue;
        };
        let (key, began) = (text(&invoked["key"]), number(&invoked["time"]));
        let spans = taken.entry(key.clone()).or_default();
        match (text(&e["f"]).as_str(), text(&e["type"]).as_str()) {
            ("acquire", "ok") => {
                spans.push((began, f64::INFINITY));
                grants.insert(text(&e["value"]["owner"]), (key, spans.len() - 1));
            }
            ("acquire", "info") => spans.push((began, f64::INFINITY)),
            ("acquire", _) if e["error"].as_str().is_some_and(|w| w.starts_with("busy")) => {
                let (wait, ended) = (
                    number(&invoked["value"]["wait_ms"]) * MS,
                    number(&e["time"]),
                );
                // A waiter whose refusal is late kept its place in the queue until then.
                if ended > began + wait + 100.0 * MS {
                    spans.push((began, ended));
                }
                refused.push((key, began, ended));
            }
            ("release", "ok") => {
                if let Some((key, i)) = grants.get(&text(&invoked["value"]["owner"])) {
                    taken.entry(key.clone()).or_default()[*i].1 = number(&e["time"]);
                }
            }
            _ => {}
        }
    }
    for invoked in asked.values().filter(|e| e["f"] == "acquire") {
        let span = (number(&invoked["time"]), f64::INFINITY);
        taken.entry(text(&invoked["key"])).or_default().push(span);
    }
    let free = |(key, from, to): &&(String, f64, f64)| {
        !taken[key].iter().any(|(a, b)| a <= to && b >= from)
    };
    let free: Vec<_> = refused.iter().filter(free).collect();
    let long = free.iter().filter(|(_, from, to)| to - from > 300.0 * MS);
    let after = |(key, from, _): &&(String, f64, f64)| {
        let released = taken[key].iter().filter(|(_, b)| b < from).count();
        (key.clone(), released)
    };
    let releases: HashSet<_> = long.map(after).collect();
    (free.len() as u64, releases.len() as u64)
}

/// Counts the faults that require service, but during which too few requests got a response, or no
/// lock was granted for longer than a lease can last.
fn unserved(events: &[Value], run: &Value) -> u64 {
    let leases = events.iter().filter_map(|e| match e["type"] == "ok" {
        true => e["value"]["ttl_ms"].as_f64(),
        false => None,
    });
    let allowed = run["allow"]["freed_factor"].as_f64().unwrap_or(2.0);
    let delay = number(&run["system"]["lock_delay_ms"]);
    let stands = leases
        .reduce(f64::max)
        .map_or(f64::INFINITY, |ttl| (ttl + delay) * allowed * MS);
    let of_fault = |id: &Value, action: &str, status: &str| {
        events.iter().find(|e| {
            let v = &e["value"];
            e["f"] == "fault" && v["id"] == *id && v["action"] == action && v["status"] == status
        })
    };
    let time = |e: Option<&Value>| e.map_or(f64::INFINITY, |e| number(&e["time"]));
    let load_ends = events.iter().find(|e| e["value"]["phase"] == "drain");
    let hit = |worker: &str, from: f64, to: f64| {
        let begun = |e: &&Value| {
            let affects = e["value"]["affects"].as_array().cloned();
            let its = affects.is_some_and(|a| a.iter().any(|w| w == worker));
            its && e["value"]["action"] == "install" && e["value"]["status"] == "started"
        };
        events.iter().filter(begun).any(|e| {
            let ended = time(of_fault(&e["value"]["id"], "heal", "healed"));
            number(&e["time"]) <= to && from <= ended
        })
    };
    let mut failing = 0;
    for e in events {
        let (v, serves) = (&e["value"], &e["value"]["serves"]);
        if e["f"] != "fault" || v["status"] != "installed" || !serves.is_object() {
            continue;
        }
        let from = number(&e["time"]) + number(&serves["within_ms"]) * MS;
        let until = time(of_fault(&v["id"], "heal", "started")).min(time(load_ends));
        let (mut asked, mut failed, mut granted) = (0u64, 0u64, 0u64);
        let mut refused = 0.0_f64;
        for (i, call) in events.iter().enumerate() {
            let began = number(&call["time"]);
            let acquire = call["f"] == "acquire" && call["type"] == "invoke";
            if !acquire || number(&call["index"]) <= number(&e["index"]) || began < from {
                continue;
            }
            let answer = events[i + 1..]
                .iter()
                .find(|a| a["process"] == call["process"])
                .filter(|a| number(&a["time"]) < until);
            let ended = answer.map_or(until, |a| number(&a["time"]));
            let worker = format!("worker:{}", call["value"]["worker"]);
            let patience = (number(&call["value"]["wait_ms"]) + 1000.0) * MS;
            let late = answer.is_none() && until - began > patience;
            if began >= until || !(answer.is_some() || late) || hit(&worker, began, ended) {
                continue;
            }
            let error = answer.map(|a| text(&a["error"])).unwrap_or_default();
            if error.starts_with("its worker ") {
                continue;
            }
            asked += 1;
            let kind = answer.map(|a| text(&a["type"])).unwrap_or_default();
            granted += u64::from(kind == "ok");
            let told = kind == "fail" && (error.starts_with("busy") || error.contains("expired"));
            failed += u64::from(kind != "ok" && !told);
            if error.starts_with("busy") {
                let waited = began + (number(&call["value"]["wait_ms"]) - 500.0) * MS;
                let tried = if waited > ended {
                    began
                } else {
                    began.max(waited)
                };
                refused = refused.max(tried);
            }
        }
        let short = match serves["share"].as_f64() {
            Some(share) => ((asked - failed) as f64) < share * asked as f64,
            None => failed > 2 && failed * 100 > asked,
        };
        let vain = failed == asked || refused > from + stands;
        failing += u64::from(asked > 0 && (short || (granted == 0 && vain)));
    }
    failing
}

/// Counts the applied faults by name and target: a server, or a client that was holding, releasing
/// or requesting a lock, or was idle. One fault may count for several targets.
pub fn hits(dir: &Path) -> BTreeMap<(String, String), u64> {
    let events = super::history(dir);
    let mut all = BTreeMap::new();
    for (at, begun) in events.iter().enumerate() {
        let (v, told) = (&begun["value"], |e: &Value, status: &str| {
            e["f"] == "fault" && e["value"]["action"] == "install" && e["value"]["status"] == status
        });
        let same = |e: &&Value| e["value"]["id"] == v["id"] && told(e, "installed");
        if told(begun, "started") && events[at..].iter().any(|e| same(&e)) {
            for hit in hit(&events[..at], &v["targets"]) {
                *all.entry((text(&v["fault"]), hit.to_owned())).or_default() += 1;
            }
        }
    }
    all
}

/// The roles that these targets had for each lock after these events.
fn hit(before: &[Value], targets: &Value) -> BTreeSet<&'static str> {
    let targets: Vec<String> = targets.as_array().into_iter().flatten().map(text).collect();
    if !targets.iter().any(|t| t.starts_with("worker:")) {
        return ["server"].into();
    }
    let mut open: HashMap<String, &Value> = HashMap::new();
    // The holds, by worker, lock and owner.
    let mut held: HashSet<[String; 3]> = HashSet::new();
    for e in before {
        let (process, v) = (text(&e["process"]), &e["value"]);
        let named = |worker: String| [worker, text(&e["key"]), text(&v["owner"])];
        match (text(&e["type"]).as_str(), text(&e["f"]).as_str()) {
            ("invoke", f) => {
                if f == "release" {
                    held.remove(&named(format!("worker:{}", v["worker"])));
                }
                open.insert(process, e);
            }
            (_, "lost") => drop(held.remove(&named(process.replacen('w', "worker:", 1)))),
            (kind, f) => {
                let asked = open.remove(&process);
                let worker = asked.map(|a| format!("worker:{}", a["value"]["worker"]));
                if let (Some(worker), "ok", "acquire") = (worker, kind, f) {
                    held.insert(named(worker));
                }
            }
        }
    }
    // For each lock, a later role in this code overrides an earlier one.
    let mut locks: BTreeMap<String, &'static str> = BTreeMap::new();
    for (f, word) in [("acquire", "asking"), ("release", "releasing")] {
        let its = |e: &&&Value| {
            e["f"] == f && targets.contains(&format!("worker:{}", e["value"]["worker"]))
        };
        let asked = open.values().filter(its);
        locks.extend(asked.map(|e| (text(&e["key"]), word)));
    }
    let held = held
        .into_iter()
        .filter(|[worker, ..]| targets.contains(worker));
    locks.extend(held.map(|[_, lock, _]| (lock, "holder")));
    match locks.is_empty() {
        true => ["other"].into(),
        false => locks.into_values().collect(),
    }
}

/// Compares the checker's verdicts with these measurements. The error describes any difference.
pub fn agrees(dir: &Path) -> Result<(), String> {
    let found = measure(dir);
    let verdict = super::json(&dir.join("verdict.json"));
    let check = |name: &str| &verdict["checks"][name];
    let counted = check("double-holder.service")["count"]
        .as_u64()
        .unwrap_or(0);
    if !found.endless && (found.overlaps > 0) != (counted > 0) {
        return Err(format!(
            "{}: double-holder.service counts {counted}, the measure {found:?}",
            dir.display()
        ));
    }
    let available = check("available");
    let unserved =
        available["verdict"] == "violated" && text(&available["reason"]).contains(", though ");
    if (found.unserved > 0) != unserved {
        return Err(format!(
            "{}: available says {}, the measure {found:?}",
            dir.display(),
            available["reason"]
        ));
    }
    let mut tried: BTreeMap<(String, String), u64> = BTreeMap::new();
    for t in verdict["tried"].as_array().into_iter().flatten() {
        let times = t["times"].as_u64().unwrap_or(0);
        *tried
            .entry((text(&t["fault"]), text(&t["hit"])))
            .or_default() += times;
    }
    // The end of a hold is unambiguous only if the lock has a lease and is not re-entrant.
    let run = super::json(&dir.join("run.json"));
    let plain = !found.endless && run["system"]["reentrant"] != true;
    let hits = hits(dir);
    // A fault that met locks in several states is counted for each state.
    let same =
        tried.keys().eq(hits.keys()) && tried.values().zip(hits.values()).all(|(t, h)| t >= h);
    if plain && !same {
        return Err(format!(
            "{}: tried {tried:?}, the measure {hits:?}",
            dir.display()
        ));
    }
    let freed = check("freed-in-time");
    let refused = freed["verdict"] == "violated" && text(&freed["reason"]).contains("refused");
    // The deadline for a dead holder's lock without a lease is tested in patterns.rs instead.
    let orphaned = found.endless && text(&freed["reason"]).contains("still refused");
    if refused && !orphaned && found.refused_free == 0 {
        return Err(format!(
            "{}: freed-in-time speaks of refusals, the measure finds none: {}",
            dir.display(),
            freed["reason"]
        ));
    }
    // The check waits until it is certain, and forgets what it saw before an unknown outcome.
    if found.unfreed > 8 && freed["verdict"] != "violated" {
        return Err(format!(
            "{}: freed-in-time says {}, the measure {found:?}",
            dir.display(),
            freed["reason"]
        ));
    }
    Ok(())
}
