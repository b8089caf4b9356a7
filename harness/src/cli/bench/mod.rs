//! `fencepost bench`: compares the throughput and latency of lock services under the same load. It
//! uses the same built-in lock clients as `fencepost run`.

mod service;

use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use comfy_table::Table;
use comfy_table::presets::NOTHING;
use fencepost_checker::exit;
use fencepost_run::bench::{Outcome, Plan, Work, drive};
use fencepost_secrets::out::raw;
use fencepost_systems::host::{self, HostKind};
use fencepost_systems::system::{self, Params, System, Which};
use fencepost_testbed::RunError;
use serde_json::{Value, json};

use self::service::Service;
use super::process::{Exit, OrFail, block_on, fail};
use super::run;
use crate::batch::table::wrapping;
use crate::cli::arguments::{self, ServiceArgs};

const LONGEST_ROUND: Duration = Duration::from_secs(3600);

/// Compare the throughput and latency of lock services
///
/// Each client acquires and releases a lock in a closed loop. The services are measured one at a
/// time, in alternating rounds. A parameter such as raftlock.nodes=3 applies to that system only.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// The lock services to measure (see `fencepost list systems`); the first is the baseline
    #[arg(required_unless_present = "system", value_name = "SYSTEM")]
    systems: Vec<String>,
    /// A lock service to measure, instead of the list; may be repeated
    #[arg(long, value_delimiter = ',', conflicts_with = "systems")]
    system: Vec<String>,
    /// The seed of the clients
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// How many clients to run, each with its own connections; a comma-separated list measures
    /// each number in turn
    #[arg(long, value_delimiter = ',', default_value = "64", value_parser = arguments::count::<u32, 4096>)]
    clients: Vec<u32>,
    /// Which locks the clients request, separated by commas
    #[arg(long, value_enum, value_delimiter = ',', default_values = ["free", "contended"])]
    work: Vec<Work>,
    /// How long to measure in each round, after a one-second warm-up
    #[arg(long, value_name = "TIME", default_value = "3s", value_parser = arguments::time)]
    duration: Duration,
    /// How many times to measure each service
    #[arg(long = "repeat", value_name = "N", default_value_t = 3, value_parser = arguments::count::<u32, 1000>)]
    rounds: u32,
    #[command(flatten)]
    service: ServiceArgs,
    /// Print JSON instead of text
    #[arg(long)]
    json: bool,
}

pub(crate) fn main(args: &Args) -> Exit {
    let systems = systems(args).or_fail(exit::USAGE)?;
    if args.service.plan {
        let lines = systems
            .iter()
            .flat_map(|(_, system)| args.service.describe(Some(&**system), &[]));
        return Ok(arguments::print_plan(&Vec::from_iter(lines), args.json));
    }
    if args.service.on() != Some(HostKind::Docker) {
        // This must happen before a second thread is started.
        host::namespace::enter_run_namespace();
    }
    let logs = tempfile::tempdir()
        .map_err(|e| format!("cannot create a directory for the servers' logs: {e}"))
        .or_fail(exit::HARNESS)?;
    let measured = block_on(async {
        tokio::select! {
            measured = measure(args, systems, logs.path()) => Some(measured),
            // Dropping a host kills the processes that it started.
            () = fencepost_testbed::signals::interrupted() => None,
        }
    })?;
    match measured {
        None => Ok(ExitCode::from(exit::INTERRUPTED)),
        Some(Err(e)) if e.exit_code() == exit::HARNESS => {
            let logs = logs.keep();
            Err(format!("{e}; logs: {}", logs.display())).or_fail(exit::HARNESS)
        }
        Some(Err(e)) => Err(fail(e.exit_code(), e)),
        Some(Ok(cases)) => {
            if args.json {
                raw(json!({ "cases": cases }));
            } else {
                println!("{}", table(&cases));
            }
            Ok(ExitCode::SUCCESS)
        }
    }
}

/// The systems to measure, each with its name.
type Systems = Vec<(String, Box<dyn System>)>;

fn systems(args: &Args) -> Result<Systems, String> {
    args.service.refuse_swarm()?;
    args.service.refuse_store()?;
    if args.duration > LONGEST_ROUND {
        return Err("--duration must be at most 1h; use --repeat to measure for longer".into());
    }
    let mut systems = Systems::new();
    let names = [&args.systems[..], &args.system].concat();
    for name in &names {
        if systems.iter().any(|(other, _)| other == name) {
            return Err(format!("{name} is named twice"));
        }
        if fencepost_systems::refusal::is_path(name) {
            return Err(format!(
                "bench measures only built-in systems; measure {name} with `fencepost run --faults none`"
            ));
        }
        let mut params = Params::new();
        for said in &args.service.params {
            let qualified = said
                .split_once('.')
                .filter(|(owner, _)| !owner.contains('='));
            let (owner, param) = qualified.unwrap_or((name, said));
            if owner == name {
                params.extend(run::parameters(&[param.to_owned()])?);
            } else if names.iter().all(|other| other != owner) {
                return Err(format!(
                    "--param {said}: {owner} is not among the systems to measure"
                ));
            }
        }
        let system = system::open(name, params.clone()).map_err(|e| e.to_string())?;
        args.service.check(
            Some((&Which::Named(name.clone()), &*system)),
            &params,
            false,
        )?;
        systems.push((name.clone(), system));
    }
    Ok(systems)
}

