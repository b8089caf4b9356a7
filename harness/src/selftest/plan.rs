//! Selects cases from the manifest, and turns them into the runs of a batch: for each seed, one
//! with the bug and one with the correct version. Cases with the same correct version share its
//! run.

use std::path::{Path, PathBuf};

use fencepost_suite::NO_SYSTEM;
use fencepost_systems::host::HostKind;
use fencepost_systems::scenario::{self, Scenario};
use fencepost_systems::system::{Params, Which, requirements};
use glob::Pattern;

use super::command::CommandLine;
use super::error::SelftestError;
use super::files::FOLDERS;
use super::manifest::{Case, Entry, Manifest, Part};
use super::needs::{Needs, package_folder};
use crate::batch::{self, Planned};

/// A placeholder for one of the next two system files. The second is a Python server that imitates
/// Redis.
const SERVER: &str = "{redis}";
const REAL_SERVER: &str = "controls/redis-server.toml";
const STAND_IN: &str = "controls/store.toml";

/// The value of `--part` that selects every part.
const ALL_PARTS: &str = "all";

/// One case in one of its parts.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Selected<'a> {
    pub part: &'a Part,
    pub entry: &'a Entry,
    pub case: &'a Case,
}

impl Selected<'_> {
    pub(super) fn may_miss(&self) -> bool {
        self.part.may_miss || self.case.may_miss
    }

    fn matches(&self, pattern: &Pattern) -> bool {
        let names = [&self.entry.name, &self.case.lock].into_iter();
        names
            .chain(&self.entry.ids)
            .any(|name| pattern.matches(name))
    }
}

/// The cases of these parts that match one of the patterns in `only`, or all if there is none.
///
/// # Errors
/// If a part is unknown, or a pattern matches no case of these parts.
pub(crate) fn select<'a>(
    manifest: &'a Manifest,
    parts: &[String],
    only: &[String],
) -> Result<Vec<Selected<'a>>, SelftestError> {
    let known = Vec::from_iter(manifest.parts.iter().map(|part| part.name.as_str()));
    let mut names = parts.iter().map(String::as_str);
    if let Some(name) = names.find(|name| *name != ALL_PARTS && !known.contains(name)) {
        let (name, known) = (name.into(), known.join(", "));
        return Err(SelftestError::UnknownPart { name, known });
    }

    let is_wanted = |part: &Part| parts.iter().any(|p| p == ALL_PARTS || *p == part.name);
    let (mut selected, others): (Vec<_>, Vec<_>) =
        (all_cases(manifest).into_iter()).partition(|case| is_wanted(case.part));

    let mut patterns = Vec::new();
    for word in only {
        let pattern = Pattern::new(word).map_err(|cause| SelftestError::Pattern {
            pattern: word.clone(),
            cause,
        })?;
        if !selected.iter().any(|case| case.matches(&pattern)) {
            return Err(no_match(&pattern, &others));
        }
        patterns.push(pattern);
    }
    selected.retain(|case| patterns.is_empty() || patterns.iter().any(|p| case.matches(p)));
    Ok(selected)
}

fn all_cases(manifest: &Manifest) -> Vec<Selected<'_>> {
    let mut all = Vec::new();
    for part in &manifest.parts {
        for entry in &manifest.entries {
            let cases = entry.cases.iter().filter(|c| c.parts.contains(&part.name));
            all.extend(cases.map(|case| Selected { part, entry, case }));
        }
    }
    all
}

/// The error for a pattern that matches at most the cases of `other_parts`.
fn no_match(pattern: &Pattern, other_parts: &[Selected]) -> SelftestError {
    let matching = other_parts.iter().filter(|case| case.matches(pattern));
    let mut parts = Vec::from_iter(matching.map(|case| case.part.name.as_str()));
    parts.dedup();

    let name = pattern.as_str().to_owned();
    if parts.is_empty() {
        return SelftestError::UnknownCase(name);
    }
    let parts = parts.join(",");
    SelftestError::OtherPart { name, parts }
}

