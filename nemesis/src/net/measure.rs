//! Measures a link's round-trip time, loss, duplication, reordering and throughput.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::Serialize;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

use super::end::Datagram;
use super::probe::{Link, Probe};
use crate::receipt::Reason;

/// The test traffic to send.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    pub packets: u32,
    pub gap: Duration,
    /// The payload of each packet, in bytes.
    pub size: usize,
    /// How long to wait for the last packet to return.
    pub tail: Duration,
}

/// The measurements of a link. Each packet is echoed by the far end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub(crate) struct Behaviour {
    pub sent: u32,
    /// Distinct packets that came back.
    pub back: u32,
    /// Duplicates received at either end.
    pub copies: u32,
    /// Packets that came back after one that was sent later.
    pub overtaken: u32,
    /// Median round trip, milliseconds.
    pub rtt_ms: f64,
    /// Shortest round trip in milliseconds. This is the figure that a busy machine distorts least.
    pub min_ms: f64,
    /// Milliseconds between the first and the last packet that came back.
    pub spread_ms: f64,
}

impl Behaviour {
    pub(crate) fn loss(&self) -> f64 {
        1.0 - f64::from(self.back) / f64::from(self.sent.max(1))
    }
}

impl Probe {
    /// Sends `load` over a link and back, and measures it.
    ///
    /// # Errors
    /// If a socket fails for a reason other than packet loss.
    pub(crate) async fn behaviour(&self, link: Link, load: Load) -> Result<Behaviour, Reason> {
        let (near, far) = self.both(link)?;
        near.drain();
        far.drain();
        let mut seen = Behaviour::default();
        let (mut there, mut back) = (BTreeSet::new(), BTreeSet::new());
        let mut trips = Vec::new();
        let mut arrivals: Option<(Instant, Instant)> = None;
        let mut sent_at = Vec::new();
        let mut end = Instant::now() + load.tail;
        let mut due = Instant::now();
        loop {
            let now = Instant::now();
            if seen.sent < load.packets && now >= due {
                near.send(Datagram {
                    peer: far.udp,
                    number: seen.sent,
                    size: load.size,
                })
                .await?;
                sent_at.push(now);
                seen.sent += 1;
                due = now + load.gap;
                end = now + load.tail;
            }
            while let Some(datagram) = far.receive() {
                if datagram.peer != near.udp {
                    continue;
                }
                seen.copies += u32::from(!there.insert(datagram.number));
                far.send(datagram).await?;
            }
            while let Some(datagram) = near.receive() {
                let id = datagram.number;
                if datagram.peer == far.udp
                    && back.insert(id)
                    && let Some(at) = sent_at.get(id as usize)
                {
                    // Measured on the way back, so that an effect in either direction shows.
                    let now = Instant::now();
                    arrivals = Some((arrivals.map_or(now, |(first, _)| first), now));
                    seen.overtaken += u32::from(back.last() != Some(&id));
                    trips.push(now - *at);
                }
            }
            let all = back.len() == load.packets as usize;
            if seen.sent == load.packets && (now >= end || (all && now >= due)) {
                break;
            }
            sleep(Duration::from_micros(200)).await;
        }
        trips.sort_unstable();
        seen.back = u32::try_from(back.len()).unwrap_or(u32::MAX);
        seen.rtt_ms = trips
            .get(trips.len() / 2)
            .map_or(0.0, |t| t.as_secs_f64() * 1e3);
        seen.min_ms = trips.first().map_or(0.0, |t| t.as_secs_f64() * 1e3);
        seen.spread_ms = arrivals.map_or(0.0, |(a, b)| (b - a).as_secs_f64() * 1e3);
        Ok(seen)
    }

    /// Opens a TCP connection and returns both ends, the near one first. Returns `None` if it
    /// cannot be established.
    ///
    /// # Errors
    /// If a socket cannot be created.
    pub(crate) async fn connection(
        &self,
        link: Link,
        wait: Duration,
    ) -> Result<Option<(TcpStream, TcpStream)>, Reason> {
        let (near, far) = self.both(link)?;
        near.connection(far, wait).await
    }

    /// Sends a request and a reply over a new TCP connection, and returns whether each arrived.
    ///
    /// # Errors
    /// If a socket cannot be created.
    pub(crate) async fn ask(&self, link: Link, wait: Duration) -> Result<(bool, bool), Reason> {
        let Some((mut here, mut there)) = self.connection(link, wait).await? else {
            return Ok((false, false));
        };
        let mut word = [0; 4];
        let asked = async {
            here.write_all(b"ask?").await?;
            there.read_exact(&mut word).await
        };
        if !matches!(timeout(wait, asked).await, Ok(Ok(_))) {
            return Ok((false, false));
        }
        let answered = async {
            there.write_all(b"yes!").await?;
            here.read_exact(&mut word).await
        };
        Ok((true, matches!(timeout(wait, answered).await, Ok(Ok(_)))))
    }
}
