//! Reads a few rows of the source, and shows them as each destination would get them.

use std::collections::BTreeMap;

use highwater_api::lifecycle::TablePreview;
use highwater_cdc::rules::SourceColumn;
use highwater_cdc::rules::shape::TableShape;
use highwater_connector::name_parts;
use highwater_pipeline_traits::endpoint::STATEMENT_TIMEOUT;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{DOCUMENTS, DocumentOutline, Settings, setting};
use highwater_pipeline_traits::text::cut;
use highwater_verify::{Database, Engine};

use super::binding::{DestinationView, SentColumn, target_name};
use super::document_preview::preview_document;
use crate::model::pipeline::Kind;
use crate::model::refused;
use crate::model::selection::is_opaque;
use crate::observe::checks::Checks;
use crate::plan::changes::{Changes, DestinationChange};

type Result<T> = std::result::Result<T, CommandError>;

const SHOWN_TABLES: usize = 20;
const SHOWN_ROWS: usize = 3;
const SHOWN_CHARACTERS: usize = 48;

/// The rows among which matching ones are looked for. The source never scans a whole table.
pub(super) const SAMPLED_ROWS: usize = 1_000;

/// Returns a setting that changes rows in a way that a preview cannot show.
fn unshown_setting(config: &Settings) -> Option<&String> {
    let changes_rows = |key: &str| {
        ["transforms", "field.", "snapshot.select."].iter().any(|start| key.starts_with(start))
            || is_opaque(config, key)
    };
    config.iter().find(|(key, value)| !value.is_empty() && changes_rows(key)).map(|(key, _)| key)
}

impl Checks<'_> {
    /// Returns a few rows of each destination's tables, beginning with those that have rules.
    pub(crate) async fn preview(&self, changes: &Changes<'_>) -> Result<Vec<TablePreview>> {
        let operator = self.context.api.operator();
        let mut previews = Vec::new();
        let Some(mut endpoint) = self.endpoint(&changes.source.after)? else {
            operator.warn(
                "there is no preview, because only a running pipeline reads this source's rows",
            );
            return Ok(previews);
        };

        let tables = Box::pin(self.known_tables(changes)).await?;
        let mut source = endpoint.connect(operator, STATEMENT_TIMEOUT).await?;
        if source.engine == Engine::MySql {
            source.rows("SET time_zone = '+00:00'").await?;
        }

        for destination in changes.destinations.iter().filter(|it| it.wanted.kind != Kind::Sink) {
            let DestinationChange { wanted, change, .. } = destination;
            let key = &wanted.spec.key;
            if let Some(setting) =
                unshown_setting(&changes.source.after).or(unshown_setting(&change.after))
            {
                self.warn(format!(
                    "{key} has no preview, because it could not show the effect of {setting}"
                ));
                continue;
            }

            let view = self.view(&tables, destination)?;
            let mut selected = view.selected();
            let documents =
                DocumentOutline::parse(setting(&change.after, DOCUMENTS)).unwrap_or_default();
            selected.retain(|table| !documents.is_only_nested(table));
            selected.sort_by_cached_key(|table| {
                !documents.roots.contains_key(*table) && matches!(view.bind(table), Ok(None))
            });
            if selected.len() > SHOWN_TABLES {
                operator.note(&format!(
                    "The preview of {key} has {SHOWN_TABLES} of {} tables.",
                    selected.len()
                ));
            }

            for table in selected.into_iter().take(SHOWN_TABLES) {
                let preview = match documents.roots.get(table) {
                    Some(members) => {
                        preview_document(&mut source, &view, key, table, members).await
                    }
                    None => preview_table(&mut source, &view, key, table).await,
                };
                match preview {
                    Ok(preview) => previews.push(preview),
                    Err(error) => {
                        self.warn(format!("{table} has no preview in {key}: {}", error.what))
                    }
                }
            }
        }
        Ok(previews)
    }
}

/// One column of a row that a destination would get.
pub(super) struct SampledCell {
    /// The column's name in the destination.
    pub(super) name: String,
    /// The source's value, which must not be shown.
    pub(super) read: Option<String>,
    pub(super) shown: Option<String>,
}

pub(super) type SampledRow = Vec<SampledCell>;

