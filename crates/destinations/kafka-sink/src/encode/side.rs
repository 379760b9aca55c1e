//! Encodes the records of the side topics, which belong to no table: heartbeats and transaction records.
//! They have the sink's formats of keys and values.

use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_cdc::encode::JSON_CONVERTER;
use highwater_connect_data::{Converter, Role};
use highwater_connector::SchemaAndValue;

use super::{converter_of, plain_converter};
use crate::error::{CODES, Result};
use crate::settings::KafkaSinkSettings;

pub(crate) struct SideEncoder {
    keys: Converter,
    values: Converter,
}

/// Returns the converter of keys or values. It is the JSON converter unless the settings choose another.
fn converter(settings: &KafkaSinkSettings, role: Role) -> Result<Converter> {
    if let Some(converter) = converter_of(settings, role)? {
        return Ok(converter);
    }

    // Only Debezium's format has modes, and so can embed a schema in JSON.
    let has_schema = settings
        .modes
        .is_some_and(|modes| if role == Role::Key { modes.key_schema } else { modes.value_schema });
    let options = BTreeMap::from([("schemas.enable".to_owned(), has_schema.to_string())]);
    plain_converter(JSON_CONVERTER, &options, role)
}

async fn write(converter: &Converter, topic: &str, part: &SchemaAndValue) -> Result<Option<Bytes>> {
    let written = converter.write(topic, part.schema.as_ref(), &part.value).await;
    written.map_err(|error| {
        CODES.interrupted(format!("a record of topic {topic} cannot be encoded: {error}"))
    })
}

impl SideEncoder {
    pub(crate) fn new(settings: &KafkaSinkSettings) -> Result<Self> {
        Ok(Self {
            keys: converter(settings, Role::Key)?,
            values: converter(settings, Role::Value)?,
        })
    }

    /// Encodes a key and a value.
    pub(crate) async fn encode(
        &self,
        topic: &str,
        [key, value]: &[SchemaAndValue; 2],
    ) -> Result<[Option<Bytes>; 2]> {
        Ok([write(&self.keys, topic, key).await?, write(&self.values, topic, value).await?])
    }
}
