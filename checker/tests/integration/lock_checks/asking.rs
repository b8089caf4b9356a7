//! Adds helpers to `Script`, the builder with which these tests write histories. Some add steps,
//! such as a failed acquire or a worker's exit. Others assert a check's verdict and reason.

use fencepost_checker::judge::Live;
use fencepost_checker::verdict::Verdict;
use fencepost_history::EventType;

use super::script::Script;

pub trait Asking {
    fn phase(self, phase: &str) -> Self;
    fn exits(self, w: u64) -> Self;
    fn gives_back(self, p: u64, owner: &str, fence: u64) -> Self;
    /// Requests the lock at this time without waiting, and fails 10 ms later.
    fn tries(self, p: u64, ms: i64, error: &str) -> Self;
    /// Grants the lock without a lease. The response dates the successful attempt to `back` events
    /// before the last one.
    fn got_by_try(self, p: u64, fence: u64, back: usize) -> Self;
    /// An acquire of another lock and a read of `L0`, which stay open.
    fn bystanders(self) -> Self;
    /// How many violations the check counts.
    fn found(&self, check: &str) -> u64;
    fn story(&self, check: &str) -> Vec<String>;
    /// Asserts a verdict, and that its reason contains `words`.
    fn answers(&self, check: &str, verdict: Verdict, words: &str);
    /// Asserts that the live checks report the violation at the last event, and not before.
    fn is_told_at_once(&self, check: &str);
}

impl Asking for Script {
    fn phase(self, phase: &str) -> Self {
        self.named("controller", "phase", &format!(r#"{{"phase":"{phase}"}}"#))
    }

    fn exits(self, w: u64) -> Self {
        self.named(
            &format!("w{w}"),
            "exit",
            r#"{"reason":"killed","expected":true}"#,
        )
    }

    fn gives_back(self, p: u64, owner: &str, fence: u64) -> Self {
        self.rel(p, owner, fence).held(p, true)
    }

    fn tries(self, p: u64, ms: i64, error: &str) -> Self {
        self.t(ms).acq(p).t(ms + 10).fail(p, error)
    }

    fn got_by_try(self, p: u64, fence: u64, back: usize) -> Self {
        let e = self.events.iter().nth_back(back).unwrap();
        let after = format!(r#"{{"index":{},"time":{}}}"#, e.index, e.time);
        let v = format!(r#"{{"owner":"p{p}","fence":{fence},"ttl_ms":null,"after":{after}}}"#);
        self.done(p, EventType::Ok, &v, None)
    }

    fn bystanders(self) -> Self {
        self.on("L9")
            .acq(8)
            .on("L0")
            .invoke(9, "read", r#"{"worker":9}"#)
    }

    fn found(&self, check: &str) -> u64 {
        self.judge()[check].count
    }

    fn story(&self, check: &str) -> Vec<String> {
        let story = self.judge().remove(check).unwrap().story;
        story.into_iter().map(|step| step.text).collect()
    }

    #[track_caller]
    fn answers(&self, check: &str, verdict: Verdict, words: &str) {
        let r = &self.judge()[check];
        assert_eq!(r.verdict, verdict, "{}", r.reason);
        assert!(r.reason.contains(words), "{}", r.reason);
    }

    #[track_caller]
    fn is_told_at_once(&self, check: &str) {
        let mut live = Live::new(&self.facts);
        let told = self
            .events
            .iter()
            .position(|e| live.push(e).is_some_and(|c| c.check.starts_with(check)));
        assert_eq!(told, Some(self.events.len() - 1));
    }
}
