//! `fencepost list`: lists the built-in scenarios, systems, faults, checks and more.

use std::collections::BTreeMap;
use std::process::ExitCode;

use comfy_table::ColumnConstraint;
use comfy_table::presets::NOTHING;
use fencepost_checker::checks::CHECKS;
use fencepost_checker::{MODELS, ModelEntry, exit};
use fencepost_nemesis::registry::FAULTS;
use fencepost_secrets::out::raw;
use fencepost_suite::Selection;
use fencepost_systems::scenario::{self, Purpose, builtins};
use fencepost_systems::system;
use fencepost_workloads::locks::client::Mistake;
use fencepost_workloads::locks::seeded::MISTAKES;
use fencepost_workloads::stores::STORES;

use super::manual::PAGES;
use super::process::fail;
use crate::batch::table::wrapping;

/// List the built-in scenarios, systems, faults, checks and more
#[derive(clap::Args)]
pub(crate) struct Args {
    /// What to list [default: the kinds, or with --json the entries of all kinds]
    kind: Option<Kind>,
    /// List only the scenarios that use this lock service by default
    #[arg(long)]
    system: Option<String>,
    /// Print JSON instead of text
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Kind {
    Scenarios,
    Systems,
    Faults,
    Workloads,
    Stores,
    Bugs,
    Models,
    Checks,
    Cases,
    Guides,
}

impl Kind {
    fn about(self) -> &'static str {
        match self {
            Kind::Scenarios => "loads with faults, for `fencepost run`",
            Kind::Systems => "lock services, for --system",
            Kind::Faults => "failures that a scenario can inject",
            Kind::Workloads => "what a client does while it holds a lock",
            Kind::Stores => "resources that a lock can protect",
            Kind::Bugs => "known bugs of the built-in clients, for --param bug=NAME",
            Kind::Models => "specifications, for `fencepost check --model`",
            Kind::Checks => "properties that every run is checked for",
            Kind::Cases => "written cases, for `fencepost test --case`",
            Kind::Guides => "pages of the manual",
        }
    }
}

const EXPLAIN: &str =
    "For details of a check, fault, scenario, system or guide: fencepost explain NAME";

const BUG_PARAMETERS: &str = "\
`gap_ms` widens a race, and `twin=true` runs the same method without its bug.
For more about the parameters: fencepost explain lock-clients";

type Rows = Vec<(String, String)>;

const WORKLOADS: [(&str, &str); 5] = [
    (
        "register",
        "under one grant, read a value, work, and write a new one that names the old one",
    ),
    (
        "set",
        "under one grant, read a set, work, and write it back with one more element",
    ),
    ("mixed", "alternate between register and set"),
    (
        "jobs",
        "treat each lock as a job: if the job has no result yet, work and write one",
    ),
    (
        "lock",
        "acquire, hold and release the lock without using a store",
    ),
];

pub(crate) fn main(args: &Args) -> ExitCode {
    let only = args.kind.or(args.system.as_ref().map(|_| Kind::Scenarios));
    if let Some(name) = &args.system {
        if only != Some(Kind::Scenarios) {
            return fail(exit::USAGE, "--system applies only to `list scenarios`");
        }
        let known: Vec<String> = system::all().into_iter().map(|(n, _)| n).collect();
        if !known.contains(name) {
            let known = known.join(", ");
            return fail(
                exit::USAGE,
                format!("unknown system {name:?}; use one of {known}"),
            );
        }
    }
    let groups = scenario_groups(args.system.as_deref());
    let kinds = all_kinds(groups.values().flatten().cloned().collect());
    let chosen = kinds
        .into_iter()
        .filter(|(k, ..)| only.is_none_or(|wanted| wanted == *k));
    if args.json {
        let all = chosen.map(|(_, name, rows)| {
            (
                name.to_owned(),
                serde_json::Map::from_iter(rows.into_iter().map(|(n, a)| (n, a.into()))).into(),
            )
        });
        raw(serde_json::Value::Object(all.collect()));
        return ExitCode::SUCCESS;
    }
    if only.is_none() {
        let count = |(kind, name, rows): (Kind, &str, Rows)| {
            (name.into(), format!("{:>3}  {}", rows.len(), kind.about()))
        };
        print_section("fencepost list KIND", &chosen.map(count).collect());
        println!("{EXPLAIN}");
        return ExitCode::SUCCESS;
    }
    for (kind, title, mut rows) in chosen {
        // The JSON key of a bug also has its old ids, which still select it.
        for (name, _) in &mut rows {
            name.truncate(name.find(" (").unwrap_or(name.len()));
        }
        if kind != Kind::Scenarios {
            print_section(title, &rows);
            continue;
        }
        for (purpose, rows) in &groups {
            print_section(&format!("scenarios: {}", purpose.heading()), rows);
        }
    }
    if let Some(name) = &args.system {
        if groups.is_empty() {
            println!("No built-in scenario uses {name} by default.");
        }
        println!("To run another scenario on it: fencepost run NAME --system {name}");
    }
    match only {
        Some(Kind::Workloads | Kind::Stores | Kind::Models) => {}
        Some(Kind::Bugs) => println!("{BUG_PARAMETERS}"),
        Some(Kind::Cases) => {
            println!("For the request cases and the generated cases: fencepost explain cases")
        }
        _ => println!("{EXPLAIN}"),
    }
    ExitCode::SUCCESS
}

