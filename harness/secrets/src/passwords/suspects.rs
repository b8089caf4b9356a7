//! Collects the values that could be secrets although nothing marks them as such. They come from
//! the environment and from system files, and one rule judges both, whatever their names are.
//!
//! Many suspects are harmless, so they are masked only in text from other programs.

use std::ops::Range;
use std::path::Path;

use parking_lot::RwLock;
use serde_json::Value;

use super::dictionary::{Dictionary, Found};
use super::known::{self, is_masked_anywhere, is_secret_setting};
use super::spelling::{is_mixed, looks_generated, may_be_credential, names_code};

/// The variables in which shells and CI systems describe a session or a commit. A commit message
/// names the very classes and errors that a trace must show. A `*` stands for any text.
const DESCRIPTIVE: &str = "LANG LANGUAGE LC_ALL LC_COLLATE LC_CTYPE LC_MESSAGES TZ TERM COLORTERM \
    LS_COLORS HOSTNAME USER LOGNAME SUDO_USER SUDO_COMMAND BASH_FUNC_* *_VERSION \
    *BRANCH *BRANCH_NAME *COMMIT *COMMIT_MESSAGE \
    GITHUB_ACTION GITHUB_ACTOR GITHUB_EVENT_NAME GITHUB_JOB GITHUB_SHA GITHUB_WORKFLOW \
    GITHUB_REF GITHUB_REF_NAME GITHUB_BASE_REF GITHUB_HEAD_REF \
    GITHUB_REPOSITORY GITHUB_REPOSITORY_OWNER \
    CI_COMMIT_* CI_MERGE_REQUEST_* CI_JOB_NAME CI_JOB_STAGE CI_PROJECT_NAME CI_PROJECT_NAMESPACE \
    CI_PROJECT_PATH CI_PROJECT_TITLE CI_PROJECT_DESCRIPTION \
    BUILDKITE_MESSAGE BUILD_SOURCEVERSIONMESSAGE CHANGE_TITLE CIRCLE_JOB JOB_NAME";

/// The start of the names of the environment variables in which [`bequest`] passes suspects on.
const BEQUEST: &str = "FENCEPOST_SUSPECT_";

/// The longest suspect that is looked for in an owner. It must fit into a variable of [`bequest`].
const LONGEST_IN_OWNER: usize = 4096;

/// The suspects in the environment, each named after its variable.
static IN_ENVIRONMENT: RwLock<Dictionary> = RwLock::new(Dictionary::new());

/// The suspects in system files. Traces show them, because they include the names of the tables,
/// buckets and keys that a lock uses.
static IN_SYSTEM_FILES: RwLock<Dictionary> = RwLock::new(Dictionary::new());

fn is_jvm_flag(word: &str) -> bool {
    word.starts_with("-XX:") || word.starts_with("-Xm")
}

/// Whether a text is a path. A key in Base64 can start with a slash too, but its first part is not
/// spelled like a top-level folder.
fn is_path(text: &str) -> bool {
    let top = text
        .strip_prefix('/')
        .and_then(|rest| rest.split('/').next());
    let is_folder = |top: &str| {
        let is_plain = top
            .chars()
            .all(|c| c.is_ascii_lowercase() || "_-.".contains(c));
        !top.is_empty() && (is_plain || Path::new("/").join(top).exists())
    };
    top.is_some_and(is_folder) || Path::new(text).exists()
}

/// Whether a value only locates a server, as `db:5432` and `redis://localhost:6379/0` do.
fn is_address(value: &str) -> bool {
    if let Some(socket) = value.strip_prefix("unix://") {
        return is_path(socket);
    }

    let rest = value.split_once("://").map_or(value, |(_, rest)| rest);
    let (authority, database) = rest.split_once('/').unwrap_or((rest, ""));
    let is_host = |host: &str| {
        host.chars()
            .all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || ".-".contains(c))
    };
    let has_port = (authority.split_once(':'))
        .is_some_and(|(host, port)| is_host(host) && port.parse::<u16>().is_ok());
    let is_ip = authority.parse::<std::net::IpAddr>().is_ok();
    (has_port || is_ip) && (database.is_empty() || database.parse::<u8>().is_ok())
}

/// The whole value of a setting, if it is long enough to be a passphrase, or odd enough to be a
/// password.
fn whole(value: &str) -> Option<&str> {
    let value = value.trim();
    let is_symbol = |c: char| !c.is_ascii_alphanumeric() && !" _-.,:/=".contains(c);
    let is_odd = is_mixed(value) || value.len() >= 8 && value.contains(is_symbol);
    let is_suspect = (value.len() >= 12 || is_odd)
        && !is_path(value)
        && !is_address(value)
        && !names_code(value)
        && !value.split(' ').all(is_jvm_flag);
    is_suspect.then_some(value)
}

/// The value in a line such as `tls-key-file-pass VALUE`, if its name marks it as a credential.
fn secret_of_directive(line: &str) -> Option<&str> {
    let (name, rest) = line.trim().split_once([' ', '\t'])?;
    let value = rest
        .trim_start()
        .trim_end_matches(';')
        .trim_matches(['"', '\'']);
    is_secret_setting(name, value).then_some(value)
}

