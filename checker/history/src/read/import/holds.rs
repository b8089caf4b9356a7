//! Works out from application logs how long each client held a lock: from its grant to the last
//! line that shows it as the holder.
//!
//! A log may lack any line. If no line ends a hold, a release is inserted at the last line that
//! shows the holder. If a release has no grant, its hold may have begun at any earlier time. Such a
//! release is marked as *unmatched* if that hold may have overlapped another, and is otherwise
//! dropped. [`Source`] lets a check include or leave out inserted and unmatched releases.

use hashbrown::HashMap;

use super::calls::{Call, Calls};
use super::entry::Entry;
use super::evidence::Source;
use super::settings::{Place, Settings};
use crate::EventType;

/// Lengthens each lease that was computed from an expiry time by the wait for its response, because
/// the checker counts a lease from its request.
pub(super) fn count_leases_from_requests(calls: &Calls, entries: &mut [Entry]) {
    for call in &calls.all {
        let Some(last) = call.last.filter(|last| entries[*last].lock.ttl_by_expiry) else {
            continue;
        };
        let waited = entries[last].time.saturating_sub(entries[call.first].time);
        entries[last].lock.ttl_ms += waited as f64 / 1e6;
    }
}

/// Whether some grant has a line of its own for its request, and no expiry time.
pub(super) fn has_waits(calls: &Calls, entries: &[Entry]) -> bool {
    calls.all.iter().any(|call| {
        let response = call.last.filter(|last| *last != call.first);
        response.is_some_and(|last| !entries[last].lock.ttl_by_expiry)
    })
}

/// What the lines so far show about one owner of one lock.
#[derive(Default)]
struct Holder {
    /// The calls that granted its open holds. The innermost is the last.
    open: Vec<usize>,
    /// How its last hold ended: `Ok` is a release, and `Info` is a loss.
    end: Option<EventType>,
    /// The indexes in [`Calls::second_grants`] of this owner's grants that no extra release has
    /// matched yet. The owner may be two clients with the same name.
    second_grants: Vec<usize>,
    /// The lock's latest grant went to another owner.
    has_rival: bool,
}

struct Sweep<'a> {
    calls: &'a mut Calls,
    entries: &'a mut [Entry],
    settings: &'a Settings,
}

pub(super) fn follow(calls: &mut Calls, entries: &mut [Entry], settings: &Settings) {
    let mut order: Vec<usize> = (0..calls.all.len()).collect();
    order.retain(|n| entries[calls.all[*n].first].owner.is_some());
    order.sort_by_key(|n| calls.all[*n].decisive_entry(entries));
    let mut sweep = Sweep {
        calls,
        entries,
        settings,
    };
    let mut holders: HashMap<_, Holder> = HashMap::new();
    let (mut first_owners, mut latest) = (HashMap::new(), HashMap::new());
    for n in order {
        let call = &sweep.calls.all[n];
        let key = call.key(sweep.entries).cloned();
        let owner = sweep.entries[call.first].owner.clone();
        let holder = holders.entry((key.clone(), owner.clone())).or_default();
        holder.has_rival = latest.get(&key).is_some_and(|latest| *latest != owner);
        if call.succeeded(sweep.entries) {
            let first_owner = first_owners.entry(key.clone()).or_insert(owner.clone());
            sweep.calls.has_handoff |= *first_owner != owner;
        }
        sweep.add(n, holder);
        if holder.open.last() == Some(&n) {
            latest.insert(key, owner);
        }
    }
    for holder in holders.values_mut() {
        sweep.close(holder, Source::MissingRelease);
    }
    let is_redundant = |call: &mut Call| call.source == Source::Redundant;
    calls.redundant = calls.all.extract_if(.., is_redundant).count() as u64;
}

/// The first grant that began a second hold of its owner, if both holds were released.
pub(super) fn double_hold(calls: &Calls, entries: &[Entry]) -> Option<Place> {
    let (entry, _) = calls.second_grants.iter().find(|(_, overlaps)| *overlaps)?;
    Some(entries[*entry].place.clone())
}

pub(super) fn note_on_second_grants(calls: &Calls, entries: &[Entry]) -> Option<String> {
    let (first, _) = calls.second_grants.first()?;
    let (count, place) = (calls.second_grants.len(), &entries[*first].place);
    Some(format!(
        "grants to an owner that already held the lock: {count}, the first at {place}; each is \
         taken to end the hold before it, so two threads of one name are not told apart"
    ))
}

