//! Every piece of advice that Fencepost gives about a violation, whichever command has found it.
//!
//! The evidence decides which one applies. A test chooses in each subject's `findings` in
//! `harness/suite`, and a run in `reports/src/explain/headline/remedy.rs`. In the texts, to
//! "promise" something is to declare it as a property of the lock.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Advice {
    /// Its name in `test.json` and in the track record.
    pub name: &'static str,
    pub text: &'static str,
    /// A built-in scenario that shows what difference it makes.
    pub scenario: Option<&'static str>,
    /// What that scenario shows, as the end of the words "To see".
    pub shows: &'static str,
    /// Whether it makes sense only for a lock with fencing tokens, or with a lease.
    pub needs_tokens: bool,
    pub needs_lease: bool,
}

/// The features that a lock does not have, and that no advice may assume.
#[derive(Clone, Copy, Debug, Default)]
pub struct Lacking {
    pub tokens: bool,
    pub lease: bool,
}

impl Advice {
    const fn new(name: &'static str, text: &'static str) -> Advice {
        Advice {
            name,
            text,
            scenario: None,
            shows: "the fix work",
            needs_tokens: false,
            needs_lease: false,
        }
    }

    /// Whether it can apply to a lock that lacks these features.
    pub fn suits(&self, lacking: Lacking) -> bool {
        !(self.needs_tokens && lacking.tokens || self.needs_lease && lacking.lease)
    }

    const fn about_tokens(self) -> Advice {
        Advice {
            needs_tokens: true,
            ..self
        }
    }

    const fn about_lease(self) -> Advice {
        Advice {
            needs_lease: true,
            ..self
        }
    }

    const fn shown_by(self, scenario: &'static str) -> Advice {
        Advice {
            scenario: Some(scenario),
            ..self
        }
    }

    const fn showing(self, shows: &'static str) -> Advice {
        Advice { shows, ..self }
    }
}

// Fixes for a lock client.

