//! Measures how busy the machine is while the load is behind its rate. That shows whether the
//! machine or the service limits the rate.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;
use procfs::{CurrentSI, KernelStats};

use super::core::Progress;

const EVERY: Duration = Duration::from_millis(250);

/// The time of all processors, in clock ticks.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ProcessorTime {
    busy: u64,
    idle: u64,
}

impl ProcessorTime {
    fn since_boot() -> Option<ProcessorTime> {
        let time = KernelStats::current().ok()?.total;
        let for_others = [time.irq, time.softirq, time.steal].into_iter().flatten();
        Some(ProcessorTime {
            busy: time.user + time.nice + time.system + for_others.sum::<u64>(),
            idle: time.idle + time.iowait.unwrap_or(0),
        })
    }

    /// The share of the time in which the processors were busy, unless no time has passed.
    pub(crate) fn busy_share(self) -> Option<f64> {
        let total = self.busy + self.idle;
        (total > 0).then(|| self.busy as f64 / total as f64)
    }
}

/// Adds each period in which the load is behind to `sum`, until the task is aborted.
pub(crate) async fn watch(progress: Arc<Progress>, sum: Arc<Mutex<ProcessorTime>>) {
    let mut before = ProcessorTime::since_boot();
    loop {
        tokio::time::sleep(EVERY).await;
        let now = ProcessorTime::since_boot();

        if let Some((before, now)) = before.zip(now)
            && progress.is_behind.load(Ordering::Relaxed)
        {
            let mut sum = sum.lock();
            sum.busy += now.busy.saturating_sub(before.busy);
            sum.idle += now.idle.saturating_sub(before.idle);
        }
        before = now;
    }
}
