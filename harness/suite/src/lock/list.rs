//! Parses and prints the names of generated test cases. Such a case is a list of moves, each of
//! which is one step of one client, and its name spells out that list.
//!
//! Moves are joined by `+`. Each is `WHO.WHAT`, followed by options. In
//! `A.acquire.shared+B.wait+A.kill`, A acquires a read lock, B waits for a write lock, and A is
//! killed.

use std::fmt;
use std::str::FromStr;

use fencepost_history::{Mode, words};
use fencepost_systems::system::Intervention;

use super::action::{Name, Target, Terms};
use super::actor::Actor::{self, A, A2, B, C};

/// The clients that can hold a lock in a list: the client under test, a second caller in its
/// process, and a rival. A second rival, C, can only try for the lock.
pub(crate) const PLAYERS: [Actor; 3] = [A, A2, B];

/// The maximum number of moves in a list that a user writes.
const LONGEST: usize = 100;

const OTHER: &str = "other";
const LONG: &str = "long";
const UNRELEASED: &str = "unreleased";

words! {
    /// What a client does in a move, or what happens to it. `Move::describe` explains each verb.
    Verb {
        Acquire = "acquire",
        Try = "try",
        Wait = "wait",
        Timeout = "timeout",
        Cancel = "cancel",
        Renew = "renew",
        Release = "release",
        Takeover = "takeover",
        Kill = "kill",
        Pause = "pause",
        Outage = "outage",
        Restart = "restart",
        Delete = "delete",
        Revoke = "revoke",
    }
}

impl Verb {
    pub(crate) fn requests_lock(self) -> bool {
        use Verb::*;
        matches!(self, Acquire | Try | Wait | Timeout | Cancel)
    }

    pub(crate) fn is_fault(self) -> bool {
        use Verb::*;
        matches!(
            self,
            Takeover | Kill | Pause | Outage | Restart | Delete | Revoke
        )
    }

    /// What an operator does to the client's hold, if this is an operator's move.
    pub(crate) fn intervention(self) -> Option<Intervention> {
        match self {
            Verb::Delete => Some(Intervention::Delete),
            Verb::Revoke => Some(Intervention::Revoke),
            _ => None,
        }
    }
}

/// One step of one client, such as `A.acquire.shared`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Move {
    pub who: Actor,
    pub verb: Verb,
    /// The lock that the move is about. The option `.other` selects the second lock.
    pub name: Name,
    pub mode: Mode,
    /// Whether the move requests a long lease, as the option `.long` does.
    pub is_long: bool,
    /// Whether the client has lost a grant and does not release it first, as with `.unreleased`.
    pub skips_release: bool,
}

impl Move {
    /// A move on the main lock, in exclusive mode and with the usual lease.
    pub(crate) fn plain(who: Actor, verb: Verb) -> Move {
        Move {
            who,
            verb,
            name: Name::Lock,
            mode: Mode::Exclusive,
            is_long: false,
            skips_release: false,
        }
    }

    /// The lock that this move requests, with its mode and its length of lease.
    pub(crate) fn target(self) -> Target {
        let terms = Terms {
            mode: Some(self.mode),
            is_long: self.is_long,
            skips_release: self.skips_release,
        };
        Target {
            name: self.name,
            terms,
        }
    }

    /// Describes the move in a sentence without a full stop.
    pub(crate) fn describe(self) -> String {
        let (who, target) = (self.who, self.target());
        match self.verb {
            Verb::Acquire => format!("{who} acquires {target}"),
            Verb::Try => format!("{who} tries {target}"),
            Verb::Wait => format!("{who} waits for {target}"),
            Verb::Timeout => format!("{who} waits for {target} until its timeout"),
            Verb::Cancel => format!("{who} waits for {target} until it is cancelled"),
            Verb::Renew => format!("{who} renews its lease"),
            Verb::Release => format!("{who} releases {}", self.name),
            Verb::Takeover => format!("{who} takes the lock over while A is paused past its lease"),
            Verb::Kill => format!("{who} is killed"),
            Verb::Pause => format!("{who} is paused past its lease"),
            Verb::Outage => format!("{who} loses its connections for a while"),
            Verb::Restart => format!("{who} crashes, and restarts under its old identity"),
            Verb::Delete => format!("An operator deletes {who}'s lock"),
            Verb::Revoke => format!("An operator ends {who}'s session"),
        }
    }
}

