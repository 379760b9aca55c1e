//! The keys that source and sink share, and ways to read any.

use highwater_connector::Importance::{High, Low, Medium};
use highwater_connector::KeyType::{self, Boolean, Choice, Password, String as Text};
use highwater_connector::{Config, Problem};
use serde::de::DeserializeOwned;

use crate::query::is_name;

/// A day, in milliseconds.
pub(crate) const DAY: i64 = 86_400_000;

/// Declares `KEYS` as [`highwater_connector::keys`] does, and a constant for each name that is
/// followed by `as CONSTANT`.
macro_rules! config_keys {
    ($(
        $(#[doc = $doc:literal])+
        $name:literal $(as $constant:ident)?: $key_type:expr, $default:expr, $importance:expr;
    )*) => {
        $($(pub(crate) const $constant: &str = $name;)?)*

        pub(crate) const KEYS: &[highwater_connector::ConfigKey] = &highwater_connector::keys! {
            $($(#[doc = $doc])+ $name: $key_type, $default, $importance;)*
        };
    };
}
pub(crate) use config_keys;

config_keys! {
    /// The instance, such as `https://acme.service-now.com`. It may have a path; with `http://` the
    /// login travels in clear.
    "snow.url" as URL: Text, None, High;
    /// How to log in. `certificate` sends nothing but that of `snow.tls.keystore.path`.
    "snow.auth.type" as AUTH_TYPE: Choice(&["basic", "oauth2", "certificate"]), Some("basic"), High;
    /// The user, for `basic` and the password grant.
    "snow.auth.username" as USERNAME: Text, Some(""), High;
    /// That user's password.
    "snow.auth.password" as PASSWORD: Password, Some(""), High;
    /// How a token is asked for. A refresh token is used where one is given.
    "snow.oauth.grant.type" as GRANT_TYPE:
        Choice(&["client_credentials", "password"]), Some("client_credentials"), Medium;
    /// The OAuth client.
    "snow.oauth.client.id" as CLIENT_ID: Text, Some(""), Medium;
    /// That client's secret.
    "snow.oauth.client.secret" as CLIENT_SECRET: Password, Some(""), Medium;
    /// The scope to ask for.
    "snow.oauth.scope" as SCOPE: Text, Some(""), Low;
    /// Where tokens come from; empty for `/oauth_token.do` of the instance.
    "snow.oauth.token.url" as TOKEN_URL: Text, Some(""), Low;
    /// How long connecting may take.
    "snow.http.connect.timeout.ms" as CONNECT_TIMEOUT: between(1, DAY), Some("10000"), Low;
    /// How long a request may take, up to the last byte of its answer. Waiting for a permit does
    /// not count.
    "snow.http.request.timeout.ms" as REQUEST_TIMEOUT: between(1, DAY), Some("60000"), Low;
    /// An HTTP proxy. That of the environment is not used.
    "snow.http.proxy.url" as PROXY_URL: Text, Some(""), Low;
    /// The user of the proxy.
    "snow.http.proxy.username" as PROXY_USERNAME: Text, Some(""), Low;
    /// That user's password.
    "snow.http.proxy.password" as PROXY_PASSWORD: Password, Some(""), Low;
    /// Bytes of an answer at most, uncompressed. A page above it is asked for again with half the
    /// rows.
    "snow.http.max.response.bytes" as MAX_RESPONSE_BYTES:
        between(1024, 1 << 30), Some("67108864"), Low;
    /// What requests say of their client.
    "snow.http.user.agent" as USER_AGENT:
        Text, Some(concat!("highwater/", env!("CARGO_PKG_VERSION"))), Low;
    /// A request waits while so many of this server are in flight to the instance, those of other
    /// connectors included.
    "snow.http.max.concurrent.requests" as PERMITS: between(1, 256), Some("8"), Medium;
    /// Whether a 429 halves those permits. One comes back with each 50 successes.
    "snow.http.adaptive.throttling" as ADAPTIVE: Boolean, Some("true"), Low;
    /// A PEM file below `worker.allowed_paths` with the authorities to trust; empty for those of
    /// the system.
    "snow.tls.truststore.path" as TRUSTSTORE: Text, Some(""), Low;
    /// Without effect: PEM needs none.
    "snow.tls.truststore.password": Password, Some(""), Low;
    /// Stores of Java must be converted.
    "snow.tls.truststore.type": Choice(&["PEM"]), Some("PEM"), Low;
    /// For mutual TLS, a PEM file below `worker.allowed_paths` with the client's certificates and
    /// its key.
    "snow.tls.keystore.path" as KEYSTORE: Text, Some(""), Low;
    /// Without effect: the key must not be encrypted.
    "snow.tls.keystore.password": Password, Some(""), Low;
    /// Stores of Java must be converted.
    "snow.tls.keystore.type": Choice(&["PEM"]), Some("PEM"), Low;
    /// Attempts at a request, the first included, before `errors.retry.timeout` takes over. A 429
    /// with `Retry-After` does not count.
    "snow.retry.max.attempts" as MAX_ATTEMPTS: between(1, 10_000), Some("5"), Low;
    /// The same bound as a time, from the first failure on.
    "snow.retry.max.elapsed.ms" as MAX_ELAPSED: between(0, DAY), Some("300000"), Low;
    /// The longest pause after the first failure; it doubles with each.
    "snow.retry.initial.backoff.ms" as INITIAL_BACKOFF: between(1, DAY), Some("500"), Low;
    /// Up to where it doubles.
    "snow.retry.max.backoff.ms" as MAX_BACKOFF: between(1, DAY), Some("30000"), Low;
}

pub(crate) const fn between(min: i64, max: i64) -> KeyType {
    KeyType::Int { min, max }
}

pub(crate) fn count(config: &Config, key: &str) -> usize {
    config.int(key).try_into().unwrap_or_default()
}

/// The value of a key that the value of key `by` makes necessary.
pub(crate) fn needed<'a>(config: &'a Config, key: &str, by: &str) -> Result<&'a str, Problem> {
    let missing = || Problem::new(key, format!("is required with {by}={}", config.text(by)));
    config.given(key).ok_or_else(missing)
}

/// The value of a key that names a table or column.
pub(crate) fn name(config: &Config, key: &str) -> Result<String, Problem> {
    let name = config.given(key).ok_or_else(|| Problem::new(key, "is required"))?;
    ensure(is_name(name), key, "must be a name of a-z, 0-9 and _")?;
    Ok(name.to_owned())
}

/// The variant that the value of a key names, in small letters.
pub(crate) fn choice<T: DeserializeOwned>(config: &Config, key: &str) -> Result<T, Problem> {
    let name = config.text(key).to_lowercase();
    serde_json::from_value(name.into()).map_err(|error| Problem::new(key, error.to_string()))
}

pub(crate) fn ensure(holds: bool, key: &str, otherwise: &str) -> Result<(), Problem> {
    if holds { Ok(()) } else { Err(Problem::new(key, otherwise)) }
}
