//! Parses and runs the commands in a system file, such as a readiness check. A command runs either
//! next to a server or on the controller's machine, and its output is saved in `logs/commands.log`.

use std::fmt;
use std::fs::File;
use std::io::Write;
use std::time::Duration;

use fencepost_reports::words::clip;
use fencepost_secrets::passwords::mask;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::{self, MapAccess, SeqAccess, Visitor, value};
use serde::{Deserialize, Deserializer, Serialize};

use crate::host::{Host, Ran};
use crate::system::http;

/// The default timeout of a command.
const WITHIN: Duration = Duration::from_secs(2);
/// The most characters that are logged of one output. A readiness check runs every 50 ms.
const MAX_LOGGED: usize = 10_000;

/// The output of a command, or why it failed.
pub(super) type Outcome = Result<String, String>;

/// A command, as a list of words. `["a", "b"]` is short for `{ run = ["a", "b"] }`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[schemars(schema_with = "command_schema")]
pub struct Command {
    pub run: Vec<String>,
    pub on: Place,
    /// A text that the command's output must contain.
    pub says: Option<String>,
    #[serde(with = "humantime_serde")]
    pub within: Duration,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Place {
    /// The command runs with the server's network, files and programs.
    #[default]
    Node,
    /// The command runs on the controller's machine, which can reach every server.
    Controller,
    /// An HTTP request from this machine. Its words are the method, the URL or path, the body
    /// and the bearer token, of which the last two may be empty.
    Http,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Node => "beside the server",
            Self::Controller => "on this machine",
            Self::Http => "as an HTTP request",
        })
    }
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "CommandTable")]
struct Table {
    #[serde(default)]
    run: Vec<String>,
    /// A URL, or a path at the node's own port.
    http: Option<String>,
    method: Option<String>,
    body: Option<String>,
    token: Option<String>,
    #[serde(default)]
    on: Place,
    says: Option<String>,
    #[serde(
        default,
        deserialize_with = "fencepost_history::units::optional_duration"
    )]
    #[schemars(with = "Option<String>")]
    within: Option<Duration>,
}

pub(super) fn is_url(text: &str) -> bool {
    text.starts_with("http://") || text.starts_with("https://")
}

/// The start of a command's output, for an error message. It is masked first, because a part of a
/// secret would not be recognised.
pub(super) fn excerpt(output: &str) -> String {
    clip(&mask(output.trim()), 300)
}

impl TryFrom<Table> for Command {
    type Error = &'static str;

    fn try_from(t: Table) -> Result<Self, Self::Error> {
        let (run, on) = match t.http {
            Some(_) if !t.run.is_empty() => {
                return Err("a command has `run` and `http`; remove one");
            }
            Some(url) => {
                if !url.starts_with('/') && !is_url(&url) {
                    return Err("`http` must be a path such as \"/status\", or a whole URL");
                }
                let usual = if t.body.is_some() { "POST" } else { "GET" };
                let method = t.method.map_or(usual.into(), |name| name.to_uppercase());
                let (body, token) = (t.body.unwrap_or_default(), t.token.unwrap_or_default());
                (vec![method, url, body, token], Place::Http)
            }
            None if t.method.or(t.body).or(t.token).is_some() => {
                return Err("`method`, `body` and `token` need an HTTP request; set `http` too");
            }
            None => (t.run, t.on),
        };
        if run.first().is_none_or(String::is_empty) {
            return Err("the command is empty");
        }
        Ok(Self {
            run,
            on,
            says: t.says,
            within: t.within.unwrap_or(WITHIN),
        })
    }
}

fn command_schema(generator: &mut SchemaGenerator) -> Schema {
    let words = generator.subschema_for::<Vec<String>>();
    let table = generator.subschema_for::<Table>();
    json_schema!({ "anyOf": [words, table] })
}

impl<'de> Deserialize<'de> for Command {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        struct Either;
        impl<'de> Visitor<'de> for Either {
            type Value = Table;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a command, as a list of words or a table with `run` or `http`")
            }

