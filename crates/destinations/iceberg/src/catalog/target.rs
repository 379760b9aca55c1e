//! The settings that select a catalog and its storage. Errors never quote a secret or a URL.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use highwater_connector::Importance::{High, Low, Medium};
use highwater_connector::KeyType::{Choice, Int, List, Password, String as Text};
use highwater_connector::{AllowedPaths, Config, ConfigKey, Problem};
use highwater_net::tls::{self, ClientConfig, ClientTls, Pem, PemPlace, Verification, rustls};
use http::{HeaderMap, HeaderName, HeaderValue};
use reqwest::Url;

use super::Catalog;
use super::files::{FileCatalog, LOCK_FILE};
use super::login::{Login, OAuth2};
use super::rest::{RestCatalog, RestSettings};
use super::rest_client::RestClient;
use super::s3_login::s3_settings;
use crate::error::Result;
use crate::storage::{Http, Location, S3, S3Settings, Storage, UrlCheck, base_url};

pub(super) const WAREHOUSE: &str = "iceberg.warehouse";
pub(super) const CATALOG_URI: &str = "iceberg.catalog.uri";
pub(super) const PREFIX: &str = "iceberg.catalog.prefix";
pub(super) const TOKEN: &str = "iceberg.catalog.token";
pub(super) const CREDENTIAL: &str = "iceberg.catalog.credential";
pub(super) const OAUTH2_URI: &str = "iceberg.catalog.oauth2.uri";
pub(super) const OAUTH2_SCOPE: &str = "iceberg.catalog.oauth2.scope";
pub(crate) const SIGV4_SERVICE: &str = "iceberg.catalog.sigv4.service";
pub(super) const ENDPOINT: &str = "iceberg.s3.endpoint";
pub(super) const REGION: &str = "iceberg.s3.region";
pub(super) const KEY_ID: &str = "iceberg.s3.access.key.id";
pub(super) const SECRET_KEY: &str = "iceberg.s3.secret.access.key";
pub(super) const SESSION_TOKEN: &str = "iceberg.s3.session.token";
pub(super) const METADATA_ENDPOINT: &str = "iceberg.s3.metadata.endpoint";
pub(super) const ROLE_ARN: &str = "iceberg.s3.role.arn";
pub(super) const TOKEN_FILE: &str = "iceberg.s3.token.file";
pub(super) const STS_ENDPOINT: &str = "iceberg.s3.sts.endpoint";
pub(super) const CONTAINER_ENDPOINT: &str = "iceberg.s3.container.endpoint";
pub(super) const LOCATION: &str = "iceberg.catalog.location";
pub(crate) const SECRET_HEADERS: &str = "iceberg.catalog.secret.headers";
pub(crate) const HEADERS: &str = "iceberg.catalog.headers";
pub(super) const VENDED: &str = "iceberg.catalog.vended.credentials";
const TLS_CA: &str = "iceberg.tls.ca";
const TIMEOUT: &str = "iceberg.request.timeout.ms";

/// The settings that each select a role instead of S3 keys.
pub(crate) const ROLE_KEYS: [&str; 3] = [METADATA_ENDPOINT, ROLE_ARN, CONTAINER_ENDPOINT];

pub(super) const DEFAULT_REGION: &str = "us-east-1";

