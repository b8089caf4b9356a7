//! Reads the manual's Markdown, and lays it out for a terminal. Headings, code spans and emphasis
//! keep their marks, because the output has no styles.

use std::mem::take;

use comfy_table::ContentArrangement;
use comfy_table::presets::UTF8_HORIZONTAL_ONLY;
use pulldown_cmark::{Event, HeadingLevel, Options, Parser, Tag, TagEnd};
use textwrap::WordSplitter;

pub(super) enum Block {
    /// A paragraph or a heading.
    Paragraph(String),
    /// An item of a list that has no blank lines, with its bullet or number.
    Item(String),
    Code(String),
    Table(Table),
}

pub(super) struct Table {
    pub header: Vec<String>,
    pub rows: Vec<Vec<String>>,
}

/// A heading, and the Markdown up to the next heading of the same or a higher level.
pub(super) struct Section<'a> {
    pub title: &'a str,
    pub body: &'a str,
}

/// Gives the text that replaces a link.
pub(super) type LinkText = fn(label: &str, target: &str) -> String;

/// The sections whose headings have this level.
pub(super) fn sections(markdown: &str, level: HeadingLevel) -> Vec<Section<'_>> {
    let mut sections = Vec::new();
    let mut end = markdown.len();

    let events = Vec::from_iter(Parser::new(markdown).into_offset_iter());
    for (event, range) in events.into_iter().rev() {
        let Event::Start(Tag::Heading { level: found, .. }) = event else {
            continue;
        };
        if found == level {
            sections.push(Section {
                title: markdown[range.clone()].trim_start_matches('#').trim(),
                body: markdown[range.end..end].trim_matches('\n'),
            });
        }
        if found <= level {
            end = range.start;
        }
    }

    sections.reverse();
    sections
}

/// The blocks of a text, without its HTML comments.
pub(super) fn blocks(markdown: &str, link_text: LinkText) -> Vec<Block> {
    let mut reader = Reader::default();
    for (event, range) in Parser::new_ext(markdown, Options::ENABLE_TABLES).into_offset_iter() {
        let source = &markdown[range];
        match event {
            Event::Start(tag) => reader.start(tag, source),
            Event::End(tag) => reader.end(tag, source, link_text),
            Event::Text(text) | Event::Html(text) | Event::InlineHtml(text) => {
                reader.text.push_str(&text);
            }
            Event::Code(code) => reader.text.push_str(&format!("`{code}`")),
            Event::SoftBreak => reader.text.push(' '),
            Event::HardBreak => reader.text.push('\n'),
            Event::Rule => reader.blocks.push(Block::Paragraph(source.trim().into())),
            // The other events belong to extensions that are not enabled.
            _ => {}
        }
    }
    reader.blocks
}

/// Collects the parser's events into blocks.
#[derive(Default)]
struct Reader {
    blocks: Vec<Block>,
    /// The text of the current block or cell.
    text: String,
    links: Vec<OpenLink>,
    /// The next number of each open list, or `None` for a list with bullets.
    lists: Vec<Option<u64>>,
    cells: Vec<String>,
    header: Vec<String>,
    rows: Vec<Vec<String>>,
}

struct OpenLink {
    /// Where the label starts in [`Reader::text`].
    start: usize,
    target: String,
}

