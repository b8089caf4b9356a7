//! A read-only web server for a folder of runs. It serves nothing outside that folder.
//!
//! `fencepost-reports` renders the pages. Any user of this machine may read the runs, but a foreign
//! web page must not. On a loopback address, the server therefore answers only requests whose host
//! is a loopback name.

mod pack;
mod shelf;

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::{Path as Asked, RawQuery, Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;

use self::shelf::{OVERVIEWS, Shelf};

/// The number of bytes of a file that are read at a time.
const PIECE: usize = 1 << 16;
/// The maximum number of runs in one comparison.
const BESIDE: usize = 8;

/// The start of the first line of every page. A saved page knows no index, so the server adds the
/// link to it there.
const BRAND: &str = "<p class=\"brand\">";
const LINK_TO_INDEX: &str = "<a href=\"/\">All runs</a> · ";

/// A web server that is bound to its address and ready to serve a folder.
pub(crate) struct Serving {
    listener: TcpListener,
    app: Router,
}

impl Serving {
    /// Binds the server for this folder.
    ///
    /// # Errors
    /// If the folder does not exist, or the address cannot be bound.
    pub(crate) async fn open(folder: &Path, addr: SocketAddr) -> Result<Serving, String> {
        let shelf = Shelf::open(folder)?;
        let listener = TcpListener::bind(addr).await;
        let listener =
            listener.map_err(|e| format!("cannot listen on {addr}: {e}; name another --addr"))?;
        let app = Router::new()
            .route("/", get(list))
            .route("/compare", get(compare))
            .route("/runs/{*path}", get(file))
            .route("/zip/{*path}", get(zip))
            .layer(from_fn_with_state(addr.ip(), only_by_address))
            .with_state(Arc::new(shelf));
        Ok(Serving { listener, app })
    }

    /// The address on which the server listens.
    ///
    /// # Errors
    /// If the operating system cannot report it.
    pub(crate) fn addr(&self) -> std::io::Result<SocketAddr> {
        self.listener.local_addr()
    }

    /// Serves requests until `end` completes.
    ///
    /// # Errors
    /// If the listener fails.
    pub(crate) async fn until(
        self,
        end: impl Future<Output = ()> + Send + 'static,
    ) -> std::io::Result<()> {
        axum::serve(self.listener, self.app)
            .with_graceful_shutdown(end)
            .await
    }
}

/// Rejects foreign `Host` headers on a loopback address, which defends against DNS rebinding.
async fn only_by_address(State(ip): State<IpAddr>, request: Request, next: Next) -> Response {
    let host = request
        .headers()
        .get(header::HOST)
        .and_then(|h| h.to_str().ok());
    if ip.is_loopback() && !host.is_some_and(names_this_machine) {
        return (
            StatusCode::FORBIDDEN,
            "open this page at the address that fencepost serve printed\n",
        )
            .into_response();
    }
    let mut response = next.run(request).await;
    let headers = response.headers_mut();
    headers.insert(
        header::X_CONTENT_TYPE_OPTIONS,
        header::HeaderValue::from_static("nosniff"),
    );
    headers.insert(
        header::REFERRER_POLICY,
        header::HeaderValue::from_static("no-referrer"),
    );
    response
}

fn names_this_machine(host: &str) -> bool {
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.chars().all(|c| c.is_ascii_digit()) => name,
        _ => host,
    };
    let bare = name.trim_start_matches('[').trim_end_matches(']');
    name == "localhost" || bare.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

type Answer = Result<Response, (StatusCode, String)>;

fn broken(e: impl std::fmt::Display) -> (StatusCode, String) {
    (StatusCode::INTERNAL_SERVER_ERROR, format!("{e}\n"))
}

fn absent() -> (StatusCode, String) {
    (StatusCode::NOT_FOUND, "no such run or file here\n".into())
}

/// Runs blocking file I/O outside the threads that handle requests.
async fn aside<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, (StatusCode, String)> + Send + 'static,
) -> Result<T, (StatusCode, String)> {
    tokio::task::spawn_blocking(work).await.map_err(broken)?
}

