//! Renders a sequence diagram as SVG. It embeds its own style, with light colours unless the page
//! overrides them, so it can be saved and shown anywhere.

use std::fmt::Write;

use super::model::{Hold, Place, Row, Sequence, Tone, What};
use crate::draw::svg::esc;
use crate::words::{clip, fold, seconds};

const TOP: f64 = 58.0;
const ROW: f64 = 40.0;
/// The height of a line of a label that is set beside the lanes.
const LINE: f64 = 16.0;
/// Width of a character of the labels.
const CHAR: f64 = 6.7;

const STYLE: &str = "\
.sq text{font:12.5px system-ui,'Segoe UI',Roboto,Arial,'DejaVu Sans',sans-serif;fill:var(--ink,#16202b)}\
.sq .bg{fill:var(--bg,#fff)}.sq .who{font-weight:600;font-size:13.5px;text-anchor:middle}\
.sq .sub,.sq .time{fill:var(--ink-2,#52606d);font-size:11.5px}.sq .sub{text-anchor:middle}\
.sq .life{stroke:var(--line,#c3ccd6);stroke-width:1.5}\
.sq .held{fill:var(--c-blue,#0063a0)}.sq .over{fill:var(--over-back,#ffe3b8);stroke:var(--over-line,#d55e00);stroke-dasharray:4 2}\
.sq .gap{fill:var(--bg,#fff);stroke:var(--pause,#9aa5b1);stroke-dasharray:3 3}.sq .stripe{stroke:var(--pause,#9aa5b1);stroke-width:2}\
.sq .arrow{stroke:var(--ink-2,#52606d);stroke-width:1.6;fill:none}.sq .tip{fill:var(--ink-2,#52606d)}\
.sq .good .arrow{stroke:var(--c-green,#007a5a)}.sq .good .tip{fill:var(--c-green,#007a5a)}.sq .good .label{fill:var(--c-green,#007a5a)}\
.sq .bad .arrow{stroke:var(--c-red,#a83f00);stroke-width:2.6}.sq .bad .tip{fill:var(--c-red,#a83f00)}\
.sq .bad .label{fill:var(--c-red,#a83f00);font-weight:600}.sq .unsure .arrow,.sq .late .arrow{stroke-dasharray:5 4}\
.sq .both{fill:var(--c-red,#a83f00);opacity:.12}\
.sq .label{paint-order:stroke;stroke:var(--bg,#fff);stroke-width:4px;stroke-linejoin:round}\
.sq .dot{fill:var(--ink,#16202b)}.sq .n{fill:var(--bg,#fff);text-anchor:middle;font-size:11px;font-weight:600}\
.sq a{cursor:pointer}.sq a:hover .label{text-decoration:underline}";

struct Pen<'a> {
    it: &'a Sequence,
    width: f64,
    /// The width of the left margin, which has the step numbers and, if wide, the times.
    gutter: f64,
    narrow: bool,
    /// Where the lanes end. Requests are too long to fit between them, so their labels follow
    /// here.
    lanes_end: f64,
    /// The height at which each row is drawn.
    heights: Vec<f64>,
    out: String,
}

/// Draws the diagram. A `narrow` one omits the times, which the list of steps has. `step` returns a
/// row's step number in the trace, and `linked` whether an event is shown on the page.
pub(crate) fn draw(
    it: &Sequence,
    narrow: bool,
    step: &dyn Fn(&Row) -> Option<usize>,
    linked: &dyn Fn(u64) -> bool,
) -> String {
    let (width, gutter) = if narrow { (372.0, 22.0) } else { (900.0, 96.0) };
    let has_requests =
        it.servers > 0 || (it.rows.iter()).any(|row| matches!(row.what, What::Request { .. }));
    let (lane, most) = if narrow { (36.0, 180.0) } else { (84.0, 460.0) };
    let gutter = if narrow && has_requests { 0.0 } else { gutter };
    let lanes = (it.clients.len() + it.servers.max(1)) as f64;
    let beside = gutter + f64::min(lane * lanes, most);
    let mut pen = Pen {
        it,
        width,
        gutter,
        narrow,
        lanes_end: if has_requests { beside } else { width },
        heights: Vec::new(),
        out: String::new(),
    };
    let mut height = TOP;
    for row in &it.rows {
        pen.heights.push(height + ROW / 2.0 + 6.0);
        height += ROW.max(LINE * pen.side_label(row).len() as f64 + 10.0);
    }
    height += 14.0 + if has_requests { LINE } else { 0.0 };
    if has_requests {
        pen.overlaps(height);
    }
    pen.lanes(height);
    pen.holds(height);
    pen.gaps(height);
    for (n, row) in it.rows.iter().enumerate() {
        pen.row(n, row, step(row), linked(row.at.index));
    }
    let id = if narrow { "narrow" } else { "wide" };
    format!(
        "<svg class=\"sq {id}\" xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width} {height}\" role=\"group\" \
         aria-label=\"Sequence diagram of the violation\"><style>{STYLE}</style>\
         <rect class=\"bg\" width=\"{width}\" height=\"{height}\"/>{}</svg>",
        pen.out
    )
}

