//! Rewrites every part of a trail's record that can hold a column's name or value.

use bytes::Bytes;
use highwater_connector::{
    ColumnStates, HW_HEADER, JsonScanner, LogRecord, NO_CASCADE_HEADER, STATES_HEADER, name_part,
    name_parts,
};
use serde_json::Value;
use serde_json::value::RawValue;

use super::error::ShapeError;
use super::rows::RowImages;
use super::table::TableShape;
use crate::apply::{EnvelopeRows, is_source_envelope, row_id_of};
use crate::decode::{ChangeEvent, Image, Operation, stated_format};
use crate::header_names;
use crate::rules::events::FilterTransition;
use crate::schema::{SchemaAction, SchemaChange};

/// The members of `source` that hold the application's statement, with its values.
const STATEMENTS: [&str; 3] = ["query", "redo_sql", "undo_sql"];

/// The parts of the source's record, apart from its rows, that decide how it is rewritten.
struct OriginalParts<'a> {
    operation: Operation,
    states: &'a ColumnStates,
    /// The part of the envelope that follows its rows.
    rest: &'a str,
}

impl TableShape {
    /// Returns the record as the destination gets it, or `None` if its row does not match. `event`
    /// must have been decoded from `record`. The caller must check [`is_cascade_only`].
    ///
    /// # Errors
    /// If the rules cannot be applied. The record must then be neither sent nor kept as a dead letter.
    pub fn apply(
        &self,
        record: &LogRecord,
        event: &ChangeEvent<'_>,
    ) -> Result<Option<LogRecord>, ShapeError> {
        self.apply_with(record, event, event.schema_change().map_err(|_| self.unreadable_error())?)
    }

    /// Does what [`Self::apply`] does, with `change` in place of the record's schema change.
    ///
    /// # Errors
    /// If the rules cannot be applied.
    pub fn apply_with(
        &self,
        record: &LogRecord,
        event: &ChangeEvent<'_>,
        change: Option<SchemaChange>,
    ) -> Result<Option<LogRecord>, ShapeError> {
        let value = record.value.as_deref().unwrap_or_default();
        if !is_source_envelope(stated_format(&record.headers), value) {
            return Err(self.unreadable_error());
        }

        let mut images = self.images(event)?;
        let has_rows = images.old.is_some() || images.new.is_some();
        // A repair removes a row by its key, also one that should never have been there.
        let is_removal = event.operation == Operation::Delete
            && record.headers.iter().any(|(name, _)| name == header_names::REPAIR);
        if has_rows && !is_removal {
            let Some(selected) = self.select(images, event.key.is_some())? else { return Ok(None) };
            images = selected;
        }

        let mut shaped = self.rewrite(record, &self.parts(record, event)?, &images)?;
        if event.operation == Operation::Ddl {
            let change = change.map(|change| self.shape_change(change)).transpose()?;
            let value = edit_envelope(&shaped, |name, _| match name {
                // A statement can quote a column's default or a partition's bounds.
                "ddl" => Some("null".to_owned()),
                "schema_change" => Some(serde_json::to_string(&change).unwrap_or_default()),
                _ => None,
            });
            shaped.value = Some(value.ok_or_else(|| self.unreadable_error())?);
        }
        Ok(Some(shaped))
    }

    /// Does what [`Self::apply`] does without parsing the envelope, for a record that matches the
    /// pattern of an earlier one and has no header but `hw`.
    ///
    /// # Errors
    /// If the record is unusual, or the rules cannot be applied. [`Self::apply`] then decides.
    pub fn apply_to_rows(
        &self,
        record: &LogRecord,
        operation: Operation,
        rows: EnvelopeRows<'_>,
    ) -> Result<Option<LogRecord>, ShapeError> {
        let images = self.scan_images(operation, rows).ok_or_else(|| self.unreadable_error())?;
        let Some(images) = self.select(images, record.key.is_some())? else { return Ok(None) };

        let rest = record.value.as_deref().and_then(|value| value.get(rows.0.len()..));
        let rest =
            rest.and_then(|it| str::from_utf8(it).ok()).ok_or_else(|| self.unreadable_error())?;
        let original = OriginalParts { operation, states: &ColumnStates::default(), rest };
        self.rewrite(record, &original, &images).map(Some)
    }

