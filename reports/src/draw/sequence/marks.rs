//! Draws the marks of a sequence diagram. They differ in shape or text as well as in colour.

use super::model::{Span, Tone};
use crate::draw::svg::esc;

/// The height of a line of a label.
pub(super) const LINE: f64 = 16.0;
/// Width of a character of the labels.
pub(super) const CHAR: f64 = 6.7;

/// The mark of a row with this tone, centred on a point. Most tones have none.
pub(super) fn of_tone(tone: Tone, x: f64, y: f64) -> String {
    let shape = match tone {
        Tone::Bad | Tone::Limit => {
            "<circle class=\"tip\" r=\"7\"/><text class=\"n\" y=\"4\">!</text>"
        }
        Tone::Rejected => "<path class=\"tip\" d=\"M-2-7h5v16h-5z\"/>",
        Tone::Lost => "<path class=\"arrow\" d=\"M-5-5l10 10m0-10l-10 10\"/>",
        _ => return String::new(),
    };
    format!("<g transform=\"translate({x:.1} {y:.1})\">{shape}</g>")
}

/// A leadership to the left of the lane at `x`, or a fault to its right. The name is written along
/// the span if it fits.
pub(super) fn span(span: &Span, x: f64, top: f64, bottom: f64) -> String {
    const WIDTH: f64 = 14.0;
    let (class, name, left) = match &span.fault {
        Some(fault) => ("fault", esc(fault), x),
        None => ("leader", "leader".into(), x - WIDTH),
    };
    let height = (bottom - top).max(WIDTH);
    let fits = name.len() as f64 * CHAR < height;
    format!(
        "<rect class=\"{class}\" x=\"{left:.1}\" y=\"{top:.1}\" width=\"{WIDTH}\" height=\"{height:.1}\" rx=\"3\">\
         <title>server {}: {name}</title></rect>\
         <text class=\"along\" transform=\"translate({:.1} {:.1})rotate(90)\">{}</text>",
        span.server,
        left + 3.0,
        top + 3.0,
        if fits { &name } else { "" }
    )
}

/// A part of a hold, on the lane at `x`. A very short one is still visible.
pub(super) fn bar(class: &str, x: f64, top: f64, bottom: f64, tip: &str) -> String {
    format!(
        "<rect class=\"{class}\" x=\"{:.1}\" y=\"{top:.1}\" width=\"8\" height=\"{:.1}\" rx=\"2\"><title>{}</title></rect>",
        x - 4.0,
        (bottom - top).max(4.0),
        esc(tip)
    )
}

/// The box that states the violation, and its height.
pub(super) fn violation(lines: &[String], top: f64, width: f64) -> (String, f64) {
    let height = LINE * (lines.len() + 1) as f64;
    let mut svg = format!(
        "<rect class=\"violation\" y=\"{top:.1}\" width=\"{width}\" height=\"{height}\" rx=\"4\"/>"
    );
    for (nth, line) in lines.iter().enumerate() {
        let (y, line) = (top + 20.0 + LINE * nth as f64, esc(line));
        svg += &format!("<text class=\"stated\" x=\"10\" y=\"{y:.1}\">{line}</text>");
    }
    (svg, height)
}
