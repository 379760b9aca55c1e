//! The webhook's settings that apply to documents. No I/O.

use std::collections::BTreeMap;

use highwater_connector::{
    Config, ConfigKey, Importance, KeyType, Problem, SinkConnector as _, name_parts,
};

use super::UrlCheck;
use crate::allowed_urls::http_url;
use crate::message::hashed_id;
use crate::settings::{
    BODY, DELETE_METHOD, DELETE_PATH, DELETE_URL, KEYS, MAX_REJECTIONS, PATH, RETRIED, SECRETS,
    Settings, URL,
};
use crate::{AllowedUrls, HttpSink};

const METHOD: &str = "http.method";

/// The definitions of the settings. The others need single changes, batches or dead letters.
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
    shared(DELETE_METHOD),
    shared(DELETE_URL),
    shared(DELETE_PATH),
    shared(SECRETS),
    shared("http.headers.<name>"),
    shared("http.max.concurrent.requests"),
    shared("http.request.timeout.ms"),
    shared("http.retry.initial.backoff.ms"),
    shared("http.retry.max.backoff.ms"),
    shared(RETRIED),
    shared("http.reject.statuses"),
    shared(MAX_REJECTIONS),
];

/// Returns the definition that every webhook has. An unknown name does not compile.
const fn shared(name: &str) -> ConfigKey {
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
        // Proxies answer 404 during a deployment.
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
        // The server's own list is known only through `check_url`, which also sees each request.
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

    fn check_requests(&self) -> Result<(), Problem> {
        if self.text(SECRETS).is_empty() {
            return Err(Problem::new(SECRETS, "is required; a pipeline file has it as secret"));
        }

        let delete_setting = self.delete_path_setting();
        for setting in [PATH, delete_setting] {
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
