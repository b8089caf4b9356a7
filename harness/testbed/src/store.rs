//! Starts the reference store.

use std::path::Path;

use fencepost_systems::host::{Process, ProcessSpec, UnitId, spawn};
use fencepost_workloads::protocol::{Params, StoreConf};
use fencepost_workloads::stores::witness;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, ChildStdout};

use super::{READY, RunError, Testbed, programs};

const PORT: u16 = 7400;

impl Testbed {
    /// Starts the reference store on the host's network. It logs its operations to the file `log`.
    pub async fn start_store(
        &self,
        log: &Path,
        flags: Vec<String>,
    ) -> Result<(Process, StoreConf), RunError> {
        let listen = format!("{}:{PORT}", self.host.site().addr(UnitId::Witness));
        let mut spec = spec(&listen, log)?;
        spec.args.extend(flags);
        let mut process = self.host.start_process(spec).await?;
        let store = self.store_ready(Some(&mut process.stdout)).await?;
        Ok((process, store))
    }

    /// Starts the store on loopback, for workers that run in the controller's own network.
    pub async fn start_store_on_loopback(
        &self,
        log: &Path,
        run_id: &str,
    ) -> Result<(Child, StoreConf), RunError> {
        let (spec, errors) = (spec("127.0.0.1:0", log)?, self.store_errors());
        let mut child = spawn::beside_controller(&spec, run_id, &errors, &[]).await?;
        let store = self.store_ready(child.stdout.as_mut()).await?;
        Ok((child, store))
    }

    fn store_errors(&self) -> std::path::PathBuf {
        let name = UnitId::Witness.file_name();
        self.host.logs().join(format!("{name}.log"))
    }

    /// Waits for the line in which the store announces its address.
    async fn store_ready(&self, output: Option<&mut ChildStdout>) -> Result<StoreConf, RunError> {
        let mut line = String::new();
        if let Some(output) = output {
            let _ = tokio::time::timeout(READY, BufReader::new(output).read_line(&mut line)).await;
        }
        let announced: serde_json::Value = serde_json::from_str(&line).unwrap_or_default();
        let Some(addr) = announced["listening"].as_str() else {
            let why = format!(
                "the store did not start; see {}",
                self.store_errors().display()
            );
            return Err(RunError::Setup(why));
        };
        Ok(StoreConf {
            kind: witness::KIND.name.into(),
            addr: addr.into(),
            fenced: true,
            params: Params::new(),
        })
    }
}

fn spec(listen: &str, log: &Path) -> Result<ProcessSpec, RunError> {
    let flags = ["--listen", listen, "--log", &log.display().to_string()].map(String::from);
    let command = [programs::own(witness::KIND.name)?, flags.into()].concat();
    let mut spec = ProcessSpec::of(UnitId::Witness, &command);
    // The store logs the owners that workers send to it.
    spec.env.extend(fencepost_secrets::passwords::bequest());
    Ok(spec)
}