impl Reader {
    fn start(&mut self, tag: Tag<'_>, source: &str) {
        match tag {
            Tag::Heading { level, .. } => self.text = "#".repeat(level as usize) + " ",
            Tag::BlockQuote(_) => self.text.push_str("> "),
            Tag::CodeBlock(_) | Tag::HtmlBlock | Tag::Table(_) => self.end_item(),
            Tag::List(first_number) => {
                self.end_item();
                self.lists.push(first_number);
            }
            Tag::Item => self.start_item(),
            Tag::Emphasis => self.text.extend(source.chars().take(1)),
            Tag::Strong => self.text.extend(source.chars().take(2)),
            Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. } => self.links.push(OpenLink {
                start: self.text.len(),
                target: dest_url.into_string(),
            }),
            _ => {}
        }
    }

    fn end(&mut self, tag: TagEnd, source: &str, link_text: LinkText) {
        match tag {
            TagEnd::HtmlBlock if source.trim_start().starts_with("<!--") => self.text.clear(),
            TagEnd::Paragraph | TagEnd::Heading(_) | TagEnd::HtmlBlock => {
                let text = take(&mut self.text);
                self.blocks.push(Block::Paragraph(text.trim_end().into()));
            }
            TagEnd::CodeBlock => self.blocks.push(Block::Code(take(&mut self.text))),
            TagEnd::List(_) => {
                self.lists.pop();
            }
            TagEnd::Item => self.end_item(),
            TagEnd::TableCell => self.cells.push(take(&mut self.text)),
            TagEnd::TableHead => self.header = take(&mut self.cells),
            TagEnd::TableRow => self.rows.push(take(&mut self.cells)),
            TagEnd::Table => self.blocks.push(Block::Table(Table {
                header: take(&mut self.header),
                rows: take(&mut self.rows),
            })),
            TagEnd::Emphasis => self.text.extend(source.chars().take(1)),
            TagEnd::Strong => self.text.extend(source.chars().take(2)),
            TagEnd::Link | TagEnd::Image => {
                if let Some(link) = self.links.pop() {
                    let label = self.text.split_off(link.start);
                    self.text.push_str(&link_text(&label, &link.target));
                }
            }
            _ => {}
        }
    }

    fn start_item(&mut self) {
        self.text = "  ".repeat(self.lists.len().saturating_sub(1));
        if let Some(Some(number)) = self.lists.last_mut() {
            self.text.push_str(&format!("{number}. "));
            *number += 1;
        } else {
            self.text.push_str("- ");
        }
    }

    /// Ends the text of an item that no paragraph encloses.
    fn end_item(&mut self) {
        if !self.text.is_empty() {
            self.blocks.push(Block::Item(take(&mut self.text)));
        }
    }
}

/// Wraps paragraphs and lists, aligns tables, and leaves code as it is so that it can be copied.
pub(super) fn lay_out(blocks: &[Block], width: u16) -> String {
    let wrapping = textwrap::Options::new(width.into()).word_splitter(WordSplitter::NoHyphenation);
    let mut out = String::new();
    let mut follows_item = false;

    for block in blocks {
        let is_item = matches!(block, Block::Item(_));
        if !out.is_empty() {
            out += if is_item && follows_item {
                "\n"
            } else {
                "\n\n"
            };
        }
        follows_item = is_item;

        out += &match block {
            Block::Paragraph(text) | Block::Item(text) => textwrap::fill(text, &wrapping),
            Block::Code(code) => textwrap::indent(code.trim_end(), "    "),
            Block::Table(table) => align(table, width),
        };
    }
    out
}

fn align(table: &Table, width: u16) -> String {
    let mut aligned = comfy_table::Table::new();
    aligned
        .load_style(UTF8_HORIZONTAL_ONLY)
        .set_header(table.header.clone());
    for row in &table.rows {
        aligned.add_row(row.clone());
    }
    aligned.set_content_arrangement(ContentArrangement::Dynamic);
    aligned.set_width(width).trim_fmt()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn render(markdown: &str, width: u16) -> String {
        lay_out(&blocks(markdown, |label, _| label.into()), width)
    }

    #[test]
    fn prose_is_wrapped_and_code_is_not() {
        let markdown =
            "one two\nthree four five\n\n- a\n  b\n- c\n\n```sh\na long command to copy\n```";
        assert_eq!(
            render(markdown, 15),
            "one two three\nfour five\n\n- a b\n- c\n\n    a long command to copy"
        );
    }

    #[test]
    fn marks_and_nested_lists_are_kept() {
        let markdown = "## *A* `b[0](c)`\n\n1. **d**\n   - e\n2. f <g>";
        assert_eq!(
            render(markdown, 40),
            "## *A* `b[0](c)`\n\n1. **d**\n  - e\n2. f <g>"
        );
    }

    #[test]
    fn comments_are_hidden() {
        assert_eq!(render("a\n\n<!-- b\nc -->\n\nd", 40), "a\n\nd");
    }

    #[test]
    fn the_rule_under_a_header_is_not_a_row() {
        for rule in ["|---|---|", "| --- | --- |", "|:--|--:|"] {
            let table = render(&format!("| a | b |\n{rule}\n| `1\\|2` | 3 |"), 40);
            assert!(table.contains("`1|2`") && !table.contains("--"), "{table}");
        }
    }

    #[test]
    fn a_section_ends_at_the_next_heading() {
        let markdown = "## a\n\n```\n## code\n```\n### b\nc\n# d\n## e\n\nf\n";
        let found = sections(markdown, HeadingLevel::H2);
        let found = Vec::from_iter(found.iter().map(|section| (section.title, section.body)));
        assert_eq!(found, [("a", "```\n## code\n```\n### b\nc"), ("e", "f")]);
    }
}
