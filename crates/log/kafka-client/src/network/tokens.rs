//! Reads, fetches and renews the tokens of OAUTHBEARER logins.

use std::collections::HashMap;
use std::path::Path;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use highwater_config::files;
use highwater_net::aws::{Presigning, Signer, SigningError};
use highwater_net::http::{Client, HttpError, Request, header};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::connection::CallError;
use crate::security::iam::{self, IamLogin};
use crate::security::oauth::{ClientCredentials, TokenSource, bearer_token, read_token_response};
use crate::{Password, Pem, PemPlace, Tls};

const MAX_TOKEN_BYTES: usize = 64 << 10;
const ENDPOINT_TIMEOUT: Duration = Duration::from_secs(4);
/// The least time from a failure to the next request, whatever the number of connections.
const RETRY_PAUSE: Duration = Duration::from_secs(5);
/// The share of a token's lifetime after which it is renewed. It is less than the share of a session
/// after which a connection logs in again.
const RENEWAL_SHARE: f64 = 0.8;

/// The longest use of an IAM token. Credentials are renewed five minutes before they expire, so a
/// token never outlives those that signed it.
const IAM_TOKEN_LIFETIME: Duration = Duration::from_secs(120);

type SharedTokenCache = Arc<tokio::sync::Mutex<TokenCache>>;

/// One token serves all clients of the process, because identity providers limit their requests.
static CACHES: LazyLock<Mutex<HashMap<TokenSource, SharedTokenCache>>> =
    LazyLock::new(Mutex::default);

/// The last answer of an identity provider.
#[derive(Default)]
struct TokenCache {
    /// The token, and the time at which it expires.
    token: Option<(Password, Instant)>,
    failure: Option<CallError>,
    next_request: Option<Instant>,
    /// Holds the AWS credentials of an IAM login between its tokens.
    signer: Option<Signer>,
}

impl TokenCache {
    fn is_due(&self, now: Instant) -> bool {
        self.next_request.is_none_or(|at| at <= now)
    }

    fn store(&mut self, answer: Result<(Password, Duration), CallError>, now: Instant) {
        match answer {
            Ok((token, lifetime)) => {
                self.token = Some((token, now + lifetime));
                self.failure = None;
                self.next_request = Some(now + lifetime.mul_f64(RENEWAL_SHARE));
            }
            Err(failure) => {
                self.failure = Some(failure);
                self.next_request = Some(now + RETRY_PAUSE);
            }
        }
    }

    /// Returns the token. After a failed renewal, the earlier one serves until it expires.
    fn current(&self, now: Instant) -> Result<Password, CallError> {
        match (&self.token, &self.failure) {
            (Some((token, _)), None) => Ok(token.clone()),
            (Some((token, expiry)), Some(_)) if now < *expiry => Ok(token.clone()),
            (_, Some(failure)) => Err(failure.clone()),
            (None, None) => Err(endpoint_failure("has not answered")),
        }
    }

    fn renew_soon(&mut self, now: Instant) {
        self.next_request = self.next_request.map(|at| at.min(now + RETRY_PAUSE));
    }
}

fn cache_of(source: &TokenSource) -> SharedTokenCache {
    Arc::clone(CACHES.lock().entry(source.clone()).or_default())
}

/// Returns the token for a login.
pub(super) async fn current(source: &TokenSource) -> Result<Password, CallError> {
    if let TokenSource::File(path) = source {
        return read_file(path);
    }

    let mut cache = cache_of(source).lock_owned().await;
    if !cache.is_due(Instant::now()) {
        return cache.current(Instant::now());
    }

    // A task of its own stores the answer even if this connection times out first.
    let source = source.clone();
    let renewal = tokio::spawn(async move {
        let answer = match &source {
            TokenSource::File(path) => return read_file(path),
            TokenSource::Endpoint(credentials) => fetch(credentials).await,
            TokenSource::Iam(login) => sign(login, &mut cache.signer).await,
        };
        cache.store(answer, Instant::now());
        cache.current(Instant::now())
    });
    renewal.await.map_err(|error| CallError::Lost(error.to_string()))?
}

/// Notes that a broker has rejected the token, for example after its signing key was withdrawn.
pub(super) async fn note_rejection(source: &TokenSource) {
    cache_of(source).lock().await.renew_soon(Instant::now());
}

/// Reads a token file. Every failure can be retried, because another program may be replacing it.
fn read_file(path: &Path) -> Result<Password, CallError> {
    let failure = |why: &str| CallError::Lost(format!("the token file {} {why}", path.display()));
    let unreadable = |error: std::io::Error| failure(&format!("cannot be read: {error}"));

    let metadata = std::fs::metadata(path).map_err(unreadable)?;
    if !metadata.is_file() || metadata.len() > MAX_TOKEN_BYTES as u64 {
        return Err(failure(&format!("is not a regular file of at most {MAX_TOKEN_BYTES} bytes")));
    }

    let text = std::fs::File::open(path).and_then(files::read_text).map_err(unreadable)?;
    bearer_token(&text).ok_or_else(|| failure("must hold one bearer token and nothing else"))
}

