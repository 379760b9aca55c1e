//! Builds the reports for the success topic and the error topic.

use std::sync::Arc;

use highwater_connector::text::show_row_data;
use highwater_connector::{Config, ErrorKind, LogRecord, Problem, Receipt};
use serde_json::{Value, json};

use super::keys;
use super::lanes::Job;
use super::outcome::{Rejection, Written};

/// Maximum size in bytes of the request body that a success or error report includes. A report that
/// is too large for its topic would stop the task.
const MAX_BODY_BYTES: usize = 256 << 10;

/// The prefix that OSO's ServiceNow connector puts before its `reporter.*` configuration keys.
const OSO_PREFIX: &str = "snow.sink.";

/// The header in which a success or error report gives the offset of the original record. The sink
/// also recognizes such reports by this header.
pub(super) const OFFSET_HEADER: &str = "snow.source.offset";

/// The Kafka headers of a success or error report. Each header name is paired with the JSON pointer
/// of the report member that supplies its value.
const HEADERS: [(&str, &str); 6] = [
    ("snow.source.topic", "/source/topic"),
    ("snow.source.partition", "/source/partition"),
    (OFFSET_HEADER, "/source/offset"),
    ("snow.table", "/table"),
    ("snow.operation", "/operation"),
    ("snow.classification", "/classification"),
];

#[derive(Debug)]
pub(super) struct Reporter {
    pub(super) success_topic: Option<Arc<str>>,
    pub(super) error_topic: Option<Arc<str>>,
    has_body: bool,
}

impl Reporter {
    pub(super) fn read(config: &Config) -> Result<Self, Problem> {
        let topic = |key| match both_spellings(config, key) {
            [Some(short), Some(long)] if short != long => {
                Err(Problem::new(key, format!("differs from {OSO_PREFIX}{key}; set only one")))
            }
            [short, long] => Ok(short.or(long).map(Arc::from)),
        };
        Ok(Self {
            success_topic: topic(keys::SUCCESS_TOPIC)?,
            error_topic: topic(keys::ERROR_TOPIC)?,
            has_body: both_spellings(config, keys::REQUEST_BODY).contains(&Some("true")),
        })
    }

    pub(super) fn success(&self, job: &Job, written: Written) -> Option<Receipt> {
        let topic = self.success_topic.clone()?;
        let mut report = self.report(job);
        report["status"] = written.status.into();
        report["request_id"] = written.request_id.into();
        if let Some(id) = written.id {
            report["sys_id"] = id.into();
        }
        Some(receipt(topic, &report))
    }

    pub(super) fn error(
        &self,
        job: &Job,
        rejection: &Rejection,
        retries: usize,
    ) -> Option<Receipt> {
        let topic = self.error_topic.clone()?;
        let mut report = self.report(job);
        report["classification"] = rejection.classification().into();
        report["retries"] = retries.into();
        report["exception"] = rejection.error().about(ErrorKind::Sink, "").code.into();
        report["message"] = show_row_data(&rejection.error().to_string()).into();
        if let Rejection::Refused(refusal) = rejection {
            report["status"] = refusal.status.into();
            report["request_id"] = refusal.request_id.clone().into();
            report["response_excerpt"] = refusal.excerpt.clone().into();
        }
        Some(receipt(topic, &report))
    }

    fn report(&self, job: &Job) -> Value {
        let write = job.write.as_ref().ok();
        let LogRecord { from, offset, .. } = &job.record.original;
        let mut report = json!({
            "operation": write.map(|write| write.operation.name()),
            "table": write.map(|write| &write.table),
            "sys_id": write.and_then(|write| write.id.as_ref()),
            "status": null,
            "request_id": null,
            "source": { "topic": *from.topic, "partition": from.partition, "offset": offset },
        });
        if self.has_body {
            let body = write.map(|write| json!(write.body));
            report["request_body"] =
                body.filter(|body| body.to_string().len() <= MAX_BODY_BYTES).into();
        }
        report
    }
}

/// Returns the configured values of a `reporter.*` key under both accepted names: the plain name,
/// and the name with the `snow.sink.` prefix that OSO's connector uses.
pub(super) fn both_spellings<'a>(config: &'a Config, key: &str) -> [Option<&'a str>; 2] {
    [key, &format!("{OSO_PREFIX}{key}")]
        .map(|key| Some(config.text(key).trim()).filter(|value| !value.is_empty()))
}

fn receipt(topic: Arc<str>, report: &Value) -> Receipt {
    let text = |pointer| match report.pointer(pointer)? {
        Value::Null => None,
        Value::String(text) => Some(text.clone().into()),
        other => Some(other.to_string().into()),
    };
    let headers =
        HEADERS.into_iter().filter_map(|(name, pointer)| Some((name, text(pointer)?))).collect();
    Receipt { topic, key: text("/sys_id"), value: report.to_string().into(), headers }
}