const KEYS: &[ConfigKey] = &highwater_connector::keys! {
    /// Location of the tables: the absolute path of a folder in `worker.allowed_paths`, or
    /// `s3://BUCKET/PREFIX`. With a REST catalog, the warehouse to request from it, if it needs one.
    WAREHOUSE: Text, Some(""), High;
    /// URL of a REST catalog, without `/v1`. Like every URL of this sink, it must match
    /// `worker.allowed_urls`. Empty: the tables are found by their folders.
    CATALOG_URI: Text, Some(""), High;
    /// Path after `/v1/` in the REST catalog's URLs, for a catalog that does not announce it.
    PREFIX: Text, Some(""), Low;
    /// Bearer token for the REST catalog.
    TOKEN: Password, Some(""), Medium;
    /// OAuth2 client credentials for the REST catalog, as `CLIENT_ID:CLIENT_SECRET`.
    CREDENTIAL: Password, Some(""), Medium;
    /// URL of the OAuth2 token endpoint. Empty: the catalog's `/v1/oauth/tokens`.
    OAUTH2_URI: Text, Some(""), Low;
    /// Scope of the OAuth2 token.
    OAUTH2_SCOPE: Text, Some("catalog"), Low;
    /// Service name, such as `glue` or `s3tables`, with which catalog requests are signed, using the
    /// S3 credentials and region. Empty: they are not signed.
    SIGV4_SERVICE: Text, Some(""), Medium;
    /// Further headers for the REST catalog, each as `NAME=VALUE`. They are shown like any setting.
    HEADERS: List, Some(""), Low;
    /// The same for headers with secrets.
    SECRET_HEADERS: Password, Some(""), Low;
    /// Folder for new namespaces and tables, such as `s3://BUCKET/PREFIX`. Empty: the REST catalog
    /// chooses, or else the namespace's `location` applies.
    LOCATION: Text, Some(""), Low;
    /// Whether the REST catalog is asked for each table's S3 credentials. `auto`: only if the sink
    /// has none.
    VENDED: Choice(&["auto", "true", "false"]), Some("auto"), Low;
    /// URL of the S3 server, without the bucket. Empty: Amazon S3 in the region.
    ENDPOINT: Text, Some(""), Medium;
    /// Region of the bucket.
    REGION: Text, Some(DEFAULT_REGION), Medium;
    /// Access key ID for S3.
    KEY_ID: Password, Some(""), Medium;
    /// Secret access key for S3.
    SECRET_KEY: Password, Some(""), Medium;
    /// Session token of temporary S3 keys.
    SESSION_TOKEN: Password, Some(""), Low;
    /// URL of the instance metadata service that supplies S3 credentials instead of keys. Empty: no
    /// such service is contacted.
    METADATA_ENDPOINT: Text, Some(""), Low;
    /// Role that is assumed with the web identity in `iceberg.s3.token.file`, instead of keys.
    ROLE_ARN: Text, Some(""), Low;
    /// URL of the token service that grants that role. Empty: Amazon's in the region.
    STS_ENDPOINT: Text, Some(""), Low;
    /// Full URL at which a container's agent supplies S3 credentials instead of keys.
    CONTAINER_ENDPOINT: Text, Some(""), Low;
    /// File in `worker.allowed_paths` with the web identity, or the token for the container's agent.
    /// It is read again at each renewal.
    TOKEN_FILE: Text, Some(""), Low;
    /// Trusted certificate authorities for S3 and the catalog as PEM text, usually `${file:PATH}`.
    /// Empty: the operating system's authorities are trusted.
    TLS_CA: Text, Some(""), Low;
    /// Timeout of one request to S3 or the catalog, including the transfer.
    TIMEOUT: Int { min: 1, max: 600_000 }, Some("60000"), Low;
};

pub(crate) fn keys() -> Vec<ConfigKey> {
    KEYS.to_vec()
}

/// The folders and URLs that the server's operator allows the sink to use.
#[derive(Clone)]
pub struct Allowed {
    pub(super) paths: AllowedPaths,
    urls: UrlCheck,
}

impl Allowed {
    /// Allows the folders in `paths`, and the URLs for which `check_url` succeeds.
    pub fn new(
        paths: AllowedPaths,
        check_url: impl Fn(&Url) -> Result<(), String> + Send + Sync + 'static,
    ) -> Self {
        Self { paths, urls: Arc::new(check_url) }
    }
}