/// The description of each workload, store, bug or model with this name. They have no page of their
/// own.
pub(super) fn describe(name: &str) -> Option<String> {
    let is_named = |entry: &str| entry.split([' ', '[', ':']).next() == name.split(':').next();
    let mut found = Vec::new();
    for (kind, title, rows) in all_kinds(Rows::new()) {
        if matches!(
            kind,
            Kind::Workloads | Kind::Stores | Kind::Bugs | Kind::Models
        ) {
            let rows = rows.into_iter().filter(|(entry, _)| is_named(entry));
            found.extend(rows.map(|(_, about)| format!("{name} (one of the {title}): {about}")));
        }
    }
    (!found.is_empty()).then(|| found.join("\n\n"))
}

fn all_kinds(scenarios: Rows) -> [(Kind, &'static str, Rows); 10] {
    let faults = rows(FAULTS.iter().map(|f| (f.name, f.about)));
    let stores = rows(STORES.iter().map(|s| (s.name, s.about)));
    let checks = rows(CHECKS.iter().map(|c| (c.name, c.about)));
    let title = |page: &'static str| page.lines().next().unwrap_or("").trim_start_matches("# ");
    let guides = rows(PAGES.iter().map(|(name, page)| (*name, title(page))));
    [
        (Kind::Scenarios, "scenarios", scenarios),
        (Kind::Systems, "systems", system::all()),
        (Kind::Faults, "faults", faults),
        (Kind::Workloads, "workloads", rows(WORKLOADS)),
        (Kind::Stores, "stores", stores),
        (Kind::Bugs, "bugs", bugs()),
        (Kind::Models, "models", models()),
        (Kind::Checks, "checks", checks),
        (Kind::Cases, "cases", cases()),
        (Kind::Guides, "guides", guides),
    ]
}

fn print_section(title: &str, rows: &Rows) {
    let mut table = wrapping(NOTHING);
    for (name, about) in rows {
        table.add_row([&format!("  {name}"), about]);
    }
    if let Some(names) = table.column_mut(0) {
        // A name is meant to be copied, so it is never wrapped.
        names.set_constraint(ColumnConstraint::ContentWidth);
    }
    println!("{title}\n{}\n", table.trim_fmt());
}

fn rows<'a>(entries: impl IntoIterator<Item = (&'a str, &'a str)>) -> Rows {
    entries
        .into_iter()
        .map(|(n, a)| (n.to_owned(), a.to_owned()))
        .collect()
}

/// Lists the bugs that `--param bug=…` can inject.
fn bugs() -> Rows {
    let row = |m: &Mistake| {
        let of = m.of.unwrap_or("any lock client");
        let mut about = format!("{of}: {}", m.about);
        if !m.params.is_empty() {
            about += &format!(" (parameters: `{}`)", m.params.join("`, `"));
        }
        (m.to_string(), about)
    };
    MISTAKES.iter().map(row).collect()
}

fn cases() -> Rows {
    let written = Selection::catalog().written.into_iter();
    Rows::from_iter(written.map(|case| (case.name.to_owned(), case.description)))
}

fn models() -> Rows {
    let row = |m: &ModelEntry| {
        let mut about = format!("{}. Operations: {}.", m.about, m.operations.join(", "));
        if !m.members.is_empty() {
            about += &format!(" Fields: {}.", m.members.join(", "));
        }
        (m.name.to_owned(), about)
    };
    MODELS.iter().map(row).collect()
}

/// The built-in scenarios by purpose, optionally only those that use `system` by default.
fn scenario_groups(system: Option<&str>) -> BTreeMap<Purpose, Rows> {
    let mut groups = BTreeMap::<Purpose, Rows>::new();
    // A test verifies that every built-in scenario parses.
    let all = builtins().filter_map(|(name, text)| Some((name, scenario::parse(name, text).ok()?)));
    for (name, s) in all.filter(|(_, s)| system.is_none_or(|name| name == s.system.name())) {
        let group = groups.entry(s.purpose()).or_default();
        group.push((name.to_owned(), s.about));
    }
    groups
}
