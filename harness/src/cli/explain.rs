//! `fencepost explain`: describes a check, fault, scenario or system, or prints a manual page.

use std::collections::BTreeMap;
use std::process::ExitCode;

use clap::ValueEnum;
use fencepost_checker::checks::{USABLE, meaning, result_names};
use fencepost_checker::exit;
use fencepost_checker::verdict::Symptom;
use fencepost_findings::app::{AppFailure, Cause, Harm};
use fencepost_nemesis::registry::FAULTS;
use fencepost_reports::suite::{CLIENT_CRASH, Failure, STALE_RESPONSE, STRAY_REQUESTS};
use fencepost_systems::refusal::nearest;
use fencepost_systems::{scenario, system};

use super::list;
use super::manual::{self, render};
use super::markdown::{Block, Table};
use super::process::fail;

/// Describe a check, fault, scenario or system, or print a guide
///
/// A scenario is printed as its TOML file, so you can start your own from it:
///
/// fencepost explain kleppmann-pause > my.toml
#[derive(clap::Args)]
pub(crate) struct Args {
    /// A name from `fencepost list KIND`, a case of `fencepost test`, or a key of a TOML file
    name: String,
    /// What the name refers to, if it has several meanings [default: print all of them]
    #[arg(long)]
    kind: Option<Kind>,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Kind {
    Check,
    Fault,
    Scenario,
    System,
    Guide,
}

impl Kind {
    fn word(self) -> &'static str {
        match self {
            Kind::Check => "check",
            Kind::Fault => "fault",
            Kind::Scenario => "scenario",
            Kind::System => "system",
            Kind::Guide => "guide",
        }
    }

    fn names(self) -> Vec<String> {
        match self {
            Kind::Check => result_names().map(Into::into).collect(),
            Kind::Fault => FAULTS.iter().map(|f| f.name.into()).collect(),
            Kind::Scenario => scenario::builtins().map(|(n, _)| n.into()).collect(),
            Kind::System => system::all().into_iter().map(|(n, _)| n).collect(),
            Kind::Guide => {
                let pages = manual::PAGES.iter().map(|(name, _)| *name);
                let sections = manual::SECTIONS.iter().map(|(name, ..)| *name);
                pages.chain(sections).map(Into::into).collect()
            }
        }
    }

    fn describe(self, name: &str) -> Option<String> {
        match self {
            Kind::Check => describe_check(name),
            Kind::Fault => describe_fault(name),
            Kind::Scenario => scenario::builtin(name).map(|file| {
                format!("# Scenario {name}. To run it: fencepost run {name}\n\n{file}")
            }),
            Kind::System => describe_system(name),
            Kind::Guide => manual::guide(name).map(|markdown| render(&markdown)),
        }
    }
}

pub(crate) fn main(args: &Args) -> ExitCode {
    let name = &args.name;
    let kinds = match &args.kind {
        Some(kind) => std::slice::from_ref(kind),
        None => Kind::value_variants(),
    };
    let describe = |kind: &Kind| Some((kind.word(), kind.describe(name)?.trim_end().to_owned()));
    let (words, texts): (Vec<_>, Vec<_>) = kinds.iter().filter_map(describe).unzip();
    if texts.is_empty() {
        let text = describe_symptom(name)
            .or_else(|| describe_app_case(name))
            .or_else(|| describe_case(name))
            .or_else(|| list::describe(name).map(|text| render(&text)))
            .or_else(|| manual::describe_key(name).map(|text| render(&text)));
        if let Some(text) = text.filter(|_| args.kind.is_none()) {
            println!("{text}");
            return ExitCode::SUCCESS;
        }
        return fail(exit::USAGE, unknown_name(name, kinds));
    }
    println!("{}", texts.join("\n\n"));
    if words.len() > 1 {
        let words = words.join(" and a ");
        eprintln!("\nnote: `{name}` is a {words}; --kind prints only one of them");
    }
    ExitCode::SUCCESS
}

/// Describes a check. A class such as `double-holder.limit` gets the description of its check.
fn describe_check(name: &str) -> Option<String> {
    let check = result_names().find(|n| *n == name)?.split('.').next()?;
    Some(render(&format!("# Check {check}\n\n{}", meaning(check)?)))
}

fn describe_fault(name: &str) -> Option<String> {
    let about = FAULTS.iter().find(|f| f.name == name)?.about;
    let (needs, details) = (
        manual::fault_requirements(name)?,
        manual::fault_section(name)?,
    );
    Some(render(&format!(
        "# Fault {name}: {about}\n\n{needs}\n\n{details}\n\n\
         `fencepost explain scenario` describes targets and the rules for all faults."
    )))
}

fn describe_system(name: &str) -> Option<String> {
    if name == "none" {
        return Some("`--system none` starts no server. Use it for a lock such as `flock`.".into());
    }
    let (_, about) = system::all().into_iter().find(|(n, _)| n == name)?;
    Some(render(&format!(
        "# System {name}: {about}\n\nTo see its scenarios, its servers and its client's parameters:\n\n\
         ```\nfencepost list scenarios --system {name}\n\
         fencepost run healthy --system {name} --plan\n\
         fencepost explain lock-clients\n```"
    )))
}