pub const ATOMIC_RENEWAL: Advice = Advice::new(
    "atomic-renewal",
    "Check that this client still holds the lock and extend the lease in one atomic step, and \
     report success only if the server confirms both.",
)
.about_lease();
pub const PROMISE_ENDS_WITH_CONNECTION: Advice = Advice::new(
    "promise-ends-with-connection",
    "If the lock is meant to end with its holder's process or connection, promise \
     `ends_with_connection`. Otherwise the worker reports a longer lease than the lock has.",
);
pub const REFUSE_OR_COUNT_NESTING: Advice = Advice::new(
    "refuse-or-count-nesting",
    "Refuse an acquire by the holder, and leave its hold as it is. Or count the holds, free the \
     lock at the last release, and promise `reentrant`.",
);
pub const CHECK_LOCK_AT_RENEWAL: Advice = Advice::new(
    "check-lock-at-renewal",
    "At each renewal, check that the lock itself still belongs to this client. If the lock or its \
     session is gone, tell the holder at once.",
);
pub const RELEASE_AFTER_EXCEPTION: Advice = Advice::new(
    "release-after-exception",
    "If the work throws, stop renewing and release the lock, for example in a `finally` block.",
);
pub const OWNER_PER_CALLER: Advice = Advice::new(
    "owner-per-caller",
    "The lock does not tell two callers in one process apart. Give each its own owner, connection \
     or open file. If they are meant to share a hold, promise `reentrant`.",
);
pub const PROMISE_FIFO: Advice = Advice::new(
    "promise-fifo",
    "If the lock is not meant to serve waiters in order, promise `fifo` as false.",
);
pub const WAIT_UNTIL_TIMEOUT: Advice = Advice::new(
    "wait-until-timeout",
    "Keep trying until the wait is over. If the lock cannot wait at all, promise `waits` as \
     false.",
);
pub const KEEP_LONGER_LEASE: Advice = Advice::new(
    "keep-longer-lease",
    "When a lock that is held is acquired again or shared, keep the later of the two expiries. A \
     renewal must do the same.",
)
.about_lease();
pub const KEEP_COUNTER: Advice = Advice::new(
    "keep-counter",
    "Never let the counter of fencing tokens expire. Your store remembers the last token for \
     longer than any lease.",
)
.about_tokens();
pub const KEEP_SESSION: Advice = Advice::new(
    "keep-session",
    "The lock ends with its connection, so keep that connection out of any pool that replaces old \
     ones. If the client has to close it, report the loss first.",
);
pub const TOKEN_WITH_GRANT: Advice = Advice::new(
    "token-with-grant",
    "Keep one counter for each lock, and increment it in the same atomic step that grants the \
     lock.",
)
.about_tokens();
pub const SERVER_CLOCK: Advice = Advice::new(
    "server-clock",
    "Let the server decide when a lease has expired, and keep the client's deadline on a \
     monotonic clock. If your clocks are synchronised, promise `synchronised_clocks`.",
)
.about_lease();
pub const MAJORITY_OF_ALL: Advice = Advice::new(
    "majority-of-all",
    "Require a majority of all servers, including those that cannot be reached.",
);
pub const ERROR_IS_ONE_VOTE: Advice = Advice::new(
    "error-is-one-vote",
    "Count an error from one server as a missing vote, and succeed if a majority has agreed.",
);
pub const TOKEN_PER_HOLD: Advice = Advice::new(
    "token-per-hold",
    "Use a new owner token for every acquire, and keep it with that hold, where no other caller \
     can replace it. Otherwise a release or a clean-up can carry the next holder's token, and pass \
     the owner check.",
);
pub const REPORT_RELEASE: Advice = Advice::new(
    "report-release",
    "Report a release as successful only if the server confirms that this client held the lock. \
     If the result is unknown, return null.",
);
pub const ATOMIC_RELEASE: Advice = Advice::new(
    "atomic-release",
    "Check the owner and release the lock in one atomic step on the server.",
)
.shown_by("delayed-unlock-checked");
pub const COUNT_FROM_REQUEST: Advice = Advice::new(
    "count-from-request",
    "Count the lease from when the first request was sent, not from the response. Fail an \
     operation that ends after that lease, and tell the holder when it ends without a renewal.",
)
.about_lease();
pub const OWN_DEADLINE: Advice = Advice::new(
    "own-deadline",
    "Keep a deadline in the client, one lease after the last successful acquire or renewal was \
     sent. When it passes, tell the holder, without waiting for any response.",
)
.about_lease();
pub const RENEW_EVERY_HOLD: Advice = Advice::new(
    "renew-every-hold",
    "After the fault, the client no longer renewed a new grant. Start a renewal for every grant, \
     whatever became of the last one.",
)
.about_lease();
pub const RETRY_RENEWAL: Advice = Advice::new(
    "retry-renewal",
    "If a renewal fails, try again while the lease lasts, or tell the holder at once.",
)
.about_lease();
pub const ERROR_IS_NO_RENEWAL: Advice = Advice::new(
    "error-is-no-renewal",
    "Report a renewal as successful only if the server has confirmed it. An error extends \
     nothing.",
);
pub const ATOMIC_ACQUIRE: Advice = Advice::new(
    "atomic-acquire",
    "The acquire relied on something that was no longer true. Check it and take the lock in one \
     atomic step.",
);
pub const ERROR_IS_NO_GRANT: Advice = Advice::new(
    "error-is-no-grant",
    "After an error, report no grant unless the server confirms one, and clean up only what this \
     attempt created.",
);
pub const CHECK_OWN_ENTRY: Advice = Advice::new(
    "check-own-entry",
    "After a wait, check that this client's own entry or session still exists before reporting a \
     grant.",
);
pub const LOOK_AT_QUEUE_AGAIN: Advice = Advice::new(
    "look-at-queue-again",
    "The client ahead of a waiter may only have given up. After a wake-up, check again that \
     nobody is ahead.",
);
pub const EXPIRY_WITH_GRANT: Advice = Advice::new(
    "expiry-with-grant",
    "Set the lease in the same request that takes the lock, so that the lock expires if its \
     client crashes.",
)
.shown_by("dead-holder");
pub const EXPIRE_OR_PROMISE_DELAY: Advice = Advice::new(
    "expire-or-promise-delay",
    "The acquire was complete, but the lock outlasted its lease. Give it an expiry. If the server \
     removes it later, for example in a periodic sweep, promise that time as `lock_delay`.",
)
.about_lease();
pub const FIND_OWN_WRITE: Advice = Advice::new(
    "find-own-write",
    "A request without a response may have been applied. Mark the entry with an ID of this \
     attempt and give it an expiry in the same request. After an error, look for it, and use or \
     remove it.",
);
pub const RETRY_CLEAN_UP: Advice = Advice::new(
    "retry-clean-up",
    "After an error, retry the removal of this client's entry until the server confirms it, or \
     stop keeping the entry alive.",
);
pub const UNDO_CANCELLED: Advice = Advice::new(
    "undo-cancelled",
    "If an acquire is cancelled, wait for its open request, and release the lock if that request \
     took it.",
);
pub const RELEASE_ON_SERVER: Advice = Advice::new(
    "release-on-server",
    "The release wrote nothing to the server, so the lock stays taken until its lease ends. Remove \
     the lock there. If the library has no way to do that, accept this finding.",
)
.about_lease();
pub const UNDO_REFUSED: Advice = Advice::new(
    "undo-refused",
    "An acquire that gave up has left something on the server. Before it returns, remove its \
     place in the queue, and release the lock if that was granted at the last moment.",
);
pub const RESTORE_SERVER_STATE: Advice = Advice::new(
    "restore-server-state",
    "A server that has restarted has forgotten scripts and sessions. Create them again when it \
     reports that they are missing.",
);
pub const LOOK_AGAIN: Advice = Advice::new(
    "look-again",
    "Check the lock again after subscribing to its release or setting a watch, so that a release \
     in between is not missed.",
);
pub const STOP_OLD_RENEWALS: Advice = Advice::new(
    "stop-old-renewals",
    "A client that no longer held the lock kept extending it. Stop the renewals of a grant when it \
     ends, and make each renewal check the owner.",
)
.about_lease();
pub const ASK_THE_SERVER: Advice = Advice::new(
    "ask-the-server",
    "The acquire succeeded without sending a request. What a client remembers of its hold can \
     outlive that hold, so let the server confirm every acquire.",
);
pub const RENEW_IN_FULL: Advice = Advice::new(
    "renew-in-full",
    "Report a renewal as successful only if the server has extended the lease by the full TTL. \
     Check the unit of the TTL and the handling of errors.",
);
pub const LOCK_ORDER: Advice = Advice::new(
    "lock-order",
    "If all clients acquire their locks in the same order, they cannot deadlock.",
)
.shown_by("lock-order-kept");
pub const STEP_DOWN: Advice = Advice::new(
    "step-down",
    "Step down before the lease can expire, on a timer that does not wait for any request to \
     return.",
);
pub const WATCH_SESSION: Advice = Advice::new(
    "watch-session",
    "The lock ends with its connection or session. Check that regularly and with a timeout, and \
     give the lock up as soon as a check fails.",
);

