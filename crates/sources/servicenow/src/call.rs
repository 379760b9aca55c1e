//! An API request, without the instance's URL and the credentials.

use std::fmt::Display;

use bytes::Bytes;
use highwater_net::http::percent_encode;
use http::Method;

pub(crate) const JSON: &str = "application/json";

#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) method: Method,
    /// The request's path and query string.
    pub(crate) target: String,
    pub(crate) body: Bytes,
}

impl Call {
    /// Creates a request for a path below `/api/now/`.
    pub(crate) fn new(method: Method, path: &str) -> Self {
        Self { method, target: format!("/api/now/{path}"), body: Bytes::new() }
    }

    /// Builds a request for the first `limit` rows that match a query.
    pub(crate) fn list(table: &str, query: &str, limit: usize) -> Self {
        Self::new(Method::GET, &format!("table/{table}"))
            .with("sysparm_query", query)
            .with("sysparm_limit", limit)
            .with("sysparm_suppress_pagination_header", true)
    }

    /// Builds an Aggregate API request that counts the rows matching a query. It is needed when a
    /// gateway removes the `X-Total-Count` header from list responses.
    pub(crate) fn count(table: &str, query: &str) -> Self {
        Self::new(Method::GET, &format!("stats/{table}"))
            .with("sysparm_count", true)
            .with("sysparm_query", query)
    }

    /// Builds the cheapest possible request for a table, to check that ServiceNow responds.
    pub(crate) fn ping(table: &str) -> Self {
        Self::list(table, "", 1).with("sysparm_fields", "sys_id").with("sysparm_no_count", true)
    }

    /// Adds a query parameter, unless its value is empty.
    pub(crate) fn with(mut self, name: &str, value: impl Display) -> Self {
        let value = value.to_string();
        let separator = if self.target.contains('?') { "&" } else { "?" };
        if !value.is_empty() {
            self.target.extend([separator, &pair(name, &value)]);
        }
        self
    }

    pub(crate) fn with_body(self, json: impl Display) -> Self {
        Self { body: json.to_string().into(), ..self }
    }
}

/// Returns a percent-encoded `name=value` pair for a query or a form.
pub(crate) fn pair(name: &str, value: &str) -> String {
    format!("{name}={}", percent_encode(value))
}
