//! Reads a system file (a lock service defined in TOML), and rejects the errors that parsing alone
//! misses, such as an unknown placeholder or two keys that exclude each other.

use fencepost_workloads::locks;
use fencepost_workloads::protocol::Promiser;

use super::command::{Place, is_url};
use super::definition::Definition;
use super::fill::{self, CERTIFICATES, PLACEHOLDERS, TARGET};
use crate::refusal::{self, Refusal, nearest};

/// The limit of `ready.recovery`, because a batch ends a run ten minutes after its planned time.
const MAX_RECOVERY_S: u64 = 60;
/// The keys that say how to start a server.
const OF_STARTING: &str = "program args env files first user image packages";

/// Parses and validates a system file.
///
/// # Errors
/// The first problem found, with its location.
pub(crate) fn read(path: &str, text: &str) -> Result<Definition, Refusal> {
    let mut made: Definition = refusal::read(path, text)?;
    made.placed(path);
    check(&made, path, text)?;
    Ok(made)
}

/// Checks the rules that the types do not enforce.
///
/// # Errors
/// The first problem found, with its location in `text`.
pub(crate) fn check(d: &Definition, path: &str, text: &str) -> Result<(), Refusal> {
    wrong(d).map_or(Ok(()), |(near, what)| {
        Err(Refusal::near(path, text, &near, what))
    })
}

/// A problem in a definition: a word that locates it in the file, and the message.
type Wrong = Option<(String, String)>;

fn said(near: &str, what: impl Into<String>) -> Wrong {
    Some((near.to_owned(), what.into()))
}

/// Finds the first problem in a definition.
fn wrong(d: &Definition) -> Wrong {
    let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "-_.".contains(c);
    if !d.name.starts_with(|c: char| c.is_ascii_alphanumeric()) || !d.name.chars().all(plain) {
        let what = format!(
            "`name` is {:?}; it must start with a letter or digit, and may contain only a-z, 0-9, '-', '_' and '.'",
            d.name
        );
        return said(&d.name, what);
    }
    if !d.client.is_empty() && !d.worker.is_empty() {
        return said(
            "worker",
            "`client` and `worker` are both set; remove one of them",
        );
    }
    if !d.client.is_empty()
        && let Err(e) = locks::find(&d.client)
    {
        return said(&d.client, e.to_string());
    }
    if let Some(wrong) = wrong_containers(d).or_else(|| wrong_servers(d)) {
        return Some(wrong);
    }
    let nodes = d.node_tables().iter().map(|n| (&n.image, &n.packages));
    if nodes
        .chain([(&d.image, &d.packages)])
        .any(|(image, packages)| !image.is_empty() && !packages.is_empty())
    {
        return said(
            "image",
            "`image` and `packages` are both set; remove one of them",
        );
    }
    if d.promises.lease.is_none() && d.like.is_empty() {
        let what = "`promises.lease` is missing; set it to true if a grant expires unless it is renewed, and otherwise to false";
        return said("promises", what);
    }
    if let Err(misplaced) = d.promises.check(Promiser::SystemFile) {
        return said(misplaced.promise, misplaced.to_string());
    }
    if !matches!(d.promises.expiry_factor, None | Some(1 | 2)) {
        return said("expiry_factor", "`expiry_factor` must be 1 or 2");
    }
    unknown_placeholder(d)
        .or_else(|| wrong_readiness(d))
        .or_else(|| wrong_access(d))
        .or_else(|| wrong_maintenance(d))
        .or_else(|| without_effect(d))
        .or_else(|| unfilled_in_worker(d))
}

/// Finds a key that has no effect because of the other keys.
fn without_effect(d: &Definition) -> Wrong {
    let (set, is_running) = (d.said(), d.running().is_some());
    let has_packages =
        !d.packages.is_empty() || d.node_tables().iter().any(|n| !n.packages.is_empty());
    let hooks = d.hooks_and_tasks().map(|(key, _)| key);
    for key in set.as_object()?.keys().map(String::as_str).chain(hooks) {
        let is_of_start = OF_STARTING.split(' ').any(|known| known == key);
        let when = match key {
            _ if is_of_start && is_running => "on servers that are already running",
            "nodes" if set[key].is_number() && set[key] != d.size() => "on a list of servers",
            "debian" if !has_packages => "without `packages`",
            "network" if !is_running || !d.endpoints.is_empty() => "without containers",
            "pause" | "resume" | "kill" | "start" if d.endpoints.is_empty() => {
                "without `endpoints`"
            }
            _ => continue,
        };
        return said(key, format!("`{key}` has no effect {when}; remove it"));
    }
    None
}

