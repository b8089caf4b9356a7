//! A fake worker and lock server in memory, so that the driver's unit tests need no process and can
//! run on tokio's paused clock.
//!
//! The fake lock is a key with an expiry, and has a deliberate bug. Its release sends `GET` and
//! then `DEL`, so a late `DEL` frees the next holder's lock.
#![allow(clippy::unwrap_used)]

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use fencepost_nemesis::Proc;
use fencepost_proxy::Proxy;
use fencepost_proxy::fake::Reset;
use fencepost_testbed::worker::stack::Stack;
use fencepost_workloads::protocol::{Acquire, Answer, Granted, Hold, Op, WorkerEvent};
use parking_lot::Mutex;
use tokio::time::sleep;

use super::process::{Call, Process, Report, Subscriber, now};

/// The owner and the expiry of each key.
pub(crate) type Server = Arc<Mutex<HashMap<Arc<str>, (Arc<str>, Instant)>>>;

/// The ways in which a fake worker is slow or faulty.
#[derive(Clone, Copy, Default)]
pub(crate) struct Quirks {
    /// The time before each acquire's request.
    pub thinking: Duration,
    /// The time between the server's response and the worker's.
    pub lateness: Duration,
    pub never_responds: bool,
    /// The server applies the worker's `SET` only after this time.
    pub server_delay: Duration,
    /// The server applies the worker's `DEL` only after this time.
    pub delete_delay: Duration,
    /// A release sends only `DEL`.
    pub skips_get: bool,
    /// A release reports success, but leaves the key to expire.
    pub leaks: bool,
    /// The worker reaches the server without the proxy.
    pub bypasses: bool,
    /// The worker reports the loss of its last grant before it responds to the next ping.
    pub notices_loss: bool,
    /// A child process of the worker survives a kill or a pause.
    pub has_stray_child: bool,
}

#[derive(Clone)]
pub(crate) struct Fake {
    proxy: Arc<Proxy>,
    server: Server,
    quirks: Quirks,
    case: Arc<Mutex<Option<Subscriber>>>,
    last_grant: Arc<Mutex<Option<Hold>>>,
}

impl Fake {
    pub(crate) fn new(server: &Server, proxy: Proxy, quirks: Quirks) -> Arc<Fake> {
        Arc::new(Fake {
            proxy: Arc::new(proxy),
            server: server.clone(),
            quirks,
            case: Arc::default(),
            last_grant: Arc::default(),
        })
    }

    fn report(&self, report: Report) {
        self.case.lock().as_ref().unwrap().send(report);
    }

    /// The owner of a key, unless it has expired.
    fn owner(&self, key: &str) -> Option<Arc<str>> {
        let entry = self.server.lock().get(key).cloned();
        entry.and_then(|(owner, expiry)| (now() < expiry).then_some(owner))
    }

    /// Sends the request `line` through the proxy, and returns the response. `apply` is what the
    /// server does when the request arrives.
    async fn send(
        &self,
        line: String,
        apply: impl AsyncFnOnce() -> String,
    ) -> Result<String, Reset> {
        if self.quirks.bypasses {
            return Ok(apply().await);
        }
        self.proxy.simulate(&line, apply).await
    }

    async fn acquire(&self, acquire: Acquire, owner: Arc<str>) -> Result<Answer, Reset> {
        let (key, ttl) = (&acquire.key, Duration::from_millis(acquire.ttl_ms.unwrap()));
        let end = now() + Duration::from_millis(acquire.wait_ms);
        loop {
            sleep(self.quirks.thinking).await;
            let set = async || {
                sleep(self.quirks.server_delay).await;
                if self.owner(key).is_some() {
                    return "nil".into();
                }
                let entry = (owner.clone(), now() + ttl);
                self.server.lock().insert(key.clone(), entry);
                "OK".into()
            };
            if self.send(format!("SET {key} {owner}"), set).await? == "OK" {
                *self.last_grant.lock() = Some(Hold {
                    client: acquire.client,
                    key: key.clone(),
                    owner: owner.clone(),
                    fence: None,
                });
                return Ok(Answer::Granted(Granted {
                    owner,
                    fence: None,
                    negative_fence: None,
                    ttl_ms: acquire.ttl_ms,
                    after: None,
                }));
            }
            if now() >= end {
                return Ok(Answer::Fail("busy".into()));
            }
            sleep(Duration::from_millis(20)).await;
        }
    }

