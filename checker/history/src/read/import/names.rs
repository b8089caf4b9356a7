//! The usual names of fields in application logs.

use super::time::Unit;

/// What a field says about an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    Index,
    Time,
    /// The start of an operation that takes one row.
    Call,
    Return,
    /// The zone of a time that has none of its own.
    Zone,
    Process,
    /// A host, process ID or thread. Together they identify a process.
    Source,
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
}

impl Role {
    /// The name that `--fields` has for it.
    pub(super) fn option(self) -> &'static str {
        match self {
            Role::Index => "index",
            Role::Time => "time",
            Role::Call => "call",
            Role::Return => "return",
            Role::Zone => "zone",
            Role::Process | Role::Source | Role::Client => "process",
            Role::Type => "type",
            Role::Outcome => "outcome",
            Role::Held => "held",
            Role::F | Role::Message => "f",
            Role::Key | Role::MaybeKey | Role::Scope => "key",
            Role::Value => "value",
            Role::Output => "output",
            Role::Owner => "owner",
            Role::Fence => "fence",
            Role::Ttl | Role::Expiry => "ttl",
            Role::Mode => "mode",
            Role::Weight => "weight",
            Role::Error => "error",
        }
    }

    /// The role that `--fields` calls so.
    pub(super) fn of_option(name: &str) -> Option<Role> {
        let mut roles = NAMES.iter().map(|(role, _)| *role);
        roles.find(|role| role.option() == name)
    }

    /// The field's name in Fencepost's own format.
    pub(super) fn own_name(self) -> &'static str {
        match self {
            Role::Ttl => "ttl_ms",
            other => other.option(),
        }
    }

    /// Whether the field is also recognised inside the value of a lock operation.
    pub(super) fn in_values(self) -> bool {
        use Role::{Call, Error, F, Index, Message, Output, Process, Return, Time, Type, Value};
        !matches!(
            self,
            Index | Time | Call | Return | Process | Type | F | Message | Value | Output | Error
        )
    }
}

/// The names of each role, as [`normalised`] gives them.
const NAMES: &[(Role, &str)] = &[
    (Role::Index, "index"),
    (
        Role::Time,
        "time ts timestamp t datetime asctime eventtime logtime loggedat createdat occurredat \
         timeunix unixtime epoch epochtime",
    ),
    (Role::Call, ""),
    (Role::Return, ""),
    (
        Role::Zone,
        "timezone tz zone utcoffset tzoffset timezoneoffset gmtoffset",
    ),
    (Role::Process, "process proc processid"),
    (
        Role::Source,
        "host hostname node nodeid nodename pod podname instance instanceid machine worker \
         workerid pid thread threadid threadname tid goroutine",
    ),
    (Role::Client, "client clientid clientname"),
    (Role::Type, "type phase"),
    (Role::Outcome, "outcome status result state"),
    (
        Role::Held,
        "held ok success succeeded acquired granted locked released renewed",
    ),
    (
        Role::F,
        "f op operation action event eventtype eventname eventaction",
    ),
    (Role::Message, "msg message"),
    (
        Role::Key,
        "key lock lockname lockkey lockpath resource resourcename resourceid resourcekey mutex",
    ),
    (Role::MaybeKey, "name path lockid leasename object target"),
    (
        Role::Scope,
        "namespace ns tenant tenantid keyspace database db cluster env environment",
    ),
    (Role::Value, "value"),
    (Role::Output, ""),
    (Role::Owner, "owner ownerid holder holderid holderidentity"),
    (
        Role::Fence,
        "fence token fencingtoken fencetoken fencing fencingid",
    ),
    (
        Role::Ttl,
        "ttl lease leasettl lockttl leasetime leaseduration expiresin",
    ),
    (
        Role::Expiry,
        "expiresat expireat expires expiry expiration expirytime expirationtime validuntil \
         leaseuntil lockuntil lockeduntil leaseexpiresat leaseexpiry leaseend",
    ),
    (Role::Mode, "mode"),
    (Role::Weight, "weight"),
    (
        Role::Error,
        "error err errormessage errormsg errmsg errorcode exception",
    ),
];

/// Fields that hold the other fields in the output of logging libraries.
const CONTAINERS: &str =
    "fields attributes attrs extra context ctx data meta labels mdc properties";

/// What a name means.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Meaning {
    pub role: Option<Role>,
    /// The unit in the name, as in `ttl_ms`.
    pub unit: Option<Unit>,
    pub is_container: bool,
}

pub(super) fn meaning(name: &str) -> Meaning {
    let name = normalised(name);
    let role_of = |name: &str| {
        let entry = NAMES.iter().find(|(_, names)| has_word(names, name));
        entry.map(|(role, _)| *role)
    };
    let with_unit = Unit::suffixes(&name).find_map(|(stem, unit)| {
        let role =
            role_of(stem).filter(|role| matches!(role, Role::Time | Role::Ttl | Role::Expiry));
        role.map(|role| (role, unit))
    });
    let exact = role_of(&name);
    Meaning {
        role: exact.or(with_unit.map(|(role, _)| role)),
        unit: with_unit.filter(|_| exact.is_none()).map(|(_, unit)| unit),
        is_container: has_word(CONTAINERS, &name),
    }
}

/// Whether a list of words, separated by spaces, has this one.
pub(super) fn has_word(list: &str, word: &str) -> bool {
    list.split_ascii_whitespace().any(|listed| listed == word)
}

/// A name in lower case and without separators: `Fencing-Token` becomes `fencingtoken`.
fn normalised(name: &str) -> String {
    let kept = name.chars().filter(|c| !"_-.@() \u{feff}".contains(*c));
    kept.flat_map(char::to_lowercase).collect()
}
