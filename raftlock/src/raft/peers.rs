//! Verifies the identity of the other replicas, and that they have not lost data.
//!
//! A replica whose data directory was lost or rolled back has forgotten votes and entries that it
//! acknowledged, so admitting it could lose grants. Each directory therefore has a random id, its
//! *incarnation*, and a count of log flushes that only increases. Peers remember and exchange both,
//! and reject a replica that returns with another incarnation or a lower count. A replica stops
//! taking part if it learns that its own directory was lost or rolled back.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use tokio::sync::{oneshot, watch};

use super::refusals::PeerError;
use super::roster::{Roster, Standing};
use super::runs::{Flushed, Run};
use super::wire::{Hello, More};
use crate::flaw::{self, Flaw};
use crate::format::{self, Formats};
use crate::members::Agreed;
use crate::wal::{Dir, FlushStats, read_json};

const FILE: &str = "peers.json";
/// The file that stores the flush counts that the peers have acknowledged.
const RUNS: &str = "runs.json";
/// The file that records why this directory must not be used again: it was wiped or rolled back, or
/// its replica was removed.
const SET_BACK: &str = "set-back.json";

#[derive(Debug, Default, Serialize, Deserialize)]
struct Saved {
    incarnation: u64,
    /// The replica that owns the directory. Directories from earlier versions do not record it.
    #[serde(default)]
    id: Option<u64>,
    /// The directory was created to join a cluster, so it never bootstraps one.
    #[serde(default)]
    joined: bool,
    peers: BTreeMap<u64, u64>,
}

impl Saved {
    /// Rejects another replica's directory. It would vote under two numbers, and this replica's own
    /// directory would appear to be wiped.
    fn check_owner(&self, id: u64) -> io::Result<()> {
        let other = match self.id {
            Some(owner) if owner != id => format!("it is the directory of replica {owner}"),
            None if self.peers.contains_key(&id) => {
                format!("it is the directory of a replica that knows replica {id} as a peer")
            }
            _ => return Ok(()),
        };
        Err(io::Error::other(format!(
            "{other}, but this replica's id is {id}; start it with matching --id and --data"
        )))
    }
}

#[derive(Default)]
struct Known {
    saved: Saved,
    /// The latest known run and flush count of each admitted peer.
    runs: BTreeMap<u64, Run>,
    /// The value of `runs` that was last saved to disk.
    written: BTreeMap<u64, Run>,
    disowned: Option<PeerError>,
    urls: BTreeMap<u64, String>,
    seats: BTreeMap<u64, oneshot::Sender<()>>,
}

impl Known {
    fn of_peers(&self) -> impl Iterator<Item = Flushed> {
        self.runs.iter().filter_map(|(peer, run)| {
            Some(Flushed {
                of: *peer,
                incarnation: *self.saved.peers.get(peer)?,
                run: *run,
            })
        })
    }
}

/// How a node identifies itself to its peers.
#[derive(Debug, Clone, Default)]
pub(crate) struct Identity {
    /// Its replica number.
    pub id: u64,
    /// The peer addresses of all replicas, including this one. They apply until the membership
    /// first changes.
    pub peers: BTreeMap<u64, String>,
    /// If true, a new directory waits to be added to a cluster instead of bootstrapping one.
    pub join: bool,
    /// The cluster's name and layout, which must match on all replicas.
    pub cluster: String,
    /// The URL at which it serves clients.
    pub client_url: String,
}

/// This node's record of its peers.
pub(crate) struct PeerBook {
    /// This node's replica number.
    pub id: u64,
    /// The cluster's members.
    pub roster: Roster,
    /// The data formats that each replica supports.
    pub formats: Formats,
    run: u64,
    began: u64,
    cluster: u64,
    client_url: String,
    dir: Arc<dyn Dir>,
    stats: Arc<FlushStats>,
    failed: watch::Sender<Option<String>>,
    known: Mutex<Known>,
}

impl PeerBook {
    /// Loads the peer records from the node's directory. A new directory gets a random incarnation.
    /// Only members are ever admitted.
    ///
    /// `failed` receives the reason if the directory turns out to have been rolled back, or the
    /// node is removed.
    pub(crate) fn open(
        identity: Identity,
        dir: Arc<dyn Dir>,
        stats: Arc<FlushStats>,
        failed: watch::Sender<Option<String>>,
    ) -> io::Result<Self> {
        let id = identity.id;
        if let Some(why) = read_json::<String>(&*dir, SET_BACK)? {
            return Err(io::Error::other(why));
        }
        let formats = Formats::open(&dir, &failed)?;
        let mut saved = match read_json(&*dir, FILE)? {
            Some(saved) => saved,
            None => Saved {
                incarnation: crate::chance::random(),
                ..Saved::default()
            },
        };
        saved.check_owner(id)?;
        let joins = identity.join && stats.sequence() == 0;
        if saved.id.is_none() || (joins && !saved.joined) {
            saved.id = Some(id);
            saved.joined |= joins;
            dir.replace(FILE, &serde_json::to_vec(&saved)?)?;
        }
        let written: BTreeMap<u64, Run> = read_json(&*dir, RUNS)?.unwrap_or_default();
        let urls = BTreeMap::from([(id, identity.client_url.clone())]);
        let roster = Roster::open(id, identity.peers, saved.joined, Arc::clone(&dir))?;
        // The process may have exited after learning of its removal but before recording the
        // reason.
        if roster.standing(id) == Standing::Removed {
            return Err(io::Error::other(PeerError::Removed { from: id }));
        }
        let known = Mutex::new(Known {
            saved,
            runs: written.clone(),
            written,
            urls,
            ..Known::default()
        });
        let cluster = u64::from(crc32fast::hash(identity.cluster.as_bytes()));
        Ok(PeerBook {
            id,
            roster,
            formats,
            run: crate::chance::random(),
            began: stats.sequence(),
            cluster,
            client_url: identity.client_url,
            dir,
            stats,
            failed,
            known,
        })
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock()
    }

