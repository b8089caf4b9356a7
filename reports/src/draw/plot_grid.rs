//! Lays out captioned plots on a shared time axis, with the faults shaded behind them.

use askama::Template;

use crate::ReportError;
use crate::draw::plot::{AXIS, Curves, Frame, Scale, plot};
use crate::draw::svg::esc;
use crate::read::Run;
use crate::words::{clip, list, seconds};

/// The height of a row, and of the margins for fault names above and for times below.
const ROW: u32 = 26;
const ABOVE: u32 = 20;
const BELOW: u32 = 26;

#[derive(Template)]
#[template(
    ext = "html",
    source = r##"<div class="plots" data-faults="{{ faults }}" data-from="{{ from }}" data-to="{{ to }}" data-axis="{{ axis.0 }} {{ axis.1 }}">
{% for f in all %}<figure role="img" aria-label="{{ f.title }} over time: {{ f.note }}{{ behind }}"><figcaption><strong>{{ f.title }}</strong> {{ f.note }}</figcaption>{{ f.svg|safe }}</figure>
{% endfor %}</div>"##
)]
struct Body {
    faults: String,
    from: f64,
    to: f64,
    axis: (u32, u32),
    behind: String,
    all: Vec<Figure>,
}

struct Figure {
    title: String,
    note: String,
    svg: String,
}

/// The plots of one run.
pub(crate) struct Figures {
    pub frame: Frame,
    all: Vec<Figure>,
}

/// Nanoseconds as seconds, for an axis.
pub(crate) fn s(ns: i64) -> f64 {
    ns as f64 / 1e9
}

/// A labelled interval in a row of [`Figures::rows`].
pub(crate) struct Bar {
    pub from: i64,
    pub to: i64,
    /// `leads`, `follows` or `faulted`.
    pub class: &'static str,
    pub title: String,
}

impl Figures {
    pub(crate) fn new(run: &Run) -> Figures {
        let scan = &run.scan;
        let span = |f: &crate::read::scan::receipts::Told| {
            let (a, b) = f.span(scan.last)?;
            Some((s(a), s(b), f.title()))
        };
        let frame = Frame {
            from: s(scan.first.unwrap_or(0)),
            to: s(scan.last),
            bands: scan.faults.iter().filter_map(span).collect(),
        };
        let all = Vec::new();
        Figures { frame, all }
    }

    /// Adds a plot, unless it has no points.
    ///
    /// # Errors
    /// If it cannot be laid out.
    pub(crate) fn add(
        &mut self,
        title: &str,
        note: String,
        curves: &Curves,
        scale: Scale,
    ) -> Result<(), ReportError> {
        let svg = plot(&self.frame, curves, scale)?;
        self.all.extend(svg.map(|svg| Figure {
            title: title.into(),
            note,
            svg,
        }));
        Ok(())
    }

    /// Adds a figure that has rows of bars on the same time axis.
    pub(crate) fn rows(&mut self, title: &str, note: String, rows: &[(String, Vec<Bar>)]) {
        let svg = drawn(&self.frame, rows);
        self.all.push(Figure {
            title: title.into(),
            note,
            svg,
        });
    }

    /// Renders all figures as HTML, or returns `None` if there are none.
    ///
    /// # Errors
    /// If the template cannot be rendered.
    pub(crate) fn html(self) -> Result<Option<String>, ReportError> {
        if self.all.is_empty() {
            return Ok(None);
        }
        // The page's script uses this list to name the active faults in a tooltip.
        let bands = self.frame.bands.iter().take(200);
        let faults = bands.map(|(a, b, name)| format!("{a:.3} {b:.3} {}", name.replace('|', "/")));
        let mut names: Vec<&str> = self.frame.bands.iter().map(|b| b.2.as_str()).collect();
        names.dedup();
        let behind = match names.is_empty() {
            true => String::new(),
            false => format!("; shaded: {}", clip(&list(&names), 200)),
        };
        let body = Body {
            faults: faults.collect::<Vec<_>>().join("|"),
            from: self.frame.from,
            to: self.frame.to,
            axis: AXIS,
            behind,
            all: self.all,
        };
        Ok(Some(body.render()?))
    }
}

fn drawn(frame: &Frame, rows: &[(String, Vec<Bar>)]) -> String {
    let (left, right) = (f64::from(AXIS.0), f64::from(AXIS.1));
    let length = (frame.to - frame.from).max(1e-9);
    let x = |t: f64| left + (t.clamp(frame.from, frame.to) - frame.from) / length * (right - left);
    let bottom = ABOVE + ROW * rows.len() as u32;
    let mut out = format!(
        "<svg class=\"plot roles\" aria-hidden=\"true\" data-points=\"\" viewBox=\"0 0 {} {}\">",
        AXIS.1 + 14,
        bottom + BELOW
    );
    for (from, to, name) in frame.bands.iter().take(200) {
        out += &format!(
            "<rect class=\"band\" x=\"{:.1}\" y=\"{ABOVE}\" width=\"{:.1}\" height=\"{}\"><title>{}</title></rect>",
            x(*from),
            (x(*to) - x(*from)).max(0.5),
            bottom - ABOVE,
            esc(name)
        );
    }
    for (n, (name, bars)) in rows.iter().enumerate() {
        let y = f64::from(ABOVE + ROW * n as u32);
        out += &format!(
            "<text x=\"{:.0}\" y=\"{:.1}\" text-anchor=\"end\">{}</text>",
            left - 6.0,
            y + 17.0,
            esc(&clip(name, 9))
        );
        for bar in bars {
            let (from, to) = (x(s(bar.from)), x(s(bar.to)));
            out += &format!(
                "<rect class=\"{}\" x=\"{from:.1}\" y=\"{:.1}\" width=\"{:.1}\" height=\"{}\"><title>{}, {} to {}</title></rect>",
                bar.class,
                y + if bar.class == "follows" { 12.0 } else { 6.0 },
                (to - from).max(1.0),
                if bar.class == "follows" { 2 } else { 14 },
                esc(&bar.title),
                seconds(bar.from),
                seconds(bar.to)
            );
        }
    }
    for n in 0..=4 {
        let t = frame.from + length * f64::from(n) / 4.0;
        let anchor = ["start", "middle", "middle", "middle", "end"][n as usize];
        out += &format!(
            "<text x=\"{:.1}\" y=\"{}\" text-anchor=\"{anchor}\">{t:.1} s</text>",
            x(t),
            bottom + 17
        );
    }
    out + "</svg>"
}
