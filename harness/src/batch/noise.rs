//! Decides whether a batch's figures, such as latency, differ from those of earlier runs by more
//! than random noise. `fencepost ci --baseline` and `fencepost compare` use it. It does no I/O.
//!
//! Runs are compared in groups that share a scenario and, if possible, a service and settings. If
//! nothing has changed, every ordering of old and new runs is equally likely. The probability of a
//! result at least as bad as the observed one is computed exactly, for any distribution: with the
//! Mann-Whitney rank test summed over the groups, or with Fisher's exact test for yes-or-no
//! results.
//!
//! The runs of one batch share a machine, and these tests cannot tell a slow machine from a
//! regression. To allow for that, compare with several earlier batches.

use std::collections::{BTreeMap, BTreeSet};

use fencepost_checker::exit;
use fencepost_checker::verdict::Verdict;
use fencepost_reports::limits::Metric;
use fencepost_reports::row::{Came, Planned, Row};
use serde::{Deserialize, Serialize};

/// The factor by which a metric must be worse before it counts as a regression.
const TOLERATED: f64 = 1.1;
/// The highest acceptable false-positive rate, over all metrics of a comparison together.
const WRONG: f64 = 0.01 + 1e-9;
/// The most old runs, and the most new runs, that are compared in one group.
const MOST: usize = 40;
/// The lower bound to which measurements are raised, to avoid a division by zero.
const NOTHING: f64 = 1e-6;

/// Extracts a figure for which higher is worse, or `None` if the run did not measure it.
type Cost = fn(&Row) -> Option<f64>;

const METRICS: [(&str, Cost); 6] = [
    ("p50.acquire", |run| run.figures.acquire_p50_ms),
    ("p99.acquire", |run| run.figures.acquire_p99_ms),
    ("recovery", |run| run.figures.recovery_ms),
    ("rate", |run| {
        Some(1.0 / run.figures.throughput?.max(NOTHING))
    }),
    ("lost", |run| Metric::Lost.of(&run.figures)),
    (VIOLATED, |run| {
        let broke = run.checks.values().any(|v| *v == Verdict::Violated);
        (!run.checks.is_empty()).then_some(f64::from(u8::from(broke)))
    }),
];
/// The only yes-or-no metric: whether a run violated any check.
const VIOLATED: &str = "violated";
/// The usual number of metrics in a gate: two latencies, throughput, and recovery from faults.
const USUAL: usize = 4;

/// The result of comparing one metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Found {
    Worse,
    Better,
    /// The difference is within the noise or the tolerance.
    Same,
    /// There are too few runs for any result to be significant.
    TooFew,
    /// The baseline has no measured run of this scenario, or has one of an earlier version of it.
    Missing,
}

/// One metric, compared with its earlier values.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Compared {
    pub metric: String,
    pub found: Found,
    /// How many times worse the new runs are, as a median. Below 1, the new runs are better.
    pub times_worse: f64,
    /// The p-value: the probability that noise alone causes at least this difference.
    pub chance: f64,
}

impl Compared {
    pub(crate) fn is_worse(&self) -> bool {
        self.found == Found::Worse
    }

    /// The entry for a scenario that a baseline cannot be compared with.
    pub(crate) fn missing(scenario: &str) -> Compared {
        Compared {
            metric: scenario.into(),
            found: Found::Missing,
            times_worse: 1.0,
            chance: 1.0,
        }
    }

    /// Whether the comparison that the user asked for could not be made.
    pub(crate) fn is_gap(&self) -> bool {
        matches!(self.found, Found::TooFew | Found::Missing)
    }

    pub fn code(&self) -> u8 {
        if self.is_worse() {
            exit::OVER_LIMIT
        } else if self.is_gap() {
            exit::UNKNOWN
        } else {
            exit::OK
        }
    }

    pub fn said(&self) -> String {
        let (times, word) = match self.found {
            Found::Worse => (self.times_worse, "worse"),
            Found::Better => (1.0 / self.times_worse, "better"),
            Found::Same => return "no significant difference of more than 10%".into(),
            Found::TooFew => return "too few runs to tell a difference from noise".into(),
            Found::Missing => {
                return "not possible, because the scenario is new or has changed; use these results as the new baseline".into();
            }
        };
        let much = match times < 1000.0 {
            true => format!("{times:.2} times"),
            false => "far".into(),
        };
        let chance = match self.chance < 1e-4 {
            true => "less than 0.01 %".into(),
            false => format!("{:.2} %", self.chance * 100.0),
        };
        format!("{much} {word}; noise alone would cause this in {chance} of cases")
    }

    pub(crate) fn complaint(&self) -> Option<String> {
        (self.code() != exit::OK).then(|| format!("{}: {}", self.metric, self.said()))
    }
}

/// The old and the new values of a metric, for one group of comparable runs.
type Stratum = (Vec<f64>, Vec<f64>);

