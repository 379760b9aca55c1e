//! ExtractNewRecordState: replaces a change event with its row.

use std::sync::Arc;

use highwater_config::{Config, ConfigKey, KeyType};
use highwater_connect_data::{
    DataError, Header, Schema, SchemaAndValue, SchemaMemo, Struct, Type, Value,
};

use super::envelope::{AFTER, BEFORE, child, copy, envelope, text};
use super::metadata_field::{MetadataField, copy_schema};
use super::schemas::{SchemaPool, fields_of, struct_like, widened};
use crate::options::{Problems, REPLACE_NULL, optional, reject_obsolete, replace_null};
use crate::record::Record;
use crate::record_part::{RecordPart, new_struct, struct_of, value_or_default};
use crate::transform::{Applied, Transform};

pub(super) const MODE: &str = "delete.tombstone.handling.mode";
const ROUTE_BY: &str = "route.by.field";
pub(super) const ADD_FIELDS: &str = "add.fields";
pub(super) const ADD_HEADERS: &str = "add.headers";
const DROP_HEADER: &str = "drop.fields.header.name";
const DROP_FROM_KEY: &str = "drop.fields.from.key";
const KEEP_REQUIRED: &str = "drop.fields.keep.schema.compatible";
const OLD_TOMBSTONES: &str = "drop.tombstones";
const OLD_DELETES: &str = "delete.handling.mode";
const OLD_SOURCE_FIELDS: &str = "add.source.fields";
const OLD_OPERATION: &str = "operation.header";

pub(crate) fn keys() -> Vec<ConfigKey> {
    use KeyType::{Boolean, Choice, List, String};
    const MODES: &[&str] =
        &["drop", "tombstone", "rewrite", "rewrite-with-tombstone", "delete-to-tombstone"];
    const OLD_MODE: &str =
        "Obsolete. Accepted only if it agrees with delete.tombstone.handling.mode.";
    const OLD_FLAG: KeyType = Choice(&["", "true", "false"]);
    vec![
        optional(MODE, Choice(MODES), "tombstone", "Handling of deletes and their tombstones."),
        optional(ROUTE_BY, String, "", "Column whose value replaces the topic name."),
        optional(ADD_FIELDS, List, "", "Metadata to add to the row, as [struct.]field[:name]."),
        optional("add.fields.prefix", String, "__", "Prefix of the added fields."),
        optional(ADD_HEADERS, List, "", "Metadata to add as headers, as [struct.]field[:name]."),
        optional("add.headers.prefix", String, "__", "Prefix of the added headers."),
        optional(DROP_HEADER, String, "", "Header that lists the fields to remove."),
        optional(DROP_FROM_KEY, Boolean, "false", "Whether to remove them from the key too."),
        optional(KEEP_REQUIRED, Boolean, "true", "Whether to remove only optional fields."),
        replace_null(),
        optional(OLD_TOMBSTONES, OLD_FLAG, "", OLD_MODE),
        optional(OLD_DELETES, Choice(&["", "drop", "rewrite", "none"]), "", OLD_MODE),
        optional(OLD_SOURCE_FIELDS, List, "", "Obsolete. Use add.fields."),
        optional(OLD_OPERATION, OLD_FLAG, "", "Obsolete. Use add.headers."),
    ]
}

/// The output for a delete event.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Deletes {
    Drop,
    /// A delete becomes a record with a null value that keeps the row's schema.
    NullRow,
    /// A delete becomes a tombstone: a null value without a schema.
    Tombstone,
    /// A delete becomes the old row with `__deleted` set to true. All other rows get a `__deleted`
    /// field too.
    Rewrite,
}

/// The row before or after the change.
#[derive(Debug)]
struct Image {
    /// The value of `__deleted`.
    deleted: Value,
    /// A cache of the output schema for each input schema.
    schemas: SchemaMemo,
}

#[derive(Debug)]
struct ExtractNewRecordState {
    deletes: Deletes,
    keep_tombstones: bool,
    replace_null: bool,
    route_by: Option<String>,
    fields: Vec<MetadataField>,
    headers: Vec<MetadataField>,
    drop_header: Option<String>,
    drop_from_key: bool,
    keep_required: bool,
    before: Image,
    after: Image,
    header_schemas: SchemaMemo,
    reduced_schemas: SchemaPool,
}

