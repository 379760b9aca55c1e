//! S3-compatible storage through `object_store`. Nothing is read from the environment.

use std::ops::Range;
use std::time::{Duration, SystemTime};

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::TryStreamExt as _;
use highwater_net::aws::Credentials;
use highwater_net::http::{Request, Response, base_url};
use http_body_util::BodyExt as _;
use object_store::aws::{AmazonS3, AmazonS3Builder, AwsAuthorizer, AwsCredentialProvider};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::path::Path;
use object_store::{
    ClientOptions, MultipartUpload, ObjectStore as _, ObjectStoreExt as _, PutMode, RetryConfig,
};

use super::Depth;
use super::http::{Http, block_on};
use super::lease::{Lease, Leases};
use crate::error::{Error, Result};

/// Short failures are retried here. After a longer one, the worker restarts the task.
const MAX_RETRIES: usize = 4;
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) fn amazon_endpoint(region: &str) -> String {
    format!("https://s3.{region}.amazonaws.com")
}

#[derive(Clone)]
pub(crate) struct S3Settings {
    pub(crate) endpoint: String,
    pub(crate) region: String,
    pub(crate) credentials: Option<Credentials>,
}

pub(crate) struct S3 {
    builder: AmazonS3Builder,
    region: String,
    credentials: Option<AwsCredentialProvider>,
    http: Http,
    /// Whether the operator has chosen the endpoint, which then overrides a catalog's.
    has_endpoint: bool,
    pub(super) leases: Leases,
}

impl S3 {
    pub(crate) fn new(settings: S3Settings, http: Http) -> Result<Self> {
        let retry = RetryConfig {
            max_retries: MAX_RETRIES,
            retry_timeout: RETRY_TIMEOUT,
            ..RetryConfig::default()
        };
        let has_endpoint = settings.endpoint != amazon_endpoint(&settings.region);
        let transport = Transport { http: http.clone(), peer: Peer::Own };
        let builder = AmazonS3Builder::new()
            .with_http_connector(transport.clone())
            .with_endpoint(settings.endpoint)
            .with_region(&settings.region)
            .with_disable_bulk_delete(true)
            .with_retry(retry.clone());
        let credentials = settings
            .credentials
            .map(|it| it.provider(HttpClient::new(transport), retry))
            .transpose()?;
        Ok(Self {
            builder,
            region: settings.region,
            credentials,
            http,
            has_endpoint,
            leases: Leases::default(),
        })
    }

    fn builder_for(&self, path: &str) -> Result<AmazonS3Builder> {
        let mut builder = self.builder.clone();
        let Some(shared) = self.leases.find(path) else {
            return Ok(builder.with_credentials(self.credentials()?));
        };
        let Lease { endpoint, region, .. } = shared.0.lock().clone();
        let region = region.as_ref().unwrap_or(&self.region);
        if !self.has_endpoint {
            let endpoint = base_url(&endpoint.unwrap_or_else(|| amazon_endpoint(region)));
            builder = builder.with_endpoint(endpoint.map_err(|why| {
                Error::Rejected(format!("the S3 endpoint that the catalog announces {why}"))
            })?);
        }
        let transport = Transport { http: self.http.clone(), peer: Peer::Leased };
        Ok(builder.with_region(region).with_http_connector(transport).with_credentials(shared))
    }

    fn credentials(&self) -> Result<AwsCredentialProvider> {
        let missing = "S3 needs iceberg.s3.access.key.id and iceberg.s3.secret.access.key, a role, \
                       or a catalog that vends credentials for this location";
        self.credentials.clone().ok_or_else(|| Error::Rejected(missing.to_owned()))
    }

    pub(super) fn object(&self, bucket: &str, key: &str) -> Result<Object> {
        let builder = self.builder_for(&format!("{bucket}/{key}"))?;
        let path = Path::parse(key).map_err(|error| Error::Invalid(error.to_string()))?;
        Ok(Object { store: builder.with_bucket_name(bucket).build()?, path })
    }

    /// Signs a request to another AWS service with SigV4.
    pub(crate) async fn sign(
        &self,
        service: &str,
        request: Request<Bytes>,
    ) -> Result<Request<Bytes>> {
        let credential = self.credentials()?.get_credential().await?;
        let body = request.body().clone();
        let mut request: HttpRequest = request.map(Into::into);
        AwsAuthorizer::new(&credential, service, &self.region).try_authorize(&mut request, None)?;
        Ok(request.map(|_| body))
    }
}

/// An object or a prefix, which need not exist.
pub(super) struct Object {
    store: AmazonS3,
    path: Path,
}

impl Object {
    pub(super) fn read(&self) -> Result<Bytes> {
        wait(async { self.store.get(&self.path).await?.bytes().await })
    }

    pub(super) fn size(&self) -> Result<u64> {
        Ok(wait(self.store.head(&self.path))?.size)
    }

    pub(super) fn read_range(&self, range: Range<u64>) -> Result<Bytes> {
        wait(self.store.get_range(&self.path, range))
    }

