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
/// What the peers had acknowledged when it was written.
const RUNS: &str = "runs.json";
/// Why this directory may not be used any more: it was wiped or set back, or its replica removed.
const SET_BACK: &str = "set-back.json";

#[derive(Debug, Default, Serialize, Deserialize)]
struct Saved {
    incarnation: u64,
    /// The replica that the directory is of; nothing in one of an earlier version.
    #[serde(default)]
    id: Option<u64>,
    /// It was made to join a cluster; it never forms one.
    #[serde(default)]
    joined: bool,
    peers: BTreeMap<u64, u64>,
}

impl Saved {
    /// Refuses the directory of another replica: it would vote under two numbers, and its own would
    /// seem wiped.
    fn check_owner(&self, id: u64) -> io::Result<()> {
        let other = match self.id {
            Some(owner) if owner != id => format!("it is the directory of replica {owner}"),
            None if self.peers.contains_key(&id) => {
                format!("it is the directory of a replica that knows replica {id} as a peer")
            }
            _ => return Ok(()),
        };
        Err(io::Error::other(format!(
            "{other}, and this is to be replica {id}; start it with the --id and the --data that belong together"
        )))
    }
}

#[derive(Default)]
struct Known {
    saved: Saved,
    /// How far the peers were, of those directories that are admitted.
    runs: BTreeMap<u64, Run>,
    /// What of it was written down last.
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

/// Who a node is to the others.
#[derive(Debug, Clone, Default)]
pub(crate) struct Identity {
    /// Its number.
    pub id: u64,
    /// Peer addresses of all replicas, its own too, as long as the cluster has agreed on no
    /// others.
    pub peers: BTreeMap<u64, String>,
    /// A new directory waits to be added to a cluster, and forms none.
    pub join: bool,
    /// Name and shape of the cluster.
    pub cluster: String,
    /// Where it serves clients.
    pub client_url: String,
}

/// This node's memory of its peers.
pub(crate) struct PeerBook {
    /// This node.
    pub id: u64,
    /// Who is a member.
    pub roster: Roster,
    /// Who knows which format.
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
    /// Opens the book in the node's directory; a new directory draws its incarnation. Only members
    /// are ever admitted. `failed` is told if the directory turns out to have been set back, or
    /// the node to be removed.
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
        // The process may have ended between hearing of it and writing down why.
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

    /// Was its directory made to join a cluster?
    pub(crate) fn has_joined(&self) -> bool {
        self.known().saved.joined
    }

    /// Is there no other replica, and none awaited?
    pub(crate) fn is_lone(&self) -> bool {
        match self.roster.agreed() {
            Some(agreed) => agreed.members.voters() == [self.id].into(),
            None => !self.has_joined() && self.roster.others().is_empty(),
        }
    }

    /// The directory of a replica, if it was met; that of this one.
    pub(crate) fn incarnation(&self, id: u64) -> Option<u64> {
        let known = self.known();
        match id == self.id {
            true => Some(known.saved.incarnation),
            false => known.saved.peers.get(&id).copied(),
        }
    }

    /// Goes by these members from now on, if they are news. Who is none any more is not listened
    /// to.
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

    /// How far this node's log is on disk.
    pub(crate) fn sequence(&self) -> u64 {
        self.stats.sequence()
    }

    /// Counts of this node's flusher.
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

    /// What this node tells of how far logs are on disk: of its peers', and of its own.
    pub(crate) fn told(&self) -> Vec<Flushed> {
        let known = self.known();
        let own = Flushed {
            of: self.id,
            incarnation: known.saved.incarnation,
            run: self.own(),
        };
        known.of_peers().chain([own]).collect()
    }

    /// Takes what a peer tells of directories that are known here; one that was replaced is none.
    /// An error if this node's own was further than it is: it forgot what it acknowledged, and
    /// must not vote or acknowledge any more.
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

    /// This directory may not be used any more, also once it is as far again as it was.
    fn disown(&self, known: &mut Known, why: PeerError) {
        if known.disowned.is_some() {
            return;
        }
        let text = why.to_string();
        let saved = serde_json::to_vec(&text).unwrap_or_default();
        if let Err(error) = self.dir.replace(SET_BACK, &saved) {
            tracing::error!(%error, "cannot write down that this replica may not go on");
        }
        let _ = self.failed.send_replace(Some(text));
        known.disowned = Some(why);
    }

    /// What this node says of itself to `to`.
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

    /// Is it of this version and cluster, and meant for this node?
    pub(crate) fn is_of_cluster(&self, hello: &Hello) -> Result<(), PeerError> {
        let from = hello.from;
        let stranger = |what| Err(PeerError::Stranger { from, what });
        if let Some(why) = self.formats.objection(hello.version, hello.more.newest) {
            return stranger(why);
        }
        if hello.cluster != self.cluster {
            return stranger("it is of another cluster or has another secret");
        }
        if hello.to != self.id || from == self.id {
            return stranger("it meant another replica");
        }
        Ok(())
    }

    /// Admits a peer or says why not. A peer met for the first time is remembered for good.
    pub(crate) fn admit(&self, hello: &Hello) -> Result<(), PeerError> {
        let from = hello.from;
        self.is_of_cluster(hello)?;
        let stranger = |what| Err(PeerError::Stranger { from, what });
        if let Some(told) = &hello.more.members
            && self.adopt(told).is_err()
        {
            return stranger("what it told could not be written down");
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
                return stranger("it could not be written down");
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

    /// Ends this replica if a peer knows another directory under its number. To be refused is not
    /// enough: alone in its configuration, or with others that were wiped, it would serve as a
    /// second cluster.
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

    /// A peer's new connection; the receiver resolves when a newer one of the same peer comes.
    pub(crate) fn take_seat(&self, from: u64) -> oneshot::Receiver<()> {
        let (seat, displaced) = oneshot::channel();
        self.known().seats.insert(from, seat);
        displaced
    }

    /// A peer answered in this run: its log is on disk so far.
    pub(crate) fn acknowledged(&self, from: u64, run: u64, sequence: u64) {
        let mut known = self.known();
        let seen = known.runs.get_mut(&from);
        if let Some(seen) = seen.filter(|seen| seen.run == run) {
            seen.sequence = sequence.max(seen.sequence);
        }
    }

    /// Writes down what the peers acknowledged, so that one that was rolled back is known also
    /// after this node's next start. What was acknowledged since the last time is not.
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

    /// Where a node serves clients, as far as known.
    pub(crate) fn url(&self, node: u64) -> Option<String> {
        let met = self.known().urls.get(&node).cloned();
        met.or_else(|| self.roster.url(node))
    }
}

#[cfg(test)]
#[path = "peers_tests.rs"]
mod tests;