// Fixes for a store.

pub const COMPARE_TOKENS: Advice = Advice::new(
    "compare-tokens",
    "Keep the highest token in the store beside the data, and never lower it. Make every write \
     compare its token with that one, and save its own.",
)
.about_tokens();
pub const CHECK_HOLDER: Advice = Advice::new(
    "check-holder",
    "Make every write check that its caller still holds the lock, in the same atomic step or on \
     the connection that holds the lock. Or let the lock issue fencing tokens, and check those.",
);
pub const UNKNOWN_AFTER_ERROR: Advice = Advice::new(
    "unknown-after-error",
    "The write had taken effect, and only its response was lost. After a connection error, report \
     an unknown outcome, unless a retry can recognise that the first attempt was applied.",
);
pub const PASS_ERRORS_ON: Advice = Advice::new(
    "pass-errors-on",
    "A request failed, but its call reported a result. Pass the error on to the caller.",
);
pub const COUNT_MATCHED_ROWS: Advice = Advice::new(
    "count-matched-rows",
    "The holder was rejected only when its call changed nothing. Let only the token decide. In SQL, \
     count the rows that match the condition, and not those that changed.",
);
pub const FENCE_EVERY_WRITE: Advice = Advice::new(
    "fence-every-write",
    "The late write got through only when a write left the value as it was. Check and save \
     the token in every write, even if the value is unchanged.",
)
.about_tokens();
pub const REPORT_REJECTION: Advice = Advice::new(
    "report-rejection",
    "The late write was acknowledged, but did not change the value. Look at the result of the \
     statement, such as its row count, and report a rejection. If it created a second record, \
     make the key unique.",
);
pub const FENCE_THE_READ: Advice = Advice::new(
    "fence-the-read",
    "Make the read save its token too, so that an older holder cannot write between a new \
     holder's read and its write. If your writes do not depend on a read, declare blind writes.",
)
.about_tokens();
pub const FENCE_LATE_READ: Advice = Advice::new(
    "fence-late-read",
    "The same write is safe if its holder has read in time. A read with an old token must neither \
     lower the saved token nor make a later write valid.",
)
.about_tokens();
pub const ATOMIC_CHECK: Advice = Advice::new(
    "atomic-check",
    "Another holder got in between two requests. Check the holder and change the data in one \
     atomic step, or keep what you checked locked or watched until the change is committed. A \
     retry must check again.",
);
pub const ALLOW_EQUAL_TOKEN: Advice = Advice::new(
    "allow-equal-token",
    "Reject only a token that is lower than the highest one. A holder uses its token more than \
     once.",
)
.about_tokens();
pub const FENCE_PER_LOCK: Advice = Advice::new(
    "fence-per-lock",
    "Keep the highest token and the value separately for each lock.",
)
.about_tokens();
pub const INTEGER_TOKENS: Advice = Advice::new(
    "integer-tokens",
    "The same steps pass with other tokens. Store and compare tokens as 64-bit integers, and not \
     as text, floats or shorter integers.",
)
.about_tokens();
pub const KEEP_THE_FENCE: Advice = Advice::new(
    "keep-the-fence",
    "The same write is safe if it comes at once. A paused holder can return at any time, so \
     nothing that fences it may expire.",
);
pub const FENCE_AFTER_ERROR: Advice = Advice::new(
    "fence-after-error",
    "The same write is safe without the error. If the holder cannot be checked, fail the write. A \
     retry must check again.",
);
pub const UNDO_REJECTED_WRITE: Advice = Advice::new(
    "undo-rejected-write",
    "Check the holder before you change any data, or roll the change back when you reject it.",
);
pub const CHECK_TOKENS: Advice = Advice::new(
    "check-tokens",
    "A store that checks fencing tokens (numbers that increase with every grant) would have \
     rejected the write.",
)
.shown_by("kleppmann-pause-fenced");
pub const TOKENS_WERE_CHECKED: Advice = Advice::new(
    "tokens-were-checked",
    "The store checks fencing tokens. A store that does not check them accepts the same write.",
)
.showing("that happen")
.shown_by("kleppmann-pause");
pub const ISSUE_TOKENS: Advice = Advice::new(
    "issue-tokens",
    "No lease can prevent this. Use a lock that issues fencing tokens and a store that checks \
     them.",
)
.shown_by("kleppmann-pause-fenced");
pub const ATOMIC_WRITE: Advice = Advice::new(
    "atomic-write",
    "Make the store compare the token and write the value in one atomic step.",
);

