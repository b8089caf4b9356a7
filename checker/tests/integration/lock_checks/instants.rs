//! Tests that the checks allow for a grant taking effect at any instant between its request and its
//! response. Some tests compare the checks with a brute-force search over those instants. In
//! others, the instant decides whether the service or a client is to blame.

use fencepost_checker::verdict::Verdict;
use fencepost_history::EventType;
use proptest::prelude::*;

use super::script::{Script, script, with};

const SERVICE: &str = "double-holder.service";
const CLIENT: &str = "double-holder.client";

#[test]
fn the_holder_whose_lock_was_taken_is_not_accused() {
    // A also waited for longer than its TTL. It loses the lock 60 ms after its grant, and uses it.
    let s = script()
        .acq(0)
        .t(200)
        .acq(1)
        .t(1400)
        .got(0, "a", 1)
        .t(1460)
        .got(1, "b", 2)
        .t(1500)
        .claims(0, "a", 1, 1480)
        .wr(0, "a", 1, "v", "null")
        .ok(0);
    s.clean();
}

#[test]
fn one_that_overstays_its_own_answer_by_a_lease_is_the_clients_however_long_it_waited() {
    let s = |claim: i64| {
        script()
            .acq(0)
            .t(1400)
            .got(0, "a", 1)
            .t(2390)
            .grant(1, "b", 2)
            .t(2600)
            .claims(0, "a", 1, claim)
    };
    s(2380).clean();
    s(2395).violates(CLIENT);
}

/// As in symfony PR#22542, the client does not subtract the response's delay from its lease.
#[test]
fn a_lease_began_before_a_later_grant_however_late_its_own_answer() {
    // Process 1 is granted at 1102 ms, so the lease of process 0 ends by 1102 + 1000 - 16.
    let overtaken = |s: super::script::Script, fence: u64, claim: i64| {
        let first = s.t(1100).grant(1, "b", 2).rel(1, "b", 2).held(1, true);
        let late = first.t(1500).grant(2, "c", 3).t(1900).got(0, "a", fence);
        late.t(claim).claims(0, "a", fence, claim)
    };
    overtaken(script().acq(0), 1, 2080).clean();
    overtaken(script().acq(0), 1, 2090).violates(CLIENT);
    // Nobody holds the lock when the response arrives, and tokens alone do not blame a client.
    let free = script()
        .acq(0)
        .t(1100)
        .grant(1, "b", 2)
        .rel(1, "b", 2)
        .held(1, true);
    let next = free.t(1900).got(0, "a", 1).grant(2, "c", 3).t(2090);
    next.claims(0, "a", 1, 2090).unknown(CLIENT);
    // With this token, the grant may have been made just before its response.
    overtaken(script().acq(0), 4, 2090).unknown(CLIENT);
    let paused = script().acq(0).t(10).fault_on("pause", "worker:0");
    overtaken(paused.t(20).fault_off("pause", "worker:0"), 1, 2090).clean();
}

#[test]
fn permits_are_counted_over_intervals() {
    let run = |permits: u64| {
        with(&format!(
            r#"{{"system":{{"lease":true,"fence":true}},"mode":"semaphore","permits":{permits}}}"#
        ))
        .acq_mode(0, "semaphore")
        .t(2)
        .got(0, "a", 1)
        .acq_mode(1, "semaphore")
        .t(30)
        .acq_mode(2, "semaphore")
        .t(500)
        .renewed(0, "a", 1, "true", 500)
        .t(1000)
        .got(1, "b", 2)
        .t(1200)
        .renewed(1, "b", 2, "true", 1001)
        .got(2, "c", 3)
    };
    run(3).clean();
    run(2).violates(SERVICE);
}

#[test]
fn one_owner_that_enters_again_after_a_long_wait_is_one() {
    let run = r#"{"system":{"lease":true,"fence":true,"reentrant":true}}"#;
    let s = || {
        with(run)
            .grant(0, "a", 1)
            .t(10)
            .acq(0)
            .t(900)
            .renewed(0, "a", 1, "true", 600)
            .t(1250)
    };
    s().got(0, "a", 1).clean();
    s().got(0, "b", 2).violates(SERVICE);
}

