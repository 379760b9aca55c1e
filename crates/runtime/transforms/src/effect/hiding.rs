//! Prevents fields that `MaskField` masks or `ReplaceField` removes from leaking through nested
//! structures.
//!
//! These transforms act only on top-level fields. In a change event, the fields are therefore also
//! hidden in the `before` and `after` rows. Any other record is rejected if it has such a field
//! only in a nested structure.

use std::sync::Arc;

use highwater_connect_data::{
    DataError, Fields, Map, Schema, SchemaAndValue, SchemaMemo, Struct, Type, Value,
};

use super::members::{
    ROWS, any_member, at_path, is_change_event, is_source_structure, member, rows,
};
use super::profile::{Profile, RowCopy};
use crate::record::Record;
use crate::record_part::{RecordPart, name, new_struct};
use crate::transform::{Applied, Transform};

/// The names of the headers that carry the new and the old key when a row's primary key changes.
const KEY_HEADERS: [&str; 2] = ["__debezium.newkey", "__debezium.oldkey"];

/// The fields that one transform hides.
#[derive(Debug)]
pub(crate) struct Hiding {
    part: RecordPart,
    fields: Vec<String>,
    /// Whether the fields are masked. Otherwise they are removed.
    masks: bool,
    /// A cache of change event schemas with the excluded columns removed.
    envelopes: SchemaMemo,
    /// The fields and headers into which earlier transforms copied or moved a whole row. This
    /// transform cannot mask or remove columns there.
    row_copies: Vec<RowCopy>,
}

/// A column of a change event, and the name under which the transform lists it.
struct ListedColumn<'a> {
    name: &'a str,
    listed: &'a str,
}

/// Returns the column name in a configured field name, without any `before.` or `after.` prefix.
pub(super) fn column_of(field: &str) -> &str {
    field.split_once('.').filter(|(row, _)| ROWS.contains(row)).map_or(field, |(_, name)| name)
}

impl Hiding {
    /// Collects the fields that a transform masks or removes. Returns `None` if it hides nothing.
    pub(crate) fn new(profile: &Profile) -> Option<Self> {
        (!profile.hidden.is_empty()).then(|| Self {
            part: profile.part,
            fields: profile.hidden.clone(),
            masks: profile.kind == "MaskField",
            envelopes: SchemaMemo::default(),
            row_copies: Vec::new(),
        })
    }

    /// Notes where an earlier transform of the chain has renamed or copied rows.
    pub(crate) fn note_row_copies(&mut self, earlier: &Profile) {
        if self.part == RecordPart::Value {
            self.row_copies.extend_from_slice(&earlier.row_copies);
        }
    }

    /// Returns the name of a field that should be masked or removed, but would leak because an
    /// earlier transform copied or moved its row elsewhere in the record.
    pub(crate) fn copied_field(&self, record: &Record) -> Option<&str> {
        let mut rows = self.row_copies.iter().filter_map(|copy| match copy {
            RowCopy::Value(name) => {
                member(&record.value.value, name).filter(|_| !self.is_listed(name))
            }
            RowCopy::Key(name) => member(&record.key.value, name),
            RowCopy::Header(name) => {
                record.headers.iter().rfind(|it| *it.name == **name).map(|it| &it.value.value)
            }
        });
        let field = rows.find_map(|row| {
            self.fields.iter().find(|it| member(row, column_of(it)).is_some_and(|it| !it.is_null()))
        });
        field.map(String::as_str)
    }

    /// Returns the name of a field that should be masked or removed, but would leak because it is
    /// nested or spelled differently in this record.
    pub(crate) fn missed_field(&self, record: &Record) -> Option<&str> {
        let value = &self.part.of(record).value;
        let is_event = is_change_event(value);
        // A field that the transform finds at the top level, or in an event's rows, is not missed.
        let is_missed = |field: &&str| {
            if member(value, field).is_some() {
                return false;
            }

            let is_path = || at_path(value, field).is_some_and(|it| !it.is_null());
            if !is_event {
                return is_path() || self.contains(value, field);
            }

            let column = column_of(field);
            if rows(value).any(|row| member(row, column).is_some()) {
                return false;
            }

            // The event may be of another table, which lacks the column. It is a mistake only if a
            // row has the name without its qualifier, in another case, or inside JSON text.
            let last = column.rsplit('.').next().unwrap_or(column);
            let is_variant =
                |name: &str, _: &Value| name.eq_ignore_ascii_case(last) && !self.is_listed(name);
            is_path()
                || rows(value).any(|row| any_member(row, is_variant) || has_json_key(row, column))
        };
        self.fields.iter().map(String::as_str).find(is_missed)
    }

