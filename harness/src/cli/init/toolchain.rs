//! Recognises the kind of project in the current folder.

use std::collections::BTreeMap;
use std::fs;

use serde::Deserialize;

use super::templates::template;

#[derive(Clone, Copy, PartialEq, clap::ValueEnum, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Language {
    Python,
    Go,
    Java,
    Node,
    Rust,
}

/// How a worker is written, built and run in one kind of project. `toolchains.toml` describes the
/// fields.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Toolchain {
    pub language: Option<Language>,
    needs: Vec<Vec<String>>,
    unless: Vec<String>,
    pub folders: Vec<String>,
    pub worker: String,
    pub edits: Vec<[String; 3]>,
    pub build: Option<String>,
    pub run: String,
    pub steps: Vec<String>,
    pub note: String,
}

impl Toolchain {
    /// The first toolchain that fits the project in the current folder.
    pub(super) fn detect(language: Option<Language>) -> Toolchain {
        let text = template("toolchains.toml").unwrap_or_default();
        let mut file: BTreeMap<String, Vec<Toolchain>> =
            toml::from_str(text).expect("a test reads the embedded toolchains");
        let is_there = |need: &String| {
            let (name, text) = need.split_once(':').unwrap_or((need, ""));
            let has_text = |line: &str| {
                !line.trim().starts_with("//") && line.to_lowercase().contains(&text.to_lowercase())
            };
            fs::read(name).is_ok_and(|file| {
                text.is_empty() || String::from_utf8_lossy(&file).lines().any(has_text)
            })
        };
        let fits = |toolchain: &Toolchain| {
            let is_wanted = language.is_none() || language == toolchain.language;
            is_wanted
                && !toolchain.unless.iter().any(is_there)
                && toolchain.needs.iter().all(|any| any.iter().any(is_there))
        };
        let mut all = file.remove("toolchain").into_iter().flatten();
        all.find(fits)
            .expect("each language has a toolchain without needs")
    }

    /// Whether it was chosen because the current folder has a project of its kind.
    pub(super) fn has_project(&self) -> bool {
        !self.needs.is_empty()
    }

    /// The line of a gate file that builds the worker. It is empty if none is needed.
    pub(super) fn build_line(&self) -> String {
        let line = (self.build.as_ref()).map(|command| format!("build = {command:?}\n"));
        line.unwrap_or_default()
    }

    /// The text of the worker template `name`, which is the name of a system or `skeleton`.
    pub(super) fn source(&self, name: &str) -> Option<&'static str> {
        let (language, _) = self.folders.first()?.split_once('/')?;
        let (_, extension) = self.worker.rsplit_once('.')?;
        template(&format!("{language}/{name}.{extension}"))
    }
}