/// How many leading parts of [`Planned::kind`] must be equal for an old and a new run to be
/// compared. If a part always differs between old and new, such as the worker or the service, it is
/// what the user is comparing, so it need not match.
fn parts<'a>(
    before: impl Iterator<Item = &'a Planned>,
    now: impl Iterator<Item = &'a Planned>,
) -> usize {
    let before: BTreeSet<_> = before.map(Planned::kind).collect();
    let now: BTreeSet<_> = now.map(Planned::kind).collect();
    let shared = |parts: &usize| {
        let mut pairs = before.iter().flat_map(|b| now.iter().map(move |n| (b, n)));
        pairs.any(|(b, n)| b[..*parts] == n[..*parts])
    };
    [3, 2].into_iter().find(shared).unwrap_or(1)
}

/// The old and the new runs of each group that has both.
pub(crate) fn pairs<'a>(before: &'a [Row], now: &'a [Row]) -> Vec<[Vec<&'a Row>; 2]> {
    let parts = parts(
        before.iter().map(|row| &row.planned),
        now.iter().map(|row| &row.planned),
    );

    let mut groups = BTreeMap::<Vec<String>, [Vec<&Row>; 2]>::new();
    for (side, rows) in [before, now].into_iter().enumerate() {
        for row in rows.iter().filter(|row| row.outcome != Came::UNFIT) {
            let kind = row.planned.kind()[..parts].to_vec();
            groups.entry(kind).or_default()[side].push(row);
        }
    }
    groups.retain(|_, sides| sides.iter().all(|rows| !rows.is_empty()));
    groups.into_values().collect()
}

fn strata(cost: Cost, pairs: &[[Vec<&Row>; 2]]) -> Vec<Stratum> {
    let costs = |rows: &[&Row]| {
        let measured = rows.iter().filter(|row| row.is_measured());
        let costs = measured.filter_map(|row| cost(row)).take(MOST);
        Vec::from_iter(costs.map(|cost| cost.max(NOTHING)))
    };

    let all = pairs.iter().map(|[old, new]| (costs(old), costs(new)));
    Vec::from_iter(all.filter(|(old, new)| !old.is_empty() && !new.is_empty()))
}

/// Compares every metric that the old and the new runs have measured. If `either` is set, it also
/// tests for improvements and compares the rate of violations. A gate does not set it, because it
/// checks violations run by run.
pub fn compare(before: &[Row], now: &[Row], either: bool) -> Vec<Compared> {
    let pairs = pairs(before, now);
    let with = METRICS.map(|(metric, cost)| (metric, strata(cost, &pairs)));
    let asked = |metric: &str| either || metric != VIOLATED;
    let measured: Vec<_> = with
        .into_iter()
        .filter(|(metric, strata)| asked(metric) && !strata.is_empty())
        .collect();
    let questions = measured.len() * if either { 2 } else { 1 };
    let level = WRONG / questions as f64;
    let one = |(metric, strata): (&str, Vec<Stratum>)| {
        let sizes = strata.iter().map(|(old, new)| (old.len(), new.len()));
        let (worse, better) = match metric {
            VIOLATED => (by_count(&strata), by_count(&turned(&strata))),
            _ => (by_rank(&strata), by_rank(&turned(&strata))),
        };
        let found = if least(sizes) > level {
            Found::TooFew
        } else if worse <= level {
            Found::Worse
        } else if either && better <= level {
            Found::Better
        } else {
            Found::Same
        };
        Compared {
            metric: metric.into(),
            found,
            times_worse: times_worse(&strata),
            chance: if found == Found::Better {
                better
            } else {
                worse
            },
        }
    };
    measured.into_iter().map(one).collect()
}

/// Compares with several earlier batches. A metric counts as worse only if it is worse than in all.
/// A scenario that none of them has measured is a gap.
pub(crate) fn against(sessions: &[Vec<Row>], now: &[Row]) -> Vec<Compared> {
    let mut mildest: Vec<Compared> = Vec::new();
    for c in sessions
        .iter()
        .flat_map(|before| compare(before, now, false))
    {
        let milder =
            |than: &Compared| (c.is_worse(), c.times_worse) < (than.is_worse(), than.times_worse);
        match mildest.iter_mut().find(|m| m.metric == c.metric) {
            Some(kept) if milder(kept) => *kept = c,
            Some(_) => {}
            None => mildest.push(c),
        }
    }

    let is_measured_run = |row: &&Row| row.is_measured() && row.planned.test.is_none();
    let mut missing = BTreeSet::from_iter(
        now.iter()
            .filter(is_measured_run)
            .map(|row| &row.planned.scenario),
    );
    for row in sessions.iter().flatten().filter(is_measured_run) {
        missing.remove(&row.planned.scenario);
    }
    if !sessions.is_empty() {
        mildest.extend(missing.into_iter().map(|name| Compared::missing(name)));
    }
    mildest
}