/// The parts of a setting that may be credentials by themselves.
fn parts(text: &str) -> Vec<&str> {
    let words = text.split_whitespace().filter(|word| !is_jvm_flag(word));
    let words = words.flat_map(|word| word.split(|c: char| "\"'<>:=,;(){}[]".contains(c)));

    let mut parts = Vec::from_iter(text.lines().filter_map(secret_of_directive));
    for word in words.filter(|word| is_mixed(word) && !names_code(word) && !is_path(word)) {
        if may_be_credential(word) {
            parts.push(word);
        }
        // A URL or a login such as `app/KEY@db` has further parts, most of which are names.
        let segments = word.split(['/', '@', '?', '&', '|']);
        parts.extend(segments.filter(|segment| looks_generated(segment)));
    }
    parts
}

/// Collects the value of a system file's variable or parameter, if it could be a secret.
pub fn suspect(value: &str) {
    if let Some(value) = whole(value) {
        IN_SYSTEM_FILES.write().insert("", value);
    }
}

/// Collects the words that may be credentials in a setting whose value is not saved.
pub fn learn_withheld(value: &Value) {
    match value {
        Value::String(text) => {
            for part in parts(text) {
                IN_SYSTEM_FILES.write().insert("", part);
            }
        }
        Value::Array(items) => {
            // Java's class path is followed by the main class.
            let option = items
                .iter()
                .position(|word| word == "-cp" || word == "-classpath");
            for (at, item) in items.iter().enumerate() {
                let is_class = option.is_some_and(|option| at == option + 2)
                    && item.as_str().is_some_and(|word| !word.starts_with('-'));
                if !is_class {
                    learn_withheld(item);
                }
            }
        }
        Value::Object(fields) => fields.values().for_each(learn_withheld),
        _ => {}
    }
}

fn is_descriptive(variable: &str) -> bool {
    DESCRIPTIVE
        .split(' ')
        .any(|pattern| match pattern.split_once('*') {
            Some((start, end)) => variable.starts_with(start) && variable.ends_with(end),
            None => variable == pattern,
        })
}

/// Collects the suspects in one variable of the environment.
pub(super) fn learn_variable(name: &str, value: &str) {
    if is_descriptive(name) {
        return;
    }

    // Stack traces show the project's folder, and a variable often has the project's name.
    let folder = std::env::current_dir().unwrap_or_default();
    let folder = folder.to_string_lossy();
    let mut suspects = IN_ENVIRONMENT.write();
    if let Some(value) = whole(value).filter(|value| !folder.contains(value)) {
        suspects.insert(name, value);
    }
    // Each part has a name of its own, so that owners with different parts stay different.
    for (number, part) in (1..).zip(parts(value)) {
        if !folder.contains(part) {
            suspects.insert(&format!("{name}#{number}"), part);
        }
    }
}

/// The environment variables with which a helper process can [`inherit`] the suspects of owners.
/// Each suspect gets its own, because Linux limits the length of a variable.
pub(super) fn bequest() -> Vec<(String, String)> {
    let suspects = IN_ENVIRONMENT.read();
    let entries = suspects.entries().iter();
    let short = entries.filter(|entry| entry.value.len() <= LONGEST_IN_OWNER);
    let pairs = short.map(|entry| format!("{}={}", entry.name, entry.value));
    (0..).map(|n| format!("{BEQUEST}{n}")).zip(pairs).collect()
}

pub(super) fn inherit() {
    for pair in (0..).map_while(|n| std::env::var(format!("{BEQUEST}{n}")).ok()) {
        if let Some((name, value)) = pair.split_once('=') {
            IN_ENVIRONMENT.write().insert(name, value);
        }
    }
}

fn is_masked(found: &Found<'_>) -> bool {
    is_masked_anywhere(&found.entry.value)
}

fn ranges(suspects: &Dictionary, text: &[u8]) -> Vec<Range<usize>> {
    let found = suspects.find_with_fragments(text).into_iter();
    found.filter(is_masked).map(|found| found.range).collect()
}

pub(super) fn find_of_environment(text: &[u8]) -> Vec<Range<usize>> {
    ranges(&IN_ENVIRONMENT.read(), text)
}

pub(super) fn find_of_system_files(text: &[u8]) -> Vec<Range<usize>> {
    ranges(&IN_SYSTEM_FILES.read(), text)
}

/// Finds the environment's suspects in an owner, each with the reference that replaces it.
pub(super) fn labels(owner: &[u8]) -> Vec<(Range<usize>, String)> {
    let suspects = IN_ENVIRONMENT.read();
    let found = suspects.find(owner).into_iter().filter(is_masked);
    let short = found.filter(|found| found.entry.value.len() <= LONGEST_IN_OWNER);
    short.map(known::label).collect()
}

/// The positions from which the rest of `text` may be the start of a suspect.
pub(super) fn unfinished(text: &[u8]) -> Vec<usize> {
    let mut starts = IN_ENVIRONMENT.read().unfinished(text);
    starts.extend(IN_SYSTEM_FILES.read().unfinished(text));
    starts
}