/// How the selected cases run.
#[derive(Debug)]
pub(crate) struct Settings {
    /// The folder into which the files of the self-test were written.
    pub dir: PathBuf,
    /// The folder for releases of Python packages.
    pub packages: Option<PathBuf>,
    /// Whether to run only the cases that need nothing installed but Python.
    pub is_quick: bool,
    pub runs_bugs: bool,
    pub runs_correct: bool,
    pub is_on_docker: bool,
    pub seeds: Vec<u64>,
}

/// A selected case, with the names of its runs.
#[derive(Debug)]
pub(crate) struct PlannedCase<'a> {
    pub selected: Selected<'a>,
    /// The runs with the bug.
    pub with: Vec<String>,
    /// The runs of the correct version.
    pub without: Vec<String>,
    /// Why the case cannot run on this machine.
    pub lacks: Option<String>,
}

#[derive(Debug, Default)]
pub(crate) struct Plan<'a> {
    pub cases: Vec<PlannedCase<'a>>,
    pub runs: Vec<Planned>,
}

/// Plans the runs of the selected cases. `lacks` returns what this machine lacks for a run.
///
/// # Errors
/// If a command, a scenario or a system cannot be read.
pub(crate) fn plan<'a>(
    manifest: &Manifest,
    selected: &[Selected<'a>],
    settings: &Settings,
    lacks: &mut dyn FnMut(&Needs) -> Option<String>,
) -> Result<Plan<'a>, SelftestError> {
    let planner = Planner { manifest, settings };
    let mut plan = Plan::default();
    for &selected in selected {
        let mut runs = Vec::new();
        for version in planner.versions(selected.case) {
            let mut run = planner.run(selected, &version, REAL_SERVER)?;
            if version.arguments.contains(SERVER)
                && (settings.is_quick || lacks(&run.needs).is_some())
            {
                run = planner.run(selected, &version, STAND_IN)?;
            }
            runs.push(run);
        }

        let is_left_out = settings.is_quick && !runs.iter().all(|run| run.needs.is_quick());
        if runs.is_empty() || is_left_out {
            continue;
        }

        let mut case = PlannedCase {
            selected,
            with: Vec::new(),
            without: Vec::new(),
            lacks: runs.iter().find_map(|run| lacks(&run.needs)),
        };
        if case.lacks.is_none() {
            for run in &runs {
                let names = (settings.seeds.iter()).map(|seed| plan.add(run.with_seed(*seed)));
                if run.planned.must_fail {
                    case.with.extend(names);
                } else {
                    case.without.extend(names);
                }
            }
        }
        plan.cases.push(case);
    }

    if plan.cases.is_empty() {
        return Err(SelftestError::NothingLeft);
    }
    Ok(plan)
}

impl<'a> Plan<'a> {
    /// Adds a run and returns its name. A correct lock that is already planned does not run again.
    fn add(&mut self, run: Planned) -> String {
        let is_same = |other: &&Planned| {
            !run.must_fail
                && !other.must_fail
                && (other.seed, &other.arguments) == (run.seed, &run.arguments)
        };
        if let Some(earlier) = self.runs.iter().find(is_same) {
            return earlier.run.clone();
        }

        let name = run.run.clone();
        self.runs.push(run);
        name
    }

    /// The case whose bug this run must find, or `None` if the run must pass.
    pub(super) fn bug_of(&self, run: &Planned) -> Option<Selected<'a>> {
        let case = self
            .cases
            .iter()
            .find(|case| case.with.contains(&run.run))?;
        Some(case.selected)
    }
}

/// The buggy or the correct version of a case's lock.
struct Version<'a> {
    has_bug: bool,
    arguments: &'a str,
    packages: &'a [String],
}

/// The run of one version, which still lacks its seed.
struct Run {
    command: CommandLine,
    planned: Planned,
    needs: Needs,
}

impl Run {
    /// A test has no seed, so it is only repeated.
    fn with_seed(&self, seed: u64) -> Planned {
        let mut command = self.command.clone();
        if command.is_run() {
            command.add(["--seed".into(), seed.to_string()]);
        }
        Planned {
            run: format!("{}-{seed}", self.planned.run),
            arguments: command.words().to_vec(),
            seed,
            ..self.planned.clone()
        }
    }
}

struct Planner<'a> {
    manifest: &'a Manifest,
    settings: &'a Settings,
}

