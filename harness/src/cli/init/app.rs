//! `fencepost init --app`: writes a gate and a workflow that test a program as it is.

use std::collections::BTreeMap;
use std::fs;

use fencepost_reports::row::PlannedApp;
use fencepost_systems::quoting::shell;
use fencepost_systems::refusal;
use toml::Value;

use super::error::InitError;
use super::project::schema_of;
use super::templates::{FOLDER, Files, GATE, WORKFLOW, template};
use super::toolchain::Toolchain;
use crate::cli::ci::file::Gate;
use crate::cli::schema::FileKind;
use crate::cli::test::check_planned;

/// The step of a workflow that lets an ordinary user create namespaces.
const NAMESPACES_STEP: &str = "steps/namespaces.yml";

/// A program and the services that it uses.
pub(super) struct Application<'a> {
    pub program: &'a [String],
    /// The values of `--env`.
    pub variables: &'a [String],
    pub system: &'a str,
    pub store: Option<&'a str>,
    pub settings: PlannedApp,
}

impl Application<'_> {
    /// The systems whose servers the gate starts, each once.
    pub(super) fn services(&self) -> impl Iterator<Item = &str> {
        let second = self.store.filter(|store| *store != self.system);
        std::iter::once(self.system).chain(second)
    }

    /// The gate and the workflow, which installs `toolchain` if there is one.
    ///
    /// # Errors
    /// If `fencepost ci` would refuse that gate.
    pub(super) fn files(&self, toolchain: Option<&Toolchain>) -> Result<Files, InitError> {
        let gate = template("app-gate.toml").unwrap_or_default();
        let gate = gate.replace("@RUNS@\n", &self.table());
        check_gate(&gate).map_err(InitError::Gate)?;

        let workflow = (template("workflow.yml").unwrap_or_default())
            .replace("@STEPS@\n", &self.workflow_steps(toolchain))
            .replace("@VERSION@", env!("CARGO_PKG_VERSION"));
        Ok(vec![
            (GATE.into(), gate),
            (WORKFLOW.into(), workflow),
            schema_of(FileKind::Gate),
        ])
    }

    /// The gate's `[[runs]]` table.
    fn table(&self) -> String {
        let settings = &self.settings;
        let variables = (self.variables.iter()).filter_map(|word| word.split_once('='));
        let variables: BTreeMap<&str, &str> = variables.collect();

        let keys = [
            ("app", Some(Value::from(shell(self.program)))),
            ("systems", Some(Value::from(vec![self.system]))),
            ("store", self.store.map(Value::from)),
            ("setup", settings.setup.as_deref().map(Value::from)),
            ("check", settings.check.as_deref().map(Value::from)),
            ("mock", settings.mock.as_deref().map(Value::from)),
            ("daemon", settings.daemon.then_some(Value::Boolean(true))),
            ("fenced", settings.fenced.then_some(Value::Boolean(true))),
            (
                "env",
                (!variables.is_empty()).then(|| Value::from(variables)),
            ),
        ];

        let mut table = "[[runs]]\n".to_owned();
        for (key, value) in keys {
            if let Some(value) = value {
                table += &format!("{key} = {value}\n");
            }
        }
        table
    }

    fn workflow_steps(&self, toolchain: Option<&Toolchain>) -> String {
        let mut names = Vec::from_iter(self.services());
        if let Some(toolchain) = toolchain {
            names.extend(toolchain.steps.iter().map(String::as_str));
        }

        // A step that reads the worker's folder would fail, because there is no worker.
        let steps = (names.iter()).filter_map(|name| template(&format!("steps/{name}.yml")));
        let steps = steps.filter(|step| !step.contains(FOLDER));
        steps.chain(template(NAMESPACES_STEP)).collect()
    }

    /// Prints what a gate or a workflow that was there before still needs for this test.
    pub(super) fn print_missing_parts(&self) {
        let table = self.table();
        let step = template(NAMESPACES_STEP).unwrap_or_default();
        for (file, part) in [(GATE, table.as_str()), (WORKFLOW, step)] {
            if fs::read_to_string(file).is_ok_and(|text| !text.contains(part)) {
                println!("\nAdd this to {file}, unless it has the equivalent:\n\n{part}");
            }
        }
    }
}

/// Makes the checks with which `fencepost ci` begins, and returns its message if one fails.
fn check_gate(text: &str) -> Result<(), String> {
    let gate: Gate = refusal::read(GATE, text).map_err(|e| e.to_string())?;
    gate.plan(&[])?.iter().try_for_each(check_planned)
}