// Fixes for a service.

pub const WAIT_FOR_REPLICAS: Advice = Advice::new(
    "wait-for-replicas",
    "Confirm a grant only after every replica has it (WAIT in Redis), so that a promoted replica \
     knows about it.",
)
.shown_by("redis-failover-wait");
pub const SYNC_GRANTS: Advice = Advice::new(
    "sync-grants",
    "A server crashed between the two grants. Sync each grant to disk before responding, or keep \
     a crashed server down for longer than a lease.",
);
pub const DELAY_RESTART: Advice = Advice::new(
    "delay-restart",
    "A server crashed between the two grants. If it restarts without its locks, it can give a \
     second client a majority. Keep a crashed server down for longer than a lease.",
)
.shown_by("redlock-delayed-restart");
pub const MONOTONIC_CLOCK: Advice = Advice::new(
    "monotonic-clock",
    "Measure leases on a monotonic clock, which does not move when the time of day is set.",
)
.shown_by("wall-clock-jumps");
pub const DURABLE_COUNTER: Advice = Advice::new(
    "durable-counter",
    "Derive tokens from state that survives a server failure, such as a replicated log position \
     or a counter that is synced to disk.",
);
pub const QUEUE_WAITERS: Advice = Advice::new(
    "queue-waiters",
    "Keep a queue in the service, in which each waiter watches only its predecessor. Grants then \
     follow the queue, and a release wakes one client.",
)
.shown_by("fifo-waiters");
pub const MORE_SERVERS: Advice = Advice::new(
    "more-servers",
    "Run three servers instead of one, so that the others keep serving while one is down.",
)
.shown_by("leader-kill");

