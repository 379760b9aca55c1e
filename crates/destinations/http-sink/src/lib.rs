//! A sink that posts records to an HTTP endpoint: at least once, in order per key, with an
//! idempotency key and a [Standard Webhooks](https://www.standardwebhooks.com) signature.
//!
//! `highwater-event-sink` encodes, queues and retries the messages, and this crate is its transport.
//! `routes` chooses each request's URL, method and headers, with the templates of `path` and the URL for
//! `deletes`. `client` sends one request with a `signature`, and `response` decides what its status means.
//! `documents` builds the requests of a webhook that receives whole documents.
//!
//! The sink posts only to the URLs that the server's operator allows:
//!
//! ```
//! use highwater_connector::SinkConnector as _;
//! use highwater_http_sink::{AllowedUrls, HttpSink};
//!
//! let sink = HttpSink::new(AllowedUrls::parse(["https://app.example/hooks"])?);
//! let problems = |url: &str| {
//!     let values = [("http.url".to_owned(), url.to_owned())].into();
//!     sink.config().parse(&values, &[]).map(|config| sink.problems(&config))
//! };
//! assert!(problems("https://app.example/admin").is_ok_and(|found| found[0].key == "http.url"));
//! # Ok::<(), highwater_connector::Problem>(())
//! ```

mod allowed_urls;
mod client;
mod deletes;
mod documents;
mod error;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod path;
mod response;
mod rotation;
mod routes;
mod settings;
mod signature;

use async_trait::async_trait;
use highwater_connector::{
    Attempt, AttemptContent, Config, ConfigDef, ConnectorError, Problem, Replay, RuleSettings,
    SampleRow, SinkConnector, SinkTask, WorkerOptions,
};
use highwater_event_sink::{
    EventSettings, EventTask, ManualSender, Mode, invalid_setting, send_sample, send_test,
};

pub use allowed_urls::{ALLOWED_URLS, AllowedUrls};
use client::Client;
pub use deletes::{COLLECTION_REMEDY, deletes_collection};
pub use documents::{DOCUMENT_KEYS, DocumentSender, DocumentSettings, DocumentWrite, UrlCheck};
pub use highwater_event_sink::PageRefusal;
use settings::{MASKS, RULES, Settings, json_list};

/// The webhook plugin.
pub struct HttpSink {
    allowed: AllowedUrls,
    definition: ConfigDef,
}

impl HttpSink {
    /// Creates a sink that posts only to the allowed URLs.
    pub fn new(allowed: AllowedUrls) -> Self {
        let keys = [settings::KEYS, &EventSettings::keys()].concat();
        Self { allowed, definition: ConfigDef::new(keys) }
    }

    fn settings(&self, config: &Config) -> Result<Settings, ConnectorError> {
        Settings::read(config, &self.allowed).map_err(invalid_setting)
    }
}

#[async_trait]
impl SinkConnector for HttpSink {
    fn classes(&self) -> &'static [&'static str] {
        &["io.highwater.http.HttpSinkConnector", "HttpSinkConnector", "HttpSink", "http-sink"]
    }

    fn version(&self) -> &'static str {
        env!("CARGO_PKG_VERSION")
    }

    fn config(&self) -> &ConfigDef {
        &self.definition
    }

    fn keeps_nulls(&self) -> bool {
        true
    }

    fn problems(&self, config: &Config) -> Vec<Problem> {
        Settings::read(config, &self.allowed).err().into_iter().collect()
    }

    fn conflicts(&self, config: &Config, worker: WorkerOptions) -> Vec<Problem> {
        self.settings(config).map(|settings| settings.conflicts(worker)).unwrap_or_default()
    }

    fn rules(&self, config: &Config) -> Option<RuleSettings> {
        config.given(RULES).or(config.given(MASKS))?;
        Some(RuleSettings {
            rules: json_list(config, RULES).ok()?,
            masks: json_list(config, MASKS).ok()?,
        })
    }

    fn is_refillable(&self, _config: &Config) -> bool {
        // A receiver may act on each change, also if it keeps a copy.
        false
    }

    fn replay(&self, config: &Config) -> Replay {
        let settings = self.settings(config);
        if let Ok(settings) = &settings
            && settings.events.mode == Some(Mode::Copy)
        {
            // An old change must not overwrite a newer row. Single rows come without snapshot marks.
            return Replay::Reread { removes_rows: !settings.routes.is_per_row() };
        }
        match settings.and_then(|it| ManualSender::new(it.events.clone(), Client::new(it)?)) {
            Ok(sender) => Replay::Resend(Box::new(sender)),
            Err(_) => Replay::Unsupported("its configuration is invalid"),
        }
    }

    async fn send_test(&self, config: &Config) -> Result<Option<Attempt>, ConnectorError> {
        let settings = self.settings(config)?;
        Ok(Some(send_test(settings.events.format, &*Client::new(settings)?).await))
    }

    async fn send_sample(
        &self,
        config: &Config,
        sample: &SampleRow,
    ) -> Result<Option<(Attempt, AttemptContent)>, ConnectorError> {
        let settings = self.settings(config)?;
        send_sample(settings.events.clone(), Client::new(settings)?, sample).await.map(Some)
    }

    fn task(&self, config: &Config) -> Result<Box<dyn SinkTask>, ConnectorError> {
        let settings = self.settings(config)?;
        Ok(Box::new(EventTask::new(settings.events.clone(), Client::new(settings)?)?))
    }
}
