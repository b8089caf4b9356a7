//! Reads application logs that have one record per line. A line is either a JSON object, or plain
//! text that `layout` splits into fields.

use super::envelope::WHOLE_LINE;
use super::layout::Layout;
use super::row::{Row, Rows, decoded};
use crate::error::{ReadError, STRAY_RETURN, TORN, UNENDED, Unread, Warnings};
use crate::read::import::names::{Role, meaning};
use crate::read::import::settings::Settings;
use crate::read::import::time::instant;
use crate::read::import::torn::{may_begin_event, shows_event};
use crate::read::lines::Lines;
use crate::read::source::{Source, Stop};
use crate::{Value, without_colours};

const BEGINS_TORN: &str =
    "the first line was left out: it has no complete time, as if rotation had cut it";

/// Whether a text that begins with neither JSON nor EDN is a log rather than Jepsen's text.
pub(super) fn detect(head: &[u8], settings: &Settings) -> bool {
    let text = without_colours(String::from_utf8_lossy(head));
    let has = |marks: &[&str]| marks.iter().any(|mark| text.contains(mark));
    let known = |(name, _): (&str, &str)| meaning(name).role < Role::Noise;
    let is_record = |word: &str| word.starts_with("{\"") || word.split_once('=').is_some_and(known);
    let mut layout = Layout::new(settings);
    let has_fields = |line| layout.fields(line).is_ok_and(|fields| !fields.is_empty());
    !settings.patterns.is_empty()
        || !has(&["jepsen", " :invoke", "\t:invoke"])
            && (text.split_whitespace().any(is_record)
                || !has(&[" invoke ", "\tinvoke\t"]) && text.lines().any(has_fields))
}

pub(super) struct LogLines {
    lines: Lines,
    layout: Layout,
    settings: Settings,
    begins_torn: bool,
    /// The first of the two lines that `java.util.logging` or .NET writes for a record.
    heading: Option<String>,
}

impl LogLines {
    pub(super) fn new(source: Source, head: &[u8], settings: &Settings) -> LogLines {
        let mut layout = Layout::new(settings);
        LogLines {
            lines: Lines::new(source, settings.reading.longest),
            begins_torn: settings.locks && begins_torn(head, &mut layout),
            layout,
            settings: settings.clone(),
            heading: None,
        }
    }
}

/// Whether the start of the first line is cut off, which shows as a shorter date than the next
/// record's.
fn begins_torn(head: &[u8], layout: &mut Layout) -> bool {
    let text = without_colours(decoded(head));
    let first = text.lines().next().unwrap_or_default();
    let is_object = layout.object(first).is_ok();
    let date_length = |line: &str| {
        let mut fields = layout.fields(line).unwrap_or_default();
        fields.retain(|(name, v)| meaning(name).role == Role::Time && instant(v, None).is_some());
        let lengths = fields.iter().map(|(_, date)| date.as_str()?.find(':'));
        lengths.max()
    };
    let mut lengths = text.lines().map(date_length);
    !is_object && lengths.next().flatten() < lengths.flatten().next()
}

/// The time of a line such as `Mar 02, 2026 12:00:01 PM com.example.Orders run`, or of
/// `12:00:01 info: Shop.Orders[0]`.
fn heading(line: &str) -> Option<&str> {
    if line.ends_with(']')
        && let Some((start, category)) = line.rsplit_once(": ")
        && !category.contains(' ')
    {
        let levels = ["trce", "dbug", "info", "warn", "fail", "crit"];
        return levels.iter().find_map(|level| start.strip_suffix(level));
    }
    if !line.starts_with(char::is_uppercase) {
        return None;
    }
    let [_, class, time] = line.rsplitn(3, ' ').collect::<Vec<_>>()[..] else {
        return None;
    };
    let is_heading = time.ends_with(" AM") || time.ends_with(" PM");
    (is_heading && time.contains(',') && !class.contains(['=', ':', '{'])).then_some(time)
}

/// Whether another event begins after a carriage return within a line. If a space or a quote
/// follows it, it is only the end of a value.
fn has_event_after_return(line: &str, settings: &Settings) -> bool {
    let mut parts = line.split('\r').skip(1);
    parts.any(|part| {
        !part.starts_with([' ', '"']) && (!settings.locks || shows_event(part, settings))
    })
}

const BEFORE_NUL: &str = "the text before the NUL bytes is a torn line, and was skipped";

impl Rows for LogLines {
    fn next(&mut self, warnings: &mut Warnings) -> Result<Option<Row>, Stop> {
        loop {
            let number = self.lines.number + 1;
            let Some(line) = self.lines.next().map_err(|e| Stop::of(e, number))? else {
                return Ok(None);
            };
            // A crash can leave the start of a line, then NUL bytes, and then a later line.
            let mut parts = line
                .bytes
                .rsplit(|byte| *byte == 0)
                .filter(|part| !part.trim_ascii().is_empty());
            let mut text = without_colours(decoded(parts.next().unwrap_or_default()));
            for torn in parts {
                let may_matter = may_begin_event(&decoded(torn), &self.settings);
                warnings.add_unread(number, BEFORE_NUL, may_matter.then_some(Unread::Anywhere));
            }
            if has_event_after_return(&text, &self.settings) {
                return Err(Stop::Read(ReadError::malformed(number, STRAY_RETURN)));
            }

            if !text.is_empty() && std::mem::take(&mut self.begins_torn) {
                let may_matter = shows_event(&text, &self.settings);
                warnings.add_unread(number, BEGINS_TORN, may_matter.then_some(Unread::Anywhere));
                continue;
            } else if let Some(time) = self.heading.take() {
                text = format!("{time} {text}").into();
            } else if text.is_empty() {
                continue;
            } else if let Some(time) = heading(&text) {
                self.heading = Some(time.to_owned());
                continue;
            }
            let is_text = !text.starts_with('{');
            let mut fields = match is_text {
                true => self.layout.fields(&text),
                false => self.layout.object(&text),
            };
            if !self.settings.patterns.is_empty() && is_text {
                let mut all = fields.unwrap_or_default();
                all.push((WHOLE_LINE.into(), Value::Str((*text).into())));
                fields = Ok(all);
            }
            if !line.terminated && (is_text || fields.is_err()) {
                let what = if fields.is_ok() { UNENDED } else { TORN };
                let may_matter = may_begin_event(&text, &self.settings);
                warnings.add_unread(number, what, may_matter.then_some(Unread::AtTheEnd));
            }
            return match fields {
                Ok(fields) => Ok(Some(Row::new(fields, number, is_text))),
                Err(_) if !line.terminated => Ok(None),
                Err(what) => Err(Stop::Read(ReadError::malformed(number, what))),
            };
        }
    }
}
