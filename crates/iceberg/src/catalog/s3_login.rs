//! Reads the settings of S3 and of its credentials.

use std::path::Path;

use highwater_connector::{Config, Problem};

use super::target::{
    Allowed, CONTAINER_ENDPOINT, DEFAULT_REGION, ENDPOINT, KEY_ID, METADATA_ENDPOINT, REGION,
    ROLE_ARN, ROLE_KEYS, SECRET_KEY, SESSION_TOKEN, STS_ENDPOINT, TOKEN_FILE, allowed_url,
    check_allowed, identifier, reject, secret, url,
};
use crate::storage::{Credentials, S3Settings, amazon_endpoint};

pub(super) fn amazon_token_service(region: &str) -> String {
    format!("https://sts.{region}.amazonaws.com")
}

pub(super) fn s3_settings(config: &Config, allowed: &Allowed) -> Result<S3Settings, Problem> {
    let region = identifier(config, REGION)?.unwrap_or_else(|| DEFAULT_REGION.to_owned());
    let endpoint = url(config, ENDPOINT)?.unwrap_or_else(|| amazon_endpoint(&region));
    let mut logins =
        [KEY_ID].into_iter().chain(ROLE_KEYS).filter(|key| config.given(key).is_some());
    if let (Some(first), Some(second)) = (logins.next(), logins.next()) {
        return Err(Problem::new(second, format!("cannot be combined with {first}")));
    }
    let credentials = credentials(config, &region, allowed)?;
    Ok(S3Settings { endpoint, region, credentials })
}

/// Reads the one configured source of credentials: a web identity, a container's agent, keys or instance metadata.
fn credentials(
    config: &Config,
    region: &str,
    allowed: &Allowed,
) -> Result<Option<Credentials>, Problem> {
    let missing = |key, other| Problem::new(key, format!("is required with {other}"));
    if config.given(KEY_ID).is_none() {
        reject(config, &[SECRET_KEY, SESSION_TOKEN], &format!("has no effect without {KEY_ID}"))?;
    }

    if let Some(role) = secret(config, ROLE_ARN)? {
        let url = url(config, STS_ENDPOINT)?.unwrap_or_else(|| amazon_token_service(region));
        check_allowed(STS_ENDPOINT, &url, allowed)?;
        let token_file =
            token_file(config, allowed)?.ok_or_else(|| missing(TOKEN_FILE, ROLE_ARN))?;
        return Ok(Some(Credentials::WebIdentity { url, role, token_file }));
    }

    reject(config, &[STS_ENDPOINT], &format!("has no effect without {ROLE_ARN}"))?;
    if let Some(url) = allowed_url(config, CONTAINER_ENDPOINT, allowed)? {
        return Ok(Some(Credentials::Container { url, token_file: token_file(config, allowed)? }));
    }

    reject(
        config,
        &[TOKEN_FILE],
        &format!("has no effect without {ROLE_ARN} or {CONTAINER_ENDPOINT}"),
    )?;
    let Some(key_id) = secret(config, KEY_ID)? else {
        return Ok(allowed_url(config, METADATA_ENDPOINT, allowed)?.map(Credentials::Instance));
    };
    let secret_key = secret(config, SECRET_KEY)?.ok_or_else(|| missing(SECRET_KEY, KEY_ID))?;
    Ok(Some(Credentials::Keys { key_id, secret_key, token: secret(config, SESSION_TOKEN)? }))
}

/// Returns the path as it was given, because Kubernetes rotates a token by replacing a link.
fn token_file(config: &Config, allowed: &Allowed) -> Result<Option<String>, Problem> {
    let Some(path) = config.given(TOKEN_FILE) else { return Ok(None) };
    if !path.starts_with('/') {
        return Err(Problem::new(TOKEN_FILE, "must be an absolute path"));
    }
    let resolved = allowed.paths.resolve(Path::new(path));
    resolved.map_err(|why| Problem::new(TOKEN_FILE, format!("cannot be used: {why}")))?;
    Ok(Some(path.to_owned()))
}