fn html(page: String) -> Response {
    ([(header::CONTENT_TYPE, "text/html; charset=utf-8")], page).into_response()
}

async fn list(State(shelf): State<Arc<Shelf>>, RawQuery(query): RawQuery) -> Answer {
    let words = asked(query.as_deref(), "q").pop().unwrap_or_default();
    aside(move || shelf.list(&words, None).map_err(broken))
        .await
        .map(html)
}

async fn compare(State(shelf): State<Arc<Shelf>>, RawQuery(query): RawQuery) -> Answer {
    let runs = asked(query.as_deref(), "run");
    if !(2..=BESIDE).contains(&runs.len()) {
        let problem = format!("To compare runs, select 2 to {BESIDE} of them below.");
        let page = aside(move || shelf.list("", Some(&problem)).map_err(broken)).await?;
        return Ok((StatusCode::BAD_REQUEST, html(page)).into_response());
    }
    aside(move || {
        let dirs: Option<Vec<(String, PathBuf)>> = runs
            .into_iter()
            .map(|r| Some((r.clone(), shelf.run(&r)?)))
            .collect();
        shelf.compare(&dirs.ok_or_else(absent)?).map_err(broken)
    })
    .await
    .map(html)
}

async fn file(State(shelf): State<Arc<Shelf>>, Asked(path): Asked<String>) -> Answer {
    let found = aside(move || shelf.file(&path).ok_or_else(absent)).await?;
    let name = found
        .file_name()
        .and_then(|name| name.to_str())
        .unwrap_or_default();

    // Only Fencepost's own pages are served as HTML, and other files as plain text or bytes.
    if name == "report.html" || OVERVIEWS.contains(&name) {
        let page = tokio::fs::read_to_string(&found).await.map_err(broken)?;
        return Ok(html(page.replacen(
            BRAND,
            &format!("{BRAND}{LINK_TO_INDEX}"),
            1,
        )));
    }
    let kind = if name.ends_with(".gz") || name.ends_with(".zst") {
        "application/octet-stream"
    } else {
        "text/plain; charset=utf-8"
    };
    let file = tokio::fs::File::open(&found).await.map_err(|_| absent())?;
    Ok(([(header::CONTENT_TYPE, kind)], flow(file)).into_response())
}

async fn zip(State(shelf): State<Arc<Shelf>>, Asked(path): Asked<String>) -> Answer {
    let (name, packed) = aside(move || {
        let dir = shelf.run(&path).ok_or_else(absent)?;
        let name = path.replace(
            |c: char| !c.is_ascii_alphanumeric() && !"-_.".contains(c),
            "-",
        );
        Ok((name, pack::folder(&dir).map_err(broken)?))
    })
    .await?;
    let mut headers = HeaderMap::new();
    headers.insert(
        header::CONTENT_TYPE,
        header::HeaderValue::from_static("application/zip"),
    );
    let saved = format!("attachment; filename=\"{name}.zip\"");
    headers.insert(header::CONTENT_DISPOSITION, saved.parse().map_err(broken)?);
    Ok((headers, flow(tokio::fs::File::from_std(packed))).into_response())
}

/// Streams a file in chunks from its current position.
fn flow(file: tokio::fs::File) -> Body {
    Body::from_stream(futures_util::stream::try_unfold(
        file,
        |mut file| async move {
            let mut piece = vec![0; PIECE];
            let n = file.read(&mut piece).await?;
            piece.truncate(n);
            Ok::<_, std::io::Error>((n > 0).then(|| (Bytes::from(piece), file)))
        },
    ))
}

/// Returns the values of a parameter in a form-encoded query string.
fn asked(query: Option<&str>, name: &str) -> Vec<String> {
    let pairs = form_urlencoded::parse(query.unwrap_or_default().as_bytes());
    let named = pairs.filter(|(n, _)| n == name);
    named.map(|(_, value)| value.into_owned()).collect()
}

#[cfg(test)]
mod tests;
