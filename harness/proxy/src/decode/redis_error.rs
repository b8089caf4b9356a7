//! Builds the Lua scripts that the proxy sends to Redis in place of a refused request.
//!
//! Writes and other commands get different errors, and only the server knows which of its commands
//! write. The script therefore looks that up itself. It runs on the client's own connection, so it
//! needs no login or TLS session of its own.

const SCRIPT: &str = include_str!("redis_error.lua");

const READONLY: &str = "READONLY You can't write against a read only replica.";
const MISCONF: &str = "MISCONF Errors writing to the AOF file: No space left on device";
const EXECABORT: &str = "EXECABORT Transaction discarded because of previous errors.";

/// Commands that Redis 7.0 or Sentinel serves even while it loads its data.
const ALWAYS_SERVED: &str = "echo info time role lastsave watch unwatch publish spublish \
    pubsub sentinel readonly readwrite quit reset exec discard select auth hello client command \
    config acl slowlog latency monitor debug shutdown";

/// Stands for a command that the proxy cannot see. No server knows it, so it counts as a write.
pub(super) const UNKNOWN_COMMAND: &str = "?";

/// The commands that one request runs, as `COMMAND INFO` names them, such as `XGROUP|CREATE`.
pub(super) type Commands = Vec<String>;

/// Whether a real server can refuse the command with this upper-case name.
pub(super) fn can_fail(name: &str) -> bool {
    let mut served = ALWAYS_SERVED.split(' ');
    !served.any(|served| served.eq_ignore_ascii_case(name)) && !name.ends_with("SUBSCRIBE")
}

/// The replacement for one request. `transaction` has all commands of the transaction that it is
/// part of. If only others of those write, the request is queued, as by a replica.
pub(super) fn request(commands: &[String], transaction: &[&String], lasting: bool) -> Vec<u8> {
    // Many drivers retry READONLY themselves, and would hide a single one from the lock's code.
    let write_error = if lasting { READONLY } else { MISCONF };

    let mut eval = redis::cmd("EVAL");
    eval.arg(SCRIPT).arg(0).arg(write_error);
    eval.arg(commands.len()).arg(commands).arg(transaction);
    eval.get_packed_command()
}

/// The replacement for a transaction. A request that cannot fail is `None` in `queued`.
pub(super) fn transaction(queued: &[Option<Commands>], lasting: bool) -> Vec<u8> {
    let all = Vec::from_iter(queued.iter().flatten().flatten());

    // UNWATCH responds as MULTI does, and ends a watch as a discarded transaction does.
    let mut requests = redis::cmd("UNWATCH").get_packed_command();
    for commands in queued {
        requests.extend(match commands {
            Some(commands) => request(commands, &all, lasting),
            None => fixed_response("ok", "QUEUED"),
        });
    }
    requests.extend(fixed_response("err", EXECABORT));
    requests
}

/// A script that makes Redis respond with this error (`err`) or status (`ok`).
fn fixed_response(kind: &str, text: &str) -> Vec<u8> {
    let script = format!("return {{{kind}=\"{text}\"}}");
    redis::cmd("EVAL").arg(script).arg(0).get_packed_command()
}
