//! Builds the error with which the proxy rejects a request in `fencepost test`, for example in the
//! `error-reply` cases. Each is an error that a real server sends for a request that it has not
//! applied, such as Redis's `READONLY`.
//!
//! If the protocol allows it, the request is replaced by one that makes the server itself raise the
//! error. That keeps the replies in order, and aborts an open transaction.

use bson::raw::cstr;
use bson::{RawArrayBuf, rawdoc};

use super::bson::sized;
use super::redis_error::{self, Commands};

/// How a request can be answered with an error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ErrorReply {
    Redis(Commands),
    /// The requests between `MULTI` and `EXEC`. Those that cannot fail are `None`.
    RedisTransaction(Vec<Option<Commands>>),
    /// A simple query of PostgreSQL.
    Postgres,
    /// A statement of PostgreSQL's extended protocol, without the Sync that follows it.
    PostgresExtended,
    /// A PostgreSQL `COMMIT`, whose failure must also end the transaction.
    PostgresCommit,
    /// A MySQL request. `has_attributes` is whether queries begin with their attributes.
    MySql {
        has_attributes: bool,
    },
    /// A MongoDB command. The error's `label` tells the driver what it may retry.
    MongoDb {
        request: u32,
        label: Option<&'static str>,
    },
    Http,
    /// A NATS request, whose response goes to the subject `reply_to`.
    Nats {
        reply_to: String,
    },
    Grpc {
        stream: u32,
        has_headers: bool,
        /// The number of DATA bytes that the client sent and the proxy does not forward.
        withheld: u32,
    },
}

/// What the proxy sends instead of a request.
#[derive(Default)]
pub(crate) struct Substitute {
    pub to_server: Vec<u8>,
    pub to_client: Vec<u8>,
    /// Whether the proxy closes the connection after the reply.
    pub closes: bool,
    /// Whether the proxy also closes the connections on which the client monitors this server.
    pub ends_monitors: bool,
}

const SERIALIZATION_FAILURE: &str = "could not serialize access due to concurrent update";
/// The text that marks an error which the proxy has caused, and turns into a serialization failure.
const REFUSED: &str = "fencepost-refused-request";

