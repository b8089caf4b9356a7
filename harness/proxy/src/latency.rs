//! The benchmark behind `fencepost proxy-latency`. It measures the time that the proxy adds to a
//! request, against a stub server that responds at once.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::Proxy;

const REQUEST: &[u8] = b"*4\r\n$3\r\nSET\r\n$6\r\norders\r\n$4\r\na1f3\r\n$2\r\nNX\r\n";
const RESPONSE: &[u8] = b"+OK\r\n";
const ROUNDS: usize = 10_000;

/// The median round trip of a Redis command to a server that responds at once: directly, and
/// through the proxy. The two are measured in turns.
///
/// # Errors
/// If a loopback connection fails.
pub async fn medians() -> io::Result<[Duration; 2]> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let server = listener.local_addr()?;
    std::thread::spawn(move || {
        for stream in listener.incoming().take(2).flatten() {
            std::thread::spawn(move || respond(stream));
        }
    });
    let proxy = Proxy::start(&[server.into()], Arc::default())?;
    let addresses = [server, proxy.addresses()[0]];
    tokio::task::spawn_blocking(move || measure(addresses)).await?
}

fn respond(mut stream: TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    loop {
        stream.read_exact(&mut [0; REQUEST.len()])?;
        stream.write_all(RESPONSE)?;
    }
}

fn measure([direct, proxied]: [SocketAddr; 2]) -> io::Result<[Duration; 2]> {
    let mut streams = [TcpStream::connect(direct)?, TcpStream::connect(proxied)?];
    let mut times = [Vec::new(), Vec::new()];
    for _ in 0..ROUNDS {
        for (stream, times) in streams.iter_mut().zip(&mut times) {
            let start = Instant::now();
            stream.write_all(REQUEST)?;
            stream.read_exact(&mut [0; RESPONSE.len()])?;
            times.push(start.elapsed());
        }
    }
    Ok(times.map(|mut times| *times.select_nth_unstable(ROUNDS / 2).1))
}
