//! Tries a healthy service out before any server case runs. It learns the lock's features, which
//! faults are possible, and how long a failover takes. The lease and the time limits of the cases
//! follow from that.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fencepost_checker::checks;
use fencepost_nemesis::env::Deed;
use fencepost_nemesis::{Env, check_place_of_data};
use fencepost_reports::suite::{CaseResult, GapCause, SERVICE};
use fencepost_systems::host::{NodeSpec, Running, spawn};
use fencepost_systems::system::{SNAPSHOT_WRITES, USUAL_SNAPSHOT_WRITES, Which};
use fencepost_testbed::RunError;
use fencepost_testbed::env::FaultEnv;

use super::deployment::{Deployment, Site};
use super::settings;
use crate::engine::capacity::Usage;
use crate::engine::folder;
use crate::engine::ledger::{Attempt, is_proof};
use crate::lock::{Lock, SLACK};
use crate::options::Options;
use crate::selection::is_pattern;
use crate::servers::cases::{Capability, Lack, Phase, Routing, ServerFault, Servers};
use crate::servers::driver::{ServerCase, Unhealthy};
use crate::workers::Cluster;
use crate::workers::overload::cores;

/// The shortest lease that the test chooses.
const SHORTEST_LEASE: Duration = Duration::from_secs(2);
/// The longest lease that the test chooses, so that a slow election does not slow down every case.
const LONGEST_LEASE: Duration = Duration::from_secs(8);
/// A server gets this long to serve again, and more if its start or its failover is slow.
const RECOVERY: Duration = Duration::from_secs(30);

pub(super) struct Survey {
    pub lock: Lock,
    pub servers: Servers,
    /// How many clusters can run at once.
    pub jobs: usize,
    /// How many clusters can run at once while the processors are partly idle.
    pub most_jobs: usize,
    /// The attempts made during the survey itself, if they show a violation.
    pub attempts: Vec<Attempt>,
}

/// Learns the features of the worker's lock on a cluster. It returns the lock, and its own attempt
/// if that shows a violation. An error says why the worker cannot be tested.
pub(crate) trait LockSurvey:
    AsyncFn(&Arc<Cluster>, &Options, &Path) -> Result<(Lock, Option<Attempt>), String>
{
}

impl<F> LockSurvey for F where
    F: AsyncFn(&Arc<Cluster>, &Options, &Path) -> Result<(Lock, Option<Attempt>), String>
{
}

pub(super) async fn survey(
    site: &Site,
    survey_lock: impl LockSurvey,
    dir: &Path,
) -> Result<Survey, RunError> {
    let started = Instant::now();
    site.bar.set_message("starting the servers");
    let deployment = Deployment::start(site, &Default::default(), dir).await?;
    let surveyed = examine(site, survey_lock, &deployment, started.elapsed(), dir).await;
    deployment.stop().await;
    surveyed
}

