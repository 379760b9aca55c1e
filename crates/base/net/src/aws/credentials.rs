//! The sources of credentials that an operator can configure.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::http::base_url;

/// The source of AWS credentials.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Credentials(pub(super) Source);

#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) enum Source {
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

/// The names that one component gives to the settings of its credentials.
#[derive(Clone, Copy, Debug)]
pub struct SettingNames {
    /// The access key ID.
    pub key_id: &'static str,
    /// The secret access key.
    pub secret_key: &'static str,
    /// The session token of temporary keys.
    pub session_token: &'static str,
    /// The URL of the instance metadata service.
    pub metadata_endpoint: &'static str,
    /// The role that is assumed with a web identity.
    pub role_arn: &'static str,
    /// The URL of the token service that grants that role.
    pub sts_endpoint: &'static str,
    /// The URL of a container's agent.
    pub container_endpoint: &'static str,
    /// The file with the web identity, or with the token for the container's agent.
    pub token_file: &'static str,
}

/// A mistake in a setting. The message never quotes a value.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{key} {message}")]
pub struct InvalidSetting {
    /// The setting's name.
    pub key: &'static str,
    /// The rest of a sentence that begins with the name.
    pub message: String,
}

/// Returns the URL of Amazon's token service in a region.
pub fn token_service(region: &str) -> String {
    format!("https://sts.{region}.amazonaws.com")
}

impl Credentials {
    /// Reads the one configured source, if any. `given` returns a setting unless it is empty.
    ///
    /// # Errors
    /// If a setting is invalid, missing or without effect.
    pub fn read<'a>(
        names: &SettingNames,
        region: &str,
        given: impl Fn(&str) -> Option<&'a str>,
    ) -> Result<Option<Self>, InvalidSetting> {
        Ok(read_source(names, region, &Values(&given))?.map(Self))
    }

    /// Returns the URL from which the credentials are fetched, after the name of its setting.
    pub fn endpoint(&self, names: &SettingNames) -> Option<(&'static str, &str)> {
        match &self.0 {
            Source::Keys { .. } => None,
            Source::Instance(url) => Some((names.metadata_endpoint, url.as_str())),
            Source::WebIdentity { url, .. } => Some((names.sts_endpoint, url.as_str())),
            Source::Container { url, .. } => Some((names.container_endpoint, url.as_str())),
        }
    }

    /// Returns the path of the token as it was given, because Kubernetes rotates a token by
    /// replacing a link.
    pub fn token_file(&self) -> Option<&str> {
        match &self.0 {
            Source::Keys { .. } | Source::Instance(_) => None,
            Source::WebIdentity { token_file, .. } => Some(token_file.as_str()),
            Source::Container { token_file, .. } => token_file.as_deref(),
        }
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").finish_non_exhaustive()
    }
}

fn read_source(
    names: &SettingNames,
    region: &str,
    values: &Values<'_, '_>,
) -> Result<Option<Source>, InvalidSetting> {
    let &SettingNames { key_id, role_arn, container_endpoint, metadata_endpoint, .. } = names;
    let selectors = [key_id, metadata_endpoint, role_arn, container_endpoint];
    let mut selected = selectors.into_iter().filter(|key| values.get(key).is_some());
    if let (Some(first), Some(second)) = (selected.next(), selected.next()) {
        return Err(invalid(second, format!("cannot be combined with {first}")));
    }
    values.reject_without(names.secret_key, &[key_id])?;
    values.reject_without(names.session_token, &[key_id])?;
    values.reject_without(names.sts_endpoint, &[role_arn])?;
    values.reject_without(names.token_file, &[role_arn, container_endpoint])?;

    let token_file = values.get(names.token_file).map(str::to_owned);
    if token_file.as_ref().is_some_and(|path| !path.starts_with('/')) {
        return Err(invalid(names.token_file, "must be an absolute path"));
    }

    if let Some(role) = values.secret(role_arn)? {
        let url = values.url(names.sts_endpoint)?.unwrap_or_else(|| token_service(region));
        let token_file = token_file.ok_or_else(|| missing(names.token_file, role_arn))?;
        return Ok(Some(Source::WebIdentity { url, role, token_file }));
    }
    if let Some(url) = values.url(container_endpoint)? {
        return Ok(Some(Source::Container { url, token_file }));
    }
    let Some(id) = values.secret(key_id)? else {
        return Ok(values.url(metadata_endpoint)?.map(Source::Instance));
    };
    let secret_key = values.secret(names.secret_key)?;
    let secret_key = secret_key.ok_or_else(|| missing(names.secret_key, key_id))?;
    Ok(Some(Source::Keys { key_id: id, secret_key, token: values.secret(names.session_token)? }))
}

/// The values of a component's settings, by name.
struct Values<'f, 'a>(&'f dyn Fn(&str) -> Option<&'a str>);

impl Values<'_, '_> {
    fn get(&self, key: &str) -> Option<&str> {
        (self.0)(key)
    }

    /// Fails if `key` is set, but none of the settings that use it.
    fn reject_without(&self, key: &'static str, users: &[&str]) -> Result<(), InvalidSetting> {
        if self.get(key).is_some() && users.iter().all(|user| self.get(user).is_none()) {
            return Err(invalid(key, format!("has no effect without {}", users.join(" or "))));
        }
        Ok(())
    }

    /// Reads a secret. One from a file often ends with a line break.
    fn secret(&self, key: &'static str) -> Result<Option<String>, InvalidSetting> {
        let value = self.get(key).map(str::trim);
        if value.is_some_and(|value| value.contains(char::is_control)) {
            return Err(invalid(key, "must not contain line breaks or other control characters"));
        }
        Ok(value.map(str::to_owned))
    }

    fn url(&self, key: &'static str) -> Result<Option<String>, InvalidSetting> {
        self.get(key).map(base_url).transpose().map_err(|why| invalid(key, why))
    }
}

fn invalid(key: &'static str, message: impl Into<String>) -> InvalidSetting {
    InvalidSetting { key, message: message.into() }
}

fn missing(key: &'static str, other: &str) -> InvalidSetting {
    invalid(key, format!("is required with {other}"))
}
