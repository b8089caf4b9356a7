//! The stand-in for outside APIs. It records each HTTP call that may change something, and responds
//! with an empty JSON object or with the response of the user's mock.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::header::{CONNECTION, CONTENT_TYPE, HOST};
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, Request, StatusCode};
use axum::response::{IntoResponse, Response};
use fencepost_systems::host::relay;
use fencepost_systems::system::http_client;
use futures_util::StreamExt;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio_util::task::AbortOnDropHandle;

use super::error::{DataError, cause, one_line};
use super::rows::{self, MOST_COLUMNS, MOST_ROWS, Record, shown, text_of};
use crate::app::cases::outcome::Outcome;
use crate::app::cases::request::without_ids;

const LARGEST_BODY: usize = 64 << 20;
const IDEMPOTENCY_KEY: &str = "idempotency-key";

/// The headers that concern only one connection, and are not passed on.
const HOP_HEADERS: [&str; 8] = [
    "connection",
    "expect",
    "host",
    "keep-alive",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

/// The pause after a connection could not be accepted, for example for lack of file descriptors.
const ACCEPT_AGAIN: Duration = Duration::from_millis(10);

pub(crate) struct Calls {
    address: SocketAddr,
    stand_in: Arc<StandIn>,
    _server: AbortOnDropHandle<()>,
}

impl Calls {
    /// `mock` is the `host:port` of a server in the machine's own network. Call this inside a
    /// runtime.
    pub(crate) fn start(mock: Option<&str>) -> io::Result<Calls> {
        let Some(name) = mock else {
            return Calls::listen(None);
        };

        let door = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let mock = Mock::new(name, door.local_addr()?)?;
        relay::carry(door, name)?;
        Calls::listen(Some(mock))
    }

    fn listen(mock: Option<Mock>) -> io::Result<Calls> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        listener.set_nonblocking(true)?;
        let address = listener.local_addr()?;
        let listener = tokio::net::TcpListener::from_std(listener)?;

        let stand_in = Arc::new(StandIn {
            mock,
            log: Mutex::default(),
        });
        Ok(Calls {
            address,
            _server: AbortOnDropHandle::new(tokio::spawn(accept(listener, stand_in.clone()))),
            stand_in,
        })
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    pub(crate) fn clear(&self) {
        *self.stand_in.log.lock() = Log::default();
    }

    /// The calls since the last [`Calls::clear`].
    pub(crate) fn outcome(&self) -> Result<Outcome, DataError> {
        let log = self.stand_in.log.lock();
        if let Some(problem) = &log.problem {
            return Err(problem.error());
        }

        let mut outcome = log.outcome.clone();
        for change in outcome.values_mut() {
            change.added.sort();
        }
        Ok(outcome)
    }
}

/// Why the recorded calls cannot be used.
enum Problem {
    TooManyCalls { table: String },
    BodyTooLarge { table: String },
    NoMock { mock: String, reason: String },
}

impl Problem {
    fn error(&self) -> DataError {
        match self {
            Problem::TooManyCalls { table } => DataError::TooManyRows {
                table: table.clone(),
                limit: MOST_ROWS,
            },
            Problem::BodyTooLarge { table } => DataError::BodyTooLarge {
                table: table.clone(),
                limit: LARGEST_BODY,
            },
            Problem::NoMock { mock, reason } => DataError::Mock {
                mock: mock.clone(),
                reason: reason.clone(),
            },
        }
    }
}

/// What an API with idempotency keys knows a call by. It acts only on the first such call.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Identity {
    method: String,
    path: String,
    key: String,
}

#[derive(Default)]
struct Log {
    outcome: Outcome,
    rows: usize,
    seen: BTreeSet<Identity>,
    /// The first problem.
    problem: Option<Problem>,
}

impl Log {
    fn record(&mut self, call: &Parts, body: &[u8]) {
        if [Method::GET, Method::HEAD, Method::OPTIONS].contains(&call.method)
            || self.problem.is_some()
        {
            return;
        }

        let key = call
            .headers
            .get(IDEMPOTENCY_KEY)
            .map(|key| text_of(key.as_bytes()));
        let key = key.filter(|key| !key.is_empty());
        let identity = key.clone().map(|key| Identity {
            method: call.method.to_string(),
            path: call.uri.path().to_owned(),
            key,
        });
        if identity.is_some_and(|identity| !self.seen.insert(identity)) {
            return;
        }

        let mut record = columns(call, body);
        record.extend(key.map(|key| (IDEMPOTENCY_KEY.to_owned(), key)));
        self.outcome
            .entry(table(call))
            .or_default()
            .added
            .push(rows::row(record));

        self.rows += 1;
        if self.rows > MOST_ROWS {
            let largest = self
                .outcome
                .iter()
                .max_by_key(|(_, change)| change.added.len());
            self.problem = largest.map(|(table, _)| Problem::TooManyCalls {
                table: table.clone(),
            });
        }
    }
}

