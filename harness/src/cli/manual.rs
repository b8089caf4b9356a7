//! The pages of the manual that are embedded in the binary, and their layout on a terminal.

use comfy_table::presets::UTF8_HORIZONTAL_ONLY;
use comfy_table::{ContentArrangement, Table};
use textwrap::{Options, WordSplitter};

use super::keys;

macro_rules! pages {
    ($($folder:literal / $name:literal,)*) => {
        /// The name and Markdown of each page. Messages cite one as `fencepost explain NAME`.
        pub(super) const PAGES: &[(&str, &str)] = &[
            ("manual", include_str!("../../embedded/docs/README.md")),
            $(($name, include_str!(concat!("../../embedded/", $folder, "/", $name, ".md"))),)*
        ];
    };
}

pages! {
    "docs/guides" / "install",
    "docs/guides" / "concepts",
    "docs/guides" / "running-under-faults",
    "docs/guides" / "testing-a-lock",
    "docs/guides" / "testing-a-store",
    "docs/guides" / "kits",
    "docs/guides" / "testing-a-service",
    "docs/guides" / "adding-a-system",
    "docs/guides" / "docker",
    "docs/guides" / "design-review",
    "docs/guides" / "results",
    "docs/guides" / "ci",
    "docs/guides" / "checking-a-history",
    "docs/guides" / "troubleshooting",
    "docs/reference" / "checks",
    "docs/reference" / "outcomes",
    "docs/reference" / "test",
    "docs/reference" / "scenario",
    "docs/reference" / "history-format",
    "docs/reference" / "worker-protocol",
    "docs/reference" / "limits",
    "docs/reference" / "services",
    "docs/reference" / "measured",
    "topics" / "safety",
    "topics" / "liveness",
    "docs/reference" / "faults",
    "docs/reference" / "situations",
    "docs/reference" / "cases",
    "docs/reference" / "server-cases",
    "docs/reference" / "fields",
    "docs/reference" / "history-input",
    "docs/reference" / "lock-clients",
    "docs/reference" / "protocols",
    "topics" / "gallery",
    "topics" / "track-record",
    "topics" / "raftlock-operation",
    "topics" / "raftlock-api",
}

/// The sections that have a name of their own, each with its page and its second-level heading.
pub(super) const SECTIONS: &[(&str, &str, &str)] = &[
    ("known-findings", "results", "Known findings"),
    ("leader-election", "kits", "Leader election"),
    ("many-machines", "docker", "Several machines"),
    ("promises", "checks", "Promises"),
    ("s3", "lock-clients", "Locks on S3"),
    ("your-own", "docker", "Your own cluster"),
];

/// The width of the text if the output is not a terminal.
pub(super) const DEFAULT_WIDTH: u16 = 100;

pub(super) fn page(name: &str) -> Option<&'static str> {
    let found = PAGES.iter().find(|(page, _)| *page == name);
    found.map(|(_, markdown)| *markdown)
}

/// The page or the section with this name, with its generated tables.
pub(super) fn guide(name: &str) -> Option<String> {
    if let Some(markdown) = page(name) {
        return Some(keys::expand(markdown));
    }

    let (_, parent, heading) = SECTIONS.iter().find(|(section, ..)| *section == name)?;
    let (_, rest) = page(parent)?.split_once(&format!("\n## {heading}\n"))?;
    let body = keys::expand(rest.split("\n## ").next()?);
    Some(format!(
        "# {heading}\n{body}\n`fencepost explain {parent}` prints the whole page."
    ))
}

/// The text under the `###` heading that names this fault. One heading may name several faults.
pub(super) fn fault_section(name: &str) -> Option<&'static str> {
    page("faults")?.split("\n### ").skip(1).find_map(|section| {
        let (heading, body) = section.split_once('\n')?;
        let body = body.split("\n## ").next()?.trim();
        heading.split(", ").any(|n| n == name).then_some(body)
    })
}

/// How this fault is verified and what it requires, from the table of all faults.
pub(super) fn fault_requirements(name: &str) -> Option<String> {
    let start = format!("| `{name}` |");
    let row = page("faults")?.lines().find(|l| l.starts_with(&start))?;
    let [_, _, verified_by, requires] = &cells(row)[..] else {
        return None;
    };
    Some(format!(
        "Requires: {requires}.\n\nVerified by: {verified_by}."
    ))
}

/// Wraps paragraphs and lists, aligns tables, and leaves code as it is so that it can be copied.
pub(super) fn render(markdown: &str) -> String {
    let width = Table::new().width().unwrap_or(DEFAULT_WIDTH);
    render_at(markdown, width.min(2 * DEFAULT_WIDTH))
}

