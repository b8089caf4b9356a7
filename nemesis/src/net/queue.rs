//! Intercepts packets for the `packets` and `connection-close` faults. A thread reads them from an
//! NFQUEUE, the kernel's way to let a program filter packets, in the target's network namespace. It
//! passes, delays, drops or duplicates each one, as the fault's `Policy` decides.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use nfq::{Message, Queue, Verdict};
use nix::sys::socket::{
    MsgFlags, SockFlag, SockProtocol, SockType, SockaddrStorage, sendto, setsockopt, socket,
    sockopt,
};
use serde::Serialize;

use super::end::family;
use super::ns::NetNs;
use super::packet::Packet;
use crate::receipt::Reason;

/// The firewall mark on packets that we send ourselves, which pass unchanged.
const OURS: u32 = 0xfe9c_e057;
/// The polling interval, and so the longest delay before a packet is seen. The NFQUEUE crate
/// exposes no descriptor to wait on.
const NAP: Duration = Duration::from_micros(300);
const LONGEST_QUEUE: u32 = 16_384;

/// What to do with one packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    Drop,
    /// Release the packet at this time since the queue started, and send a duplicate if `twice`.
    Pass {
        at: Duration,
        twice: bool,
    },
}

/// Decides what a queue does with each packet. Times count from the start of the queue.
pub(crate) trait Policy: Send + 'static {
    fn fate(&mut self, now: Duration, packet: &[u8]) -> Fate;

    /// Returns any packets that the policy wants to inject now. This is called one last time with
    /// `Duration::MAX` when the queue stops.
    fn due(&mut self, _now: Duration) -> Vec<Vec<u8>> {
        Vec::new()
    }
}

/// Packets counted by fate.
#[derive(Debug, Default)]
struct Counts {
    seen: AtomicU64,
    dropped: AtomicU64,
    held: AtomicU64,
    doubled: AtomicU64,
}

/// What the queue has done so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Tally {
    pub seen: u64,
    pub dropped: u64,
    pub held: u64,
    pub doubled: u64,
}

/// A running queue. Dropping it releases all held packets and stops its thread.
pub(crate) struct Running {
    stop: Arc<AtomicBool>,
    counts: Arc<Counts>,
    thread: Option<std::thread::JoinHandle<()>>,
}

impl Running {
    /// Binds queue `number` in `ns` and begins to follow `policy`.
    ///
    /// # Errors
    /// When the kernel has no NFQUEUE, the number is taken, or the namespace cannot be entered.
    pub(crate) fn start(ns: &NetNs, number: u16, policy: impl Policy) -> Result<Running, Reason> {
        let stop = Arc::new(AtomicBool::new(false));
        let counts = Arc::new(Counts::default());
        let (said, hear) = mpsc::channel();
        let (ns, stopped, counted) = (ns.clone(), stop.clone(), counts.clone());
        let thread = std::thread::Builder::new()
            .name("fencepost-queue".into())
            .spawn(move || {
                match open(ns, number) {
                    Ok(queue) => {
                        // `start` waits for this message.
                        let _ = said.send(Ok(()));
                        Work::new(queue, Box::new(policy), counted).run(&stopped);
                    }
                    Err(r) => {
                        let _ = said.send(Err(r));
                    }
                }
            })?;
        let running = Running {
            stop,
            counts,
            thread: Some(thread),
        };
        match hear.recv() {
            Ok(Ok(())) => Ok(running),
            Ok(Err(r)) => Err(r),
            Err(_) => Err(Reason::new("the packet queue's thread panicked")),
        }
    }

    pub(crate) fn tally(&self) -> Tally {
        let c = &self.counts;
        let get = |n: &AtomicU64| n.load(Ordering::Relaxed);
        Tally {
            seen: get(&c.seen),
            dropped: get(&c.dropped),
            held: get(&c.held),
            doubled: get(&c.doubled),
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            // If the thread panicked, the queue is already closed and packets pass.
            let _ = thread.join();
        }
    }
}

/// Opens the queue in `ns`, for the calling thread only.
///
/// The crate's socket is not close-on-exec. A process started meanwhile would inherit it, and the
/// kernel would keep queueing packets for a reader that never reads. This thread therefore gets its
/// own descriptor table. The table holds only the standard streams, so that it does not keep other
/// threads' pipes open.
fn open(ns: NetNs, number: u16) -> Result<Queue, Reason> {
    ns.enter_for_good()?;
    drop(ns);
    // glibc has no wrapper before 2.34, and the packages run on 2.31.
    let (last, flags) = (libc::c_uint::MAX, libc::CLOSE_RANGE_UNSHARE);
    // SAFETY: a plain system call. This thread owns no descriptor object.
    if unsafe { libc::syscall(libc::SYS_close_range, 3, last, flags) } != 0 {
        let e = io::Error::last_os_error();
        return Err(Reason(format!(
            "close_range: {e}: needs Linux 5.9 or later"
        )));
    }
    let mut queue = Queue::open().map_err(|e| Reason(format!("no NFQUEUE here: {e}")))?;
    queue
        .bind(number)
        .and_then(|()| queue.set_queue_max_len(number, LONGEST_QUEUE))
        .map_err(|e| Reason(format!("cannot bind NFQUEUE {number}: {e}")))?;
    queue.set_nonblocking(true);
    Ok(queue)
}

