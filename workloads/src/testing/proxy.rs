//! A TCP proxy for tests, which can drop responses, and drop or delay requests.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

const PASS: u8 = 0;
/// The next bytes from the server are dropped and their connection is closed.
const LOSE: u8 = 1;
/// All traffic is blocked, but connections stay open.
const CUT: u8 = 2;
/// Requests are discarded, so no response comes. Closing a connection still reaches the server.
const DISCARD: u8 = 3;
/// The next bytes from the client are delayed by [`DELAY`].
const DELAY_NEXT: u8 = 4;

const DELAY: Duration = Duration::from_millis(500);

#[derive(Clone)]
pub(crate) struct Proxy {
    pub addr: String,
    mode: Arc<AtomicU8>,
}

impl Proxy {
    pub(crate) async fn to(server: &str) -> Proxy {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap().to_string();
        let mode = Arc::new(AtomicU8::new(PASS));
        let (server, shared) = (server.to_owned(), mode.clone());
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(carry(client, server.clone(), shared.clone()));
            }
        });
        Proxy { addr, mode }
    }

    /// Drops the next response and closes its connection. Later responses pass.
    pub(crate) fn lose_next_answer(&self) {
        self.mode.store(LOSE, Ordering::SeqCst);
    }

    pub(crate) fn discard_requests(&self) {
        self.mode.store(DISCARD, Ordering::SeqCst);
    }

    pub(crate) fn delay_next_request(&self) {
        self.mode.store(DELAY_NEXT, Ordering::SeqCst);
    }

    pub(crate) fn cut(&self) {
        self.mode.store(CUT, Ordering::SeqCst);
    }
}

async fn carry(client: TcpStream, server: String, mode: Arc<AtomicU8>) {
    let Ok(server) = TcpStream::connect(server).await else {
        return;
    };
    let (mut from_client, mut to_client) = client.into_split();
    let (mut from_server, mut to_server) = server.into_split();
    let (mut up, mut down) = (vec![0; 64 << 10], vec![0; 64 << 10]);
    loop {
        tokio::select! {
            n = from_client.read(&mut up) => {
                let Ok(n @ 1..) = n else { return };
                stand_still_if_cut(&mode).await;
                if mode.load(Ordering::SeqCst) == DISCARD {
                    continue;
                }
                let delayed =
                    mode.compare_exchange(DELAY_NEXT, PASS, Ordering::SeqCst, Ordering::SeqCst);
                if delayed.is_ok() {
                    tokio::time::sleep(DELAY).await;
                }
                if to_server.write_all(&up[..n]).await.is_err() {
                    return;
                }
            }
            n = from_server.read(&mut down) => {
                let Ok(n @ 1..) = n else { return };
                stand_still_if_cut(&mode).await;
                let lost = mode.compare_exchange(LOSE, PASS, Ordering::SeqCst, Ordering::SeqCst);
                if lost.is_ok() || to_client.write_all(&down[..n]).await.is_err() {
                    return;
                }
            }
        }
    }
}

async fn stand_still_if_cut(mode: &AtomicU8) {
    while mode.load(Ordering::SeqCst) == CUT {
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}
