//! `fencepost images`: builds and lists the Docker images of lock services.

use std::process::ExitCode;
use std::time::Duration;

use clap::Subcommand;
use comfy_table::Table;
use comfy_table::presets::UTF8_HORIZONTAL_ONLY;
use fencepost_checker::exit;
use fencepost_secrets::out::raw;
use fencepost_systems::host::docker::inspect_image;
use fencepost_systems::host::{HostError, docker};
use fencepost_systems::images::{self, AGENT, Image, RECIPES, Recipe, Say};
use indicatif::{ProgressBar, ProgressStyle};

use super::process::{Exit, OrFail, block_on};

/// Build or list the server images for --on docker
#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Cmd,
}

#[derive(Subcommand)]
enum Cmd {
    /// Build images from Debian packages; a run also builds any image that it lacks
    Build {
        /// The images to build; `agent` is the image for --on swarm [default: all server images]
        names: Vec<String>,
        /// Print JSON instead of text
        #[arg(long)]
        json: bool,
    },
    /// List the images, their packages, and whether they are built
    List {
        /// Print JSON instead of text
        #[arg(long)]
        json: bool,
    },
}

pub(crate) fn main(args: Args) -> Exit {
    let done = match args.command {
        Cmd::Build { names, json } => block_on(build(chosen(&names).or_fail(exit::USAGE)?, json))?,
        Cmd::List { json } => block_on(list(json))?,
    };
    done.or_fail(exit::HARNESS)?;
    Ok(ExitCode::SUCCESS)
}

fn chosen(names: &[String]) -> Result<Vec<&'static Recipe<'static>>, String> {
    if names.is_empty() {
        return Ok(RECIPES.iter().collect());
    }
    let known = || {
        RECIPES
            .iter()
            .map(|r| r.name)
            .collect::<Vec<_>>()
            .join(", ")
    };
    names
        .iter()
        .map(|n| {
            images::recipe_of(n)
                .or((n == AGENT.name).then_some(&AGENT))
                .ok_or_else(|| format!("unknown image {n:?}; use one of {}; the image of a system file is built by its first run with --on docker", known()))
        })
        .collect()
}

async fn build(recipes: Vec<&'static Recipe<'static>>, json: bool) -> Result<(), HostError> {
    let engine = docker::engine().await?;
    let mut built: Vec<Image> = Vec::new();
    for recipe in recipes {
        let bar = spinner(recipe.name);
        let shown = bar.clone();
        let say = Say::new(move |line| shown.set_message(line.to_string()));
        let image = match *recipe == AGENT {
            true => images::agent(&engine, &say).await,
            false => images::ensure(&engine, recipe, &say).await,
        };
        bar.finish_and_clear();
        let image = image?;
        if !json {
            println!(
                "{}  {}  ({})",
                recipe.name,
                image.name,
                image.packages.join(", ")
            );
        }
        built.push(image);
    }
    if json {
        raw(serde_json::json!({ "built": built }));
    }
    Ok(())
}

fn spinner(name: &str) -> ProgressBar {
    let bar = ProgressBar::new_spinner();
    let style = ProgressStyle::with_template("{spinner} {prefix} [{elapsed}] {wide_msg}");
    bar.set_style(style.unwrap_or_else(|_| ProgressStyle::default_spinner()));
    bar.set_prefix(name.to_string());
    bar.enable_steady_tick(Duration::from_millis(200));
    bar
}

async fn list(json: bool) -> Result<(), HostError> {
    let engine = docker::engine().await?;
    let mut rows = Vec::new();
    for recipe in RECIPES {
        let tag = recipe.tag();
        let built = inspect_image(&engine, &tag).await.is_ok();
        rows.push((recipe, tag, built));
    }
    if json {
        let all: Vec<_> = rows
            .iter()
            .map(|(r, tag, built)| {
                serde_json::json!({ "name": r.name, "base": r.base, "packages": r.packages,
                                    "image": tag, "built": built })
            })
            .collect();
        raw(serde_json::Value::from(all));
        return Ok(());
    }
    let mut table = Table::new();
    table
        .load_style(UTF8_HORIZONTAL_ONLY)
        .set_header(["name", "debian", "packages", "image", "built"]);
    for (r, tag, built) in rows {
        let built = if built { "yes" } else { "no" };
        table.add_row([r.name, r.base, &r.packages.join(" "), &tag, built]);
    }
    println!("{table}");
    Ok(())
}
