//! A minimal HTTPS client.

use highwater_kafka_client::{Tls, encrypt};
use highwater_testkit::http;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

/// Sends a request with these headers and a JSON body. Returns the status and the raw response.
pub async fn ask(
    port: u16,
    tls: &Tls,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> (u16, String) {
    let tcp = tokio::net::TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    let mut stream = encrypt(tls, "localhost", tcp).await.unwrap();
    let request = http::request(method, path, headers, body);
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = Vec::new();
    // The server may close the connection without a TLS `close_notify`.
    let _ = stream.read_to_end(&mut answer).await;
    let answer = String::from_utf8_lossy(&answer).into_owned();
    (http::status(&answer), answer)
}