            fn visit_seq<A: SeqAccess<'de>>(self, words: A) -> Result<Table, A::Error> {
                let run = Vec::deserialize(value::SeqAccessDeserializer::new(words))?;
                Ok(Table {
                    run,
                    ..Table::default()
                })
            }

            fn visit_map<A: MapAccess<'de>>(self, table: A) -> Result<Table, A::Error> {
                Table::deserialize(value::MapAccessDeserializer::new(table))
            }
        }
        let table = d.deserialize_any(Either)?;
        table.try_into().map_err(de::Error::custom)
    }
}

/// The conditions under which a node is ready. All that are set must hold. If none is set, its port
/// only has to accept a connection.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Ready {
    /// A URL, or a path at the node's port, that must return 2xx.
    pub http: Option<String>,
    /// The bearer token to send with the request to `http`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// A command that must succeed, and print `says` if that is set.
    pub run: Vec<String>,
    pub on: Place,
    pub says: Option<String>,
    /// A text that the node's log must contain.
    pub log: Option<String>,
    /// How long the service may take to serve again after a fault, such as an election.
    #[serde(deserialize_with = "fencepost_history::units::optional_duration")]
    #[serde(serialize_with = "humantime_serde::serialize")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub recovery: Option<Duration>,
}

impl Command {
    /// Runs a command whose placeholders are filled in, and returns its output. `key` identifies it
    /// in errors and in the log.
    ///
    /// # Errors
    /// If it did not start, failed, timed out, or did not print the expected text.
    pub(super) async fn execute(&self, key: &str, host: &dyn Host, node: usize) -> Outcome {
        let (words, within) = (&self.run[..], self.within);
        let (ran, shown) = match self.on {
            Place::Node => (host.run_beside(node, words, within).await, words),
            Place::Controller => (host.run_here(words, within).await, words),
            Place::Http => (Ok(request(words, within).await), &words[..1]),
        };
        let line = format!("`{key}` ({})", fencepost_secrets::passwords::outline(shown));
        let Ran { ok, how, output } = ran.map_err(|e| format!("{line}: {e}"))?;
        let logged = clip(&mask(output.trim_end()), MAX_LOGGED);
        let entry = format!("node:{node} $ {line}\n{logged}\n[{how}]\n");
        let path = host.logs().join("commands.log");
        let log = File::options().create(true).append(true).open(path);
        if let Err(e) = log.and_then(|mut log| log.write_all(entry.as_bytes())) {
            tracing::warn!("the output of {line} could not be saved: {e}");
        }
        if !ok {
            let last = output.trim().lines().last().unwrap_or("it printed nothing");
            return Err(format!("{line}: {how}: {}", excerpt(last)));
        }
        match &self.says {
            Some(text) if !output.contains(text.as_str()) => Err(format!(
                "{line} was expected to print {text:?}, but printed {:?}",
                excerpt(&output)
            )),
            _ => Ok(output),
        }
    }
}

/// Sends the request that the words of a [`Place::Http`] command describe.
async fn request(words: &[String], within: Duration) -> Ran {
    let word = |nth: usize| words.get(nth).map_or("", String::as_str);
    let token = Some(word(3)).filter(|token| !token.is_empty());
    let sent = tokio::time::timeout(within, http::request(word(0), word(1), word(2), token));
    let (ok, how, output) = match sent.await {
        Ok(Ok(body)) => (true, "succeeded".into(), body),
        Ok(Err(why)) => (false, "failed".into(), why),
        Err(_) => (false, format!("no response within {within:?}"), "".into()),
    };
    Ran { ok, how, output }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[derive(Deserialize, Debug)]
    struct One {
        c: Command,
    }

    #[test]
    fn a_list_is_short_for_a_table() {
        let short: One = toml::from_str(r#"c = ["a", "b"]"#).unwrap();
        let long: One =
            toml::from_str(r#"c = { run = ["a", "b"], on = "node", within = "2s" }"#).unwrap();
        assert_eq!(short.c, long.c);
        let e = toml::from_str::<One>("c = []").unwrap_err();
        assert!(e.message().contains("empty"), "{e}");
        let e = toml::from_str::<One>(r#"c = { run = ["a"], where = "x" }"#).unwrap_err();
        assert!(e.message().contains("unknown field `where`"), "{e}");
    }
}
