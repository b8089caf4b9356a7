//! The usual names of fields in application logs, and the role that each suggests, such as owner or
//! time. A name is only a hint, so `doubt` looks for other interpretations.

use std::sync::LazyLock;

use hashbrown::HashMap;

use super::time::Unit;

/// What a field says about an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    Index,
    Time,
    /// The start of an operation that takes one row.
    Call,
    Return,
    /// The start of a hold that takes one row.
    Start,
    End,
    /// The zone of a time that has none of its own.
    Zone,
    Host,
    /// A process ID or a thread, which is only unique on its host.
    Thread,
    Process,
    /// A part of the process's identity, and the owner if no other field names one.
    Client,
    Type,
    /// The result of an operation, as a word.
    Outcome,
    /// The result of a lock operation, as true or false.
    Held,
    F,
    Message,
    Key,
    /// A name that only sometimes means the lock, such as `name`.
    MaybeKey,
    /// A field such as `namespace`, which may tell two locks of one name apart.
    Scope,
    Value,
    Output,
    Owner,
    Fence,
    Ttl,
    /// The time at which a lease ends.
    Expiry,
    Mode,
    Weight,
    Error,
    /// A field that is known to say nothing about the lock, such as `level` or `trace_id`.
    Noise,
    Unknown,
}

impl Role {
    /// The role's name in `--fields`.
    pub(super) fn option(self) -> &'static str {
        let row = NAMES.iter().find(|(role, ..)| *role == self);
        row.map_or("", |(_, option, _)| option)
    }

    /// The role with this name in `--fields`.
    pub(super) fn of_option(name: &str) -> Option<Role> {
        let row = NAMES.iter().find(|(_, option, _)| *option == name);
        row.map(|(role, ..)| *role)
    }

    /// Whether Fencepost's own format has the field at this path.
    pub(super) fn is_own(self, path: &str) -> bool {
        use Role::{Fence, Held, Mode, Owner, Ttl, Weight};
        match self {
            Ttl => path == "value.ttl_ms",
            Owner | Fence | Held | Mode | Weight => {
                path.strip_prefix("value.") == Some(self.option())
            }
            _ => path == self.option(),
        }
    }

    /// Whether the field is also recognised inside the value of a lock operation.
    fn in_values(self) -> bool {
        use Role::{Error, F, Index, Message, Process, Time, Type, Value};
        !matches!(
            self,
            Index | Time | Process | Type | F | Message | Value | Error
        )
    }
}

/// Each role, its option, and its names as [`normalised`] gives them. Weak names follow the `|`.
const NAMES: &[(Role, &str, &str)] = &[
    (Role::Index, "index", "index"),
    (
        Role::Time,
        "time",
        "time ts timestamp datetime asctime eventtime logtime loggedat occurredat \
      timeunix unixtime epochtime instant realtimetimestamp | t date createdat created epoch",
    ),
    (Role::Call, "call", ""),
    (Role::Return, "return", ""),
    (
        Role::Start,
        "start",
        "acquiredat lockedat grantedat acquiretime start startedat starttime",
    ),
    (
        Role::End,
        "end",
        "releasedat unlockedat releasetime end endedat endtime finishedat",
    ),
    (
        Role::Zone,
        "zone",
        "timezone tz zone utcoffset tzoffset timezoneoffset gmtoffset",
    ),
    (Role::Process, "process", "process proc processid"),
    (
        Role::Host,
        "process",
        "host hostname node nodeid nodename pod podname instance instanceid \
      machine machinename | server servername computer container containername logstream logstreamname",
    ),
    (
        Role::Thread,
        "process",
        "worker workerid pid thread threadid threadname tid goroutine",
    ),
    (Role::Client, "process", "client clientid clientname"),
    (Role::Type, "type", "type phase"),
    (Role::Outcome, "outcome", "outcome status result state"),
    (
        Role::Held,
        "held",
        "held ok success succeeded acquired granted locked released renewed | obtained",
    ),
    (
        Role::F,
        "f",
        "f op operation action event eventtype eventname eventaction",
    ),
    (
        Role::Message,
        "f",
        "msg message | m mt shortmessage renderedmessage messagetemplate",
    ),
    (
        Role::Key,
        "key",
        "key lock lockname lockkey lockpath resource resourcename resourceid \
      resourcekey mutex | lockid leasename",
    ),
    (Role::MaybeKey, "key", "name path object target"),
    (
        Role::Scope,
        "key",
        "namespace ns tenant tenantid keyspace database db cluster env environment \
      shard shardid partition scope",
    ),
    (Role::Value, "value", "value"),
    (Role::Output, "output", ""),
    (
        Role::Owner,
        "owner",
        "owner ownerid holder holderid holderidentity lockedby",
    ),
    (
        Role::Fence,
        "fence",
        "fence token fencingtoken fencetoken fencing fencingid",
    ),
    (
        Role::Ttl,
        "ttl",
        "ttl lease leasettl lockttl leasetime leaseduration expiresin",
    ),
    (
        Role::Expiry,
        "ttl",
        "expiresat expireat expires expiry expiration expirytime expirationtime \
      validuntil leaseuntil lockuntil lockeduntil leaseexpiresat leaseexpiry leaseend",
    ),
    (Role::Mode, "mode", "mode"),
    (Role::Weight, "weight", "weight"),
    (
        Role::Error,
        "error",
        "error err errormessage errormsg errmsg errorcode exception",
    ),
    (
        Role::Noise,
        "",
        "l v i lvl file filename line lineno func funcname function method module class \
      req res http log ecs agent term revision seq sequence ingestiontime eventid ptr cursor endofbatch",
    ),
];

