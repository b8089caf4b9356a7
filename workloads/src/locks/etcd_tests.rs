#![allow(clippy::unwrap_used)]
use super::*;
use crate::testing::proxy::Proxy;
use crate::testing::{etcd, lock, lock_context, want};

#[tokio::test]
#[ignore = "needs etcd"]
async fn one_holder_at_a_time_with_revisions_as_fences() {
    let server = etcd();
    let (a, b) = (
        lock("etcd", &[&server.addr], 0),
        lock("etcd", &[&server.addr], 1),
    );
    let first = a.acquire(&want("L0", 2_000, 0)).await.unwrap();
    assert_eq!(first.ttl, Some(Duration::from_secs(2)));
    assert_eq!(
        b.acquire(&want("L0", 2_000, 0)).await.unwrap_err(),
        CallError::busy()
    );
    assert_eq!(
        a.renew(&first, Duration::ZERO).await.unwrap(),
        Duration::from_secs(2)
    );
    assert!(a.release(&first).await.unwrap());
    assert!(!a.release(&first).await.unwrap());
    let second = b.acquire(&want("L0", 2_000, 0)).await.unwrap();
    assert!(second.fence > first.fence);
    assert!(
        !a.release(&first).await.unwrap(),
        "an old owner frees nothing"
    );
    let again = b.release(&second).await.unwrap();
    assert!(again);
    let third = a.acquire(&want("L0", 2_000, 0)).await.unwrap();
    assert_ne!(third.owner, first.owner, "the same lease, another owner");
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn a_waiter_is_queued_and_follows_a_holder_whose_lease_ended() {
    let server = etcd();
    let a = lock("etcd", &[&server.addr], 0);
    let signals = Arc::new(std::sync::Mutex::new(Vec::new()));
    let mut cx = lock_context("etcd", &[&server.addr], serde_json::json!({}), 1);
    let seen = signals.clone();
    cx.signals = Signals::new(move |s| seen.lock().unwrap().push(format!("{s:?}")));
    let b = new(cx).unwrap();
    let held = a.acquire(&want("L0", 2_000, 0)).await.unwrap();
    let began = Instant::now();
    let next = b.acquire(&want("L0", 2_000, 10_000)).await.unwrap();
    assert!(
        began.elapsed() > Duration::from_millis(1_500),
        "{:?}",
        began.elapsed()
    );
    assert_eq!(*signals.lock().unwrap(), ["Queued(1)", "Woken(1)"]);
    assert_eq!(
        a.renew(&held, Duration::ZERO).await.unwrap_err(),
        CallError::not_held()
    );
    assert!(next.fence > held.fence);
    assert!(
        b.release(&next).await.unwrap(),
        "its own lease was kept alive while it waited"
    );
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn a_wait_that_times_out_leaves_the_clients_other_lock_held() {
    let server = etcd();
    let [a, b] = [0, 1].map(|client| lock("etcd", &[&server.addr], client));
    let held = a.acquire(&want("L0", 60_000, 0)).await.unwrap();
    b.acquire(&want("L1", 60_000, 0)).await.unwrap();
    let refused = a.acquire(&want("L1", 60_000, 0)).await;
    assert_eq!(refused.unwrap_err(), CallError::busy());
    assert!(a.release(&held).await.unwrap());
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn a_released_grant_is_not_renewed_although_its_lease_is_alive() {
    let server = etcd();
    let a = lock("etcd", &[&server.addr], 0);
    let held = a.acquire(&want("L0", 60_000, 0)).await.unwrap();
    assert!(a.release(&held).await.unwrap());
    let renewed = a.renew(&held, Duration::ZERO).await;
    assert_eq!(renewed, Err(CallError::not_held()));
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn a_delayed_request_for_a_free_lock_is_not_busy() {
    let server = etcd();
    let proxy = Proxy::to(&server.addr).await;
    let a = lock("etcd", &[&proxy.addr], 0);
    let first = a.acquire(&want("L0", 60_000, 0)).await.unwrap();
    assert!(a.release(&first).await.unwrap());
    proxy.delay_next_request();
    a.acquire(&want("L0", 60_000, 0)).await.unwrap();
}