impl Planner<'_> {
    fn versions<'c>(&self, case: &'c Case) -> Vec<Version<'c>> {
        let mut versions = Vec::new();
        if let Some(arguments) = case.buggy.as_ref().filter(|_| self.settings.runs_bugs) {
            versions.push(Version {
                has_bug: true,
                arguments,
                packages: &case.packages,
            });
        }
        if let Some(arguments) = case.correct.as_ref().filter(|_| self.settings.runs_correct) {
            versions.push(Version {
                has_bug: false,
                arguments,
                packages: &case.correct_packages,
            });
        }
        versions
    }

    /// Plans one version of a case. `server` is the system file that `{redis}` stands for.
    fn run(
        &self,
        selected: Selected,
        version: &Version,
        server: &str,
    ) -> Result<Run, SelftestError> {
        let Selected { part, case, .. } = selected;
        let invalid = |cause: String| SelftestError::invalid(version.arguments, cause);

        let mut command = CommandLine::new(part, version.arguments)?;
        let dir = &self.settings.dir;
        command.fill(SERVER, &dir.join(server));
        for folder in FOLDERS {
            command.fill(&format!("{{{folder}}}"), &dir.join(folder));
        }
        let scenario = command.scenario().map(scenario::find).transpose();
        let scenario = scenario.map_err(|e| invalid(e.to_string()))?;

        let flaw = case.flaw.as_ref().filter(|_| version.has_bug);
        let mut needs = self.needs(&command, scenario.as_ref())?;
        needs.capabilities.extend_from_slice(&part.needs);
        needs.packages = version.packages.to_vec();
        needs.has_raftlock_flaw = flaw.is_some();

        if self.settings.is_on_docker
            && needs.host == HostKind::Local
            && !needs.has_only_python_servers()
        {
            needs.host = HostKind::Docker;
            command.add(["--on".into(), needs.host.name().into()]);
        }
        if let Some(root) = &self.settings.packages
            && !needs.packages.is_empty()
        {
            let folder = package_folder(root, &needs.packages);
            command.add(["--env".into(), format!("PYTHONPATH={}", folder.display())]);
        }

        let mut planned = as_batch_run(&command, scenario.as_ref()).map_err(invalid)?;
        planned.scenario = format!("{} {}", part.name, case.lock);
        if case.buggy.is_some() && !version.has_bug {
            planned.scenario += " corrected";
        }
        planned.run = planned.scenario.replace([' ', '/'], "-");
        planned.must_fail = version.has_bug;
        (planned.variables).extend(flaw.map(|flaw| ("RAFTLOCK_FLAW".to_owned(), flaw.clone())));
        Ok(Run {
            command,
            planned,
            needs,
        })
    }

    /// What the servers, the worker and the scenario of a command need.
    fn needs(
        &self,
        command: &CommandLine,
        scenario: Option<&Scenario>,
    ) -> Result<Needs, SelftestError> {
        let mut needs = Needs::default();
        if let Some(scenario) = scenario {
            let faults = scenario.faults.iter().flat_map(|plan| plan.faults());
            let capabilities = faults.flat_map(|(fault, _)| fault.takes());
            needs
                .capabilities
                .extend(capabilities.map(ToString::to_string));
            needs.host = scenario.host;
        }

        for word in command.words() {
            let file = word.rsplit('/').next().unwrap_or_default();
            needs.has_python_worker |= file.ends_with(".py");
            needs
                .imports
                .extend(self.manifest.imports.get(file).cloned().unwrap_or_default());
        }

        let (which, params) = match (command.value_of("--system"), scenario) {
            (Some(NO_SYSTEM), _) | (None, None) => return Ok(needs),
            (Some(name), _) => {
                let which = Which::find(name, Path::new(""));
                (
                    which.map_err(|e| SelftestError::invalid(name, e))?,
                    Params::new(),
                )
            }
            (None, Some(scenario)) => (scenario.system.clone(), scenario.params.clone()),
        };
        let system = which
            .open(params)
            .map_err(|e| SelftestError::invalid(which.name(), e))?;
        needs.servers = requirements(&*system);
        needs.has_python_worker |= which.has_worker();
        Ok(needs)
    }
}

