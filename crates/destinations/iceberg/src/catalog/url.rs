//! Translates an `iceberg:` URL from the command line into the sink's settings.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};

use highwater_connector::AllowedPaths;
use highwater_connector::files::expand_home;
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};

use super::name::{TableName, escape};
use super::target::{
    Allowed, CATALOG_URI, CONTAINER_ENDPOINT, CREDENTIAL, DEFAULT_REGION, ENDPOINT, HEADERS,
    KEY_ID, LOCATION, METADATA_ENDPOINT, OAUTH2_SCOPE, OAUTH2_URI, PREFIX, REGION, ROLE_ARN,
    ROLE_KEYS, SECRET_KEY, SESSION_TOKEN, SIGV4_SERVICE, STS_ENDPOINT, TOKEN, TOKEN_FILE, VENDED,
    WAREHOUSE, warehouse_location,
};
use crate::storage::{Location, amazon_endpoint, base_url};

const FORMS: &str = "an Iceberg target must be iceberg:FOLDER, iceberg:s3://BUCKET/PREFIX or iceberg:https://CATALOG";
/// The characters that a parameter's value cannot contain as they are.
const RESERVED: &AsciiSet = &CONTROLS.add(b'%').add(b'&').add(b' ').add(b'#');
/// Query parameters and their settings.
const S3_PARAMETERS: &[(&str, &str)] = &[
    ("endpoint", ENDPOINT),
    ("region", REGION),
    ("metadata-endpoint", METADATA_ENDPOINT),
    ("role-arn", ROLE_ARN),
    ("sts-endpoint", STS_ENDPOINT),
    ("container-endpoint", CONTAINER_ENDPOINT),
    ("token-file", TOKEN_FILE),
];
const REST_PARAMETERS: &[(&str, &str)] = &[
    ("warehouse", WAREHOUSE),
    ("prefix", PREFIX),
    ("sigv4", SIGV4_SERVICE),
    ("oauth2-server-uri", OAUTH2_URI),
    ("scope", OAUTH2_SCOPE),
    ("location", LOCATION),
    ("headers", HEADERS),
    ("vended-credentials", VENDED),
];

/// A parsed `iceberg:` URL. It contains no secrets.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct TargetUrl {
    /// The sink's settings for this target.
    pub settings: BTreeMap<String, String>,
    /// The folders that the server must allow.
    pub folders: Vec<PathBuf>,
    /// The URLs that the server must allow.
    pub urls: Vec<String>,
}

/// A secret setting that the command line takes from its environment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct EnvironmentSetting {
    /// The name of the sink's setting.
    pub key: &'static str,
    /// The name of the environment variable.
    pub variable: &'static str,
}

impl TargetUrl {
    /// Parses the URL of a folder, a bucket or a REST catalog. A folder's path becomes absolute.
    ///
    /// # Errors
    /// The message describes the expected form, and never quotes the URL.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let rest = text.strip_prefix("iceberg:").filter(|rest| !rest.is_empty()).ok_or(FORMS)?;
        let (address, query) = rest.split_once('?').unwrap_or((rest, ""));
        let mut target = Self::default();
        match address.split_once("://") {
            // `iceberg://lake` would name a folder in the root directory.
            None if rest.starts_with("//") && !rest.starts_with("///") => {
                return Err(FORMS.to_owned());
            }
            None | Some(("file", _)) => {
                let folder = absolute(rest.trim_start_matches("file://"))?;
                target.set_warehouse(folder.to_str().ok_or("the folder's path must be UTF-8")?)?;
            }
            Some(("s3" | "s3a", _)) => {
                target.set_warehouse(address.trim_end_matches('/'))?;
                target.read_query(query, S3_PARAMETERS)?;
            }
            Some(("http" | "https", _)) => {
                let uri = base_url(address).map_err(|why| format!("the catalog's URL {why}"))?;
                target.settings.insert(CATALOG_URI.to_owned(), uri.clone());
                target.urls.push(uri);
                target.read_query(query, &[REST_PARAMETERS, S3_PARAMETERS].concat())?;
            }
            Some(_) => return Err(FORMS.to_owned()),
        }