/// Describes a symptom from a file of known findings, such as `two-holders`. It lists the headlines
/// that a test prints for the symptom, each with the checks that detect it.
fn describe_symptom(name: &str) -> Option<String> {
    let failure_of = |check: &str| Failure::new(check, "", String::new(), 0);
    // These checks are not the checker's, so only their symptoms describe them.
    let own_checks = [CLIENT_CRASH, STALE_RESPONSE, STRAY_REQUESTS];
    let own = own_checks.contains(&name).then(|| failure_of(name));
    let name = own.as_ref().map_or(name, |failure| failure.kind().name());
    if !fencepost_findings::Kind::symptom_names().contains(&name) {
        return None;
    }
    let checks = result_names().chain(own_checks);
    let mut failures: Vec<Failure> = checks.map(failure_of).collect();
    for symptom in Symptom::ALL {
        let mut failure = failure_of(USABLE);
        failure.symptom = Some(*symptom);
        failures.push(failure);
    }
    failures.extend(Harm::ALL.iter().copied().map(failure_of_app));

    let mut checks_by_headline: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for failure in failures.iter().filter(|f| f.kind().name() == name) {
        let checks = checks_by_headline.entry(failure.headline()).or_default();
        checks.push(format!("`{}`", failure.check));
    }
    let mut text = format!("# Symptom {name}\n\n");
    for (headline, checks) in checks_by_headline {
        text += &format!("{headline} Detected by {}.\n\n", checks.join(", "));
    }
    text += "A file of known findings uses this name as its `symptom`. To read the rule of a check, \
             pass its name to `fencepost explain`.";
    Some(render(&text))
}

/// A failure with this harm, which names the command that detects it in place of a check.
fn failure_of_app(harm: Harm) -> Failure {
    let mut failure = Failure::new("fencepost test --app", "", String::new(), 0);
    failure.app = Some(Box::new(AppFailure {
        harm,
        cause: Cause::Race,
        extra: Vec::new(),
        missing: Vec::new(),
        output: Vec::new(),
        marks: Vec::new(),
    }));
    failure
}

/// The manual's rows for the kind of an application's case, such as the `race` of `race/3`.
fn describe_app_case(name: &str) -> Option<String> {
    let (kind, _) = name.split_once('/')?;
    let start = format!("`{kind}/");

    let mut table = manual::tables(manual::page("app-cases")?).next()?;
    (table.rows).retain(|row| row.first().is_some_and(|cell| cell.starts_with(&start)));
    if table.rows.is_empty() {
        return None;
    }

    let more = "`fencepost explain app-cases` describes all cases of an application.";
    let blocks = [Block::Table(table), Block::Paragraph(more.into())];
    Some(manual::render_blocks(&blocks))
}

/// The manual's table row for each part of a case's name, such as `release/2/interleave`, or for a
/// word of a test's results, such as `not-reached`.
fn describe_case(name: &str) -> Option<String> {
    let pages = ["cases", "server-cases", "test", "history-format", "fields"];
    let pages = pages.into_iter().filter_map(manual::page);
    let tables = Vec::from_iter(pages.flat_map(manual::tables));

    let is_request = |part: &&str| *part == "N" || part.parse::<u32>().is_ok();
    let mut blocks = Vec::new();
    for part in name.split('/').filter(|part| !is_request(part)) {
        let row = tables.iter().find_map(|table| row_of_part(table, part))?;
        blocks.push(Block::Table(row));
    }
    if blocks.is_empty() {
        return None;
    }

    let more = "`fencepost explain cases` describes all cases, and `fencepost explain test` their results.";
    blocks.push(Block::Paragraph(more.into()));
    Some(manual::render_blocks(&blocks))
}

/// The table with only the row that describes this part of a case's name, if it has one.
fn row_of_part(table: &Table, part: &str) -> Option<Table> {
    // The rows of the quorum cases and of the cases of a store give whole names.
    let names = [
        format!("`{part}`"),
        format!("/{part}`"),
        format!("store/{part}/"),
    ];
    let has_name = |cell: &String| names.iter().any(|name| cell.contains(name));
    let row = (table.rows.iter()).find(|row| row.first().is_some_and(has_name))?;
    Some(Table {
        header: table.header.clone(),
        rows: vec![row.clone()],
    })
}

/// The error for an unknown name. It suggests a close spelling and the names that contain it.
fn unknown_name(name: &str, kinds: &[Kind]) -> String {
    let names: Vec<String> = kinds.iter().flat_map(|kind| kind.names()).collect();
    let names = names.iter().map(String::as_str);
    let lower = name.to_lowercase();
    let mut similar = Vec::from_iter(nearest(&lower, names.clone()));
    for candidate in names.filter(|n| lower.len() > 2 && n.contains(&lower)) {
        if similar.len() < 5 && !similar.contains(&candidate) {
            similar.push(candidate);
        }
    }
    let (what, list) = match kinds {
        [kind] => (kind.word(), format!("fencepost list {}s", kind.word())),
        _ => ("name", "fencepost list".to_owned()),
    };
    if similar.is_empty() {
        return format!("unknown {what} `{name}`; see `{list}`");
    }
    let similar = similar.join("` or `");
    format!("unknown {what} `{name}`; did you mean `{similar}`?")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_listed_name_has_a_description() {
        for kind in Kind::value_variants() {
            for name in kind.names() {
                assert!(kind.describe(&name).is_some(), "{} {name}", kind.word());
            }
        }
    }
}
