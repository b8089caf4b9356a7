//! Picks the thread that sent a request from a worker's stack traces, and drops the frames of
//! database drivers and HTTP clients. A failed case can then point to the client's own code.

use fencepost_reports::suite::Frame;
use fencepost_testbed::worker::stack::Stack;

use crate::lock::Operation;

/// Parts of the paths of database drivers and HTTP clients.
const DRIVERS: &str = "redis/ valkey/ aioredis/ coredis/ psycopg/ psycopg2/ psycopg_pool/ asyncpg/ \
    sqlalchemy/ django/db/ pymysql/ MySQLdb/ pymongo/ kazoo/ aiozk/ etcd3/ etcd3gw/ grpc/ consul/ \
    requests/ urllib3/ httpx/ httpcore/ aiohttp/ botocore/ boto3/ kubernetes/ pydantic/ \
    go-redis/ gomodule/ jackc/ lib/pq go-sql-driver/ go-zookeeper/ go.etcd.io/ google.golang.org/ \
    golang.org/x/ grpc-ecosystem/ hashicorp/ k8s.io/ aws/ \
    org/apache/zookeeper/ org/apache/curator/ org/postgresql/ io/lettuce/ io/netty/ io/grpc/ io/etcd/ \
    com/mysql/ com/mongodb/ com/zaxxer/ okhttp3/ okio/ redis/clients/ org/mariadb/ reactor/ \
    io/fabric8/kubernetes/client/ \
    org/redisson/command/ org/springframework/jdbc/ org/springframework/data/ \
    org/springframework/transaction/";

/// Many database drivers include a lock, so frames in files with these words in the name are kept.
const LOCK_WORDS: [&str; 5] = ["lock", "mutex", "semaphore", "elect", "session.go"];

/// Words that contain one of `LOCK_WORDS` but have nothing to do with locks.
const OTHER_WORDS: [&str; 3] = ["select", "block", "clock"];

/// The words by which the name of a function refers to a renewal, in lower case.
const RENEWAL_WORDS: [&str; 3] = ["renew", "keepalive", "heartbeat"];

/// Whether the frame is in a database driver or an HTTP client, and not in a lock that it includes.
pub(crate) fn is_driver(frame: &Frame) -> bool {
    let path = format!("/{}", frame.file);
    let name = path.rsplit('/').next().unwrap_or_default().to_lowercase();
    let name = OTHER_WORDS
        .iter()
        .fold(name, |name, word| name.replace(word, " "));

    // The user's own code may well be in a folder such as `locks/redis/`.
    let is_installed = ["-packages/", "/pkg/mod/", "/gocode/", "/vendor/"]
        .iter()
        .any(|folder| path.contains(folder));
    let mut drivers = DRIVERS.split(' ');
    let is_driver = if path.ends_with(".java") {
        drivers.any(|driver| frame.file.starts_with(driver))
    } else {
        is_installed && drivers.any(|driver| path.contains(&format!("/{driver}")))
    };

    is_driver && !LOCK_WORDS.iter().any(|word| name.contains(word))
}

/// The frames of the thread that is waiting for a response, without those of drivers. A thread in
/// network code is more likely to be that one than a thread in the lock's `method`, which may be
/// waiting for a pool. If equally likely threads are in different places, there is no result.
pub(crate) fn sender(stacks: Vec<Stack>, method: &str) -> Vec<Frame> {
    if method == Operation::Renew.method()
        && let Some(frame) = stacks.iter().find_map(idle_renewal_sender)
    {
        return vec![frame.clone()];
    }

    // A rating is a pair: whether the thread waits in network code, and whether it is in `method`.
    let rate = |stack: Stack| {
        let waits = stack.io || stack.frames.first().is_some_and(is_driver);
        let frames: Vec<Frame> = stack
            .frames
            .into_iter()
            .filter(|frame| !is_driver(frame))
            .collect();
        let is_method = |frame: &Frame| frame.function.to_lowercase().contains(method);

        // The main thread of a worker only reads its requests.
        let is_main = frames
            .iter()
            .all(|frame| ["<module>", "main"].contains(&&*frame.function));
        // The kit's own polls are no part of an operation.
        let is_poll = |frame: &Frame| ["is_held", "isHeld", "IsHeld"].contains(&&*frame.function);
        (!is_main && !frames.iter().any(is_poll))
            .then(|| ((waits, frames.iter().any(is_method)), frames))
    };
    let rated: Vec<_> = stacks.into_iter().filter_map(rate).collect();

    let best = rated
        .iter()
        .map(|(rating, _)| *rating)
        .max()
        .unwrap_or_default();
    let mut likely = rated.into_iter().filter(|(rating, _)| *rating == best);
    match likely.next() {
        Some((_, frames))
            if best != (false, false) && likely.all(|(_, other)| other[0] == frames[0]) =>
        {
            frames
        }
        _ => Vec::new(),
    }
}

/// The innermost frame of a thread that is idle in a function which is named for sending renewals.
/// A client that renews over a stream has such a thread, and another one awaits the responses.
fn idle_renewal_sender(stack: &Stack) -> Option<&Frame> {
    let frame = stack.frames.first().filter(|_| !stack.io)?;
    let name = frame.function.to_lowercase().replace('_', "");
    let sends_renewals =
        name.contains("send") && RENEWAL_WORDS.iter().any(|word| name.contains(word));
    sends_renewals.then_some(frame)
}

