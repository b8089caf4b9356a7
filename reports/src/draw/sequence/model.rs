//! The data of a sequence diagram, independent of its layout.

use fencepost_checker::fold::Stamp;

use crate::read::scan::holds::Hold;

/// A lane of the diagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    /// One of the clients, by number.
    Client(usize),
    Service,
    /// One of the servers that have a lane, by its number.
    Server(usize),
    Store,
    /// One of an application's services, by its position in [`Sequence::services`].
    Named(usize),
}

/// The importance of a row. If there are too many rows, the least important are dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Weight {
    /// Never dropped.
    Story,
    /// Changes the store, or who holds the lock.
    Main,
    Side,
    /// Dropped first.
    Rest,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tone {
    Plain,
    Good,
    /// It caused or completed the violation.
    Bad,
    /// It shows a limit of every lock, which is no violation.
    Limit,
    /// A write that did not change the store.
    Rejected,
    /// The proxy dropped or refused it, or dropped its response.
    Lost,
    /// The proxy delayed it.
    Late,
    /// The outcome is unknown.
    Unsure,
}

impl Tone {
    pub(super) fn class(self) -> &'static str {
        match self {
            Tone::Plain => "plain",
            Tone::Good => "good",
            Tone::Bad => "bad",
            Tone::Limit => "limit",
            Tone::Rejected => "rejected",
            Tone::Lost => "injected",
            Tone::Late => "injected late",
            Tone::Unsure => "unsure",
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum What {
    /// A call. If `answered` is true, its response shares the row.
    Call {
        from: Place,
        to: Place,
        answered: bool,
    },
    /// A response in its own row, because other rows lie between it and its call.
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
    /// An event in a single lane.
    Note(Place),
    /// A client is paused or killed. `GoesOn` is its resumption.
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
    /// The indexes of the history's events that the row shows.
    pub events: Vec<u64>,
}

impl Row {
    pub(crate) fn is_note(&self) -> bool {
        matches!(self.what, What::Note(_))
    }

    pub(crate) fn stops_or_resumes(&self) -> bool {
        matches!(self.what, What::Stops(_) | What::GoesOn(_))
    }

    /// Marks the row as the cause of the violation. `harm` says what it did.
    pub(super) fn blame(&mut self, harm: &str) {
        self.tone = Tone::Bad;
        match &mut self.what {
            What::Request { outcome, .. } => *outcome += &format!("\n{harm}"),
            _ => self.text = harm.into(),
        }
    }
}

/// The heading of a client's lane.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Client {
    /// As in the report's text, such as `client A` or `worker 0`.
    pub name: String,
    pub caption: String,
}

/// A hold in the lane of its client.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Bar {
    pub client: usize,
    pub hold: Hold,
}

/// A period in which a server led, or had a fault.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Span {
    pub server: usize,
    pub from: i64,
    pub until: i64,
    /// The name of the fault, or `None` for a leadership.
    pub fault: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Sequence {
    pub clients: Vec<Client>,
    pub service: String,
    /// Whether the requests in the service's lane are those of a store, and not of a lock.
    pub is_service_a_store: bool,
    /// The servers that get a lane.
    pub servers: Vec<usize>,
    /// The names of an application's services, which get a lane each.
    pub services: Vec<String>,
    /// Whether it is known which server or service answered each request, so that the lock service
    /// as a whole needs no lane.
    pub has_only_servers: bool,
    pub store: Option<String>,
    pub rows: Vec<Row>,
    pub bars: Vec<Bar>,
    pub spans: Vec<Span>,
    /// What went wrong. It is stated below the last row.
    pub violation: Option<String>,
    /// The number of calls that are not drawn.
    pub left_out: u64,
}