fn render_at(markdown: &str, width: u16) -> String {
    let mut out = Vec::new();
    let mut lines = markdown.lines().peekable();
    while let Some(line) = lines.next() {
        if line.starts_with("```") {
            let code = lines.by_ref().take_while(|l| !l.starts_with("```"));
            out.extend(code.map(|l| format!("    {l}")));
        } else if line.is_empty() || line.starts_with("    ") {
            out.push(line.to_owned());
        } else if line.starts_with("<!--") {
            lines.next_if(|l| l.is_empty());
        } else if line.starts_with('|') {
            let mut table = Table::new();
            table
                .load_style(UTF8_HORIZONTAL_ONLY)
                .set_header(cells(line));
            lines.next_if(|l| l.chars().all(|c| "|-: ".contains(c)) && !l.is_empty());
            while let Some(row) = lines.next_if(|l| l.starts_with('|')) {
                table.add_row(cells(row));
            }
            out.push(fit(table, width));
        } else {
            let mut paragraph = line.to_owned();
            while let Some(next) = lines.next_if(|l| continues_paragraph(l)) {
                paragraph = format!("{paragraph} {}", next.trim());
            }
            let options = Options::new(width.into()).word_splitter(WordSplitter::NoHyphenation);
            out.push(textwrap::fill(&unlink(&paragraph), options));
        }
    }
    out.join("\n")
}

fn fit(mut table: Table, width: u16) -> String {
    table.set_content_arrangement(ContentArrangement::Dynamic);
    table.set_width(width).trim_fmt()
}

fn continues_paragraph(line: &str) -> bool {
    let numbered = line.split_once(". ");
    let numbered = numbered.is_some_and(|(n, _)| n.parse::<u8>().is_ok());
    let starts_block = ["- ", "|", "```"].iter().any(|s| line.starts_with(s));
    !(line.is_empty() || numbered || starts_block)
}

fn cells(row: &str) -> Vec<String> {
    // An escaped bar is part of its cell.
    let row = row.trim().replace("\\|", "\0");
    let cells = row.trim_matches('|').split('|');
    cells.map(|c| unlink(c.trim()).replace('\0', "|")).collect()
}

/// Replaces each link with its text. A URL, the name of an embedded page, or a path in the
/// repository follows the text.
fn unlink(text: &str) -> String {
    let (mut out, mut rest) = (String::new(), text);
    while let Some((before, after)) = rest.split_once("](")
        && let Some((plain, label)) = before.rsplit_once('[')
        && let Some((target, tail)) = after.split_once(')')
    {
        let file = target.rsplit('/').next().unwrap_or(target);
        let embedded = file.split_once(".md").filter(|(n, _)| page(n).is_some());
        let path = target.trim_start_matches("../");
        out += plain;
        out += &match embedded {
            _ if target.contains("://") => format!("{label} ({target})"),
            Some((name, _)) if label == file => format!("`fencepost explain {name}`"),
            Some((name, _)) => format!("{label} (`fencepost explain {name}`)"),
            None if target.starts_with('#') || label.contains(path) => label.to_owned(),
            None => format!("{label} ({path})"),
        };
        rest = tail;
    }
    out + rest
}

#[cfg(test)]
mod tests {
    use fencepost_nemesis::registry::FAULTS;

    use super::*;

    #[test]
    fn every_fault_has_a_section_and_a_row_in_the_manual() {
        for fault in FAULTS {
            assert!(fault_section(fault.name).is_some(), "{}", fault.name);
            assert!(fault_requirements(fault.name).is_some(), "{}", fault.name);
        }
    }

    #[test]
    fn prose_is_wrapped_and_code_is_not() {
        let markdown =
            "one two\nthree four five\n\n- a\n  b\n- c\n\n```sh\na long command to copy\n```";
        assert_eq!(
            render_at(markdown, 15),
            "one two three\nfour five\n\n- a b\n- c\n\n    a long command to copy"
        );
    }

    #[test]
    fn a_link_becomes_something_that_a_terminal_user_can_follow() {
        assert_eq!(
            unlink("[a](../guides/ci.md#x), [ci.md](ci.md), [b](#b), [c](https://c.org/ci.md)"),
            "a (`fencepost explain ci`), `fencepost explain ci`, b, c (https://c.org/ci.md)"
        );
        assert_eq!(
            unlink("[d](../../kits/d.py), [`kits/`](../../kits)"),
            "d (kits/d.py), `kits/`"
        );
    }

    #[test]
    fn the_rule_under_a_header_is_not_a_row() {
        for rule in ["|---|---|", "| --- | --- |", "|:--|--:|"] {
            let table = render_at(&format!("| a | b |\n{rule}\n| 1 | 2 |"), 40);
            assert!(table.contains('1') && !table.contains("--"), "{table}");
        }
    }
}