async fn examine(
    site: &Site,
    survey_lock: impl LockSurvey,
    deployment: &Deployment,
    start_time: Duration,
    dir: &Path,
) -> Result<Survey, RunError> {
    let (options, cluster) = (&site.options, &deployment.cluster);
    let env = cluster.env.as_deref().filter(|env| !env.nodes.is_empty());
    let env = env.ok_or(RunError::Wrong(
        "--servers needs a system with servers".into(),
    ))?;
    let usage = Usage::of(env.nodes.iter().flat_map(|node| node.pids()));

    site.bar.set_message("starting the worker");
    let surveyed = (site.stop).run_until_cancelled(survey_lock(cluster, options, dir));
    let surveyed = surveyed.await.ok_or(RunError::Interrupted)?;
    let (mut lock, attempt) = surveyed.map_err(RunError::Setup)?;
    let mut attempts = Vec::from_iter(attempt);

    let specs = deployment.system.nodes(env.host.site());
    let mut servers = describe(options, &lock, env, &specs)?;
    servers.impossible = impossible(deployment, env, &specs).await;
    let info = deployment.system.server_info(0);
    // Another client may count for each lock, so its system file must make the promise.
    let promised = options.system.as_ref().and_then(Which::has_one_counter);
    servers.has_one_counter = promised.unwrap_or(info.has_one_counter && !cluster.foreign_worker);
    servers.retained_writes = info.retained_writes;
    servers.snapshot_message = info.snapshot_message;
    let hooks = deployment.system.maintenance();
    servers.maintenance = hooks.iter().map(|name| Phase::of_hook(name)).collect();

    let names = options.cases.0.iter().filter(|word| !is_pattern(word));
    for list in names.filter_map(|word| word.parse().ok()) {
        let checked = servers.check_names(&list);
        checked.map_err(|why| RunError::Wrong(format!("--case: {why}")))?;
    }

    servers.recovery = RECOVERY + 3 * start_time;
    if !options.only_lists {
        attempts.extend(measure(site, cluster, &mut lock, &mut servers, dir).await?);
    }
    servers.recovery += 4 * servers.failover.unwrap_or_default();
    servers.recovery = servers
        .recovery
        .max(deployment.system.recovery().unwrap_or_default());

    let jobs = jobs(site, deployment, env, &specs, usage);
    let can_grow = options.jobs.is_none() && jobs > 1;
    let most_jobs = if can_grow {
        usage.most_jobs(jobs)
    } else {
        jobs
    };

    let lock = with_lease(lock, options, servers.failover);
    Ok(Survey {
        lock,
        servers,
        jobs,
        most_jobs,
        attempts,
    })
}

/// How many clusters can run at once. `usage` is the time and memory that starting one took.
fn jobs(
    site: &Site,
    deployment: &Deployment,
    env: &FaultEnv,
    specs: &[NodeSpec],
    usage: Usage,
) -> usize {
    let options = &site.options;
    // A user's servers exist once, and a system file may name fixed paths or listen on every
    // address.
    let is_built_in = matches!(options.system, Some(Which::Named(_)));
    let is_separate =
        env.host.site().no_network_faults().is_none() && keeps_data_in_place(env, specs);
    let jobs = match options.jobs {
        _ if deployment.system.running().is_some() => 1,
        Some(jobs) => jobs,
        None if !is_built_in && !is_separate => 1,
        None if usage.is_affordable(SHORTEST_LEASE) => 2 * cores() + 1,
        None => cores() + 1,
    };

    if options.jobs.is_some_and(|asked| asked > jobs) {
        site.bar.suspend(|| {
            eprintln!("warning: --jobs has no effect, because the cases share your running servers")
        });
    } else if options.jobs.is_none() && jobs == 1 && deployment.system.running().is_none() {
        site.bar.suspend(|| eprintln!("note: the cases run one at a time, because separate clusters need namespaces and `{{data}}` in the system file; --jobs overrides this"));
    }
    jobs
}

/// Checks the service's health, and measures the routing and a failover. Returns that attempt if
/// its history shows a violation.
async fn measure(
    site: &Site,
    cluster: &Arc<Cluster>,
    lock: &mut Lock,
    servers: &mut Servers,
    test: &Path,
) -> Result<Option<Attempt>, RunError> {
    let case = ServerCase::start(cluster, (lock, servers), (&[], 0), test).await;
    let case = case.map_err(RunError::Setup)?;

    let measuring = async {
        site.bar.set_message("checking that the service works");
        case.check_health().await?;
        if matches!(site.options.system, Some(Which::Described(_))) {
            site.bar.set_message("checking the hooks");
            case.check_hooks().await?;
        }
        if servers.routing != Routing::Unpinned {
            site.bar.set_message("measuring a failover");
            lock.has_fixed_lease |= case.ignores_lease().await;
            // If the measurement fails, the cases show why.
            (servers.routing, servers.failover) = case.calibrate().await.unwrap_or_default();
        }
        Ok(())
    };
    let health = site.stop.run_until_cancelled(measuring).await;
    case.close(health.is_some()).await;

    let mut planned = folder::planned_survey(&site.options, SERVICE);
    let dir = folder::assign(test, &mut planned);
    let folder = settings::folder(&site.options, cluster, lock, planned, &dir);
    folder.begin(&mut case.recorder());
    let (recorded, trace) = case.finish();

    match health {
        Some(Err(Unhealthy::Service)) => {
            let mut attempt = folder.finish(recorded, &trace, true);
            // The other liveness checks need the timing that has not been measured.
            attempt
                .violations
                .retain(|found| is_proof(&found.result) || is_outage(&found.result));
            Ok(Some(attempt))
        }
        Some(Err(Unhealthy::Hook(why))) => match folder.finish_survey(recorded, &trace, false) {
            None => Err(RunError::Wrong(why)),
            violation => Ok(violation),
        },
        Some(Ok(())) | None => Ok(folder.finish_survey(recorded, &trace, false)),
    }
}

