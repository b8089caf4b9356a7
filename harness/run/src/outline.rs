//! Implements `--plan`: describes what a run would start, attach to, fault and heal, without doing
//! any of it.

use std::fmt;

use fencepost_secrets::passwords;
use fencepost_systems::host::{NodeSpec, OwnImage, Running, Site};
use fencepost_systems::scenario::{HostKind, Scenario};
use fencepost_systems::system::{System, Which, worker_line};
use fencepost_systems::{images, quoting};
use fencepost_workloads::stores::store::Home;
use fencepost_workloads::stores::{self};
use serde::Serialize;

use super::{Options, RunError, plan_text};

/// The plan of a run. Its fields are the output of `--plan --json`.
#[derive(Serialize)]
pub struct Outline {
    scenario: String,
    system: String,
    host: &'static str,
    seed: u64,
    steps: Vec<Step>,
}

#[derive(Serialize)]
struct Step {
    action: &'static str,
    description: String,
}

impl Outline {
    fn add(&mut self, action: &'static str, description: &str) {
        self.steps.push(Step {
            action,
            description: description.into(),
        });
    }
}

impl fmt::Display for Outline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} on {}, host {}, seed {}: this is only a plan, and nothing was started",
            self.scenario, self.system, self.host, self.seed
        )?;
        for step in &self.steps {
            write!(f, "\n  {:<7} {}", step.action, step.description)?;
        }
        Ok(())
    }
}

/// Plans a run.
///
/// # Errors
/// If a real run would be rejected before it starts anything.
pub fn outline(options: &Options) -> Result<Outline, RunError> {
    let s = &options.scenario;
    let system = options.validate()?;
    let mut outline = Outline {
        scenario: s.name.clone(),
        system: s.system.to_string(),
        host: s.host.name(),
        seed: options.seed,
        steps: Vec::new(),
    };
    servers(&mut outline, options, system.as_ref());
    if let Some(release) = s.system.settings(&s.params).get("release") {
        let what = format!("that the servers report release {release}; otherwise the run ends");
        outline.add("check", &what);
    }
    let worker = match (&options.worker, &s.system) {
        (Some(own), _) => own.clone(),
        (None, Which::Described(d)) if !d.worker.is_empty() => {
            let line = worker_line(d, &s.params, &d.here);
            shlex::split(&line).map_or(line, |words| command_line(&words))
        }
        (None, _) => format!(
            "fencepost worker (client `{}`)",
            system.client(&site(s)).name
        ),
    };
    outline.add("start", &format!("{} workers: {worker}", s.workers));
    if stores::find(&s.store.kind).is_ok_and(|store| store.home == Home::Witness) {
        outline.add("start", "the store: fencepost witness");
    }
    if let Some(service) = &s.store.system {
        outline.add(
            "start",
            &format!("the service of the worker's own store: {service}"),
        );
    }
    if !s.store.fenced {
        outline.add("note", "the store ignores fencing tokens");
    }
    for command in commands(&s.system) {
        outline.add("run", &command);
    }
    for line in plan_text::load(s) {
        outline.add("load", &line);
    }
    for line in plan_text::situations(s) {
        outline.add("prove", &line);
    }
    for line in faults(options) {
        outline.add("break", &line);
    }
    if s.audited {
        let audit = "that the service recovers, and that it grants every lock again";
        outline.add("audit", audit);
    }
    for note in &s.untested {
        outline.add("skip", note);
    }
    outline.add("remove", end(system.running().as_ref(), s.host));
    Ok(outline)
}

fn faults(options: &Options) -> Vec<String> {
    match &options.replay {
        Some(path) => vec![format!("the faults recorded in {}", path.display())],
        None => plan_text::faults(&options.scenario),
    }
}

fn site(s: &Scenario) -> Site {
    Site::planned(s.host)
}

fn servers(outline: &mut Outline, options: &Options, system: &dyn System) {
    let s = &options.scenario;
    let nodes = system.nodes(&site(s));
    match system.running() {
        None => {
            for (i, node) in nodes.iter().enumerate() {
                let program = if node.program.is_empty() {
                    "ENTRYPOINT"
                } else {
                    &node.program
                };
                let command = command_line(&[vec![program.into()], node.args.clone()].concat());
                let from = match s.host {
                    HostKind::Local => String::new(),
                    HostKind::Docker | HostKind::Swarm => format!(" from {}", image(options, node)),
                };
                outline.add("start", &format!("node:{i} {}{from}: {command}", node.name));
            }
            if let Which::Described(file) = &s.system {
                for note in file.project().iter().flat_map(|project| project.notes()) {
                    outline.add("note", &note);
                }
                if file.project().is_some() {
                    let ports = nodes
                        .iter()
                        .enumerate()
                        .filter_map(|(i, node)| Some(format!("{}:{}", node.name, system.port(i)?)));
                    outline.add(
                        "note",
                        &format!(
                            "the servers must listen on {}",
                            Vec::from_iter(ports).join(", ")
                        ),
                    );
                }
            }
        }
        Some(Running::Containers(c)) => {
            let of = c
                .compose
                .map_or_else(String::new, |p| format!(" of compose project {p}"));
            for (i, name) in c.names.iter().enumerate() {
                outline.add("attach", &format!("node:{i}: container {name}{of}"));
            }
        }
        Some(Running::Endpoints(all)) => {
            for (i, to) in all.iter().enumerate() {
                outline.add("reach", &format!("node:{i}: {to}, which is not touched"));
            }
        }
    }
}

fn image(options: &Options, node: &NodeSpec) -> String {
    match (&options.image, &node.image) {
        (Some(name), _) | (None, Some(OwnImage::Named(name))) => format!("image {name}"),
        (None, Some(OwnImage::Packages { debian, packages })) => {
            format!("an image of Debian {debian} with {}", packages.join(", "))
        }
        (None, None) => match images::recipe_of(&node.recipe) {
            Some(r) => format!(
                "an image of Debian {} with {}",
                r.base,
                r.packages.join(", ")
            ),
            None => format!("image {}", node.recipe),
        },
    }
}

/// Formats a command line. Secrets are masked first, because quoting can hide their boundaries.
fn command_line(words: &[String]) -> String {
    quoting::shell(&passwords::mask_words(words))
}

/// Describes the hooks and other commands of a system file.
fn commands(system: &Which) -> Vec<String> {
    let Which::Described(d) = system else {
        return Vec::new();
    };
    let all = d.commands().into_iter();
    all.map(|(what, on, words)| format!("{what}, {on}: {}", command_line(words)))
        .collect()
}

fn end(running: Option<&Running>, host: HostKind) -> &'static str {
    match (running, host) {
        (Some(Running::Containers(_)), _) => {
            "the workers and their interfaces; the containers stay, as they were before"
        }
        (Some(Running::Endpoints(_)), _) => "the workers and the run's own network",
        (None, HostKind::Local) => "all of these processes, their data and the run's own network",
        (None, HostKind::Swarm) => {
            "all of these on every engine, the agents, their secret and the run's own network"
        }
        (None, HostKind::Docker) => {
            "all of these containers and processes, and the run's own network"
        }
    }
}
