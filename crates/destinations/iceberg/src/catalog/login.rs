//! The ways to authenticate to a REST catalog.

use std::time::{Duration, Instant};

use highwater_net::http::header::CONTENT_TYPE;
use highwater_net::http::{Request, percent_encode};
use serde_json::Value;

use crate::error::{Error, Result};
use crate::storage::{Http, block_on};

/// The longest time for which an access token is used.
const MAX_TOKEN_LIFETIME: Duration = Duration::from_secs(3600);

/// The method of authentication. It does not implement `Debug`, because it contains secrets.
#[derive(Clone)]
pub(super) enum Login {
    Anonymous,
    Token(String),
    OAuth2(OAuth2),
    SigV4 { service: String },
}

/// The client credentials grant of RFC 6749.
#[derive(Clone)]
pub(super) struct OAuth2 {
    pub(super) url: String,
    pub(super) client_id: String,
    pub(super) client_secret: String,
    pub(super) scope: String,
    /// The catalog's extra headers, if the catalog is also the token server.
    pub(super) headers: http::HeaderMap,
}

pub(super) struct AccessToken {
    pub(super) value: String,
    pub(super) renew_at: Instant,
}

impl OAuth2 {
    pub(super) fn fetch_token(&self, http: &Http) -> Result<AccessToken> {
        let mut form = "grant_type=client_credentials".to_owned();
        let fields = [
            ("client_id", &self.client_id),
            ("client_secret", &self.client_secret),
            ("scope", &self.scope),
        ];
        for (name, value) in fields.iter().filter(|(_, value)| !value.is_empty()) {
            form += &format!("&{name}={}", percent_encode(value));
        }

        let request =
            Request::post(&self.url).header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        let mut request = request.body(form.into())?;
        request.headers_mut().extend(self.headers.clone());
        let response = block_on(http.send(request))?;
        let body: Value = serde_json::from_slice(response.body()).unwrap_or_default();
        let status = response.status();
        let Some(token) = body["access_token"].as_str().filter(|_| status.is_success()) else {
            // Any other text of the response could quote the secret.
            let codes = ["invalid_client", "invalid_grant", "invalid_scope", "unauthorized_client"];
            let code = codes.into_iter().find(|code| body["error"] == *code).unwrap_or("no token");
            let what = format!("the OAuth2 server responded with {status} ({code})");
            return Err(if is_transient(status) {
                Error::Unavailable(what)
            } else {
                Error::Rejected(what)
            });
        };

        // Renew the token after 90 % of its lifetime.
        let lifetime = body["expires_in"].as_u64().map_or(Duration::MAX, Duration::from_secs);
        let renew_at = Instant::now() + lifetime.min(MAX_TOKEN_LIFETIME) * 9 / 10;
        Ok(AccessToken { value: token.to_owned(), renew_at })
    }
}

pub(super) fn is_transient(status: http::StatusCode) -> bool {
    matches!(status.as_u16(), 408 | 429 | 500..)
}

impl From<http::Error> for Error {
    fn from(error: http::Error) -> Self {
        Self::Rejected(format!("the request cannot be sent: {error}"))
    }
}