impl Sweep<'_> {
    fn add(&mut self, n: usize, holder: &mut Holder) {
        let call = &self.calls.all[n];
        let succeeded = call.succeeded(self.entries);
        let f = &mut self.entries[call.first].action.f;
        // A log that begins within a hold may show its renewals and not its grant.
        let may_start_hold = holder.open.is_empty() && holder.end != Some(EventType::Ok);
        if &**f == "renew" && succeeded && may_start_hold && !self.settings.tokens {
            *f = "acquire".into();
        }
        if &**f == "acquire" && succeeded {
            self.grant(n, holder);
        } else if &**f == "acquire" {
            // If a rival has been granted the lock since, a new acquire means that the owner gave
            // up its hold. But if the log shows both the request and its refusal, another of its
            // threads may have sent it.
            let response = call.last.filter(|last| *last != call.first);
            let kind = response.and_then(|last| self.entries[last].action.kind);
            if holder.has_rival && kind != Some(EventType::Fail) {
                self.close(holder, Source::MissingRelease);
            }
        } else if let Some(grant) = self.grant_of(n, holder) {
            self.calls.all[grant].last_seen = Some(self.calls.all[n].first);
            self.release_or_renewal(n, holder);
        } else {
            self.close(holder, Source::MissingRelease);
            self.without_grant(n, holder);
        }
    }

    fn grant(&mut self, n: usize, holder: &mut Holder) {
        let line = self.calls.all[n].last;
        let token = |call: usize| self.calls.all[call].token(self.entries);
        let is_same_grant = |grant: &&usize| token(n).is_some() && token(n) == token(**grant);
        if let Some(grant) = holder.open.last().filter(is_same_grant) {
            self.calls.all[*grant].last_seen = line;
            if self.settings.single_holder {
                self.calls.all[n].source = Source::Redundant;
                return;
            }
        } else if holder.has_rival {
            self.close(holder, Source::MissingRelease);
        } else if self.settings.single_holder && !holder.open.is_empty() {
            let entry = self.calls.all[n].decisive_entry(self.entries);
            holder.second_grants.push(self.calls.second_grants.len());
            self.calls.second_grants.push((entry, false));
            self.close(holder, Source::ImpliedRelease);
        }
        self.calls.all[n].last_seen = line;
        holder.open.push(n);
    }

    /// The open hold that a release or renewal belongs to, unless its token shows another.
    fn grant_of(&self, n: usize, holder: &Holder) -> Option<usize> {
        let (call, grant) = (&self.calls.all[n], *holder.open.last()?);
        let token = call.token(self.entries);
        let latest_token = self.entries[self.calls.all[grant].last_seen?].get("fence");
        let is_known = token == self.calls.all[grant].token(self.entries) || token == latest_token;
        let may_be_new = &*self.entries[call.first].action.f != "release" && !holder.has_rival;
        (token.is_none() || is_known || may_be_new).then_some(grant)
    }

    fn release_or_renewal(&mut self, n: usize, holder: &mut Holder) {
        let call = &self.calls.all[n];
        let (first, last) = call.entries(self.entries);
        let kind = last.map_or(Some(EventType::Ok), |last| last.action.kind);
        let is_refused =
            kind == Some(EventType::Fail) || call.held(self.entries) == Some(Some(false));
        if is_refused {
            // The grant that the service denies may be a later one, whose line is missing.
            self.calls.all[n].source = Source::Unmatched;
            return;
        } else if &*first.action.f != "release" {
            return;
        }
        holder.open.pop();
        holder.end = kind;
        // Applications log "released" even if the lease has ended and a rival has the lock.
        let is_late = holder.has_rival && self.settings.leases && call.held(self.entries).is_none();
        if let (Some(last), Some(EventType::Ok), true) = (call.last, kind, is_late) {
            self.entries[last].action.kind = Some(EventType::Info);
            self.calls.late.push(last);
        }
    }

    /// Handles a release or renewal without a grant. Its hold may have begun at any earlier time.
    fn without_grant(&mut self, n: usize, holder: &mut Holder) {
        let call = &mut self.calls.all[n];
        if self.settings.has_initial && holder.end.is_none() {
            holder.end =
                (&*self.entries[call.first].action.f == "release").then_some(EventType::Ok);
            return;
        }
        let denies_hold = call.last.is_some() && !call.succeeded(self.entries);
        let may_overlap = holder.has_rival || !holder.second_grants.is_empty();
        if denies_hold || holder.end == Some(EventType::Info) || !may_overlap {
            call.source = Source::Redundant;
            return;
        }
        // With an unknown outcome, a release could excuse a later hold of its owner.
        call.source = Source::Unmatched;
        let last = *call.last.get_or_insert(call.first);
        self.entries[last].action.kind = Some(EventType::Ok);
        if &*self.entries[call.first].action.f == "release"
            && let Some(second_grant) = holder.second_grants.pop()
        {
            self.calls.second_grants[second_grant].1 = true;
        }
    }

    /// Ends each open hold at the last line that shows it.
    fn close(&mut self, holder: &mut Holder, source: Source) {
        for grant in holder.open.drain(..) {
            let grant = &self.calls.all[grant];
            let line = grant.last_seen.unwrap_or(grant.first);
            self.entries[line].key = grant.key(self.entries).cloned();
            self.entries[line].owner = self.entries[grant.first].owner.clone();
            self.calls.all.push(Call {
                source,
                ..Call::new(line, Some(line))
            });
        }
    }
}
