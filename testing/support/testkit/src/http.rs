//! A minimal HTTP client for the REST API.

use std::fmt::Write as _;
use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;

/// Returns the text of a request that closes its connection. A body that is not empty is sent as JSON.
pub fn request(method: &str, path: &str, headers: &[(&str, &str)], body: &str) -> String {
    let mut text = format!("{method} {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n");
    for (name, value) in headers {
        let _ = write!(text, "{name}: {value}\r\n");
    }
    if !body.is_empty() {
        text.push_str("Content-Type: application/json\r\n");
        let _ = write!(text, "Content-Length: {}\r\n", body.len());
    }
    format!("{text}\r\n{body}")
}

/// Sends a request to a URL or an address without TLS, and returns the response with its headers.
pub fn send(url: &str, method: &str, path: &str, body: &str) -> io::Result<String> {
    let mut stream = TcpStream::connect(url.strip_prefix("http://").unwrap_or(url))?;
    stream.write_all(request(method, path, &[], body).as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    Ok(response)
}

/// Sends a GET request, and returns the response with its headers, or the text of the error.
pub fn get(url: &str, path: &str) -> String {
    send(url, "GET", path, "").unwrap_or_else(|error| error.to_string())
}

/// Returns the status code of a response.
#[track_caller]
pub fn status(response: &str) -> u16 {
    let code = response.split(' ').nth(1).and_then(|code| code.parse().ok());
    code.unwrap_or_else(|| panic!("not an HTTP response: {response:?}"))
}

/// Returns the body of a response.
pub fn body(response: &str) -> &str {
    response.split_once("\r\n\r\n").map_or("", |(_, body)| body)
}
