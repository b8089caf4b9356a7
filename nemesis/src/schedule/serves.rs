//! Parses the `serves` key of a scenario's `[[faults]]` entry, which states how available the lock
//! service must stay during the fault. For example, `serves = 0.5` requires a response to at least
//! half of the acquires.

use std::time::Duration;

use fencepost_history::Serves;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::span::Span;

/// `true`, a share from 0 to 1, or `"within 3s"`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "Written", into = "Written")]
pub enum Demand {
    /// Once the fault is active, the service responds to all requests, apart from a brief
    /// interruption.
    Throughout,
    /// Once the fault is active, the service responds to at least this fraction of the requests.
    Share(f64),
    /// Like [`Demand::Throughout`], but starting this long after the fault takes effect.
    Within(Span),
}

impl Demand {
    /// Converts the requirement to the form that the history stores.
    pub fn told(&self, ttl: Duration) -> Serves {
        let millis = |s: &Span| u64::try_from(s.at_least(ttl).as_millis()).unwrap_or(u64::MAX);
        match self {
            Demand::Throughout => Serves::default(),
            Demand::Share(share) => Serves {
                share: Some(*share),
                ..Serves::default()
            },
            Demand::Within(span) => Serves {
                within_ms: millis(span),
                ..Serves::default()
            },
        }
    }
}

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(
    untagged,
    expecting = "`serves` must be true, a fraction above 0 and at most 1, or a time such as \"within 3s\""
)]
enum Written {
    Yes(bool),
    Share(f64),
    Text(String),
}

const HOW: &str =
    "`serves` must be true, a fraction above 0 and at most 1, or a time such as \"within 3s\"";

impl TryFrom<Written> for Demand {
    type Error = String;

    fn try_from(written: Written) -> Result<Self, String> {
        match written {
            Written::Yes(true) => Ok(Demand::Throughout),
            Written::Share(x) if x > 0.0 && x <= 1.0 => Ok(Demand::Share(x)),
            Written::Text(t) => {
                let span = t.strip_prefix("within ").ok_or(HOW)?;
                let span: Span = span.parse().map_err(|e| format!("serves: {e}"))?;
                match span {
                    Span::Between(..) => {
                        Err("`serves` takes a single duration, not a range".into())
                    }
                    span => Ok(Demand::Within(span)),
                }
            }
            _ => Err(HOW.into()),
        }
    }
}

impl From<Demand> for Written {
    fn from(demand: Demand) -> Written {
        match demand {
            Demand::Throughout => Written::Yes(true),
            Demand::Share(x) => Written::Share(x),
            Demand::Within(span) => Written::Text(format!("within {span}")),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::json;

    use super::*;

    #[test]
    fn three_ways_to_say_it() {
        for (written, within_ms, share) in [
            (json!(true), 0, None),
            (json!(0.5), 0, Some(0.5)),
            (json!("within 3s"), 3000, None),
            (json!("within 0.5 ttl"), 1000, None),
        ] {
            let demand: Demand = serde_json::from_value(written).unwrap();
            let told = demand.told(Duration::from_secs(2));
            assert_eq!(told, Serves { within_ms, share });
            let again = serde_json::to_value(&demand).unwrap();
            assert_eq!(serde_json::from_value::<Demand>(again).unwrap(), demand);
        }
        for wrong in [
            json!(false),
            json!(0),
            json!(1.5),
            json!("3s"),
            json!("within"),
            json!("within 1s..2s"),
            json!([]),
        ] {
            assert!(
                serde_json::from_value::<Demand>(wrong.clone()).is_err(),
                "{wrong}"
            );
        }
    }
}
