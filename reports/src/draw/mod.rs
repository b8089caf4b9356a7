//! Draws the diagrams and plots that the reports embed, mostly as SVG. This is the third of the
//! crate's four stages: `read`, `explain`, `draw` and `pages`.

pub(crate) mod bars;
pub(crate) mod cycle;
pub(crate) mod leaders;
pub(crate) mod plot;
pub(crate) mod plot_grid;
pub(crate) mod sequence;
pub(crate) mod server_lanes;
pub(crate) mod svg;
