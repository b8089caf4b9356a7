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

/// The size of a read. A request is recognised only if its lock's name arrives in one piece.
const BUFFER: usize = 64 << 10;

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
            self.spawn(listener, server, watch.clone(), core.clone());
        }
        Ok(relayed)
    }

    /// Not async, so that the relay is compiled with this crate's optimisation.
    #[inline(never)]
    fn spawn(
        &mut self,
        listener: TcpListener,
        server: String,
        watch: Arc<Watch>,
        core: CoreHandle,
    ) {
        self.0.spawn(accept(listener, server, watch, core));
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
        let core = core.clone();
        let report_hold = move || core.tell(Command::StoreResponseHeld);
        connections.spawn(forward(client, server.clone(), watch.clone(), report_hold));
        while connections.try_join_next().is_some() {}
    }
}

async fn forward(
    mut client: TcpStream,
    server: String,
    watch: Arc<Watch>,
    report_hold: impl Fn(),
) -> io::Result<()> {
    let mut server = TcpStream::connect(server).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (mut from_client, mut to_client) = client.split();
    let (mut from_server, mut to_server) = server.split();
    let held = Mutex::new(None);

    let requests = async {
        let mut bytes = Vec::with_capacity(BUFFER);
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
        let mut bytes = Vec::with_capacity(BUFFER);
        while from_server.read_buf(&mut bytes).await? > 0 {
            let passes = held.lock().take();
            if let Some(passes) = passes {
                report_hold();
                let _ = passes.await;
            }
            to_client.write_all(&bytes).await?;
            bytes.clear();
        }
        to_client.shutdown().await
    };

    tokio::try_join!(requests, responses).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn sees_the_lock_anywhere_in_a_request() -> io::Result<()> {
        let server = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let relay = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let mut client = TcpStream::connect(relay.local_addr()?).await?;
        let watch = Arc::new(Watch::default());
        watch.begin("story".into(), None);

        // The name spans the end of the first 64 bytes, which is all that an empty buffer takes.
        client
            .write_all(format!("{:62}story", "").as_bytes())
            .await?;
        let address = server.local_addr()?.to_string();
        tokio::spawn(forward(
            relay.accept().await?.0,
            address,
            watch.clone(),
            || (),
        ));
        server.accept().await?.0.read_exact(&mut [0; 67]).await?;

        assert_eq!(watch.end(), 1);
        Ok(())
    }
}
