//! The integration tests of the reports.
#![allow(clippy::unwrap_used)]

mod app_report;
mod browser;
mod chromium;
mod custom_model;
mod diagrams;
mod evidence;
mod example;
mod explanations;
mod figures;
mod history;
mod hostile;
mod plots;
mod render;
mod review;
mod test_report;
mod true_pictures;
