//! TimestampRouter: adds the record's timestamp to the topic name.

use std::sync::Arc;

use highwater_config::{Config, ConfigKey, Importance, KeyType};
use highwater_connect_data::{DataError, DateFormat};

use crate::options::{Problems, optional, wrong};
use crate::record::Record;
use crate::record_part::RecordPart;
use crate::transform::{Applied, Transform};

const TOPIC: &str = "topic.format";
const TIMESTAMP: &str = "timestamp.format";

pub(crate) fn keys() -> Vec<ConfigKey> {
    vec![
        optional(
            TOPIC,
            KeyType::String,
            "${topic}-${timestamp}",
            "Format of the new topic name. ${topic} is replaced by the original topic and ${timestamp} by the \
             record's timestamp.",
        )
        .of_importance(Importance::High),
        optional(
            TIMESTAMP,
            KeyType::String,
            "yyyyMMdd",
            "Java SimpleDateFormat pattern for the timestamp, in UTC.",
        )
        .of_importance(Importance::High),
    ]
}

#[derive(Debug)]
struct TimestampRouter {
    topic: String,
    timestamp: DateFormat,
}

pub(crate) fn make(_: RecordPart, config: &Config) -> Result<Box<dyn Transform>, Problems> {
    let timestamp =
        DateFormat::new(config.text(TIMESTAMP)).map_err(|what| wrong(TIMESTAMP, what))?;
    Ok(Box::new(TimestampRouter { topic: config.text(TOPIC).to_owned(), timestamp }))
}

impl Transform for TimestampRouter {
    fn apply(&self, mut record: Record) -> Applied {
        let ms = record.timestamp.ok_or_else(|| DataError::unfit("the record has no timestamp"))?;
        let text = self
            .timestamp
            .format(ms)
            .ok_or_else(|| DataError::unfit("the timestamp is outside the years 1583 to 9999"))?;
        let topic = self.topic.replace("${topic}", &record.topic).replace("${timestamp}", &text);
        record.topic = Arc::from(topic);
        Ok(Some(record))
    }

    fn reroutes(&self) -> bool {
        true
    }
}
