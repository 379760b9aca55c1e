//! The configuration keys that the source and the sink share, and helpers for reading keys.

use highwater_connector::Importance::{High, Low, Medium};
use highwater_connector::KeyType::{self, Boolean, Choice, Password, String as Text};
use highwater_connector::{Config, Problem};
use serde::de::DeserializeOwned;

use crate::query::is_name;

/// One day, in milliseconds.
pub(crate) const DAY: i64 = 86_400_000;

/// Declares the list of configuration keys, `KEYS`, with the syntax of
/// [`highwater_connector::keys`].
///
/// An entry can also declare a constant for its key name. For example, an entry that starts with
/// `"snow.url" as URL` also declares `const URL: &str = "snow.url"`.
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
    /// URL of the instance, such as `https://acme.service-now.com`. May include a path. With
    /// `http://`, credentials are sent unencrypted.
    "snow.url" as URL: Text, None, High;
    /// Authentication method. `certificate` sends only the client certificate in
    /// `snow.tls.keystore.path`.
    "snow.auth.type" as AUTH_TYPE:
        Choice(&["basic", "oauth2", "api_key", "certificate"]), Some("basic"), High;
    /// User name for `basic` authentication and the password grant, and the subject of a JWT.
    "snow.auth.username" as USERNAME: Text, Some(""), High;
    /// Password for `snow.auth.username`.
    "snow.auth.password" as PASSWORD: Password, Some(""), High;
    /// REST API key for `api_key` authentication.
    "snow.auth.api.key" as API_KEY: Password, Some(""), Medium;
    /// Header that carries the API key, as set in the instance's authentication profile.
    "snow.auth.api.key.header" as API_KEY_HEADER: Text, Some("x-sn-apikey"), Low;
    /// OAuth grant type used to request a token. A refresh token is used if the instance issues
    /// one.
    "snow.oauth.grant.type" as GRANT_TYPE:
        Choice(&["client_credentials", "password", "jwt_bearer"]), Some("client_credentials"), Medium;
    /// OAuth client ID.
    "snow.oauth.client.id" as CLIENT_ID: Text, Some(""), Medium;
    /// OAuth client secret. Optional with the `jwt_bearer` grant.
    "snow.oauth.client.secret" as CLIENT_SECRET: Password, Some(""), Medium;
    /// Unencrypted private key in PEM format that signs the JWT of the `jwt_bearer` grant: RSA
    /// with 2048 to 8192 bits (RS256), or P-256 in PKCS #8 (ES256).
    "snow.oauth.jwt.private.key" as JWT_KEY: Password, Some(""), Low;
    /// Key ID (`kid`) to put in the JWT. It selects the JWT verifier map with which the instance
    /// checks the signature.
    "snow.oauth.jwt.key.id" as JWT_KEY_ID: Text, Some(""), Low;
    /// Audience of the JWT. If empty, the client ID is used.
    "snow.oauth.jwt.audience" as JWT_AUDIENCE: Text, Some(""), Low;
    /// OAuth scope to request.
    "snow.oauth.scope" as SCOPE: Text, Some(""), Low;
    /// URL of the token endpoint. If empty, the instance's `/oauth_token.do` is used.
    "snow.oauth.token.url" as TOKEN_URL: Text, Some(""), Low;
    /// Timeout for establishing a connection.
    "snow.http.connect.timeout.ms" as CONNECT_TIMEOUT: between(1, DAY), Some("10000"), Low;
    /// Timeout for a request, up to the last byte of the response. Time spent waiting for the
    /// concurrency limit does not count.
    "snow.http.request.timeout.ms" as REQUEST_TIMEOUT: between(1, DAY), Some("60000"), Low;
    /// URL of an HTTP proxy. Proxy environment variables are ignored.
    "snow.http.proxy.url" as PROXY_URL: Text, Some(""), Low;
    /// User name for the proxy.
    "snow.http.proxy.username" as PROXY_USERNAME: Text, Some(""), Low;
    /// Password for the proxy.
    "snow.http.proxy.password" as PROXY_PASSWORD: Password, Some(""), Low;
    /// Maximum uncompressed size of a response, in bytes. A larger page is requested again with
    /// half as many rows.
    "snow.http.max.response.bytes" as MAX_RESPONSE_BYTES:
        between(1024, 1 << 30), Some("67108864"), Low;
    /// Value of the `User-Agent` header.
    "snow.http.user.agent" as USER_AGENT:
        Text, Some(concat!("highwater/", env!("CARGO_PKG_VERSION"))), Low;
    /// Maximum number of concurrent requests from this server to the instance, including those of
    /// other connectors. Additional requests wait.
    "snow.http.max.concurrent.requests" as PERMITS: between(1, 256), Some("8"), Medium;
    /// Whether a 429 response halves the concurrency limit. The limit grows by one after every 50
    /// successful requests.
    "snow.http.adaptive.throttling" as ADAPTIVE: Boolean, Some("true"), Low;
    /// PEM file under `worker.allowed_paths` with the trusted certificate authorities. If empty,
    /// the system's authorities are used.
    "snow.tls.truststore.path" as TRUSTSTORE: Text, Some(""), Low;
    /// Ignored: a PEM truststore has no password.
    "snow.tls.truststore.password": Password, Some(""), Low;
    /// Format of the truststore file. Only PEM files can be read. `JKS` and `PKCS12` are accepted
    /// only if `snow.tls.truststore.path` is empty.
    "snow.tls.truststore.type" as TRUSTSTORE_TYPE: Choice(&["PEM", "JKS", "PKCS12"]), Some("PEM"), Low;
    /// PEM file under `worker.allowed_paths` with the client certificates and private key for
    /// mutual TLS.
    "snow.tls.keystore.path" as KEYSTORE: Text, Some(""), Low;
    /// Ignored: the private key must not be encrypted.
    "snow.tls.keystore.password": Password, Some(""), Low;
    /// Format of the keystore file. Only PEM files can be read. `JKS` and `PKCS12` are accepted
    /// only if `snow.tls.keystore.path` is empty.
    "snow.tls.keystore.type" as KEYSTORE_TYPE: Choice(&["PEM", "JKS", "PKCS12"]), Some("PEM"), Low;
    /// Maximum number of attempts per request, including the first. After that,
    /// `errors.retry.timeout` determines whether the task keeps retrying. A 429 response with
    /// `Retry-After` does not count as an attempt.
    "snow.retry.max.attempts" as MAX_ATTEMPTS: between(1, i32::MAX as i64), Some("5"), Low;
    /// Maximum time to retry a request, counted from the first failure. After that,
    /// `errors.retry.timeout` determines whether the task keeps retrying.
    "snow.retry.max.elapsed.ms" as MAX_ELAPSED: between(0, i64::MAX), Some("300000"), Low;
    /// Maximum backoff after the first failure. The backoff doubles with each further failure.
    "snow.retry.initial.backoff.ms" as INITIAL_BACKOFF: between(0, DAY), Some("500"), Low;
    /// Upper limit for the delay between two attempts of a request.
    "snow.retry.max.backoff.ms" as MAX_BACKOFF: between(0, DAY), Some("30000"), Low;
}

