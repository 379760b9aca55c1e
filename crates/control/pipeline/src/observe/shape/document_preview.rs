//! Builds one sample document for the preview of a destination with `documents`.
//!
//! A document is a row whose members are fields with the rows of other tables. Each member takes
//! one query of the source for each outer row. A sampled cell has the source's value (`read`),
//! which is only for joins, and the value after the destination's masks (`shown`). The `view` has
//! the destination's lists and rules.

use std::collections::BTreeMap;

use highwater_api::lifecycle::TablePreview;
use highwater_connector::name_parts;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{OutlineMember, referenced_columns};
use highwater_pipeline_traits::selection::qualified;
use highwater_verify::{Database, Engine, TableName};
use serde_json::{Map, Value};

use super::binding::{DestinationView, SentColumn};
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
        rows.push(vec![Some(document(source, view, table, row, members).await?.to_string())]);
    }

    Ok(TablePreview {
        destination: destination.to_owned(),
        table: view.sent_name(table),
        columns: vec!["document".to_owned()],
        rows,
    })
}

/// Returns a row with a sample of each member's rows. It has only the values that may be shown.
async fn document(
    source: &mut Database,
    view: &DestinationView<'_>,
    table: &str,
    row: &SampledRow,
    members: &[OutlineMember],
) -> Result<Value> {
    let cells = row.iter().map(|cell| (cell.name.clone(), Value::from(cell.shown.clone())));
    let mut object: Map<String, Value> = cells.collect();

    for member in members {
        let mut nested = Vec::new();
        let (referring, referred) = member.sides(table);
        let foreign_keys = foreign_keys(source, referring, referred).await?;
        if let Some(to) = referenced_fields(view, referring, referred, &member.by, &foreign_keys)
            && let Some(condition) = condition(source.engine, view, row, member, &to)
        {
            for row in sample(source, view, &member.table, &condition).await? {
                nested.push(
                    Box::pin(document(source, view, &member.table, &row, &member.members)).await?,
                );
            }
        }
        let value = if member.is_many { nested.into() } else { nested.pop().unwrap_or_default() };
        object.insert(member.name.clone(), value);
    }
    Ok(Value::Object(object))
}

/// Reads the foreign keys from one table to another. Each has the referring column for each referenced one.
async fn foreign_keys(
    source: &mut Database,
    referring: &str,
    referred: &str,
) -> Result<Vec<BTreeMap<String, String>>> {
    let Ok([schema, table]) = <[String; 2]>::try_from(name_parts(referring)) else {
        return Ok(Vec::new());
    };
    let mut keys = source.referring_columns(&[TableName { schema, table }]).await?;
    keys.retain(|(key, _)| {
        qualified(&key.table) == referring && qualified(&key.parent) == referred
    });
    Ok(keys.into_iter().map(|(_, columns)| columns).collect())
}

/// Returns the destination's name of the column to which each of `by` refers.
fn referenced_fields(
    view: &DestinationView<'_>,
    referring: &str,
    referred: &str,
    by: &[String],
    foreign_keys: &[BTreeMap<String, String>],
) -> Option<Vec<String>> {
    let shapes = [view.bind(referring).ok()?, view.bind(referred).ok()?];
    let referring = view.columns(referring, shapes[0].as_ref());
    let referred = view.columns(referred, shapes[1].as_ref());

    let by = by.iter().map(|name| referring.iter().find(|it| it.name == name).map(source_name));
    let by = by.collect::<Option<Vec<_>>>()?;
    let key: Vec<_> =
        referred.iter().filter(|it| it.source.described.key).map(source_name).collect();
    let to = referenced_columns(&by, &key, &Vec::from_iter(foreign_keys)).ok()?.unwrap_or(key);

    let field = |name: &&str| referred.iter().find(|it| source_name(it) == *name);
    to.iter().map(|name| Some(field(name)?.name.to_owned())).collect()
}

fn source_name<'a>(column: &SentColumn<'a>) -> &'a str {
    &column.source.described.name
}

/// Returns the SQL that selects a member's rows, or `None` if the outer row has NULL in a join column.
fn condition(
    engine: Engine,
    view: &DestinationView<'_>,
    outer: &SampledRow,
    member: &OutlineMember,
    to: &[String],
) -> Option<String> {
    let shape = view.bind(&member.table).ok()?;
    let inner = view.columns(&member.table, shape.as_ref());

    let mut equalities = Vec::new();
    for (by, to) in member.by.iter().zip(to) {
        let (outer_name, inner_name) = if member.is_many { (to, by) } else { (by, to) };
        let outer_cell = outer.iter().find(|cell| cell.name == *outer_name)?;
        let inner_column = inner.iter().find(|column| column.name == inner_name)?;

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
