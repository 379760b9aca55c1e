//! InsertHeader: adds a header with a constant value.

use std::sync::Arc;

use highwater_config::{Config, ConfigKey, KeyType};
use highwater_connect_data::{Header, infer};

use crate::options::{Problems, required};
use crate::record::Record;
use crate::record_part::RecordPart;
use crate::transform::{Applied, Transform};

const HEADER: &str = "header";
const LITERAL: &str = "value.literal";

pub(crate) fn keys() -> Vec<ConfigKey> {
    vec![
        required(HEADER, KeyType::String, "Name of the header."),
        required(
            LITERAL,
            KeyType::String,
            "Value of the header. Its type is inferred as in SimpleHeaderConverter.",
        ),
    ]
}

#[derive(Debug)]
struct InsertHeader {
    header: Header,
}

pub(crate) fn make(_: RecordPart, config: &Config) -> Result<Box<dyn Transform>, Problems> {
    let header =
        Header { name: Arc::from(config.text(HEADER)), value: infer::parse(config.text(LITERAL)) };
    Ok(Box::new(InsertHeader { header }))
}

impl Transform for InsertHeader {
    fn apply(&self, mut record: Record) -> Applied {
        record.headers.push(self.header.clone());
        Ok(Some(record))
    }
}
