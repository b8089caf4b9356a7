//! Writes every Markdown file: the summaries of runs, tests and batches, a review and the
//! self-test. All text is escaped here, so a view passes it on as it is.

use fencepost_history::{hostile, printable};

use super::code::{Span, spans};

const FOLD: &str = "<details>";
const END_OF_FOLD: &str = "</details>";

/// A document that grows block by block.
#[derive(Clone, Debug, Default)]
pub struct Markdown(String);

/// Escaped text within one line. Fencepost's own commands and settings in backticks become code.
#[derive(Clone, Debug, Default)]
pub struct Inline(String);

impl<T: AsRef<str>> From<T> for Inline {
    fn from(text: T) -> Inline {
        // Markdown has no escapes within code, where a `|` would still end the cell of a table.
        let is_plain = |c: char| c.is_ascii_alphanumeric() || " _-./=:,\"".contains(c);
        let parts = spans(text.as_ref()).into_iter().map(|span| match span {
            Span::Code(code) if code.chars().all(is_plain) => format!("`{code}`"),
            Span::Code(code) => escape(&format!("`{code}`")),
            Span::Text(text) => escape(text),
        });
        Inline(parts.collect())
    }
}

impl Inline {
    pub fn bold(text: &str) -> Inline {
        Inline(format!("**{}**", escape(text)))
    }

    /// `href` must be percent-encoded.
    pub(crate) fn link(text: &str, href: &str) -> Inline {
        Inline(format!("[{}]({href})", escape(text)))
    }

    #[must_use]
    pub fn and(self, more: impl Into<Inline>) -> Inline {
        Inline(self.0 + &more.into().0)
    }

    /// Continues on a new line, which also works in the cell of a table.
    #[must_use]
    pub(crate) fn above(self, more: impl Into<Inline>) -> Inline {
        Inline(self.0 + "<br>").and(more)
    }
}

impl Markdown {
    pub fn heading(&mut self, level: usize, text: impl Into<Inline>) {
        self.block([format!("{} {}", "#".repeat(level), text.into().0)]);
    }

    /// Adds a paragraph, unless the text is empty.
    pub fn paragraph(&mut self, text: impl Into<Inline>) {
        self.block(Some(text.into().0).filter(|text| !text.is_empty()));
    }

    pub(crate) fn quote(&mut self, text: impl Into<Inline>) {
        self.block([format!("> {}", text.into().0)]);
    }

    pub fn list(&mut self, items: impl IntoIterator<Item: Into<Inline>>) {
        self.block(items.into_iter().map(|item| format!("- {}", item.into().0)));
    }

    /// Adds a list below a heading, unless the list is empty.
    pub fn section(&mut self, level: usize, title: &str, items: Vec<impl Into<Inline>>) {
        if !items.is_empty() {
            self.heading(level, title);
            self.list(items);
        }
    }

    /// Adds an indented code block. Unlike a fenced block, no text can end it.
    pub fn code(&mut self, lines: impl IntoIterator<Item: AsRef<str>>) {
        let lines = lines.into_iter().map(|line| {
            let line = printable(line.as_ref()).replace('\n', "\\n");
            format!("    {line}")
        });
        self.block(lines);
    }

    /// Adds a table, unless it has no rows.
    pub fn table(&mut self, header: &[&str], rows: impl IntoIterator<Item = Vec<Inline>>) {
        let mut rows = rows.into_iter().peekable();
        if rows.peek().is_none() {
            return;
        }

        let rule = format!("|{}", "---|".repeat(header.len()));
        let header = table_line(header.iter().map(Inline::from).collect());
        self.block([header, rule].into_iter().chain(rows.map(table_line)));
    }

    /// Adds another document that is hidden until the reader opens it, unless it is empty.
    pub fn fold(&mut self, label: &'static str, hidden: Markdown) {
        if !hidden.0.is_empty() {
            self.block([format!("{FOLD}<summary>{label}</summary>")]);
            self.block(hidden.0.lines().map(String::from));
            self.block([END_OF_FOLD.into()]);
        }
    }

