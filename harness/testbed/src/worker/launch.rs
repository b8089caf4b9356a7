//! Validates a worker's command line, and builds the command that starts it. Leading `NAME=VALUE`
//! words set its environment, as in a shell. A line with the placeholder `{hold}` names a lock tool
//! such as `flock` instead of a worker, and `command_lock.rs` runs it.

use std::path::Path;

use fencepost_systems::host::spawn::find_program;
use fencepost_systems::system::{fill, param_text, placeholders};
use fencepost_workloads::protocol::SystemConf;

/// The placeholders that stand for the servers.
const SERVERS: [&str; 4] = ["addr", "addrs", "host", "port"];
/// The additional placeholders for a command-line lock tool.
const OF_COMMAND: [&str; 5] = ["lock", "hold", "ttl", "ttl_ms", "dir"];
/// A system's parameter named `env.NAME` sets the worker's environment variable `NAME`.
pub const ENV_PARAM: &str = "env.";
/// The programs whose first argument is a script, without the numbers of their versions.
const INTERPRETERS: [&str; 7] = ["python", "node", "ruby", "perl", "php", "sh", "bash"];

pub(crate) fn is_assignment(word: &str) -> bool {
    let is_name = |name: &str| {
        name.starts_with(|c: char| !c.is_ascii_digit())
            && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
    };
    word.split_once('=').is_some_and(|(name, _)| is_name(name))
}

/// Parses the value of `--env`.
pub fn assignment(word: &str) -> Result<String, String> {
    let wrong = "write it as NAME=VALUE, such as REDIS_URL=redis://{addr}";
    is_assignment(word).then(|| word.into()).ok_or(wrong.into())
}

/// Splits the words into the leading assignments and the command.
pub fn split(words: &[String]) -> (&[String], &[String]) {
    words.split_at(words.iter().take_while(|word| is_assignment(word)).count())
}

pub(super) fn uses(words: &[String], name: &str) -> bool {
    words
        .iter()
        .flat_map(|word| placeholders(word))
        .any(|used| used == name)
}

pub fn is_command_lock(words: &[String]) -> bool {
    uses(words, "hold")
}

/// Whether a lock command has a placeholder for the lease.
pub fn takes_lease(words: &[String]) -> bool {
    uses(words, "ttl") || uses(words, "ttl_ms")
}

/// The value of the placeholder `name`, if it is one of [`SERVERS`] and there is a server.
pub(super) fn server(name: &str, endpoints: &[String]) -> Option<String> {
    let first = endpoints.first()?;
    let (host, port) = first.rsplit_once(':')?;
    let at = SERVERS.iter().position(|known| *known == name)?;
    Some([first, &endpoints.join(","), host, port][at].into())
}

/// Validates a worker's command line, and returns it with its references to variables resolved. The
/// program need not exist yet.
///
/// # Errors
/// If a placeholder is unknown or has no value, or if a variable is not set.
pub(crate) fn validated(words: &[String], has_servers: bool) -> Result<Vec<String>, String> {
    let resolved = words
        .iter()
        .map(|word| fencepost_secrets::passwords::resolve(word));
    let resolved = resolved.collect::<Result<Vec<_>, _>>()?;
    check(&resolved, has_servers)?;
    Ok(resolved)
}

fn check(words: &[String], has_servers: bool) -> Result<(), String> {
    let ((assignments, command), is_lock) = (split(words), is_command_lock(words));
    let mut known = if has_servers {
        SERVERS.to_vec()
    } else {
        Vec::new()
    };
    known.extend(OF_COMMAND.iter().filter(|_| is_lock));
    for word in if is_lock { words } else { assignments } {
        if let Some(name) = placeholders(word).find(|name| !known.contains(name)) {
            if SERVERS.contains(&name) {
                return Err(format!(
                    "{word:?} needs a server for {{{name}}}, but there is none; choose a service with --system"
                ));
            }
            let choices = match known.join(", ") {
                list if list.is_empty() => list,
                list => format!("the known ones are: {list}; "),
            };
            return Err(format!(
                "{word:?} has the unknown placeholder {{{name}}}; {choices}write {{{{{name}}}}} for the text itself"
            ));
        }
    }
    match command.first() {
        None => Err("the worker's command line has only environment variables; add its command".into()),
        Some(_) if is_lock && !uses(words, "lock") => {
            Err("the lock command must contain the placeholder {lock}, which stands for the lock's name".into())
        }
        Some(_) => Ok(()),
    }
}

