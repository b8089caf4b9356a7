//! What a store case consists of, how it is named, and which simpler cases it contains.

use std::collections::BTreeMap;

use fencepost_history::words;
use fencepost_proxy::RequestId;
use fencepost_reports::suite::STORE;
use fencepost_workloads::protocol::Tokens;

use super::write::WriteKind;

words! {
    /// An operation on the store, together with the state that it starts from.
    #[derive(PartialOrd, Ord)]
    Access {
        /// A write that follows its holder's read.
        Write = "write",
        /// A new holder's read of what an earlier holder has written.
        Read = "read",
        /// A write that follows its holder's first write.
        SecondWrite = "second-write",
        /// The write and the read of a lock's first holder, for which the store has no data yet.
        FirstWrite = "first-write",
        FirstRead = "first-read",
    }
}

impl Access {
    /// The accesses of the rehearsal, in order.
    pub(crate) const REHEARSED: [Access; 5] = {
        use Access::*;
        [FirstRead, FirstWrite, Read, Write, SecondWrite]
    };

    /// `Read` or `Write`, whichever calls the same method of the store.
    pub(crate) fn method(self) -> Access {
        match self {
            Access::Read | Access::FirstRead => Access::Read,
            Access::Write | Access::SecondWrite | Access::FirstWrite => Access::Write,
        }
    }

    fn describe(self) -> &'static str {
        match self {
            Access::Write => "its write",
            Access::Read => "its read",
            Access::SecondWrite => "its second write",
            Access::FirstWrite => "the first write of a new lock",
            Access::FirstRead => "the first read of a new lock",
        }
    }
}

/// The requests that each access sends if nothing disturbs it.
pub(crate) type Requests = BTreeMap<Access, Vec<RequestId>>;

/// The place just before a request of an access. Requests are numbered from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Point {
    pub access: Access,
    pub request: usize,
}

impl Point {
    pub(crate) const BEFORE_WRITE: Point = Point {
        access: Access::Write,
        request: 1,
    };

    /// Every point of an access. It has a first one even if it sends nothing through the proxy.
    pub(crate) fn all_of(
        access: Access,
        requests: &Requests,
    ) -> impl Iterator<Item = Point> + use<> {
        let count = requests.get(&access).map_or(0, Vec::len);
        (1..=count.max(1)).map(move |request| Point { access, request })
    }

    pub(crate) fn id_in(self, requests: &Requests) -> Option<&RequestId> {
        requests.get(&self.access)?.get(self.request - 1)
    }

    pub(super) fn describe(self) -> String {
        match self.request {
            1 => self.access.describe().into(),
            number => format!("request {number} of {}", self.access.describe()),
        }
    }
}

words! {
    /// What happens to the old holder before it goes on.
    Resumption {
        AtOnce = "overtaken",
        ConnectionError = "connection-error",
        LongWait = "long-wait",
        /// The wall clock of the store's servers jumps ahead by a month.
        NextMonth = "next-month",
    }
}

words! {
    /// What happens to a request of a holder that has no rival.
    Mishap {
        DropRequest = "drop-request",
        DropResponse = "drop-response",
        ErrorReply = "error-reply",
    }
}

impl Mishap {
    /// Completes the sentence "The request …".
    pub(super) fn describe(self) -> &'static str {
        match self {
            Mishap::DropRequest => "is dropped, and its connection is reset",
            Mishap::DropResponse => "is applied, but its connection is reset before the response",
            Mishap::ErrorReply => "gets an error reply, and is not applied",
        }
    }
}

/// One order of the steps of two holders.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Interleaving {
    /// Where the old holder stops.
    pub stop: Point,
    /// Where the new holder stops, or `None` if it completes its read and its write.
    pub rival: Option<Point>,
    pub resumption: Resumption,
}

impl Interleaving {
    /// The write of Kleppmann's example.
    pub(super) const LATE_WRITE: Interleaving = Interleaving {
        stop: Point::BEFORE_WRITE,
        rival: None,
        resumption: Resumption::AtOnce,
    };

    /// Whether `simpler` differs from the late write only in ways in which this one does too.
    fn contains(self, simpler: Interleaving) -> bool {
        // An error or a wait is blamed only if no order of the steps fails without it.
        if self.resumption != Resumption::AtOnce && simpler.resumption == Resumption::AtOnce {
            return true;
        }

        let Point { access, request } = simpler.stop;
        let has_simpler_stop = simpler.stop == Point::BEFORE_WRITE
            || ([self.stop.access, self.stop.access.method()].contains(&access)
                && [self.stop.request, 1].contains(&request));

        // A bug that needs no stop in the middle of a call must not be taken for a race in that
        // call.
        let is_in_middle = self.stop.request > 1 && request == 1;
        let after_read = (self.rival.is_some() || is_in_middle).then_some(Point::BEFORE_WRITE);

        has_simpler_stop
            && [self.rival, after_read, None].contains(&simpler.rival)
            && self.resumption == simpler.resumption
    }
}