impl fmt::Display for Move {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.who, self.verb)?;
        let options = [
            (self.name == Name::Other, OTHER),
            (self.mode != Mode::Exclusive, self.mode.name()),
            (self.is_long, LONG),
            (self.skips_release, UNRELEASED),
        ];
        for (_, option) in options.iter().filter(|(is_set, _)| *is_set) {
            write!(f, ".{option}")?;
        }
        Ok(())
    }
}

impl FromStr for Move {
    type Err = String;

    fn from_str(text: &str) -> Result<Move, String> {
        let mut words = text.split('.');
        let (who, verb) = (words.next(), words.next().and_then(Verb::of));
        let mut actors = PLAYERS.into_iter().chain([C]);
        let who = actors.find(|actor| Some(&*actor.to_string()) == who);
        let who = who.ok_or("it must begin with A, A2, B or C")?;
        let verbs: Vec<&str> = Verb::ALL.iter().map(|verb| verb.name()).collect();
        let verb = verb.ok_or_else(|| format!("expected one of {}", verbs.join(", ")))?;

        let mut parsed = Move::plain(who, verb);
        for option in words {
            match (option, Mode::of(option)) {
                (OTHER, _) if verb.requests_lock() || verb == Verb::Release => {
                    parsed.name = Name::Other;
                }
                (UNRELEASED, _) if verb == Verb::Try => parsed.skips_release = true,
                (LONG, _) if verb.requests_lock() => parsed.is_long = true,
                (_, Some(mode)) if verb.requests_lock() && parsed.mode == Mode::Exclusive => {
                    parsed.mode = mode;
                }
                _ => {
                    return Err(format!(
                        "{verb} does not take the option {option:?}; a request for the lock takes \
                         `.other`, `.long` and either `.shared` or `.semaphore`, a try also \
                         `.unreleased`, and a release `.other`"
                    ));
                }
            }
        }
        Ok(parsed)
    }
}

/// The moves of a case, in order. Parsing checks only their syntax, and `List::validate` checks
/// that they can happen.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct List(pub(crate) Vec<Move>);

/// A move that cannot be parsed or cannot happen. `number` is its position in the list, from 1.
#[derive(Debug, PartialEq, thiserror::Error)]
#[error("action {number} ({text}) cannot happen: {why}")]
pub(crate) struct InvalidMove {
    pub(crate) number: usize,
    pub(crate) text: String,
    pub(crate) why: String,
}

impl List {
    /// Whether a case's name is a list of moves, such as `A.acquire`. Only those contain a dot.
    pub(crate) fn is_spelt_by(name: &str) -> bool {
        name.contains('.')
    }

    /// The first non-exclusive mode in the list, or else exclusive. The actions that are appended
    /// to every case use this mode.
    pub(crate) fn mode(&self) -> Mode {
        let mut modes = self.0.iter().map(|step| step.mode);
        modes
            .find(|mode| *mode != Mode::Exclusive)
            .unwrap_or_default()
    }

    pub(crate) fn has(&self, is_wanted: impl Fn(&Move) -> bool) -> bool {
        self.0.iter().any(is_wanted)
    }

    /// This list followed by `moves`.
    pub(crate) fn then(&self, moves: &[Move]) -> List {
        List([&self.0, moves].concat())
    }

    pub(crate) fn describe(&self) -> String {
        let sentences: Vec<String> = self.0.iter().map(|step| step.describe()).collect();
        sentences.join(". ")
    }
}

impl fmt::Display for List {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let moves: Vec<String> = self.0.iter().map(Move::to_string).collect();
        f.write_str(&moves.join("+"))
    }
}

impl FromStr for List {
    type Err = InvalidMove;

    fn from_str(text: &str) -> Result<List, InvalidMove> {
        let parse = |(number, text): (usize, &str)| {
            let parsed = if number > LONGEST {
                Err(format!("it makes the list longer than {LONGEST} actions"))
            } else {
                text.trim().parse()
            };
            parsed.map_err(|why| InvalidMove {
                number,
                text: text.into(),
                why,
            })
        };
        let moves: Result<_, _> = (1..).zip(text.split('+')).map(parse).collect();
        moves.map(List)
    }
}
