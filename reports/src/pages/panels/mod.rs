//! The panels of `report.html`, which are the titled sections of a run's report. Each has a file
//! here and an entry in the list below, which sets their order and grouping on the page
//! (EXTENDING.md).

use crate::ReportError;
use crate::read::Run;

pub(crate) struct Panel {
    /// Anchor of the section, unique on the page.
    pub id: &'static str,
    pub title: &'static str,
    /// Whether the section is initially expanded. Only expanded sections are printed.
    pub open: bool,
    /// Renders the section's body as HTML, with all text from the run escaped. Returns `None` if
    /// there is nothing to show.
    pub body: fn(&Run) -> Result<Option<String>, ReportError>,
}

macro_rules! panels {
    ($([$($name:ident),*]),* $(,)?) => {
        $($(mod $name;)*)*
        /// In each group, the first panel that has something to show contains the others.
        pub(crate) const GROUPS: &[&[Panel]] = &[$(&[$($name::PANEL),*]),*];
    };
}

panels![
    [leaders],
    [story, order],
    [whole, course, phases, events],
    [verdicts, risk],
    [faults, why, parts],
    [performance],
    [repeat, scenario],
];
