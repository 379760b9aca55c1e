//! A sink that posts records to an HTTP endpoint: at least once, in order per key, with an
//! idempotency key and a [Standard Webhooks](https://www.standardwebhooks.com) signature.
//!
//! `encode` applies rules and masks, `message` turns a record into JSON, and `path` gives its URL.
//! `deletes` has the URL for deleted rows.
//! `queue` decides which messages may be sent, `response` what a status means, and `retry` whether a
//! failure counts. `client` sends one request, and `engine` retries and splits batches. `manual`
//! sends replays, samples and the test request. `outage` decides what counts as progress while requests fail.
//! `documents` lends the engine to the crate that builds documents.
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
mod encode;
mod engine;
mod error;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod manual;
mod message;
mod outage;
mod path;
mod queue;
mod response;
mod retry;
mod rotation;
mod settings;
mod signature;
mod task;

use async_trait::async_trait;
use highwater_cdc::rules::{events, shape};
use highwater_connector::{
    Attempt, AttemptContent, Config, ConfigDef, ConnectorError, Problem, Replay, RuleSettings,
    SampleRow, SinkConnector, SinkTask, WorkerOptions,
};

pub use allowed_urls::{ALLOWED_URLS, AllowedUrls};
pub use deletes::{COLLECTION_REMEDY, deletes_collection};
pub use documents::{DOCUMENT_KEYS, DocumentSender, DocumentSettings, DocumentWrite, UrlCheck};
use manual::ManualSender;
use settings::{MASKS, Mode, RULES, Settings, json_list};

/// The webhook plugin.
pub struct HttpSink {
    allowed: AllowedUrls,
    definition: ConfigDef,
}

impl HttpSink {
    /// Creates a sink that posts only to the allowed URLs.
    pub fn new(allowed: AllowedUrls) -> Self {
        Self {
            allowed,
            definition: ConfigDef::new(
                [
                    settings::KEYS,
                    shape::KEYS,
                    events::WHEN_KEYS,
                    events::MESSAGE_KEY_KEYS,
                    events::outbox::KEYS,
                ]
                .concat(),
            ),
        }
    }

    fn settings(&self, config: &Config) -> Result<Settings, ConnectorError> {
        Settings::read(config, &self.allowed).map_err(error::invalid)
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

    fn replay(&self, config: &Config) -> Replay {
        let settings = self.settings(config);
        if let Ok(settings) = &settings
            && settings.mode == Some(Mode::Copy)
        {
            // An old change must not overwrite a newer row. Single rows come without snapshot marks.
            return Replay::Reread { removes_rows: !settings.is_per_row() };
        }
        match settings.and_then(ManualSender::new) {
            Ok(sender) => Replay::Resend(Box::new(sender)),
            Err(_) => Replay::Unsupported("its configuration is invalid"),
        }
    }

    async fn send_test(&self, config: &Config) -> Result<Option<Attempt>, ConnectorError> {
        Ok(Some(ManualSender::new(self.settings(config)?)?.send_test().await))
    }

    async fn send_sample(
        &self,
        config: &Config,
        sample: &SampleRow,
    ) -> Result<Option<(Attempt, AttemptContent)>, ConnectorError> {
        manual::send_sample(self.settings(config)?, sample).await.map(Some)
    }

    fn task(&self, config: &Config) -> Result<Box<dyn SinkTask>, ConnectorError> {
        Ok(Box::new(task::HttpTask::new(self.settings(config)?)?))
    }
}
