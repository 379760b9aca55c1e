//! Signs URLs with Signature Version 4. Such a URL is the password of an IAM login.

use std::fmt;
use std::time::{Duration, SystemTime};

use async_trait::async_trait;
use aws_sigv4::http_request::{
    SignableBody, SignableRequest, SignatureLocation, SigningSettings, sign,
};
use aws_sigv4::sign::v4::SigningParams;
use http_body_util::BodyExt as _;
use object_store::RetryConfig;
use object_store::aws::{AwsCredential, AwsCredentialProvider};
use object_store::client::{
    HttpClient, HttpError as StoreError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};

use super::Credentials;
use crate::http::{Client, HttpError, Request, causes, percent_encode};

/// The validity of a URL. It is the longest that Amazon MSK and RDS accept.
const VALIDITY: Duration = Duration::from_mins(15);

/// A `GET /` request to sign.
#[derive(Clone, Copy, Debug)]
pub struct Presigning<'a> {
    /// The host, with its port unless that is 443.
    pub host: &'a str,
    /// The service's signing name, such as `kafka-cluster`.
    pub service: &'a str,
    /// The service's region.
    pub region: &'a str,
    /// The parameters, not yet encoded.
    pub query: &'a [(&'a str, &'a str)],
}

/// The reason that there are no credentials. It quotes no URL and no response, which hold secrets.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SigningError {
    /// The credential service rejected the request with this status.
    #[error("the AWS credential service rejected the request with status {0}")]
    Rejected(u16),
    /// A retry may succeed.
    #[error("no AWS credentials are available: {0}")]
    Unavailable(String),
}

/// Signs URLs with credentials that it fetches and renews. Clones share them.
#[derive(Clone)]
pub struct Signer {
    provider: AwsCredentialProvider,
    token_file: Option<String>,
}

impl Signer {
    /// Creates a signer that fetches its credentials through `client`, without retries.
    ///
    /// # Errors
    /// If the URL of a container's agent is invalid.
    pub fn new(credentials: Credentials, client: Client) -> Result<Self, SigningError> {
        let token_file = credentials.token_file().map(str::to_owned);
        let retry = RetryConfig { max_retries: 0, ..RetryConfig::default() };
        let provider = credentials.provider(HttpClient::new(Transport(client)), retry);
        let provider = provider.map_err(|_| unavailable("has an invalid URL"))?;
        Ok(Self { provider, token_file })
    }

    /// Returns the signed URL without its scheme. It is valid for 15 minutes.
    ///
    /// # Errors
    /// If the credentials cannot be fetched.
    pub async fn presign(&self, request: &Presigning<'_>) -> Result<String, SigningError> {
        match self.provider.get_credential().await {
            Ok(keys) => presign(request, &keys, SystemTime::now()).ok_or_else(|| {
                SigningError::Unavailable(format!("{} is not a valid host", request.host))
            }),
            Err(error) => Err(self.explain(&error)),
        }
    }

    fn explain(&self, error: &object_store::Error) -> SigningError {
        if let Some(known) = causes(error).find_map(|cause| cause.downcast_ref::<SigningError>()) {
            return known.clone();
        }
        if let Some(path) = &self.token_file
            && let Err(why) = std::fs::File::open(path)
        {
            let what = format!("the token file {path} cannot be read: {why}");
            return SigningError::Unavailable(what);
        }
        unavailable("did not answer with credentials")
    }
}

impl fmt::Debug for Signer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Signer").finish_non_exhaustive()
    }
}

/// Returns `None` if the host cannot be part of a URL.
fn presign(request: &Presigning<'_>, keys: &AwsCredential, now: SystemTime) -> Option<String> {
    let AwsCredential { key_id, secret_key, token } = keys;
    let identity = aws_credential_types::Credentials::new(
        key_id,
        secret_key,
        token.clone(),
        None,
        "highwater",
    )
    .into();
    let mut settings = SigningSettings::default();
    settings.signature_location = SignatureLocation::QueryParams;
    settings.expires_in = Some(VALIDITY);
    let parameters = SigningParams::builder()
        .identity(&identity)
        .region(request.region)
        .name(request.service)
        .time(now)
        .settings(settings)
        .build()
        .ok()?;

    let pair = |(name, value): &(&str, &str)| format!("{name}={}", percent_encode(value));
    let query: Vec<String> = request.query.iter().map(pair).collect();
    let url = format!("https://{}/?{}", request.host, query.join("&"));
    let signable = SignableRequest::new("GET", &url, std::iter::empty(), SignableBody::empty());
    let (signature, _) = sign(signable.ok()?, &parameters.into()).ok()?.into_parts();

    let mut signed = http::Request::get(url).body(()).ok()?;
    signature.apply_to_request_http1x(&mut signed);
    Some(format!("{}{}", request.host, signed.uri().path_and_query()?))
}

/// Carries the requests of a signer's provider.
#[derive(Debug)]
struct Transport(Client);

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, StoreError> {
        let (head, body) = request.into_parts();
        let request = Request::from_parts(head, body.collect().await?.to_bytes());
        let error = match self.0.send(request).await {
            Ok(response) => match response.status().as_u16() {
                200..300 => return Ok(response.map(Into::into)),
                status @ (401 | 403) => SigningError::Rejected(status),
                // The token service also throttles with status 400.
                status => unavailable(&format!("answered with status {status}")),
            },
            Err(HttpError::ConnectTimeout | HttpError::ResponseTimeout) => {
                unavailable("did not answer in time")
            }
            Err(
                HttpError::Connect(why)
                | HttpError::Handshake(why)
                | HttpError::Alert(why)
                | HttpError::Interrupted(why)
                | HttpError::Body(why),
            ) => unavailable(&format!("cannot be reached: {why}")),
        };
        Err(StoreError::new(HttpErrorKind::Unknown, error))
    }
}

fn unavailable(what: &str) -> SigningError {
    SigningError::Unavailable(format!("the credential service {what}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The signatures are those of `aws-msk-iam-sasl-signer-python` 1.0.2 for the same input.
    #[test]
    fn signature_equals_that_of_amazons_signer() {
        let request = Presigning {
            host: "kafka.eu-west-1.amazonaws.com",
            service: "kafka-cluster",
            region: "eu-west-1",
            query: &[("Action", "kafka-cluster:Connect")],
        };
        // 2026-01-02T03:04:05Z
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1_767_323_045);

        for (token, signature) in [
            (None, "fdc21ecde8028a3a0dcf28cb60f4d096ee5cc63d5679b3f5571d56dbaab0a0b0"),
            (
                Some("to/ken+= ~"),
                "8c2c656cccdf71245cbb6affe4a0d9d0bf35c8256007de1c9e7de8193b438f00",
            ),
        ] {
            let keys = AwsCredential {
                key_id: "AKIDEXAMPLE".to_owned(),
                secret_key: "s3cret".to_owned(),
                token: token.map(str::to_owned),
            };
            let url = presign(&request, &keys, now).unwrap();
            assert!(url.contains(&format!("&X-Amz-Signature={signature}")), "{url}");
        }
    }
}
