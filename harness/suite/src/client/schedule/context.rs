//! Defines `Context`, the state that all cases of one `fencepost test` share: the options, the
//! servers, the description of the lock, and the worker processes that can be reused.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Instant;

use tokio::sync::mpsc::UnboundedSender;
use tokio_util::sync::CancellationToken;

use super::pool::Pool;
use super::recordings::Recording;
use super::rivals::Rivals;
use super::spare::SpareServers;
use crate::client::cases::Case;
use crate::lock::Lock;
use crate::options::Options;
use crate::workers::Cluster;

/// The state that all cases of one test share.
pub(crate) struct Context {
    pub options: Options,
    pub cluster: Arc<Cluster>,
    pub lock: Lock,
    /// The shared processes of B and C, the clients that compete with the client under test.
    pub rivals: Rivals,
    /// The rival processes for attempts that use a longer lease.
    pub slow_rivals: Rivals,
    /// The idle processes of A, the client under test.
    pub victims: Pool,
    /// The idle processes of A that keep their lock objects.
    pub keeping_victims: Pool,
    /// A second set of servers, for a case that would disturb the others.
    pub spare: SpareServers,
    /// When the survey ended, from which `--budget` counts.
    pub began: Instant,
    /// The test's output folder.
    pub dir: PathBuf,
    /// How many attempts have started. The count gives each attempt a lock name of its own.
    pub started: AtomicUsize,
    /// How many started attempts are still waiting for their workers.
    pub starting: AtomicUsize,
    /// Cancelling this token ends every attempt early.
    pub stop: CancellationToken,
    /// Takes the requests of each undisturbed operation to the scheduler, which makes new cases
    /// from them. They are sent before the case has finished, so that those cases can start early.
    pub recorded: UnboundedSender<Recording>,
}

impl Context {
    pub(crate) fn new(
        options: Options,
        cluster: Arc<Cluster>,
        lock: Lock,
        rivals: Rivals,
        spare: SpareServers,
        dir: &Path,
        recorded: UnboundedSender<Recording>,
    ) -> Context {
        Context {
            options,
            cluster,
            lock,
            rivals,
            slow_rivals: Rivals::new(dir.join("logs")),
            victims: Pool::default(),
            keeping_victims: Pool::default(),
            began: Instant::now(),
            spare,
            dir: dir.into(),
            started: AtomicUsize::default(),
            starting: AtomicUsize::default(),
            stop: CancellationToken::new(),
            recorded,
        }
    }

    /// The idle processes of A that can serve `case`.
    pub(super) fn victims_for(&self, case: &Case) -> &Pool {
        if case.keeps_object {
            &self.keeping_victims
        } else {
            &self.victims
        }
    }

    /// Ends the idle processes of A.
    pub(super) fn end_victims(&self) {
        self.victims.clear();
        self.keeping_victims.clear();
    }

    /// Stops reusing the current rival processes, so that the next case starts new ones.
    pub(super) async fn retire_rivals(&self) {
        self.rivals.retire().await;
        self.slow_rivals.retire().await;
    }
}
