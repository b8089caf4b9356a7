//! The contents of a review, which its HTML and its Markdown share.

use crate::explain::review::cell::Cell;

pub(super) struct Page<'a> {
    pub headline: String,
    pub stores: String,
    pub errors: Vec<String>,
    pub was_overloaded: bool,
    pub columns: Vec<Column>,
    pub rows: Vec<GridRow<'a>>,
    /// The length of a full bar in each plot.
    pub longest_ms: f64,
    pub highest_rate: f64,
}

pub(super) struct Column {
    pub name: String,
    pub conclusions: Vec<String>,
    pub load: Option<Load>,
    /// Why there is no load, or what went wrong under it.
    pub load_note: String,
    pub settings: [String; 6],
}

/// The headings of [`Column::settings`].
pub(super) const SETTINGS: [&str; 6] = [
    "Service",
    "Servers",
    "Lock",
    "Parameters",
    "Worker",
    "Store",
];

pub(super) struct Load {
    pub p50_ms: f64,
    pub p99_ms: f64,
    pub throughput: f64,
    pub target: f64,
    pub latency_text: String,
    pub throughput_text: String,
}

pub(super) struct GridRow<'a> {
    pub title: String,
    pub entries: Vec<Entry<'a>>,
}

/// A cell, with the section that it links to.
pub(super) struct Entry<'a> {
    pub id: String,
    pub candidate: String,
    pub cell: Cell<'a>,
    pub class: &'static str,
    pub label: String,
    /// The text of the cell below its label.
    pub lines: Vec<String>,
    pub repeat: String,
    /// The link to the report of its case, or nothing if it has none.
    pub report: String,
    /// The diagrams for wide and narrow screens, or nothing if there is nothing to draw.
    pub diagrams: String,
    pub trace: Vec<String>,
}

pub(super) const LEGEND: [&str; 5] = [
    "Safe: the event provably happened while a lock was held, and no second client got that lock while it was held. Needs fencing: two clients held it, but the lock has fencing tokens, and a store that checks them protected the data. Unsafe: the lock broke, and it has no tokens, or they did not protect the data. Failed: the lock stopped working, or it broke and no late write tested its tokens.",
    "Data is damaged if an old holder's write arrives after a new holder's, and the store accepts both. An unfenced store always does.",
    "Unavailable: the time from the event to the next grant. If the event strikes a holder, that is a grant of its lock, and otherwise of a new lock. Clients poll, so it is an upper bound. \"Until repair\" means that nothing was granted while the event lasted. Server events also hold locks with a lease of 120 s, to see whether they survive.",
    "A cell with a count depends on a race inside the service. It was tried several times, and the worst try gives its grade. A safe cell is evidence and not a proof.",
    "A grade holds only for the candidate's settings. The command \"fencepost explain services\" lists the defaults. For example, the built-in Redis, Sentinel and Redlock keep nothing on disk unless the parameter \"aof\" is set.",
];

pub(super) const OVERLOAD: &str = "Other programs kept the processors busy during this review. The page omits the latencies, outages and stuck locks that this can explain. The remaining grades hold, because no delay can cause a safety violation. Run it again on an idle machine.";

pub(super) const LOAD: &str = "Each candidate ran the scenario \"healthy\" without faults, while no other candidate ran. A † marks a run that did not reach its target rate, so the machine or the service was overloaded.";
