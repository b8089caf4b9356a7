//! Renders a sequence diagram as SVG. It embeds its own style, with light colours unless the page
//! overrides them, so it can be saved and shown anywhere.

use std::fmt::Write;

use super::marks::{self, CHAR, LINE};
use super::model::{Bar, Place, Row, Sequence, Tone, What};
use crate::draw::svg::esc;
use crate::words::{clip, fold, seconds};

const TOP: f64 = 58.0;
const ROW: f64 = 40.0;
/// The width of a character in a wide, bold font.
const BOLD_CHAR: f64 = 1.25 * CHAR;

/// Below these widths of a lane, its heading is abbreviated, and then reduced to an initial.
const TIGHT: f64 = 74.0;
const INITIALS: f64 = 34.0;

const STYLE: &str = include_str!("../../../assets/sequence.css");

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
        it.has_only_servers || (it.rows.iter()).any(|row| matches!(row.what, What::Request { .. }));
    let has_side_labels = has_requests || !it.servers.is_empty();
    let (lane, most) = if narrow { (36.0, 180.0) } else { (84.0, 532.0) };
    let gutter = if narrow && has_requests { 0.0 } else { gutter };
    let beside = gutter + f64::min(lane * columns(it) as f64, most);
    let mut pen = Pen {
        it,
        width,
        gutter,
        narrow,
        lanes_end: if has_side_labels { beside } else { width },
        heights: Vec::new(),
        out: String::new(),
    };
    let mut height = TOP;
    for row in &it.rows {
        height += LINE * pen.inline_label(row).len().saturating_sub(1) as f64;
        pen.heights.push(height + ROW / 2.0 + 6.0);
        height += ROW.max(LINE * pen.side_label(row).len() as f64 + 10.0);
    }
    height += 14.0 + if has_side_labels { LINE } else { 0.0 };
    pen.overlaps(height);
    pen.lanes(height);
    pen.spans(height);
    pen.bars(height);
    pen.gaps(height);
    let mut numbered = None;
    for (n, row) in it.rows.iter().enumerate() {
        let number = step(row).filter(|number| numbered != Some(*number));
        numbered = number.or(numbered);
        pen.row(n, row, number, linked(row.at.index));
    }
    if let Some(text) = &it.violation {
        let lines = wrap(text, (width - 20.0) / BOLD_CHAR);
        let (svg, more) = marks::violation(&lines, height, width);
        pen.out += &svg;
        height += more;
    }
    let id = if narrow { "narrow" } else { "wide" };
    let is_limit = it.rows.iter().any(|row| row.tone == Tone::Limit);
    let subject = if is_limit { "late step" } else { "violation" };
    format!(
        "<svg class=\"sq {id}\" xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width} {height}\" role=\"group\" \
         aria-label=\"Sequence diagram of the {subject}\"><style>{STYLE}</style>\
         <rect class=\"bg\" width=\"{width}\" height=\"{height}\"/>{}</svg>",
        pen.out
    )
}

/// The number of lanes.
fn columns(it: &Sequence) -> usize {
    let others = usize::from(!it.has_only_servers) + usize::from(it.store.is_some());
    (it.clients.len() + it.servers.len() + it.services.len() + others).max(1)
}

/// Breaks each line of `text` so that it has at most `room` characters.
fn wrap(text: &str, room: f64) -> Vec<String> {
    let lines = text.lines().filter(|line| !line.is_empty());
    lines
        .flat_map(|line| fold(line, room as usize, ""))
        .collect()
}