impl ErrorReply {
    /// Builds what the proxy sends instead of the request. `lasting` is true if every request fails
    /// for a while, and not only this one.
    pub(crate) fn substitute(&self, lasting: bool) -> Substitute {
        let (to_server, to_client) = match *self {
            Self::Redis(ref commands) => (redis_error::request(commands, &[], lasting), vec![]),
            Self::RedisTransaction(ref queued) => {
                (redis_error::transaction(queued, lasting), vec![])
            }
            Self::Postgres => {
                let raise =
                    format!("RAISE SQLSTATE '40001' USING MESSAGE = '{SERIALIZATION_FAILURE}'");
                (
                    postgres(b'Q', &format!("DO $$ BEGIN {raise}; END $$")),
                    vec![],
                )
            }
            // The Execute of a missing portal gets an error and no other response. The server then
            // skips the client's messages up to its Sync, as after any error in a pipeline.
            Self::PostgresExtended => (postgres(b'E', &format!("{REFUSED}\0\0\0\0")), vec![]),
            // A raised error would leave the transaction open. An identifier of 200 bytes is too
            // long, so this statement fails and rolls back with a single response, as a COMMIT
            // does.
            Self::PostgresCommit => {
                let prepare = format!("PREPARE TRANSACTION '{REFUSED:200}'");
                (postgres(b'Q', &prepare), vec![])
            }
            Self::MySql { has_attributes } => (mysql(has_attributes), vec![]),
            Self::MongoDb { request, label } => (vec![], mongodb(request, label)),
            Self::Http => {
                let status = if lasting {
                    "503 Service Unavailable"
                } else {
                    "429 Too Many Requests"
                };
                let head =
                    format!("HTTP/1.1 {status}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
                (vec![], head.into_bytes())
            }
            // Nobody subscribes to this subject, so the server responds with "no responders", as it
            // does while a stream has no leader.
            Self::Nats { ref reply_to } => {
                let publish = format!("PUB {REFUSED} {reply_to} 0\r\n\r\n");
                (publish.into_bytes(), vec![])
            }
            Self::Grpc {
                stream,
                has_headers,
                withheld,
            } => grpc(stream, has_headers, withheld),
        };
        let closes = to_server.is_empty();
        Substitute {
            to_server,
            to_client,
            closes,
            ends_monitors: matches!(self, Self::MongoDb { .. }),
        }
    }
}

fn postgres(kind: u8, text: &str) -> Vec<u8> {
    let length = (text.len() as u32 + 5).to_be_bytes();
    [&[kind], &length[..], text.as_bytes(), b"\0"].concat()
}

/// If the proxy has caused this error of PostgreSQL, builds the error to send in its place.
pub(super) fn serialization_failure(error: &[u8]) -> Option<Vec<u8>> {
    let is_marked = String::from_utf8_lossy(error).contains(REFUSED);
    let fields = format!("SERROR\0VERROR\0C40001\0M{SERIALIZATION_FAILURE}\0");
    is_marked.then(|| postgres(b'E', &fields))
}

/// A query that raises a lock wait timeout. This error ends only the statement, and not its
/// transaction.
fn mysql(has_attributes: bool) -> Vec<u8> {
    let sql = "SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1205, MESSAGE_TEXT = 'Lock wait timeout exceeded; try restarting transaction'";
    let query: &[u8] = if has_attributes { &[3, 0, 1] } else { &[3] };
    [
        &[(query.len() + sql.len()) as u8, 0, 0, 0],
        query,
        sql.as_bytes(),
    ]
    .concat()
}

/// Builds a MongoDB response that fails `request` with the error ShutdownInProgress.
fn mongodb(request: u32, label: Option<&str>) -> Vec<u8> {
    let mut body = rawdoc! { "ok": 0, "code": 91, "codeName": "ShutdownInProgress" };
    if let Some(label) = label {
        body.append(cstr!("errorLabels"), RawArrayBuf::from_iter([label]));
    }
    body.append(cstr!("errmsg"), "shutdown in progress");

    let header = [0, request, 2013, 0].map(u32::to_le_bytes).concat();
    sized(&[header, vec![0], body.into_bytes()].concat())
}

/// Returns a frame that cancels the stream for the server, and the frames that end it for the
/// client. The client has deducted the `withheld` bytes from its flow-control window, so a window
/// update returns them.
fn grpc(stream: u32, has_headers: bool, withheld: u32) -> (Vec<u8>, Vec<u8>) {
    const HEADERS_AT_END: [u8; 2] = [1, 0x05];
    const RST_STREAM: [u8; 2] = [3, 0];
    const WINDOW_UPDATE: [u8; 2] = [8, 0];
    const CANCEL: u32 = 8;
    let frame = |kind_and_flags: [u8; 2], stream: u32, payload: &[u8]| {
        let length = (payload.len() as u32).to_be_bytes();
        [
            &length[1..],
            &kind_and_flags,
            &stream.to_be_bytes(),
            payload,
        ]
        .concat()
    };
    let fields = [
        (":status", "200"),
        ("content-type", "application/grpc"),
        ("grpc-status", "14"),
        ("grpc-message", "the service is unavailable"),
    ];
    let mut block = Vec::new();
    // Literal fields leave the tables of the two sides' header compression unchanged.
    for (name, value) in &fields[if has_headers { 2 } else { 0 }..] {
        block.extend([0, name.len() as u8].iter().chain(name.as_bytes()));
        block.extend([value.len() as u8].iter().chain(value.as_bytes()));
    }
    let credit = frame(WINDOW_UPDATE, 0, &withheld.to_be_bytes());
    (
        frame(RST_STREAM, stream, &CANCEL.to_be_bytes()),
        [credit, frame(HEADERS_AT_END, stream, &block)].concat(),
    )
}
