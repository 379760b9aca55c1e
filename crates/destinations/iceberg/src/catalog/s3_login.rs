//! Reads the settings of S3 and of its credentials.

use std::path::Path;

use highwater_connector::{Config, Problem};
use highwater_net::aws::{Credentials, SettingNames};

use super::target::{
    Allowed, CONTAINER_ENDPOINT, DEFAULT_REGION, ENDPOINT, KEY_ID, METADATA_ENDPOINT, REGION,
    ROLE_ARN, SECRET_KEY, SESSION_TOKEN, STS_ENDPOINT, TOKEN_FILE, check_allowed, identifier, url,
};
use crate::storage::{S3Settings, amazon_endpoint};

const NAMES: SettingNames = SettingNames {
    key_id: KEY_ID,
    secret_key: SECRET_KEY,
    session_token: SESSION_TOKEN,
    metadata_endpoint: METADATA_ENDPOINT,
    role_arn: ROLE_ARN,
    sts_endpoint: STS_ENDPOINT,
    container_endpoint: CONTAINER_ENDPOINT,
    token_file: TOKEN_FILE,
};

pub(super) fn s3_settings(config: &Config, allowed: &Allowed) -> Result<S3Settings, Problem> {
    let region = identifier(config, REGION)?.unwrap_or_else(|| DEFAULT_REGION.to_owned());
    let endpoint = url(config, ENDPOINT)?.unwrap_or_else(|| amazon_endpoint(&region));
    let credentials = Credentials::read(&NAMES, &region, |key| config.given(key))
        .map_err(|invalid| Problem::new(invalid.key, invalid.message))?;
    if let Some(credentials) = &credentials {
        check_allow_lists(credentials, allowed)?;
    }
    Ok(S3Settings { endpoint, region, credentials })
}

fn check_allow_lists(credentials: &Credentials, allowed: &Allowed) -> Result<(), Problem> {
    if let Some((key, url)) = credentials.endpoint(&NAMES) {
        check_allowed(key, url, allowed)?;
    }
    if let Some(path) = credentials.token_file() {
        let resolved = allowed.paths.resolve(Path::new(path));
        resolved.map_err(|why| Problem::new(TOKEN_FILE, format!("cannot be used: {why}")))?;
    }
    Ok(())
}