    fn is_listed(&self, name: &str) -> bool {
        self.fields.iter().any(|field| field == name || column_of(field) == name)
    }

    /// Returns true if `field` occurs at any depth in `value`, outside the fields that this
    /// transform masks or removes.
    ///
    /// Structs that represent a single value, such as decimals, are not searched.
    fn contains(&self, value: &Value, field: &str) -> bool {
        any_member(value, |name, value| {
            !self.is_listed(name) && is_or_contains_field(name, value, field)
        }) && !is_source_structure(value)
    }

    /// Applies a `MaskField` or `ReplaceField` transform. In a change event, the listed fields are
    /// also masked or removed in the `before` and `after` rows.
    pub(crate) fn apply(&self, transform: &dyn Transform, record: Record) -> Applied {
        let record = self.hide_other_key(transform, record)?;
        let event = &self.part.of(&record).value;
        // `MaskField` fails on null, but a trail's marks have no key and a tombstone has no value.
        if event.is_null() {
            return Ok(Some(record));
        }
        if !is_change_event(event) {
            return transform.apply(record);
        }

        // `exclude=source` means the envelope's field, and must not remove a column of that name.
        let columns = self.fields.iter().filter(|it| self.masks || member(event, it).is_none());
        let columns: Vec<_> =
            columns.map(|it| ListedColumn { name: column_of(it), listed: it }).collect();
        let hidden = match event {
            Value::Struct(event) if !self.masks => self.without_columns(event, &columns)?,
            event => self.replace_rows(event, &columns, transform)?,
        };
        // `MaskField` would add the columns to an envelope without a schema, as nulls.
        let skips_envelope =
            self.masks && self.fields.iter().all(|it| member(&hidden, it).is_none());
        let schema = match &hidden {
            Value::Struct(event) => Some(event.schema().clone()),
            _ => self.part.of(&record).schema.clone(),
        };
        let record = self.part.put(record, SchemaAndValue { schema, value: hidden });
        if skips_envelope { Ok(Some(record)) } else { transform.apply(record) }
    }

    /// Masks or removes the listed fields in the headers that carry the old or new key of a primary
    /// key change. A header that was not parsed into fields is removed.
    fn hide_other_key(
        &self,
        transform: &dyn Transform,
        mut record: Record,
    ) -> Result<Record, DataError> {
        let has_field = |key: &Value| self.fields.iter().any(|it| member(key, it).is_some());
        if self.part != RecordPart::Key || !has_field(&record.key.value) {
            return Ok(record);
        }
        for mut header in std::mem::take(&mut record.headers) {
            if KEY_HEADERS.contains(&&*header.name) {
                if !has_field(&header.value.value) {
                    continue;
                }
                let hidden = transform.apply(Record { key: header.value, ..Record::new("") })?;
                header.value = hidden.map(|it| it.key).unwrap_or_default();
            }
            record.headers.push(header);
        }
        Ok(record)
    }