/// Rejects a comparison that has too few runs of the same kind to ever be significant.
///
/// # Errors
/// The message states how many runs are needed.
pub(crate) fn can_tell(before: &[Row], now: &[Planned]) -> Result<(), String> {
    let old = || {
        before
            .iter()
            .filter(|r| r.is_measured() && r.planned.test.is_none())
            .map(|r| &r.planned)
    };
    let parts = parts(old(), now.iter());
    let mut sizes: BTreeMap<Vec<String>, (usize, usize)> = BTreeMap::new();
    for planned in old() {
        sizes.entry(planned.kind()[..parts].to_vec()).or_default().0 += 1;
    }
    for planned in now {
        sizes.entry(planned.kind()[..parts].to_vec()).or_default().1 += 1;
    }
    let both = sizes
        .into_values()
        .filter(|(old, new)| *old > 0 && *new > 0);
    match least(both.map(|(old, new)| (old.min(MOST), new.min(MOST)))) <= WRONG / USUAL as f64 {
        true => Ok(()),
        false => Err("with so few runs a change cannot be distinguished from noise: the baseline and the new results each need 6 seeds of one scenario, or 3 seeds of two".into()),
    }
}

/// The smallest p-value that is possible with these numbers of old and new runs.
fn least(sizes: impl Iterator<Item = (usize, usize)>) -> f64 {
    sizes
        .map(|(old, new)| 1.0 / choose(old + new, new))
        .product()
}

fn turned(strata: &[Stratum]) -> Vec<Stratum> {
    strata
        .iter()
        .cloned()
        .map(|(old, new)| (new, old))
        .collect()
}

/// The p-value of the rank test that the new values are higher. Ties and tolerated differences do
/// not count as higher, so the result is conservative.
fn by_rank(strata: &[Stratum]) -> f64 {
    let above = |(old, new): &Stratum| {
        let pairs = new
            .iter()
            .flat_map(|n| old.iter().map(move |o| *n > o * TOLERATED));
        pairs.filter(|above| *above).count()
    };
    tail(strata, above, |(old, new)| ranks(new.len(), old.len()))
}

/// The p-value of Fisher's exact test that the value 1 is more frequent in the new runs.
pub fn by_count(strata: &[Stratum]) -> f64 {
    let shown = |side: &[f64]| side.iter().filter(|x| **x == 1.0).count();
    tail(
        strata,
        |(_, new)| shown(new),
        |(old, new)| drawn(shown(old) + shown(new), old.len() + new.len(), new.len()),
    )
}

/// The probability that `seen`, summed over all groups of runs, is by chance at least as high.
fn tail(
    strata: &[Stratum],
    seen: impl Fn(&Stratum) -> usize,
    distribution: impl Fn(&Stratum) -> Vec<f64>,
) -> f64 {
    let all = strata.iter().fold(vec![1.0], |sum, stratum| {
        together(&sum, &distribution(stratum))
    });
    let seen: usize = strata.iter().map(seen).sum();
    all[seen..].iter().sum()
}

/// The median ratio of a new value to an old one, over all such pairs within each group of runs.
fn times_worse(strata: &[Stratum]) -> f64 {
    let pairs = strata
        .iter()
        .flat_map(|(old, new)| new.iter().flat_map(move |n| old.iter().map(move |o| n / o)));
    let mut all: Vec<f64> = pairs.collect();
    all.sort_by(f64::total_cmp);
    all[all.len() / 2]
}

/// The distribution of the Mann-Whitney U (the number of pairs with new above old) if nothing has
/// changed. The recurrence distinguishes whether the highest value is new or old.
fn ranks(new: usize, old: usize) -> Vec<f64> {
    // One row of the table: the distributions for `m` new values and 0, 1, … old ones.
    let mut line: Vec<Vec<f64>> = vec![vec![1.0]; old + 1];
    for m in 1..=new {
        let mut next = vec![vec![1.0]];
        for n in 1..=old {
            let (share, mut sum) = (m as f64 / (m + n) as f64, vec![0.0; m * n + 1]);
            // If the highest value is new, it is above all `n` old ones.
            for (u, p) in line[n].iter().enumerate() {
                sum[u + n] += p * share;
            }
            for (u, p) in next[n - 1].iter().enumerate() {
                sum[u] += p * (1.0 - share);
            }
            next.push(sum);
        }
        line = next;
    }
    line.pop().unwrap_or_default()
}

/// The hypergeometric distribution. Of `all` runs, `shown` are marked and `new` are drawn. Entry k
/// is the probability that k of the drawn runs are marked.
fn drawn(shown: usize, all: usize, new: usize) -> Vec<f64> {
    let one = |k: usize| match new.checked_sub(k) {
        Some(others) => choose(shown, k) * choose(all - shown, others) / choose(all, new),
        None => 0.0,
    };
    (0..=shown).map(one).collect()
}

fn choose(n: usize, k: usize) -> f64 {
    match k <= n {
        true => (0..k).map(|i| (n - i) as f64 / (i + 1) as f64).product(),
        false => 0.0,
    }
}

/// The distribution of the sum of two independent variables.
fn together(a: &[f64], b: &[f64]) -> Vec<f64> {
    let mut sum = vec![0.0; a.len() + b.len() - 1];
    for (i, x) in a.iter().enumerate() {
        for (j, y) in b.iter().enumerate() {
            sum[i + j] += x * y;
        }
    }
    sum
}

#[cfg(test)]
#[path = "noise_tests.rs"]
mod tests;