/// The validated settings of a catalog and its storage.
#[derive(Clone)]
pub(crate) struct Target {
    kind: CatalogKind,
    warehouse: String,
    s3: S3Settings,
    tls: ClientConfig,
    timeout: Duration,
    allowed: Allowed,
}

#[derive(Clone)]
enum CatalogKind {
    Folder,
    Bucket,
    Rest { settings: RestSettings, login: Box<Login>, headers: HeaderMap },
}

impl Target {
    /// Validates the settings without sending a request.
    pub(crate) fn read(config: &Config, allowed: &Allowed) -> Result<Self, Problem> {
        let s3 = s3_settings(config, allowed)?;
        let mut warehouse = config.text(WAREHOUSE).to_owned();
        let kind = if let Some(uri) = allowed_url(config, CATALOG_URI, allowed)? {
            rest(config, uri, &s3, allowed)?
        } else if warehouse.is_empty() {
            return Err(Problem::new(
                WAREHOUSE,
                format!("is required unless {CATALOG_URI} is set"),
            ));
        } else {
            reject(
                config,
                &[
                    PREFIX,
                    TOKEN,
                    CREDENTIAL,
                    OAUTH2_URI,
                    SIGV4_SERVICE,
                    HEADERS,
                    SECRET_HEADERS,
                    LOCATION,
                ],
                "has no effect without a REST catalog",
            )?;
            match warehouse_location(config.text(WAREHOUSE))
                .map_err(|why| Problem::new(WAREHOUSE, why))?
            {
                Location::Local(folder) => {
                    reject(
                        config,
                        &[
                            ENDPOINT,
                            KEY_ID,
                            METADATA_ENDPOINT,
                            ROLE_ARN,
                            CONTAINER_ENDPOINT,
                            TLS_CA,
                        ],
                        "has no effect on a folder",
                    )?;
                    // The lock file may be a link that leaves the folder.
                    let resolved = allowed
                        .paths
                        .resolve_folder(folder)
                        .and_then(|_| allowed.paths.resolve(&folder.join(LOCK_FILE)));
                    resolved
                        .map_err(|why| Problem::new(WAREHOUSE, format!("cannot be used: {why}")))?;
                    let folder: std::path::PathBuf = folder.components().collect();
                    warehouse = format!("file://{}", folder.display());
                    CatalogKind::Folder
                }
                Location::S3 { bucket, .. } => {
                    check_allowed(ENDPOINT, &format!("{}/{bucket}", s3.endpoint), allowed)?;
                    warehouse = warehouse.trim_end_matches('/').to_owned();
                    CatalogKind::Bucket
                }
            }
        };

        let needs_credentials =
            matches!(kind, CatalogKind::Bucket) || config.given(SIGV4_SERVICE).is_some();
        if needs_credentials && s3.credentials.is_none() {
            return Err(Problem::new(
                KEY_ID,
                format!("is required unless one of {} is set", ROLE_KEYS.join(", ")),
            ));
        }

        let tls = tls_config(config, &kind)?;
        Ok(Self {
            kind,
            warehouse,
            s3,
            tls,
            timeout: config.millis(TIMEOUT),
            allowed: allowed.clone(),
        })
    }

    pub(crate) fn is_local(&self) -> bool {
        matches!(self.kind, CatalogKind::Folder)
    }

    /// Returns the free space of a folder's disk.
    pub(crate) fn free_bytes(&self) -> Option<u64> {
        let folder = self.warehouse.strip_prefix("file://").filter(|_| self.is_local())?;
        rustix::fs::statvfs(folder).ok().map(|disk| disk.f_bavail.saturating_mul(disk.f_frsize))
    }

