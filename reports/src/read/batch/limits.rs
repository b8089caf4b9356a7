//! Defines the figures that a batch keeps for each run, such as latency and outage time. It also
//! parses and evaluates the thresholds that a user sets on them, such as `p99.acquire < 50ms`.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use fencepost_checker::exit;
use serde::{Deserialize, Serialize};

/// Milliseconds by quantile: `p50`, `p90`, `p99`, `p999`, `max`, `mean`.
pub type Quantiles = BTreeMap<String, f64>;

/// The figures of one run. A figure that was not measured is null or absent.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Figures {
    pub version: Option<String>,
    pub acquire_p50_ms: Option<f64>,
    pub acquire_p99_ms: Option<f64>,
    /// The achieved and the target rate, in lock cycles per second.
    pub throughput: Option<f64>,
    pub target_rate: Option<f64>,
    /// The share of the requested lock cycles in which the lock was granted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub granted: Option<f64>,
    /// The longest time without a grant that overlaps a fault.
    pub outage_ms: Option<f64>,
    /// The time from the healing of the last fault to the next grant.
    pub recovery_ms: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub updates: Option<Updates>,
    /// Latencies by operation.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub latency_ms: BTreeMap<String, Quantiles>,
}

/// The update counts of a workload that records them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Updates {
    pub acknowledged: u64,
    pub lost: u64,
}

/// Quantiles and operations of `latency.json`.
const QUANTILES: [&str; 6] = ["p50", "p90", "p99", "p999", "max", "mean"];
const OPERATIONS: [&str; 6] = ["acquire", "read", "write", "add", "release", "cycle"];

/// A figure on which a threshold can be set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Metric {
    /// Milliseconds from the scheduled start of an operation to its response.
    Latency { quantile: String, operation: String },
    /// Milliseconds: the longest time without a grant that overlaps a fault.
    Outage,
    /// Milliseconds from the healing of the last fault to the next grant.
    Recovery,
    /// Share of the acknowledged updates that were lost.
    Lost,
    /// The lock cycles per second that got their lock or found it busy.
    Rate,
    /// That rate, as a share of the target rate.
    Served,
    /// The share of the requested lock cycles in which the lock was granted.
    Granted,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sign {
    Below,
    AtMost,
    Above,
    AtLeast,
}

/// One threshold, such as `p99.acquire < 50ms`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Limit {
    pub written: String,
    pub metric: Metric,
    sign: Sign,
    /// In the metric's unit: milliseconds, a share, or cycles per second.
    bound: f64,
}

/// The value that a run measured for a threshold.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Measured {
    pub limit: String,
    /// In the metric's unit, or null if the run did not measure it.
    pub value: Option<f64>,
    pub within: Option<bool>,
}

impl Metric {
    fn unit(&self) -> &'static str {
        match self {
            Metric::Latency { .. } | Metric::Outage | Metric::Recovery => "ms",
            Metric::Lost | Metric::Served | Metric::Granted => "%",
            Metric::Rate => "/s",
        }
    }

    /// The metric's value in a run, if it was measured.
    pub fn of(&self, run: &Figures) -> Option<f64> {
        match self {
            Metric::Latency {
                quantile,
                operation,
            } => run.latency_ms.get(operation)?.get(quantile).copied(),
            Metric::Outage => run.outage_ms,
            Metric::Recovery => run.recovery_ms,
            Metric::Rate => run.throughput,
            Metric::Granted => run.granted,
            Metric::Served => Some(run.throughput? / run.target_rate.filter(|rate| *rate > 0.0)?),
            Metric::Lost => {
                let updates = run.updates.filter(|u| u.acknowledged > 0)?;
                Some(updates.lost as f64 / updates.acknowledged as f64)
            }
        }
    }

    /// Formats a value with its unit.
    pub fn told(&self, value: f64) -> String {
        let value = if self.unit() == "%" {
            value * 100.0
        } else {
            value
        };
        // Show about three significant digits.
        let places = match value.abs() {
            x if x >= 100.0 => 0,
            x if x >= 10.0 => 1,
            x if x >= 1.0 => 2,
            _ => 3,
        };
        format!("{value:.places$}{}", self.unit())
    }
}

impl FromStr for Metric {
    type Err = String;

    fn from_str(word: &str) -> Result<Self, String> {
        match word {
            "outage" => return Ok(Metric::Outage),
            "recovery" => return Ok(Metric::Recovery),
            "lost" => return Ok(Metric::Lost),
            "rate" => return Ok(Metric::Rate),
            "served" => return Ok(Metric::Served),
            "granted" => return Ok(Metric::Granted),
            _ => {}
        }
        match word.split_once('.') {
            Some((q, op)) if QUANTILES.contains(&q) && OPERATIONS.contains(&op) => {
                Ok(Metric::Latency {
                    quantile: q.into(),
                    operation: op.into(),
                })
            }
            _ => Err(format!(
                "`{word}` is not measured: write outage, recovery, lost, granted, served, rate, or one of {} with one of {}, such as p99.acquire",
                QUANTILES.join(", "),
                OPERATIONS.join(", ")
            )),
        }
    }
}