    /// Returns a delete that has only the key of a snapshot row. Returns `None` if it has no key.
    pub fn removal(&self, record: &LogRecord, event: &ChangeEvent<'_>) -> Option<LogRecord> {
        event.key?;
        let old = self.key_only(self.images(event).ok()?.new?);
        let images = RowImages::new(Operation::Delete, Some(old), None);
        self.rewrite(record, &self.parts(record, event).ok()?, &images).ok()
    }

    pub(super) fn unreadable_error(&self) -> ShapeError {
        let remedy = "read a source with topic.routing=trail and without converters or transforms";
        self.error("a record is not in the default format of a trail", remedy)
    }

    fn parts<'a>(
        &self,
        record: &'a LogRecord,
        event: &'a ChangeEvent<'_>,
    ) -> Result<OriginalParts<'a>, ShapeError> {
        let value = record.value.as_deref().unwrap_or_default();
        let rest = after_images(value, event).ok_or_else(|| self.unreadable_error())?;
        Ok(OriginalParts { operation: event.operation, states: &event.states, rest })
    }

    fn rewrite(
        &self,
        record: &LogRecord,
        original: &OriginalParts<'_>,
        images: &RowImages<'_>,
    ) -> Result<LogRecord, ShapeError> {
        // The other members keep their bytes, because the sinks' parsers rely on them.
        let rest = original.rest;
        let mut value = Vec::with_capacity(record.value.as_ref().map_or(0, Bytes::len) + 64);
        self.write_images(images, &mut value);
        let rest_start = value.len();
        value.extend_from_slice(rest.as_bytes());
        if images.operation != original.operation {
            const MEMBER: &str = r#","op":""#;
            let at = rest.rfind(MEMBER).ok_or_else(|| self.unreadable_error())?;
            // The condition has turned the change into an insert or a delete. Overwrite the letter of its `op`.
            value[rest_start + at + MEMBER.len()] = if images.new.is_some() { b'c' } else { b'd' };
        }

        if let Some(transition) = images.transition {
            // The member becomes the last of the envelope.
            let end = rest.rfind('}').ok_or_else(|| self.unreadable_error())?;
            value.truncate(rest_start + end);
            let member = format!(r#","{}":"{}"}}"#, FilterTransition::FIELD, transition.name());
            value.extend_from_slice(member.as_bytes());
        }

        let shaped = LogRecord {
            from: record.from.clone(),
            key: record.key.as_ref().map(|key| self.key(key, original, images)).transpose()?,
            value: Some(value.into()),
            headers: self.headers(record, original, images)?,
            ..*record
        };
        if has_statement(rest) {
            return without_statements(&shaped).ok_or_else(|| self.unreadable_error());
        }
        Ok(shaped)
    }

    fn key(
        &self,
        key: &Bytes,
        original: &OriginalParts<'_>,
        images: &RowImages<'_>,
    ) -> Result<Bytes, ShapeError> {
        // A row that stops matching is reported under the key that it had.
        let has_left = images.operation != original.operation
            || images.transition.is_some() && images.new.is_none();
        let old = if has_left { images.old.as_ref() } else { None };
        let text = str::from_utf8(key).map_err(|_| self.unreadable_error())?;
        if old.is_none() && self.keeps_key(text) || row_id_of(key).is_some() {
            return Ok(key.clone());
        }

        let Image(members) = serde_json::from_str(text).map_err(|_| self.unreadable_error())?;
        let mut cells = Vec::with_capacity(members.len());
        for (name, json) in members {
            let is_usable = |at: &usize| {
                let column = &self.columns[*at];
                column.target.is_some() && column.mask.iter().all(|mask| mask.keeps_distinct())
            };
            let Some(at) = self.position(&name).filter(is_usable) else {
                let what = format!("column {name} is hidden, but it is part of the records' key");
                return Err(self.error(what, "send the column, unmasked or as a hash").at(&name));
            };
            cells.push((at, old.and_then(|old| old[at]).unwrap_or(json)));
        }

        let mut shaped = Vec::with_capacity(key.len());
        self.write_row(cells.into_iter(), &mut Vec::new(), &mut shaped);
        Ok(shaped.into())
    }

    /// Returns true if no rule changes a column of this key.
    fn keeps_key(&self, key: &str) -> bool {
        let scanned = JsonScanner(key).object(|input, name| {
            let column = &self.columns[self.position(name)?];
            input.text().or_else(|| input.literal())?;
            (column.mask.is_none() && column.target.as_deref() == Some(name)).then_some(())
        });
        scanned.is_some()
    }

    fn headers(
        &self,
        record: &LogRecord,
        original: &OriginalParts<'_>,
        images: &RowImages<'_>,
    ) -> Result<Vec<(String, Bytes)>, ShapeError> {
        let mut headers = Vec::with_capacity(record.headers.len());
        for (name, value) in &record.headers {
            let value = match name.as_str() {
                HW_HEADER => value.clone(),
                header_names::DEFAULTS if original.operation == Operation::Ddl => {
                    self.defaults(value)?
                }
                STATES_HEADER | header_names::REPAIR_REMOVAL => continue,
                header_name if header_name.starts_with("hw.") => value.clone(),
                // A source's transform can copy a column into a header.
                _ => continue,
            };
            headers.push((name.clone(), value));
        }

        if !original.states.is_empty() {
            let states = self.states(original.states, images);
            if !states.is_empty() {
                headers.push((STATES_HEADER.to_owned(), states.encode().into()));
            }
        }

        // The row still exists in the source, and so do its children.
        if images.operation == Operation::Delete && original.operation != Operation::Delete {
            headers.push((NO_CASCADE_HEADER.to_owned(), Bytes::from_static(b"1")));
        }
        if let Some(transition) = images.transition {
            let name = Bytes::from_static(transition.name().as_bytes());
            headers.push((FilterTransition::HEADER.to_owned(), name));
        }
        if images.is_cascade_only {
            headers.push((header_names::CASCADE_ONLY.to_owned(), Bytes::from_static(b"1")));
        }
        Ok(headers)
    }

    /// Returns the states of the columns that the last of the sent rows still lacks.
    fn states(&self, original: &ColumnStates, images: &RowImages<'_>) -> ColumnStates {
        let row = images.new.as_ref().or(images.old.as_ref());
        let lacking = |names: &[String]| {
            let columns = self.columns.iter().zip(row.into_iter().flatten());
            let columns = columns.filter(|(it, cell)| cell.is_none() && names.contains(&it.source));
            columns.filter_map(|(column, _)| column.target.clone()).collect()
        };
        ColumnStates {
            unchanged: lacking(&original.unchanged),
            unavailable: lacking(&original.unavailable),
        }
    }

    /// Applies the rules to the header that carries the defaults of new columns.
    fn defaults(&self, header: &[u8]) -> Result<Bytes, ShapeError> {
        let rows = serde_json::from_slice::<Image<'_>>(header).ok();
        let new = rows.and_then(|rows| self.cells(rows.value("after")?));
        let new = new.ok_or_else(|| self.unreadable_error())?;
        self.check_defaults(&new)?;

        let mut shaped = Vec::new();
        let images = RowImages::new(Operation::Ddl, None, Some(new));
        self.write_images(&images, &mut shaped);
        shaped.push(b'}');
        Ok(shaped.into())
    }

    /// Returns the table's qualified name in the destination, if it is renamed.
    pub fn qualified_target_name(&self) -> Option<String> {
        let new = name_parts(self.target_name()?);
        let mut parts = name_parts(&self.source.table);
        parts.truncate(parts.len().saturating_sub(new.len()));
        Some(parts.iter().chain(&new).map(|part| name_part(part)).collect::<Vec<_>>().join("."))
    }

    /// Gives a shaped record the table's new name. Its description is then no longer found by name.
    #[must_use]
    pub fn with_target_name(&self, record: LogRecord) -> LogRecord {
        let Some(target) = self.target_name() else { return record };
        let mut parts = name_parts(target).into_iter().map(|part| Value::from(part).to_string());
        let table = parts.next_back();
        let qualifier = parts.next_back();

        let value = edit_envelope(&record, |name, json| match name {
            "source" => {
                let has_schema = json.contains(r#""schema":""#) && !json.contains(r#""schema":"""#);
                edit_object(json, |name, _| match (name, has_schema) {
                    ("table", _) => table.clone(),
                    ("schema", true) | ("db", false) => qualifier.clone(),
                    _ => None,
                })
            }
            "schema_change" => {
                let mut change: SchemaChange = serde_json::from_str(json).ok()?;
                change.table = self.qualified_target_name()?;
                change.actions.retain(|it| !matches!(it, SchemaAction::TableRenamed { .. }));
                serde_json::to_string(&change).ok()
            }
            _ => None,
        });
        LogRecord { value: value.or(record.value), ..record }
    }
}

/// Returns true for the shaped delete of a row that failed its condition.
///
/// The row's children may have passed theirs, so a sink uses the record to repeat or report the
/// foreign key actions that the source does not log. It must neither store nor send the row's key.
pub fn is_cascade_only(record: &LogRecord) -> bool {
    record.headers.iter().any(|(name, _)| name == header_names::CASCADE_ONLY)
}

/// Returns the part of an envelope that follows its rows.
fn after_images<'a>(value: &'a [u8], event: &ChangeEvent<'_>) -> Option<&'a str> {
    let length = |row: Option<&RawValue>| row.map_or("null", RawValue::get).len();
    let rest = value.strip_prefix(br#"{"before":"#)?.get(length(event.envelope.before)..)?;
    let rest = rest.strip_prefix(br#","after":"#)?.get(length(event.envelope.after)..)?;
    str::from_utf8(rest).ok().filter(|rest| rest.starts_with(','))
}

/// Returns true if one of the [`STATEMENTS`] members may hold a string. `do_sql` matches `redo_sql` and `undo_sql`.
fn has_statement(envelope: &str) -> bool {
    envelope.contains(r#"query":""#) || envelope.contains(r#"do_sql":""#)
}

/// Returns a record without the application's statement, which can quote the values of any table.
/// Returns `None` if it has none.
pub fn without_statements(record: &LogRecord) -> Option<LogRecord> {
    if !has_statement(str::from_utf8(record.value.as_deref()?).ok()?) {
        return None;
    }

    let value = edit_envelope(record, |name, json| match name {
        "source" => edit_object(json, |name, _| STATEMENTS.contains(&name).then(|| "null".into())),
        _ => None,
    })?;
    Some(LogRecord { value: Some(value), ..record.clone() })
}

fn edit_envelope(record: &LogRecord, edit: impl Fn(&str, &str) -> Option<String>) -> Option<Bytes> {
    edit_object(str::from_utf8(record.value.as_deref()?).ok()?, edit).map(Bytes::from)
}

/// Replaces the members of a JSON object for which `edit` returns new JSON.
fn edit_object(object: &str, edit: impl Fn(&str, &str) -> Option<String>) -> Option<String> {
    let Image(members) = serde_json::from_str(object).ok()?;
    let members = members.iter().map(|(name, json)| {
        format!("{}:{}", Value::from(&**name), edit(name, json).as_deref().unwrap_or(json))
    });
    Some(format!("{{{}}}", members.collect::<Vec<_>>().join(",")))
}
