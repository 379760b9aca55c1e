//! The validated connection settings that the source and the sink share.

use std::time::Duration;

use highwater_connector::{Config, Problem};
use reqwest::Url;

use crate::backoff::Retries;
use crate::keys::{self, ensure};
use crate::login::Login;
use crate::tls;

pub(crate) struct Connection {
    pub(crate) url: Url,
    pub(crate) login: Login,
    pub(crate) timeout: Duration,
    pub(crate) permits: usize,
    pub(crate) is_adaptive: bool,
    pub(crate) retries: Retries,
}

impl Connection {
    pub(crate) fn read(config: &Config) -> Result<Self, Problem> {
        let instance = instance_url(config)?;
        tls::check_types(config)?;
        url(config, keys::PROXY_URL)?;
        let token_url = url(config, keys::TOKEN_URL)?.map(String::from);
        let token_url = token_url.unwrap_or_else(|| below(&instance, "/oauth_token.do"));
        Ok(Self {
            url: instance,
            login: Login::read(config, token_url)?,
            timeout: config.millis(keys::REQUEST_TIMEOUT),
            permits: keys::count(config, keys::PERMITS),
            is_adaptive: config.flag(keys::ADAPTIVE),
            retries: Retries::read(config)?,
        })
    }
}

pub(crate) fn instance_url(config: &Config) -> Result<Url, Problem> {
    let instance = url(config, keys::URL)?.ok_or_else(|| Problem::new(keys::URL, "is empty"))?;
    ensure(!instance.path().contains("/api/now"), keys::URL, "must end before /api/now")?;
    Ok(instance)
}

/// Returns the name that identifies a ServiceNow instance in offsets and records. The name is the
/// URL's host, followed by its port and path if it has them.
pub(crate) fn instance_name(url: &Url) -> String {
    [url.authority(), url.path().trim_end_matches('/')].concat()
}

/// Appends a path and query to the instance's URL, keeping that URL's own path.
pub(crate) fn below(url: &Url, target: &str) -> String {
    format!("{}{target}", url.as_str().trim_end_matches('/'))
}

fn url(config: &Config, key: &str) -> Result<Option<Url>, Problem> {
    let Some(text) = config.given(key) else { return Ok(None) };
    let url = Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    let url =
        url.ok_or_else(|| Problem::new(key, "must be a URL that begins with https:// or http://"))?;
    // No path is appended to the token URL.
    let is_query_allowed = url.query().is_none() || key == keys::TOKEN_URL;
    ensure(is_query_allowed && url.fragment().is_none(), key, "must not contain ? or #")?;
    ensure(
        !url.authority().contains('@'),
        key,
        "must not contain credentials, because the URL is displayed",
    )?;
    Ok(Some(url))
}
