//! The settings and messages of an OAUTHBEARER login (RFC 7628, KIP-768).

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::Deserialize;

use super::Password;
use super::iam::{self, IamLogin};

pub(crate) const MECHANISM: &str = "OAUTHBEARER";

/// Applies if the identity provider does not say when a token expires.
const DEFAULT_LIFETIME: Duration = Duration::from_secs(60);
const MAX_LIFETIME: Duration = Duration::from_secs(86_400);

/// A login with OAuth 2 tokens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenLogin {
    pub(crate) source: TokenSource,
    /// Sent with each token, such as Confluent Cloud's `logicalCluster`.
    pub(crate) extensions: BTreeMap<String, String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum TokenSource {
    /// A file that another program renews.
    File(PathBuf),
    Endpoint(ClientCredentials),
    Iam(IamLogin),
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct ClientCredentials {
    pub(crate) url: String,
    pub(crate) client_id: String,
    pub(crate) client_secret: String,
    pub(crate) scope: Option<String>,
    pub(crate) ca_file: Option<PathBuf>,
}

impl fmt::Debug for ClientCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientCredentials")
            .field("client_id", &self.client_id)
            .finish_non_exhaustive()
    }
}

impl TokenLogin {
    /// Returns the URL that the login contacts for its token or its AWS credentials.
    pub fn endpoint(&self) -> Option<&str> {
        match &self.source {
            TokenSource::File(_) => None,
            TokenSource::Endpoint(credentials) => Some(&credentials.url),
            TokenSource::Iam(_) => self.aws_endpoint().map(|(_, url)| url),
        }
    }

    /// Returns the URL that supplies AWS credentials, after the name of its setting.
    pub fn aws_endpoint(&self) -> Option<(&'static str, &str)> {
        let TokenSource::Iam(login) = &self.source else { return None };
        login.credentials.endpoint(&iam::NAMES)
    }

    /// Returns the file that the login reads: the token, or the endpoint's CA.
    pub fn file(&self) -> Option<&Path> {
        match &self.source {
            TokenSource::File(path) => Some(path),
            TokenSource::Endpoint(credentials) => credentials.ca_file.as_deref(),
            TokenSource::Iam(login) => {
                login.credentials.token_file().map(Path::new).or(login.ca_file.as_deref())
            }
        }
    }

    pub(crate) fn first_message(&self, token: &Password) -> Vec<u8> {
        let mut fields = vec!["n,,".to_owned(), format!("auth=Bearer {}", token.reveal())];
        fields.extend(self.extensions.iter().map(|(name, value)| format!("{name}={value}")));
        format!("{}\x01\x01", fields.join("\x01")).into_bytes()
    }
}

/// Returns the text as a bearer token, if it has that form (RFC 6750).
pub(crate) fn bearer_token(text: &str) -> Option<Password> {
    let token = text.trim();
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~+/=".contains(&byte);
    (!token.is_empty() && token.bytes().all(is_allowed)).then(|| Password::from(token))
}

#[derive(Deserialize)]
struct TokenResponse {
    access_token: String,
    expires_in: Option<ExpiresIn>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum ExpiresIn {
    Number(u64),
    /// Microsoft's first endpoint quotes the number.
    Text(String),
}

/// Returns the token of an identity provider's response, and its lifetime.
pub(crate) fn read_token_response(body: &[u8]) -> Option<(Password, Duration)> {
    let response: TokenResponse = serde_json::from_slice(body).ok()?;
    let seconds = response.expires_in.and_then(|expires_in| match expires_in {
        ExpiresIn::Number(seconds) => Some(seconds),
        ExpiresIn::Text(text) => text.parse().ok(),
    });

    let lifetime = seconds.map_or(DEFAULT_LIFETIME, Duration::from_secs);
    Some((bearer_token(&response.access_token)?, lifetime.min(MAX_LIFETIME)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lifetime_is_read_in_each_providers_form() {
        for (member, seconds) in [
            (r#","expires_in":300"#, 300),
            (r#","expires_in":"3599""#, 3599),
            (r#","expires_in":18446744073709551615"#, 86_400),
            ("", 60),
        ] {
            let body = format!(r#"{{"access_token":"a.b.c"{member}}}"#);
            let expected = (Password::from("a.b.c"), Duration::from_secs(seconds));
            assert_eq!(read_token_response(body.as_bytes()), Some(expected));
        }
    }

    #[test]
    fn only_a_bearer_token_is_sent() {
        assert_eq!(bearer_token("a.b.c\r\n"), Some(Password::from("a.b.c")));
        for text in ["", "a\x01host=b", "user: app\npassword: x", r#"{"token":"a"}"#] {
            assert_eq!(bearer_token(text), None, "{text:?}");
        }
    }
}