pub(super) fn raw_socket(to: IpAddr) -> Result<OwnedFd, Reason> {
    let fd = socket(
        family(to),
        SockType::Raw,
        SockFlag::SOCK_CLOEXEC,
        SockProtocol::Raw,
    )
    .map_err(io::Error::from)?;
    setsockopt(&fd, sockopt::Mark, &OURS).map_err(io::Error::from)?;
    Ok(fd)
}

struct Work {
    queue: Queue,
    /// A raw socket, opened when we first send a packet. One is enough, because a queue sees only
    /// one IP version.
    raw: Option<OwnedFd>,
    policy: Box<dyn Policy>,
    began: Instant,
    /// The release times of the held packets. Ties are broken by order of arrival.
    order: BinaryHeap<Reverse<(Duration, u64)>>,
    held: HashMap<u64, (Message, bool)>,
    next: u64,
    counts: Arc<Counts>,
}

impl Work {
    fn new(queue: Queue, policy: Box<dyn Policy>, counts: Arc<Counts>) -> Self {
        Work {
            queue,
            raw: None,
            policy,
            began: Instant::now(),
            order: BinaryHeap::new(),
            held: HashMap::new(),
            next: 0,
            counts,
        }
    }

    fn run(&mut self, stop: &AtomicBool) {
        while !stop.load(Ordering::Relaxed) {
            let came = self.take();
            self.release(self.began.elapsed());
            if !came {
                std::thread::sleep(NAP);
            }
        }
        self.take();
        self.release(Duration::MAX);
    }

    /// Handles the packets that have arrived, and returns whether there were any.
    fn take(&mut self) -> bool {
        let mut came = false;
        // Bounded, so that held packets leave in time under any load.
        for _ in 0..256 {
            let Ok(mut packet) = self.queue.recv() else {
                break;
            };
            came = true;
            if packet.get_nfmark() == OURS {
                packet.set_verdict(Verdict::Accept);
                let _ = self.queue.verdict(packet);
                continue;
            }
            add(&self.counts.seen);
            let now = self.began.elapsed();
            match self.policy.fate(now, packet.get_payload()) {
                Fate::Drop => {
                    add(&self.counts.dropped);
                    packet.set_verdict(Verdict::Drop);
                    let _ = self.queue.verdict(packet);
                }
                Fate::Pass { at, twice } if at <= now => self.pass(packet, twice),
                Fate::Pass { at, twice } => {
                    add(&self.counts.held);
                    self.order.push(Reverse((at, self.next)));
                    self.held.insert(self.next, (packet, twice));
                    self.next += 1;
                }
            }
        }
        came
    }

    fn release(&mut self, now: Duration) {
        for packet in self.policy.due(now) {
            self.send(&packet);
        }
        while let Some(Reverse((at, n))) = self.order.peek().copied()
            && at <= now
        {
            self.order.pop();
            if let Some((packet, twice)) = self.held.remove(&n) {
                self.pass(packet, twice);
            }
        }
    }

    fn pass(&mut self, mut packet: Message, twice: bool) {
        let copy = twice.then(|| packet.get_payload().to_vec());
        packet.set_verdict(Verdict::Accept);
        // A verdict fails only when the kernel has dropped the packet meanwhile.
        let _ = self.queue.verdict(packet);
        if copy.is_some_and(|copy| self.send(&copy)) {
            add(&self.counts.doubled);
        }
    }

    /// Sends a packet, and returns whether that succeeded. The receipt does not count failed sends.
    fn send(&mut self, packet: &[u8]) -> bool {
        let Some(Packet { to, .. }) = Packet::parse(packet) else {
            return false;
        };
        if self.raw.is_none() {
            let opened = raw_socket(to).inspect_err(|r| tracing::warn!("no raw socket: {r}"));
            self.raw = opened.ok();
        }
        let to = SockaddrStorage::from(SocketAddr::new(to, 0));
        // Never block, because the packets that fill the socket's buffer may be waiting in this
        // queue.
        let send = |raw: &OwnedFd| sendto(raw.as_raw_fd(), packet, &to, MsgFlags::MSG_DONTWAIT);
        self.raw.as_ref().is_some_and(|raw| send(raw).is_ok())
    }
}

fn add(n: &AtomicU64) {
    n.fetch_add(1, Ordering::Relaxed);
}
