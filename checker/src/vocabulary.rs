//! The operation names of each model, and their aliases in other tools. The error for an unknown
//! operation uses them to suggest another name or model.

/// The description of a built-in model, for listing it to users.
pub struct ModelEntry {
    /// The name by which a user selects it.
    pub name: &'static str,
    pub operations: &'static [&'static str],
    /// The fields of an event's value that it reads.
    pub members: &'static [&'static str],
    pub about: &'static str,
}

pub(crate) const LOCK: &[&str] = &["acquire", "release", "held"];
pub(crate) const LEASED: &[&str] = &[
    "acquire",
    "release",
    "renew",
    "refresh",
    "extend",
    "keepalive",
    "held",
];
const OWNER: &[&str] = &["owner", "held"];
const FENCED: &[&str] = &["owner", "fence", "held"];
const MODES: &[&str] = &["owner", "mode", "held"];
const PLAIN: &[&str] = &[];

const fn entry(
    name: &'static str,
    operations: &'static [&'static str],
    members: &'static [&'static str],
    about: &'static str,
) -> ModelEntry {
    ModelEntry {
        name,
        operations,
        members,
        about,
    }
}

/// All built-in models.
pub const MODELS: &[ModelEntry] = &[
    entry(
        "mutex",
        LOCK,
        &["held"],
        "a lock without owners, in which acquires and releases alternate",
    ),
    entry(
        "owner-mutex",
        LOCK,
        OWNER,
        "a lock that only its owner can release",
    ),
    entry(
        "reentrant[:limit]",
        LOCK,
        OWNER,
        "a lock that its owner may acquire again, up to limit times",
    ),
    entry(
        "fenced-mutex",
        LOCK,
        FENCED,
        "each grant has a higher fencing token, and only a release frees the lock",
    ),
    entry(
        "fenced-mutex-leased",
        LEASED,
        FENCED,
        "like fenced-mutex, but a lease may expire at any time",
    ),
    entry(
        "reentrant-fenced[:keep|raise]",
        LOCK,
        FENCED,
        "a re-entrant lock whose second grant keeps or raises the fencing token",
    ),
    entry(
        "shared",
        LOCK,
        MODES,
        "one exclusive holder or many shared ones; not re-entrant",
    ),
    entry(
        "reentrant-shared",
        LOCK,
        MODES,
        "a re-entrant read-write lock whose writer may also read",
    ),
    entry(
        "semaphore:permits",
        LOCK,
        &["held"],
        "permits without owners",
    ),
    entry(
        "weighted-semaphore:permits",
        LOCK,
        &["owner", "weight", "held"],
        "permits with owners and weights",
    ),
    entry("register", &["read", "write"], PLAIN, "one value"),
    entry(
        "cas-register",
        &["read", "write", "cas"],
        PLAIN,
        "one value with compare-and-set, whose argument is [expected, new]",
    ),
    entry(
        "fenced-register[:raise]",
        &["read", "write"],
        &["value", "fence"],
        "one value; a write with a stale fencing token is rejected",
    ),
    entry(
        "kv",
        &["get", "put", "append", "delete"],
        PLAIN,
        "a map from keys to strings",
    ),
    entry(
        "multi-register",
        &["txn"],
        PLAIN,
        "several registers, in transactions such as [[r, x, null], [w, y, 1]], which reads x and writes y",
    ),
    entry(
        "queue",
        &["enqueue", "dequeue"],
        PLAIN,
        "first in, first out",
    ),
    entry(
        "set",
        &["add", "remove", "contains", "read"],
        &["element", "set"],
        "a set that is read whole",
    ),
];

/// The names of all models, separated by commas.
pub(crate) fn names() -> String {
    let names: Vec<&str> = MODELS.iter().map(|m| m.name).collect();
    names.join(", ")
}