/// Starts all services, measures each, and stops them. They all keep running throughout, so that
/// the load from idle ones is the same for every measurement.
async fn measure(args: &Args, systems: Systems, logs: &Path) -> Result<Vec<Value>, RunError> {
    let mut services = Vec::new();
    let mut cases = Ok(Vec::new());
    for (name, system) in systems {
        match Service::start(&name, system, &args.service, &logs.join(&name)).await {
            Ok(service) => services.push(service),
            Err(e) => {
                cases = Err(e);
                break;
            }
        }
    }
    if cases.is_ok() {
        cases = all_cases(args, &services).await;
    }
    for service in services {
        service.stop().await;
    }
    cases
}

async fn all_cases(args: &Args, services: &[Service]) -> Result<Vec<Value>, RunError> {
    let mut cases = Vec::new();
    for work in &args.work {
        for clients in &args.clients {
            let mut outcomes: Vec<Vec<Outcome>> = services.iter().map(|_| Vec::new()).collect();
            for _ in 0..args.rounds {
                for (service, outcomes) in services.iter().zip(&mut outcomes) {
                    let plan = Plan {
                        work: *work,
                        ttl: service.ttl,
                        warm: Duration::from_secs(1),
                        length: args.duration,
                    };
                    let clients = service.clients(*clients as usize, args.seed)?;
                    outcomes.push(drive(clients, plan).await);
                }
            }
            let seen = services.iter().zip(&outcomes);
            let seen = seen.map(|(service, mine)| figures(service, mine, &outcomes[0]));
            cases.push(json!({
                "work": work.word(),
                "clients": clients,
                "services": seen.collect::<Vec<_>>(),
            }));
        }
    }
    Ok(cases)
}

/// Summarises one service as JSON. Each list has one value per round. `first_is` is the first
/// service's throughput divided by this one's.
fn figures(service: &Service, mine: &[Outcome], first: &[Outcome]) -> Value {
    let each = |of: fn(&Outcome) -> f64| -> Vec<f64> { mine.iter().map(of).map(round).collect() };
    let ratio = |(first, mine): (&Outcome, &Outcome)| {
        let mine = mine.cycles_per_s();
        (mine > 0.0).then(|| round(first.cycles_per_s() / mine))
    };
    json!({
        "system": service.name,
        "version": service.version,
        "nodes": service.nodes,
        "cycles_per_s": each(Outcome::cycles_per_s),
        "p50_ms": each(|outcome| outcome.acquire_ms(0.5)),
        "p99_ms": each(|outcome| outcome.acquire_ms(0.99)),
        "failures": mine.iter().map(|outcome| outcome.failures).sum::<u64>(),
        "why": mine.iter().find_map(Outcome::trouble),
        "first_is": first.iter().zip(mine).map(ratio).collect::<Vec<_>>(),
    })
}

fn round(value: f64) -> f64 {
    (value * 100.0).round() / 100.0
}

fn table(cases: &[Value]) -> Table {
    let mut table = wrapping(NOTHING);
    table.set_header([
        "locks",
        "clients",
        "service",
        "cycles/s",
        "p50 ms",
        "p99 ms",
        "the first does",
        "failures",
    ]);
    let text = |value: &Value| match value {
        Value::String(text) => text.clone(),
        Value::Array(each) => {
            let each: Vec<String> = each.iter().map(Value::to_string).collect();
            each.join(" ")
        }
        other => other.to_string(),
    };
    for case in cases {
        for seen in case["services"].as_array().into_iter().flatten() {
            let servers = format!("{} × {}", text(&seen["nodes"]), text(&seen["system"]));
            let failures = match &seen["why"] {
                Value::Null => String::new(),
                why => format!("{}: {}", seen["failures"], text(why)),
            };
            table.add_row([
                text(&case["work"]),
                text(&case["clients"]),
                format!("{servers} {}", text(&seen["version"])),
                text(&seen["cycles_per_s"]),
                text(&seen["p50_ms"]),
                text(&seen["p99_ms"]),
                format!("{} ×", text(&seen["first_is"])),
                failures,
            ]);
        }
    }
    table
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: Args,
    }

    /// The number of servers of each system.
    fn read(line: &str) -> Result<Vec<usize>, String> {
        let systems =
            systems(&Line::parse_from(["bench"].into_iter().chain(line.split(' '))).args)?;
        let site = host::Site::planned(HostKind::Local);
        Ok(systems
            .iter()
            .map(|(_, system)| system.nodes(&site).len())
            .collect())
    }

    #[test]
    fn a_parameter_goes_to_its_system() {
        assert_eq!(
            read("raftlock etcd --param raftlock.nodes=5").unwrap(),
            [5, 3]
        );
        assert_eq!(
            read("--system raftlock,etcd --param nodes=5").unwrap(),
            [5, 5]
        );
        for (line, said) in [
            ("raftlock --image i", "an image has no effect"),
            (
                "raftlock --param etcd.nodes=3",
                "etcd is not among the systems",
            ),
            ("raftlock raftlock", "named twice"),
        ] {
            assert!(read(line).unwrap_err().contains(said), "{line}");
        }
    }
}
