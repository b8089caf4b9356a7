//! The reference store's server, which shares one state among many pipelined connections.

use std::fs::File;
use std::io::{self, Write};
use std::sync::Arc;
use std::time::Instant;

use raftlock_client::{Api, Outcome};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;

use super::state::{Rules, State};
use super::wire::{Ask, Told};
use crate::protocol::{MAX_LINE, put};

struct Inner {
    state: State,
    log: File,
    lines: Vec<u8>,
}

/// A run's reference store and its log.
pub struct Witness {
    /// Held while the lock service is queried, so that the next holder cannot act between the
    /// token check and the operation.
    inner: Mutex<Inner>,
    service: Option<Api>,
    mask: fn(&mut Vec<u8>),
    began: Instant,
}

impl Witness {
    pub fn new(rules: Rules, log: File) -> Self {
        let inner = Inner {
            state: State::new(rules),
            log,
            lines: Vec::new(),
        };
        Witness {
            inner: Mutex::new(inner),
            service: None,
            mask: |_| {},
            began: Instant::now(),
        }
    }

    /// Makes the store accept a token only while this service reports it as current (Burrows, The
    /// Chubby lock service, section 2.4).
    pub fn asking(self, service: Api) -> Self {
        Witness {
            service: Some(service),
            ..self
        }
    }

    /// Makes the store apply `mask` to the lines of its log before it writes them.
    pub(super) fn masking(self, mask: fn(&mut Vec<u8>)) -> Self {
        Witness { mask, ..self }
    }

    /// Checks with the lock service whether the request's token is current. Returns `None` if there
    /// is no service or token, and an error message if the check fails.
    async fn current(&self, ask: &Ask) -> Result<Option<bool>, String> {
        let (Some(service), Some(fence)) = (&self.service, ask.fence) else {
            return Ok(None);
        };
        match service.check(&ask.key, fence.0).await {
            Outcome::Ok(current) => Ok(Some(current)),
            Outcome::DefiniteFail(e) | Outcome::Unknown(e) => {
                Err(format!("the sequencer could not be checked: {e}"))
            }
        }
    }

    /// Applies every complete line of `input`, appends the responses, and returns the number of
    /// bytes consumed. The log is written to the OS before any response is sent.
    async fn batch(&self, input: &[u8], answers: &mut Vec<u8>) -> io::Result<usize> {
        let mut used = 0;
        let mut inner = self.inner.lock().await;
        let Inner { state, log, lines } = &mut *inner;
        lines.clear();
        while let Some(len) = memchr::memchr(b'\n', &input[used..]) {
            let line = &input[used..used + len];
            used += len + 1;
            let told = match serde_json::from_slice::<Ask>(line) {
                Ok(ask) => match self.current(&ask).await {
                    Ok(current) => {
                        state.apply(&ask, current, self.began.elapsed().as_nanos() as u64, lines)
                    }
                    Err(why) => refusal(ask.id, why),
                },
                Err(e) => refusal(0, e.to_string()),
            };
            put(&told, answers);
        }
        (self.mask)(lines);
        log.write_all(lines)?;
        Ok(used)
    }
}

fn refusal(id: u64, why: String) -> Told {
    Told {
        id,
        error: Some(why),
        ..Told::default()
    }
}

/// Serves connections until accepting fails.
///
/// # Errors
/// Returns the listener's error.
pub async fn serve(listener: TcpListener, witness: Witness) -> io::Result<()> {
    let witness = Arc::new(witness);
    loop {
        let (socket, _) = listener.accept().await?;
        let witness = witness.clone();
        tokio::spawn(async move {
            if let Err(e) = connection(socket, &witness).await
                && e.kind() != io::ErrorKind::ConnectionReset
            {
                eprintln!("witness: connection: {e}");
            }
        });
    }
}

async fn connection(mut socket: TcpStream, witness: &Witness) -> io::Result<()> {
    socket.set_nodelay(true)?;
    let (mut input, mut answers) = (Vec::with_capacity(64 * 1024), Vec::new());
    while socket.read_buf(&mut input).await? > 0 {
        let used = witness.batch(&input, &mut answers).await?;
        input.drain(..used);
        if input.len() > MAX_LINE {
            return Err(io::Error::other(format!(
                "a line is longer than {MAX_LINE} bytes"
            )));
        }
        socket.write_all(&answers).await?;
        answers.clear();
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[tokio::test]
    async fn nothing_is_accepted_while_the_lock_service_does_not_tell() {
        let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let servers = [silent.local_addr().unwrap().to_string()];
        let service = Api::new(&servers, std::time::Duration::from_millis(50)).unwrap();
        let rules = Rules {
            fenced: true,
            raise_on_read: true,
        };
        let witness = Witness::new(rules, tempfile::tempfile().unwrap()).asking(service);
        let write = b"{\"id\":7,\"op\":\"write\",\"key\":\"L0\",\"fence\":1,\"value\":1}\n";
        let mut answer = Vec::new();
        witness.batch(write, &mut answer).await.unwrap();
        let told: Told = serde_json::from_slice(&answer).unwrap();
        assert_eq!((told.id, told.ok), (7, false));
        assert!(told.error.unwrap().contains("could not be checked"));
    }
}
