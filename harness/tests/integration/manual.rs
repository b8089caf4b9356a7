//! Tests the Markdown pages as a whole: their links, their commands and their length. `tutorial.rs`
//! and `ci.rs` run the commands of single guides, and compare the results.

use std::fs;
use std::path::{Path, PathBuf};

use crate::common::*;

/// The pages in the repository's top folder, and in the other folders that have documentation.
fn pages() -> Vec<PathBuf> {
    let folders = ". docs docs/guides docs/reference checker examples \
                   raftlock raftlock/docs workloads/gallery workloads/track_record";
    let folders = folders.split_whitespace().map(repo);
    let files = folders.flat_map(|folder| fs::read_dir(folder).unwrap());
    let paths = files.map(|file| file.unwrap().path());
    paths
        .filter(|path| path.extension().is_some_and(|e| e == "md") && !path.is_symlink())
        .collect()
}

/// The text of a page without its fenced code blocks.
fn prose(page: &Path) -> String {
    let text = fs::read_to_string(page).unwrap();
    text.split("```").step_by(2).collect()
}

fn has_anchor(page: &Path, anchor: &str) -> bool {
    let text = prose(page).to_lowercase();
    let mut headings = text.lines().filter(|line| line.starts_with('#'));
    headings.any(|heading| {
        let mut slug = heading.trim_start_matches(['#', ' ']).replace(' ', "-");
        slug.retain(|c| c.is_alphanumeric() || "-_".contains(c));
        slug == anchor
    })
}

#[test]
fn every_link_has_a_target() {
    for page in pages() {
        for rest in prose(&page).split("](").skip(1) {
            let (link, _) = rest.split_once(')').unwrap();
            if link.contains("://") {
                continue;
            }

            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = match file {
                "" => page.clone(),
                file => page.with_file_name(file),
            };
            let exists = target.exists() && (anchor.is_empty() || has_anchor(&target, anchor));
            assert!(exists, "{}: {link}", page.display());
        }
    }
}

/// Most commands need servers or minutes, so this only asks the parser whether it knows their
/// subcommands and options.
#[test]
fn every_command_is_accepted() {
    let dir = tempfile::tempdir().unwrap();
    let mut count = 0;
    for page in pages() {
        let text = fs::read_to_string(&page).unwrap();
        let lines = text.lines().map(str::trim);
        for line in lines.filter_map(|line| line.strip_prefix("fencepost ")) {
            let words = line.split_whitespace();
            let mut words = words.take_while(|word| !["--", "#", "&&", "||"].contains(word));
            let subcommand = words.next().unwrap();
            let help = fencepost(dir.path(), &format!("{subcommand} --help"));
            assert_eq!(code(&help), 0, "{}: {line}", page.display());

            // The options of a quoted command belong to another program.
            let own = words.take_while(|word| !word.starts_with(['\'', '"']));
            let help = stdout(&help);
            for option in own.filter(|word| word.starts_with("--")) {
                let is_known = help.split_whitespace().any(|word| word == option);
                assert!(is_known, "{}: {option} in {line}", page.display());
            }
            count += 1;
        }
    }
    assert!(count > 50, "{count} commands");
}

#[test]
fn gating_a_lock_and_a_store_is_a_short_read() {
    let guides = ["install", "testing-a-lock", "testing-a-store", "ci"];
    let guides = guides.map(|name| format!("docs/guides/{name}.md"));
    let mut words = 0;
    for page in guides.iter().map(String::as_str).chain(["README.md"]) {
        let text = fs::read_to_string(repo(page)).unwrap();
        // A reader looks a key up in a generated table, and does not read the table through.
        let read = text
            .split("<!-- ")
            .filter(|part| !part.starts_with("keys: "));
        words += read.flat_map(str::split_whitespace).count();
    }
    assert!(words <= 6_000, "{words} words");
}
