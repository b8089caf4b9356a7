//! Collects the secrets in this process's arguments, environment and TOML files, so that they can
//! be hidden wherever their values appear later.
//!
//! When Fencepost saves a command line so that it can be repeated, it writes a reference such as
//! `{secret:DB_PASSWORD}` in place of each secret. When it reads a reference, it substitutes the
//! value of the environment variable of that name.

use std::ops::Range;
use std::path::Path;

use memchr::memmem::find_iter;
use parking_lot::RwLock;
use serde_json::Value;

use super::patterns::{self, is_secret};

const REFERENCE: &str = "{secret:";

/// The options and keys whose value is a whole command line.
const COMMAND_LINES: [&str; 4] = ["--worker", "--command", "worker", "workers"];

struct Secret {
    variable: String,
    value: String,
}

static SECRETS: RwLock<Vec<Secret>> = RwLock::new(Vec::new());

/// `variable` is the one that has this value, if any.
fn add(variable: Option<&str>, value: &str) {
    let mut secrets = SECRETS.write();
    let is_new = !secrets.iter().any(|known| known.value == value);
    if is_new && !value.is_empty() {
        let is_free = |name: &String| {
            std::env::var_os(name).is_none() && secrets.iter().all(|s| s.variable != *name)
        };
        let mut numbered = (1..).map(|n| format!("FENCEPOST_SECRET_{n}"));
        let variable = variable.map(Into::into).or_else(|| numbered.find(is_free));
        secrets.extend(variable.map(|variable| Secret {
            variable,
            value: value.into(),
        }));
    }
}

/// Adds a value, unless it only stands for a secret: a placeholder, a variable or a file.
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
    for range in patterns::find(text.as_bytes()) {
        add_literal(None, text.get(range).unwrap_or_default());
    }
}

pub(crate) fn learn_environment() {
    for (name, value) in std::env::vars_os() {
        let (Some(name), Some(value)) = (name.to_str(), value.to_str()) else {
            continue;
        };
        if is_secret(name.as_bytes(), value.as_bytes()) && !matches!(name, "PWD" | "OLDPWD") {
            add_literal(Some(name), value);
        }
        learn_patterns(value);
    }
}

/// Collects the secrets in the setting `name`. An array may be the words of a command.
pub(crate) fn learn(name: &str, value: &Value) {
    match value {
        Value::String(line) if COMMAND_LINES.contains(&name) => match shlex::split(line) {
            Some(words) => learn("", &words.into()),
            None => learn_patterns(line),
        },
        Value::String(text) if is_secret(name.as_bytes(), text.as_bytes()) => {
            add_literal(None, text);
        }
        Value::String(text) => {
            learn_patterns(text);
            if let Some((name, value)) = text.split_once('=')
                && name
                    .chars()
                    .all(|c| c.is_alphanumeric() || "_-.".contains(c))
            {
                let json = serde_json::from_str(value).ok().filter(Value::is_object);
                learn(name, &json.unwrap_or_else(|| value.into()));
            }
        }
        Value::Object(fields) => fields.iter().for_each(|(name, value)| learn(name, value)),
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

/// Whether a text is unlikely to occur by chance. The password `postgres` is not.
fn is_distinctive(value: &str) -> bool {
    let is_word = value.len() <= 10 && value.bytes().all(|byte| byte.is_ascii_lowercase());
    value.len() >= 6 && !is_word && value.parse::<f64>().is_err()
}

/// A text as it stands between double quotes in JSON or TOML.
pub(super) fn escaped(value: &str) -> String {
    let quoted = Value::from(value).to_string();
    quoted[1..quoted.len() - 1].into()
}

/// Where `text` has secrets, each with its reference. One that is not distinctive counts only at
/// the start of one of the `recognised` credentials.
pub(super) fn find(text: &[u8], recognised: &[Range<usize>]) -> Vec<(Range<usize>, String)> {
    let mut found = Vec::new();
    for Secret { variable, value } in SECRETS.read().iter() {
        let mut forms = vec![value.clone(), escaped(value), value.replace('\'', r"'\''")];
        forms.dedup();
        for form in &forms {
            for start in find_iter(text, form) {
                if is_distinctive(value) || recognised.iter().any(|range| range.start == start) {
                    found.push((
                        start..start + form.len(),
                        format!("{REFERENCE}{variable}}}"),
                    ));
                }
            }
        }
    }
    found
}

/// The variables that a child process needs to resolve the references.
pub(crate) fn variables() -> Vec<(String, String)> {
    let pair = |secret: &Secret| (secret.variable.clone(), secret.value.clone());
    SECRETS.read().iter().map(pair).collect()
}

/// Replaces each reference by its secret, which `quote` can escape.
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
            format!("the variable {name} is not set; export the password that belongs in place of {REFERENCE}{name}}}")
        })?;
        add(Some(name), &value);
        resolved.extend([before, &quote(&value)]);
        text = after;
    }
    Ok(resolved + text)
}