#[test]
fn the_try_that_was_granted_is_what_the_promised_end_counts_from() {
    let got = |s: Script, p: u64, owner: &str, fence: u64, index: usize, ms: i64| {
        let time = ms * 1_000_000;
        let v = format!(
            r#"{{"owner":"{owner}","fence":{fence},"ttl_ms":1000,"after":{{"index":{index},"time":{time}}}}}"#
        );
        s.done(p, EventType::Ok, &v, None)
    };
    // A waits for 2 s. Its successful attempt was sent after a ping that it read at 1.9 s.
    let a = |after: i64| {
        let s = script().acq(0).t(1900).named("w0", "claims", "{}").t(2000);
        got(s, 0, "a", 1, 1, after)
    };
    a(1900).t(2500).grant(1, "b", 2).violates(SERVICE);
    a(1900).t(2884).grant(1, "b", 2).clean();
    // A stamp from before the acquire or after the response is ignored.
    a(-5).t(2500).grant(1, "b", 2).clean();
    a(2001).t(2500).grant(1, "b", 2).clean();
    // The stamp also makes the holder's claim provably late that much sooner.
    let late = |s: Script| s.t(2900).grant(1, "b", 2).t(2990).claims(0, "a", 1, 2980);
    late(a(-5)).clean();
    let close = || {
        let s = script().acq(0).t(1999).named("w0", "claims", "{}").t(2000);
        got(s, 0, "a", 1, 1, 1999)
    };
    let s = close().t(2983).grant(1, "b", 2);
    s.t(3000).claims(0, "a", 1, 2990).violates(CLIENT);
}

#[test]
fn a_lapsed_lease_that_a_renewal_revived_overlaps_like_one_granted() {
    // B waited past its TTL. Its slow renewal then succeeds while A provably holds the lock.
    let s = |sent: i64| {
        script()
            .acq(1)
            .t(1000)
            .got(1, "b", 1)
            .t(1400)
            .grant(0, "a", 2)
            .t(2300)
            .renewed(0, "a", 2, "true", 1900)
            .t(2600)
            .renewed(1, "b", 1, "true", sent)
    };
    s(1300).violates(SERVICE);
    // The renewal was sent so early that it may have expired again before A's grant.
    s(400).clean();
}

/// One grant: the times of its request and response, its TTL, and when its release was invoked.
type Span = (i64, i64, i64, Option<i64>);

/// Whether each grant can be placed at an instant of its interval so that the holds do not overlap.
/// A hold is half-open, and ends with its lease or at the earliest possible instant of its release.
fn can_be_apart((a, b): (Span, Span)) -> bool {
    let sure = |s: Span, made: i64| {
        let lease = made + s.2;
        (made, s.3.map_or(lease, |r| lease.min(r.max(made))))
    };
    (a.0..=a.1).any(|x| {
        (b.0..=b.1).any(|y| {
            let (p, q) = (sure(a, x), sure(b, y));
            q.0 >= p.1 || p.0 >= q.1
        })
    })
}

fn recorded((a, b): (Span, Span)) -> Script {
    let mut steps: Vec<(i64, u8, u64, i64)> = Vec::new();
    for (p, s) in [(0, a), (1, b)] {
        steps.push((s.0, 0, p, s.2));
        steps.push((s.1, 1, p, s.2));
        steps.extend(s.3.map(|r| (r, 2, p, 0)));
    }
    steps.sort_unstable();
    let mut s = with(r#"{"system":{"lease":true,"fence":false}}"#);
    let mut now = -1;
    for (t, what, p, ttl) in steps {
        if t > now {
            s = s.t(t * 100);
            now = t;
        }
        s = match what {
            0 => s.acq(p),
            1 => {
                // The checks subtract a margin of 1% and 5 ms, which half a step more than covers.
                let ttl = ttl * 100 + 50;
                let v = format!(r#"{{"owner":"o{p}","ttl_ms":{ttl}}}"#);
                s.done(p, EventType::Ok, &v, None)
            }
            _ => {
                let v = format!(r#"{{"worker":{p},"owner":"o{p}","fence":null}}"#);
                s.invoke(p, "release", &v)
            }
        };
    }
    s
}

fn span() -> impl Strategy<Value = Span> {
    (0..12i64, 0..12i64, 1..12i64, proptest::option::of(1..8i64)).prop_map(
        |(asked, wait, ttl, held)| {
            let answered = asked + wait;
            (asked, answered, ttl, held.map(|h| answered + h))
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(fencepost_testkit::proptest_cases(400)))]

    /// The check must agree with a search over all instants, in both directions.
    #[test]
    fn flagged_is_what_no_choice_of_instants_explains(a in span(), b in span()) {
        let r = &recorded((a, b)).judge()[SERVICE];
        // A hold of zero length between two steps proves nothing, so a tie may get either verdict.
        let tight = |(a, b): (Span, Span)| can_be_apart((a, b));
        let wide = can_be_apart((
            (a.0, a.1, a.2 + 1, a.3.map(|r| r + 1)),
            (b.0, b.1, b.2 + 1, b.3.map(|r| r + 1)),
        ));
        if r.verdict == Verdict::Violated {
            prop_assert!(!wide, "{:?} {:?}: {}", a, b, r.reason);
        }
        if !tight((a, b)) {
            prop_assert_eq!(r.verdict, Verdict::Violated, "{:?} {:?}", a, b);
        }
    }
}
