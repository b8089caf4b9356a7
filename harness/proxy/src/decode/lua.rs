//! Finds the commands that a Redis Lua script calls. They decide which error the script can get,
//! and make an `EVAL` or `EVALSHA` request readable in a trace, as in `{get,del}`.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use super::input::KEPT;
use super::redis_error::{Commands, UNKNOWN_COMMAND};
use super::text;

/// The most scripts that are remembered, in case a client builds a new script for each call.
const MAX_SCRIPTS: usize = 4096;

/// Each script, by its SHA-1 digest. All proxies share this map, because any client can run a
/// script that another client has loaded.
static SCRIPTS: Mutex<BTreeMap<Vec<u8>, Script>> = Mutex::new(BTreeMap::new());

#[derive(Clone)]
struct Script {
    description: String,
    commands: Commands,
}

/// Abbreviates a script to the commands that it calls, and remembers it for its digest.
pub(super) fn describe(source: &[u8]) -> String {
    let commands = commands(source);
    let mut named = Vec::from_iter(commands.iter().map(String::as_str));
    named.retain(|name| *name != UNKNOWN_COMMAND);
    let mut description = format!("{{{}}}", text::shorten(&named.join(","), 40));
    if let Some(name) = text::find_lock_name(source) {
        text::append(&mut description, " ", &text::escape(&source[name]));
    }

    let mut scripts = SCRIPTS.lock();
    if let Ok(code) = str::from_utf8(source)
        && scripts.len() < MAX_SCRIPTS
    {
        let script = Script {
            description: description.clone(),
            commands,
        };
        scripts.insert(redis::Script::new(code).get_hash().into(), script);
    }
    description
}

fn find(digest: &[u8]) -> Option<Script> {
    SCRIPTS.lock().get(&digest.to_ascii_lowercase()).cloned()
}

/// Describes the script with this digest, or returns the digest's start if the script is unknown.
pub(super) fn describe_digest(digest: &[u8]) -> String {
    match find(digest) {
        Some(script) => script.description,
        None => text::escape(&digest[..digest.len().min(8)]),
    }
}

/// Like [`commands`], for the script with this digest.
pub(super) fn commands_of_digest(digest: &[u8]) -> Commands {
    find(digest).map_or_else(|| vec![UNKNOWN_COMMAND.into()], |script| script.commands)
}

/// The distinct commands that a script calls. They include [`UNKNOWN_COMMAND`] if the script
/// computes the name of one, or is too long to be read in full.
pub(super) fn commands(source: &[u8]) -> Commands {
    let mut commands = Commands::new();
    for at in memchr::memmem::find_iter(source, b"call") {
        let (before, after) = (&source[..at], &source[at + "call".len()..]);
        let is_method = before.ends_with(b".") || before.ends_with(b".p");
        let name = first_argument(after).or(is_method.then(|| UNKNOWN_COMMAND.into()));
        commands.extend(name.filter(|name| !commands.contains(name)));
    }

    if source.len() >= KEPT {
        commands.push(UNKNOWN_COMMAND.into());
    }
    commands
}

/// The command's name in an argument list such as `('GET', key)`, if it is a literal.
fn first_argument(code: &[u8]) -> Option<String> {
    let arguments = code.trim_ascii_start().strip_prefix(b"(")?;
    let [b'"' | b'\'', literal @ ..] = arguments.trim_ascii_start() else {
        return None;
    };

    let is_in_name = |byte: &&u8| byte.is_ascii_alphanumeric() || b"._-".contains(*byte);
    let name = literal.iter().take_while(is_in_name);
    Some(name.map(|byte| byte.to_ascii_lowercase() as char).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_digest_is_shown_as_its_script_once_that_was_seen() {
        let script = "redis.call('hget', KEYS[1]) return redis.call('unlink', KEYS[1])";
        let digest = redis::Script::new(script).get_hash().to_uppercase();
        assert_eq!(describe_digest(digest.as_bytes()), digest[..8]);
        describe(script.as_bytes());
        assert_eq!(describe_digest(digest.as_bytes()), "{hget,unlink}");
    }
}
