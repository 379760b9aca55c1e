//! Who asks: Basic, or OAuth 2 with its tokens. Nothing here can be printed for debugging.

use std::time::Duration;

use base64::prelude::*;
use highwater_connector::{Config, Problem};
use serde_json::Value;
use tokio::time::Instant;

use crate::call::pair;
use crate::keys::{self};

/// A token is given up so long before its end.
const EARLY: Duration = Duration::from_secs(30);

/// Seconds that a token lives where nothing is said, and that are believed at most.
const LIFETIME: u64 = 1_800;
const LONGEST_LIFETIME: u64 = 86_400;

pub(crate) struct Login {
    pub(crate) scheme: Scheme,
    secrets: Vec<String>,
}

pub(crate) enum Scheme {
    /// With the value of the header.
    Basic(String),
    OAuth(OAuth),
    /// The certificate of TLS says it all.
    Certificate,
}

pub(crate) struct OAuth {
    pub(crate) token_url: String,
    /// Parts of a form.
    client: String,
    grant: String,
}

impl Login {
    pub(crate) fn read(config: &Config, token_url: String) -> Result<Self, Problem> {
        let scheme = match config.text(keys::AUTH_TYPE) {
            "oauth2" => Scheme::OAuth(OAuth::read(config, token_url)?),
            "certificate" => needed(config, keys::KEYSTORE).map(|_| Scheme::Certificate)?,
            _ => {
                let both = [needed(config, keys::USERNAME)?, needed(config, keys::PASSWORD)?];
                Scheme::Basic(format!("Basic {}", BASE64_STANDARD.encode(both.join(":"))))
            }
        };
        let secrets = [keys::PASSWORD, keys::CLIENT_SECRET, keys::PROXY_PASSWORD];
        let secrets = secrets.into_iter().filter_map(|key| config.given(key));
        let secrets = secrets.flat_map(|it| [it.to_owned(), pair("", it).split_off(1)]).collect();
        Ok(Self { scheme, secrets })
    }

    /// Somebody's words without the secrets of the configuration, and without `credential`.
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
        let client =
            [field("client_id", keys::CLIENT_ID)?, field("client_secret", keys::CLIENT_SECRET)?];
        let mut grant = vec![field("grant_type", keys::GRANT_TYPE)?];
        if config.text(keys::GRANT_TYPE) == "password" {
            grant.extend([field("username", keys::USERNAME)?, field("password", keys::PASSWORD)?]);
        }
        grant.extend(field("scope", keys::SCOPE).ok());
        Ok(Self { token_url, client: client.join("&"), grant: grant.join("&") })
    }

    /// What asks for a token: by a refresh token, or else by the grant.
    pub(crate) fn form(&self, refresh: Option<&str>) -> String {
        let by_refresh =
            |token| format!("grant_type=refresh_token&{}", pair("refresh_token", token));
        format!("{}&{}", refresh.map_or_else(|| self.grant.clone(), by_refresh), self.client)
    }
}

pub(crate) struct Token {
    /// The value of the header.
    pub(crate) bearer: String,
    pub(crate) refresh: Option<String>,
    pub(crate) until: Instant,
}

impl Token {
    pub(crate) fn parse(body: &[u8]) -> Option<Self> {
        let body: Value = serde_json::from_slice(body).ok()?;
        let seconds =
            body["expires_in"].as_u64().or_else(|| body["expires_in"].as_str()?.parse().ok());
        let life = Duration::from_secs(seconds.unwrap_or(LIFETIME).min(LONGEST_LIFETIME));
        Some(Self {
            bearer: format!("Bearer {}", body["access_token"].as_str()?),
            refresh: body["refresh_token"].as_str().map(str::to_owned),
            // Until its end the instance gives the same one again, so asking for each request is in vain.
            until: Instant::now() + life.saturating_sub(EARLY).max(life / 2),
        })
    }
}