// Where to look next, if the evidence does not show the cause.

pub const SERVICE_LOST_GRANT: Advice = Advice::new(
    "service-lost-grant",
    "The service ended or forgot a grant that it had confirmed, which no client can prevent. \
     Protect your data with a store that checks fencing tokens, and look for the bug in the \
     servers' logs and the service's release notes.",
);
pub const SERVICE_LOST_TOKENS: Advice = Advice::new(
    "service-lost-tokens",
    "The service forgot a grant that it had confirmed, and its tokens did not increase either, so \
     a store that checks them is not safe. Use a service that stores each grant on a majority \
     before it responds, or use this lock only where two holders do no harm.",
);
pub const LOCK_LOST_GRANT: Advice = Advice::new(
    "lock-lost-grant",
    "The history does not show whether the service or the library is wrong. Check that a server \
     stops granting when it is cut off or replaced, and that the client never takes an error or a \
     timeout for a grant.",
);
pub const CLIENT_MISREAD: Advice = Advice::new(
    "client-misread",
    "Only a client had a fault. Check that its lease lasts as long as it reports, that it never \
     takes an error or a timeout for a grant, and that a request which arrives late cannot change \
     another client's lock.",
);
pub const PAUSED_ACQUIRE: Advice = Advice::new(
    "paused-acquire",
    "One of the holders was paused during its acquire. Count a lease from the request instead of \
     the response, and test and take the lock in one atomic step on the server.",
);
pub const TEST_AND_TAKE: Advice = Advice::new(
    "test-and-take",
    "No fault was recent, so check that the lock is tested and taken in one atomic step on the \
     server, and that only its owner can release it.",
);
pub const WORK_UNDER_LOCK: Advice = Advice::new(
    "work-under-lock",
    "Check that a client reads the value only after it has acquired the lock, and writes it \
     before it releases the lock.",
);
pub const TEST_OWN_STORE: Advice = Advice::new(
    "test-own-store",
    "Run `fencepost test` with the same worker. It stops a holder at each request of your store, \
     and names the statement at fault.",
);
pub const FIND_RELEASE: Advice = Advice::new(
    "find-release",
    "Find what should have freed the lock after its last holder in the trace: a release, the \
     expiry of its lease or the end of its session. Every grant needs a lease that is set in the \
     same step, and that survives a change of leader.",
);
pub const READ_CRASH: Advice = Advice::new(
    "read-crash",
    "Start from the first quoted line of the crash. The server's whole log is in the run's \
     folder, under logs/.",
);
pub const SET_TIMEOUTS: Advice = Advice::new(
    "set-timeouts",
    "Give every request of the client a timeout.",
);
pub const READ_LOGS: Advice = Advice::new(
    "read-logs",
    "Look up the error of the trace in the logs of the servers and workers, which are in the \
     run's folder under logs/. Both must recover from a fault by themselves.",
);
pub const CHECK_WORKER: Advice = Advice::new(
    "check-worker",
    "Run `fencepost worker-check` on this lock client to find protocol errors.",
);
pub const ADD_POINT: Advice = Advice::new(
    "add-point",
    "A lock client without the point `before-store-write` is paused when it acquires the lock, \
     and has often written by then. Add the point (see `fencepost explain worker-protocol`), or \
     use a worker kit, which has it.",
);

