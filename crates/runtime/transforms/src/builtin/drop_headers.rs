//! DropHeaders: removes headers by name.

use highwater_config::{Config, ConfigKey, KeyType};

use crate::options::{Problems, non_empty_list, required};
use crate::record::Record;
use crate::record_part::RecordPart;
use crate::transform::{Applied, Transform};

const HEADERS: &str = "headers";

pub(crate) fn keys() -> Vec<ConfigKey> {
    vec![required(HEADERS, KeyType::List, "Names of the headers to remove.")]
}

#[derive(Debug)]
struct DropHeaders {
    names: Vec<String>,
}

pub(crate) fn make(_: RecordPart, config: &Config) -> Result<Box<dyn Transform>, Problems> {
    Ok(Box::new(DropHeaders { names: non_empty_list(config, HEADERS)? }))
}

impl Transform for DropHeaders {
    fn apply(&self, mut record: Record) -> Applied {
        record.headers.retain(|header| !self.names.iter().any(|name| **name == *header.name));
        Ok(Some(record))
    }
}
