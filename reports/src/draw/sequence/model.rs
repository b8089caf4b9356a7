//! The data of a sequence diagram, independent of its layout.

use std::sync::Arc;

use fencepost_checker::fold::Stamp;

/// Where something happens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    /// One of the clients, by number.
    Client(usize),
    Service,
    /// One of the service's servers, if each has a lane.
    Server(usize),
    Store,
}

/// How much a row matters for what the reader must see.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Weight {
    /// Always there.
    Story,
    /// Changes the store, or who holds the lock.
    Main,
    Side,
    /// Left out first.
    Rest,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tone {
    Plain,
    Good,
    Bad,
    /// The proxy delayed it.
    Late,
    /// Nobody knows what came of it.
    Unsure,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum What {
    /// A call and, in the same row, its answer.
    Call {
        from: Place,
        to: Place,
        answered: bool,
    },
    /// An answer that came later than what lies between.
    Answer {
        from: Place,
        to: Place,
        is_grant: bool,
    },
    /// A request to the lock service. Its `outcome` is written below its text.
    Request {
        from: Place,
        to: Place,
        answered: bool,
        outcome: String,
    },
    /// Stands for rows that are not drawn.
    Gap,
    /// Something that happens in one place.
    Note(Place),
    /// A client stops, or goes on.
    Stops(usize),
    GoesOn(usize),
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Row {
    pub at: Stamp,
    pub what: What,
    pub text: String,
    pub tone: Tone,
    pub weight: Weight,
}

impl Row {
    /// Something that happens in one place.
    pub(crate) fn is_note(&self) -> bool {
        matches!(self.what, What::Note(_))
    }
}

/// The heading of a client's lane.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Client {
    /// Such as `A`.
    pub name: String,
    pub caption: String,
}

/// One client's hold of the lock, in rows.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Hold {
    pub client: usize,
    /// Time of the grant, of the end of its right to it, and of the end of its belief in it.
    pub from: Stamp,
    pub until: Option<i64>,
    pub believed: i64,
    pub lock: Arc<str>,
    pub is_exclusive: bool,
    pub fence: Option<u64>,
}

/// The figure before it is drawn.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Sequence {
    pub clients: Vec<Client>,
    pub service: String,
    /// The number of servers that get a lane. If it is zero, the service has one lane.
    pub servers: usize,
    pub store: Option<String>,
    pub rows: Vec<Row>,
    pub holds: Vec<Hold>,
    /// Calls that are not drawn.
    pub left_out: u64,
}
