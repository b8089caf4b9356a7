//! Plots curves over the time of a run as SVG, with the plotters crate.
//!
//! plotters supports only fixed colours. This module therefore draws with placeholder colours and
//! then replaces them with CSS variables, so that plots follow the page's light or dark theme.

use plotters::prelude::*;
use plotters::style::RGBColor;

use crate::ReportError;
use crate::words::{ms, rate};

const INK: RGBColor = RGBColor(0, 0, 1);
const GRID: RGBColor = RGBColor(0, 0, 2);
const FIRST: RGBColor = RGBColor(0, 0, 3);
const SECOND: RGBColor = RGBColor(0, 0, 4);
const BAND: RGBColor = RGBColor(0, 0, 5);
const VARIABLES: [(&str, &str); 5] = [
    ("\"#000001\"", "\"var(--ink-2)\""),
    ("\"#000002\"", "\"var(--grid)\""),
    ("\"#000003\"", "\"var(--c-blue)\""),
    ("\"#000004\"", "\"var(--c-red)\""),
    ("\"#000005\"", "\"var(--band)\""),
];
const SIZE: (u32, u32) = (560, 220);
/// The x coordinates of both ends of the time axis.
pub(crate) const AXIS: (u32, u32) = (58, SIZE.0 - 14);
const MAX_BANDS: usize = 80;
/// The width of a character of a fault's name.
const CHAR: f64 = 5.8;
/// The most points of a curve that get a tooltip.
const MAX_TOLD: usize = 400;

/// Pairs of a time, in seconds since the run began, and a value.
pub(crate) type Points = Vec<(f64, f64)>;

/// The time range and the faults, which all plots of a run share.
pub(crate) struct Frame {
    /// Seconds since the run began.
    pub from: f64,
    pub to: f64,
    /// The start, the end and the name of each fault.
    pub bands: Vec<(f64, f64, String)>,
}

/// The scale of the y axis.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scale {
    /// Linear, starting at 0.
    Count,
    /// Logarithmic, in milliseconds.
    Latency,
    /// Linear, and fitted to the range of the values.
    Near,
}

impl Scale {
    fn say(self, y: f64) -> String {
        match self {
            Scale::Latency => ms(y),
            Scale::Count => rate(y),
            Scale::Near => label(y),
        }
    }
}

/// The data of one plot: a solid line, a dashed line, loose points and highlighted points.
#[derive(Default)]
pub(crate) struct Curves {
    pub line: Points,
    pub dashed: Points,
    pub dots: Points,
    pub marks: Points,
    /// The name of each of the four series in tooltips.
    pub names: [&'static str; 4],
    /// Whether to draw steps, in which each value lasts until the next.
    pub steps: bool,
}

impl Curves {
    fn all(&self) -> [&Points; 4] {
        [&self.line, &self.dashed, &self.dots, &self.marks]
    }

