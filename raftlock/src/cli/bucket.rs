//! `raftlock bucket list | move | spread`: which group keeps how much of the name space.

use std::ops::RangeInclusive;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::ensure;
use raftlock::buckets::{BUCKETS, Bucket, bucket_of};
use raftlock_client::{Buckets, CallError};

use super::{Endpoints, LOOK, told};

/// Show or change which groups keep the 4,096 buckets of names, while the cluster serves
#[derive(Debug, clap::Args)]
pub struct BucketArgs {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, clap::Subcommand)]
enum Verb {
    /// Show how many buckets each group keeps
    List {
        #[command(flatten)]
        at: Endpoints,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Move buckets to a group, with the locks that are held in them
    Move {
        /// Buckets, such as 17 or 0-255
        #[arg(value_parser = range, required_unless_present = "lock")]
        buckets: Vec<RangeInclusive<Bucket>>,
        /// The bucket of this lock; may be repeated
        #[arg(long, value_name = "NAME")]
        lock: Vec<String>,
        /// The group
        #[arg(long, value_name = "GROUP")]
        to: u32,
        #[command(flatten)]
        rest: Rest,
    },
    /// Deal all buckets out evenly, moving as few as can be
    Spread {
        /// Over these groups, separated by commas [default: all]
        #[arg(long, value_name = "GROUPS", value_delimiter = ',')]
        over: Vec<u32>,
        #[command(flatten)]
        rest: Rest,
    },
}

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Exit code: 0 once all buckets are there; 1 if it was refused, or took longer, in which case it goes on; 69 if no node was reached."
)]
struct Rest {
    #[command(flatten)]
    at: Endpoints,
    /// Wait so long for the buckets to arrive, in seconds; 0 does not wait
    #[arg(long, default_value_t = 120)]
    wait: u32,
}

fn range(text: &str) -> Result<RangeInclusive<Bucket>, String> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    match (first.parse::<Bucket>(), last.parse::<Bucket>()) {
        (Ok(first), Ok(last)) if first <= last && usize::from(last) < BUCKETS => Ok(first..=last),
        _ => Err(format!("write N or FIRST-LAST, of 0 to {}", BUCKETS - 1)),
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
        "agreed, but not all buckets have arrived; it goes on, see `raftlock bucket list`"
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