        if let Some(Ok(Location::Local(folder))) = target.get(WAREHOUSE).map(Location::parse) {
            target.folders = vec![folder.to_owned()];
        } else if target.get(ENDPOINT).is_none() {
            target.urls.push(amazon_endpoint(target.get(REGION).unwrap_or(DEFAULT_REGION)));
        }
        if target.get(ROLE_ARN).is_some() && target.get(STS_ENDPOINT).is_none() {
            target.urls.push(highwater_net::aws::token_service(
                target.get(REGION).unwrap_or(DEFAULT_REGION),
            ));
        }
        Ok(target)
    }

    /// Returns the folders of the tables and of the token file.
    pub(crate) fn all_folders(&self) -> impl Iterator<Item = PathBuf> {
        let token = self.get(TOKEN_FILE).and_then(|file| Path::new(file).parent());
        self.folders.iter().cloned().chain(token.map(Path::to_owned))
    }

    /// Returns the URL that represents a sink's settings, and the settings that it covers.
    pub(crate) fn of_settings(
        settings: &BTreeMap<String, String>,
    ) -> Option<(String, Vec<&'static str>)> {
        let (location_key, parameters) = match settings.get(CATALOG_URI) {
            Some(_) => (CATALOG_URI, [REST_PARAMETERS, S3_PARAMETERS].concat()),
            None => (WAREHOUSE, S3_PARAMETERS.to_vec()),
        };
        let mut url = format!("iceberg:{}", settings.get(location_key)?);
        let mut keys = vec![location_key];
        for (name, key) in parameters {
            let Some(value) = settings.get(key) else { continue };
            let separator = if keys.len() == 1 { '?' } else { '&' };
            url += &format!("{separator}{name}={}", utf8_percent_encode(value, RESERVED));
            keys.push(key);
        }

        // The URL must parse back to the same settings, and must not contain a reference to a secret.
        let parsed = Self::parse(&url).ok()?.settings;
        let is_exact = parsed.len() == keys.len()
            && parsed.iter().all(|(key, value)| settings.get(key) == Some(value));
        (is_exact && !url.contains("${")).then_some((url, keys))
    }

    /// Returns the folder that readers open, or `None` if a REST catalog chooses it.
    pub(crate) fn table_location(&self, namespace: &str, table: &str) -> Option<String> {
        let warehouse = self.get(WAREHOUSE).filter(|_| self.get(CATALOG_URI).is_none())?;
        Some(TableName::new(namespace, table).folder(warehouse))
    }

    /// Returns the name that a namespace or a table has in the target.
    pub(crate) fn stored_name(name: &str) -> String {
        escape(name)
    }

    /// Allows `paths` and the servers that this URL names, for a command that runs without a server.
    pub(crate) fn allowed(&self, paths: AllowedPaths) -> Allowed {
        let urls = self.urls.iter().flat_map(|url| reqwest::Url::parse(url));
        let origins: Vec<_> = urls.map(|url| url.origin()).collect();
        Allowed::new(paths, move |url| {
            let is_named = origins.contains(&url.origin());
            if is_named { Ok(()) } else { Err("is not named in the target's URL".to_owned()) }
        })
    }

    /// Returns the secrets that apply to this target.
    pub(crate) fn environment(&self) -> Vec<EnvironmentSetting> {
        let mut settings = Vec::new();
        let mut add = |key, variable| settings.push(EnvironmentSetting { key, variable });
        if !self.urls.is_empty() && ROLE_KEYS.iter().all(|key| self.get(key).is_none()) {
            add(KEY_ID, "AWS_ACCESS_KEY_ID");
            add(SECRET_KEY, "AWS_SECRET_ACCESS_KEY");
            add(SESSION_TOKEN, "AWS_SESSION_TOKEN");
        }
        if self.get(CATALOG_URI).is_some() && self.get(SIGV4_SERVICE).is_none() {
            add(TOKEN, "ICEBERG_TOKEN");
            add(CREDENTIAL, "ICEBERG_CREDENTIAL");
        }
        settings
    }

    fn get(&self, key: &str) -> Option<&str> {
        self.settings.get(key).map(String::as_str)
    }

    fn set_warehouse(&mut self, location: &str) -> Result<(), String> {
        warehouse_location(location).map_err(|why| format!("the Iceberg target {why}"))?;
        self.settings.insert(WAREHOUSE.to_owned(), location.to_owned());
        Ok(())
    }

    fn read_query(&mut self, query: &str, parameters: &[(&str, &str)]) -> Result<(), String> {
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let Some(&(_, key)) = parameters.iter().find(|(known, _)| *known == name) else {
                let names: Vec<_> = parameters.iter().map(|(name, _)| *name).collect();
                return Err(format!(
                    "this Iceberg target accepts only the parameters {}; secrets come from the environment",
                    names.join(", ")
                ));
            };

            let value = percent_decode_str(value).decode_utf8_lossy().into_owned();
            if [ENDPOINT, METADATA_ENDPOINT, OAUTH2_URI, STS_ENDPOINT, CONTAINER_ENDPOINT]
                .contains(&key)
            {
                self.urls
                    .push(base_url(&value).map_err(|why| format!("the parameter {name} {why}"))?);
            }

            if value.is_empty() || self.settings.insert(key.to_owned(), value).is_some() {
                return Err(format!("the parameter {name} needs exactly one value"));
            }
        }
        Ok(())
    }
}

/// Returns an absolute path without `..`, because the path is stored in every table.
fn absolute(path: &str) -> Result<PathBuf, String> {
    let path = std::path::absolute(expand_home(path))
        .map_err(|error| format!("the folder cannot be used: {error}"))?;
    let mut folder = PathBuf::new();
    for component in path.components() {
        if component == Component::ParentDir {
            // Resolve links first, so that `..` leads to the real parent.
            folder = folder.canonicalize().unwrap_or(folder);
            folder.pop();
        } else {
            folder.push(component);
        }
    }
    Ok(folder)
}