/// Gives the innermost of `frames` the line that it has in `other`, if it is the same named
/// function with other callers. Such a helper may still be sending its request, or already be
/// waiting for the response, so its line depends on timing.
pub(crate) fn align_helper(frames: &mut [Frame], other: &[Frame]) {
    if let ([frame, callers @ ..], [helper, other_callers @ ..]) = (frames, other)
        && (&frame.file, &frame.function) == (&helper.file, &helper.function)
        && !frame.function.starts_with('<')
        && callers != other_callers
    {
        frame.line = helper.line;
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::json;

    use super::*;

    fn chosen(stacks: &[&[&str]]) -> Vec<String> {
        chosen_for("release", stacks)
    }

    /// Each stack is a list of `file:function`.
    fn chosen_for(method: &str, stacks: &[&[&str]]) -> Vec<String> {
        let stack = |frames: &&[&str]| {
            let frames = frames.iter().map(|frame| frame.split_once(':').unwrap());
            let frames =
                frames.map(|(file, name)| json!({"file": file, "line": 1, "function": name}));
            serde_json::from_value(json!({"frames": frames.collect::<Vec<_>>()})).unwrap()
        };
        let frames = sender(stacks.iter().map(stack).collect(), method);
        frames.into_iter().map(|frame| frame.function).collect()
    }

    #[test]
    fn the_sender_is_the_thread_that_waits_in_a_driver() {
        const READ: &str = "/v/site-packages/redis/connection.py:read";
        let own_lock: &[&str] = &[
            READ,
            "/v/site-packages/redis/lock.py:do_release",
            "/w.py:release",
        ];
        let listener: &[&str] = &[READ, "/app/redis/bus.py:listen"];
        let (caller, pooled): (&[&str], &[&str]) = (&["/w.py:release"], &[READ, "/w.py:unlock"]);
        assert_eq!(chosen(&[listener, own_lock]), ["do_release", "release"]);
        assert_eq!(chosen(&[caller, pooled, pooled]), ["unlock"]);
        assert_eq!(chosen(&[caller, &["/w.py:<module>"]]), ["release"]);
        assert!(chosen(&[listener, pooled]).is_empty());
        assert_eq!(chosen(&[caller, &[READ, "/w.py:is_held"]]), ["release"]);
    }

    #[test]
    fn a_renewal_on_a_stream_belongs_to_the_thread_that_sends_it() {
        let receiver: &[&str] = &[
            "/go/pkg/mod/google.golang.org/grpc/stream.go:RecvMsg",
            "/go/pkg/mod/go.etcd.io/client/lease.go:recvKeepAliveLoop",
        ];
        let sender: &[&str] = &["/go/pkg/mod/go.etcd.io/client/lease.go:sendKeepAliveLoop"];
        let own: &[&str] = &["/w.py:send_heartbeats", "/w.py:run"];

        assert_eq!(
            chosen_for("renew", &[receiver, sender]),
            ["sendKeepAliveLoop"]
        );
        assert_eq!(chosen_for("renew", &[own]), ["send_heartbeats"]);
        assert!(chosen_for("release", &[receiver, sender]).is_empty());
    }

    /// The innermost line of `stack` once it is aligned with `other`.
    fn aligned(stack: &[(&str, u32)], other: &[(&str, u32)]) -> u32 {
        let frames = |stack: &[(&str, u32)]| -> Vec<Frame> {
            let frames = stack
                .iter()
                .map(|(name, line)| json!({"file": "w.py", "line": line, "function": name}));
            serde_json::from_value(frames.collect()).unwrap()
        };
        let mut stack = frames(stack);
        align_helper(&mut stack, &frames(other));
        stack[0].line
    }

    #[test]
    fn a_helper_is_recognised_while_it_is_still_sending() {
        let sending = [("call", 40), ("release", 90)];
        assert_eq!(aligned(&sending, &[("call", 41), ("acquire", 70)]), 41);
        assert_eq!(aligned(&sending, &[("call", 41)]), 41);
    }

    #[test]
    fn a_line_that_identifies_the_request_is_kept() {
        let dispatch = |line| [("handle", line), ("serve", 5)];
        assert_eq!(aligned(&dispatch(20), &dispatch(10)), 20);
        let lambda = |line, caller| [("<lambda>", line), (caller, line)];
        assert_eq!(aligned(&lambda(20, "release"), &lambda(10, "acquire")), 20);
        assert_eq!(aligned(&[("release", 20)], &[("acquire", 10)]), 20);
    }

    #[test]
    fn a_selector_is_not_an_elector() {
        let event_loop: &[&str] =
            &["io/netty/channel/nio/SelectedSelectionKeySetSelector.java:select"];
        let caller: &[&str] = &[
            "org/redisson/RedissonLock.java:unlock",
            "Worker.java:release",
        ];
        assert_eq!(chosen(&[event_loop, caller]), ["unlock", "release"]);
        assert!(chosen(&[event_loop]).is_empty());
    }
}
