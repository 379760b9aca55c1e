//! RegexRouter: rewrites the topic name with a regular expression.

use std::sync::Arc;

use highwater_config::{Config, ConfigKey, KeyType};

use crate::options::{Problems, required};
use crate::record::Record;
use crate::record_part::RecordPart;
use crate::rewrite::Rewrite;
use crate::transform::{Applied, Transform};

const REGEX: &str = "regex";
const REPLACEMENT: &str = "replacement";

pub(crate) fn keys() -> Vec<ConfigKey> {
    vec![
        required(
            REGEX,
            KeyType::String,
            "Regular expression that must match the entire topic name. Other topics are unchanged.",
        ),
        required(
            REPLACEMENT,
            KeyType::String,
            "Replacement topic name. $1 and ${name} refer to capture groups of the expression.",
        ),
    ]
}

#[derive(Debug)]
struct RegexRouter(Rewrite);

pub(crate) fn make(_: RecordPart, config: &Config) -> Result<Box<dyn Transform>, Problems> {
    Ok(Box::new(RegexRouter(Rewrite::new(config, REGEX, REPLACEMENT)?)))
}

impl Transform for RegexRouter {
    fn apply(&self, mut record: Record) -> Applied {
        if let Some(topic) = self.0.apply(&record.topic) {
            record.topic = Arc::from(topic);
        }
        Ok(Some(record))
    }

    fn reroutes(&self) -> bool {
        true
    }
}
