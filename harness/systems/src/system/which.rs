//! Identifies the lock service of a scenario or a test, by a built-in name or by a system file.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::de::value::MapAccessDeserializer;
use serde::de::{self, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::described::{check, split_params};
use super::registry::{open, open_file};
use super::{Definition, Origin, Params, Promises, System, SystemError, files, saved};
use crate::refusal::{self, Refusal};

#[derive(Clone, Debug, PartialEq, JsonSchema)]
#[schemars(untagged)]
pub enum Which {
    /// A built-in system, as listed by `fencepost list systems`.
    Named(String),
    Described(Arc<Definition>),
}

#[derive(Debug, thiserror::Error)]
pub enum FileError {
    #[error("cannot read system {path}: {cause}")]
    Unreadable { path: String, cause: std::io::Error },
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error(
        "{path} is in a run's folder, so Fencepost will not run its commands; copy it elsewhere if you trust it"
    )]
    OfARun { path: String },
}

/// The `[system]` table of a scenario file.
#[derive(Deserialize)]
struct Inline<T> {
    system: T,
}

impl Which {
    /// Interprets a `--system` value. If it contains a slash or ends in `.toml`, it is read as a
    /// file, relative to `dir`. Otherwise it names a built-in system. The file may also be a
    /// scenario with a `[system]` table.
    ///
    /// # Errors
    /// If the file cannot be read or is invalid.
    pub fn find(word: &str, dir: &Path) -> Result<Self, FileError> {
        fencepost_secrets::passwords::publish(word);
        if word.ends_with(".yml") || word.ends_with(".yaml") {
            let advice = format!(
                "a Compose file needs a system file that names its client; write service.toml with `compose_file = {word:?}` and a line such as `like = \"etcd\"`, or run `fencepost init` (see `fencepost explain docker`)"
            );
            return Err(FileError::Unreadable {
                path: word.into(),
                cause: std::io::Error::other(advice),
            });
        }
        if !refusal::is_path(word) || word.contains("://") {
            return Ok(Self::Named(super::registry::canonical(word).into()));
        }
        let path = dir.join(word).display().to_string();
        let text = refusal::load_settings(&path).map_err(|cause| FileError::Unreadable {
            path: path.clone(),
            cause,
        })?;
        let table = match toml::from_str::<Inline<toml::Table>>(&text) {
            Ok(_) => refusal::read::<Inline<Definition>>(&path, &text)?.system,
            Err(_) => refusal::read(&path, &text)?,
        };
        let mut found = Self::Described(Arc::new(table));
        found.settle(&path, &text)?;
        Ok(found)
    }

    /// Resolves the system of the scenario file at `path`. A path is read relative to that file,
    /// and an inline table records the file's location and is validated.
    ///
    /// # Errors
    /// The same as for [`Which::find`]. Errors in an inline table give its position in `text`.
    pub fn settle(&mut self, path: &str, text: &str) -> Result<(), FileError> {
        match self {
            Self::Named(word) => {
                let dir = Path::new(path).parent().unwrap_or(Path::new(""));
                *self = Self::find(word, dir)?;
            }
            Self::Described(table) => {
                let table = Arc::make_mut(table);
                table.placed(path);
                not_of_a_run(path, table)?;
                table
                    .read_compose_file()
                    .map_err(|why| Refusal::near(path, text, "compose_file", why))?;
                check::check(table, path, text)?;
                table.origin = Some(Origin::at(path));
                saved::mask_in_logs(table);
            }
        }
        Ok(())
    }

    #[must_use]
    pub fn name(&self) -> &str {
        match self {
            Self::Named(name) => name,
            Self::Described(table) => &table.name,
        }
    }

    /// The system's file, followed by the files that it inherits from.
    fn files(&self) -> impl Iterator<Item = Arc<Definition>> {
        let built_in = |name: &str| files::find(name)?.ok();
        let own = match self {
            Self::Named(name) => built_in(name),
            Self::Described(table) => Some(table.clone()),
        };
        std::iter::successors(own, move |file| built_in(&file.like))
    }

