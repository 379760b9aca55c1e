//! Credentials and OAuth tokens. No type here implements `Debug`, so none can be logged.

use std::time::Duration;

use base64::prelude::*;
use highwater_connector::{Config, Problem};
use http::{HeaderName, HeaderValue};
use serde_json::Value;
use sha2::{Digest, Sha256};
use tokio::time::Instant;

use crate::call::pair;
use crate::jwt::Signer;
use crate::keys::{self, ensure};

/// The time before an OAuth token expires at which a new token is requested.
const RENEWAL_MARGIN: Duration = Duration::from_secs(30);

/// Lifetime of a token in seconds, if the token response states none. A stated lifetime is capped
/// at `MAX_LIFETIME`.
const DEFAULT_LIFETIME: u64 = 1_800;
const MAX_LIFETIME: u64 = 86_400;

const JWT_BEARER: &str = "urn:ietf:params:oauth:grant-type:jwt-bearer";

pub(crate) struct Login {
    pub(crate) scheme: Scheme,
    /// The header that carries the credential.
    pub(crate) header: HeaderName,
    /// A hash of the credentials. Connectors with the same hash share their record of failed
    /// logins.
    pub(crate) digest: [u8; 32],
    secrets: Vec<String>,
}

pub(crate) enum Scheme {
    /// A header value that is the same in every request: a password or an API key.
    Fixed(String),
    OAuth(OAuth),
    /// Authentication by the TLS client certificate only.
    Certificate,
}

pub(crate) struct OAuth {
    pub(crate) token_url: String,
    /// The encoded form fields that identify the OAuth client.
    client: String,
    grant: String,
    signer: Option<Box<Signer>>,
}

impl Login {
    pub(crate) fn read(config: &Config, token_url: String) -> Result<Self, Problem> {
        let mut header = http::header::AUTHORIZATION;
        let scheme = match config.text(keys::AUTH_TYPE) {
            "api_key" => {
                let name = config.text(keys::API_KEY_HEADER);
                let key = needed(config, keys::API_KEY)?;
                let invalid = |_| Problem::new(keys::API_KEY_HEADER, "is not a valid header name");
                header = name.trim().parse().map_err(invalid)?;
                let is_valid = HeaderValue::from_bytes(key.trim().as_bytes()).is_ok();
                ensure(is_valid, keys::API_KEY, "must not contain control characters")?;
                Scheme::Fixed(key.trim().to_owned())
            }
            "oauth2" => Scheme::OAuth(OAuth::read(config, token_url)?),
            "certificate" => needed(config, keys::KEYSTORE).map(|_| Scheme::Certificate)?,
            _ => {
                let user_and_password =
                    [needed(config, keys::USERNAME)?, needed(config, keys::PASSWORD)?];
                Scheme::Fixed(format!(
                    "Basic {}",
                    BASE64_STANDARD.encode(user_and_password.join(":"))
                ))
            }
        };

        let secrets = [keys::PASSWORD, keys::API_KEY, keys::CLIENT_SECRET, keys::PROXY_PASSWORD];
        let secrets = secrets.into_iter().filter_map(|key| config.given(key));
        // Each secret is also masked in its percent-encoded form. `split_off(1)` removes the pair's `=`.
        let secrets = secrets.flat_map(|it| [it.to_owned(), pair("", it).split_off(1)]).collect();

        let prefixes = ["snow.url", "snow.auth.", "snow.oauth.", "snow.tls.keystore."];
        let identity = config.keys().filter(|key| prefixes.iter().any(|it| key.starts_with(it)));
        let identity: Vec<_> = identity.map(|key| config.text(key)).collect();
        Ok(Self { scheme, header, digest: Sha256::digest(identity.join("\0")).into(), secrets })
    }

    /// Removes secrets from an error message that ServiceNow returned. Both the configured secrets
    /// and the header value `credential` are masked.
    pub(crate) fn redact(&self, text: String, credential: &str) -> String {
        let secrets = self.secrets.iter().map(String::as_str).chain(credential.rsplit(' ').next());
        secrets
            .filter(|it| !it.is_empty())
            .fold(text, |text, secret| text.replace(secret, "********"))
    }
}

fn needed<'a>(config: &'a Config, key: &str) -> Result<&'a str, Problem> {
    keys::needed(config, key, keys::AUTH_TYPE)
}

impl OAuth {
    fn read(config: &Config, token_url: String) -> Result<Self, Problem> {
        let field = |name, key| needed(config, key).map(|value| pair(name, value));
        let mut client = vec![field("client_id", keys::CLIENT_ID)?];
        let is_jwt = config.text(keys::GRANT_TYPE) == "jwt_bearer";
        if !is_jwt || config.given(keys::CLIENT_SECRET).is_some() {
            client.push(field("client_secret", keys::CLIENT_SECRET)?);
        }
        let name = if is_jwt { JWT_BEARER } else { config.text(keys::GRANT_TYPE) };
        let mut grant = vec![pair("grant_type", name)];
        if name == "password" {
            grant.extend([field("username", keys::USERNAME)?, field("password", keys::PASSWORD)?]);
        }
        grant.extend(field("scope", keys::SCOPE).ok());
        let signer = is_jwt.then(|| Signer::read(config)).transpose()?.map(Box::new);
        Ok(Self { token_url, client: client.join("&"), grant: grant.join("&"), signer })
    }

    /// Builds the form body of an OAuth token request. Also returns the refresh token or JWT
    /// assertion that the body contains.
    pub(crate) fn form(&self, refresh: Option<&str>) -> Option<(String, String)> {
        let Self { client, grant, signer, .. } = self;
        let (grant, name, secret) = match (refresh, signer) {
            (Some(token), _) => ("grant_type=refresh_token", "refresh_token", token.to_owned()),
            (None, Some(signer)) => (grant.as_str(), "assertion", signer.assertion()?),
            (None, None) => return Some((format!("{grant}&{client}"), String::new())),
        };
        Some((format!("{grant}&{}&{client}", pair(name, &secret)), secret))
    }
}

pub(crate) struct Token {
    /// The value of the `Authorization` header.
    pub(crate) bearer: String,
    pub(crate) refresh: Option<String>,
    pub(crate) until: Instant,
}

impl Token {
    pub(crate) fn parse(body: &[u8]) -> Option<Self> {
        let body: Value = serde_json::from_slice(body).ok()?;
        let seconds =
            body["expires_in"].as_u64().or_else(|| body["expires_in"].as_str()?.parse().ok());
        let life = Duration::from_secs(seconds.unwrap_or(DEFAULT_LIFETIME).min(MAX_LIFETIME));
        Some(Self {
            bearer: format!("Bearer {}", body["access_token"].as_str()?),
            refresh: body["refresh_token"].as_str().map(str::to_owned),
            // Use at least half the lifetime. The instance returns the same token until it expires,
            // so fetching one per request would be pointless.
            until: Instant::now() + life.saturating_sub(RENEWAL_MARGIN).max(life / 2),
        })
    }
}
