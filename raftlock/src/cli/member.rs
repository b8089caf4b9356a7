//! `raftlock member list | add | remove | replace`: shows and changes the cluster's replicas.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::bail;
use raftlock::args::parse_peer;
use raftlock_client::Members;

use super::{Endpoints, LOOK, told};

/// Show, add or remove the replicas of a running cluster
#[derive(Debug, clap::Args)]
pub struct MemberArgs {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, clap::Subcommand)]
enum Verb {
    /// Show all replicas
    List {
        #[command(flatten)]
        at: Endpoints,
        /// Print JSON instead of text
        #[arg(long)]
        json: bool,
    },
    /// Add replicas
    ///
    /// First start each new replica with --join, an empty data directory and an id that has never
    /// been used.
    Add {
        /// The ids and peer addresses of the new replicas
        #[arg(required = true, value_name = "ID=HOST:PORT", value_parser = parse_peer)]
        new: Vec<(u64, String)>,
        #[command(flatten)]
        rest: Rest,
    },
    /// Remove replicas, whether or not they are running; they stop and can never rejoin
    Remove {
        /// The ids of the replicas
        #[arg(required = true, value_name = "ID")]
        old: Vec<u64>,
        #[command(flatten)]
        rest: Rest,
    },
    /// Replace a replica that is dead or has lost its data
    ///
    /// First start the new replica as described for `add`.
    Replace {
        /// The id of the old replica
        #[arg(value_name = "OLD")]
        old: u64,
        /// The id and peer address of the new replica
        #[arg(value_name = "ID=HOST:PORT", value_parser = parse_peer)]
        new: (u64, String),
        #[command(flatten)]
        rest: Rest,
    },
}

#[derive(Debug, clap::Args)]
#[command(
    after_help = "The exit code is 0 once all groups have applied the change, 1 if it was rejected or --wait ran out, and 69 if no node was reachable. If --wait runs out, the change continues in the background."
)]
struct Rest {
    #[command(flatten)]
    at: Endpoints,
    /// How many seconds to wait for all groups to apply the change; 0 returns immediately
    #[arg(long, default_value_t = 120)]
    wait: u64,
}

/// Shows or changes the members.
pub async fn run(args: MemberArgs) -> anyhow::Result<ExitCode> {
    let (new, old, rest) = match args.verb {
        Verb::List { at, json } => {
            let shown = at.read(async |api| api.members().await).await;
            return told(shown, |members| match json {
                true => println!("{}", serde_json::json!(members)),
                false => print(members),
            });
        }
        Verb::Add { new, rest } => (new, Vec::new(), rest),
        Verb::Remove { old, rest } => (Vec::new(), old, rest),
        Verb::Replace { old, new, rest } => (vec![new], vec![old], rest),
    };
    let add: BTreeMap<u64, String> = new.into_iter().collect();
    let changed = rest
        .at
        .ask(async |api| api.change_members(&add, &old).await)
        .await;
    let agreed = match changed {
        Ok(agreed) => agreed,
        Err(error) => return told(Err(error), print),
    };
    // Prefer the members that stay, because the given endpoints may be among those that leave.
    let stay = agreed
        .members
        .into_iter()
        .filter(|member| member.state != "leaving");
    let known = stay.map(|member| member.url).filter(|url| !url.is_empty());
    let mut at = rest.at.clone();
    at.endpoints = known.chain(rest.at.endpoints).collect();
    let until = Instant::now() + Duration::from_secs(rest.wait);
    loop {
        let seen = at.read(async |api| api.members().await).await;
        let is_there = |members: &Members| {
            let has = |id: &u64| members.members.iter().any(|member| member.node == *id);
            members.settled && add.keys().all(has) && !old.iter().any(has)
        };
        if Instant::now() >= until || seen.as_ref().is_ok_and(is_there) {
            let over = seen.as_ref().is_ok_and(is_there);
            let code = told(seen, print)?;
            if !over && rest.wait > 0 {
                bail!(
                    "the change was accepted, but not all groups have applied it; it continues in \
                     the background (see `raftlock member list`)"
                );
            }
            return Ok(code);
        }
        tokio::time::sleep(LOOK).await;
    }
}

fn print(members: &Members) {
    for member in &members.members {
        println!(
            "replica {:>2}  {:<8} peer {}  clients {}",
            member.node,
            member.state,
            member.peer,
            if member.url.is_empty() {
                "?"
            } else {
                &member.url
            }
        );
    }
}
