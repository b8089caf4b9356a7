//! Extracts fencing tokens from the values of events.

use fencepost_history::Value;

use super::values::show;
use crate::intake::Intake;

/// Which field holds the fencing token, and which value means that there is none.
pub(crate) struct Fences {
    member: Option<String>,
    none: Option<i128>,
}

impl Fences {
    pub(crate) fn new(intake: &Intake) -> Self {
        Fences {
            member: intake.fence.clone(),
            none: intake.no_fence,
        }
    }

    /// Returns the raw value of the token field, whatever its type.
    pub(crate) fn said<'a>(&self, value: &'a Value) -> Option<&'a Value> {
        let said = match self.member.as_deref() {
            None => value.get("fence"),
            Some("value") if !matches!(value, Value::Map(_)) => Some(value),
            Some(member) => value.get(member),
        };
        said.filter(|v| **v != Value::Null)
    }

    /// Whether the whole value of an event is its token.
    pub(crate) fn are_values(&self) -> bool {
        self.member.as_deref() == Some("value")
    }

    pub(crate) fn of(&self, value: &Value) -> Result<Option<u64>, String> {
        match self.said(value) {
            None => Ok(None),
            Some(f) if self.none.is_some() && number(f) == self.none => Ok(None),
            // Tools that keep every number as a float write 1200.0.
            Some(Value::Float(x)) if x.fract() == 0.0 && (0.0..9e15).contains(x) => {
                Ok(Some(*x as u64))
            }
            Some(f) => f.as_u64().map(Some).ok_or_else(|| no_fence(f)),
        }
    }
}

/// The error message for a value that is not a valid token.
fn no_fence(value: &Value) -> String {
    format!(
        "fence {} is not a valid fencing token: use 0 to 2^64-1, as a number or a decimal string",
        show(value)
    )
}

pub(crate) fn number(v: &Value) -> Option<i128> {
    v.as_whole().or_else(|| v.as_str()?.parse().ok())
}
