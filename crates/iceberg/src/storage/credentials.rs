//! The sources of S3 credentials that an operator can configure.

use std::sync::Arc;

use object_store::StaticCredentialProvider;
use object_store::aws::{
    AmazonS3Builder, AmazonS3ConfigKey as Key, AwsCredential, AwsCredentialProvider,
};

use super::http::Http;
use super::s3::{Peer, Transport};
use crate::error::{Error, Result};

#[derive(Clone)]
pub(crate) enum Credentials {
    Keys {
        key_id: String,
        secret_key: String,
        token: Option<String>,
    },
    /// The role of the machine, from the instance metadata service at this URL.
    Instance(String),
    /// A role that the token service at `url` grants for the token in a file.
    WebIdentity {
        url: String,
        role: String,
        token_file: String,
    },
    /// The role of a container, from the agent at `url`.
    Container {
        url: String,
        token_file: Option<String>,
    },
}

impl Credentials {
    pub(super) fn provider(
        self,
        builder: AmazonS3Builder,
        http: Http,
    ) -> Result<AwsCredentialProvider> {
        let builder = match self {
            Self::Keys { key_id, secret_key, token } => {
                let keys = AwsCredential { key_id, secret_key, token };
                return Ok(Arc::new(StaticCredentialProvider::new(keys)));
            }
            Self::Instance(url) => builder.with_metadata_endpoint(url),
            Self::WebIdentity { url, role, token_file } => builder
                .with_config(Key::StsEndpoint, url)
                .with_config(Key::RoleArn, role)
                .with_config(Key::RoleSessionName, "highwater")
                .with_config(Key::WebIdentityTokenFile, token_file),
            Self::Container { url, token_file: Some(file) } => builder
                .with_config(Key::ContainerCredentialsFullUri, url)
                .with_config(Key::ContainerAuthorizationTokenFile, file),
            // This provider has a built-in address, which the transport replaces.
            Self::Container { url, token_file: None } => {
                let url = url.parse().map_err(|_| Error::Rejected(format!("{url} is invalid")))?;
                builder
                    .with_config(Key::ContainerCredentialsRelativeUri, "/")
                    .with_http_connector(Transport { http, peer: Peer::Fixed(url) })
            }
        };
        // `object_store` offers its providers only as part of a bucket's client.
        Ok(Arc::clone(builder.with_bucket_name("unused").build()?.credentials()))
    }
}