    /// The tooltips of the points, in order of time: `1.5 p50 2.0 ms, p99 9.1 ms|2.5 …`.
    fn told(&self, scale: Scale) -> String {
        let mut points: Vec<(f64, String)> = Vec::new();
        for (name, of) in self.names.iter().zip(self.all()) {
            let nth = of.len() / MAX_TOLD + 1;
            let told = of.iter().step_by(nth);
            points.extend(told.map(|(x, y)| (*x, format!("{name} {}", scale.say(*y)))));
        }
        points.sort_by(|a, b| a.0.total_cmp(&b.0));
        let mut out = String::new();
        let mut before = f64::NAN;
        for (x, text) in points {
            match x == before {
                true => out += &format!(", {}", text.trim_start()),
                false => out += &format!("|{x:.4} {}", text.trim_start()),
            }
            before = x;
        }
        out.trim_start_matches('|').to_owned()
    }
}

/// Draws the curves as SVG, or returns `None` if they have no points.
pub(crate) fn plot(
    frame: &Frame,
    curves: &Curves,
    scale: Scale,
) -> Result<Option<String>, ReportError> {
    let all = || curves.all().into_iter().flatten().map(|(_, y)| *y);
    if all().next().is_none() {
        return Ok(None);
    }
    let (low, high) = (
        all().fold(f64::INFINITY, f64::min),
        all().fold(f64::NEG_INFINITY, f64::max),
    );
    let mut svg = String::new();
    {
        let root = SVGBackend::with_string(&mut svg, SIZE).into_drawing_area();
        let mut chart = ChartBuilder::on(&root);
        chart
            .margin_right(SIZE.0 - AXIS.1)
            .margin_top(20)
            .x_label_area_size(26)
            .y_label_area_size(AXIS.0);
        let x = frame.from..frame.to.max(frame.from + 0.001);
        let name = |n: &f64| label(*n);
        match scale {
            Scale::Latency => {
                // Widen the range slightly, so that the lowest label is not on its edge.
                let low = 10_f64.powf(low.max(1e-3).log10().floor()) * 0.999;
                let high = (10_f64.powf(high.log10().ceil())).max(low * 10.0) * 1.001;
                let chart = chart.build_cartesian_2d(x, (low..high).log_scale());
                draw(chart.map_err(oops)?, frame, curves, (low, high), &label_ms)?;
            }
            Scale::Count | Scale::Near => {
                // Equal values, such as those of a constant token, still need whole numbers as
                // ticks.
                let least = if high > low { 0.0 } else { 1.0 };
                let room = ((high - low) * 0.08).max(high.abs() * 1e-9).max(least);
                let low = if scale == Scale::Count {
                    0.0
                } else {
                    low - room
                };
                let high = if scale == Scale::Count {
                    high * 1.12 + 1e-9
                } else {
                    high + room
                };
                let chart = chart.build_cartesian_2d(x, low..high);
                draw(chart.map_err(oops)?, frame, curves, (low, high), &name)?;
            }
        }
        root.present().map_err(oops)?;
    }
    let told = format!(
        " data-points=\"{}\"",
        crate::draw::svg::esc(&curves.told(scale))
    );
    Ok(Some(themed(svg, &told)))
}

type Chart<'a, 'b, Y> =
    ChartContext<'a, SVGBackend<'b>, Cartesian2d<plotters::coord::types::RangedCoordf64, Y>>;

fn draw<Y>(
    mut chart: Chart<'_, '_, Y>,
    frame: &Frame,
    curves: &Curves,
    (low, high): (f64, f64),
    name: &dyn Fn(&f64) -> String,
) -> Result<(), ReportError>
where
    Y: Ranged<ValueType = f64> + plotters::coord::ranged1d::ValueFormatter<f64>,
{
    let inside = |t: f64| t.clamp(frame.from, frame.to);
    let bands = frame.bands.iter().take(MAX_BANDS);
    let bands = bands
        .map(|(a, b, _)| Rectangle::new([(inside(*a), low), (inside(*b), high)], BAND.filled()));
    chart.draw_series(bands).map_err(oops)?;
    chart
        .configure_mesh()
        .x_labels(8)
        .y_labels(6)
        .light_line_style(TRANSPARENT)
        .bold_line_style(GRID)
        .axis_style(GRID)
        .label_style(("sans-serif", 12).into_font().color(&INK))
        .x_label_formatter(&|x| format!("{} s", label(*x)))
        .y_label_formatter(&|y| name(y))
        .draw()
        .map_err(oops)?;
    let line = match curves.steps {
        true => stairs(&curves.line),
        false => curves.line.clone(),
    };
    chart
        .draw_series(DashedLineSeries::new(
            curves.dashed.clone(),
            5,
            3,
            SECOND.stroke_width(2),
        ))
        .map_err(oops)?;
    chart
        .draw_series(LineSeries::new(line, FIRST.stroke_width(2)))
        .map_err(oops)?;
    if !curves.steps && curves.line.len() < 60 {
        let dots = curves
            .line
            .iter()
            .map(|p| Circle::new(*p, 2, FIRST.filled()));
        chart.draw_series(dots).map_err(oops)?;
    }
    let dots = curves
        .dots
        .iter()
        .map(|p| Circle::new(*p, 3, FIRST.filled()));
    chart.draw_series(dots).map_err(oops)?;
    let marks = curves
        .marks
        .iter()
        .map(|p| TriangleMarker::new(*p, 6, SECOND.filled()));
    chart.draw_series(marks).map_err(oops)?;
    names(&chart, frame)
}

/// Writes the names of the faults above their bands. A name is shortened or left out if it would
/// reach the next band, which it would then seem to name.
fn names<Y: Ranged<ValueType = f64>>(
    chart: &Chart<'_, '_, Y>,
    frame: &Frame,
) -> Result<(), ReportError> {
    let area = chart.plotting_area();
    let (pixels, _) = area.get_pixel_range();
    let width = f64::from(pixels.end - pixels.start);
    let length = (frame.to - frame.from).max(1e-9);
    let x = |time: f64| (time.max(frame.from) - frame.from) / length * width;
    let bands = &frame.bands[..frame.bands.len().min(MAX_BANDS)];

    for (position, (from, _, name)) in bands.iter().enumerate() {
        let next = bands.get(position + 1).map_or(width, |(next, ..)| x(*next));
        let fits = |text: &&str| text.chars().count() as f64 * CHAR < next - x(*from);
        let kind = name.split(' ').next();
        if let Some(text) = [name.as_str()].into_iter().chain(kind).find(fits) {
            let style = ("sans-serif", 11).into_font().color(&INK);
            let place = (x(*from) as i32, -14);
            (area.strip_coord_spec().draw_text(text, &style, place)).map_err(oops)?;
        }
    }
    Ok(())
}

/// Adds the corner points that turn a line into steps.
fn stairs(points: &Points) -> Points {
    let turns = points.windows(2).flat_map(|w| [w[0], (w[1].0, w[0].1)]);
    turns.chain(points.last().copied()).collect()
}

fn label(n: f64) -> String {
    match n.fract() == 0.0 {
        true if n.abs() < 1e15 => {
            let digits = crate::words::count(n.abs() as u64);
            if n < 0.0 {
                format!("-{digits}")
            } else {
                digits
            }
        }
        _ => format!("{n:.6}")
            .trim_end_matches('0')
            .trim_end_matches('.')
            .to_owned(),
    }
}

fn label_ms(ms: &f64) -> String {
    match *ms {
        v if v >= 1_000.0 => format!("{} s", v / 1_000.0),
        v if v >= 1.0 => format!("{v} ms"),
        v => format!("{} µs", (v * 1_000.0).round()),
    }
}

fn themed(svg: String, more: &str) -> String {
    let head = format!("<svg class=\"plot\" aria-hidden=\"true\"{more} ");
    let mut svg = svg.replacen("<svg ", &head, 1);
    for (stand_in, variable) in VARIABLES {
        svg = svg.replace(stand_in, variable);
    }
    svg
}

fn oops(error: impl std::fmt::Display) -> ReportError {
    ReportError::Layout {
        what: "a plot",
        reason: error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn name_of_a_fault_ends_before_the_next_band() {
        let bands = vec![
            (1.0, 1.1, "kill of worker 1".into()),
            (2.0, 3.0, "pause of server 0".into()),
        ];
        let frame = Frame {
            from: 0.0,
            to: 10.0,
            bands,
        };
        let curves = Curves {
            dots: vec![(1.0, 1.0)],
            ..Curves::default()
        };

        let svg = plot(&frame, &curves, Scale::Count).unwrap().unwrap();

        assert!(svg.contains("kill") && !svg.contains("worker 1") && svg.contains("server 0"));
    }

    #[test]
    fn ticks_are_distinct() {
        for (to, values) in [(0.004, [1.0, 1.0]), (9.0, [1.0, 2.0]), (0.2, [7.0, 7.001])] {
            let frame = Frame {
                from: 0.0,
                to,
                bands: Vec::new(),
            };
            let curves = Curves {
                dots: vec![(0.0, values[0]), (to, values[1])],
                ..Curves::default()
            };

            let svg = plot(&frame, &curves, Scale::Near).unwrap().unwrap();

            let texts = svg
                .split("</text>")
                .filter_map(|part| Some(part.rsplit_once('>')?.1.trim()));
            let ticks = Vec::from_iter(texts.filter(|text| !text.is_empty()));
            assert!(
                ticks.len() > 4 && ticks.iter().all(|tick| !tick.ends_with('.')),
                "{ticks:?}"
            );
            assert_eq!(BTreeSet::from_iter(&ticks).len(), ticks.len(), "{ticks:?}");
        }
    }
}
