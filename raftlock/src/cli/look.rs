//! `raftlock status | locks | transfer-leader` and the other commands that inspect or administer a
//! cluster.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, bail};
use raftlock_client::{Api, Members, RequestBuilder, explain, percent_encode};
use serde::Deserialize;
use serde_json::Value;

use super::{Endpoints, NODE_DOWN, Secure, nobody};

const EXIT_CODES: &str = "\
The exit code is 0 if every node responded, 69 if only some did (their responses are printed), and 1 if none did.";

/// Show each node's members, groups, leaders and sizes
#[derive(Debug, clap::Args)]
#[command(after_help = EXIT_CODES)]
pub struct StatusArgs {
    #[command(flatten)]
    at: Endpoints,
    /// Print JSON instead of text
    #[arg(long)]
    json: bool,
}

/// List the held locks, or show the named locks
#[derive(Debug, clap::Args)]
#[command(after_help = EXIT_CODES)]
pub struct LocksArgs {
    /// The locks to show, whether or not they are held
    names: Vec<String>,
    /// List the held locks whose names start with this prefix, up to 1,000 per node
    #[arg(long)]
    prefix: Option<String>,
    #[command(flatten)]
    at: Endpoints,
}

/// Forcibly release a lock or end a session (needs an admin token)
///
/// Connected holders are notified immediately, and `raftlock lock` kills its command. A paused or
/// partitioned holder is not notified. It can keep using the resource until the resource has seen
/// the next holder's fencing token, or indefinitely if the resource does not check tokens. Make
/// sure that the holder is dead.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "The exit code is 0 on success, 1 if there was nothing to release or the request was rejected, and 69 if no node was reachable."
)]
pub struct BreakArgs {
    /// The lock's name
    #[arg(required_unless_present = "session", conflicts_with = "session")]
    name: Option<String>,
    /// Release only the grant that has this fencing token
    #[arg(long, requires = "name")]
    fence: Option<u64>,
    /// End this session instead, releasing its locks and cancelling its waits
    #[arg(long)]
    session: Option<String>,
    /// Your name, which is recorded in events and logs
    #[arg(long, env = "USER", default_value = "")]
    by: String,
    #[command(flatten)]
    at: Endpoints,
}

/// Transfer a node's leaderships to the other nodes
#[derive(Debug, clap::Args)]
pub struct NodeArgs {
    /// The node, as HOST:PORT
    pub node: String,
    #[command(flatten)]
    pub secure: Secure,
}

const TIME: Option<Duration> = Some(Duration::from_secs(10));

/// Prints the status of all nodes.
pub async fn status(args: StatusArgs) -> anyhow::Result<ExitCode> {
    all_nodes(&args.at, "/v1/status", |endpoint, status| {
        match args.json {
            true => println!("{status}"),
            false => print_status(endpoint, status),
        };
    })
    .await
}

/// Queries all nodes. A node that does not respond is reported, and sets the exit code to
/// [`NODE_DOWN`].
async fn all_nodes(
    at: &Endpoints,
    path: &str,
    show: impl Fn(&str, &Value),
) -> anyhow::Result<ExitCode> {
    let security = at.secure.security();
    let http = security.http(TIME)?;
    let (mut useful, mut code) = (false, ExitCode::SUCCESS);
    for endpoint in &at.endpoints {
        let url = format!("{}{path}", security.base_url(endpoint)?);
        match answer(http.get(url)).await {
            Ok(value) => {
                useful = true;
                show(endpoint, &value);
            }
            Err(error) => {
                eprintln!("{endpoint}: {error:#}");
                code = ExitCode::from(NODE_DOWN);
            }
        }
    }
    if !useful {
        bail!("no node returned a valid response; check --endpoints, --token and --ca");
    }
    Ok(code)
}

/// Formats the members like `1 voter, 2 leaving, 3 voter, 4 joining; a change is under way`.
fn in_a_line(members: &Members) -> String {
    let each = members.members.iter();
    let each: Vec<String> = each
        .map(|one| format!("{} {}", one.node, one.state))
        .collect();
    match members.settled {
        true => each.join(", "),
        false => format!("{}; a change is under way", each.join(", ")),
    }
}

