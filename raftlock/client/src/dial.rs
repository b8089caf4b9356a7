//! Opens the WebSocket connection to a node's `/v1/stream` endpoint, over TCP or TLS, and sends the
//! client's bearer token with the handshake.

use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite, BufReader};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;

use crate::error::{CallError, Retry};
use crate::secure::Security;
use crate::trouble::{explain, tls_hint};

/// The WebSocket library zeroes this buffer before every read, and large buffers on many streams
/// would flush the CPU cache. There is an ordinary buffer underneath.
const READ_BUFFER: usize = 512;

/// A TCP or TLS connection.
pub(crate) trait Io: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

fn failed(error: impl std::error::Error + 'static) -> CallError {
    let why = explain(&error);
    let code = tls_hint(&why).map_or("connect", |_| "tls");
    CallError::local(code, why, Retry::OtherNode)
}

/// Connects to the stream of the node at `base`, `http://host:port` or `https://host:port`.
pub(crate) async fn dial(
    base: &str,
    security: &Security,
) -> Result<WebSocketStream<Box<dyn Io>>, CallError> {
    let base = security.base_url(base)?;
    let (scheme, addr) = base.split_once("://").unwrap_or(("http", &base));
    let tcp = TcpStream::connect(addr).await.map_err(failed)?;
    tcp.set_nodelay(true).map_err(failed)?;
    let io: Box<dyn Io> = if scheme == "https" {
        let host = addr.rsplit_once(':').map_or(addr, |(host, _)| host);
        let host = host.trim_matches(['[', ']']).to_owned();
        let name = ServerName::try_from(host).map_err(failed)?;
        let connector = TlsConnector::from(security.tls()?);
        Box::new(connector.connect(name, tcp).await.map_err(failed)?)
    } else {
        Box::new(BufReader::new(tcp))
    };
    let mut request = format!("ws://{addr}/v1/stream")
        .into_client_request()
        .map_err(failed)?;
    if let Some(value) = security.header()? {
        request.headers_mut().insert("authorization", value);
    }
    let config = WebSocketConfig::default().read_buffer_size(READ_BUFFER);
    let (socket, _) = tokio_tungstenite::client_async_with_config(request, io, Some(config))
        .await
        .map_err(failed)?;
    Ok(socket)
}
