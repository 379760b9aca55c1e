//! The simulator's request and response types.

use std::collections::BTreeMap;

use bytes::Bytes;
use http::{HeaderValue, Request, Response, StatusCode};
use serde_json::json;

/// A request with its parsed query parameters.
pub(crate) struct ParsedRequest {
    pub(crate) request: Request<Bytes>,
    pub(crate) parameters: BTreeMap<String, String>,
}

impl ParsedRequest {
    pub(crate) fn new(request: Request<Bytes>) -> Self {
        Self { parameters: form(request.uri().query().unwrap_or_default().as_bytes()), request }
    }

    pub(crate) fn method(&self) -> &str {
        match self.header("x-http-method-override") {
            "" => self.request.method().as_str(),
            method => method,
        }
    }

    pub(crate) fn path(&self) -> &str {
        self.request.uri().path()
    }

    pub(crate) fn header(&self, name: &str) -> &str {
        self.request.headers().get(name).and_then(|it| it.to_str().ok()).unwrap_or_default()
    }

    pub(crate) fn parameter(&self, name: &str) -> &str {
        self.parameters.get(name).map_or("", String::as_str)
    }

    pub(crate) fn flag(&self, name: &str) -> bool {
        self.parameter(name).eq_ignore_ascii_case("true")
    }

    pub(crate) fn origin(&self) -> String {
        format!("http://{}", self.request.uri().host().unwrap_or(self.header("host")))
    }

    pub(crate) fn link(&self, table: &str, id: &str) -> String {
        format!("{}/api/now/table/{table}/{id}", self.origin())
    }
}

pub(crate) fn form(encoded: &[u8]) -> BTreeMap<String, String> {
    form_urlencoded::parse(encoded).into_owned().collect()
}

/// A response, before conversion to HTTP.
pub(crate) struct Reply {
    pub(crate) status: u16,
    pub(crate) headers: Vec<(&'static str, String)>,
    pub(crate) body: String,
    /// The number of listed rows, and of the fields of each.
    pub(crate) rows: usize,
    pub(crate) fields: usize,
}

impl Reply {
    pub(crate) fn empty(status: u16) -> Self {
        Self { status, headers: Vec::new(), body: String::new(), rows: 0, fields: 0 }
    }

    pub(crate) fn json(status: u16, body: impl ToString) -> Self {
        Self { body: body.to_string(), ..Self::empty(status) }
            .with("content-type", "application/json;charset=UTF-8")
    }

    pub(crate) fn result(status: u16, json: &str) -> Self {
        Self::json(status, format_args!(r#"{{"result":{json}}}"#))
    }

    pub(crate) fn failure(status: u16, message: &str, detail: &str) -> Self {
        let error = json!({ "message": message, "detail": detail });
        Self::json(status, json!({ "error": error, "status": "failure" }))
    }

    pub(crate) fn not_found() -> Self {
        let detail = "Record doesn't exist or ACL restricts the record retrieval";
        Self::failure(404, "No Record found", detail)
    }

    pub(crate) fn html(status: u16, title: &str) -> Self {
        Self { body: format!("<html><title>{title}</title></html>"), ..Self::empty(status) }
            .with("content-type", "text/html")
    }

    pub(crate) fn with(mut self, name: &'static str, value: impl ToString) -> Self {
        self.headers.push((name, value.to_string()));
        self
    }

    pub(crate) fn into_response(self) -> Response<Bytes> {
        let mut response = Response::new(Bytes::from(self.body));
        *response.status_mut() = StatusCode::from_u16(self.status).unwrap_or_default();
        for (name, value) in self.headers {
            if let Ok(value) = HeaderValue::try_from(value) {
                response.headers_mut().append(name, value);
            }
        }
        response
    }
}