/// Prefixes of other names that have the role [`Role::Noise`].
const NOISE: &str = "level severity logger caller trace span request reqid correlation duration \
                     elapsed latency took wait attempt retr count holdcount depth version";

/// Fields that hold the other fields in the output of loggers and collectors.
pub(super) const CONTAINERS: &str = "fields attributes attrs extra context ctx data meta labels mdc \
                                     properties payload content record source jsonpayload contextmap";

/// The priority of a field among those with the same role. The first variant is the highest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rank {
    /// An option named it.
    Chosen,
    Usual,
    /// It comes from a collector, or from the start of a line of text.
    Envelope,
    /// It is nested in a field that is not known.
    Nested,
    /// Its name often means something else.
    Weak,
}

/// What a name means.
#[derive(Clone, Copy, Debug)]
pub(super) struct Meaning {
    pub role: Role,
    pub rank: Rank,
    /// The unit in the name, as in `ttl_ms`.
    pub unit: Option<Unit>,
}

fn listed(name: &str) -> Option<(Role, Rank)> {
    static ROLES: LazyLock<HashMap<&str, (Role, Rank)>> = LazyLock::new(|| {
        let mut roles = HashMap::new();
        for (role, _, names) in NAMES {
            for (names, rank) in names.split('|').zip([Rank::Usual, Rank::Weak]) {
                roles.extend(
                    names
                        .split_ascii_whitespace()
                        .map(|name| (name, (*role, rank))),
                );
            }
        }
        roles
    });
    ROLES.get(name).copied()
}

/// The meaning of a name that has been passed through [`normalised`].
fn plain_meaning(name: &str) -> Meaning {
    use Role::{End, Expiry, F, Fence, Held, Mode, Outcome, Owner, Start, Time, Ttl};
    let of = |(role, rank), unit| Meaning { role, rank, unit };
    if let Some(found) = listed(name) {
        return of(found, None);
    }
    let timed = |(stem, unit)| {
        let found =
            listed(stem).filter(|(role, _)| matches!(role, Time | Ttl | Expiry | Start | End));
        Some(of(found?, Some(unit)))
    };
    // `lock_owner` is an owner, and `is_acquired` is a result.
    let stem = ["lock", "lease", "is"]
        .iter()
        .find_map(|start| name.strip_prefix(start));
    let prefixed = || {
        let inner = plain_meaning(stem?);
        let known = matches!(
            inner.role,
            Held | Outcome | Owner | Fence | Ttl | Expiry | Mode | F | Start | End
        );
        known.then_some(of((inner.role, Rank::Weak), inner.unit))
    };
    let found = Unit::suffixes(name).find_map(timed).or_else(prefixed);
    found.unwrap_or_else(|| {
        let is_noise = NOISE
            .split_ascii_whitespace()
            .any(|start| name.starts_with(start));
        let role = if is_noise { Role::Noise } else { Role::Unknown };
        let unit = Unit::suffixes(name).find(|(stem, _)| stem.len() + 1 < name.len());
        of((role, Rank::Weak), unit.map(|(_, unit)| unit))
    })
}

/// The meaning of a dotted path.
pub(super) fn meaning(path: &str) -> Meaning {
    use Role::{
        Error, Expiry, F, Fence, Host, Key, Message, Noise, Owner, Thread, Time, Ttl, Unknown,
    };
    let whole = plain_meaning(&normalised(path));
    let Some((parents, leaf)) = path.rsplit_once('.').filter(|_| whole.rank != Rank::Usual) else {
        return whole;
    };
    let (parents, leaf): (Vec<String>, _) = (
        parents.split('.').map(normalised).collect(),
        normalised(leaf),
    );
    let role_of = |name: &String| listed(name).map_or(Unknown, |(role, _)| role);
    let is_container = |name: &String| has_word(CONTAINERS, name) || role_of(name) != Unknown;
    // `host.name` is the host, and `lock.token` is the token.
    let outer = parents.last().map(|parent| plain_meaning(parent));
    let outer = outer
        .filter(|o| matches!(&*leaf, "name" | "id") && !matches!(o.role, Unknown | Role::Value));
    let mut found = outer.unwrap_or_else(|| plain_meaning(&leaf));
    if found.role == Key && leaf == "id" {
        found.rank = Rank::Weak;
    }
    let names_lock = leaf.contains("lock") || parents.last().is_some_and(|p| p == "lock");
    let is_foreign = |name: &String| matches!(plain_meaning(name).role, Noise | Error);
    match parents[0].as_str() {
        "prefix" | "envelope" => found.rank = Rank::Envelope,
        "msg" => found.rank = Rank::Weak,
        "value" if !found.role.in_values() => found.role = Noise,
        _ if parents.iter().any(is_foreign) && !names_lock => found.role = Noise,
        _ if parents.iter().all(is_container) => {}
        _ if !matches!(
            found.role,
            Key | Owner | Fence | Ttl | Expiry | Host | Thread | F | Message | Time | Noise
        ) =>
        {
            found.role = Unknown;
        }
        _ if found.role == Key && !names_lock => found.rank = Rank::Weak,
        _ => found.rank = found.rank.max(Rank::Nested),
    }
    found
}

/// Whether a list of words, separated by spaces, has this one.
pub(super) fn has_word(list: &str, word: &str) -> bool {
    list.split_ascii_whitespace().any(|listed| listed == word)
}

/// A name in lower case and without separators: `Fencing-Token` becomes `fencingtoken`.
pub(super) fn normalised(name: &str) -> String {
    let kept = name.chars().filter(|c| !"_-.@$() \u{feff}".contains(*c));
    kept.flat_map(char::to_lowercase).collect()
}