    pub(super) fn put(&self, content: Bytes) -> Result<()> {
        wait(self.store.put(&self.path, content.into())).map(drop)
    }

    pub(super) fn start_upload(&self) -> Result<Box<dyn MultipartUpload>> {
        wait(self.store.put_multipart(&self.path))
    }

    /// Creates the object with `If-None-Match: *`.
    pub(super) fn publish(&self, content: Bytes) -> Result<bool> {
        let put = self.store.put_opts(&self.path, content.clone().into(), PutMode::Create.into());
        match block_on(async { Ok(put.await) })? {
            Ok(_) => Ok(true),
            // A retry after a lost response finds the object that the first attempt created.
            Err(object_store::Error::AlreadyExists { .. }) => Ok(self.read()? == content),
            Err(error) => Err(error.into()),
        }
    }

    pub(super) fn delete(&self) -> Result<()> {
        wait(self.store.delete(&self.path))
    }

    pub(super) fn files(&self, depth: Depth) -> Result<Vec<(String, SystemTime)>> {
        let listing = wait(self.store.list_with_delimiter(Some(&self.path)))?;
        let mut objects = listing.objects;
        if depth == Depth::Tree && !listing.common_prefixes.is_empty() {
            objects = wait(self.store.list(Some(&self.path)).try_collect())?;
        }
        let files = objects.into_iter().filter_map(|object| {
            let name: Path = object.location.prefix_match(&self.path)?.collect();
            (object.location != self.path).then(|| (name.into(), object.last_modified.into()))
        });
        Ok(files.collect())
    }
}

pub(super) fn wait<T>(request: impl Future<Output = object_store::Result<T>>) -> Result<T> {
    block_on(async { Ok(request.await?) })
}

impl From<object_store::Error> for Error {
    fn from(error: object_store::Error) -> Self {
        Self::within(&error).unwrap_or_else(|| match error {
            object_store::Error::NotFound { .. } => {
                Self::NotFound("the object does not exist".to_owned())
            }
            other => Self::Unavailable(other.to_string()),
        })
    }
}

/// Carries the requests of `object_store`.
#[derive(Clone, Debug)]
struct Transport {
    http: Http,
    peer: Peer,
}

#[derive(Clone, PartialEq, Debug)]
enum Peer {
    /// A server that gets the operator's credentials.
    Own,
    /// A server that gets a catalog's credentials.
    Leased,
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (head, body) = request.into_parts();
        let request = Request::from_parts(head, body.collect().await?.to_bytes());
        let response = self.http.send(request).await;
        let is_denied = response.as_ref().is_ok_and(is_credential_rejection);
        match response.and_then(check_status) {
            // The keys may have been revoked, and the task gets new ones when it starts again.
            Err(Error::Rejected(what)) if is_denied && self.peer == Peer::Leased => {
                Err(HttpError::new(HttpErrorKind::Unknown, Error::Unavailable(what)))
            }
            Ok(response) => Ok(response.map(Into::into)),
            // `object_store` retries this kind. Every request of this module can be repeated.
            Err(error @ Error::Unavailable(_)) => {
                Err(HttpError::new(HttpErrorKind::Request, error))
            }
            Err(error) => Err(HttpError::new(HttpErrorKind::Unknown, error)),
        }
    }
}

fn error_code(response: &Response<Bytes>) -> String {
    let body = String::from_utf8_lossy(response.body());
    let code = body.split_once("<Code>").map_or("", |(_, rest)| rest);
    code.chars().take_while(char::is_ascii_alphanumeric).take(64).collect()
}

fn is_credential_rejection(response: &Response<Bytes>) -> bool {
    match response.status().as_u16() {
        400 => matches!(&*error_code(response), "InvalidToken" | "TokenRefreshRequired"),
        status => matches!(status, 401 | 403),
    }
}

/// Classifies a failure. Only its code is kept, because the body can quote the session token.
fn check_status(response: Response<Bytes>) -> Result<Response<Bytes>> {
    let status = response.status();
    if status.is_success() {
        return Ok(response);
    }

    let code = error_code(&response);
    let mut what = format!("S3 responded with {status}");
    if !code.is_empty() {
        what += &format!(" ({code})");
    }

    match (status.as_u16(), code.as_str()) {
        (_, "NoSuchBucket") | (501, _) => Err(Error::Rejected(what)),
        (408 | 429 | 500.., _)
        | (
            _,
            "RequestTimeout"
            | "NoSuchUpload"
            | "ExpiredToken"
            | "ExpiredTokenException"
            | "Throttling",
        ) => Err(Error::Unavailable(what)),
        (304 | 404 | 409 | 412, _) => Ok(response.map(|_| code.into())),
        (301 | 307, _) | (_, "AuthorizationHeaderMalformed") => {
            Err(Error::Rejected(what + "; check iceberg.s3.region"))
        }
        _ => Err(Error::Rejected(what)),
    }
}
