//! Handles the requests of the WebSocket API, called the stream protocol. A client can send many
//! requests without waiting for responses. The node also tells it when a waiting acquire is granted
//! or a session is lost. `socket.rs` does the reading and writing.
//!
//! A message holds one or more JSON objects, one on each line. Each request has an `id`, which its
//! responses repeat.

use std::borrow::Cow;
use std::fmt::Write as _;
use std::sync::Arc;

use foldhash::HashMap;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::ids::{parse_session, session_text};
use super::locks::{AcquireBody, acquire_op, is_current, request_id, undone_json, withdrawal};
use super::sessions::{Wanted, open_op, opened_json};
use super::shown::ShownLock;
use super::{ApiError, App, Caller};
use crate::group::{Answer, Cmd, Group, Notice, ReplyTo};
use crate::machine::{Ended, Lost, Name, Op, Release, Reply, SessionId, namespace_of};

/// The maximum number of pending requests on one stream. At the limit, the node stops reading it.
const IN_FLIGHT: usize = 4096;
/// Queue position updates are sent in a message of their own once they reach this many bytes.
const PLACES: usize = 32 << 10;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Line<'a> {
    id: u64,
    op: &'a str,
    session: Option<&'a str>,
    #[serde(borrow)]
    lock: Option<Cow<'a, str>>,
    #[serde(borrow)]
    mode: Option<Cow<'a, str>>,
    permits: Option<u32>,
    #[serde(default)]
    wait_ms: u64,
    #[serde(borrow)]
    owner: Option<Cow<'a, str>>,
    request_id: Option<u64>,
    epoch: Option<u64>,
    token: Option<u64>,
    ttl_ms: Option<u64>,
    #[serde(borrow)]
    client: Option<Cow<'a, str>>,
    group: Option<u32>,
    #[serde(borrow)]
    namespace: Option<Cow<'a, str>>,
}

/// The details of a request that are needed to build its response.
enum Asked {
    Plain,
    /// An operation on a lock in the group with this number.
    Lock(u32, SessionId, Name),
    Renewal,
    /// The flag is true if the stream was not already watching for the session's end.
    Attach(Group, SessionId, bool),
    Open(Group, SessionId, Name),
    Show(Group, String),
    Check(Group, String, u64),
}

/// The state of one stream. It takes request lines and produces response lines.
pub(crate) struct Lines {
    app: Arc<App>,
    pub(super) caller: Caller,
    answers: mpsc::UnboundedSender<(u64, Answer)>,
    notices: mpsc::UnboundedSender<Notice>,
    asked: HashMap<u64, Asked>,
    /// Lines to be sent.
    pub(crate) out: String,
    /// How many bytes of `out` are only queue position updates.
    places: usize,
}

/// Responses to a stream's requests.
pub(crate) type Answers = mpsc::UnboundedReceiver<(u64, Answer)>;
/// Notifications that the node pushes to a stream.
pub(crate) type Notices = mpsc::UnboundedReceiver<Notice>;

impl Lines {
    /// Returns the stream's state, and the receivers for its responses and notifications.
    pub(crate) fn new(app: Arc<App>, caller: Caller) -> (Self, Answers, Notices) {
        let (answers, answered) = mpsc::unbounded_channel();
        let (notices, noticed) = mpsc::unbounded_channel();
        let (asked, out) = (HashMap::default(), String::new());
        (
            Lines {
                app,
                caller,
                answers,
                notices,
                asked,
                out,
                places: 0,
            },
            answered,
            noticed,
        )
    }

    /// Returns true if the stream may accept another request.
    pub(crate) fn has_room(&self) -> bool {
        self.asked.len() < IN_FLIGHT
    }

    /// Returns true if the buffered lines can be held until the next response. This applies to a
    /// small number of queue position updates while other requests are pending. Sent separately,
    /// they would be a third of the messages that a lock handoff sends to clients.
    pub(super) fn can_wait(&self) -> bool {
        self.places == self.out.len() && (1..PLACES).contains(&self.places) && self.asked.len() > 1
    }

    /// Removes and returns the buffered lines.
    pub(crate) fn take(&mut self) -> String {
        self.places = 0;
        std::mem::replace(&mut self.out, String::with_capacity(128))
    }

