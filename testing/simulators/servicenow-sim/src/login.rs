//! Authentication. The simulator accepts user `connect` with password `open-sesame`, OAuth client
//! `client-id` with `client-sesame`, and API key `key-sesame`.

use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED, RSA_PKCS1_2048_8192_SHA256, UnparsedPublicKey,
};
use base64::prelude::*;
use serde_json::{Value, json};

use crate::instance::Instance;
use crate::wire::{ParsedRequest, Reply, form};

pub(crate) const USER: &str = "connect";
const PASSWORD: &str = "open-sesame";
const CLIENT: (&str, &str) = ("client-id", "client-sesame");
const API_KEY: &str = "key-sesame";
const JWT_BEARER: &str = "urn:ietf:params:oauth:grant-type:jwt-bearer";
const REFRESH_TOKEN: &str = "refresh-sesame";
const MAX_URL: usize = 8_192;
const LIFETIME_MS: i64 = 1_800_000;

/// The currently valid access token.
#[derive(Clone)]
pub(crate) struct Grant {
    token: String,
    pub(crate) issued_ms: i64,
}

impl Instance {
    /// Authenticates a request and routes it.
    pub(crate) fn execute(&mut self, asked: &ParsedRequest) -> Reply {
        if asked.request.uri().to_string().len() > MAX_URL {
            return Reply::html(414, "Request-URI Too Large");
        }

        let now = self.now_ms();
        self.grant.take_if(|grant| now >= grant.issued_ms + LIFETIME_MS);
        if asked.path() == "/oauth_token.do" {
            return self.token(asked);
        }
        let is_known = match asked.header("authorization").split_once(' ') {
            Some(("Basic", given)) => {
                self.log_in(given == BASE64_STANDARD.encode([USER, PASSWORD].join(":")))
                    && !self.switches.restricts_basic_auth
            }
            Some(("Bearer", given)) => self.grant.as_ref().is_some_and(|it| it.token == given),
            // "Configure API key - Token-based authentication"
            _ => asked.header("x-sn-apikey") == API_KEY,
        };
        if is_known {
            return self.route(asked);
        }
        Reply::failure(401, "User Not Authenticated", "Required to provide Auth information")
            .with("www-authenticate", r#"BASIC realm="Service-now""#)
    }

    /// Counts a login with a password. A locked user fails even with the right one.
    fn log_in(&mut self, is_right: bool) -> bool {
        let is_locked = self.switches.lockout.is_some_and(|most| self.failed_logins >= most);
        self.failed_logins = if is_right && !is_locked { 0 } else { self.failed_logins + 1 };
        self.failed_logins == 0
    }

    /// Checks a JWT as "Create an OAuth JWT API endpoint for external clients" describes: its
    /// signature, `iss` and `aud` equal to the client ID, a known `sub`, `exp`, and a new `jti`.
    fn verify(&mut self, assertion: &str) -> Option<bool> {
        let decode = |part: &str| BASE64_URL_SAFE_NO_PAD.decode(part).ok();
        let parse = |part| serde_json::from_slice::<Value>(&decode(part)?).ok();
        let (message, signature) = assertion.rsplit_once('.')?;
        let (header, claims) = message.split_once('.')?;
        let (header, claims) = (parse(header)?, parse(claims)?);
        let key = BASE64_STANDARD.decode(&self.switches.jwt_public_key).ok()?;
        let key = match header["alg"].as_str()? {
            "RS256" => UnparsedPublicKey::new(&RSA_PKCS1_2048_8192_SHA256, key),
            "ES256" => UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, key),
            _ => return None,
        };
        key.verify(message.as_bytes(), &decode(signature)?).ok()?;
        let is_ours =
            claims["iss"] == CLIENT.0 && claims["aud"] == CLIENT.0 && claims["sub"] == USER;
        let is_current = claims["exp"].as_i64()? > self.now_ms() / 1000;
        Some(is_ours && is_current && self.used_assertions.insert(claims["jti"].as_str()?.into()))
    }

    /// Serves the token endpoint. A repeated request gets the same token, with its remaining
    /// lifetime.
    fn token(&mut self, asked: &ParsedRequest) -> Reply {
        let form = form(asked.request.body());
        let field = |name: &str| form.get(name).map_or("", String::as_str);
        let is_granted = match field("grant_type") {
            "password" => self.log_in((field("username"), field("password")) == (USER, PASSWORD)),
            JWT_BEARER => self.verify(field("assertion")) == Some(true),
            "refresh_token" => field("refresh_token") == REFRESH_TOKEN,
            other => other == "client_credentials",
        };
        let is_form = asked.header("content-type").starts_with("application/x-www-form-urlencoded");
        if !(is_form && is_granted && (field("client_id"), field("client_secret")) == CLIENT) {
            let error = json!({ "error": "server_error", "error_description": "access_denied" });
            return Reply::json(401, error);
        }
        let new = Grant { token: self.new_id(), issued_ms: self.now_ms() };
        let Grant { token, issued_ms } = self.grant.get_or_insert(new).clone();
        let left = (issued_ms + LIFETIME_MS - self.now_ms()) / 1000;
        let mut body = json!({
            "access_token": token, "scope": "useraccount", "token_type": "Bearer", "expires_in": left,
        });
        if matches!(field("grant_type"), "password" | "refresh_token") {
            body["refresh_token"] = REFRESH_TOKEN.into();
        }
        Reply::json(200, body)
    }
}
