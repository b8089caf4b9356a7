//! The pages of the manual that are embedded in the binary, and the lookups in them.

use pulldown_cmark::HeadingLevel;

use super::markdown::{self, Block, Table};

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
    "docs/guides" / "testing-an-application",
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
    "docs/reference" / "app-cases",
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

/// The page or the section with this name.
pub(super) fn guide(name: &str) -> Option<String> {
    if let Some(markdown) = page(name) {
        return Some(markdown.into());
    }

    let (_, parent, heading) = SECTIONS.iter().find(|(section, ..)| *section == name)?;
    let sections = markdown::sections(page(parent)?, HeadingLevel::H2);
    let body = sections.iter().find(|s| s.title == *heading)?.body;
    Some(format!(
        "# {heading}\n\n{body}\n\n`fencepost explain {parent}` prints the whole page."
    ))
}

/// The text under the `###` heading that names this fault. One heading may name several faults.
pub(super) fn fault_section(name: &str) -> Option<&'static str> {
    let sections = markdown::sections(page("faults")?, HeadingLevel::H3);
    let mut sections = sections.into_iter();
    let found = sections.find(|section| section.title.split(", ").any(|fault| fault == name));
    found.map(|section| section.body)
}

/// How this fault is verified and what it requires, from the table of all faults.
pub(super) fn fault_requirements(name: &str) -> Option<String> {
    let code = format!("`{name}`");
    let mut rows = tables(page("faults")?).flat_map(|table| table.rows);
    rows.find_map(|row| match &row[..] {
        [fault, _, verified_by, requires] if *fault == code => Some(format!(
            "Requires: {requires}.\n\nVerified by: {verified_by}."
        )),
        _ => None,
    })
}

/// The meaning of each TOML key with this name, with the page that lists it.
pub(super) fn describe_key(name: &str) -> Option<String> {
    let code = format!("`{name}`");
    let mut found = Vec::new();
    for (page, markdown) in PAGES.iter().filter(|(_, text)| text.contains(&code)) {
        let of_keys = tables(markdown).filter(|table| table.header == ["key", "meaning"]);
        for row in of_keys.flat_map(|table| table.rows) {
            if let [key, meaning] = &row[..]
                && *key == code
            {
                found.push(format!(
                    "{name} (see `fencepost explain {page}`): {meaning}"
                ));
            }
        }
    }
    (!found.is_empty()).then(|| found.join("\n\n"))
}

pub(super) fn tables(markdown: &str) -> impl Iterator<Item = Table> {
    let blocks = markdown::blocks(markdown, link_text);
    blocks.into_iter().filter_map(|block| match block {
        Block::Table(table) => Some(table),
        _ => None,
    })
}

/// Lays out Markdown for the terminal.
pub(super) fn render(markdown: &str) -> String {
    render_blocks(&markdown::blocks(markdown, link_text))
}

pub(super) fn render_blocks(blocks: &[Block]) -> String {
    let width = comfy_table::Table::new().width().unwrap_or(DEFAULT_WIDTH);
    markdown::lay_out(blocks, width.min(2 * DEFAULT_WIDTH))
}

/// A link's label, followed by a URL, the name of an embedded page, or a path in the repository.
fn link_text(label: &str, target: &str) -> String {
    let file = target.rsplit('/').next().unwrap_or(target);
    let embedded = file.split_once(".md").filter(|(n, _)| page(n).is_some());
    let path = target.trim_start_matches("../");
    match embedded {
        _ if target.contains("://") => format!("{label} ({target})"),
        Some((name, _)) if label == file => format!("`fencepost explain {name}`"),
        Some((name, _)) => format!("{label} (`fencepost explain {name}`)"),
        None if target.starts_with('#') || label.contains(path) => label.to_owned(),
        None => format!("{label} ({path})"),
    }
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
    fn a_link_becomes_something_that_a_terminal_user_can_follow() {
        let links = "[a](../guides/ci.md#x), [ci.md](ci.md), [b](#b), [c](https://c.org/ci.md), \
                     [d](../../kits/d.py), [`kits/`](../../kits)";
        assert_eq!(
            markdown::lay_out(&markdown::blocks(links, link_text), 200),
            "a (`fencepost explain ci`), `fencepost explain ci`, b, c (https://c.org/ci.md), \
             d (kits/d.py), `kits/`"
        );
    }
}
