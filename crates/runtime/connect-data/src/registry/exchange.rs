//! One HTTP request to one server of a registry.

use std::fs::File;
use std::io::Read as _;

use bytes::Bytes;
use highwater_net::http::header::{ACCEPT, AUTHORIZATION, CONNECTION, CONTENT_TYPE, HOST};
use highwater_net::http::{Client, HttpError, Method, Request, StatusCode};
use highwater_net::tls::rustls::RootCertStore;
use highwater_net::tls::{self, ClientConfig, Verification, pem};

use super::server::Server;

/// A request to a registry.
pub(super) struct Call {
    pub(super) method: Method,
    /// The path and query, relative to the server's URL.
    pub(super) path: String,
    /// The media type of the body and of the expected response.
    pub(super) media_type: &'static str,
    pub(super) headers: Vec<(&'static str, String)>,
    pub(super) body: Option<String>,
}

/// Builds a TLS configuration that trusts the certificate authorities in `file`, or else those of
/// the operating system.
pub(super) fn tls_config(file: Option<&str>) -> Result<ClientConfig, String> {
    let roots = match file {
        Some(file) => {
            read_roots(file).map_err(|error| format!("cannot be used: {file}: {error}"))?
        }
        None => tls::system_roots(),
    };
    if roots.is_empty() {
        return Err("must be set: no trusted CA certificates were found".to_owned());
    }
    tls::client_config(Verification::Full(roots), None).map_err(|error| error.to_string())
}

fn read_roots(file: &str) -> std::io::Result<RootCertStore> {
    let mut text = Vec::new();
    let mut roots = RootCertStore::empty();
    File::open(file)?.take(pem::MAX_FILE_BYTES).read_to_end(&mut text)?;
    match pem::certificates(&text) {
        Ok(certificates) => _ = roots.add_parsable_certificates(certificates),
        Err(pem::Error::NoItemsFound) => {}
        Err(error) => {
            return Err(std::io::Error::other(format!("no valid PEM certificates: {error}")));
        }
    }
    Ok(roots)
}

/// Returns the status and body of the response, or the reason why there is none.
pub(super) async fn send(
    client: &Client,
    server: &Server,
    call: &Call,
) -> Result<(StatusCode, Bytes), String> {
    let Call { method, path, media_type, headers, body } = call;
    let mut request = Request::builder()
        .method(method.clone())
        .uri(format!("{server}{path}"))
        .header(HOST, format!("{}:{}", server.host, server.port))
        .header(ACCEPT, *media_type)
        .header(CONNECTION, "close");
    if let Some(login) = &server.login {
        request = request.header(AUTHORIZATION, login.header());
    }
    if body.is_some() {
        request = request.header(CONTENT_TYPE, *media_type);
    }

    for (name, value) in headers {
        request = request.header(*name, value.as_bytes());
    }

    let body = body.clone().unwrap_or_default();
    let request = request.body(body.into()).map_err(|error| error.to_string())?;
    let response = client.send(request).await.map_err(|error| match error {
        HttpError::Connect(cause) | HttpError::Alert(cause) | HttpError::Interrupted(cause) => {
            cause
        }
        HttpError::Handshake(cause) => format!("TLS: {cause}"),
        HttpError::Body(cause) => format!("the response is truncated or too large: {cause}"),
        HttpError::ConnectTimeout => {
            format!("connection timed out after {} ms", client.connect_timeout.as_millis())
        }
        HttpError::ResponseTimeout => {
            format!("the response timed out after {} ms", client.response_timeout.as_millis())
        }
    })?;
    Ok((response.status(), response.into_body()))
}
