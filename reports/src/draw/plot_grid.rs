//! Lays out captioned plots on a shared time axis, with the faults shaded behind them.

use askama::Template;

use crate::ReportError;
use crate::draw::plot::{AXIS, Curves, Frame, Scale, plot};
use crate::read::Run;
use crate::words::{clip, list};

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