    /// Returns `given` plus a system file's defaults, except the parameters for the file's own use.
    pub fn settings(&self, given: &Params) -> Params {
        match self {
            Self::Described(file) => split_params(file, given.clone()).1,
            Self::Named(_) => given.clone(),
        }
    }

    /// The promises in the user's own system file. A built-in system has none.
    pub fn own_promises(&self) -> Option<&Promises> {
        match self {
            Self::Described(file) => Some(&file.promises),
            Self::Named(_) => None,
        }
    }

    /// Whether both are one built-in system, or come from one file, however its path is spelt.
    pub fn is_same(&self, other: &Which) -> bool {
        let file = |system: &Which| match system {
            Self::Described(table) => Path::new(&table.origin.as_ref()?.path).canonicalize().ok(),
            Self::Named(_) => None,
        };
        self == other || file(self).is_some_and(|own| Some(own) == file(other))
    }

    /// Whether a session ends by design if its server fails a health check.
    pub fn has_health_checks(&self) -> bool {
        self.files().find_map(|d| d.promises.health_checks) == Some(true)
    }

    /// Whether a system file promises that the tokens of all locks come from one counter.
    pub fn has_one_counter(&self) -> Option<bool> {
        self.files().find_map(|d| d.promises.one_counter)
    }

    /// The multiple of its TTL for which a session may last without a renewal.
    #[must_use]
    pub fn expiry_factor(&self) -> u32 {
        let stated = self.files().find_map(|d| d.promises.expiry_factor);
        stated.unwrap_or(1)
    }

    /// Checks that the system can be tested without a worker from the command line.
    ///
    /// # Errors
    /// If its file names no client.
    pub fn require_client(&self) -> Result<(), String> {
        match self {
            Self::Described(table) if table.lacks_client() => Err(format!(
                "system `{self}` has no lock client; give your worker's command on the command line, or set `worker` or `client` in its file"
            )),
            _ => Ok(()),
        }
    }

    /// Whether its file names a worker.
    pub fn has_worker(&self) -> bool {
        matches!(self, Self::Described(file) if !file.worker.is_empty())
    }

    /// Configures the system with these parameters.
    ///
    /// # Errors
    /// The same as for [`super::open`].
    pub fn open(&self, params: Params) -> Result<Box<dyn System>, SystemError> {
        match self {
            Self::Named(name) => open(name, params),
            Self::Described(table) => open_file(table, params),
        }
    }
}

/// Refuses to run commands from a system file inside a run folder, which may not be trustworthy.
fn not_of_a_run(path: &str, table: &Definition) -> Result<(), FileError> {
    let commands =
        !table.commands().is_empty() || !table.worker.is_empty() || table.compose_file.is_some();
    let beside = |name: &str| Path::new(path).with_file_name(name).exists();
    if commands && beside("run.json") && beside("history.jsonl") {
        return Err(FileError::OfARun { path: path.into() });
    }
    Ok(())
}

impl From<&str> for Which {
    fn from(name: &str) -> Self {
        Self::Named(name.into())
    }
}

impl fmt::Display for Which {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl Serialize for Which {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Named(name) => name.serialize(s),
            Self::Described(table) => table.said().serialize(s),
        }
    }
}

impl<'de> Deserialize<'de> for Which {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        struct Either;
        impl<'de> Visitor<'de> for Either {
            type Value = Which;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("the name of a lock service, the path of its file, or a table that describes it")
            }

            fn visit_str<E: de::Error>(self, name: &str) -> Result<Which, E> {
                Ok(name.into())
            }

            fn visit_map<A: MapAccess<'de>>(self, table: A) -> Result<Which, A::Error> {
                let table = Definition::deserialize(MapAccessDeserializer::new(table))?;
                Ok(Which::Described(Arc::new(table)))
            }
        }
        d.deserialize_any(Either)
    }
}