    pub(crate) fn request(&mut self, line: &str) {
        // serde would also accept an array, and read its elements as the fields in order.
        if !line.trim_start().starts_with('{') {
            self.error(0, ApiError::bad_request("line: it must be a JSON object"));
            return;
        }
        let parsed: Result<Line<'_>, _> = serde_json::from_str(line);
        match parsed {
            Ok(line) => {
                let id = line.id;
                if self.asked.contains_key(&id) {
                    let why = "a request with this id is still unanswered";
                    self.error(id, ApiError::bad_request(why));
                } else if let Err(error) = self.dispatch(&line) {
                    self.asked.remove(&id);
                    let error = self.refused(&line, error);
                    self.error(id, error);
                }
            }
            Err(error) => self.error(0, ApiError::bad_request(format!("line: {error}"))),
        }
    }

    /// Counts the error under the namespace of the request, and returns it.
    fn refused(&self, line: &Line<'_>, error: ApiError) -> ApiError {
        let session = line.session.and_then(|text| parse_session(text).ok());
        match (line.lock.as_deref(), session) {
            (Some(lock), _) => self.app.refused(Some(namespace_of(lock)), error),
            (None, Some(session)) => self.app.refused_session(session, error),
            (None, None) => self.app.refused(line.namespace.as_deref(), error),
        }
    }

    fn dispatch(&mut self, line: &Line<'_>) -> Result<(), ApiError> {
        let app = Arc::clone(&self.app);
        let id = line.id;
        match line.op {
            "acquire" => {
                let name = lock_of(line)?;
                let group = app.enter(&self.caller, name)?;
                let op = acquire_op(&app, name, acquire_body(line)?)?;
                let asked = Asked::Lock(group.id, op.session, Name::clone(&op.name));
                self.propose(id, asked, group, Op::Acquire(op));
            }
            "release" => {
                let name = lock_of(line)?;
                let group = app.enter_uncounted(&self.caller, name)?;
                let op = release_op(name, line)?;
                let asked = Asked::Lock(group.id, op.session, Name::clone(&op.name));
                self.propose(id, asked, group, Op::Release(op));
            }
            "withdraw" => {
                let name = lock_of(line)?;
                let group = app.enter_uncounted(&self.caller, name)?;
                let request = line
                    .request_id
                    .ok_or_else(|| ApiError::bad_request("request_id is missing"))?;
                let op = withdrawal(name, session_of(line)?, request)?;
                let asked = Asked::Lock(group.id, op.session, Name::clone(&op.name));
                self.propose(id, asked, group, Op::Withdraw(op));
            }
            "keepalive" => {
                let session = session_of(line)?;
                let group = app.enter_session(&self.caller, session)?;
                self.renew(id, Asked::Renewal, group, session);
            }
            "show" => {
                let name = lock_of(line)?;
                let group = app.enter(&self.caller, name)?;
                self.confirm(id, Asked::Show(group.clone(), name.to_owned()), group);
            }
            "check" => {
                let name = lock_of(line)?;
                let group = app.enter(&self.caller, name)?;
                let token = token_of(line)?;
                let asked = Asked::Check(group.clone(), name.to_owned(), token);
                self.confirm(id, asked, group);
            }
            "open" => self.open(line)?,
            "close" => {
                let session = session_of(line)?;
                let group = app.enter_session(&self.caller, session)?;
                self.propose(id, Asked::Plain, group, Op::Close { session });
            }
            "attach" => {
                let session = session_of(line)?;
                let group = app.enter_session(&self.caller, session)?;
                let new = self.watch(group, session);
                let asked = Asked::Attach(group.clone(), session, new);
                self.renew(id, asked, group, session);
            }
            other => return Err(ApiError::bad_request(format!("no op {other:?}"))),
        }
        Ok(())
    }

