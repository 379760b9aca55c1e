//! ByLogicalTableRouter: sends the events of several tables to one topic, under one schema name.

use highwater_config::{Config, ConfigKey, KeyType};
use highwater_connect_data::{DataError, Schema, SchemaAndValue, SchemaMemo, Struct, Type, Value};

use super::envelope::{AFTER, BEFORE, envelope, field};
use super::schemas::{NameAdjustment, SchemaPool, fields_of, struct_like, widened};
use crate::options::{Problems, optional, required, wrong};
use crate::record::Record;
use crate::record_part::{RecordPart, new_struct, struct_of, value_or_default};
use crate::rewrite::Rewrite;
use crate::transform::{Applied, Transform};

const TOPIC_REGEX: &str = "topic.regex";
const TOPIC_REPLACEMENT: &str = "topic.replacement";
const UNIQUE: &str = "key.enforce.uniqueness";
const KEY_FIELD: &str = "key.field.name";
const KEY_REGEX: &str = "key.field.regex";
const KEY_REPLACEMENT: &str = "key.field.replacement";
const ADJUSTMENT: &str = "schema.name.adjustment.mode";

pub(crate) fn keys() -> Vec<ConfigKey> {
    use KeyType::{Boolean, Int, String};
    vec![
        required(TOPIC_REGEX, String, "Regular expression that must match the entire topic name."),
        required(TOPIC_REPLACEMENT, String, "Replacement topic name."),
        optional(UNIQUE, Boolean, "true", "Whether to add a field for the table to the key."),
        optional(KEY_FIELD, String, "__dbz__physicalTableIdentifier", "Name of that field."),
        optional(
            KEY_REGEX,
            String,
            "",
            "Regular expression that derives its value from the topic.",
        ),
        optional(KEY_REPLACEMENT, String, "", "Replacement for key.field.regex."),
        NameAdjustment::key(ADJUSTMENT),
        optional("logical.table.cache.size", Int { min: 0, max: i64::MAX }, "16", "Has no effect."),
    ]
}

#[derive(Debug)]
struct ByLogicalTableRouter {
    topic: Rewrite,
    key_field: Option<String>,
    key_value: Option<Rewrite>,
    adjustment: NameAdjustment,
    key_schemas: SchemaMemo,
    envelope_schemas: SchemaMemo,
    pool: SchemaPool,
}

pub(crate) fn make(_: RecordPart, config: &Config) -> Result<Box<dyn Transform>, Problems> {
    let given = |key| !config.text(key).trim().is_empty();
    if let Some(key) = [TOPIC_REGEX, TOPIC_REPLACEMENT].into_iter().find(|key| !given(key)) {
        return Err(wrong(key, "must not be empty"));
    }
    if given(KEY_REGEX) && !given(KEY_REPLACEMENT) {
        return Err(wrong(KEY_REPLACEMENT, format!("is required with {KEY_REGEX}")));
    }

    let key_value = given(KEY_REGEX).then(|| Rewrite::new(config, KEY_REGEX, KEY_REPLACEMENT));
    Ok(Box::new(ByLogicalTableRouter {
        topic: Rewrite::new(config, TOPIC_REGEX, TOPIC_REPLACEMENT)?,
        key_field: config.flag(UNIQUE).then(|| config.text(KEY_FIELD).to_owned()),
        key_value: key_value.transpose()?,
        adjustment: NameAdjustment::of(config, ADJUSTMENT),
        key_schemas: SchemaMemo::default(),
        envelope_schemas: SchemaMemo::default(),
        pool: SchemaPool::default(),
    }))
}

impl Transform for ByLogicalTableRouter {
    fn apply(&self, mut record: Record) -> Applied {
        let Some(topic) = self.topic.apply(&record.topic).filter(|topic| !topic.is_empty()) else {
            return Ok(Some(record));
        };
        record.key = match &record.key.value {
            Value::Null => SchemaAndValue::default(),
            key => self.key(struct_of(key)?, &record.topic, &topic)?,
        };
        if let Some(envelope) = envelope(&record) {
            record.value = self.envelope(&envelope, &topic)?;
        }
        record.topic = topic.into();
        Ok(Some(record))
    }

    fn reroutes(&self) -> bool {
        true
    }
}

impl ByLogicalTableRouter {
    /// Returns the schema that `build` derives from `old`, named `name`.
    fn renamed(
        &self,
        memo: &SchemaMemo,
        old: &Schema,
        name: &str,
        build: impl Fn() -> Result<Schema, DataError>,
    ) -> Result<Schema, DataError> {
        let name = self.adjustment.schema_name(name);
        let build = || {
            let schema = build()?.optional(old.is_optional()).named(Some(name.as_str().into()));
            Ok(self.pool.intern(schema))
        };
        // Topics can share a schema, and the memo then holds the name for another topic.
        let cached = memo.get(old, build)?;
        if cached.name().is_some_and(|cached| **cached == name) { Ok(cached) } else { build() }
    }

    fn key(&self, key: &Struct, old_topic: &str, topic: &str) -> Result<SchemaAndValue, DataError> {
        let old = key.schema();
        let schema = self.renamed(&self.key_schemas, old, &format!("{topic}.Key"), || {
            let table = self.key_field.as_deref().map(|name| (name.into(), Type::String.into()));
            struct_like(old, fields_of(old).chain(table))
        })?;
        let mut key = widened(key, &schema, false)?;
        if let Some(name) = &self.key_field {
            let table = self.key_value.as_ref().and_then(|rewrite| rewrite.apply(old_topic));
            key.put(name, Value::text(table.as_deref().unwrap_or(old_topic)))?;
        }
        Ok(SchemaAndValue::of(schema, key.into()))
    }

    fn envelope(&self, envelope: &Struct, topic: &str) -> Result<SchemaAndValue, DataError> {
        let old = envelope.schema();
        let is_row = |name: &str| name == BEFORE || name == AFTER;
        let schema =
            self.renamed(&self.envelope_schemas, old, &format!("{topic}.Envelope"), || {
                let name = self.adjustment.schema_name(&format!("{topic}.Value"));
                let row = field(envelope, BEFORE)?.0.clone().named(Some(name.into()));
                let fields = fields_of(old).map(|(name, schema)| {
                    let schema = if is_row(&name) { row.clone() } else { schema };
                    (name, schema)
                });
                struct_like(old, fields)
            })?;
        let mut new = new_struct(&schema)?;
        for (index, ((field, value), (_, schema))) in
            envelope.entries().zip(fields_of(&schema)).enumerate()
        {
            let value = match value {
                Value::Struct(row) if is_row(&field.name) => widened(row, &schema, false)?.into(),
                value => value_or_default(field, value, true),
            };
            new.put_at(index, value)?;
        }
        Ok(SchemaAndValue::of(schema, new.into()))
    }
}