/// Two consecutive tokens that a wrong type of number cannot tell apart, or puts in the wrong
/// order.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Boundary {
    name: &'static str,
    /// The lower of the two tokens.
    pub token: u64,
}

impl Boundary {
    /// Whether a store may refuse these tokens with an error, because few locks ever reach them.
    pub(crate) fn is_huge(&self) -> bool {
        self.token >= i32::MAX as u64
    }
}

/// Text puts 10 before 9, and a 32-bit float cannot count beyond 2^24. A 64-bit float has all
/// integers up to 2^53, but may print them rounded. Just below 2^63, it has only one in 1,024.
pub(super) const BOUNDARIES: [Boundary; 5] = [
    Boundary {
        name: "two-digits",
        token: 9,
    },
    Boundary {
        name: "24-bits",
        token: 1 << 24,
    },
    Boundary {
        name: "31-bits",
        token: (1 << 31) - 1,
    },
    Boundary {
        name: "53-bits",
        token: (1 << 53) - 1,
    },
    // The later tokens of its case must fit a signed integer too.
    Boundary {
        name: "63-bits",
        token: (1 << 63) - 6,
    },
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Holders take turns, and one writes twice with its token.
    InTurns,
    /// The holders of two locks interleave.
    TwoLocks,
    /// A holder writes one value twice, and reads it.
    SameValue,
    /// A request of the only holder fails.
    Failing(Point, Mishap),
    Interleaved(Interleaving),
    /// The late write, with special tokens.
    Across(&'static Boundary),
    /// The late write, after the new holder has written the value that it read.
    UnchangedValue,
    /// The late write, whose value the new holder has just written too.
    EqualValues,
}

const TWO_LOCKS: &str = "two-locks";
const SAME_VALUE: &str = "same-value";
const UNCHANGED_VALUE: &str = "unchanged-value";
const EQUAL_VALUES: &str = "equal-values";
const TOKENS: &str = "tokens-";
const AFTER_READ: &str = "after-read";
const DURING: &str = "during-";
const WITH_LOCK: &str = "with-lock";

impl Kind {
    /// The last parts of a case's name.
    fn name(self) -> Option<String> {
        let Interleaving {
            stop,
            rival,
            resumption,
        } = match self {
            Kind::InTurns => return None,
            Kind::TwoLocks => return Some(TWO_LOCKS.into()),
            Kind::SameValue => return Some(SAME_VALUE.into()),
            Kind::UnchangedValue => return Some(UNCHANGED_VALUE.into()),
            Kind::EqualValues => return Some(EQUAL_VALUES.into()),
            Kind::Failing(Point { access, request }, mishap) => {
                return Some(format!("{access}/{request}/{mishap}"));
            }
            Kind::Across(boundary) => return Some(format!("{TOKENS}{}", boundary.name)),
            Kind::Interleaved(interleaving) => interleaving,
        };
        let ending = match rival {
            None => resumption.to_string(),
            Some(Point::BEFORE_WRITE) => AFTER_READ.into(),
            Some(Point { access, request }) => format!("{DURING}{access}-{request}"),
        };
        Some(format!("{}/{}/{ending}", stop.access, stop.request))
    }

    /// The kind of the case with this name.
    pub(crate) fn of(id: &str) -> Option<Kind> {
        let point = |access: &str, request: &str| {
            Some(Point {
                access: Access::of(access)?,
                request: request.parse().ok()?,
            })
        };

        let parts = id.strip_prefix(STORE)?.split('/').skip(1);
        let is_of_kind = |part: &&str| *part != WITH_LOCK && !part.starts_with(WriteKind::PREFIX);
        let (stop, ending) = match Vec::from_iter(parts.filter(is_of_kind))[..] {
            [] => return Some(Kind::InTurns),
            [TWO_LOCKS] => return Some(Kind::TwoLocks),
            [SAME_VALUE] => return Some(Kind::SameValue),
            [UNCHANGED_VALUE] => return Some(Kind::UnchangedValue),
            [EQUAL_VALUES] => return Some(Kind::EqualValues),
            [tokens] => {
                let name = tokens.strip_prefix(TOKENS)?;
                return BOUNDARIES
                    .iter()
                    .find(|own| own.name == name)
                    .map(Kind::Across);
            }
            [access, request, ending] => (point(access, request)?, ending),
            _ => return None,
        };
        if let Some(mishap) = Mishap::of(ending) {
            return Some(Kind::Failing(stop, mishap));
        }

        let (rival, resumption) = match ending.strip_prefix(DURING) {
            Some(place) => {
                let (access, request) = place.split_once('-')?;
                (Some(point(access, request)?), Resumption::AtOnce)
            }
            None if ending == AFTER_READ => (Some(Point::BEFORE_WRITE), Resumption::AtOnce),
            None => (None, Resumption::of(ending)?),
        };
        Some(Kind::Interleaved(Interleaving {
            stop,
            rival,
            resumption,
        }))
    }

    pub(crate) fn interleaving(self) -> Option<Interleaving> {
        match self {
            Kind::InTurns | Kind::TwoLocks | Kind::SameValue | Kind::Failing(..) => None,
            Kind::Interleaved(interleaving) => Some(interleaving),
            Kind::Across(_) | Kind::UnchangedValue | Kind::EqualValues => {
                Some(Interleaving::LATE_WRITE)
            }
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StoreCase {
    pub kind: Kind,
    pub write: WriteKind,
    pub tokens: Tokens,
    /// Whether it repeats another case, with the worker's lock instead of chosen tokens.
    pub is_repetition: bool,
}

impl StoreCase {
    pub(crate) fn id(&self) -> String {
        let repetition = self.is_repetition.then(|| WITH_LOCK.to_owned());
        let parts = [
            Some(STORE.to_owned()),
            repetition,
            self.write.prefix(),
            self.kind.name(),
        ];
        Vec::from_iter(parts.into_iter().flatten()).join("/")
    }

    pub(crate) fn describe(&self) -> String {
        let steps = match self.kind {
            Kind::InTurns if self.write.ends_hold => {
                "Holders read and write one after another.".into()
            }
            Kind::InTurns => {
                "Holders read and write one after another, and one of them writes twice.".into()
            }
            Kind::TwoLocks => "The holders of two locks read and write in turn.".into(),
            Kind::SameValue => "A holder writes one value twice, and reads it.".into(),
            Kind::Failing(Point { access, request }, mishap) => {
                format!(
                    "Request {request} of A's {access} {}. B then reads.",
                    mishap.describe()
                )
            }
            Kind::Interleaved(interleaving) => self.describe_overtaking(interleaving),
            Kind::Across(_) | Kind::UnchangedValue | Kind::EqualValues => {
                self.describe_overtaking(Interleaving::LATE_WRITE)
            }
        };
        match &self.write.name {
            Some(name) => format!("{steps} A writes with `{name}`."),
            None => steps,
        }
    }

    fn describe_overtaking(&self, interleaving: Interleaving) -> String {
        let Interleaving {
            stop,
            rival,
            resumption,
        } = interleaving;
        let rival = match rival {
            None if self.kind == Kind::UnchangedValue => "writes the value that it read".into(),
            None if self.kind == Kind::EqualValues => "writes the value that A will write".into(),
            None => "reads and writes".into(),
            Some(Point::BEFORE_WRITE) => "reads".into(),
            Some(point) => format!("gets as far as {}", point.describe()),
        };
        let resumption = match resumption {
            Resumption::AtOnce => "A then goes on",
            Resumption::ConnectionError => "A then gets a connection error, and writes again",
            Resumption::LongWait => "A goes on two leases later",
            Resumption::NextMonth => "A goes on a month later by the store's clock",
        };
        let tokens = match self.kind {
            Kind::Across(Boundary { token, .. }) => {
                format!(" Their tokens are {token} and {}.", token + 1)
            }
            _ => String::new(),
        };
        format!(
            "A stops before {}. B takes the lock over, and {rival}. {resumption}.{tokens}",
            stop.describe()
        )
    }

    /// Whether a bug that fails the case `simpler` would fail this one too.
    pub(crate) fn contains(&self, simpler: &StoreCase) -> bool {
        let has_other_write = !simpler.write.is_usual() && simpler.write != self.write;
        if self == simpler || has_other_write || (simpler.is_repetition && !self.is_repetition) {
            return false;
        }
        match (self.kind, simpler.kind) {
            (kind, other) if kind == other => true,
            (_, Kind::InTurns) => true,
            (Kind::InTurns, _) => false,
            // A store with one fence for all locks would fail every case that runs beside another.
            (_, Kind::TwoLocks) => true,
            (Kind::UnchangedValue | Kind::EqualValues, Kind::SameValue) => true,
            (kind, Kind::Interleaved(other)) => {
                kind.interleaving().is_some_and(|own| own.contains(other))
            }
            _ => false,
        }
    }

    /// Whether it waits for several leases.
    pub(crate) fn is_slow(&self) -> bool {
        (self.kind.interleaving()).is_some_and(|own| own.resumption == Resumption::LongWait)
    }

    /// Whether it changes the clock of servers that other cases use.
    pub(crate) fn must_run_last(&self) -> bool {
        (self.kind.interleaving()).is_some_and(|own| own.resumption == Resumption::NextMonth)
    }
}
