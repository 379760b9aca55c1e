//! Encodes heartbeats and transaction records in the sink's formats of keys and values.

use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_cdc::encode::JSON_CONVERTER;
use highwater_connector::SchemaAndValue;
use highwater_data::{Converter, Role};

use super::{converter_of, plain_converter};
use crate::error::{CODES, Result};
use crate::settings::KafkaSinkSettings;

pub(crate) struct SideEncoder {
    keys: Converter,
    values: Converter,
}

fn converter(settings: &KafkaSinkSettings, role: Role, has_schema: bool) -> Result<Converter> {
    if let Some(converter) = converter_of(settings, role)? {
        return Ok(converter);
    }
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
            keys: converter(settings, Role::Key, settings.modes.is_some_and(|it| it.key_schema))?,
            values: converter(
                settings,
                Role::Value,
                settings.modes.is_some_and(|it| it.value_schema),
            )?,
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
