//! Finds the places in an application log where the host's clock was set back, as at the end of
//! summer time. The lock events alone may not reveal the step, so this compares the times of
//! unrelated lines too, and those of a rotated file and its successor.

use super::rotation::unrotated;
use super::settings::Place;
use super::time::SECOND;

/// Whether a step from `before` to `after` can be the end of summer time.
fn is_set_back(before: i64, after: i64) -> bool {
    (60 * SECOND..=3600 * SECOND).contains(&before.saturating_sub(after))
}

/// The times of the lines of one file.
struct File {
    first: (Place, i64),
    last: i64,
    /// The steps forward, less the steps back. It is negative if the newest line comes first.
    trend: i64,
    changes: Vec<(Place, i64)>,
}

#[derive(Default)]
pub(super) struct ClockChanges {
    files: Vec<File>,
}

impl ClockChanges {
    /// Notes the time of the next line.
    pub(super) fn observe(&mut self, place: &Place, time: i64) {
        let last = self.files.last_mut();
        let Some(file) = last.filter(|file| file.first.0.input == place.input) else {
            return self.files.push(File {
                first: (place.clone(), time),
                last: time,
                trend: 0,
                changes: Vec::new(),
            });
        };
        if file.trend >= 0 && is_set_back(file.last, time) {
            file.changes.push((place.clone(), time));
        }
        file.trend += time.cmp(&file.last) as i64;
        file.last = time;
    }

    /// The first line after each change, with its time.
    pub(super) fn found(&self) -> Vec<(Place, i64)> {
        let in_order = || self.files.iter().filter(|file| file.trend >= 0);
        let mut found: Vec<_> = in_order().flat_map(|file| file.changes.clone()).collect();
        for older in in_order() {
            let (name, log) = (&older.first.0.input, unrotated(&older.first.0.input));
            let starts = in_order().map(|file| &file.first);
            let mut next = starts.filter(|(place, _)| place.input != *name && *place.input == log);
            let change = next.find(|(_, time)| is_set_back(older.last, *time));
            found.extend(change.cloned());
        }
        found
    }
}
