//! Implements the `--fields` option of `fencepost check`, for histories that use other names than
//! Fencepost does. For example, `process=client` reads the file's `client` field as `process`.

use std::sync::Arc;

use crate::Value;
use crate::raw::Members;

/// Pairs of Fencepost's name and the file's name for a field, as in `process=client`, or for an
/// event type, as in `ok=success`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Shape(pub Vec<(String, String)>);

/// The field names that `--fields` can map.
const MEMBERS: [&str; 21] = [
    "index", "time", "process", "type", "f", "key", "value", "error", "call", "return", "output",
    "owner", "fence", "ttl", "outcome", "held", "start", "end", "mode", "weight", "zone",
];
const TYPES: [&str; 4] = ["invoke", "ok", "fail", "info"];
/// A name of `-` means that the field is not read.
const NONE: &str = "-";

/// For each pair of a [`Shape`], whether any event had that field.
#[derive(Default)]
pub(crate) struct Found(Vec<bool>);

impl std::str::FromStr for Shape {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let one = |pair: &str| match pair.split_once('=') {
            Some((ours, theirs))
                if !theirs.is_empty() && (MEMBERS.contains(&ours) || TYPES.contains(&ours)) =>
            {
                Ok((ours.to_owned(), theirs.to_owned()))
            }
            _ => Err(format!(
                "`{pair}`: write it as process=client,time=ts,…; the name before = must be a \
                 field ({}) or an event type ({})",
                MEMBERS.join(", "),
                TYPES.join(", ")
            )),
        };
        text.split(',')
            .map(one)
            .collect::<Result<_, _>>()
            .map(Shape)
    }
}

impl Shape {
    pub fn is_plain(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether each record of the file is a whole operation, with both its call and its return.
    pub fn operations(&self) -> bool {
        self.0.iter().any(|(ours, _)| ours == "call")
    }

    /// Renames the fields to Fencepost's names. Fields that are not mapped keep their names.
    pub(crate) fn renamed(&self, members: Members, found: &mut Found) -> Members {
        if self.is_plain() {
            return members;
        }
        let whole = Value::Map(members);
        let mut out: Members = Vec::new();
        found.0.resize(self.0.len(), false);
        for ((ours, theirs), found) in self.0.iter().zip(&mut found.0) {
            if !MEMBERS.contains(&ours.as_str()) || theirs == NONE {
                *found = true;
                continue;
            }
            let there = theirs.split('.').try_fold(&whole, |v, name| v.get(name));
            *found |= there.is_some();
            out.push((ours.as_str().into(), there.cloned().unwrap_or_default()));
        }
        let Value::Map(members) = whole else {
            return out;
        };
        for (name, v) in members {
            let taken = |(ours, theirs): &(String, String)| {
                theirs.split('.').next() == Some(&*name) || theirs == NONE && **ours == *name
            };
            if !self.0.iter().any(taken) && !out.iter().any(|(n, _)| *n == name) {
                out.push((name, v));
            }
        }
        if let Some((_, kind)) = out.iter_mut().find(|(name, _)| &**name == "type")
            && let Some(word) = kind.as_str().and_then(|w| self.kind(w))
        {
            *kind = Value::Str(word);
        }
        out
    }

    /// Returns an error message if no event had one of the mapped fields, because its data would be
    /// lost silently. `error` is exempt, because a history may have no errors.
    pub(crate) fn absent(&self, found: &Found) -> Option<String> {
        let (ours, theirs) = self.0.iter().zip(&found.0).find_map(|(pair, found)| {
            let lost = !found && pair.0 != "error";
            lost.then_some(pair)
        })?;
        Some(format!(
            "no event has `{theirs}`, which --fields {ours}={theirs} names"
        ))
    }

    fn kind(&self, word: &str) -> Option<Arc<str>> {
        let is =
            |(ours, theirs): &&(String, String)| theirs == word && TYPES.contains(&ours.as_str());
        self.0.iter().find(is).map(|(ours, _)| ours.as_str().into())
    }
}
