//! The panels of `report.html`, which are the titled sections of a run's report. Each has a file
//! here and an entry in the list below, which sets their order on the page
//! (docs/internals/adding-a-panel.md).

use crate::ReportError;
use crate::read::Run;

/// One part of the page.
pub(crate) struct Panel {
    /// Anchor of the section, unique on the page.
    pub id: &'static str,
    pub title: &'static str,
    /// Whether it is open at first; print shows what is open.
    pub open: bool,
    /// HTML of the section's body, everything from the run escaped; `None`
    /// when the run gives it nothing to show.
    pub body: fn(&Run) -> Result<Option<String>, ReportError>,
}

macro_rules! panels {
    ($($name:ident),* $(,)?) => {
        $(mod $name;)*
        pub(crate) const ALL: &[Panel] = &[$($name::PANEL),*];
    };
}

panels![
    leaders,
    story,
    order,
    why,
    whole,
    verdicts,
    risk,
    parts,
    performance,
    course,
    faults,
    phases,
    events,
    scenario,
    repeat,
];
