//! A service whose data cannot be read. Its servers are killed, their folders are copied or put
//! back, and they are started again. What a server keeps only in memory is not saved.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use fencepost_systems::host::{DataFate, Host};
use fencepost_systems::system::System;
use futures_util::future::try_join_all;

use super::data::Data;
use super::error::DataError;
use super::rows::Changes;

/// The label of the snapshots.
const LABEL: &str = "app";
const READY_WITHIN: Duration = Duration::from_secs(60);

pub(super) struct Restarted {
    pub system: Arc<dyn System>,
    pub host: Arc<dyn Host>,
    pub nodes: usize,
}

impl Restarted {
    /// No server may start while another still runs, because it would learn that one's newer data.
    async fn kill_all(&self) -> Result<(), DataError> {
        for node in 0..self.nodes {
            self.host.expect_kill(node).await;
            self.host.kill_node(node).await?;
        }
        Ok(())
    }

    async fn start_all(&self, fate: DataFate) -> Result<(), DataError> {
        try_join_all((0..self.nodes).map(|node| self.host.restart_node(node, fate.clone())))
            .await?;
        self.system.join(&self.host, READY_WITHIN).await?;
        Ok(())
    }
}

#[async_trait(?Send)]
impl Data for Restarted {
    async fn save(&mut self) -> Result<(), DataError> {
        self.kill_all().await?;
        for node in 0..self.nodes {
            self.host.snapshot_node(node, LABEL).await?;
        }
        self.start_all(DataFate::Kept).await
    }

    async fn restore(&mut self) -> Result<(), DataError> {
        self.kill_all().await?;
        self.start_all(DataFate::Snapshot(LABEL.into())).await
    }

    async fn changes(&mut self) -> Result<Changes, DataError> {
        Ok(Changes::default())
    }
}