    fn open(&mut self, line: &Line<'_>) -> Result<(), ApiError> {
        let wanted = Wanted {
            ttl_ms: line.ttl_ms,
            client: line.client.as_deref().unwrap_or(""),
            lock: line.lock.as_deref(),
            namespace: line.namespace.as_deref(),
            group: line.group,
        };
        let app = Arc::clone(&self.app);
        let (group, session, op) = open_op(&app, &self.caller, &wanted)?;
        self.watch(group, session);
        let namespace = Name::from(wanted.namespace());
        let asked = Asked::Open(group.clone(), session, namespace);
        self.propose(line.id, asked, group, op);
        Ok(())
    }

    /// Marks a request as pending, and returns the destination for its response.
    fn asked(&mut self, id: u64, asked: Asked) -> ReplyTo {
        self.asked.insert(id, asked);
        ReplyTo::Many(self.answers.clone(), id)
    }

    fn propose(&mut self, id: u64, asked: Asked, group: &Group, op: Op) {
        let to = self.asked(id, asked);
        group.send(Cmd::Propose { op, to });
    }

    fn renew(&mut self, id: u64, asked: Asked, group: &Group, session: SessionId) {
        let to = self.asked(id, asked);
        group.send(Cmd::Keepalive { session, to });
    }

    fn confirm(&mut self, id: u64, asked: Asked, group: &Group) {
        let to = self.asked(id, asked);
        group.send(Cmd::Confirm { to });
    }

    fn watch(&self, group: &Group, session: SessionId) -> bool {
        group.shared.hub().watch(session, &self.notices)
    }