fn print_status(endpoint: &str, status: &Value) {
    let mb = status["log"]["bytes"].as_u64().unwrap_or(0) >> 20;
    println!(
        "node {} at {endpoint}, {} replicas, log {mb} MB in {} segments, format {} (knows {}), {} buckets to move",
        status["node"],
        status["replicas"],
        status["log"]["segments"],
        status["format"]["in_force"],
        status["format"]["newest"],
        status["map"]["moving"]
    );
    if let Ok(members) = Members::deserialize(&status["membership"]) {
        println!("  members {}", in_a_line(&members));
    }
    for group in status["groups"].as_array().into_iter().flatten() {
        println!(
            "  group {:>2}  {:<9} term {:>4}  leader {:>4}  log {:>8}  sessions {:>6}  held {:>7}  waiting {:>5}  buckets {:>4}",
            group["group"],
            group["state"].as_str().unwrap_or("?"),
            group["term"],
            group["leader"],
            group["last_log"],
            group["sessions"],
            group["held"],
            group["waiting"],
            group["buckets"],
        );
    }
}

/// Prints locks as JSON, one per line.
pub async fn locks(args: LocksArgs) -> anyhow::Result<ExitCode> {
    for name in &args.names {
        let lock = args.at.read(async |api| api.show(name).await).await?;
        println!("{}", serde_json::to_string(&lock)?);
    }
    if !args.names.is_empty() && args.prefix.is_none() {
        return Ok(ExitCode::SUCCESS);
    }
    let prefix = percent_encode(args.prefix.as_deref().unwrap_or_default());
    all_nodes(
        &args.at,
        &format!("/v1/locks?prefix={prefix}"),
        |_, listed| {
            for lock in listed["locks"].as_array().into_iter().flatten() {
                println!("{lock}");
            }
        },
    )
    .await
}

/// Revokes a lock or ends a session.
pub async fn break_it(args: BreakArgs) -> anyhow::Result<ExitCode> {
    let what = args.session.as_ref().or(args.name.as_ref());
    let what = what.context("give a lock name or --session")?;
    let call = async |api: &Api| match args.session {
        Some(_) => api.break_session(what, &args.by).await,
        None => api.break_lock(what, args.fence, &args.by).await,
    };
    match args.at.ask(call).await {
        Ok(0) if args.session.is_none() => bail!(
            "{what}: nobody holds it{}",
            match args.fence {
                Some(fence) => format!(" under token {fence}"),
                None => String::new(),
            }
        ),
        Ok(count) => {
            println!("{what}: broken; {count} grants are taken back");
            Ok(ExitCode::SUCCESS)
        }
        Err(error) if nobody(&error) => {
            eprintln!("raftlock: {what}: {error}");
            Ok(ExitCode::from(NODE_DOWN))
        }
        Err(error) => bail!("{what}: {error}"),
    }
}

/// Sends a `POST` to an admin endpoint of one node.
pub async fn admin(args: NodeArgs, verb: &str) -> anyhow::Result<()> {
    let security = args.secure.security();
    let url = format!("{}/v1/admin/{verb}", security.base_url(&args.node)?);
    let said = answer(security.http(TIME)?.post(&url)).await;
    let said = said.with_context(|| args.node.clone())?;
    println!("{said}");
    match said["still_leading"].as_u64() {
        Some(left) if left > 0 => bail!(
            "{}: it still leads {left} groups; check that another replica is running and can take \
             over",
            args.node
        ),
        _ => Ok(()),
    }
}

/// Sends a request, and returns the response's JSON. An error response becomes an error.
async fn answer(request: RequestBuilder) -> anyhow::Result<Value> {
    let why = |error| anyhow::anyhow!(explain(&error));
    let value: Value = match request.send().await {
        Ok(answer) => answer.json().await.map_err(why)?,
        Err(error) => return Err(why(error)),
    };
    if let Some(error) = value.get("error") {
        let word = |key: &str| error[key].as_str().unwrap_or("?").to_owned();
        bail!("{}: {}", word("code"), word("message"));
    }
    Ok(value)
}