async fn preview_table(
    source: &mut Database,
    view: &DestinationView<'_>,
    key: &str,
    table: &str,
) -> Result<TablePreview> {
    let shape = view.bind(table).map_err(|error| refused(error.what, error.remedy))?;
    let sent = view.columns(table, shape.as_ref());
    let sampled = sample(source, view, table, "TRUE").await?;
    let rows = sampled.into_iter().map(|row| row.into_iter().map(|cell| cell.shown).collect());

    Ok(TablePreview {
        destination: key.to_owned(),
        table: target_name(table, shape.as_ref()),
        columns: sent.iter().map(|column| column.name.to_owned()).collect(),
        rows: rows.collect(),
    })
}

/// Reads a few of the rows that meet both an SQL `condition` and the destination's own.
pub(super) async fn sample(
    source: &mut Database,
    view: &DestinationView<'_>,
    table: &str,
    condition: &str,
) -> Result<Vec<SampledRow>> {
    let engine = source.engine;
    let shape = view.bind(table).map_err(|error| refused(error.what, error.remedy))?;
    let shape = shape.as_ref();
    let sent = view.columns(table, shape);
    let tested = shape.map(TableShape::tested_columns).unwrap_or_default();

    let mut names = Vec::new();
    let mut expressions = Vec::new();
    for column in view.tables.catalog.tables.get(table).into_iter().flatten() {
        let name = column.described.name.as_str();
        let sent_column =
            sent.iter().find(|it| it.source.described.name == name && !it.is_masked_by_source);
        let mask = sent_column.and_then(|it| it.shaped?.mask.as_ref());
        // A condition and most masks need the whole value. Any other value is only shown, and so is truncated.
        let is_whole = tested.contains(&name) || mask.is_some_and(|it| !it.spec().is_fixed());

        if is_whole || sent_column.is_some() {
            names.push(name);
            expressions.push(marked_text(engine, column, is_whole));
        }
    }

    let quoted: Vec<_> = name_parts(table).iter().map(|part| engine.quoted(part)).collect();
    let limit = if tested.is_empty() { SHOWN_ROWS } else { SAMPLED_ROWS };
    let sql = format!(
        "SELECT {} FROM {} WHERE {condition} LIMIT {limit}",
        expressions.join(", "),
        quoted.join(".")
    );

    let mut rows = Vec::new();
    for row in source.rows(&sql).await? {
        let cells = names.iter().zip(&row);
        let values: BTreeMap<_, _> =
            cells.filter_map(|(name, it)| Some((*name, it.strip_prefix('=')?))).collect();
        let matches = shape.map_or(Ok(true), |it| it.matches(|name| values.get(name).copied()));

        if matches.map_err(|error| refused(error.what, error.remedy))? && rows.len() < SHOWN_ROWS {
            rows.push(sent.iter().map(|column| sampled_cell(column, &values)).collect());
        }
    }
    Ok(rows)
}

fn sampled_cell(column: &SentColumn<'_>, values: &BTreeMap<&str, &str>) -> SampledCell {
    let described = &column.source.described;
    SampledCell {
        name: column.name.to_owned(),
        read: values.get(described.name.as_str()).map(|value| (*value).to_owned()),
        shown: shown_value(column, values),
    }
}

/// Returns the SQL for a value as records have it, after an `=` that tells it from NULL.
pub(super) fn marked_text(engine: Engine, column: &SourceColumn, is_whole: bool) -> String {
    let name = engine.quoted(&column.described.name);
    let text = match engine {
        Engine::Postgres if column.described.json_type == "boolean" => {
            format!("'=' || {name}::text")
        }
        Engine::Postgres => format!("CASE WHEN num_nulls({name}) = 0 THEN concat('=', {name}) END"),
        Engine::MySql if column.described.source_type.starts_with("bit") => {
            format!("CONCAT('=', {name} + 0)")
        }
        Engine::MySql => format!(
            "CONCAT('=', IF(CHARSET(CONCAT({name})) = 'binary', \
             CONCAT(CHAR(92 USING ascii), 'x', LOWER(HEX({name}))), CONVERT({name} USING utf8mb4)))"
        ),
    };

    if is_whole { text } else { format!("LEFT({text}, {})", SHOWN_CHARACTERS * 2) }
}

fn shown_value(column: &SentColumn<'_>, values: &BTreeMap<&str, &str>) -> Option<String> {
    if column.is_masked_by_source {
        return Some("(hidden by the source)".to_owned());
    }

    let value = values.get(column.source.described.name.as_str()).copied();
    let value = match column.shaped.and_then(|it| it.mask.as_ref()) {
        Some(mask) => mask.apply(value)?,
        None => value?.to_owned(),
    };
    Some(cut(value, SHOWN_CHARACTERS))
}