    pub(crate) fn answer(&mut self, id: u64, answer: Answer) {
        if let Answer::Reply(Reply::Queued { ahead }) = answer {
            let before = self.out.len();
            let _ = writeln!(self.out, r#"{{"id":{id},"queued":{ahead}}}"#);
            self.places += self.out.len() - before;
            return;
        }
        // A waiter that already has its response may be woken again, if a retry registered it
        // twice.
        let Some(asked) = self.asked.remove(&id) else {
            return;
        };
        match (answer, asked) {
            (Answer::Reply(Reply::Granted { token, count }), _) => {
                let _ = writeln!(self.out, r#"{{"id":{id},"token":{token},"count":{count}}}"#);
            }
            (Answer::Woken { token }, _) => {
                let _ = writeln!(self.out, r#"{{"id":{id},"token":{token},"count":1}}"#);
            }
            (Answer::Reply(Reply::Released { remaining }), _) => {
                let _ = writeln!(
                    self.out,
                    r#"{{"id":{id},"released":true,"remaining":{remaining}}}"#
                );
            }
            (Answer::Reply(Reply::Withdrawn(undone)), _) => self.value(id, undone_json(undone)),
            (Answer::Alive { ttl_ms, epoch }, _) => {
                let _ = writeln!(
                    self.out,
                    r#"{{"id":{id},"ttl_ms":{ttl_ms},"epoch":{epoch}}}"#
                );
            }
            (Answer::Reply(Reply::Ended { released }), _) => {
                let _ = writeln!(
                    self.out,
                    r#"{{"id":{id},"closed":true,"released":{released}}}"#
                );
            }
            (Answer::Reply(Reply::Opened { session }), Asked::Open(group, ..)) => {
                let value = opened_json(&self.app, &group, session);
                self.value(id, value);
            }
            (Answer::Confirmed, Asked::Show(group, name)) => {
                match ShownLock::of(&group, name.as_str()) {
                    Some(lock) => self.lock(id, lock),
                    None => self.error(id, ApiError::moving()),
                }
            }
            (Answer::Confirmed, Asked::Check(group, name, token)) => {
                match is_current(&group, &name, token) {
                    Ok(current) => {
                        let _ = writeln!(self.out, r#"{{"id":{id},"current":{current}}}"#);
                    }
                    Err(error) => self.error(id, error),
                }
            }
            (other, asked) => self.refuse(id, &other, &asked),
        }
    }

    /// Sends an error response for a request that did not succeed.
    fn refuse(&mut self, id: u64, answer: &Answer, asked: &Asked) {
        if matches!(asked, Asked::Renewal | Asked::Attach(..)) {
            self.app.renewal_failed(answer);
        }
        // A session that does not exist never ends, so nothing else would remove the watch.
        if let Asked::Open(group, session, _) | Asked::Attach(group, session, true) = asked {
            group.shared.hub().unwatch(*session, &self.notices);
        }
        let mut error = match asked {
            Asked::Lock(group, session, _) => {
                ApiError::of_lock(answer, &self.app, *group, *session)
            }
            _ => ApiError::of(answer, &self.app),
        };
        if let Asked::Lock(group, _, name) = asked
            && let Some(group) = self.app.groups.get(*group as usize)
        {
            error = error.with_holder(group, name);
        }
        let error = match asked {
            Asked::Lock(_, _, name) => self.app.refused(Some(namespace_of(name)), error),
            Asked::Show(_, name) | Asked::Check(_, name, _) => {
                self.app.refused(Some(namespace_of(name)), error)
            }
            Asked::Attach(_, session, _) => self.app.refused_session(*session, error),
            Asked::Open(_, _, namespace) => self.app.refused(Some(namespace), error),
            Asked::Plain | Asked::Renewal => error,
        };
        self.error(id, error);
    }

    fn lock(&mut self, id: u64, mut lock: ShownLock<'_>) {
        lock.id = Some(id);
        match serde_json::to_string(&lock) {
            Ok(line) => self.out.extend([line.as_str(), "\n"]),
            Err(error) => self.error(id, ApiError::stopped(&error)),
        }
    }

    fn value(&mut self, id: u64, mut value: Value) {
        value["id"] = json!(id);
        let _ = writeln!(self.out, "{value}");
    }

    /// Sends an error response. An error that was not counted yet is counted without a namespace.
    pub(super) fn error(&mut self, id: u64, error: ApiError) {
        let error = self.app.refused(None, error);
        let mut value = error.json();
        value["id"] = json!(id);
        let _ = writeln!(self.out, "{value}");
    }

    pub(crate) fn notice(&mut self, notice: &Notice) {
        let value = match notice {
            Notice::Deposed => json!({ "deposed": true }),
            Notice::Ended { session, why, lost } => {
                let reason = match why {
                    Ended::Closed => "closed",
                    Ended::Expired => "expired",
                    Ended::Broken => "broken",
                };
                lost_json(*session, reason, lost)
            }
            Notice::Broken {
                session,
                name,
                token,
            } => {
                let lost = Lost {
                    name: Name::clone(name),
                    token: *token,
                    owner: None,
                };
                lost_json(*session, "lock_broken", &[lost])
            }
        };
        let _ = writeln!(self.out, "{value}");
    }
}

fn lost_json(session: SessionId, reason: &str, locks: &[Lost]) -> Value {
    let one = |lost: &Lost| json!({ "lock": lost.name, "token": lost.token });
    let locks: Vec<Value> = locks.iter().map(one).collect();
    json!({ "lost": { "session": session_text(session), "reason": reason, "locks": locks } })
}

fn named_session<'a>(line: &Line<'a>) -> Result<&'a str, ApiError> {
    line.session
        .ok_or_else(|| ApiError::bad_request("session is missing"))
}

fn session_of(line: &Line<'_>) -> Result<SessionId, ApiError> {
    parse_session(named_session(line)?)
}

fn lock_of<'a>(line: &'a Line<'_>) -> Result<&'a str, ApiError> {
    line.lock
        .as_deref()
        .ok_or_else(|| ApiError::bad_request("lock is missing"))
}

fn acquire_body<'a>(line: &Line<'a>) -> Result<AcquireBody<'a>, ApiError> {
    Ok(AcquireBody {
        session: named_session(line)?.into(),
        mode: line.mode.clone(),
        permits: line.permits,
        wait_ms: line.wait_ms,
        owner: line.owner.clone(),
        request_id: line.request_id,
        epoch: line.epoch,
    })
}

fn token_of(line: &Line<'_>) -> Result<u64, ApiError> {
    line.token
        .ok_or_else(|| ApiError::bad_request("token is missing"))
}

fn release_op(name: &str, line: &Line<'_>) -> Result<Release, ApiError> {
    Ok(Release {
        session: session_of(line)?,
        request: request_id(line.request_id)?,
        epoch: line.epoch,
        name: Name::from(name),
        token: token_of(line)?,
    })
}
