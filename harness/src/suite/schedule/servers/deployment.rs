//! Starts and stops one cluster of the service under test.

use std::path::Path;
use std::sync::Arc;

use indicatif::ProgressBar;
use tokio_util::sync::CancellationToken;

use crate::host::HostOptions;
use crate::images::Say;
use crate::suite::driver::Cluster;
use crate::suite::options::Options;
use crate::system::System;
use crate::testbed::{self, RunError, Testbed};

/// What all clusters of one test share.
pub(super) struct Site {
    pub options: Options,
    pub bar: ProgressBar,
    /// Cancelled when the test is interrupted.
    pub stop: CancellationToken,
}

/// Its owner ends it with [`Deployment::stop`].
pub(super) struct Deployment {
    pub cluster: Arc<Cluster>,
    pub system: Arc<dyn System>,
    testbed: Testbed,
}

impl Deployment {
    /// Starts the servers, whose logs go to `dir`. Disk faults need the disk to be layered.
    pub(super) async fn start(site: &Site, is_layered: bool, dir: &Path) -> Result<Self, RunError> {
        let options = &site.options;
        let which = options.system.as_ref();
        let which = which.ok_or(RunError::Wrong(
            "--servers needs a system with servers".into(),
        ))?;
        let mut params = options.params.clone();
        params.extend(is_layered.then(|| ("disk".into(), "layered".into())));
        // A system remembers whether its servers are set up, so each cluster needs a new one.
        let system: Arc<dyn System> = which.open(params)?.into();
        let logs = dir.join("logs");
        std::fs::create_dir_all(&logs).map_err(RunError::io(logs.display().to_string()))?;
        let (run_id, bar) = (testbed::new_run_id(), site.bar.clone());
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
    }
}

async fn stop(testbed: &Testbed) {
    if let Err(e) = testbed.host.stop().await {
        eprintln!("warning: stopping the servers: {e}; `fencepost heal` removes what is left");
    }
}
