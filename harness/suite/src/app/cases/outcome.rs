//! The outcome of a case: how the data and the outside calls differ from the state after `--setup`.
//!
//! Every kind of data is seen as tables of rows. A table is also a collection of MongoDB, the keys
//! of Redis that differ only in their ids, or the calls to one path.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// The text of a column that has no value.
pub(crate) const NULL: &str = "null";
/// Stands for a value that differs from run to run.
const VARYING: &str = "…";

/// The value of each column.
pub(crate) type Row = BTreeMap<String, String>;

/// How one table has changed. A row that was updated is both removed and added.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Change {
    pub added: Vec<Row>,
    pub removed: Vec<Row>,
    /// The columns that the server fills from a sequence. A failed attempt uses up a number.
    pub generated: BTreeSet<String>,
}

/// The change of each table that has one, by the table's name.
pub(crate) type Outcome = BTreeMap<String, Change>;

pub(crate) fn size(outcome: &Outcome) -> usize {
    (outcome
        .values()
        .map(|change| change.added.len() + change.removed.len()))
    .sum()
}

/// What is left out when outcomes are compared.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Ignored {
    pub columns: BTreeMap<String, BTreeSet<String>>,
    pub tables: BTreeSet<String>,
}

impl Ignored {
    /// Also ignores the columns that differ between two outcomes of the same serial run.
    pub(crate) fn add_varying(&mut self, one: &Outcome, other: &Outcome) {
        for (table, change) in one {
            let mut varying = change.generated.clone();
            if let Some(other) = other
                .get(table)
                .filter(|c| c.added.len() == change.added.len())
            {
                let columns = BTreeSet::from_iter(change.added.iter().flat_map(Row::keys));
                let differs = |column: &&String| values(change, column) != values(other, column);
                varying.extend(columns.into_iter().filter(differs).cloned());
            }

            if !varying.is_empty() {
                self.columns
                    .entry(table.clone())
                    .or_default()
                    .extend(varying);
            }
        }
    }

    /// The names of the tables and columns, as in `ledger.id`.
    pub(crate) fn names(&self) -> Vec<String> {
        let columns = self
            .columns
            .iter()
            .filter(|(table, _)| !self.tables.contains(*table));
        let columns = columns
            .flat_map(|(table, names)| names.iter().map(move |name| format!("{table}.{name}")));
        self.tables.iter().cloned().chain(columns).collect()
    }

    /// The part of an outcome that counts.
    pub(crate) fn apply(&self, outcome: &Outcome) -> Comparable {
        let mut comparable = Comparable::default();
        for (table, change) in outcome
            .iter()
            .filter(|(table, _)| !self.tables.contains(*table))
        {
            let is_ignored = |column: &String| {
                change.generated.contains(column)
                    || (self.columns.get(table)).is_some_and(|columns| columns.contains(column))
            };

            let added = change.added.iter().map(|row| describe(row, is_ignored));
            let removed = change
                .removed
                .iter()
                .map(|row| format!("no longer {}", describe(row, |_| false)));
            for row in added.chain(removed) {
                *comparable.0.entry((table.clone(), row)).or_default() += 1;
            }
        }
        comparable
    }
}

fn values<'a>(change: &'a Change, column: &str) -> Vec<Option<&'a String>> {
    let mut values = Vec::from_iter(change.added.iter().map(|row| row.get(column)));
    values.sort_unstable();
    values
}

/// Of an ignored column, it still counts whether it has a value.
fn describe(row: &Row, is_ignored: impl Fn(&String) -> bool) -> String {
    let columns = row.iter().map(|(column, value)| {
        let is_hidden = is_ignored(column) && value != NULL;
        format!("{column}={}", if is_hidden { VARYING } else { value })
    });
    Vec::from_iter(columns).join(" ")
}

/// How often an outcome has each row of each table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Comparable(BTreeMap<(String, String), usize>);

impl Comparable {
    /// The rows that this has more often than `other`.
    pub(crate) fn without(&self, other: &Comparable) -> Comparable {
        let counts = self.0.iter().filter_map(|(row, count)| {
            let surplus = count.saturating_sub(other.0.get(row).copied().unwrap_or_default());
            (surplus > 0).then(|| (row.clone(), surplus))
        });
        Comparable(counts.collect())
    }

    /// Whether both have the same rows, however often.
    pub(crate) fn has_same_rows(&self, other: &Comparable) -> bool {
        self.0.keys().eq(other.0.keys())
    }

    pub(crate) fn len(&self) -> usize {
        self.0.values().sum()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn tables(&self) -> BTreeSet<String> {
        self.0.keys().map(|(table, _)| table.clone()).collect()
    }

    /// One line for each of the first rows, and one that counts the others.
    pub(crate) fn lines(&self) -> Vec<String> {
        const SHOWN: usize = 6;

        let shown = self
            .0
            .iter()
            .take(SHOWN)
            .map(|((table, row), count)| match count {
                1 => format!("{table} {row}"),
                _ => format!("{table} {row} ({count} times)"),
            });
        let others: usize = self.0.values().skip(SHOWN).sum();
        shown
            .chain((others > 0).then(|| format!("and {others} more")))
            .collect()
    }
}

/// How an outcome differs from that of a serial run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Difference {
    pub extra: Comparable,
    pub missing: Comparable,
}

impl Difference {
    pub(crate) fn between(outcome: &Comparable, serial: &Comparable) -> Difference {
        Difference {
            extra: outcome.without(serial),
            missing: serial.without(outcome),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.extra.len() + self.missing.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ledger(rows: &[(&str, &str)]) -> Outcome {
        let row = |(payout, time): &(&str, &str)| {
            Row::from([("payout", payout), ("time", time)].map(|(k, v)| (k.into(), (*v).into())))
        };
        let change = Change {
            added: rows.iter().map(row).collect(),
            ..Change::default()
        };
        Outcome::from([("ledger".into(), change)])
    }

    #[test]
    fn only_what_varies_is_ignored() {
        let serial = ledger(&[("1", "10:00"), ("2", "10:01")]);
        let mut ignored = Ignored::default();
        ignored.add_varying(&serial, &ledger(&[("2", "11:00"), ("1", "11:01")]));

        let repeated = ledger(&[("1", "12:00"), ("1", "12:01"), ("2", NULL)]);
        let difference = Difference::between(&ignored.apply(&repeated), &ignored.apply(&serial));

        assert_eq!(ignored.names(), ["ledger.time"]);
        let extra = ["ledger payout=1 time=…", "ledger payout=2 time=null"];
        assert_eq!(difference.extra.lines(), extra);
        assert_eq!(difference.missing.lines(), ["ledger payout=2 time=…"]);
    }
}