/// The path is masked before it loses its ids, which would leave parts of a secret unrecognisable.
fn table(call: &Parts) -> String {
    let path = fencepost_secrets::passwords::mask(call.uri.path());
    shown(&format!("{} {}", call.method, without_ids(&path)))
}

fn columns(call: &Parts, body: &[u8]) -> Record {
    let mut record = Record::new();
    let path = call.uri.path();
    if without_ids(path) != path {
        record.push(("path".to_owned(), path.to_owned()));
    }
    record.extend(form_columns(
        "query",
        call.uri.query().unwrap_or_default().as_bytes(),
    ));

    // Some clients, such as curl, declare every body a form unless they are told otherwise.
    let content_type = call
        .headers
        .get(CONTENT_TYPE)
        .map(|value| value.as_bytes().to_ascii_lowercase());
    let is_form =
        content_type.is_some_and(|value| value.starts_with(b"application/x-www-form-urlencoded"));
    let is_json = matches!(body.trim_ascii_start().first(), Some(b'{' | b'['));
    if is_form && !is_json {
        record.extend(form_columns("body", body));
    } else if !body.is_empty() {
        record.push(("body".to_owned(), text_of(body)));
    }
    record
}

/// One column for each field of a form or a query, unless there are too many.
fn form_columns(column: &str, form: &[u8]) -> Record {
    let fields = form_urlencoded::parse(form)
        .map(|(name, value)| (format!("{column}.{name}"), value.into_owned()));
    let fields = Record::from_iter(fields.take(MOST_COLUMNS + 1));
    if fields.len() > MOST_COLUMNS {
        return vec![(column.to_owned(), text_of(form))];
    }
    fields
}

struct Mock {
    /// Its address as the user gave it.
    name: String,
    /// The address at which the controller reaches it.
    address: SocketAddr,
    client: reqwest::Client,
}

impl Mock {
    fn new(name: &str, address: SocketAddr) -> io::Result<Mock> {
        Ok(Mock {
            name: name.to_owned(),
            address,
            client: http_client()?,
        })
    }

    /// Each call has a connection of its own, so that none meets one that the mock has just closed.
    async fn pass(&self, call: Parts, body: Vec<u8>) -> Result<Response, reqwest::Error> {
        let target = call
            .uri
            .path_and_query()
            .map_or("", |target| target.as_str());
        let url = format!(
            "http://{}/{}",
            self.address,
            target.strip_prefix('/').unwrap_or(target)
        );
        let request = self
            .client
            .request(call.method, url)
            .headers(end_to_end(call.headers));
        let request = request
            .header(HOST, self.name.as_str())
            .header(CONNECTION, "close");

        let response = request.body(body).send().await?;
        let (status, headers) = (response.status(), end_to_end(response.headers().clone()));
        let mut passed = Response::new(Body::from(response.bytes().await?));
        *passed.status_mut() = status;
        *passed.headers_mut() = headers;
        Ok(passed)
    }
}

fn end_to_end(mut headers: HeaderMap) -> HeaderMap {
    for name in HOP_HEADERS {
        headers.remove(name);
    }
    headers
}

struct StandIn {
    mock: Option<Mock>,
    log: Mutex<Log>,
}

impl StandIn {
    async fn respond(&self, request: Request<Incoming>) -> Response {
        let (call, body) = request.into_parts();
        let mut chunks = Body::new(body).into_data_stream();
        let mut body = Vec::new();
        while let Some(chunk) = chunks.next().await {
            // An API does not act on a call that its client has cut off.
            let Ok(chunk) = chunk else {
                return StatusCode::BAD_REQUEST.into_response();
            };
            body.extend_from_slice(&chunk);
            if body.len() > LARGEST_BODY {
                self.report(Problem::BodyTooLarge {
                    table: table(&call),
                });
                return StatusCode::PAYLOAD_TOO_LARGE.into_response();
            }
        }
        self.log.lock().record(&call, &body);

        let Some(mock) = &self.mock else {
            return ([(CONTENT_TYPE, "application/json")], "{}").into_response();
        };
        mock.pass(call, body).await.unwrap_or_else(|error| {
            self.report(Problem::NoMock {
                mock: mock.name.clone(),
                reason: one_line(&cause(&error)),
            });
            StatusCode::BAD_GATEWAY.into_response()
        })
    }

