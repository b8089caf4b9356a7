//! Tests the checks under the faults that `fencepost test` injects through a proxy. The proxy only
//! delays or drops traffic, so the client keeps running and can tell from its clock when its lease
//! expires. If the client claims to hold the lock after that, the checks blame the client.

use fencepost_checker::checks::{DOUBLE_HOLDER_CLIENT as CLIENT, DOUBLE_HOLDER_LIMIT as LIMIT};
use fencepost_history::body::Body;

use super::script::{Script, script, with};

/// Starts a fault of the kind `cut` on worker 0, with the name that `fencepost test` would give it.
fn proxy_fault(s: Script) -> Script {
    let mut s = s.fault_on("cut", "worker:0");
    for event in s.events.iter_mut().rev().take(2) {
        let Body::Fault(mut told) = Body::decode(event) else {
            panic!("not a fault: {event:?}");
        };
        told.fault = "proxy:outage".into();
        event.value = Body::Fault(told).encode();
    }
    s
}

fn partition(s: Script) -> Script {
    s.fault_on("cut", "worker:0")
}

#[test]
fn neither_a_proxy_nor_a_partition_hides_the_end_of_a_lease() {
    let claimed = |fault: fn(Script) -> Script| {
        let s = fault(script().grant(0, "a", 1).t(100));
        s.t(1200).grant(1, "b", 2).t(1301).claims(0, "a", 1, 1300)
    };
    claimed(proxy_fault).violates(CLIENT).holds(LIMIT);
    claimed(partition).violates(CLIENT).holds(LIMIT);
}

#[test]
fn a_proxy_hides_the_end_of_a_lock_without_a_lease() {
    let s = with(r#"{"system":{"fence":true,"ends_with_connection":true}}"#);
    let grant = |s: Script, p, value: &str| {
        s.acq(p)
            .done(p, fencepost_history::EventType::Ok, value, None)
    };
    let s = grant(s, 0, r#"{"owner":"a","fence":1,"ttl_ms":null}"#);
    let s = proxy_fault(s.t(100)).t(200);
    let s = grant(s, 1, r#"{"owner":"b","fence":2,"ttl_ms":null}"#);
    s.t(301).claims(0, "a", 1, 300).violates(LIMIT);
}

#[test]
fn a_grant_whose_response_a_proxy_delayed_past_its_lease_has_expired() {
    let claimed = |fault: fn(Script) -> Script, response: i64| {
        let s = fault(script().acq(0).t(10)).t(response - 100);
        let s = s.grant(1, "b", 2).t(response).got(0, "a", 1);
        s.t(response + 51).claims(0, "a", 1, response + 50)
    };
    claimed(proxy_fault, 1300).violates(CLIENT);
    claimed(partition, 1300).clean();
}

#[test]
fn a_lock_that_a_disturbed_acquire_left_taken_is_not_freed_in_time() {
    let refused = |s: Script| s.t(3000).acq(1).t(3001).fail(1, "busy");
    let disturbed = proxy_fault(script().acq(0)).fault_off("cut", "worker:0");
    refused(disturbed.t(10).fail(0, "busy")).violates("freed-in-time");
    refused(script().acq(0).t(10).fail(0, "busy")).clean();
}
