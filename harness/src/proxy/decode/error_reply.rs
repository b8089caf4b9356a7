//! Error replies that a real server sends, for a request that it has not applied.
//!
//! If the protocol allows it, the request is replaced by one that makes the server itself raise the
//! error. That keeps the replies in order, and aborts an open transaction.

/// How a request can be answered with an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ErrorReply {
    Redis {
        writes: bool,
    },
    /// `MULTI`, this many commands, and `EXEC`.
    RedisTransaction(usize),
    Postgres,
    /// Whether a query begins with its attributes.
    MySql {
        has_attributes: bool,
    },
    MongoDb {
        request: u32,
    },
    Http,
    Grpc {
        stream: u32,
        has_headers: bool,
    },
    ZooKeeper {
        xid: i32,
    },
}

/// What the proxy sends instead of a request.
#[derive(Default)]
pub(crate) struct Substitute {
    pub to_server: Vec<u8>,
    pub to_client: Vec<u8>,
    /// The connection is closed after the reply.
    pub closes: bool,
}

const READONLY: &str = "READONLY You can't write against a read only replica.";
const LOADING: &str = "LOADING Redis is loading the dataset in memory";
const EXECABORT: &str = "EXECABORT Transaction discarded because of previous errors.";
const SERIALIZATION_FAILURE: &str = "DO $$ BEGIN RAISE SQLSTATE '40001' \
    USING MESSAGE = 'could not serialize access due to concurrent update'; END $$\0";
const SESSION_MOVED: i32 = -118;

impl ErrorReply {
    /// `lasting` is true if every request fails for a while, and not only this one.
    pub(crate) fn substitute(self, lasting: bool) -> Substitute {
        let (to_server, to_client) = match self {
            Self::Redis { writes } => (redis(if writes { READONLY } else { LOADING }), vec![]),
            // UNWATCH responds as MULTI does, and ends a watch as a discarded transaction does.
            Self::RedisTransaction(commands) => {
                let unwatch = b"*1\r\n$7\r\nUNWATCH\r\n".to_vec();
                (
                    [unwatch, redis(READONLY).repeat(commands), redis(EXECABORT)].concat(),
                    vec![],
                )
            }
            Self::Postgres => {
                let length = (SERIALIZATION_FAILURE.len() as u32 + 4).to_be_bytes();
                (
                    [b"Q", &length[..], SERIALIZATION_FAILURE.as_bytes()].concat(),
                    vec![],
                )
            }
            Self::MySql { has_attributes } => (mysql(has_attributes), vec![]),
            Self::MongoDb { request } => (vec![], mongodb(request)),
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
            Self::Grpc {
                stream,
                has_headers,
            } => grpc(stream, has_headers),
            // The length, the xid, a zxid of 0 and the error.
            Self::ZooKeeper { xid } => (
                vec![],
                [16, xid, 0, 0, SESSION_MOVED]
                    .map(i32::to_be_bytes)
                    .concat(),
            ),
        };
        let closes = to_server.is_empty();
        Substitute {
            to_server,
            to_client,
            closes,
        }
    }
}

fn redis(error: &str) -> Vec<u8> {
    let script = format!("return {{err=\"{error}\"}}");
    format!(
        "*3\r\n$4\r\nEVAL\r\n${}\r\n{script}\r\n$1\r\n0\r\n",
        script.len()
    )
    .into_bytes()
}

/// This error ends only the statement, and not its transaction.
fn mysql(has_attributes: bool) -> Vec<u8> {
    let sql = "SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1205, MESSAGE_TEXT = 'Lock wait timeout exceeded'";
    let query: &[u8] = if has_attributes { &[3, 0, 1] } else { &[3] };
    [
        &[(query.len() + sql.len()) as u8, 0, 0, 0],
        query,
        sql.as_bytes(),
    ]
    .concat()
}

/// An OP_MSG with the error ShutdownInProgress.
fn mongodb(request: u32) -> Vec<u8> {
    let fields =
        b"\x10ok\0\0\0\0\0\x10code\0\x5b\0\0\0\x02errmsg\0\x15\0\0\0shutdown in progress\0\0";
    let length = fields.len() as u32 + 4;
    let header = [21 + length, 0, request, 2013, 0]
        .map(u32::to_le_bytes)
        .concat();
    [&header[..], &[0], &length.to_le_bytes(), fields].concat()
}

/// A frame that cancels the stream for the server, and one that ends it for the client.
fn grpc(stream: u32, has_headers: bool) -> (Vec<u8>, Vec<u8>) {
    const HEADERS_AT_END: [u8; 2] = [1, 0x05];
    const RST_STREAM: [u8; 2] = [3, 0];
    const CANCEL: u32 = 8;
    let frame = |kind_and_flags: [u8; 2], payload: &[u8]| {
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
    (
        frame(RST_STREAM, &CANCEL.to_be_bytes()),
        frame(HEADERS_AT_END, &block),
    )
}