impl Pen<'_> {
    fn add(&mut self, text: std::fmt::Arguments<'_>) {
        self.out
            .write_fmt(text)
            .expect("invariant: writing to a string cannot fail");
    }

    /// The x coordinate of a lane. The order is client A, the service, other clients, the store.
    fn x(&self, place: Place) -> f64 {
        let clients = self.it.clients.len();
        let servers = self.it.servers.max(1);
        let columns = clients + servers + usize::from(self.it.store.is_some());
        let at = match place {
            Place::Client(0) => 0,
            Place::Client(n) => n + servers,
            Place::Service => 1.min(clients),
            Place::Server(n) => 1.min(clients) + n,
            Place::Store => clients + servers,
        };
        let room = (self.lanes_end - self.gutter) / columns as f64;
        self.gutter + room * (at as f64 + 0.5)
    }

    fn y(&self, row: usize) -> f64 {
        self.heights[row]
    }

    fn has_side_labels(&self) -> bool {
        self.lanes_end < self.width
    }

    /// The lines of a row's label, if labels are set beside the lanes.
    fn side_label(&self, row: &Row) -> Vec<String> {
        // Requests have more capitals and digits than prose, and those are wider.
        let room = ((self.width - self.lanes_end - 8.0) / (1.15 * CHAR)) as usize;
        let outcome = match &row.what {
            What::Request { outcome, .. } => outcome,
            _ => "",
        };
        let texts = [&*row.text, outcome].into_iter();
        let texts = texts.filter(|text| self.has_side_labels() && !text.is_empty());
        texts.flat_map(|text| fold(text, room, "")).collect()
    }

    /// The y coordinate of a time, which is that of the first row at or after it.
    fn at(&self, time: i64, height: f64) -> f64 {
        let next = self.it.rows.iter().position(|r| r.at.time >= time);
        next.map_or(height - 6.0, |n| self.y(n))
    }

    fn lanes(&mut self, height: f64) {
        let is_crowded = self.it.clients.len() + self.it.servers > 6;
        let is_tight = (self.narrow || is_crowded) && self.has_side_labels();
        let mut heads: Vec<(Place, String, String)> = Vec::new();
        for (n, client) in self.it.clients.iter().enumerate() {
            let title = format!("{}{}", if is_tight { "" } else { "Client " }, client.name);
            heads.push((Place::Client(n), title, client.caption.clone()));
        }
        let service = if self.narrow || self.has_side_labels() {
            "Lock"
        } else {
            "Lock service"
        };
        if self.it.servers == 0 {
            heads.push((Place::Service, service.into(), self.it.service.clone()));
        }
        for n in 0..self.it.servers {
            let title = format!("{}{n}", if is_tight { "S" } else { "Server " });
            heads.push((Place::Server(n), title, String::new()));
        }
        if let Some(store) = &self.it.store {
            heads.push((Place::Store, "Store".into(), store.clone()));
        }
        for (place, title, sub) in heads {
            let x = self.x(place);
            let room = if self.narrow || self.has_side_labels() {
                14
            } else {
                26
            };
            let sub = if is_tight { String::new() } else { sub };
            let (title, sub) = (esc(&title), esc(&clip(&sub, room)));
            self.add(format_args!(
                "<line class=\"life\" x1=\"{x:.1}\" x2=\"{x:.1}\" y1=\"46\" y2=\"{:.1}\"/>\
                 <text class=\"who\" x=\"{x:.1}\" y=\"18\">{title}</text><text class=\"sub\" x=\"{x:.1}\" y=\"35\">{sub}</text>",
                height - 4.0
            ));
        }
    }

    /// Shades the time in which two clients hold or claim the lock.
    fn overlaps(&mut self, height: f64) {
        let (holds, width) = (&self.it.holds, self.width);
        let end = |hold: &Hold| hold.until.unwrap_or(i64::MAX).max(hold.believed);
        for (nth, second) in holds.iter().enumerate() {
            let conflicts = |first: &&Hold| {
                let excludes =
                    first.lock == second.lock && (first.is_exclusive || second.is_exclusive);
                excludes && first.from.time.max(second.from.time) < end(first).min(end(second))
            };
            for first in holds[..nth].iter().filter(conflicts) {
                let from = self.at(first.from.time.max(second.from.time), height) - ROW / 2.0;
                let to = self.at(end(first).min(end(second)), height) + ROW / 2.0;
                self.add(format_args!(
                    "<rect class=\"both\" y=\"{from:.1}\" width=\"{width}\" height=\"{:.1}\">\
                     <title>two clients hold the lock</title></rect>",
                    to.min(height) - from
                ));
            }
        }
    }

    fn holds(&mut self, height: f64) {
        for hold in &self.it.holds {
            let x = self.x(Place::Client(hold.client));
            let from = self.at(hold.from.time, height);
            let until = hold.until.map_or(height - 6.0, |t| self.at(t, height));
            let fence = hold
                .fence
                .map_or(String::new(), |f| format!(" with token {f}"));
            let tip = format!(
                "provably holds the lock{fence} from {}",
                seconds(hold.from.time)
            );
            self.add(format_args!(
                "<rect class=\"held\" x=\"{:.1}\" y=\"{from:.1}\" width=\"8\" height=\"{:.1}\" rx=\"2\"><title>{}</title></rect>",
                x - 4.0,
                (until - from).max(4.0),
                esc(&tip)
            ));
            let believed = self.at(hold.believed, height);
            if hold.until.is_some_and(|u| u < hold.believed) && believed > until {
                self.add(format_args!(
                    "<rect class=\"over\" x=\"{:.1}\" y=\"{until:.1}\" width=\"8\" height=\"{:.1}\"><title>believes that it holds \
                     the lock, until {}</title></rect>",
                    x - 4.0,
                    believed - until,
                    seconds(hold.believed)
                ));
            }
        }
    }

    /// Draws a gap in a client's lifeline while the client is stopped.
    fn gaps(&mut self, height: f64) {
        for n in 0..self.it.rows.len() {
            let What::Stops(client) = self.it.rows[n].what else {
                continue;
            };
            let back = self.it.rows[n..]
                .iter()
                .position(|r| r.what == What::GoesOn(client));
            let (from, to) = (self.y(n), back.map_or(height - 6.0, |b| self.y(n + b)));
            let x = self.x(Place::Client(client));
            self.add(format_args!(
                "<rect class=\"gap\" x=\"{:.1}\" y=\"{from:.1}\" width=\"22\" height=\"{:.1}\" rx=\"3\"/>",
                x - 11.0,
                to - from
            ));
            let mut y = from + 9.0;
            while y < to - 3.0 {
                self.add(format_args!(
                    "<line class=\"stripe\" x1=\"{:.1}\" x2=\"{:.1}\" y1=\"{y:.1}\" y2=\"{:.1}\"/>",
                    x - 6.0,
                    x + 6.0,
                    y - 5.0
                ));
                y += 9.0;
            }
        }
    }

    fn row(&mut self, n: usize, row: &Row, step: Option<usize>, linked: bool) {
        let y = self.y(n);
        let tone = match row.tone {
            Tone::Plain => "plain",
            Tone::Good => "good",
            Tone::Bad => "bad",
            Tone::Late => "bad late",
            Tone::Unsure => "unsure",
        };
        let index = row.at.index;
        match linked {
            true => self.add(format_args!("<a href=\"#e{index}\" class=\"{tone}\">")),
            false => self.add(format_args!("<g class=\"{tone}\">")),
        }
        // A label can be cut, so the tooltip of a request has its whole text.
        let tip = match &row.what {
            What::Request { outcome, .. } => esc(&format!("{} {outcome}", row.text)),
            _ if index == 0 => seconds(row.at.time),
            _ => format!("event {index}, at {}", seconds(row.at.time)),
        };
        self.add(format_args!("<title>{tip}</title>"));
        if let Some(step) = step {
            let x = if self.narrow { 10.0 } else { 12.0 };
            self.add(format_args!(
                "<circle class=\"dot\" cx=\"{x}\" cy=\"{:.1}\" r=\"9\"/><text class=\"n\" x=\"{x}\" y=\"{:.1}\">{step}</text>",
                y - 4.0,
                y
            ));
        }
        if !self.narrow {
            self.add(format_args!(
                "<text class=\"time\" x=\"28\" y=\"{y:.1}\">{}</text>",
                seconds(row.at.time)
            ));
        }
        let middle = match row.what {
            What::Call { from, to, answered } => self.arrow((from, to), y, answered, row.tone),
            What::Answer { from, to, .. } => self.arrow((from, to), y, false, row.tone),
            What::Request {
                from, to, answered, ..
            } => self.arrow((from, to), y, answered, row.tone),
            What::Gap => self.gutter,
            What::Note(place) => {
                let x = self.x(place);
                self.add(format_args!(
                    "<circle class=\"tip\" cx=\"{x:.1}\" cy=\"{y:.1}\" r=\"5\"/>"
                ));
                x
            }
            What::Stops(client) | What::GoesOn(client) => self.x(Place::Client(client)),
        };
        match &row.what {
            _ if self.has_side_labels() => self.write_side_label(row, y),
            What::Call { .. } | What::Answer { .. } => self.label(&row.text, middle, y - 8.0),
            // Put the label beside the lifeline, so that it does not cover it.
            _ => {
                let width = row.text.chars().count() as f64 * CHAR;
                let (right, left) = (middle + 17.0 + width, middle - 17.0 - width);
                let side = if right > self.width && left > self.gutter {
                    -1.0
                } else {
                    1.0
                };
                self.label(&row.text, middle + side * (17.0 + width / 2.0), y + 4.0);
            }
        }
        self.out.push_str(if linked { "</a>" } else { "</g>" });
    }

    /// Draws an arrow between two lanes, and returns the x coordinate of its middle. It has `both`
    /// heads if the response shares the row.
    fn arrow(&mut self, (from, to): (Place, Place), y: f64, both: bool, tone: Tone) -> f64 {
        let (a, b) = (self.x(from), self.x(to));
        let way = if b > a { 1.0 } else { -1.0 };
        let (a, b) = (a + 6.0 * way, b - 6.0 * way);
        self.add(format_args!(
            "<line class=\"arrow\" x1=\"{a:.1}\" x2=\"{b:.1}\" y1=\"{y:.1}\" y2=\"{y:.1}\"/>"
        ));
        self.head(b, y, way);
        if both {
            self.head(a, y, -way);
        }
        if tone == Tone::Bad {
            let x = if matches!(from, Place::Client(_)) {
                b - 16.0 * way
            } else {
                a + 16.0 * way
            };
            self.add(format_args!(
                "<path class=\"arrow\" d=\"M{:.1} {:.1}l10 10m0-10l-10 10\"/>",
                x - 5.0,
                y - 5.0
            ));
        }
        (a + b) / 2.0
    }

    fn head(&mut self, x: f64, y: f64, way: f64) {
        self.add(format_args!(
            "<path class=\"tip\" d=\"M{x:.1} {y:.1}l{:.1}-4.5v9z\"/>",
            -9.0 * way
        ));
    }

    fn write_side_label(&mut self, row: &Row, y: f64) {
        let x = self.lanes_end + 4.0;
        for (nth, line) in self.side_label(row).iter().enumerate() {
            let (y, line) = (y + 4.0 + LINE * nth as f64, esc(line));
            self.add(format_args!(
                "<text class=\"label\" x=\"{x:.1}\" y=\"{y:.1}\">{line}</text>"
            ));
        }
    }

    /// Writes a label that is centred on `middle`, or moved to stay within the figure.
    fn label(&mut self, text: &str, middle: f64, y: f64) {
        let room = ((self.width - self.gutter) / CHAR) as usize;
        let text = clip(text, room.saturating_sub(3));
        let width = text.chars().count() as f64 * CHAR;
        let x = (middle - width / 2.0)
            .min(self.width - width - 4.0)
            .max(self.gutter + 2.0);
        // A wide or bold font needs up to a fifth more room, so a label near the edge is squeezed.
        let fit = if x + 1.2 * width > self.width {
            format!(" textLength=\"{width:.1}\" lengthAdjust=\"spacingAndGlyphs\"")
        } else {
            String::new()
        };
        self.add(format_args!(
            "<text class=\"label\" x=\"{x:.1}\" y=\"{y:.1}\"{fit}>{}</text>",
            esc(&text)
        ));
    }
}