// Fixes for an application.

pub const ONE_LOCK_FOR_ALL: Advice = Advice::new(
    "one-lock-for-all",
    "No request of A kept B out. Check that the program takes a lock, that every copy uses the same \
     name for it, and that a copy which does not get it stops.",
);
pub const LOCK_FIRST: Advice = Advice::new(
    "lock-first",
    "A had not taken the lock yet, but later acted on what it had read by then. Take the lock \
     before those reads, or repeat them once it is held.",
);
pub const RELEASE_LAST: Advice = Advice::new(
    "release-last",
    "A had released the lock before this request. Finish the work and commit it, and only then \
     release the lock.",
);
pub const LOCK_IN_ONE_STEP: Advice = Advice::new(
    "lock-in-one-step",
    "B took the lock between A's check and A's write. Test and take the lock in one atomic request.",
);
pub const KEEP_LOCK_DURING_WORK: Advice = Advice::new(
    "keep-lock-during-work",
    "A sent nothing while it waited, and its lock ended. Renew the lease in the background, or \
     give the work a timeout that is shorter than the lease.",
);
pub const KEEP_LOCK_CONNECTION: Advice = Advice::new(
    "keep-lock-connection",
    "A closed a connection while it waited, and its lock ended. Keep the connection that holds the \
     lock out of the pool until the work is done.",
);
pub const STOP_AFTER_LOSS: Advice = Advice::new(
    "stop-after-loss",
    "Before each step of the work, check that the lock is still held, and stop if it is not.",
);
pub const FENCE_THE_STEP: Advice = Advice::new(
    "fence-the-step",
    "No check in the program can stop a request that is already on its way. Let the receiver \
     reject it: send a fencing token with a write, and an idempotency key with a call.",
);
pub const RELEASE_ONLY_OWN: Advice = Advice::new(
    "release-only-own",
    "Store an owner in the lock, and release it only if it still has that owner, in one atomic \
     request.",
);
pub const STOP_IF_LOCKING_FAILS: Advice = Advice::new(
    "stop-if-locking-fails",
    "Treat an error from the lock like a refusal, and do no work after it.",
);
pub const EXPIRE_WITH_HOLDER: Advice = Advice::new(
    "expire-with-holder",
    "Give the lock a lease in the request that takes it, or use a lock that ends with its \
     connection. If it is meant to stay until an operator clears it, accept this finding.",
);
pub const UNLOCK_ON_SAME_CONNECTION: Advice = Advice::new(
    "unlock-on-same-connection",
    "This lock belongs to the connection that took it. Keep that connection, and release the lock \
     on it.",
);

#[cfg(test)]
mod tests {
    use std::path::Path;

    #[test]
    fn every_scenario_exists() {
        let scenarios = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../scenarios");
        let calls = include_str!("advice.rs").lines();
        let names = Vec::from_iter(calls.filter_map(|line| line.strip_prefix(".shown_by(\"")));

        assert!(!names.is_empty());
        for name in names.iter().map(|rest| rest.trim_end_matches("\");")) {
            assert!(scenarios.join(format!("{name}.toml")).is_file(), "{name}");
        }
    }
}
