//! Removes the hidden columns from a trail's record, so that not even its dead letter has them. No I/O.

use highwater_cdc::decode::{ChangeEvent, Image, key_columns};
use highwater_cdc::defaults;
use highwater_cdc::schema::{SchemaAction, SchemaChange};
use highwater_connector::{ColumnStates, LogRecord, STATES_HEADER};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::selector::TableDecision;

/// Returns the name of a hidden column that is part of the table's or the record's key.
pub(super) fn hidden_key<'a>(
    decision: &'a TableDecision,
    event: &ChangeEvent<'_>,
) -> Option<&'a str> {
    if decision.hidden.is_empty() {
        return None;
    }

    let key = event.key.and_then(key_columns).and_then(Image::parse);
    decision.hidden.iter().map(|column| column.name.as_str()).find(|name| {
        decision.table.key_columns().any(|own| own == *name)
            || key.as_ref().is_some_and(|key| key.value(name).is_some())
    })
}

/// Returns the statement that caused a change, if its source includes it. It can quote any table's
/// values.
fn statement_of(value: &[u8]) -> Option<&RawValue> {
    #[derive(Deserialize)]
    struct QueryEnvelope<'a> {
        #[serde(borrow)]
        source: QuerySource<'a>,
    }
    #[derive(Deserialize)]
    struct QuerySource<'a> {
        #[serde(borrow)]
        query: Option<&'a RawValue>,
    }

    // Most records have none, and need no second parse.
    let text = std::str::from_utf8(value).ok().filter(|text| text.contains(r#""query":""#))?;
    serde_json::from_str::<QueryEnvelope<'_>>(text).ok()?.source.query
}

/// Returns the record without the hidden columns, or `None` if it is malformed. `event` must have
/// been decoded from `record`, and `change` replaces its schema change.
pub(super) fn narrowed(
    record: &LogRecord,
    event: &ChangeEvent<'_>,
    change: Option<SchemaChange>,
    decision: &TableDecision,
) -> Option<LogRecord> {
    let value = record.value.as_deref()?;
    let envelope = &event.envelope;
    let mut edits: Vec<(&RawValue, Vec<u8>)> = Vec::new();
    for image in [envelope.before, envelope.after].into_iter().flatten() {
        edits.push((image, narrowed_row(image, decision)?));
    }

    // A statement can quote a column's default or a partition's bounds.
    edits.extend(envelope.ddl.map(|statement| (statement, b"null".to_vec())));
    edits.extend(statement_of(value).map(|statement| (statement, b"null".to_vec())));
    if let Some((json, change)) = envelope.schema_change.zip(change) {
        edits.push((json, serde_json::to_vec(&narrowed_change(change, decision)).ok()?));
    }

    // Each part borrows from the value, so its address gives its position. All other bytes stay,
    // because the sinks' parsers rely on them.
    edits.sort_by_key(|(part, _)| part.get().as_ptr().addr());
    let mut narrowed = Vec::with_capacity(value.len());
    let mut copied_until = 0;
    for (part, replacement) in edits {
        let start = part.get().as_ptr().addr().checked_sub(value.as_ptr().addr())?;
        narrowed.extend_from_slice(value.get(copied_until..start)?);
        narrowed.extend(replacement);
        copied_until = start + part.get().len();
    }

    narrowed.extend_from_slice(value.get(copied_until..)?);

    let mut headers = record.headers.clone();
    for (_, json) in headers.iter_mut().filter(|(name, _)| name == defaults::HEADER) {
        *json = narrowed_defaults(json, decision)?.into();
    }

    if !event.states.is_empty() {
        let visible =
            |names: &[String]| names.iter().filter(|it| !decision.hides(it)).cloned().collect();
        let ColumnStates { unchanged, unavailable } = &event.states;
        let states =
            ColumnStates { unchanged: visible(unchanged), unavailable: visible(unavailable) };
        headers.retain(|(name, _)| name != STATES_HEADER);
        if !states.is_empty() {
            headers.push((STATES_HEADER.to_owned(), states.encode().into()));
        }
    }

    let from = record.from.clone();
    let key = record.key.clone();
    Some(LogRecord { from, key, value: Some(narrowed.into()), headers, ..*record })
}

fn narrowed_defaults(json: &[u8], decision: &TableDecision) -> Option<Vec<u8>> {
    #[derive(Deserialize)]
    struct DefaultsImage<'a> {
        #[serde(borrow)]
        after: Option<&'a RawValue>,
    }
    let DefaultsImage { after } = serde_json::from_slice(json).ok()?;
    let Some(after) = after else { return Some(json.to_vec()) };
    Some([&br#"{"before":null,"after":"#[..], &narrowed_row(after, decision)?, b"}"].concat())
}

fn narrowed_row(image: &RawValue, decision: &TableDecision) -> Option<Vec<u8>> {
    let mut row = Vec::with_capacity(image.get().len());
    row.push(b'{');
    for (name, json) in Image::parse(image)?.0.iter().filter(|(name, _)| !decision.hides(name)) {
        if row.len() > 1 {
            row.push(b',');
        }
        serde_json::to_writer(&mut row, name).ok()?;
        row.push(b':');
        row.extend_from_slice(json.as_bytes());
    }
    row.push(b'}');
    Some(row)
}

fn narrowed_change(mut change: SchemaChange, decision: &TableDecision) -> SchemaChange {
    change.columns.retain(|column| !decision.hides(&column.name));
    decision.conceal_bounds(&mut change.parents);
    change.actions.retain_mut(|action| match action {
        SchemaAction::ColumnRenamed { to: name, .. }
        | SchemaAction::ColumnRetyped { name, .. }
        | SchemaAction::NullabilityChanged { name, .. }
        | SchemaAction::ColumnAdded { name, .. } => !decision.hides(name),
        SchemaAction::PartitionDetached { parents } => {
            decision.conceal_bounds(parents);
            true
        }
        _ => true,
    });
    change
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_statement_of_the_source_block_is_found() {
        let found = |value: &'static str| statement_of(value.as_bytes()).map(RawValue::get);
        assert_eq!(found(r#"{"source":{"db":"a","query":"INSERT"}}"#), Some(r#""INSERT""#));
        assert_eq!(found(r#"{"after":{"query":"a"},"source":{"query":null}}"#), None);
    }
}
