//! Collects the secrets in this process's arguments, environment and TOML files, so that they can
//! be hidden wherever their values appear later.
//!
//! When Fencepost saves a command line so that it can be repeated, it writes a reference such as
//! `{secret:DB_PASSWORD}` in place of each secret. When it reads a reference, it substitutes the
//! value of the environment variable of that name.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;

use parking_lot::RwLock;
use serde_json::Value;

use super::dictionary::{Dictionary, Entry, Found};
use super::patterns::{self, is_secret, is_secret_number};
use super::spelling::{is_distinctive, looks_generated, quoted_forms};

const REFERENCE: &str = "{secret:";

/// The environment variable in which [`bequest`] passes the secrets on.
const BEQUEST: &str = "FENCEPOST_MASKED";

/// A shorter value is more likely a switch, as in `USE_AUTH=1`, than a password.
const SHORTEST_WORD: usize = 4;

/// The options and keys whose value is a whole command line.
const COMMAND_LINES: [&str; 9] = [
    "--worker",
    "--command",
    "--setup",
    "--check",
    "worker",
    "workers",
    "app",
    "setup",
    "check",
];

/// The options and keys whose values have names that the user chooses.
const USER_NAMED: [&str; 4] = ["--env", "--param", "env", "params"];

/// The secrets, each named after the environment variable that holds it.
static SECRETS: RwLock<Dictionary> = RwLock::new(Dictionary::new());

/// The names and paths of systems and scenarios, which [`publish`] has declared not to be secret.
static PUBLIC: RwLock<BTreeSet<String>> = RwLock::new(BTreeSet::new());

/// Declares the name or path of a system or scenario to be public. A secret that is part of such a
/// name is masked only where its context shows that it is a credential.
pub fn publish(name: &str) {
    // A URL that was given in place of a name must not make its password public.
    if patterns::find(name.as_bytes()).is_empty() {
        PUBLIC.write().insert(name.into());
    }
}

/// The environment variable with which a helper process can [`inherit`] the secrets.
pub(super) fn bequest() -> (String, String) {
    let known = serde_json::json!([variables(), *PUBLIC.read()]);
    (BEQUEST.into(), known.to_string())
}

/// Learns the secrets in a parent's [`bequest`], so that this process masks JSON in the same way.
pub(super) fn inherit() {
    let known = std::env::var(BEQUEST).unwrap_or_default();
    let (secrets, public): (Vec<(String, String)>, Vec<String>) =
        serde_json::from_str(&known).unwrap_or_default();
    for (variable, value) in secrets {
        add(Some(&variable), &value);
    }
    PUBLIC.write().extend(public);
}

pub(super) fn is_masked_anywhere(value: &str) -> bool {
    is_distinctive(value) && !is_public(value)
}

fn is_public(value: &str) -> bool {
    PUBLIC.read().iter().any(|name| name.contains(value))
}

/// Whether a user's setting is a credential. Here, a name such as `lock_token` counts as one too.
pub(super) fn is_secret_setting(name: &str, value: &str) -> bool {
    let lower = name.to_ascii_lowercase();
    is_secret(name.as_bytes(), value.as_bytes())
        || lower.ends_with("token") && is_secret(b"token", value.as_bytes())
        || lower.ends_with("key") && looks_generated(value)
}

/// Registers a secret. `variable` is the environment variable that holds it, if there is one.
fn add(variable: Option<&str>, value: &str) {
    let mut secrets = SECRETS.write();
    let is_free = |name: &String| {
        std::env::var_os(name).is_none() && secrets.entries().iter().all(|s| s.name != *name)
    };
    let mut numbered = (1..).map(|n| format!("FENCEPOST_SECRET_{n}"));
    let variable = variable.map(Into::into).or_else(|| numbered.find(is_free));
    secrets.insert(&variable.unwrap_or_default(), value);
}

/// Registers a value as a secret, unless it is only a placeholder, a variable or the path of a
/// file.
fn add_literal(variable: Option<&str>, value: &str) {
    let is_variable = value.strip_prefix('$').is_some_and(|name| {
        name.starts_with(['{', '(']) || name.chars().all(|c| c.is_ascii_uppercase() || c == '_')
    });
    let is_placeholder = value.starts_with('{') && value.ends_with('}');
    if !is_variable && !is_placeholder && !Path::new(value).exists() {
        add(variable, value);
    }
}

fn learn_patterns(text: &str) {
    // In other text, a quote ends a URL. In a setting, it can be part of the password.
    let unquoted = text.replace('"', "_");
    let in_urls = patterns::in_urls(unquoted.as_bytes());
    for range in patterns::find(text.as_bytes()).into_iter().chain(in_urls) {
        add_literal(None, text.get(range).unwrap_or_default());
    }
}

/// Collects the secrets in one variable of the environment.
pub(super) fn learn_variable(name: &str, value: &str) {
    if is_secret_setting(name, value) && !matches!(name, "PWD" | "OLDPWD") {
        add_literal(Some(name), value);
    }
    // A variable such as `ETCDCTL_USER` takes what the option takes, which can be `root:PASSWORD`.
    if name.ends_with("USER") {
        learn_patterns(&format!("--user {value}"));
    }
    learn_patterns(value);
}

