//! Builds the `object_store` provider that fetches and renews credentials.

use std::sync::Arc;

use async_trait::async_trait;
use http::Uri;
use object_store::aws::{
    AmazonS3Builder, AmazonS3ConfigKey as Key, AwsCredential, AwsCredentialProvider,
};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService,
};
use object_store::{ClientOptions, RetryConfig, StaticCredentialProvider};

use super::credentials::{Credentials, Source};

/// The session name is part of the principal, which Amazon MSK forbids a connection to change.
const SESSION_NAME: &str = "highwater";

impl Credentials {
    /// Returns a provider that sends all its requests through `client`.
    ///
    /// # Errors
    /// If the URL of a container's agent is invalid.
    pub fn provider(
        self,
        client: HttpClient,
        retry: RetryConfig,
    ) -> object_store::Result<AwsCredentialProvider> {
        let mut route = Route { client, fixed_url: None };
        let builder = AmazonS3Builder::new().with_retry(retry);
        let builder = match self.0 {
            Source::Keys { key_id, secret_key, token } => {
                let keys = AwsCredential { key_id, secret_key, token };
                return Ok(Arc::new(StaticCredentialProvider::new(keys)));
            }
            Source::Instance(url) => builder.with_metadata_endpoint(url),
            Source::WebIdentity { url, role, token_file } => builder
                .with_config(Key::StsEndpoint, url)
                .with_config(Key::RoleArn, role)
                .with_config(Key::RoleSessionName, SESSION_NAME)
                .with_config(Key::WebIdentityTokenFile, token_file),
            Source::Container { url, token_file: Some(file) } => builder
                .with_config(Key::ContainerCredentialsFullUri, url)
                .with_config(Key::ContainerAuthorizationTokenFile, file),
            // This provider has a built-in address, which the route replaces.
            Source::Container { url, token_file: None } => {
                let url = url.parse::<Uri>().map_err(|error| object_store::Error::Generic {
                    store: "AWS",
                    source: Box::new(error),
                })?;
                route.fixed_url = Some(url);
                builder.with_config(Key::ContainerCredentialsRelativeUri, "/")
            }
        };

        // `object_store` offers its providers only as part of a bucket's client.
        let bucket = builder.with_http_connector(route).with_bucket_name("unused").build()?;
        Ok(Arc::clone(bucket.credentials()))
    }
}

/// Passes the requests of a provider to the caller's client.
#[derive(Clone, Debug)]
struct Route {
    client: HttpClient,
    /// The one URL to which every request goes.
    fixed_url: Option<Uri>,
}

impl HttpConnector for Route {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for Route {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if let Some(url) = &self.fixed_url {
            *request.uri_mut() = url.clone();
        }
        self.client.execute(request).await
    }
}