    async fn release(&self, Hold { key, owner, .. }: Hold) -> Result<Answer, Reset> {
        let get = async || self.owner(&key).unwrap_or_default().to_string();
        let is_held =
            self.quirks.skips_get || self.send(format!("GET {key}"), get).await? == *owner;
        if is_held && !self.quirks.leaks {
            let delete = async || {
                sleep(self.quirks.delete_delay).await;
                u8::from(self.server.lock().remove(&key).is_some()).to_string()
            };
            self.send(format!("DEL {key}"), delete).await?;
        }
        Ok(Answer::Released { held: None })
    }

    /// The result of a pause or a kill: the number of processes, or the one that survived.
    fn stop(&self) -> Result<usize, String> {
        if self.quirks.has_stray_child {
            return Err("process 7 did not stop".into());
        }
        Ok(1)
    }
}

#[async_trait]
impl Process for Fake {
    fn proxy(&self) -> &Proxy {
        &self.proxy
    }

    fn join(&self, subscriber: Subscriber) {
        *self.case.lock() = Some(subscriber);
    }

    fn is_private(&self) -> bool {
        true
    }

    fn call(&self, _: &Subscriber, call: Call, op: Op) -> u64 {
        let fake = self.clone();
        tokio::task::spawn_local(async move {
            let result = match op {
                Op::Acquire(acquire) => fake.acquire(acquire, format!("o{}", call.0).into()).await,
                Op::Release(hold) => fake.release(hold).await,
                _ => Ok(Answer::Fail("unsupported".into())),
            };
            let answer = result.unwrap_or_else(|Reset| Answer::Info("reset".into()));
            sleep(fake.quirks.lateness).await;
            if !fake.quirks.never_responds {
                fake.report(Report::Answer {
                    call,
                    answer,
                    after: None,
                });
            }
        });
        call.0 as u64
    }

    fn abandon(&self, _: u64) {}

    fn cancel(&self, _: u64) {}

    fn throw(&self, _: u32) {}

    fn go(&self, _: u64) {}

    fn ping(&self) {
        let is_lost = |hold: &mut Hold| self.owner(&hold.key).as_ref() != Some(&hold.owner);
        if self.quirks.notices_loss
            && let Some(Hold {
                key, owner, fence, ..
            }) = self.last_grant.lock().take_if(is_lost)
        {
            let event = WorkerEvent::Lost {
                key,
                owner,
                fence,
                reason: "not-held".into(),
                after: 0,
            };
            self.report(Report::Grant {
                event,
                after: now(),
                output_empty: None,
            });
        }
        let (claims, pinged) = (Vec::new(), now());
        self.report(Report::Claims { claims, pinged });
    }

    fn ping_interval(&self) -> Duration {
        super::PING
    }

    fn ask_stacks(&self) -> bool {
        false
    }

    fn stacks(&self) -> Option<Vec<Stack>> {
        None
    }

    fn proc(&self, _: usize) -> Proc {
        unreachable!("no test skews the clock of a fake")
    }

    async fn pause(&self) -> Result<usize, String> {
        self.stop()
    }

    fn resume(&self) {}

    async fn kill(&self) -> Result<usize, String> {
        let count = self.stop()?;
        let (how, failure) = ("killed".into(), None);
        self.report(Report::Exit {
            how,
            failure,
            crash: None,
        });
        Ok(count)
    }
}