/// What a batch must know about a command: its kind, its system, and how long it may take.
fn as_batch_run(command: &CommandLine, scenario: Option<&Scenario>) -> Result<Planned, String> {
    let mut planned = match (scenario, command.scenario()) {
        (Some(scenario), Some(word)) => batch::planned(scenario, word, 0),
        _ if command.is_run() => Planned::default(),
        _ if command.has_flag("--servers") => {
            batch::test::planned(Planned::SERVER_TEST, "", None, None)?
        }
        _ => batch::test::planned(batch::test::NAME, "", None, None)?,
    };
    if let Some(system) = command.value_of("--system") {
        planned.system = system.rsplit('/').next().unwrap_or(system).into();
    }
    Ok(planned)
}

#[cfg(test)]
pub(super) mod tests {
    #![allow(clippy::unwrap_used)]
    use std::collections::BTreeSet;

    use super::*;
    use crate::selftest::files::write_files;
    use crate::selftest::manifest::tests::MANIFEST;

    fn words(text: &str) -> Vec<String> {
        text.split_whitespace().map(String::from).collect()
    }

    fn selected(parts: &str, only: &str) -> Result<Vec<Selected<'static>>, SelftestError> {
        select(&MANIFEST, &words(parts), &words(only))
    }

    /// Plans two seeds on a machine that lacks only the packages of the reported clients.
    pub(in crate::selftest) fn planned(
        parts: &str,
        only: &str,
        change: fn(&mut Settings),
    ) -> Plan<'static> {
        let dir = tempfile::tempdir().unwrap();
        write_files(dir.path(), &MANIFEST.edits).unwrap();
        let mut settings = Settings {
            dir: dir.path().into(),
            packages: None,
            is_quick: false,
            runs_bugs: true,
            runs_correct: true,
            is_on_docker: false,
            seeds: vec![1, 2],
        };
        change(&mut settings);

        let mut lacks = |needs: &Needs| needs.packages.first().cloned();
        plan(
            &MANIFEST,
            &selected(parts, only).unwrap(),
            &settings,
            &mut lacks,
        )
        .unwrap()
    }

    fn commands(plan: &Plan) -> Vec<String> {
        plan.runs
            .iter()
            .map(|run| run.command().join(" "))
            .collect()
    }

    #[test]
    fn every_case_can_be_planned() {
        let plan = planned("all", "", |_| {});

        let folders = BTreeSet::from_iter(plan.runs.iter().map(|run| &run.run));
        assert_eq!(folders.len(), plan.runs.len());
        for command in commands(&plan) {
            assert!(!command.contains('{'), "{command}");
        }
    }

    #[test]
    fn cases_share_a_correct_version() {
        let plan = planned("checks", "A2 A5", |settings| settings.is_quick = true);

        assert_eq!(plan.cases.len(), 2, "only the clients in Python");
        assert_eq!(plan.cases[0].without, plan.cases[1].without);
        assert_eq!(plan.runs.len(), 3 * 2);
        assert!(commands(&plan).iter().all(|line| line.contains(STAND_IN)));
    }

    #[test]
    fn options_precede_the_worker() {
        let plan = planned("faults", "redis/get-then-set", |s| s.is_on_docker = true);

        let command = &commands(&plan)[1];
        assert!(
            command.starts_with("run --system redis --faults "),
            "{command}"
        );
        assert!(
            command.contains(" --on docker --seed 2 -- python3 "),
            "{command}"
        );
    }

    #[test]
    fn only_the_buggy_run_has_the_flaw() {
        let plan = planned("scenarios", "member-grow", |_| {});

        assert_eq!(plan.runs.len(), 2 * 2);
        for run in &plan.runs {
            assert_eq!(run.variables.contains_key("RAFTLOCK_FLAW"), run.must_fail);
        }
    }

    #[test]
    fn bugs_can_run_alone() {
        let plan = planned("clients", "etcd/*", |settings| {
            settings.runs_correct = false
        });

        assert!(!plan.runs.is_empty());
        assert!(plan.runs.iter().all(|run| run.must_fail));
    }

    #[test]
    fn a_wrong_name_is_explained() {
        let error = |parts, only| selected(parts, only).unwrap_err().to_string();

        assert!(error("checks", "A999").contains("no self-test case `A999`"));
        assert!(error("checks", "redis/*").ends_with("add --part clients,faults"));
        assert!(error("client", "").contains("checks, clients"));
    }
}
