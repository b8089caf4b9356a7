//! Corrects what a line says about the end of a hold, by the lines before it.

use hashbrown::{HashMap, HashSet};

use super::calls::Calls;
use super::entry::Entry;
use crate::EventType;

/// The checker counts a lease from its request, so a lease that was computed from an expiry time
/// must include the wait for the response.
pub(super) fn count_leases_from_requests(calls: &Calls, entries: &mut [Entry]) {
    for call in &calls.all {
        let Some(last) = call.last.filter(|last| entries[*last].lock.ttl_by_expiry) else {
            continue;
        };
        let waited = entries[last].time.saturating_sub(entries[call.first].time);
        entries[last].lock.ttl_ms += waited as f64 / 1e6;
    }
}

/// Applications log "released" even if the lease has ended, so the line does not prove that the
/// lock was still held. After a grant to another owner, its outcome becomes unknown. After "lease
/// lost", which already is a release of unknown outcome, it is left out.
pub(super) fn weaken_late_releases(calls: &mut Calls, entries: &mut [Entry]) {
    let mut steps = Vec::new();
    for (n, call) in calls.all.iter().enumerate() {
        match (&*entries[call.first].action.f, call.last) {
            ("acquire", Some(last)) if call.succeeded(entries) => steps.push((last, n, true)),
            ("release", Some(_)) => steps.push((call.first, n, false)),
            _ => {}
        }
    }
    steps.sort_unstable();
    let (mut latest, mut holding, mut lost) = (HashMap::new(), HashSet::new(), HashSet::new());
    let (mut late, mut redundant) = (Vec::new(), HashSet::new());
    for (_, n, is_grant) in steps {
        let call = &calls.all[n];
        let (key, owner) = (call.key(entries), entries[call.first].owner.as_deref());
        let Some(last) = call.entries(entries).1 else {
            continue;
        };
        let plain = last.lock.is_log_line && call.held(entries).is_none();
        if is_grant {
            latest.insert(key, owner);
            holding.insert((key, owner));
            lost.remove(&(key, owner));
        } else if last.action.kind == Some(EventType::Info) {
            holding.remove(&(key, owner));
            lost.insert((key, owner));
        } else if last.action.kind == Some(EventType::Ok) {
            let (was_held, was_lost) = (holding.remove(&(key, owner)), lost.remove(&(key, owner)));
            if plain && was_lost {
                redundant.insert(n);
            } else if plain && was_held && latest.get(&key) != Some(&owner) {
                late.extend(call.last);
            }
        }
    }
    drop((latest, holding, lost));
    (calls.late, calls.after_loss) = (late.len() as u64, redundant.len() as u64);
    for last in late {
        entries[last].action.kind = Some(EventType::Info);
    }
    let mut positions = 0usize..;
    calls
        .all
        .retain(|_| positions.next().is_some_and(|n| !redundant.contains(&n)));
}
