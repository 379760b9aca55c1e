//! The webhook's settings that apply to documents. No I/O.
//!
//! They are translated into the settings of an ordinary webhook that sends one row per request, and are
//! validated as those. Documents also require a signing secret, and a URL of their own for each key.

use std::collections::BTreeMap;

use highwater_connector::{
    Config, ConfigKey, Importance, KeyType, Problem, SinkConnector as _, name_parts,
};
use highwater_event_sink::hashed_id;

use super::UrlCheck;
use crate::allowed_urls::http_url;
use crate::settings::{
    BODY, DELETE_METHOD, DELETE_PATH, DELETE_URL, KEYS, MAX_REJECTIONS, PATH, RETRIED, SECRETS,
    Settings, URL,
};
use crate::{AllowedUrls, HttpSink};

const METHOD: &str = "http.method";

/// The definitions of the settings. A webhook's other settings concern single changes, batches or
/// dead letters, which documents do not have.
pub const DOCUMENT_KEYS: &[ConfigKey] = &[
    ConfigKey::new(
        PATH,
        KeyType::String,
        Some("/{table}/{key}"),
        Importance::High,
        "Path that is appended to the URL for each document. It must have the whole key.",
    ),
    ConfigKey::new(
        METHOD,
        KeyType::Choice(&["PUT", "POST"]),
        Some("PUT"),
        Importance::Medium,
        "HTTP method of the requests, each of which replaces a whole document.",
    ),
    webhook_key(DELETE_METHOD),
    webhook_key(DELETE_URL),
    webhook_key(DELETE_PATH),
    webhook_key(SECRETS),
    webhook_key("http.headers.<name>"),
    webhook_key("http.max.concurrent.requests"),
    webhook_key("http.request.timeout.ms"),
    webhook_key("http.retry.initial.backoff.ms"),
    webhook_key("http.retry.max.backoff.ms"),
    webhook_key(RETRIED),
    webhook_key("http.reject.statuses"),
    webhook_key(MAX_REJECTIONS),
];

/// Copies a definition from the ordinary webhook's. An unknown name runs past the end of `KEYS`,
/// which is a compile error.
const fn webhook_key(name: &str) -> ConfigKey {
    let mut at = 0;
    while !KEYS[at].name.eq_ignore_ascii_case(name) {
        at += 1;
    }
    let key = &KEYS[at];
    ConfigKey::new(key.name, key.key_type, key.default, key.importance, key.documentation)
}

/// The settings of a webhook of documents. They are validated only when they are used, because a plan
/// does not know their secrets. It does not implement `Debug`, because it contains those.
#[derive(Clone)]
pub struct DocumentSettings {
    values: BTreeMap<String, String>,
    /// The receiver's URL without its login.
    address: String,
}

impl DocumentSettings {
    /// Takes [`DOCUMENT_KEYS`] and `store.tls.*` from a configuration. `url` is `address` with its login.
    pub fn new(config: &Config, address: String, url: String) -> Self {
        let mut values = BTreeMap::new();
        for key in config.keys() {
            if key.starts_with("http.") || key.starts_with("store.tls.") {
                values.insert(key.replacen("store.tls.", "http.tls.", 1), config.text(key).into());
            }
        }

        values.insert(URL.to_owned(), url);
        values.insert(BODY.to_owned(), "row".to_owned());
        // Proxies answer 404 during a deployment, so that status is retried for ten minutes.
        values.insert("http.retry.not.found.ms".to_owned(), "600000".to_owned());
        Self { values, address }
    }

    /// Returns the first invalid setting.
    pub fn problem(&self, check_url: &UrlCheck) -> Option<Problem> {
        self.read(check_url).err()
    }

    /// Returns a table's path, with the placeholders of its key.
    pub fn table_path(&self, table: &str) -> String {
        let mut parts = name_parts(table);
        let path = self.text(PATH).replace("{table}", &parts.pop().unwrap_or_default());
        format!("/{}", path.replace("{schema}", &parts.pop().unwrap_or_default()).trim_matches('/'))
    }

    /// Checks that distinct keys with these columns have distinct URLs.
    ///
    /// # Errors
    /// The reason, if a path lacks a column.
    pub fn check_key(&self, columns: &[&str]) -> Result<(), String> {
        for setting in [PATH, self.delete_path_setting()] {
            let path = self.text(setting);
            let has_each_column = columns.iter().all(|column| {
                path.split('/').any(|segment| segment == format!("{{key.{column}}}"))
            });
            if !path.contains("{key}") && !has_each_column {
                return Err(format!(
                    "{setting} must have {{key}}, or a segment {{key.COLUMN}} for each of {}",
                    columns.join(", ")
                ));
            }
        }
        Ok(())
    }

    /// Returns a text that changes whenever the documents get other URLs.
    pub fn place_id(&self) -> String {
        hashed_id("place", [self.address.as_bytes(), self.text(PATH).as_bytes()])
    }

    fn text(&self, key: &str) -> &str {
        self.values.get(key).map_or("", |value| value.trim())
    }

    fn delete_path_setting(&self) -> &'static str {
        if self.text(DELETE_PATH).is_empty() { PATH } else { DELETE_PATH }
    }

    pub(super) fn read(&self, check_url: &UrlCheck) -> Result<Settings, Problem> {
        // `Settings` needs a list of allowed URLs, but only `check_url` knows the server's. The list
        // therefore has the origins that pass it. The sender also checks the URL of each request.
        let mut origins = Vec::new();
        for key in [URL, DELETE_URL].into_iter().filter(|key| !self.text(key).is_empty()) {
            let url = http_url(self.text(key)).map_err(|why| Problem::new(key, why))?;
            check_url(url.as_str()).map_err(|why| Problem::new(key, why))?;
            origins.push(url.origin().ascii_serialization());
        }
        let allowed = AllowedUrls::parse(origins.iter().map(String::as_str))?;

        let sink = HttpSink::new(AllowedUrls::default());
        let config = sink.config().parse(&self.values, &[]).map_err(|problems| {
            problems.into_iter().next().unwrap_or_else(|| Problem::new(URL, "is invalid"))
        })?;
        let settings = Settings::read(&config, &allowed)?;
        self.check_requests()?;
        Ok(settings)
    }

    /// Requires paths with which a delete addresses the document that a write created.
    fn check_requests(&self) -> Result<(), Problem> {
        let delete_setting = self.delete_path_setting();
        for setting in [PATH, delete_setting] {
            // The prefix matches both `{key}` and `{key.COLUMN}`.
            if !self.text(setting).contains("{key") {
                return Err(Problem::new(setting, "must have {key}, which identifies a document"));
            }
        }
        for placeholder in ["{table}", "{schema}"] {
            if self.text(PATH).contains(placeholder)
                && !self.text(delete_setting).contains(placeholder)
            {
                return Err(Problem::new(
                    DELETE_PATH,
                    format!("needs {placeholder}, as {PATH} has"),
                ));
            }
        }
        Ok(())
    }
}
