//! Writes the sentences that state for how long a lock had two leaders (holders) and, if the run
//! was a leader election, for how long it had none. For example:
//! `Lock "leader" never had two leaders. It had no leader for 2.01 to 2.12 s.`

use fencepost_checker::verdict::{Leadership, TimeBounds};

use crate::words::quoted;

/// The most locks whose leaders are described.
pub(crate) const MAX_LOCKS: usize = 3;

/// For example: `Lock "leader" never had two leaders. It had no leader for 2.01 to 2.12 s.`
pub(crate) fn sentences(leadership: &Leadership) -> String {
    let lock = quoted(&leadership.lock);
    let end = leadership.period.to;
    let two = match &leadership.two_leaders {
        time if time.at_most.total == 0 => "never had two leaders".into(),
        time => had("two leaders", time, end),
    };
    let none = match &leadership.no_leader {
        None => String::new(),
        Some(time) if time.at_most.total == 0 => " It always had a leader.".into(),
        Some(time) => format!(" It {}.", had("no leader", time, end)),
    };
    format!("Lock {lock} {two}.{none}")
}

fn had(what: &str, time: &TimeBounds, end: i64) -> String {
    let (least, most) = (&time.at_least, &time.at_most);
    let verb = if least.total > 0 {
        "had"
    } else {
        "may have had"
    };
    let total = range(least.total, most.total);
    let longest = range(least.longest, most.longest);
    let is_open = least.intervals.last().is_some_and(|last| last.to == end);
    let still = if is_open {
        ", and still did at the end"
    } else {
        ""
    };
    if longest == total {
        format!("{verb} {what} for {total}{still}")
    } else {
        format!("{verb} {what} for {total} in total (longest: {longest}){still}")
    }
}

/// Two bounds in nanoseconds. They are rounded outwards, so that they remain bounds.
fn range(least: i64, most: i64) -> String {
    let (step, per_unit, digits, unit) = if most < 1_000_000_000 {
        (1e6, 1.0, 0, "ms")
    } else {
        (1e7, 100.0, 2, "s")
    };
    let low = (least as f64 / step).floor() / per_unit;
    let high = (most as f64 / step).ceil() / per_unit;
    if least == most && low == high {
        format!("{high:.digits$} {unit}")
    } else if low == 0.0 {
        format!("up to {high:.digits$} {unit}")
    } else {
        format!("{low:.digits$} to {high:.digits$} {unit}")
    }
}

#[cfg(test)]
mod tests {
    use super::range;

    #[test]
    fn bounds_are_rounded_outwards() {
        assert_eq!(range(2_019_000_000, 2_111_000_000), "2.01 to 2.12 s");
        assert_eq!(range(40_900_000, 41_100_000), "40 to 42 ms");
        assert_eq!(range(0, 300_000), "up to 1 ms");
        assert_eq!(range(0, 0), "0 ms");
    }
}