pub(crate) fn make(_: RecordPart, config: &Config) -> Result<Box<dyn Transform>, Problems> {
    check_obsolete(config)?;
    let deletes = match config.text(MODE) {
        "drop" => Deletes::Drop,
        "tombstone" => Deletes::NullRow,
        "delete-to-tombstone" => Deletes::Tombstone,
        _ => Deletes::Rewrite,
    };
    let image = |deleted| Image { deleted: Value::text(deleted), schemas: SchemaMemo::default() };
    Ok(Box::new(ExtractNewRecordState {
        deletes,
        keep_tombstones: config.text(MODE) == "rewrite-with-tombstone",
        // Debezium applies the option only while it inserts `__deleted`.
        replace_null: deletes == Deletes::Rewrite && config.flag(REPLACE_NULL),
        route_by: config.given(ROUTE_BY).map(str::to_owned),
        fields: MetadataField::list(config, ADD_FIELDS)?,
        headers: MetadataField::list(config, ADD_HEADERS)?,
        drop_header: config.given(DROP_HEADER).map(str::to_owned),
        drop_from_key: config.flag(DROP_FROM_KEY),
        keep_required: config.flag(KEEP_REQUIRED),
        before: image("true"),
        after: image("false"),
        header_schemas: SchemaMemo::default(),
        reduced_schemas: SchemaPool::default(),
    }))
}

/// Rejects obsolete options, such as `drop.tombstones`, if they contradict the current options.
/// Debezium 3.6 silently ignores them.
pub(super) fn check_obsolete(config: &Config) -> Result<(), Problems> {
    let mode = config.text(MODE).trim_start_matches("delete-to-");
    // Find the mode that the obsolete options ask for. One that is not set agrees with `mode`.
    let deletes = config.given(OLD_DELETES).unwrap_or(if mode.starts_with("rewrite") {
        "rewrite"
    } else {
        "drop"
    });
    let keeps_tombstones = config
        .given(OLD_TOMBSTONES)
        .map_or(mode == "rewrite-with-tombstone", |drop| drop == "false");
    let wanted = match (deletes, keeps_tombstones) {
        ("rewrite", true) => "rewrite-with-tombstone",
        ("rewrite", false) => "rewrite",
        ("drop", false) => "drop",
        _ => "tombstone",
    };
    for key in [OLD_DELETES, OLD_TOMBSTONES] {
        reject_obsolete(config, key, &format!("{MODE}={wanted}"), wanted == mode)?;
    }

    // No value of `add.source.fields` is accepted.
    reject_obsolete(config, OLD_SOURCE_FIELDS, ADD_FIELDS, false)?;
    reject_obsolete(config, OLD_OPERATION, "add.headers=op", !config.flag(OLD_OPERATION))
}

impl Transform for ExtractNewRecordState {
    fn apply(&self, mut record: Record) -> Applied {
        if record.value.value.is_null() {
            return Ok(self.keep_tombstones.then(|| self.tombstone(record)));
        }

        let Some(envelope) = envelope(&record) else { return Ok(Some(record)) };
        let (row, is_delete) = match child(&envelope, AFTER)? {
            Some(after) => (after, false),
            None => match child(&envelope, BEFORE)? {
                Some(before) => (before, true),
                // A truncate has neither.
                None => return Ok(None),
            },
        };
        record.value = match (is_delete, self.deletes) {
            (false, _) => self.flatten(&envelope, row, &self.after)?,
            (true, Deletes::Rewrite) => self.flatten(&envelope, row, &self.before)?,
            (true, Deletes::NullRow) => copy(&envelope, AFTER)?,
            (true, Deletes::Tombstone) => SchemaAndValue::default(),
            (true, Deletes::Drop) => return Ok(None),
        };
        for header in &self.headers {
            if let Some((schema, value)) = header.read(&envelope)? {
                let schema = self.header_schemas.get(schema, || Ok(copy_schema(schema)))?;
                let value = SchemaAndValue::of(schema, value.clone());
                record.headers.push(Header { name: Arc::clone(&header.name), value });
            }
        }

        // For other operations than a delete, Debezium routes after it has replaced nulls.
        let routed = match &record.value.value {
            Value::Struct(flat) if !is_delete => flat,
            _ => row,
        };
        if let Some(column) = &self.route_by
            && let Some(topic) = text(routed, column)?.filter(|topic| !topic.trim().is_empty())
        {
            record.topic = topic.into();
        }
        self.drop_fields(&mut record, is_delete)?;
        Ok(Some(record))
    }