/// Whether the failure is that a server stopped serving, or exited.
pub(super) fn is_outage(result: &CaseResult) -> bool {
    result
        .failure
        .iter()
        .any(|failure| failure.check == checks::SERVERS_RUN_ON)
}

fn describe(
    options: &Options,
    lock: &Lock,
    env: &FaultEnv,
    specs: &[NodeSpec],
) -> Result<Servers, RunError> {
    // Helpers such as sentinels and connection pools have another program or port than node 0.
    // The servers of a Compose project may all differ in those, so their roles decide.
    let has_roles = matches!(&options.system, Some(Which::Described(file)) if file.project().is_some() && !file.like.is_empty());
    let kind = |node: usize| {
        if has_roles {
            (specs.get(node).map(|spec| &spec.role), None)
        } else {
            (specs.get(node).map(|spec| &spec.program), env.ports[node])
        }
    };
    let is_external = !env.host.owns_nodes();
    let replicas = (0..env.nodes.len()).filter(|node| is_external || kind(*node) == kind(0));
    let replicas: Vec<usize> = replicas.collect();

    let is_replicated = replicas.len() > 1 && !lock.uses_quorum;
    let snapshot_writes = snapshot_writes(options)?;
    Ok(Servers {
        nodes: env.nodes.len(),
        replicas,
        has_leader: is_replicated && env.service.leader_hint.is_some(),
        keeps_writes: lock.facts.durable && !lock.facts.asynchronous,
        expiry_factor: options.system.as_ref().map_or(1, Which::expiry_factor),
        has_health_checks: options
            .system
            .as_ref()
            .is_some_and(Which::has_health_checks),
        is_quorum: lock.uses_quorum,
        services: match &options.system {
            Some(Which::Described(file)) => file.services.clone(),
            _ => Vec::new(),
        },
        can_transfer: env.service.transfer_leader.is_some(),
        can_promote: env.service.promote.is_some(),
        snapshot_writes: snapshot_writes.unwrap_or(USUAL_SNAPSHOT_WRITES as usize),
        declares_snapshots: snapshot_writes.is_some(),
        routing: if is_replicated {
            Routing::AnyServer
        } else {
            Routing::Unpinned
        },
        ..Servers::default()
    })
}

fn snapshot_writes(options: &Options) -> Result<Option<usize>, RunError> {
    let of_file = match &options.system {
        Some(Which::Described(file)) => file.params.get(SNAPSHOT_WRITES),
        _ => None,
    };
    let Some(stated) = options.params.get(SNAPSHOT_WRITES).or(of_file) else {
        return Ok(None);
    };

    let writes = stated
        .as_u64()
        .filter(|writes| (1..=100_000).contains(writes));
    let Some(writes) = writes else {
        let why = format!("the parameter `{SNAPSHOT_WRITES}` must be a number from 1 to 100000");
        return Err(RunError::Wrong(why));
    };
    Ok(Some(writes as usize))
}