/// Returns the client for an endpoint. Only an `https` URL needs a trust store.
fn http_client(url: &str, ca_file: Option<&Path>) -> Result<Client, CallError> {
    let authorities = ca_file
        .map(|path| Pem { setting: "https.ca.location", place: PemPlace::File(path.to_owned()) });
    let is_https = url.get(..6).is_some_and(|scheme| scheme.eq_ignore_ascii_case("https:"));
    let tls = is_https.then(|| Tls { authorities, ..Tls::default() }.config());
    Ok(Client {
        tls: tls.transpose().map_err(CallError::Lost)?,
        connect_timeout: ENDPOINT_TIMEOUT,
        response_timeout: ENDPOINT_TIMEOUT,
        max_response_bytes: MAX_TOKEN_BYTES,
    })
}

/// Signs a token for Amazon MSK. A signer that fails is not kept, so its CA file is read again.
async fn sign(
    login: &IamLogin,
    kept: &mut Option<Signer>,
) -> Result<(Password, Duration), CallError> {
    let signer = match kept.take() {
        Some(signer) => signer,
        None => new_signer(login)?,
    };

    let host = format!("kafka.{}.amazonaws.com", login.region);
    let request = Presigning {
        host: &host,
        service: "kafka-cluster",
        region: &login.region,
        query: &[("Action", "kafka-cluster:Connect")],
    };
    let signed_url = signer.presign(&request).await.map_err(|error| signing_failure(&error))?;
    *kept = Some(signer);
    Ok((iam::token(&signed_url), IAM_TOKEN_LIFETIME))
}

fn new_signer(login: &IamLogin) -> Result<Signer, CallError> {
    let url = login.credentials.endpoint(&iam::NAMES).map_or("", |(_, url)| url);
    let client = http_client(url, login.ca_file.as_deref())?;
    Signer::new(login.credentials.clone(), client).map_err(|error| signing_failure(&error))
}

fn signing_failure(error: &SigningError) -> CallError {
    match error {
        SigningError::Rejected(_) => CallError::Denied(error.to_string()),
        SigningError::Unavailable(_) => CallError::Lost(error.to_string()),
    }
}

async fn fetch(credentials: &ClientCredentials) -> Result<(Password, Duration), CallError> {
    let request = token_request(credentials)?;
    let client = http_client(&credentials.url, credentials.ca_file.as_deref())?;

    // No error quotes the body, which may repeat the secret.
    let response = client.send(request).await.map_err(transport_failure)?;
    match response.status().as_u16() {
        200..300 => read_token_response(response.body())
            .ok_or_else(|| endpoint_failure("answered without an access_token")),
        status @ (400 | 401 | 403) => Err(CallError::Denied(format!(
            "the token endpoint rejected client {} with status {status}; check the client's id, secret and scope",
            credentials.client_id
        ))),
        status => Err(endpoint_failure(&format!("answered with status {status}"))),
    }
}

fn token_request(credentials: &ClientCredentials) -> Result<Request<Bytes>, CallError> {
    let mut form = form_urlencoded::Serializer::new(String::new());
    form.append_pair("grant_type", "client_credentials");
    if let Some(scope) = &credentials.scope {
        form.append_pair("scope", scope);
    }

    let login = STANDARD.encode(format!("{}:{}", credentials.client_id, credentials.client_secret));
    Request::post(&credentials.url)
        .header(header::AUTHORIZATION, format!("Basic {login}"))
        .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded")
        .header(header::ACCEPT, "application/json")
        .body(Bytes::from(form.finish()))
        .map_err(|_| endpoint_failure("has an invalid URL"))
}

fn transport_failure(error: HttpError) -> CallError {
    endpoint_failure(&match error {
        HttpError::ConnectTimeout | HttpError::ResponseTimeout => {
            format!("did not answer within {} s", ENDPOINT_TIMEOUT.as_secs())
        }
        HttpError::Handshake(why) => {
            format!("failed the TLS handshake: {why}; for a private CA, set https.ca.location")
        }
        HttpError::Connect(why)
        | HttpError::Alert(why)
        | HttpError::Interrupted(why)
        | HttpError::Body(why) => {
            format!("cannot be reached: {why}")
        }
    })
}

fn endpoint_failure(what: &str) -> CallError {
    CallError::Lost(format!("the token endpoint {what}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_outlives_a_failed_renewal_until_it_expires() {
        let start = Instant::now();
        let after = |seconds| start + Duration::from_secs(seconds);
        let mut cache = TokenCache::default();
        cache.store(Ok(("a".into(), Duration::from_secs(100))), start);
        assert!(!cache.is_due(after(79)));
        assert!(cache.is_due(after(81)));

        cache.store(Err(endpoint_failure("is down")), after(81));
        assert!(!cache.is_due(after(82)));
        assert_eq!(cache.current(after(99)).unwrap().reveal(), "a");
        assert!(cache.current(after(100)).is_err());
    }

    #[test]
    fn repeated_rejections_neither_postpone_nor_hasten_the_renewal() {
        let start = Instant::now();
        let mut cache = TokenCache::default();
        cache.store(Ok(("a".into(), Duration::from_secs(100))), start);

        cache.renew_soon(start);
        cache.renew_soon(start + RETRY_PAUSE / 2);
        assert!(!cache.is_due(start + RETRY_PAUSE / 2));
        assert!(cache.is_due(start + RETRY_PAUSE));
    }
}