/// Finds a placeholder that `worker` cannot use. Addresses work only in leading `NAME=value` words.
fn unfilled_in_worker(d: &Definition) -> Wrong {
    let mut is_variable = true;
    for word in shlex::split(&d.worker)? {
        is_variable &= word.contains('=');
        let is_filled = |name: &&str| {
            let is_address = is_variable && ["addr", "addrs", "port"].contains(name);
            is_address || *name == "here" || d.params.contains_key(*name)
        };
        if let Some(name) = fill::names(&word).find(|name| !is_filled(name)) {
            let fix = "start the command with an environment variable such as `URL={addr}`, or use `worker_params`";
            return said(&word, format!("`worker` cannot use `{{{name}}}`; {fix}"));
        }
    }
    None
}

pub(super) fn uses_placeholder(d: &Definition, name: &str) -> bool {
    let (texts, of_hooks) = texts(d);
    let mut used = texts.iter().chain(&of_hooks).flat_map(|t| fill::names(t));
    used.any(|used| used == name)
}

/// Finds a maintenance hook whose name cannot be part of a case's name.
fn wrong_maintenance(d: &Definition) -> Wrong {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    let is_wrong = |name: &&String| !(1..=40).contains(&name.len()) || !name.chars().all(is_plain);
    let name = d.maintenance.keys().find(is_wrong)?;
    let rule = "use 1 to 40 lower-case letters, digits and dashes";
    said(name, format!("invalid hook name {name:?}; {rule}"))
}

/// Finds a readiness check that could never succeed.
fn wrong_readiness(d: &Definition) -> Wrong {
    let too_long = Some(std::time::Duration::from_secs(MAX_RECOVERY_S));
    if d.ready_checks().any(|ready| ready.recovery > too_long) {
        let what = format!("`ready.recovery` is too long; it must be at most {MAX_RECOVERY_S}s");
        return said("recovery", what);
    }
    for index in 0..d.size() {
        let ready = d.ready_check(index);
        if ready.says.is_some() && ready.run.is_empty() && ready.http.is_none() {
            return said(
                "says",
                "`ready.says` needs `run` or `http`; to match a log line, use `log`",
            );
        }
        let Some(path) = ready.http.as_ref().filter(|target| !is_url(target)) else {
            continue;
        };
        if !path.is_empty() && !path.starts_with(['/', '?']) {
            return said(
                path,
                format!("`ready.http` lacks a slash; write \"/{path}\""),
            );
        }
        if d.like.is_empty() && d.port(index).is_none() {
            return said(
                "http",
                format!("`ready.http` needs a `port`, and node {index} has none"),
            );
        }
    }
    None
}

/// Finds an error in the keys for reaching the servers, such as `tls`, `endpoint` and hooks.
fn wrong_access(d: &Definition) -> Wrong {
    let nodes = d.node_tables();
    for (name, hook) in [("resume", &d.hooks.resume), ("start", &d.hooks.start)] {
        if hook.as_ref().is_some_and(|hook| hook.on == Place::Http) {
            let why = "because `fencepost heal` runs it after a crash";
            return said(name, format!("the hook `{name}` must be a command, {why}"));
        }
    }
    if d.ready_checks()
        .any(|r| r.token.is_some() && r.http.is_none())
    {
        return said(
            "token",
            "`ready.token` is sent with the request to `ready.http`; set `http` too",
        );
    }
    if nodes.len() == d.size() && nodes.iter().all(|node| node.endpoint == Some(false)) {
        let what = "every node has `endpoint = false`, so clients have no server; remove it from one of them";
        return said("endpoint", what);
    }
    let has_certificate = || uses_placeholder(d, "tls_cert");
    if nodes.iter().any(|node| node.tls == Some(true))
        && (d.running().is_some() || (d.like.is_empty() && !has_certificate()))
    {
        let what = "`tls` needs a server that Fencepost starts with the run's certificate; pass it `{tls_cert}` and `{tls_key}` in `files`";
        return said("tls", what);
    }
    let is_shadowed = d.params.contains_key("tls_cert") || d.lists.contains_key("tls_cert");
    if d.like.is_empty()
        && !is_shadowed
        && has_certificate()
        && nodes.iter().all(|node| node.tls.is_none())
    {
        let what = "a server has the run's certificate, but no `[[nodes]]` table sets `tls`; set it to true if clients connect with TLS, and otherwise to false";
        return said("{tls_cert}", what);
    }
    if !d.client.is_empty()
        && d.like.is_empty()
        && nodes.iter().any(|node| !node.worker_params.is_empty())
    {
        return said(
            "worker_params",
            "the built-in clients take no `worker_params`; set `worker` instead of `client`",
        );
    }
    None
}