    pub(crate) fn connect(&self) -> Result<Arc<dyn Catalog>> {
        let Self { kind, warehouse, s3, tls, timeout, allowed } = self.clone();
        let http = Http::new(tls, allowed.urls, timeout)?;
        let s3 = Arc::new(S3::new(s3, http.clone())?);
        let storage = Storage::new(allowed.paths, Arc::clone(&s3));
        Ok(match kind {
            CatalogKind::Folder | CatalogKind::Bucket => {
                Arc::new(FileCatalog { storage, warehouse, is_probed: false.into() })
            }
            CatalogKind::Rest { settings, login, headers } => {
                let client = RestClient::new(http, *login, headers, s3);
                RestCatalog::connect(client, storage, settings, &warehouse)?
            }
        })
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.kind {
            CatalogKind::Folder => f.write_str(self.warehouse.trim_start_matches("file://")),
            CatalogKind::Bucket => write!(f, "{} at {}", self.warehouse, self.s3.endpoint),
            CatalogKind::Rest { settings: RestSettings { uri, prefix, .. }, .. } => {
                match [prefix, &self.warehouse].into_iter().find(|name| !name.is_empty()) {
                    Some(name) => write!(f, "{name} at {uri}"),
                    None => f.write_str(uri),
                }
            }
        }
    }
}

/// Parses the location of a warehouse without a REST catalog.
pub(super) fn warehouse_location(text: &str) -> Result<Location<'_>, &'static str> {
    if text.contains(['#', '?', '%', '*']) || text.contains(char::is_control) {
        return Err(
            "must not contain #, ?, %, * or control characters, which readers misinterpret",
        );
    }
    Location::parse(text)
}

pub(super) fn url(config: &Config, key: &str) -> Result<Option<String>, Problem> {
    config.given(key).map(base_url).transpose().map_err(|why| Problem::new(key, why))
}

fn allowed_url(config: &Config, key: &str, allowed: &Allowed) -> Result<Option<String>, Problem> {
    url(config, key)?.map(|url| check_allowed(key, &url, allowed).map(|()| url)).transpose()
}

pub(super) fn check_allowed(key: &str, url: &str, allowed: &Allowed) -> Result<(), Problem> {
    let url = Url::parse(url).map_err(|error| Problem::new(key, format!("is invalid: {error}")))?;
    (allowed.urls)(&url).map_err(|why| Problem::new(key, why))
}

/// Fails if one of `keys` is set.
pub(super) fn reject(config: &Config, keys: &[&str], why: &str) -> Result<(), Problem> {
    let given = keys.iter().find(|key| config.given(key).is_some());
    given.map_or(Ok(()), |key| Err(Problem::new(key, why)))
}

/// Reads a secret. One from a file often ends with a line break.
pub(super) fn secret(config: &Config, key: &str) -> Result<Option<String>, Problem> {
    let value = config.given(key).map(str::trim);
    if value.is_some_and(|value| value.contains(char::is_control)) {
        return Err(Problem::new(key, "must not contain line breaks or other control characters"));
    }
    Ok(value.map(str::to_owned))
}

/// Reads a name that becomes part of a host name or a signature.
pub(super) fn identifier(config: &Config, key: &str) -> Result<Option<String>, Problem> {
    if !config.text(key).bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte)) {
        return Err(Problem::new(key, "must contain only letters, digits, '-' and '_'"));
    }
    Ok(config.given(key).map(str::to_owned))
}

fn rest(
    config: &Config,
    uri: String,
    s3: &S3Settings,
    allowed: &Allowed,
) -> Result<CatalogKind, Problem> {
    let location = config.given(LOCATION).map(|it| it.trim_end_matches('/'));
    location.map(warehouse_location).transpose().map_err(|why| Problem::new(LOCATION, why))?;
    // A catalog that cannot vend credentials may refuse the whole request.
    // `auto` does not parse as a boolean, and then means: only if the sink has no credentials of its own.
    let uses_vended = config.text(VENDED).parse().unwrap_or(s3.credentials.is_none());
    let mut headers = headers(config)?;
    if uses_vended {
        headers
            .insert("x-iceberg-access-delegation", HeaderValue::from_static("vended-credentials"));
    }
    let login = Box::new(login(config, &uri, allowed)?);
    let prefix = config.text(PREFIX).trim_matches('/').to_owned();
    let settings = RestSettings { uri, prefix, location: location.map(str::to_owned), uses_vended };
    Ok(CatalogKind::Rest { settings, login, headers })
}

