//! Starts a run's worker processes, hands their pipes to the event loop (`core`), and notifies that
//! loop when a worker exits.

use std::sync::Arc;

use fencepost_nemesis::Proc;
use fencepost_systems::host::{Host, HostKind, Process, ProcessSpec, Unit, UnitId};
use fencepost_testbed::worker::Link;
use fencepost_workloads::protocol::{Init, StoreConf};
use parking_lot::Mutex;

use super::core::{Command, CoreHandle};

pub(crate) struct Launcher {
    host: Arc<dyn Host>,
    program: Vec<String>,
    /// The template of the `init` request. Each worker gets its own `worker`, `seed` and `store`.
    init: Init,
    stores: Vec<StoreConf>,
    units: Mutex<Vec<Option<Arc<Unit>>>>,
}

impl Launcher {
    pub(crate) fn new(
        host: Arc<dyn Host>,
        program: Vec<String>,
        init: Init,
        stores: Vec<StoreConf>,
    ) -> Self {
        Launcher {
            host,
            program,
            init,
            units: Mutex::new(vec![None; stores.len()]),
            stores,
        }
    }

    pub(crate) fn procs(&self) -> impl Iterator<Item = Proc> + use<> {
        let units = self.units.lock().clone();
        units.into_iter().filter_map(|unit| unit?.proc(None))
    }

    /// Starts a worker and hands its pipes to the event loop (`core`).
    ///
    /// # Errors
    /// When the host cannot start it.
    pub(crate) async fn start(&self, worker: usize, core: &CoreHandle) -> Result<(), String> {
        let spec = ProcessSpec::of(UnitId::Worker(worker), &self.program);
        let started = self.host.start_process(spec).await;
        let Process {
            unit,
            stdin,
            stdout,
            mut exit,
        } = started.map_err(|e| e.to_string())?;
        let log = self.host.logs().join(format!("worker-{worker}.log"));
        let link = Link::of_pipes(stdin, stdout)
            .and_then(|link| link.logging_to(&log))
            .map_err(|e| format!("worker:{worker}: {e}"))?
            .relayed(self.host.site().kind == HostKind::Swarm);
        if let Some(place) = self.units.lock().get_mut(worker) {
            *place = Some(unit);
        }
        let mut init = self.init.clone();
        init.worker = u32::try_from(worker).unwrap_or(u32::MAX);
        init.store = self.stores[worker].clone();
        init.seed = self.init.seed.wrapping_add(worker as u64);
        core.tell(Command::Attach {
            worker,
            link,
            init: Box::new(init),
        });
        let core = core.clone();
        tokio::spawn(async move {
            let how = match exit.wait_for(Option::is_some).await {
                Ok(status) => status.map_or_else(String::new, |s| s.to_string()),
                Err(_) => "its exit status is unknown".into(),
            };
            core.tell(Command::Exited { worker, how });
        });
        Ok(())
    }
}