/// Whether the servers are told to keep their data in the folder that the run gives them.
fn keeps_data_in_place(env: &FaultEnv, specs: &[NodeSpec]) -> bool {
    specs.iter().enumerate().any(|(node, spec)| {
        let dir = env.host.node_data_dir(node);
        let files = spec.files.iter().map(|file| &file.contents);
        let mut texts = spec.args.iter().chain(spec.env.values()).chain(files);

        // The volumes of an image that keeps its entrypoint have been moved into that folder.
        let entries = env.nodes[node]
            .data_dir()
            .and_then(|dir| dir.read_dir().ok());
        let has_volumes = spec.program.is_empty()
            && env.host.owns_nodes()
            && entries.is_some_and(|mut entries| entries.next().is_some());
        has_volumes || texts.any(|text| text.contains(&dir))
    })
}

/// The faults that these servers cannot be given, each with what it would need.
async fn impossible(
    deployment: &Deployment,
    env: &FaultEnv,
    specs: &[NodeSpec],
) -> Vec<(ServerFault, Lack)> {
    use Capability::*;
    use GapCause::{Machine, Setup};

    let running = deployment.system.running();
    let is_remote = matches!(running, Some(Running::Endpoints(_)));
    let has_hooks = |deeds: [Deed; 2]| {
        let hooks = env.service.elsewhere.as_ref();
        !is_remote || hooks.is_some_and(|hooks| deeds.iter().all(|deed| hooks.can(*deed)))
    };

    let no_namespaces = env.host.site().no_network_faults();
    let is_in_place = keeps_data_in_place(env, specs);
    let mut place = Ok(());
    if running.is_none() {
        place = check_place_of_data(env, &env.procs(), is_in_place).await;
    }

    let lack = |cause: GapCause, need: &str| {
        Some(Lack {
            cause: Some(cause),
            reason: format!("needs {need}"),
        })
    };
    let needs = |fault: ServerFault| match fault.about().needs {
        Pause if !has_hooks([Deed::Pause, Deed::Resume]) => {
            lack(Setup, "the hooks `pause` and `resume`")
        }
        Restart if !has_hooks([Deed::Kill, Deed::Start]) => {
            lack(Setup, "the hooks `kill` and `start`")
        }
        Firewall | Network | Clock if is_remote => lack(
            Setup,
            "servers that are processes or containers on this machine",
        ),
        Disk | Membership if running.is_some() => lack(
            Setup,
            "servers that Fencepost starts, because it never risks the data of others",
        ),
        Disk if let Err(why) = &place => lack(Setup, &format!("the servers' data, but {}", why.0)),
        Disk if !is_in_place => lack(Setup, "servers that keep their data in `{data}`"),
        Firewall | Network | Disk if let Some(why) = no_namespaces => {
            lack(Machine, &format!("namespaces, but {why}"))
        }
        Firewall if spawn::find_program("nft").is_none() => {
            lack(Machine, "the program nft, from the package nftables")
        }
        Membership if env.service.membership.is_none() => {
            lack(Setup, "a built-in system that can change its members")
        }
        Pause | Restart | Clock | Network | Firewall | Disk | Membership => None,
    };

    let with_need = |fault: &ServerFault| Some((*fault, needs(*fault)?));
    ServerFault::ALL.iter().filter_map(with_need).collect()
}

/// Chooses a lease that a holder can keep through a failover, unless the user or the lock has fixed
/// one.
fn with_lease(mut lock: Lock, options: &Options, failover: Option<Duration>) -> Lock {
    let needed = 2 * failover.unwrap_or_default() + SLACK / 2;
    let lease = Duration::from_secs(needed.as_secs_f64().ceil() as u64);
    let lease = lease.clamp(SHORTEST_LEASE, LONGEST_LEASE);

    if options.ttl.is_none() && !lock.has_fixed_lease && lease > lock.lease {
        (lock.ttl, lock.lease) = (lock.ttl.map(|_| lease), lease);
    }
    lock
}