fn headers(config: &Config) -> Result<HeaderMap, Problem> {
    let mut all = header_list(config, SECRET_HEADERS)?;
    all.values_mut().for_each(|value| value.set_sensitive(true));
    all.extend(header_list(config, HEADERS)?);
    Ok(all)
}

fn header_list(config: &Config, key: &str) -> Result<HeaderMap, Problem> {
    const RESERVED_HEADERS: [&str; 6] = [
        "authorization",
        "host",
        "content-type",
        "content-length",
        "transfer-encoding",
        "connection",
    ];
    let parse = |entry: &str| {
        let (name, value) = entry.split_once('=').filter(|_| entry.is_ascii())?;
        let name = name
            .trim()
            .parse::<HeaderName>()
            .ok()
            .filter(|it| !RESERVED_HEADERS.contains(&it.as_str()))?;
        Some((name, value.trim().parse::<HeaderValue>().ok()?))
    };
    let entries = Some(config.list(key)).filter(|entries| entries.len() <= 50);
    entries.and_then(|entries| entries.into_iter().map(parse).collect()).ok_or_else(|| {
        Problem::new(
            key,
            format!(
                "must have up to 50 entries NAME=VALUE, and none of {}",
                RESERVED_HEADERS.join(", ")
            ),
        )
    })
}

fn login(config: &Config, catalog: &str, allowed: &Allowed) -> Result<Login, Problem> {
    if let Some(credential) = secret(config, CREDENTIAL)? {
        reject(config, &[TOKEN, SIGV4_SERVICE], &format!("cannot be combined with {CREDENTIAL}"))?;
        let (client_id, client_secret) = credential.split_once(':').unwrap_or(("", &credential));
        let url = match allowed_url(config, OAUTH2_URI, allowed)? {
            // A final slash is significant here.
            Some(_) => config.text(OAUTH2_URI).trim().to_owned(),
            None => format!("{catalog}/v1/oauth/tokens"),
        };
        let is_catalog = url.starts_with(&format!("{catalog}/"));
        return Ok(Login::OAuth2(OAuth2 {
            headers: if is_catalog { headers(config)? } else { HeaderMap::new() },
            url,
            client_id: client_id.to_owned(),
            client_secret: client_secret.to_owned(),
            scope: config.text(OAUTH2_SCOPE).to_owned(),
        }));
    }

    reject(config, &[OAUTH2_URI], &format!("has no effect without {CREDENTIAL}"))?;
    if let Some(token) = secret(config, TOKEN)? {
        reject(config, &[SIGV4_SERVICE], &format!("cannot be combined with {TOKEN}"))?;
        return Ok(Login::Token(token));
    }
    Ok(identifier(config, SIGV4_SERVICE)?
        .map_or(Login::Anonymous, |service| Login::SigV4 { service }))
}

fn tls_config(config: &Config, kind: &CatalogKind) -> Result<ClientConfig, Problem> {
    if let Some(text) = config.given(TLS_CA) {
        // The problem names the key, so its message must not.
        let authorities = Some(Pem { setting: "", place: PemPlace::Text(text.into()) });
        let config = ClientTls { authorities, ..ClientTls::default() }.config();
        return config.map_err(|why| Problem::new(TLS_CA, why.trim()));
    }
    let roots = match kind {
        CatalogKind::Folder => rustls::RootCertStore::empty(),
        CatalogKind::Bucket | CatalogKind::Rest { .. } => tls::system_roots(),
    };
    tls::client_config(Verification::Full(roots), None)
        .map_err(|error| Problem::new(TLS_CA, format!("cannot be used: {error}")))
}