pub(crate) const fn between(min: i64, max: i64) -> KeyType {
    KeyType::Int { min, max }
}

pub(crate) fn count(config: &Config, key: &str) -> usize {
    config.int(key).try_into().unwrap_or_default()
}

/// Returns the value of the configuration key `key`. If the key is not set, the error says that the
/// setting `by` requires it.
pub(crate) fn needed<'a>(config: &'a Config, key: &str, by: &str) -> Result<&'a str, Problem> {
    let missing = || Problem::new(key, format!("is required with {by}={}", config.text(by)));
    config.given(key).ok_or_else(missing)
}

/// Returns the validated value of a key that names a table or column.
pub(crate) fn name(config: &Config, key: &str) -> Result<String, Problem> {
    let name = config.given(key).ok_or_else(|| Problem::new(key, "is required"))?.trim();
    ensure(is_name(name), key, "must contain only a-z, 0-9 and _")?;
    Ok(name.to_owned())
}

/// Parses a key's value, lowercased, as an enum variant.
pub(crate) fn choice<T: DeserializeOwned>(config: &Config, key: &str) -> Result<T, Problem> {
    let name = config.text(key).to_lowercase();
    serde_json::from_value(name.into()).map_err(|error| Problem::new(key, error.to_string()))
}

pub(crate) fn ensure(condition: bool, key: &str, message: &str) -> Result<(), Problem> {
    if condition { Ok(()) } else { Err(Problem::new(key, message)) }
}