    /// Returns a change event with the columns hidden in its `before` and `after` rows. Handles
    /// only the cases that change no schema: masking, and removal from schemaless rows.
    fn replace_rows(
        &self,
        event: &Value,
        columns: &[ListedColumn<'_>],
        transform: &dyn Transform,
    ) -> Result<Value, DataError> {
        let mut event = event.clone();
        for image in ROWS {
            let Some(mut row) = member(&event, image).cloned() else { continue };
            for column in columns {
                let Some(old) = member(&row, column.name).cloned() else { continue };
                if self.masks {
                    set(&mut row, column.name, self.masked(transform, column.listed, old)?)?;
                } else if let Value::Map(row) = &mut row {
                    Arc::make_mut(row).shift_remove(&name(column.name));
                }
            }
            set(&mut event, image, row)?;
        }
        Ok(event)
    }

    /// Masks a single column value, by running the `MaskField` transform on a temporary record that
    /// has only that field.
    fn masked(
        &self,
        transform: &dyn Transform,
        field: &str,
        old: Value,
    ) -> Result<Value, DataError> {
        let part = SchemaAndValue::schemaless(Value::Map(Map::from([(name(field), old)]).into()));
        let masked = transform.apply(self.part.put(Record::new(""), part))?;
        let masked = masked.as_ref().and_then(|it| member(&self.part.of(it).value, field));
        Ok(masked.cloned().unwrap_or_default())
    }

    fn without_columns(
        &self,
        event: &Struct,
        columns: &[ListedColumn<'_>],
    ) -> Result<Value, DataError> {
        let is_kept = |name: &str| columns.iter().all(|column| column.name != name);
        let schema = self.envelopes.get(event.schema(), || {
            Ok(with_fields(event.schema(), |name, schema| {
                let row = || with_fields(schema, |name, it| is_kept(name).then(|| it.clone()));
                Some(if ROWS.contains(&name) { row() } else { schema.clone() })
            }))
        })?;
        let mut new = new_struct(&schema)?;
        for (field, value) in event.entries().filter(|(_, value)| !value.is_null()) {
            let row_schema = schema.fields().and_then(|fields| fields.get(&field.name));
            let value = match (value, row_schema.filter(|_| ROWS.contains(&&*field.name))) {
                (Value::Struct(row), Some(row_schema)) => {
                    let mut rest = new_struct(&row_schema.schema)?;
                    let kept =
                        row.entries().filter(|(it, value)| is_kept(&it.name) && !value.is_null());
                    for (column, value) in kept {
                        rest.put(&column.name, value.clone())?;
                    }
                    rest.into()
                }
                _ => value.clone(),
            };
            new.put(&field.name, value)?;
        }
        Ok(new.into())
    }
}

/// Rebuilds a struct schema by calling `change` on each field. `change` returns the field's new
/// schema, or `None` to remove it. Other schemas are returned unchanged.
fn with_fields(schema: &Schema, change: impl Fn(&str, &Schema) -> Option<Schema>) -> Schema {
    let Some(old) = schema.fields() else { return schema.clone() };
    let mut fields = Fields::default();
    for field in old.iter() {
        if let Some(schema) = change(&field.name, &field.schema) {
            fields.add(Arc::clone(&field.name), schema);
        }
    }
    Schema::like(Type::Struct(fields), schema).optional(schema.is_optional())
}

/// Replaces an existing member.
fn set(parent: &mut Value, field: &str, value: Value) -> Result<(), DataError> {
    match parent {
        Value::Map(map) => drop(Arc::make_mut(map).insert(name(field), value)),
        Value::Struct(row) if !value.is_null() => Arc::make_mut(row).put(field, value)?,
        _ => {}
    }
    Ok(())
}

/// Returns true if `name` refers to `field`, or if `value` contains `field` at any depth. Case is
/// ignored, and so are prefixes that `Flatten` adds, such as `after.`.
fn is_or_contains_field(name: &str, value: &Value, field: &str) -> bool {
    let split = name.len().checked_sub(field.len()).and_then(|at| name.split_at_checked(at));
    let is_field = split.is_some_and(|(prefix, rest)| {
        // `Flatten` joins names with a dot, unless it has another delimiter.
        let is_row = ROWS.contains(&prefix.trim_end_matches(|it: char| it.is_ascii_punctuation()));
        rest.eq_ignore_ascii_case(field) && (prefix.is_empty() || prefix.ends_with('.') || is_row)
    });
    match value {
        Value::Null => false,
        _ if is_field => true,
        Value::Array(items) => items.iter().any(|item| is_or_contains_field("", item, field)),
        Value::String(_) | Value::Bytes(_) => has_json_key(value, field),
        _ => {
            any_member(value, |name, it| is_or_contains_field(name, it, field))
                && !is_source_structure(value)
        }
    }
}

/// Returns true for unparsed JSON that has the field.
fn has_json_key(value: &Value, field: &str) -> bool {
    let text = match value {
        Value::String(text) => text.trim_start(),
        Value::Bytes(bytes) => str::from_utf8(bytes).unwrap_or_default().trim_start(),
        _ => "",
    };
    text.starts_with(['{', '['])
        && text
            .split(&format!("\"{field}\""))
            .skip(1)
            .any(|rest| rest.trim_start().starts_with(':'))
}
