//! Estimates, for a batch's summary, what share of the acknowledged updates to the store were lost.
//! Runs with the same scenario, service, version and settings are pooled into one estimate with a
//! 95% confidence interval.

use std::collections::BTreeMap;

use distrs::StudentsT;
use fencepost_reports::risk::{at_most, wilson};
use fencepost_reports::row::Row;

/// The numbers of lost updates and of acknowledged updates in one run.
type Run = (u64, u64);

/// Returns a line about lost updates for each scenario, service, version and set of settings.
pub(crate) fn pooled(rows: &[Row]) -> Vec<String> {
    let mut groups: BTreeMap<String, Vec<Run>> = BTreeMap::new();
    for row in rows.iter().filter(|r| r.is_measured()) {
        let Some(updates) = row.figures.updates else {
            continue;
        };
        let [scenario, system, settings] = row.planned.kind();
        let version = row.figures.version.as_deref().unwrap_or_default();
        let settings = match settings.is_empty() {
            true => settings,
            false => format!(" ({settings})"),
        };
        let name = format!("{scenario} on {system} {version}{settings}");
        let run = (updates.lost, updates.acknowledged);
        groups.entry(name).or_default().push(run);
    }
    let line = |(name, runs): (&String, &Vec<Run>)| format!("{name}: {}", said(runs));
    groups.iter().map(line).collect()
}

fn said(runs: &[Run]) -> String {
    let (lost, all) = sums(runs);
    let many = if runs.len() == 1 { "run" } else { "runs" };
    let text = format!(
        "{lost} of {all} acknowledged updates lost in {} {many}",
        runs.len()
    );
    if lost == 0 {
        let rare = percent(at_most(runs.len() as u64));
        return format!("{text} (95% upper bound: {rare} of such runs lose an update)");
    }
    let share = percent(lost as f64 / all.max(1) as f64);
    match interval(runs) {
        Some((low, high)) => {
            format!(
                "{text}: {share} (95 % interval {} to {})",
                percent(low),
                percent(high)
            )
        }
        None => {
            format!("{text}: {share} (one run gives no interval, because losses come in bursts)")
        }
    }
}

fn percent(x: f64) -> String {
    format!("{:.1} %", x * 100.0)
}

fn sums(runs: &[Run]) -> Run {
    runs.iter()
        .fold((0, 0), |(k, n), run| (k + run.0, n + run.1))
}

/// The 95% Wilson interval of the share of lost updates. Losses come in bursts, so the updates of
/// one run are not independent. The sample size is therefore reduced according to the variance
/// between runs (Korn and Graubard, Survey Methodology 24, 1998).
fn interval(runs: &[Run]) -> Option<(f64, f64)> {
    let m = runs.len() as f64;
    let (lost, all) = sums(runs);
    if runs.len() < 2 || all == 0 {
        return None;
    }
    let n = all as f64;
    let p = lost as f64 / n;
    let off = runs
        .iter()
        .map(|(k, n)| (*k as f64 - p * *n as f64).powi(2));
    let between = off.sum::<f64>() * m / (m - 1.0) / (n * n);
    let alone = p * (1.0 - p) / n;
    let design = if alone > 0.0 {
        (between / alone).max(1.0)
    } else {
        1.0
    };
    Some(wilson(p, n / design, StudentsT::ppf(0.975, m - 1.0)))
}

#[cfg(test)]
mod tests {
    use fencepost_checker::verdict::Outcome;
    use fencepost_reports::limits::Updates;
    use fencepost_reports::row::{Came, Planned};

    use super::*;

    /// For the same share, the interval is wider if the losses are concentrated in one run.
    #[test]
    fn losses_that_come_in_bursts_say_less() {
        let width = |runs: &[Run]| {
            interval(runs)
                .map(|(low, high)| high - low)
                .unwrap_or_default()
        };
        let (even, mut burst) = ([(10, 50); 6], [(0, 50); 6]);
        burst[0] = (50, 50);
        burst[1] = (10, 50);
        assert!(width(&even) < 0.2, "{}", width(&even));
        assert!(width(&burst) > 2.0 * width(&even), "{}", width(&burst));
        assert!(interval(&[(3, 50)]).is_none());
        assert!(said(&[(0, 50); 3]).contains("upper bound: 63.2 % of such runs"));
    }

    #[test]
    fn runs_are_pooled_by_kind_and_version() {
        let row = |version: &str, acknowledged: u64, lost: u64| {
            let planned = Planned {
                system: "etcd".into(),
                scenario: "s".into(),
                ..Planned::default()
            };
            let mut row = Row::new(&planned, Came::Judged(Outcome::AsExpected), "");
            row.figures.version = Some(version.into());
            row.figures.updates = Some(Updates { acknowledged, lost });
            row
        };
        let rows = [
            row("3.4.23", 40, 4),
            row("3.4.23", 60, 14),
            row("3.5.16", 10, 0),
            Row::new(&Planned::default(), Came::Judged(Outcome::AsExpected), ""),
        ];
        let lines = pooled(&rows);
        assert_eq!(lines.len(), 2);
        let wanted = "s on etcd 3.4.23: 18 of 100 acknowledged updates lost in 2 runs: 18.0 %";
        assert!(lines[0].starts_with(wanted), "{}", lines[0]);
    }
}