    /// Adds a file that this module has written, with each heading two levels lower.
    pub fn nest(&mut self, file: &str) {
        let lines = file.trim_end().lines().map(|line| {
            let deeper = if line.starts_with('#') { "##" } else { "" };
            format!("{deeper}{line}")
        });
        self.block(lines);
    }

    /// Adds another document. If that has more than `limit` bytes, it is cut at the end of a line,
    /// and `note` follows.
    pub fn append_within(&mut self, part: &Markdown, limit: usize, note: &str) {
        if part.0.len() <= limit {
            return self.block(part.0.lines().map(String::from));
        }

        let room = &part.0[..part.0.floor_char_boundary(limit)];
        let whole_lines = room.rsplit_once('\n').unwrap_or_default().0;
        self.block(whole_lines.trim_end().lines().map(String::from));
        self.paragraph(note);

        let count = |tag: &str| {
            whole_lines
                .lines()
                .filter(|line| line.starts_with(tag))
                .count()
        };
        for _ in count(END_OF_FOLD)..count(FOLD) {
            self.block([END_OF_FOLD.into()]);
        }
    }

    pub fn into_text(self) -> String {
        self.0
    }

    /// Adds lines, after an empty one.
    fn block(&mut self, lines: impl IntoIterator<Item = String>) {
        let mut lines = lines.into_iter().peekable();
        if lines.peek().is_some() && !self.0.is_empty() {
            self.0.push('\n');
        }
        self.0.extend(lines.map(|line| line + "\n"));
    }
}

fn table_line(cells: Vec<Inline>) -> String {
    let cells = Vec::from_iter(cells.into_iter().map(|cell| cell.0));
    format!("| {} |", cells.join(" | "))
}

/// `text` on one line, with everything escaped that Markdown or HTML would act on.
fn escape(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '|' | '`' | '*' | '_' | '[' | ']' | '\\' | '#' | '~' => out.extend(['\\', c]),
            '\n' => out.push(' '),
            c if hostile(c) => out.extend(c.escape_unicode()),
            c => out.push(c),
        }
    }
    out
}

/// The headline of the `summary.md` of a run or a test, as plain text.
pub fn headline_of(summary: &str) -> Option<String> {
    let line = summary.lines().next()?.strip_prefix("## ")?;
    let mut out = String::with_capacity(line.len());
    let mut chars = line.chars();
    while let Some(c) = chars.next() {
        match c {
            '\\' => out.extend(chars.next()),
            c => out.push(c),
        }
    }

    let text = out.replace("&lt;", "<").replace("&gt;", ">");
    Some(text.replace("&amp;", "&"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_headline_reads_back() {
        let text = r"a <b> & *c* [d] \e &lt; #1 `f`";
        let mut document = Markdown::default();
        document.heading(2, text);

        assert_eq!(headline_of(&document.into_text()).as_deref(), Some(text));
        assert_eq!(headline_of("no heading"), None);
    }

    #[test]
    fn cut_closes_its_fold() {
        let (mut hidden, mut part, mut document) = <(Markdown, Markdown, Markdown)>::default();
        hidden.list(["line"; 100]);
        part.fold("More", hidden);

        document.append_within(&part, 100, "cut");

        assert!(document.into_text().ends_with("cut\n\n</details>\n"));
    }

    #[test]
    fn markup_stays_text() {
        let escaped = Inline::from("a|b\n<img> [x](y) `<b>`").0;
        assert_eq!(escaped, r"a\|b &lt;img&gt; \[x\](y) \`&lt;b&gt;\`");
    }

    #[test]
    fn a_command_in_backticks_is_code() {
        let text = "Run `fencepost accept`, or promise `ends_with_connection`.";
        assert_eq!(Inline::from(text).0, text);
        assert_eq!(Inline::from("one ` alone").0, r"one \` alone");
        assert_eq!(Inline::from("lock `orders`").0, r"lock \`orders\`");
    }
}