    /// Returns true if this node's directory was created to join an existing cluster.
    pub(crate) fn has_joined(&self) -> bool {
        self.known().saved.joined
    }

    /// Returns true if this node is the only replica and is not waiting to join a cluster.
    pub(crate) fn is_lone(&self) -> bool {
        match self.roster.agreed() {
            Some(agreed) => agreed.members.voters() == [self.id].into(),
            None => !self.has_joined() && self.roster.others().is_empty(),
        }
    }

    /// The incarnation of this replica, or of a peer that has connected before.
    pub(crate) fn incarnation(&self, id: u64) -> Option<u64> {
        let known = self.known();
        match id == self.id {
            true => Some(known.saved.incarnation),
            false => known.saved.peers.get(&id).copied(),
        }
    }

    /// Switches to this member list if it is newer. Connections from removed replicas are closed.
    pub(crate) fn adopt(&self, told: &Agreed) -> io::Result<()> {
        if !self.roster.adopt(told)? {
            return Ok(());
        }
        let mut known = self.known();
        let list = &told.members.list;
        known.seats.retain(|id, _| list.contains_key(id));
        if !list.contains_key(&self.id) {
            self.disown(&mut known, PeerError::Removed { from: self.id });
        }
        Ok(())
    }

    /// The sequence number of this node's last durable flush.
    pub(crate) fn sequence(&self) -> u64 {
        self.stats.sequence()
    }

    /// The statistics of this node's flusher.
    pub(crate) fn flushes(&self) -> &FlushStats {
        &self.stats
    }

    fn own(&self) -> Run {
        Run {
            run: self.run,
            began: self.began,
            sequence: self.sequence(),
            overlapped: false,
        }
    }

    /// The flush counts that this node reports: its own and those it knows of its peers.
    pub(crate) fn told(&self) -> Vec<Flushed> {
        let known = self.known();
        let own = Flushed {
            of: self.id,
            incarnation: known.saved.incarnation,
            run: self.own(),
        };
        known.of_peers().chain([own]).collect()
    }

    /// Merges the flush counts that a peer reports. Reports about unknown or replaced directories
    /// are ignored.
    ///
    /// Fails if the reports show that this node's directory was rolled back. The node has then
    /// forgotten what it acknowledged, and must not vote or acknowledge again.
    pub(crate) fn learn(&self, told: &[Flushed]) -> Result<(), PeerError> {
        let mut known = self.known();
        for Flushed {
            of,
            incarnation,
            run,
        } in told
        {
            if *of == self.id {
                let behind = self.own().began_behind(run) || run.overlapped;
                if *incarnation == known.saved.incarnation && behind {
                    let (seen, began) = (run.sequence, self.began);
                    self.disown(&mut known, PeerError::SetBack { seen, began });
                }
            } else if known.saved.peers.get(of) == Some(incarnation) {
                let seen = known.runs.entry(*of).or_insert(*run);
                *seen = seen.merge(*run);
            }
        }
        known.disowned.clone().map_or(Ok(()), Err)
    }

    /// Permanently marks this directory as unusable, even if its flush count later catches up.
    fn disown(&self, known: &mut Known, why: PeerError) {
        if known.disowned.is_some() {
            return;
        }
        let text = why.to_string();
        let saved = serde_json::to_vec(&text).unwrap_or_default();
        if let Err(error) = self.dir.replace(SET_BACK, &saved) {
            tracing::error!(%error, "cannot record on disk that this replica must stay stopped");
        }
        let _ = self.failed.send_replace(Some(text));
        known.disowned = Some(why);
    }

    /// Builds this node's handshake message for replica `to`.
    pub(crate) fn hello(&self, to: u64, refused: Option<String>) -> Hello {
        let known = self.known();
        Hello {
            version: self.formats.in_force(),
            cluster: self.cluster,
            from: self.id,
            to,
            incarnation: known.saved.incarnation,
            run: self.own(),
            known: known.of_peers().collect(),
            client_url: self.client_url.clone(),
            refused,
            more: More {
                joined: known.saved.joined,
                members: self.roster.agreed().map(|agreed| Agreed::clone(&agreed)),
                newest: format::newest(),
            },
        }
    }

