//! Decides which requests a change becomes if each request carries one row. No I/O.

use highwater_cdc::decode::{ChangeEvent, Image, Operation};
use highwater_cdc::rules::RowFormat;
use highwater_cdc::rules::events::FilterTransition;
use highwater_cdc::schema::CHANGES_REPLACED;
use serde_json::value::RawValue;

use super::copy::omitted::listed_columns;
use super::key_image;
use super::rewrite::object;
use crate::addressing::{Routing, RowFacts};
use crate::settings::{EventSettings, Mode};

/// One request of a change.
pub(super) struct RequestPart {
    pub(super) operation: Operation,
    /// The key that a row has left, if this request deletes the row there.
    pub(super) old_key: Option<String>,
    /// Whether it is one of the two requests of an update that changes the key.
    is_key_change: bool,
}

/// Splits a change into requests. The error continues a sentence about the record.
pub(super) fn parts(
    change: &ChangeEvent<'_>,
    settings: &EventSettings,
) -> Result<Vec<RequestPart>, String> {
    let single_part = |operation| RequestPart { operation, old_key: None, is_key_change: false };
    let layout = settings.layout();
    let is_per_row = layout.is_per_row;
    Ok(match change.operation {
        // A tombstone without a table follows the delete of the same row.
        Operation::Tombstone
            if change.table.is_none()
                && (is_per_row || layout.routing >= Routing::SeparatesDeletes) =>
        {
            Vec::new()
        }
        operation if !is_per_row => vec![single_part(operation)],
        Operation::Ddl | Operation::SnapshotBegin | Operation::SnapshotEnd => Vec::new(),
        Operation::Truncate if settings.mode == Some(Mode::Copy) => {
            return Err("is a TRUNCATE, which a request for one row cannot express, so the \
                        receiver's rows must be removed by hand"
                .to_owned());
        }
        Operation::Truncate => {
            let rules = settings.names.rules;
            return Err(format!(
                "is a TRUNCATE, which a request for one row cannot express; {rules} can exclude it"
            ));
        }
        // This gap has no row that could be repaired, and both modes warn about it.
        Operation::Gap if settings.mode.is_some() && is_replaced_by_snapshot(change) => {
            vec![single_part(Operation::Gap)]
        }
        Operation::Gap => {
            return Err("stands for a row that the source could not deliver".to_owned());
        }
        Operation::Update if let old_key @ Some(_) = old_key(change) => {
            vec![
                RequestPart { operation: Operation::Delete, old_key, is_key_change: true },
                RequestPart { operation: Operation::Insert, old_key: None, is_key_change: true },
            ]
        }
        operation => vec![single_part(operation)],
    })
}

/// Returns true for the gap record that replaces changes which the source lost to DDL.
pub(super) fn is_replaced_by_snapshot(change: &ChangeEvent<'_>) -> bool {
    change.envelope.code.as_deref() == Some(CHANGES_REPLACED)
}

/// Returns an update's old key, if it differs from the new one.
pub(super) fn old_key(change: &ChangeEvent<'_>) -> Option<String> {
    let new = key_image(change.key)?;
    let before = Image::parse(change.envelope.before?)?;
    let old = new.0.iter().map(|(name, _)| Some((&**name, before.value(name)?)));
    let old = old.collect::<Option<Vec<_>>>()?;
    old.iter().any(|(name, value)| new.value(name) != Some(value)).then(|| object(old))
}

impl RequestPart {
    /// Returns true for a gap that no request for a row can express.
    pub(super) fn is_notice(&self, settings: &EventSettings) -> bool {
        self.operation == Operation::Gap && settings.is_per_row()
    }

    const fn is_delete(&self) -> bool {
        matches!(self.operation, Operation::Delete | Operation::Tombstone)
    }

    /// Returns the columns whose values the request's row lacks.
    fn omitted<'a>(&self, change: &'a ChangeEvent<'_>) -> Vec<&'a str> {
        if !self.is_delete() {
            return listed_columns(change);
        }
        change
            .states
            .unchanged
            .iter()
            .chain(&change.states.unavailable)
            .map(String::as_str)
            .collect()
    }

    /// Returns the row, without the placeholders of values that the change lacks.
    pub(super) fn body(
        &self,
        change: &ChangeEvent<'_>,
        transition: Option<FilterTransition>,
        format: RowFormat<'_>,
    ) -> Result<String, &'static str> {
        // The new row of this update fails the condition.
        if transition.is_some() && change.envelope.after.is_none() {
            return Ok("null".to_owned());
        }

        let image = if self.is_delete() { change.envelope.before } else { change.envelope.after };
        let Image(columns) = image.and_then(Image::parse).ok_or("has no row")?;
        let columns = columns.iter().map(|(name, json)| (&**name, *json));
        let omitted = self.omitted(change);
        let row =
            RawValue::from_string(object(columns.filter(|(name, _)| !omitted.contains(name))));
        Ok(format.write(&row.map_err(|_| "has no row")?))
    }

    /// Returns the facts that a plain row lacks.
    pub(super) fn facts<'a>(
        &self,
        change: &'a ChangeEvent<'_>,
        transition: Option<FilterTransition>,
    ) -> RowFacts<'a> {
        RowFacts { omitted: self.omitted(change), transition, is_key_change: self.is_key_change }
    }
}