/// Finds an error in the use of `compose_file`, `start_in_order` or a numeric `user`.
fn wrong_containers(d: &Definition) -> Wrong {
    const REPLACED: &str =
        "program args files first user image packages compose containers endpoints";
    let is_valid = |user: &String| user.splitn(2, ':').all(|id| id.parse::<u32>().is_ok());
    if d.numeric_user().is_some_and(|user| !is_valid(&user)) {
        return said(
            "user",
            "`user` must be \"root\", \"nobody\", a number or \"UID:GID\"",
        );
    }
    let set = d.said();
    let mut of_starting = ["user", "start_in_order"].into_iter();
    if let Some(key) = of_starting.find(|key| d.has_own_servers() && set.get(key).is_some()) {
        return said(
            key,
            format!("`{key}` has no effect on a Compose project or on running servers; remove it"),
        );
    }
    if d.compose_file.is_none() {
        d.companions.as_ref()?;
        return said(
            "companions",
            "`companions` has no effect without `compose_file`; remove it",
        );
    }
    let key = REPLACED.split(' ').find(|key| set.get(key).is_some())?;
    said(
        key,
        format!(
            "`{key}` cannot be combined with `compose_file`, which describes the servers; remove it"
        ),
    )
}

fn wrong_servers(d: &Definition) -> Wrong {
    let given = [&d.containers, &d.services, &d.endpoints];
    let given = given.into_iter().filter(|names| !names.is_empty()).count();
    if d.compose_file.is_none() && d.compose.is_empty() != d.services.is_empty() {
        let what = "a Compose project needs both `compose` (its name) and `services` (the lock servers in it)";
        return said("compose", what);
    }
    if given > 1 {
        let what = "set only one of `containers`, `services` and `endpoints`";
        return said("endpoints", what);
    }
    let port = |e: &&String| {
        e.rsplit_once(':')
            .and_then(|(_, p)| p.parse::<u16>().ok())
            .is_none()
    };
    if let Some(wrong) = d.endpoints.iter().find(port) {
        return said(
            wrong,
            format!("`{wrong}` is not an endpoint; write host:port"),
        );
    }
    let has_program = |node| !d.node(node).program.is_empty() || d.keeps_entrypoint(node);
    let each_has_program = d.size() > 0 && (0..d.size().min(64)).all(has_program);
    if given == 0 && d.program.is_empty() && d.like.is_empty() && !each_has_program {
        return said(
            "program",
            "`program` is missing; set it to the server's executable",
        );
    }
    if d.size() == 0 || d.size() > 64 {
        return said(
            "nodes",
            format!("{} nodes; there must be 1 to 64", d.size()),
        );
    }
    None
}

fn unknown_placeholder(d: &Definition) -> Wrong {
    let own = || d.lists.keys().chain(d.params.keys()).map(String::as_str);
    for name in own() {
        if PLACEHOLDERS.iter().chain(TARGET).any(|p| p == &name) {
            let what = format!("`{{{name}}}` is a built-in placeholder; choose another name");
            return Some((name.into(), what));
        }
    }
    let roles: Vec<String> = fill::role_placeholders(d)
        .filter(|name| name != "_ip")
        .collect();
    let (texts, of_hooks) = texts(d);
    let tagged = texts
        .iter()
        .map(|t| (t, false))
        .chain(of_hooks.iter().map(|t| (t, true)));
    for (text, hook) in tagged {
        let target = TARGET.iter().copied().filter(|_| hook);
        let mut of_operator = d.hooks.delete.iter().chain(&d.hooks.revoke);
        let has_lock = hook && of_operator.any(|command| command.run.contains(text));
        let known: Vec<&str> = PLACEHOLDERS
            .iter()
            .chain(CERTIFICATES)
            .copied()
            .chain(target)
            .chain(has_lock.then_some(fill::LOCK))
            .chain(roles.iter().map(String::as_str))
            .chain(own())
            .collect();
        let unknown = fill::names(text).find(|name| !known.contains(name));
        if let Some(name) = unknown {
            let hint = match nearest(name, known.iter().copied()) {
                Some(near) => format!("did you mean `{{{near}}}`?"),
                None => format!(
                    "use one of {}, or write `{{{{{name}}}}}` for literal braces",
                    known.join(", ")
                ),
            };
            let near = format!("{{{name}}}");
            return said(&near, format!("unknown placeholder `{near}`; {hint}"));
        }
    }
    None
}

/// All texts that may contain placeholders: first those of servers and workers, then those of
/// hooks.
fn texts(d: &Definition) -> (Vec<&String>, Vec<&String>) {
    let mut all = vec![&d.worker, &d.program];
    all.extend(&d.args);
    all.extend([&d.env, &d.files, &d.lists].iter().flat_map(|t| t.values()));
    all.extend(d.first.iter().flat_map(|first| &first.run));
    for ready in d.ready_checks() {
        all.extend(ready.run.iter().chain(&ready.token).chain(&ready.http));
    }
    all.extend(d.version.iter().flat_map(|command| &command.run));
    for node in d.node_tables() {
        all.push(&node.program);
        all.extend(node.args.iter().chain(node.worker_params.values()));
    }
    let hooks = d.hooks_and_tasks().flat_map(|(_, command)| &command.run);
    (all, hooks.collect())
}