/// Other tools' names for operations. They are suggested in errors, but never applied
/// automatically.
const ALIASES: &[(&str, &[&str])] = &[
    (
        "acquire",
        &["lock", "trylock", "tryacquire", "take", "grab", "enter"],
    ),
    ("release", &["unlock", "free", "drop", "leave", "giveback"]),
    (
        "renew",
        &["refresh", "extend", "keepalive", "heartbeat", "touch"],
    ),
    ("held", &["locked", "islocked", "isheld"]),
    ("read", &["get", "load", "r"]),
    ("get", &["read", "load", "r"]),
    ("write", &["put", "set", "store", "w"]),
    ("put", &["write", "set", "store", "w"]),
    ("cas", &["compareandset", "compareandswap", "testandset"]),
    ("delete", &["remove", "del", "unset"]),
    ("remove", &["delete", "del", "discard"]),
    ("enqueue", &["push", "offer", "send"]),
    ("dequeue", &["pop", "poll", "receive"]),
    ("contains", &["has", "member"]),
    ("add", &["insert"]),
    ("txn", &["transaction"]),
];

/// The model's operation for which `f` is most likely an alias or a typo.
fn nearest(f: &str, known: &'static [&'static str]) -> Option<&'static str> {
    let plain: String = f
        .chars()
        .filter(|c| c.is_alphanumeric())
        .flat_map(char::to_lowercase)
        .collect();
    let alias = |k: &&&str| {
        let names = ALIASES.iter().find(|(name, _)| *name == **k);
        plain == ***k || names.is_some_and(|(_, others)| others.contains(&plain.as_str()))
    };
    let close = || {
        let near = |k: &&&str| strsim::damerau_levenshtein(&plain, k) <= 1 + k.len() / 5;
        known.iter().find(near)
    };
    known.iter().find(alias).or_else(close).copied()
}

/// The models that have an operation with exactly this name.
fn knowing(f: &str) -> Vec<&'static str> {
    let knows = |m: &&ModelEntry| m.operations.contains(&f);
    MODELS.iter().filter(knows).map(|m| m.name).collect()
}

/// The error message for an unknown operation, with suggestions.
pub(crate) fn refusal(f: &str, model: &str, known: &'static [&'static str]) -> String {
    let shown = crate::models::values::clip(f);
    let all = known.join(", ");
    let advice = match nearest(f, known) {
        Some(k) => format!("--map {shown}={k} reads it as {k}, --ignore {shown} leaves it out"),
        None => {
            format!("--ignore {shown} leaves it out, --map {shown}=NAME reads it as one of these")
        }
    };
    let mut what = format!("`{shown}` is not an operation of {model} ({all}): {advice}");
    let models = knowing(f);
    if !models.is_empty() {
        what += &format!("; known to model {}", models.join(", "));
    }
    what
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ModelKind;

    #[test]
    fn every_model_is_known_by_its_name() {
        for m in MODELS {
            let plain = m.name.split('[').next().unwrap_or_default();
            let typed = plain.replace(":permits", ":2");
            assert!(typed.parse::<ModelKind>().is_ok(), "{typed}");
        }
    }

    #[test]
    fn a_refusal_names_the_nearest_and_the_model_that_fits() {
        for (f, known, wants) in [
            ("get", &["read", "write"][..], "--map get=read"),
            ("get", &["read", "write"][..], "known to model kv"),
            ("free", LOCK, "--map free=release"),
            ("tryLock", LOCK, "--map tryLock=acquire"),
            ("unlock", LEASED, "--map unlock=release"),
            ("heartbeat", LEASED, "--map heartbeat=renew"),
            ("aquire", LOCK, "--map aquire=acquire"),
            ("renew", LOCK, "known to model fenced-mutex-leased"),
            ("transfer", &["read", "write"][..], "--ignore transfer"),
        ] {
            let what = refusal(f, "mutex", known);
            assert!(
                what.contains(wants) && what.contains("of mutex ("),
                "{what}"
            );
        }
    }
}
