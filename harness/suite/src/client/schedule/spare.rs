//! Starts a second set of lock servers for a case that would disturb the others, such as
//! `server-restart`. The cases normally share one set of servers. With a set of its own, one such
//! case can run at the same time as the other cases.

use std::path::Path;
use std::sync::Arc;

use fencepost_systems::host::{HostKind, HostOptions};
use fencepost_systems::system::{Params, Which};
use fencepost_testbed::Testbed;
use tokio::sync::Mutex;

use crate::options::Options;
use crate::workers::Cluster;

/// The second set of servers, which at most one case uses at a time.
pub(crate) struct SpareServers {
    /// The system to start, or `None` if a second set of servers is impossible or saves no time.
    system: Option<Which>,
    params: Params,
    /// The running servers. They are stored here so that they can be stopped if their case aborts.
    testbed: Mutex<Option<Testbed>>,
}

impl SpareServers {
    /// Decides whether a second set of servers may be started. Only built-in systems qualify,
    /// because a user's system file may name fixed paths. With `--case`, a second start would save
    /// no time.
    pub(crate) fn new(options: &Options, are_affordable: bool) -> SpareServers {
        let pays = are_affordable && options.host == HostKind::Local && options.cases.0.is_empty();
        let is_built_in = |which: &Which| matches!(which, Which::Named(_));
        SpareServers {
            system: options.system.clone().filter(is_built_in).filter(|_| pays),
            params: options.params.clone(),
            testbed: Mutex::default(),
        }
    }

    pub(super) fn are_possible(&self) -> bool {
        self.system.is_some()
    }

    /// Starts the servers, whose logs go to the case's folder `dir`.
    pub(super) async fn start(&self, usual: &Cluster, dir: &Path) -> Result<Arc<Cluster>, String> {
        let which = self.system.as_ref().ok_or("there are no spare servers")?;
        // A system remembers whether its servers are set up, so these need a new one.
        let system = which.open(self.params.clone()).map_err(|e| e.to_string())?;
        let options = HostOptions {
            run_id: fencepost_testbed::new_run_id(),
            run_dir: dir.into(),
            ..HostOptions::default()
        };
        // An aborted attempt leaves its servers running.
        self.stop().await;
        let mut slot = self.testbed.lock().await;
        let opened = Testbed::open(HostKind::Local, options).await;
        let testbed = slot.insert(opened.map_err(|e| e.to_string())?);
        let mut cluster = usual.clone();
        let started = cluster.start_servers(&system.into(), testbed).await;
        started.map_err(|e| e.to_string())?;
        cluster.meter_servers();
        Ok(Arc::new(cluster))
    }

    /// Stops the servers if they are running. A failure to stop them is only a warning.
    pub(super) async fn stop(&self) {
        let mut slot = self.testbed.lock().await;
        if let Some(testbed) = &*slot
            && let Err(e) = testbed.host.stop().await
        {
            eprintln!("warning: cannot stop the extra servers of a case: {e}");
        }
        *slot = None;
    }
}