    /// Checks that the handshake has a compatible version, is from this cluster and is addressed to
    /// this node.
    pub(crate) fn is_of_cluster(&self, hello: &Hello) -> Result<(), PeerError> {
        let from = hello.from;
        let stranger = |what| Err(PeerError::Stranger { from, what });
        if let Some(why) = self.formats.objection(hello.version, hello.more.newest) {
            return stranger(why);
        }
        if hello.cluster != self.cluster {
            return stranger("it belongs to another cluster or has a different secret");
        }
        if hello.to != self.id || from == self.id {
            return stranger("its handshake was addressed to another replica");
        }
        Ok(())
    }

    /// Admits a peer, or returns the reason for refusing it. A new peer's incarnation is stored
    /// permanently.
    pub(crate) fn admit(&self, hello: &Hello) -> Result<(), PeerError> {
        let from = hello.from;
        self.is_of_cluster(hello)?;
        let stranger = |what| Err(PeerError::Stranger { from, what });
        if let Some(told) = &hello.more.members
            && self.adopt(told).is_err()
        {
            return stranger("the state that it reported could not be saved to disk");
        }
        let agreed = match self.roster.standing(from) {
            Standing::Member(incarnation) => incarnation,
            Standing::Removed => return Err(PeerError::Removed { from }),
            Standing::Unknown => return Err(PeerError::NoMember { from }),
        };
        self.learn(&hello.known)?;
        let mut known = self.known();
        let met = known.saved.peers.get(&from).copied();
        let is_other = |known: u64| known != hello.incarnation;
        if met.is_some_and(is_other) || agreed.is_some_and(is_other) {
            if !flaw::active(Flaw::AdmitWiped) {
                return Err(PeerError::Wiped { from });
            }
            known.saved.peers.insert(from, hello.incarnation);
            known.runs.remove(&from);
        }
        self.check_own(&mut known, hello)?;
        if let Some(why) = &hello.refused {
            return Err(PeerError::Refused(why.clone()));
        }
        if met.is_none() {
            known.saved.peers.insert(from, hello.incarnation);
            let saved = serde_json::to_vec(&known.saved).unwrap_or_default();
            if self.dir.replace(FILE, &saved).is_err() {
                known.saved.peers.remove(&from);
                return stranger("its state could not be saved to disk");
            }
        }
        let run = hello.run;
        let seen = *known.runs.entry(from).or_insert(run);
        if seen.run == run.run && seen.sequence > run.sequence {
            return Err(PeerError::Late { from });
        }
        let after = seen.merge(run);
        if after.overlapped || run.began_behind(&seen) {
            known.runs.insert(from, after);
            return Err(PeerError::RolledBack {
                from,
                seen: seen.sequence,
                now: run.began,
            });
        }
        known.runs.insert(from, run);
        known.urls.insert(from, hello.client_url.clone());
        self.formats.met(from, hello.more.newest);
        Ok(())
    }

    /// Stops this replica if a peer knows a different incarnation under its number. Being refused
    /// is not enough: if it were configured alone, or with other wiped replicas, it would serve as
    /// a second cluster.
    fn check_own(&self, known: &mut Known, hello: &Hello) -> Result<(), PeerError> {
        let met = hello.known.iter().filter(|told| told.of == self.id);
        let agreed = hello.more.members.iter();
        let agreed = agreed.filter_map(|told| told.members.list.get(&self.id)?.incarnation);
        let mut all = met.map(|told| told.incarnation).chain(agreed);
        if all.any(|told| told != known.saved.incarnation) && !flaw::active(Flaw::AdmitWiped) {
            self.disown(known, PeerError::Wiped { from: self.id });
        }
        known.disowned.clone().map_or(Ok(()), Err)
    }

    /// Registers a peer's connection. The receiver resolves when the same peer opens a newer one.
    pub(crate) fn take_seat(&self, from: u64) -> oneshot::Receiver<()> {
        let (seat, displaced) = oneshot::channel();
        self.known().seats.insert(from, seat);
        displaced
    }

    /// Records the flush count that a peer reported in a response during this run.
    pub(crate) fn acknowledged(&self, from: u64, run: u64, sequence: u64) {
        let mut known = self.known();
        let seen = known.runs.get_mut(&from);
        if let Some(seen) = seen.filter(|seen| seen.run == run) {
            seen.sequence = sequence.max(seen.sequence);
        }
    }

    /// Saves the peers' flush counts, so that a rollback is still detected after this node
    /// restarts. Flushes acknowledged since the last save are not covered.
    pub(crate) fn write_down(&self) -> io::Result<()> {
        let acknowledged = {
            let known = self.known();
            if known.written == known.runs {
                return Ok(());
            }
            known.runs.clone()
        };
        self.dir
            .replace(RUNS, &serde_json::to_vec(&acknowledged)?)?;
        self.known().written = acknowledged;
        Ok(())
    }

    /// The URL at which a node serves clients, if known.
    pub(crate) fn url(&self, node: u64) -> Option<String> {
        let met = self.known().urls.get(&node).cloned();
        met.or_else(|| self.roster.url(node))
    }
}

#[cfg(test)]
#[path = "peers_tests.rs"]
mod tests;