    /// Returns true, because truncate events are dropped in every mode.
    fn reroutes(&self) -> bool {
        true
    }
}

impl ExtractNewRecordState {
    fn tombstone(&self, mut record: Record) -> Record {
        for header in self.headers.iter().filter(|header| header.is_operation()) {
            let value = SchemaAndValue::of(Type::String, Value::text("d"));
            record.headers.push(Header { name: Arc::clone(&header.name), value });
        }
        record
    }

    fn flatten(
        &self,
        envelope: &Struct,
        row: &Struct,
        image: &Image,
    ) -> Result<SchemaAndValue, DataError> {
        let schema = image.schemas.get(envelope.schema(), || self.flat_schema(envelope, row))?;
        let mut flat = widened(row, &schema, self.replace_null)?;
        let mut index = row.schema().fields().map_or(0, |fields| fields.len());
        if self.deletes == Deletes::Rewrite {
            flat.put_at(index, image.deleted.clone())?;
            index += 1;
        }
        for field in &self.fields {
            if let Some((_, value)) = field.read(envelope)? {
                flat.put_at(index, value.clone())?;
                index += 1;
            }
        }
        Ok(SchemaAndValue::of(schema, flat.into()))
    }

    fn flat_schema(&self, envelope: &Struct, row: &Struct) -> Result<Schema, DataError> {
        let mut fields: Vec<_> = fields_of(row.schema()).collect();
        if self.deletes == Deletes::Rewrite {
            fields.push(("__deleted".into(), Schema::new(Type::String).optional(true)));
        }
        for field in &self.fields {
            if let Some((schema, _)) = field.read(envelope)? {
                fields.push((Arc::clone(&field.name), copy_schema(schema)));
            }
        }
        struct_like(row.schema(), fields)
    }

    /// Removes the fields that the header named by `drop.fields.header.name` lists.
    fn drop_fields(&self, record: &mut Record, is_delete: bool) -> Result<(), DataError> {
        let Some(name) = &self.drop_header else { return Ok(()) };
        let header = record.headers.iter().find(|header| *header.name == **name);
        let names = match header.map(|header| &header.value.value) {
            None | Some(Value::Null) => return Ok(()),
            Some(Value::Array(names)) if names.is_empty() => return Ok(()),
            Some(Value::Array(names)) => names,
            Some(_) => return Err(DataError::unfit(format!("header {name:?} is not an array"))),
        };
        let is_listed = |field: &str| {
            names.iter().any(|name| matches!(name, Value::String(name) if **name == *field))
        };
        if self.drop_from_key {
            self.remove(&mut record.key, is_listed)?;
        }

        // For a delete, Debezium adds the metadata after it has removed the fields.
        let is_added_metadata =
            |field: &str| is_delete && self.fields.iter().any(|added| *added.name == *field);
        self.remove(&mut record.value, |field| is_listed(field) && !is_added_metadata(field))
    }

    fn remove(
        &self,
        part: &mut SchemaAndValue,
        is_listed: impl Fn(&str) -> bool,
    ) -> Result<(), DataError> {
        if part.value.is_null() {
            return Ok(());
        }

        let row = struct_of(&part.value)?;
        let is_kept = |name: &str, schema: &Schema| {
            !is_listed(name) || self.keep_required && !schema.is_optional()
        };
        if self.keep_required && row.entries().all(|(field, _)| is_kept(&field.name, &field.schema))
        {
            return Ok(());
        }

        let fields = fields_of(row.schema()).filter(|(name, schema)| is_kept(name, schema));
        let schema = self.reduced_schemas.intern(struct_like(row.schema(), fields)?);
        let mut rest = new_struct(&schema)?;
        for (field, value) in row.entries().filter(|(field, _)| is_kept(&field.name, &field.schema))
        {
            rest.put(&field.name, value_or_default(field, value, true))?;
        }
        *part = SchemaAndValue::of(schema, rest.into());
        Ok(())
    }
}