    fn report(&self, problem: Problem) {
        self.log.lock().problem.get_or_insert(problem);
    }
}

/// The connections end with this task.
async fn accept(listener: tokio::net::TcpListener, stand_in: Arc<StandIn>) {
    let mut connections = JoinSet::new();
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                connections.spawn(serve(stream, stand_in.clone()));
            }
            Err(_) => tokio::time::sleep(ACCEPT_AGAIN).await,
        }
        while connections.try_join_next().is_some() {}
    }
}

async fn serve(stream: TcpStream, stand_in: Arc<StandIn>) {
    // This fails only if the client has already gone.
    let _ = stream.set_nodelay(true);
    let service = service_fn(move |request: Request<Incoming>| {
        let stand_in = stand_in.clone();
        async move { Ok::<_, Infallible>(stand_in.respond(request).await) }
    });

    // Without `half_close`, a call would be dropped if its client closed the connection after it.
    let connection = http1::Builder::new()
        .half_close(true)
        .serve_connection(TokioIo::new(stream), service);
    if let Err(error) = connection.await {
        tracing::debug!("a connection to the stand-in for outside APIs: {error}");
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::app::services::rows::record;

    /// Closes its side of the connection right after the request.
    async fn send(calls: &Calls, request: &str) -> String {
        let mut stream = TcpStream::connect(calls.address()).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        stream.shutdown().await.unwrap();

        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        response
    }

    fn recorded(calls: &Calls, table: &str) -> Vec<Record> {
        let change = calls.outcome().unwrap().remove(table).unwrap_or_default();
        change.added.into_iter().map(Record::from_iter).collect()
    }

    #[tokio::test]
    async fn a_chunked_call_is_recorded() {
        let calls = Calls::start(None).unwrap();

        let head = "POST /accounts/7/pay?fast=yes HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n";
        let response = send(
            &calls,
            &format!("{head}5\r\n{{\"n\":\r\n2\r\n4}}\r\n0\r\n\r\n"),
        )
        .await;
        send(&calls, "GET /rates HTTP/1.1\r\n\r\n").await;

        assert!(
            response.starts_with("HTTP/1.1 200") && response.ends_with("{}"),
            "{response}"
        );
        let expected = record(&[
            ("body.n", "4"),
            ("path", "/accounts/7/pay"),
            ("query.fast", "yes"),
        ]);
        assert_eq!(recorded(&calls, "POST /accounts/*/pay"), [expected]);
        assert_eq!(calls.outcome().unwrap().len(), 1);
    }

    #[tokio::test]
    async fn a_repeated_key_is_one_row() {
        let calls = Calls::start(None).unwrap();
        let call = |key: &str| format!("POST /pay HTTP/1.1\r\nIdempotency-Key: {key}\r\n\r\n");

        for key in ["a", "a", "b"] {
            send(&calls, &call(key)).await;
        }
        assert_eq!(recorded(&calls, "POST /pay").len(), 2);

        calls.clear();
        send(&calls, &call("a")).await;
        assert_eq!(
            recorded(&calls, "POST /pay"),
            [record(&[(IDEMPOTENCY_KEY, "a")])]
        );
    }

    #[tokio::test]
    async fn a_form_reaches_the_mock() {
        let mock = Calls::start(None).unwrap();
        let calls = Calls::listen(Some(Mock::new("bank:80", mock.address()).unwrap())).unwrap();

        let form = "Content-Type: application/x-www-form-urlencoded\r\nContent-Length: 10\r\n\r\nto=ann+lee";
        let response = send(&calls, &format!("PUT /pay HTTP/1.1\r\n{form}")).await;

        assert!(
            response.starts_with("HTTP/1.1 200") && response.ends_with("{}"),
            "{response}"
        );
        assert_eq!(
            recorded(&calls, "PUT /pay"),
            [record(&[("body.to", "ann lee")])]
        );
        assert_eq!(recorded(&mock, "PUT /pay"), recorded(&calls, "PUT /pay"));
    }
}