impl Pen<'_> {
    fn add(&mut self, text: std::fmt::Arguments<'_>) {
        self.out
            .write_fmt(text)
            .expect("invariant: writing to a string cannot fail");
    }

    /// The x coordinate of a lane. The order is client A, the service, its servers, the
    /// services of an application, the other clients and the store.
    fn x(&self, place: Place) -> f64 {
        let clients = self.it.clients.len();
        let service = usize::from(!self.it.has_only_servers);
        let servers = service + self.it.servers.len() + self.it.services.len();
        let at = match place {
            Place::Client(0) => 0,
            Place::Client(n) => n + servers,
            Place::Service => 1.min(clients),
            Place::Server(n) => {
                1.min(clients) + service + self.it.servers.partition_point(|other| *other < n)
            }
            Place::Named(n) => 1.min(clients) + service + self.it.servers.len() + n,
            Place::Store => clients + servers,
        };
        self.gutter + self.lane_width() * (at as f64 + 0.5)
    }

    fn lane_width(&self) -> f64 {
        (self.lanes_end - self.gutter) / columns(self.it) as f64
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
        let character = if matches!(row.tone, Tone::Bad | Tone::Limit) {
            BOLD_CHAR
        } else {
            1.15 * CHAR
        };
        let room = (self.width - self.lanes_end - 8.0) / character;
        let outcome = match &row.what {
            What::Request { outcome, .. } => outcome,
            _ => "",
        };
        let texts = [&*row.text, outcome].into_iter();
        let texts = texts.filter(|_| self.has_side_labels());
        texts.flat_map(|text| wrap(text, room)).collect()
    }

    /// The lines of a row's label, if labels are set between the lanes.
    fn inline_label(&self, row: &Row) -> Vec<String> {
        let room = match row.what {
            _ if self.has_side_labels() => return Vec::new(),
            What::Note(place) => (self.width - self.x(place)).max(self.x(place) - self.gutter),
            _ => self.width - self.gutter,
        };
        wrap(&row.text, (room - 20.0) / CHAR)
    }

    /// The y coordinate of a time. Between two rows, it is in proportion to their times.
    fn between_rows(&self, time: i64, height: f64) -> f64 {
        let rows = &self.it.rows;
        match rows.iter().position(|row| row.at.time >= time) {
            Some(row) if rows[row].at.time == time => self.y(row),
            Some(0) => TOP - 12.0,
            Some(next) => {
                let (before, after) = (rows[next - 1].at.time, rows[next].at.time);
                let share = time.abs_diff(before) as f64 / after.abs_diff(before) as f64;
                self.y(next - 1) + share * (self.y(next) - self.y(next - 1))
            }
            None => height - 6.0,
        }
    }

    fn spans(&mut self, height: f64) {
        let last_row = self.heights.last().copied().unwrap_or(TOP);
        for span in &self.it.spans {
            let top = self.between_rows(span.from, height).min(last_row);
            let bottom = self.between_rows(span.until, height);
            self.out += &marks::span(span, self.x(Place::Server(span.server)), top, bottom);
        }
    }

    fn lanes(&mut self, height: f64) {
        let is_tight = self.lane_width() < TIGHT && self.has_side_labels();
        let has_initials = self.lane_width() < INITIALS;
        let mut heads: Vec<(Place, String, String)> = Vec::new();
        for (n, client) in self.it.clients.iter().enumerate() {
            // A name such as `worker 0, client 1` takes both lines.
            let (name, caption) = client
                .name
                .split_once(", ")
                .unwrap_or((&client.name, &client.caption));
            let title = match name.split_once(' ') {
                Some(("worker", number)) if is_tight => format!("W{number}"),
                Some((_, letter)) if is_tight => letter.into(),
                _ => name[..1].to_uppercase() + &name[1..],
            };
            heads.push((Place::Client(n), title, caption.into()));
        }
        let service = if self.it.is_service_a_store {
            "Store"
        } else if has_initials {
            "L"
        } else if self.narrow || self.has_side_labels() {
            "Lock"
        } else {
            "Lock service"
        };
        if !self.it.has_only_servers {
            heads.push((Place::Service, service.into(), self.it.service.clone()));
        }
        for &n in &self.it.servers {
            let title = format!("{}{n}", if is_tight { "S" } else { "Server " });
            heads.push((Place::Server(n), title, String::new()));
        }
        for (n, name) in self.it.services.iter().enumerate() {
            // A name with a hyphen takes both lines. The label of each request has the whole name.
            let (first, rest) = name.split_once('-').unwrap_or((name.as_str(), ""));
            let room = (self.lane_width() / BOLD_CHAR) as usize;
            heads.push((
                Place::Named(n),
                first.chars().take(room).collect(),
                rest.into(),
            ));
        }
        if let Some(store) = &self.it.store {
            let title = if is_tight { "St" } else { "Store" };
            heads.push((Place::Store, title.into(), store.clone()));
        }
        for (place, title, sub) in heads {
            let x = self.x(place);
            let room = if self.narrow || self.has_side_labels() {
                14
            } else {
                26
            };
            let sub = if is_tight { String::new() } else { sub };
            let sub_x = x.min(self.width - CHAR * sub.len().min(room) as f64 / 2.0);
            let (title, sub) = (esc(&title), esc(&clip(&sub, room)));
            self.add(format_args!(
                "<line class=\"life\" x1=\"{x:.1}\" x2=\"{x:.1}\" y1=\"46\" y2=\"{:.1}\"/>\
                 <text class=\"who\" x=\"{x:.1}\" y=\"18\">{title}</text><text class=\"sub\" x=\"{sub_x:.1}\" y=\"35\">{sub}</text>",
                height - 4.0
            ));
        }
    }

    /// Shades the time in which two clients hold or claim the lock.
    fn overlaps(&mut self, height: f64) {
        const MARGIN: f64 = 12.0;
        let (bars, width) = (&self.it.bars, self.width);
        for (nth, second) in bars.iter().enumerate() {
            let earlier = bars[..nth].iter();
            for (from, to) in earlier.filter_map(|first| first.hold.conflict(&second.hold)) {
                let top = self.between_rows(from, height) - MARGIN;
                let bottom = (self.between_rows(to, height) + MARGIN).min(height);
                self.add(format_args!(
                    "<rect class=\"both\" y=\"{top:.1}\" width=\"{width}\" height=\"{:.1}\">\
                     <title>two clients hold or use the lock</title></rect>",
                    bottom - top
                ));
            }
        }
    }

    fn bars(&mut self, height: f64) {
        for Bar { client, hold } in &self.it.bars {
            let x = self.x(Place::Client(*client));
            let [granted, certain, believed] = [hold.ok.time, hold.certain, hold.believed]
                .map(|time| self.between_rows(time, height));

            let token = (hold.fence).map_or(String::new(), |f| format!(" with token {f}"));
            let mut tip = format!("holds the lock{token} from {}", seconds(hold.ok.time));
            if hold.certain < i64::MAX {
                tip += &format!(" to {}", seconds(hold.certain));
            }
            self.out += &marks::bar("held", x, granted, certain, &tip);

            if believed > certain {
                let tip = format!(
                    "believes that it holds the lock, until {}",
                    seconds(hold.believed)
                );
                self.out += &marks::bar("over", x, certain, believed, &tip);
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
        let tone = row.tone.class();
        let index = row.at.index;
        let events = match &row.events[..] {
            [] => String::new(),
            events => {
                let indexes = Vec::from_iter(events.iter().map(u64::to_string));
                format!(" data-events=\"{}\"", indexes.join(" "))
            }
        };
        if linked {
            self.add(format_args!(
                "<a href=\"#e{index}\"{events} class=\"{tone}\">"
            ));
        } else {
            self.add(format_args!("<g{events} class=\"{tone}\">"));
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
            What::Note(server @ Place::Server(_)) => {
                let (x, end) = (self.x(server), self.lanes_end);
                self.add(format_args!(
                    "<path class=\"guide\" d=\"M{x:.1} {y:.1}H{end:.1}\"/>"
                ));
                self.out += &marks::of_tone(row.tone, x, y);
                x
            }
            What::Note(place) => {
                let x = self.x(place);
                self.add(format_args!(
                    "<circle class=\"tip\" cx=\"{x:.1}\" cy=\"{y:.1}\" r=\"5\"/>"
                ));
                self.out += &marks::of_tone(row.tone, x, y);
                x
            }
            What::Stops(client) | What::GoesOn(client) => self.x(Place::Client(client)),
        };
        self.write_side_label(row, y);
        self.write_inline_label(row, middle, y);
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
        let inset = f64::min(17.0, (b - a).abs() / 2.0) * way;
        let x = if matches!(from, Place::Client(_)) {
            b - inset
        } else {
            a + inset
        };
        self.out += &marks::of_tone(tone, x, y);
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

    /// Writes a label above its arrow, or beside its lifeline so that it does not cover it.
    fn write_inline_label(&mut self, row: &Row, middle: f64, y: f64) {
        let lines = self.inline_label(row);
        let width = |line: &String| line.chars().count() as f64 * CHAR;
        let reach = 17.0 + lines.iter().map(width).fold(0.0, f64::max);
        let is_left = middle + reach > self.width && middle - reach > self.gutter;
        for (nth, line) in lines.iter().rev().enumerate().rev() {
            let (y, aside) = (y - LINE * nth as f64, 17.0 + width(line) / 2.0);
            match row.what {
                What::Call { .. } | What::Answer { .. } => self.label(line, middle, y - 11.0),
                _ if is_left => self.label(line, middle - aside, y + 4.0),
                _ => self.label(line, middle + aside, y + 4.0),
            }
        }
    }

    /// Writes a label that is centred on `middle`, or moved to stay within the figure.
    fn label(&mut self, text: &str, middle: f64, y: f64) {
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
            esc(text)
        ));
    }
}