/// Collects the secrets in the setting `name`. An array may be the words of a command.
pub fn learn(name: &str, value: &Value) {
    match value {
        Value::String(line) if COMMAND_LINES.contains(&name) => match shlex::split(line) {
            Some(words) => learn("", &words.into()),
            None => learn_patterns(line),
        },
        Value::String(text) if is_secret_setting(name, text) => add_literal(None, text),
        Value::String(text) => {
            learn_patterns(text);
            if let Some((inner, value)) = text.split_once('=')
                && inner
                    .chars()
                    .all(|c| c.is_alphanumeric() || "_-.".contains(c))
            {
                let json = serde_json::from_str(value).ok().filter(Value::is_object);
                learn_field(name, inner, &json.unwrap_or_else(|| value.into()));
            }
        }
        Value::Number(number) if is_secret_number(name) => add(None, &number.to_string()),
        Value::Object(fields) => {
            for (inner, value) in fields {
                learn_field(name, inner, value);
            }
        }
        Value::Array(items) => {
            let mut option = name;
            for item in items {
                let word = item.as_str().unwrap_or_default();
                let is_option = word.starts_with("--");
                learn(if is_option { "" } else { option }, item);
                option = if is_option && !word.contains('=') {
                    word
                } else {
                    name
                };
            }
            let words: Vec<&str> = items.iter().filter_map(Value::as_str).collect();
            learn_patterns(&words.join("\0"));
        }
        _ => {}
    }
}

/// Collects the secrets in the field `name` of the setting `outer`.
fn learn_field(outer: &str, name: &str, value: &Value) {
    let is_variable = !name.contains(char::is_lowercase);
    let is_user_named = is_variable || USER_NAMED.contains(&outer);
    match value.as_str() {
        Some(text) if is_user_named && looks_generated(text) => add_literal(None, text),
        _ => learn(name, value),
    }
}

/// Finds the secrets in `text`. A secret that could occur by chance, such as `postgres`, counts
/// only at the start of one of the `recognised` ranges.
fn occurrences<'a>(
    secrets: &'a Dictionary,
    text: &[u8],
    recognised: &[Range<usize>],
) -> Vec<Found<'a>> {
    let mut found = secrets.find(text);
    found.retain(|Found { range, entry }| {
        is_masked_anywhere(&entry.value) || recognised.iter().any(|r| r.start == range.start)
    });
    found
}

/// The ranges of the [`occurrences`] of known secrets.
pub(super) fn find(text: &[u8], recognised: &[Range<usize>]) -> Vec<Range<usize>> {
    let secrets = SECRETS.read();
    let found = occurrences(&secrets, text, recognised).into_iter();
    found.map(|found| found.range).collect()
}

/// Like [`find`], but a secret that could occur by chance, such as `sunshine` or `1234`, counts
/// wherever it stands as a whole word. Use it only for text on which no verdict depends.
pub(super) fn find_with_words(text: &[u8]) -> Vec<Range<usize>> {
    let is_word = |range: &Range<usize>| {
        let neighbours = [text[..range.start].last(), text.get(range.end)];
        !neighbours
            .into_iter()
            .flatten()
            .any(u8::is_ascii_alphanumeric)
    };
    let secrets = SECRETS.read();
    let mut found = secrets.find_with_fragments(text);
    found.retain(|Found { range, entry }| {
        let value = &entry.value;
        (is_distinctive(value) || value.len() >= SHORTEST_WORD && is_word(range))
            && !is_public(value)
    });
    found.into_iter().map(|found| found.range).collect()
}

/// The positions from which the rest of `text` may be the start of a secret.
pub(super) fn unfinished(text: &[u8]) -> Vec<usize> {
    SECRETS.read().unfinished(text)
}

/// Finds the secrets in an owner, each with its [`label`].
pub(super) fn labels(owner: &[u8]) -> Vec<(Range<usize>, String)> {
    let secrets = SECRETS.read();
    let found = occurrences(&secrets, owner, &patterns::find(owner));
    found.into_iter().map(label).collect()
}

/// Pairs an occurrence with a reference. Unlike [`reference`], it is the same for every spelling.
pub(super) fn label(found: Found<'_>) -> (Range<usize>, String) {
    (found.range, format!("{REFERENCE}{}}}", found.entry.name))
}

/// The reference to an environment variable that replaces a secret in saved text. Each encoding of
/// a secret gets its own variable, so that the reference resolves to the same spelling.
pub(super) fn reference(spelled: &str) -> String {
    let variable = || {
        let is_same = |secret: &&Entry| quoted_forms(&secret.value).iter().any(|f| f == spelled);
        Some(SECRETS.read().entries().iter().find(is_same)?.name.clone())
    };
    if variable().is_none() {
        add(None, spelled);
    }
    format!("{REFERENCE}{}}}", variable().unwrap_or_default())
}

/// The name and value of each variable that a child process needs to resolve `{secret:NAME}`.
pub fn variables() -> Vec<(String, String)> {
    let pair = |secret: &Entry| (secret.name.clone(), secret.value.clone());
    SECRETS.read().entries().iter().map(pair).collect()
}

/// Replaces each `{secret:NAME}` in `text` by its secret, after applying `quote` to the secret.
///
/// # Errors
/// If a variable is not set.
pub(super) fn resolve(mut text: &str, quote: fn(&str) -> String) -> Result<String, String> {
    let mut resolved = String::new();
    while let Some((before, rest)) = text.split_once(REFERENCE)
        && let Some((name, after)) = rest.split_once('}')
    {
        let known = variables().into_iter().find(|(known, _)| known == name);
        let value = known.map(|(_, value)| value);
        let value = value.or_else(|| std::env::var(name).ok()).ok_or_else(|| {
            format!("the variable {name} is not set; export it with the password that replaces {REFERENCE}{name}}}")
        })?;
        add(Some(name), &value);
        resolved.extend([before, &quote(&value)]);
        text = after;
    }
    Ok(resolved + text)
}
