//! `raftlock bucket list | move | spread`: shows and changes how locks are divided among Raft
//! groups. Each lock name hashes to a bucket, and these commands count or move whole buckets.

use std::ops::RangeInclusive;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::ensure;
use raftlock::buckets::{BUCKETS, Bucket, bucket_of};
use raftlock_client::{Buckets, CallError};

use super::{Endpoints, LOOK, told};

/// Show or change how lock names are spread over Raft groups
///
/// Each lock name belongs to one of 4,096 buckets, and each bucket to one group. Buckets can be
/// moved while the cluster is serving.
#[derive(Debug, clap::Args)]
pub struct BucketArgs {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, clap::Subcommand)]
enum Verb {
    /// Show how many buckets each group has
    List {
        #[command(flatten)]
        at: Endpoints,
        /// Print JSON instead of text
        #[arg(long)]
        json: bool,
    },
    /// Move buckets and their held locks to a group
    Move {
        /// The buckets to move, such as 17 or 0-255
        #[arg(value_parser = range, required_unless_present = "lock")]
        buckets: Vec<RangeInclusive<Bucket>>,
        /// Move the bucket that contains this lock; may be repeated
        #[arg(long, value_name = "NAME")]
        lock: Vec<String>,
        /// The destination group
        #[arg(long, value_name = "GROUP")]
        to: u32,
        #[command(flatten)]
        rest: Rest,
    },
    /// Spread the buckets evenly, moving as few as possible
    Spread {
        /// The groups to use, separated by commas [default: all]
        #[arg(long, value_name = "GROUPS", value_delimiter = ',')]
        over: Vec<u32>,
        #[command(flatten)]
        rest: Rest,
    },
}

#[derive(Debug, clap::Args)]
#[command(
    after_help = "The exit code is 0 once all buckets have moved, 1 if the move was rejected or --wait ran out, and 69 if no node was reachable. If --wait runs out, the move continues in the background."
)]
struct Rest {
    #[command(flatten)]
    at: Endpoints,
    /// How many seconds to wait for the move to finish; 0 returns immediately
    #[arg(long, default_value_t = 120)]
    wait: u32,
}

fn range(text: &str) -> Result<RangeInclusive<Bucket>, String> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    match (first.parse::<Bucket>(), last.parse::<Bucket>()) {
        (Ok(first), Ok(last)) if first <= last && usize::from(last) < BUCKETS => Ok(first..=last),
        _ => Err(format!(
            "write N or FIRST-LAST, with buckets from 0 to {}",
            BUCKETS - 1
        )),
    }
}

/// Shows or moves buckets.
pub async fn run(args: BucketArgs) -> anyhow::Result<ExitCode> {
    let (buckets, to, rest) = match args.verb {
        Verb::List { at, json } => {
            return told(look(&at).await, |buckets| match json {
                true => println!("{}", serde_json::json!(buckets)),
                false => print(buckets),
            });
        }
        Verb::Move {
            buckets,
            lock,
            to,
            rest,
        } => {
            let named = lock.iter().map(|name| bucket_of(name) as Bucket);
            let all: Vec<Bucket> = buckets.into_iter().flatten().chain(named).collect();
            (Some(all), vec![to], rest)
        }
        Verb::Spread { over, rest } => (None, over, rest),
    };
    let seen = spread(buckets.as_deref(), to, &rest).await;
    let late = rest.wait > 0 && seen.as_ref().is_ok_and(|seen| seen.moving > 0);
    let code = told(seen, print)?;
    ensure!(
        !late,
        "the move was accepted, but not all buckets have arrived; it continues in the background \
         (see `raftlock bucket list`)"
    );
    Ok(code)
}

async fn look(at: &Endpoints) -> Result<Buckets, CallError> {
    at.read(async |api| api.buckets().await).await
}

async fn spread(
    buckets: Option<&[Bucket]>,
    mut to: Vec<u32>,
    rest: &Rest,
) -> Result<Buckets, CallError> {
    if to.is_empty() {
        to.extend(0..look(&rest.at).await?.kept.len() as u32);
    }
    let mut seen = rest
        .at
        .ask(async |api| api.move_buckets(buckets, &to).await)
        .await?;
    let until = Instant::now() + Duration::from_secs(rest.wait.into());
    while seen.moving > 0 && Instant::now() < until {
        tokio::time::sleep(LOOK).await;
        seen = look(&rest.at).await?;
    }
    Ok(seen)
}

fn print(buckets: &Buckets) {
    for (group, kept) in buckets.kept.iter().enumerate() {
        println!("group {group:>2}  {kept:>4} buckets");
    }
    println!(
        "map {}, {} buckets to move",
        buckets.version, buckets.moving
    );
}
