//! Detects a server that exits while the service is starting.

use std::time::Duration;

use tokio::time::sleep;

use crate::host::{Host, NodeSpec, UnitId, log};

const POLL: Duration = Duration::from_millis(100);
/// The interval for polling a server's log. In a container, output can arrive after the exit.
const LOG_POLL: Duration = Duration::from_millis(200);
const LOG_POLLS: usize = 10;

/// Waits until one of the servers that the host started has exited, and describes that exit.
pub(super) async fn first_exit(host: &dyn Host, nodes: &[NodeSpec]) -> String {
    if !host.owns_nodes() {
        return std::future::pending().await;
    }
    loop {
        sleep(POLL).await;
        for (index, node) in nodes.iter().enumerate() {
            if let Some(status) = host.node_exit(index).await {
                let id = UnitId::Node(index);
                let log = settled_log(host, id).await;
                return format!("{id} ({}) exited at startup ({status}); {log}", node.name);
            }
        }
    }
}

async fn settled_log(host: &dyn Host, id: UnitId) -> String {
    let path = host.logs().join(format!("{}.log", id.file_name()));
    let size = || std::fs::metadata(&path).map_or(0, |file| file.len());
    for _ in 0..LOG_POLLS {
        let before = size();
        sleep(LOG_POLL).await;
        if before > 0 && size() == before {
            break;
        }
    }
    log::excerpt(&path)
}
