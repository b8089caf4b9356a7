//! Parses the durations in a scenario's fault schedule. A duration is fixed (`"250ms"`), relative
//! to the lease's TTL (`"0.2 ttl"`), or drawn at random from a range (`"2s..5s"`).

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use fencepost_history::units::{self, DurationText};
use rand::{Rng, RngExt};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};

/// A duration, which may be relative to the run's TTL or drawn from a range.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
#[serde(into = "String")]
#[schemars(with = "String")]
pub enum Span {
    Fixed(Duration),
    /// Multiples of the run's TTL.
    Ttl(f64),
    /// Drawn uniformly between two durations.
    Between(Box<Span>, Box<Span>),
}

/// The text that could not be parsed as a duration.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0:?} is not a duration of at most 7 days: write \"250ms\", \"1m30s\", \"0.2 ttl\" or \"2s..5s\""
)]
pub struct SpanError(String);

/// The longest allowed duration in seconds, which is one week.
const LONGEST: f64 = 7.0 * 86_400.0;

impl FromStr for Span {
    type Err = SpanError;

    fn from_str(text: &str) -> Result<Self, SpanError> {
        let wrong = || SpanError(text.into());
        if let Some((low, high)) = text.split_once("..") {
            let one = |s: &str| s.trim().parse::<Span>().map_err(|_| wrong());
            let (low, high) = (one(low)?, one(high)?);
            let nested = matches!(low, Span::Between(..)) || matches!(high, Span::Between(..));
            return if nested {
                Err(wrong())
            } else {
                Ok(Span::Between(low.into(), high.into()))
            };
        }
        if let Some(number) = text.trim().to_ascii_lowercase().strip_suffix("ttl") {
            let number = number.trim_end();
            let is_decimal = number.chars().all(|c| c.is_ascii_digit() || c == '.');
            let factor = number
                .parse::<f64>()
                .ok()
                .filter(|n| is_decimal && *n <= 1e6);
            return factor.map(Span::Ttl).ok_or_else(wrong);
        }
        let length = units::duration(text).ok();
        let length = length.filter(|length| length.as_secs_f64() <= LONGEST);
        length.map(Span::Fixed).ok_or_else(wrong)
    }
}

impl<'de> Deserialize<'de> for Span {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let DurationText(text) = DurationText::deserialize(deserializer)?;
        text.parse().map_err(serde::de::Error::custom)
    }
}

impl TryFrom<String> for Span {
    type Error = SpanError;

    fn try_from(s: String) -> Result<Self, SpanError> {
        s.parse()
    }
}

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Span::Fixed(d) => match d.as_micros() {
                us if us % 1_000_000 == 0 => write!(f, "{}s", us / 1_000_000),
                us if us % 1000 == 0 => write!(f, "{}ms", us / 1000),
                us => write!(f, "{us}us"),
            },
            Span::Ttl(n) => write!(f, "{n} ttl"),
            Span::Between(a, b) => write!(f, "{a}..{b}"),
        }
    }
}

impl From<Span> for String {
    fn from(s: Span) -> String {
        s.to_string()
    }
}

impl Span {
    /// The shortest length that [`Span::draw`] can give.
    pub(crate) fn at_least(&self, ttl: Duration) -> Duration {
        match self {
            Span::Fixed(d) => *d,
            Span::Ttl(n) => Duration::from_secs_f64((ttl.as_secs_f64() * n).min(LONGEST)),
            Span::Between(a, b) => a.at_least(ttl).min(b.at_least(ttl)),
        }
    }

    /// The length under this TTL; a range draws from `rng`.
    pub fn draw(&self, ttl: Duration, rng: &mut impl Rng) -> Duration {
        match self {
            Span::Fixed(_) | Span::Ttl(_) => self.at_least(ttl),
            Span::Between(a, b) => {
                let (a, b) = (a.draw(ttl, rng), b.draw(ttl, rng));
                rng.random_range(a.min(b)..=a.max(b))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use rand_chacha::ChaCha8Rng;
    use rand_chacha::rand_core::SeedableRng;

    use super::*;

    fn of(text: &str) -> Duration {
        let span: Span = text.parse().unwrap();
        assert_eq!(span.to_string().parse::<Span>().unwrap(), span, "{text}");
        span.draw(Duration::from_secs(2), &mut ChaCha8Rng::seed_from_u64(1))
    }

    #[test]
    fn lengths() {
        assert_eq!(of("3s"), Duration::from_secs(3));
        assert_eq!(of("250ms"), Duration::from_millis(250));
        assert_eq!(of("1.5 ttl"), Duration::from_secs(3));
        assert_eq!(of("0.2ttl"), Duration::from_millis(400));
        assert_eq!(of("2m"), Duration::from_secs(120));
        let drawn = of("1s..2 ttl");
        assert!(drawn >= Duration::from_secs(1) && drawn <= Duration::from_secs(4));
        assert_eq!(drawn, of("1s..2 ttl"));
    }

    #[test]
    fn what_is_refused() {
        for text in [
            "",
            "3",
            "s",
            "-1s",
            "8d",
            "1e9s",
            "1..2",
            "1s..2s..3s",
            "999999999s",
            "ttl",
        ] {
            assert!(text.parse::<Span>().is_err(), "{text}");
        }
    }
}
