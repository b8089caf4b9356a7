//! The events with which the controller of a run marks its warm-up, its situations and its audit
//! (docs/reference/fields.md).

use std::sync::Arc;

use crate::{Event, EventType, Process, Value, names};

const WARM_UP: &str = "warm-up";
const SITUATION: &str = "situation";
const AUDIT: &str = "audit";

/// A step in the progress of a run.
#[derive(Clone, Debug, PartialEq)]
pub enum Milestone {
    /// The load starts to rise. Until [`Milestone::WarmedUp`], a failed request is no violation.
    WarmUpBegan,
    /// The load has reached the rate at which it goes on, in cycles per second.
    WarmedUp {
        rate: f64,
    },
    SituationBegan {
        name: Arc<str>,
    },
    SituationEnded {
        name: Arc<str>,
        end: SituationEnd,
    },
    /// The faults are over, and every lock that was used must now be granted again.
    AuditBegan,
}

/// How a situation ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SituationEnd {
    /// Every step has its evidence in the history.
    Reached,
    /// The situation cannot occur with this lock, for this reason.
    NotApplicable(Arc<str>),
    /// A step did not get its evidence, for this reason.
    Gap(Arc<str>),
}

impl Milestone {
    /// Converts the milestone to an event, whose index and time are 0.
    pub fn to_event(&self) -> Event {
        let text = |text: &str| Value::Str(text.into());
        let state = |state: &str| ("state", text(state));

        let (f, fields) = match self {
            Milestone::WarmUpBegan => (WARM_UP, vec![state("began")]),
            Milestone::WarmedUp { rate } => {
                (WARM_UP, vec![state("ended"), ("rate", Value::Float(*rate))])
            }
            Milestone::SituationBegan { name } => {
                (SITUATION, vec![("name", text(name)), state("began")])
            }
            Milestone::SituationEnded { name, end } => {
                let (word, reason) = match end {
                    SituationEnd::Reached => ("reached", None),
                    SituationEnd::NotApplicable(why) => ("not-applicable", Some(why)),
                    SituationEnd::Gap(why) => ("gap", Some(why)),
                };
                let mut fields = vec![("name", text(name)), state(word)];
                fields.extend(reason.map(|why| ("reason", text(why))));
                (SITUATION, fields)
            }
            Milestone::AuditBegan => (AUDIT, vec![state("began")]),
        };

        let fields = fields.into_iter().map(|(name, value)| (name.into(), value));
        Event {
            index: 0,
            time: 0,
            process: Process::Named(names::CONTROLLER.into()),
            kind: EventType::Info,
            f: f.into(),
            key: None,
            value: Value::Map(fields.collect()),
            error: None,
        }
    }

    /// The milestone that an event records, if it records one.
    #[inline]
    pub fn of(event: &Event) -> Option<Milestone> {
        if !matches!(&event.process, Process::Named(name) if **name == *names::CONTROLLER) {
            return None;
        }

        let text = |field: &str| event.value.get(field).and_then(Value::as_str);
        let milestone = match (&*event.f, text("state")?) {
            (WARM_UP, "began") => Milestone::WarmUpBegan,
            (WARM_UP, "ended") => Milestone::WarmedUp {
                rate: event.value.get("rate")?.as_f64()?,
            },
            (SITUATION, "began") => Milestone::SituationBegan {
                name: text("name")?.into(),
            },
            (SITUATION, state) => {
                let reason = text("reason").unwrap_or(state).into();
                let end = match state {
                    "reached" => SituationEnd::Reached,
                    "not-applicable" => SituationEnd::NotApplicable(reason),
                    // A state that this version does not know is no evidence.
                    _ => SituationEnd::Gap(reason),
                };
                let name = text("name")?.into();
                Milestone::SituationEnded { name, end }
            }
            (AUDIT, "began") => Milestone::AuditBegan,
            _ => return None,
        };
        Some(milestone)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn survives_a_history_file() {
        let ended = |end| Milestone::SituationEnded {
            name: "renewal".into(),
            end,
        };

        for milestone in [
            Milestone::WarmUpBegan,
            Milestone::WarmedUp { rate: 50.0 },
            Milestone::SituationBegan {
                name: "renewal".into(),
            },
            ended(SituationEnd::Reached),
            ended(SituationEnd::NotApplicable("no lease".into())),
            ended(SituationEnd::Gap("no rival".into())),
            Milestone::AuditBegan,
        ] {
            let mut line = Vec::new();
            crate::json::write_event(&mut line, &milestone.to_event());
            let history = crate::read_bytes(line).unwrap();
            assert_eq!(Milestone::of(&history.events[0]), Some(milestone));
        }
    }
}