/// Checks that the program of a command line exists, unless the line sets its own `PATH`.
fn require_program(words: &[String]) -> Result<(), String> {
    let (assignments, command) = split(words);
    let Some(program) = command.first() else {
        return Ok(());
    };

    let has_own_path = assignments.iter().any(|word| word.starts_with("PATH="));
    if has_own_path || Path::new(program).is_file() || find_program(program).is_some() {
        return Ok(());
    }
    if program.contains('/') {
        return Err(format!(
            "the program {program:?} does not exist; build it, or correct its path"
        ));
    }
    Err(format!(
        "the program {program:?} is not on PATH; install it, or give its path (no shell is involved, unless you write `sh -c '…'`)"
    ))
}

/// Checks, without starting it, that this machine has a worker's program and its script.
///
/// # Errors
/// If one of them is missing.
pub fn require_files(words: &[String]) -> Result<(), String> {
    require_program(words)?;
    let (_, command) = split(words);
    let Some(program) = command.first() else {
        return Ok(());
    };

    // The arguments of any other program may mean files in another folder or on another machine.
    let name = program.rsplit('/').next().unwrap_or_default();
    let is_interpreter =
        INTERPRETERS.contains(&name.trim_end_matches(|c: char| !c.is_alphabetic()));
    match command.get(1).filter(|word| !word.starts_with('-')) {
        Some(script) if is_interpreter && script.contains('.') && !Path::new(script).exists() => {
            Err(format!(
                "the file {script:?} does not exist; correct its path, which is relative to the current folder"
            ))
        }
        _ => Ok(()),
    }
}

/// Builds the full command that starts the worker `words`. Environment variables are moved out of
/// the parameters of `system`. `own` is this binary, and `dir` is a folder that all workers share.
///
/// # Errors
/// If the command line is invalid.
pub(crate) fn command_line(
    words: &[String],
    system: &mut SystemConf,
    own: &str,
    dir: &Path,
) -> Result<Vec<String>, String> {
    let words = &validated(words, !system.endpoints.is_empty())?;
    let endpoints: Vec<String> = system.endpoints.iter().map(|e| e.addr.clone()).collect();
    let mut line = Vec::new();
    system.params.retain(|name, value| {
        let variable = name.strip_prefix(ENV_PARAM);
        line.extend(variable.map(|name| format!("{name}={}", param_text(value))));
        variable.is_none()
    });
    if is_command_lock(words) {
        require_program(words)?;
        line.extend([own, "command-lock", &dir.to_string_lossy(), "--", "env"].map(String::from));
        line.extend_from_slice(words);
    } else {
        let (assignments, command) = split(words);
        line.extend(
            assignments
                .iter()
                .map(|word| fill(word, &|name| server(name, &endpoints))),
        );
        line.extend_from_slice(command);
    }
    if is_assignment(&line[0]) {
        line.insert(0, "env".into());
    }
    Ok(line)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn line(text: &str) -> Result<String, String> {
        let system = serde_json::json!({"name": "x", "params": {"env.A": 1, "b": 2},
            "endpoints": [{"name": "n0", "addr": "h:1"}, {"name": "n1", "addr": "i:2"}]});
        let mut system: SystemConf = serde_json::from_value(system).unwrap();
        let words = command_line(
            &shlex::split(text).unwrap(),
            &mut system,
            "fp",
            Path::new("d"),
        )?;
        assert_eq!(system.params.len(), 1);
        Ok(words.join("|"))
    }

    #[test]
    fn variables_are_filled_in_and_the_arguments_of_a_worker_are_not() {
        let filled = line("U='r://{addr}/{port} {addrs}' w X={addr}").unwrap();
        assert_eq!(filled, "env|A=1|U=r://h:1/1 h:1,i:2|w|X={addr}");
        assert_eq!(
            line("sh {lock} {hold}").unwrap(),
            "env|A=1|fp|command-lock|d|--|env|sh|{lock}|{hold}"
        );
    }

    #[test]
    fn a_wrong_command_line_says_what_to_change() {
        for (text, wanted) in [
            ("U={adr} w", "unknown placeholder {adr}"),
            ("U={lock} w", "unknown placeholder {lock}"),
            ("U=1", "add its command"),
            ("sh {hold}", "{lock}"),
            ("no-such-program {lock} {hold}", "not on PATH"),
        ] {
            assert!(line(text).unwrap_err().contains(wanted), "{text}");
        }
    }
}
