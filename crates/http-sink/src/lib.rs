//! A sink that posts records to an HTTP endpoint: at least once, in order per key, with an
//! idempotency key and a [Standard Webhooks](https://www.standardwebhooks.com) signature.
//!
//! `message` turns a record into JSON, `queue` decides which messages may be sent, and `response`
//! decides what a status means. `client` sends one request, and `engine` retries and splits batches.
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
mod engine;
mod error;
mod message;
mod queue;
mod response;
mod settings;
mod signature;
mod task;

use highwater_connector::{Config, ConfigDef, ConnectorError, Problem, SinkConnector, SinkTask};

pub use allowed_urls::{ALLOWED_URLS, AllowedUrls};
use settings::Settings;

/// The HTTP sink plugin.
pub struct HttpSink {
    allowed: AllowedUrls,
    definition: ConfigDef,
}

impl HttpSink {
    /// Creates a sink that posts only to the allowed URLs.
    pub fn new(allowed: AllowedUrls) -> Self {
        Self { allowed, definition: ConfigDef::new(settings::KEYS.to_vec()) }
    }
}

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

    fn task(&self, config: &Config) -> Result<Box<dyn SinkTask>, ConnectorError> {
        let settings = Settings::read(config, &self.allowed).map_err(error::invalid)?;
        Ok(Box::new(task::HttpTask::new(settings)?))
    }
}
