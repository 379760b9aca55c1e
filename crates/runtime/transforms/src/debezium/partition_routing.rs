//! PartitionRouting: chooses the partition from a hash of envelope fields.

use highwater_config::{Config, ConfigKey, KeyType};
use highwater_connect_data::{DataError, Struct, Value};

use super::envelope::{AFTER, BEFORE, OP, child, envelope, field, text};
use super::java_hash::{hash_code, murmur};
use crate::options::{Problems, optional, required, wrong};
use crate::record::Record;
use crate::record_part::RecordPart;
use crate::transform::{Applied, Transform};

const FIELDS: &str = "partition.payload.fields";
const PARTITIONS: &str = "partition.topic.num";
const HASH: &str = "partition.hash.function";

pub(crate) fn keys() -> Vec<ConfigKey> {
    vec![
        required(
            FIELDS,
            KeyType::List,
            "Paths of the fields to hash. change means before for a delete, and otherwise after.",
        ),
        required(
            PARTITIONS,
            KeyType::Int { min: 1, max: i32::MAX.into() },
            "Number of partitions.",
        ),
        optional(HASH, KeyType::Choice(&["java", "murmur"]), "java", "Hash function."),
    ]
}

#[derive(Debug)]
struct PartitionRouting {
    paths: Vec<Vec<String>>,
    partitions: i32,
    hash: fn(&Value) -> Option<i32>,
}

pub(crate) fn make(_: RecordPart, config: &Config) -> Result<Box<dyn Transform>, Problems> {
    let split = |path: &str| path.split('.').map(|name| name.trim().to_owned()).collect();
    // A field that is listed twice counts twice.
    let paths: Vec<_> = config.list(FIELDS).into_iter().map(split).collect();
    if paths.is_empty() {
        return Err(wrong(FIELDS, "must contain at least one entry"));
    }
    Ok(Box::new(PartitionRouting {
        paths,
        partitions: config.int(PARTITIONS).try_into().unwrap_or(i32::MAX),
        hash: if config.text(HASH) == "murmur" { murmur } else { hash_code },
    }))
}

impl Transform for PartitionRouting {
    fn apply(&self, mut record: Record) -> Applied {
        let Some(envelope) = envelope(&record) else { return Ok(Some(record)) };
        // Truncates (`t`) and messages (`m`) have no row. A delete (`d`) has only the old one.
        let change = match text(&envelope, OP)? {
            Some("t" | "m") => return Ok(Some(record)),
            Some("d") => BEFORE,
            _ => AFTER,
        };
        let mut sum = None;
        for path in &self.paths {
            let Some(value) = lookup(&envelope, path, change)? else { continue };
            let hash = (self.hash)(value).ok_or_else(|| {
                DataError::unfit(format!(
                    "field {:?} contains a struct, which cannot be hashed",
                    path.join(".")
                ))
            })?;
            sum = Some(hash.wrapping_add(sum.unwrap_or(0)));
        }

        if let Some(sum) = sum {
            // Clear the sign bit, so that the partition is not negative.
            record.partition = Some((sum & i32::MAX) % i32::MAX % self.partitions);
        }
        Ok(Some(record))
    }

    fn reroutes(&self) -> bool {
        true
    }
}

/// Returns the value at a path; `None` if the field is null or does not exist.
fn lookup<'a>(
    envelope: &'a Struct,
    path: &[String],
    change: &str,
) -> Result<Option<&'a Value>, DataError> {
    let Some((last, parents)) = path.split_last() else { return Ok(None) };
    let mut row = envelope;
    for parent in parents {
        let name = if parent == "change" { change } else { parent };
        let Ok(next) = child(row, name) else { return Ok(None) };
        row = next.ok_or_else(|| {
            DataError::unfit(format!("cannot read {:?} because {name:?} is null", path.join(".")))
        })?;
    }
    Ok(field(row, last).ok().map(|(_, value)| value).filter(|value| !value.is_null()))
}
