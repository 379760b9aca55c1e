//! Builds one sample document for the preview of a destination with `documents`.
//!
//! A document is a row whose members are fields with the rows of other tables. Each member takes
//! one query of the source for each outer row. A sampled cell has the source's value (`read`),
//! which is only for joins, and the value after the destination's masks (`shown`). The `view` has
//! the destination's lists and rules.

use highwater_api::build;
use highwater_api::lifecycle::TablePreview;
use highwater_control::error::CommandError;
use highwater_control::kind::internal::OutlineMember;
use highwater_verify::{Database, Engine};
use serde_json::{Map, Value};

use super::binding::DestinationView;
use super::preview::{SampledRow, sample};

type Result<T> = std::result::Result<T, CommandError>;

/// Returns the document of the first sampled row of `table`. Its values are the source's texts.
pub(super) async fn preview_document(
    source: &mut Database,
    view: &DestinationView<'_>,
    destination: &str,
    table: &str,
    members: &[OutlineMember],
) -> Result<TablePreview> {
    let mut rows = Vec::new();
    if let Some(row) = sample(source, view, table, "TRUE").await?.first() {
        rows.push(vec![Some(document(source, view, row, members).await?.to_string())]);
    }

    Ok(build!(TablePreview {
        destination: destination.to_owned(),
        table: view.sent_name(table),
        columns: vec!["document".to_owned()],
        rows
    }))
}

/// Returns a row with a sample of each member's rows. It has only the values that may be shown.
async fn document(
    source: &mut Database,
    view: &DestinationView<'_>,
    row: &SampledRow,
    members: &[OutlineMember],
) -> Result<Value> {
    let cells = row.iter().map(|cell| (cell.name.clone(), Value::from(cell.shown.clone())));
    let mut object: Map<String, Value> = cells.collect();

    for member in members {
        let mut nested = Vec::new();
        if let Some(condition) = condition(source.engine, view, row, member) {
            for row in sample(source, view, &member.table, &condition).await? {
                nested.push(Box::pin(document(source, view, &row, &member.members)).await?);
            }
        }
        let value = if member.is_many { nested.into() } else { nested.pop().unwrap_or_default() };
        object.insert(member.name.clone(), value);
    }
    Ok(Value::Object(object))
}

/// Returns the SQL that selects a member's rows, or `None` if the outer row has NULL in a join column.
fn condition(
    engine: Engine,
    view: &DestinationView<'_>,
    outer: &SampledRow,
    member: &OutlineMember,
) -> Option<String> {
    let shape = view.bind(&member.table).ok()?;
    let inner = view.columns(&member.table, shape.as_ref());

    let mut equalities = Vec::new();
    for (at, by) in member.by.iter().enumerate() {
        // Each column of `by` pairs with the other table's key column at the same position. `by` is
        // in the inner table for `many`, and in the outer one for `one`.
        let (outer_cell, inner_column) = if member.is_many {
            let key = outer.iter().filter(|cell| cell.is_key).nth(at)?;
            (key, inner.iter().find(|column| column.name == by.as_str())?)
        } else {
            let key = inner.iter().filter(|column| column.source.described.key).nth(at)?;
            (outer.iter().find(|cell| cell.name == *by)?, key)
        };

        // The source is queried, so the condition needs its column names and its unmasked values.
        let described = &inner_column.source.described;
        let text = outer_cell.read.as_deref()?;
        let literal = match text.strip_prefix("\\x") {
            Some(hex) if engine == Engine::MySql && described.source_type.contains("binary") => {
                format!("UNHEX({})", engine.literal(hex))
            }
            _ => engine.literal(text),
        };
        equalities.push(format!("{} = {literal}", engine.quoted(&described.name)));
    }
    Some(equalities.join(" AND "))
}
