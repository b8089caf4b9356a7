//! Starts and stops one cluster of the service under test.

use std::path::Path;
use std::sync::Arc;

use fencepost_systems::host::HostOptions;
use fencepost_systems::images::Say;
use fencepost_systems::system::{SNAPSHOT_WRITES, System, Which};
use fencepost_testbed::{RunError, Testbed};
use indicatif::ProgressBar;
use tokio_util::sync::CancellationToken;

use crate::options::Options;
use crate::servers::cases::ServerList;
use crate::workers::Cluster;

/// A number of writes between snapshots that is so high that no case causes a snapshot.
const RARE_SNAPSHOT_WRITES: u64 = 100_000;

/// What all clusters of one test share.
pub(super) struct Site {
    pub options: Options,
    pub bar: ProgressBar,
    /// Cancelled when the test is interrupted.
    pub stop: CancellationToken,
}

/// One running cluster of the service under test. Its owner must call [`Deployment::stop`].
pub(super) struct Deployment {
    pub cluster: Arc<Cluster>,
    pub system: Arc<dyn System>,
    testbed: Testbed,
}

impl Deployment {
    /// Starts the servers, configured for the steps in `list`. Their logs go to `dir`.
    pub(super) async fn start(
        site: &Site,
        list: &ServerList,
        dir: &Path,
    ) -> Result<Self, RunError> {
        let options = &site.options;
        let which = options.system.as_ref();
        let which = which.ok_or(RunError::Wrong(
            "--servers needs a system with servers".into(),
        ))?;

        let mut params = options.params.clone();
        params.extend(list.needs_fuse().then(|| ("disk".into(), "layered".into())));
        let is_in_file =
            matches!(which, Which::Described(file) if file.params.contains_key(SNAPSHOT_WRITES));
        let is_given = options
            .flags
            .iter()
            .any(|word| word.starts_with(SNAPSHOT_WRITES));
        if list.replays_log() && !is_given && (is_in_file || params.contains_key(SNAPSHOT_WRITES)) {
            params.insert(SNAPSHOT_WRITES.into(), RARE_SNAPSHOT_WRITES.into());
        }

        // A system remembers whether its servers are set up, so each cluster needs a new one.
        let system: Arc<dyn System> = which.open(params)?.into();

        let logs = dir.join("logs");
        std::fs::create_dir_all(&logs).map_err(RunError::io(logs.display().to_string()))?;

        let run_id = fencepost_testbed::new_run_id();
        let bar = site.bar.clone();
        let host_options = HostOptions {
            run_id: run_id.clone(),
            run_dir: dir.into(),
            image: options.image.clone(),
            running: system.running(),
            say: Say::new(move |text| bar.set_message(text.to_owned())),
            ..HostOptions::default()
        };
        let mut testbed = Testbed::open(options.host, host_options).await?;

        let started = tokio::select! {
            started = Cluster::start(options, Some(&system), &mut testbed, &run_id, dir) => started,
            _ = site.stop.cancelled() => Err(RunError::Interrupted),
        };
        match started {
            Ok(cluster) => Ok(Deployment {
                cluster: Arc::new(cluster),
                system,
                testbed,
            }),
            Err(error) => {
                stop(&testbed).await;
                Err(error)
            }
        }
    }

    pub(super) async fn stop(self) {
        stop(&self.testbed).await;
        drop(self);
        fencepost_testbed::release_free_memory();
    }
}

async fn stop(testbed: &Testbed) {
    if let Err(e) = testbed.host.stop().await {
        eprintln!("warning: stopping the servers: {e}; `fencepost heal` removes what is left");
    }
}
