//! Brings the rows of a batch, and the findings and the `latency.json` of a run, up to date as they
//! are read from an older release. The texts here are those that older releases wrote, so they stay
//! as they are when a message changes.

use std::path::Path;

use fencepost_checker::verdict::Outcome;
use fencepost_findings::Results;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use super::batch::row::Row;
use super::rate::Rate;

/// Deserializes the `rows` of `ci.json`, `matrix.json` or `review.json`.
///
/// # Errors
/// If a row is malformed.
pub fn stored_rows<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<Row>, D::Error> {
    let mut rows = Vec::<Row>::deserialize(from)?;
    rows.iter_mut().for_each(add_fields_from_notes);
    Ok(rows)
}

/// Fills in the fields that an older release recorded only as notes.
fn add_fields_from_notes(row: &mut Row) {
    if !row.gaps.is_empty() || row.has_excused_violation || row.returned_no_token {
        return;
    }

    for note in &row.undemanded {
        if let Some(gap) = note.strip_prefix("not tested: ") {
            row.gaps.push(gap.into());
        }
        row.has_excused_violation |= note.starts_with("excused: ");
        row.returned_no_token |= note.starts_with("the lock returns no fencing token");
    }
}

/// The findings of a run that has saved none. Unless it has passed, its folder is checked again.
pub(super) fn findings(folder: &Path, outcome: Outcome) -> Option<Results> {
    if outcome == Outcome::AsExpected {
        return None;
    }
    fencepost_findings::run::of_folder(folder).ok()
}

/// The rate of a `latency.json` without `rate`, which counted only the served cycles between the
/// faults.
pub(crate) fn rate(latency: &Value) -> Option<Rate> {
    let between = &latency["between_faults"];
    let granted = between["granted"].as_u64()?;
    Some(Rate {
        target: latency["target_rate"].as_f64()?,
        between_faults: true,
        seconds: between["seconds"].as_f64()?,
        granted,
        busy: between["served"].as_u64()?.saturating_sub(granted),
        ..Rate::default()
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::json;

    use super::*;

    fn read(row: Value) -> Row {
        stored_rows(json!([row])).unwrap().remove(0)
    }

    #[test]
    fn an_old_row_gets_its_fields_from_its_notes() {
        let notes = [
            "excused: lost-update (1), by the pause fault at 2 s",
            "the lock returns no fencing token, so the token checks do not apply",
            "not tested: power-cut (no disk)",
        ];

        let row = read(json!({"outcome": "as-expected", "undemanded": notes}));

        assert_eq!(row.gaps, ["power-cut (no disk)"]);
        assert!(row.has_excused_violation && row.returned_no_token);
        assert_eq!(row.undemanded, notes);
        assert_eq!(read(json!(row)), row);
    }

    #[test]
    fn other_notes_set_no_field() {
        let notes = ["server/kill: not tested: pause", "It was slow."];

        let row = read(json!({"outcome": "as-expected", "undemanded": notes}));

        assert!(row.gaps.is_empty() && !row.has_excused_violation && !row.returned_no_token);
    }
}