impl fmt::Display for Metric {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Metric::Latency {
                quantile,
                operation,
            } => write!(f, "{quantile}.{operation}"),
            Metric::Outage => f.write_str("outage"),
            Metric::Recovery => f.write_str("recovery"),
            Metric::Lost => f.write_str("lost"),
            Metric::Rate => f.write_str("rate"),
            Metric::Served => f.write_str("served"),
            Metric::Granted => f.write_str("granted"),
        }
    }
}

/// Parses a number with a unit, and converts it to the metric's unit.
fn bound(text: &str, metric: &Metric) -> Option<f64> {
    if metric.unit() == "ms" {
        let time = fencepost_history::units::duration(text).ok()?;
        return Some(time.as_nanos() as f64 / 1e6);
    }
    let end = text
        .find(|c: char| !(c.is_ascii_digit() || c == '.'))
        .unwrap_or(text.len());
    let (number, unit) = text.split_at(end);
    let number: f64 = number.parse().ok()?;
    let factor = match (metric.unit(), unit.trim()) {
        ("/s", "/s" | "") => 1.0,
        ("%", "%") => 1e-2,
        _ => return None,
    };
    Some(number * factor)
}

impl FromStr for Limit {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let at = text.find(['<', '>']);
        let at = at.ok_or_else(|| {
            format!("`{text}` is not a threshold: write it as `p99.acquire < 50ms`")
        })?;
        let metric: Metric = text[..at].trim().parse()?;
        let (sign, rest) = match (&text[at..at + 1], text[at + 1..].strip_prefix('=')) {
            ("<", None) => (Sign::Below, &text[at + 1..]),
            ("<", Some(rest)) => (Sign::AtMost, rest),
            (_, None) => (Sign::Above, &text[at + 1..]),
            (_, Some(rest)) => (Sign::AtLeast, rest),
        };
        let bound = bound(rest.trim(), &metric).ok_or_else(|| {
            let example = match metric.unit() {
                "ms" => "50ms or 2s",
                "%" => "95%",
                _ => "40/s",
            };
            format!(
                "`{text}`: `{}` is not a valid bound for `{metric}`: write it as {example}",
                rest.trim()
            )
        })?;
        Ok(Limit {
            written: text.trim().into(),
            metric,
            sign,
            bound,
        })
    }
}

impl TryFrom<String> for Limit {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Limit> for String {
    fn from(limit: Limit) -> String {
        limit.written
    }
}

impl Limit {
    pub fn measure(&self, run: &Figures) -> Measured {
        let value = self.metric.of(run);
        let within = |x: f64| match self.sign {
            Sign::Below => x < self.bound,
            Sign::AtMost => x <= self.bound,
            Sign::Above => x > self.bound,
            Sign::AtLeast => x >= self.bound,
        };
        Measured {
            limit: self.written.clone(),
            value,
            within: value.map(within),
        }
    }
}

impl Measured {
    /// The exit code for this threshold. A figure that was not measured is unknown, and not a pass.
    pub fn code(&self) -> u8 {
        match self.within {
            Some(true) => exit::OK,
            Some(false) => exit::OVER_LIMIT,
            None => exit::UNKNOWN,
        }
    }

    /// Why the threshold was not met, or `None` if it was.
    pub fn complaint(&self) -> Option<String> {
        let limit: Limit = self.limit.parse().ok()?;
        match self.within {
            Some(true) => None,
            Some(false) => Some(format!(
                "{}: was {}",
                self.limit,
                limit.metric.told(self.value?)
            )),
            None => Some(format!("{}: was not measured", self.limit)),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn run() -> Figures {
        let p99 = Quantiles::from([("p99".into(), 61.0)]);
        Figures {
            latency_ms: [("acquire".to_owned(), p99)].into(),
            throughput: Some(45.0),
            target_rate: Some(50.0),
            updates: Some(Updates {
                acknowledged: 200,
                lost: 3,
            }),
            ..Figures::default()
        }
    }

    #[test]
    fn a_limit_is_held_against_what_was_measured() {
        for (limit, within, said) in [
            (
                "p99.acquire < 50ms",
                false,
                "p99.acquire < 50ms: was 61.0ms",
            ),
            ("p99.acquire<=61000us", true, ""),
            ("served > 95%", false, "served > 95%: was 90.0%"),
            ("rate >= 45/s", true, ""),
            ("lost < 1%", false, "lost < 1%: was 1.50%"),
        ] {
            let measured = limit.parse::<Limit>().unwrap().measure(&run());
            assert_eq!(measured.within, Some(within), "{limit}");
            assert_eq!(measured.complaint().unwrap_or_default(), said);
        }
    }

    #[test]
    fn what_was_not_measured_is_unknown() {
        let measured = "recovery < 3s".parse::<Limit>().unwrap().measure(&run());
        assert_eq!(measured.code(), exit::UNKNOWN);
        assert_eq!(
            measured.complaint().unwrap(),
            "recovery < 3s: was not measured"
        );
    }

    #[test]
    fn what_is_no_limit_is_refused_with_an_example() {
        let refused = |text: &str| text.parse::<Limit>().unwrap_err();
        assert!(refused("p99.acquire").contains("write it as `p99.acquire < 50ms`"));
        assert!(refused("p98.acquire < 5ms").contains("`p98.acquire` is not measured"));
        assert!(refused("p99.acquire < 50").contains("write it as 50ms or 2s"));
        assert!(refused("lost < 3").contains("write it as 95%"));
    }
}
