//! The page of `fencepost risk`. For each lease, pause length and request rate, it shows how often
//! the store accepted a paused holder's late write.
//!
//! The page's data is a `Map`, which is saved as `risk.json` with the fields `format` (1), `system`
//! and `cells`. Each cell is one combination of `ttl_ms`, `pause_ms` and `rate`. It counts the
//! pauses of a holder (`paused`) and the accepted late writes (`stale`). Its `runs` are paths
//! relative to the folder of `risk.json`, and its `reason` says why it has no figures, if it has
//! none.

use askama::Template;
use serde::{Deserialize, Serialize};

use crate::ReportError;
use crate::explain::risk::share;
use crate::pages::link;
use crate::pages::report::shown;
use crate::words::{clip, rate, span};

/// The measurements of `fencepost risk`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Map {
    pub format: u32,
    /// Service and version.
    pub system: String,
    pub cells: Vec<Cell>,
}

/// The results for one combination of lease, pause and rate.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Cell {
    pub ttl_ms: u64,
    pub pause_ms: u64,
    /// How many times per second each client requested the lock.
    pub rate: f64,
    /// Writes that were accepted after a newer holder's.
    pub stale: u64,
    /// Pauses of a holder just before its write.
    pub paused: u64,
    /// The run folders, relative to the folder of `risk.json`.
    pub runs: Vec<String>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reason: String,
}

#[derive(Template)]
#[template(path = "risk.html")]
struct Page<'a> {
    system: &'a str,
    headline: String,
    pauses: Vec<String>,
    tables: Vec<Table>,
}

struct Table {
    rate: String,
    rows: Vec<(String, Vec<Shown>)>,
}

#[derive(Default)]
struct Shown {
    /// The intensity of the cell's colour, in percent.
    strength: u32,
    share: String,
    interval: String,
    runs: Vec<String>,
    reason: String,
}

/// Renders the page as HTML.
///
/// # Errors
/// If the template cannot be rendered.
pub fn page(map: &Map) -> Result<String, ReportError> {
    let of = |get: fn(&Cell) -> u64| {
        let mut all: Vec<u64> = map.cells.iter().map(get).collect();
        all.sort_unstable();
        all.dedup();
        all
    };
    let (ttls, pauses) = (of(|c| c.ttl_ms), of(|c| c.pause_ms));
    let mut rates: Vec<f64> = map.cells.iter().map(|c| c.rate).collect();
    rates.sort_by(f64::total_cmp);
    rates.dedup();
    let time = |ms: &u64| span((*ms as i64).saturating_mul(1_000_000));
    let table = |at: &f64| {
        let row = |ttl: &u64| {
            let cell = |pause: &u64| {
                let mut cells = map.cells.iter();
                let found = cells.find(|c| (c.ttl_ms, c.pause_ms, c.rate) == (*ttl, *pause, *at));
                found.map(shown_as).unwrap_or_default()
            };
            (time(ttl), pauses.iter().map(cell).collect())
        };
        Table {
            rate: rate(*at),
            rows: ttls.iter().map(row).collect(),
        }
    };
    let page = Page {
        system: &clip(&map.system, 80),
        headline: headline(map),
        pauses: pauses.iter().map(time).collect(),
        tables: rates.iter().map(table).collect(),
    };
    Ok(shown(page.render()?))
}

/// States the shortest pause, relative to the lease, that led to a stale write.
fn headline(map: &Map) -> String {
    let measured = || map.cells.iter().filter(|c| c.paused > 0);
    let harmed = measured().filter(|c| c.stale > 0);
    let least = harmed
        .map(|c| c.pause_ms as f64 / c.ttl_ms.max(1) as f64)
        .reduce(f64::min);
    match least {
        Some(least) => {
            format!("Stale writes began when a holder was paused for {least:.1} times its lease.")
        }
        None if measured().next().is_some() => "No paused holder wrote too late.".into(),
        None => "Nothing was measured.".into(),
    }
}

fn shown_as(cell: &Cell) -> Shown {
    if cell.paused == 0 {
        let reason = match cell.reason.is_empty() {
            true => "no holder was paused".to_owned(),
            false => clip(&cell.reason, 120),
        };
        return Shown {
            reason,
            ..Shown::default()
        };
    }
    let (stale, paused) = (cell.stale.min(cell.paused), cell.paused);
    let (low, high) = share(stale, paused);
    let percent = stale as f64 * 100.0 / paused as f64;
    Shown {
        strength: (percent * 0.7) as u32,
        share: format!("{percent:.0} %"),
        interval: format!(
            "{stale} of {paused}; {:.0} to {:.0} %",
            low * 100.0,
            high * 100.0
        ),
        runs: cell
            .runs
            .iter()
            .map(|r| link::report(r))
            .filter(|h| !h.is_empty())
            .collect(),
        reason: String::new(),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn each_cell_says_what_was_measured() {
        let cell = |ttl_ms, pause_ms, stale, paused| Cell {
            ttl_ms,
            pause_ms,
            rate: 5.0,
            stale,
            paused,
            runs: vec!["a".into(), "../b".into()],
            ..Cell::default()
        };
        let cells = vec![
            cell(1_000, 500, 0, 5),
            cell(1_000, 2_000, 4, 5),
            cell(2_000, 500, 0, 0),
        ];
        let map = Map {
            format: 1,
            system: "<redis>".into(),
            cells,
        };
        let html = page(&map).unwrap();
        assert!(html.contains("paused for 2.0 times its lease"));
        assert!(
            html.contains("80 %") && html.contains("4 of 5; 38 to 96 %"),
            "{html}"
        );
        assert!(html.contains("no holder was paused") && html.contains("./a/report.html"));
        assert!(!html.contains("../b") && !html.contains("<redis>"));
        let read: Map = serde_json::from_str(&serde_json::to_string(&map).unwrap()).unwrap();
        assert_eq!(read, map);
    }
}
