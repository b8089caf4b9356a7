//! Forwards a worker's connections to the service of its own store.
//!
//! A relay has two purposes. A worker cannot reach the network of a second service without one. And
//! it can hold back a response, so that a pause strikes between two requests of one write.

use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;

use fencepost_workloads::protocol::SystemConf;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::core::{Command, CoreHandle};
use super::store_watch::Watch;

/// The relays of a run. Dropping this value closes their listeners and connections.
#[derive(Default)]
pub(crate) struct Relays(JoinSet<()>);

impl Relays {
    /// Listens at `ip` for each server of `service`, and returns the service at those addresses.
    pub(crate) async fn open(
        &mut self,
        ip: Ipv4Addr,
        service: &SystemConf,
        watch: Arc<Watch>,
        core: &CoreHandle,
    ) -> io::Result<SystemConf> {
        let mut relayed = service.clone();
        for endpoint in &mut relayed.endpoints {
            let listener = TcpListener::bind((ip, 0)).await?;
            let server = std::mem::replace(&mut endpoint.addr, listener.local_addr()?.to_string());
            (self.0).spawn(accept(listener, server, watch.clone(), core.clone()));
        }
        Ok(relayed)
    }
}

async fn accept(listener: TcpListener, server: String, watch: Arc<Watch>, core: CoreHandle) {
    let mut connections = JoinSet::new();
    loop {
        let client = match listener.accept().await {
            Ok((client, _)) => client,
            Err(e) => return core.tell(Command::Fail(format!("the relay to the store: {e}"))),
        };

        // If either side fails, both are closed, and the worker sees that as an error.
        connections.spawn(forward(client, server.clone(), watch.clone(), core.clone()));
        while connections.try_join_next().is_some() {}
    }
}

async fn forward(
    mut client: TcpStream,
    server: String,
    watch: Arc<Watch>,
    core: CoreHandle,
) -> io::Result<()> {
    let mut server = TcpStream::connect(server).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (mut from_client, mut to_client) = client.split();
    let (mut from_server, mut to_server) = server.split();
    let held = Mutex::new(None);

    let requests = async {
        let mut bytes = Vec::new();
        while from_client.read_buf(&mut bytes).await? > 0 {
            if let Some(passes) = watch.see(&bytes) {
                *held.lock() = Some(passes);
            }
            to_server.write_all(&bytes).await?;
            bytes.clear();
        }
        to_server.shutdown().await
    };

    let responses = async {
        let mut bytes = Vec::new();
        while from_server.read_buf(&mut bytes).await? > 0 {
            let passes = held.lock().take();
            if let Some(passes) = passes {
                core.tell(Command::StoreResponseHeld);
                let _ = passes.await;
            }
            to_client.write_all(&bytes).await?;
            bytes.clear();
        }
        to_client.shutdown().await
    };

    tokio::try_join!(requests, responses).map(drop)
}
