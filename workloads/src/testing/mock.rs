//! A fake TCP server whose responses a test scripts, to check how a client handles errors and
//! missing responses without a real service.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

/// Serves one request per connection and returns the address. `respond` gets the first bytes of the
/// request. If it returns `None`, the connection is closed without a response.
pub(crate) async fn serve(respond: impl Fn(&str) -> Option<String> + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((mut socket, _)) = listener.accept().await {
            let mut request = [0; 4096];
            let length = socket.read(&mut request).await.unwrap_or(0);
            if let Some(response) = respond(&String::from_utf8_lossy(&request[..length])) {
                // Closing with unread bytes would reset the connection, so wait for the client.
                tokio::spawn(async move {
                    let _ = socket.write_all(response.as_bytes()).await;
                    let _ = socket.read_to_end(&mut Vec::new()).await;
                });
            }
        }
    });
    addr
}
