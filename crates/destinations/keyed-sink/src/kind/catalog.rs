//! Lists the tables of a plan, in the form in which its sink will receive them.
//!
//! A *plan* checks a destination before its sink exists, so the source may not have described its tables yet.
//! This module predicts those descriptions from the database's catalog. It chooses the partitions and the key
//! as the source will, and then applies the destination's *shape*: its renames, masks and removed columns.

use std::collections::{BTreeMap, BTreeSet};

use highwater_cdc::columns::ColumnRules;
use highwater_cdc::rules::shape::ShapedColumn;
use highwater_cdc::schema::described_types::DescribedTypes;
use highwater_connector::{Column, Config, Dialect, TableDescription, name_parts, qualified_name};
use highwater_pipeline_traits::connector::is_set;
use highwater_pipeline_traits::kind::{DocumentOutline, Draft, ReceivedTable, ReceivedTables};
use highwater_pipeline_traits::selection::Narrowing;
use highwater_pipeline_traits::server::Server;
use highwater_pipeline_traits::text::safe;
use highwater_verify::{Database, Engine};
use serde_json::Value;

use super::CommandResult;
use super::references::{Reference, read_references};
use super::settings::settings_of;
use crate::keyed::{Field, fields_of};

/// The setting with which PostgreSQL sends the rows of partitions under their root's name.
const VIA_ROOT: &str = "publish.via.partition.root";

/// The columns of the indexes that PostgreSQL's tables use as their replica identity.
const IDENTITY_COLUMNS: &str = "
    SELECT nspname::text, relname::text, attname::text
    FROM pg_index JOIN pg_class c ON c.oid = indrelid JOIN pg_namespace n ON n.oid = relnamespace
    JOIN pg_attribute ON attrelid = c.oid AND attnum = ANY ((indkey::int2[])[0:indnkeyatts - 1])
    WHERE indisreplident";

/// A table that the sink will receive.
#[derive(Clone, Default)]
pub struct PlannedTable {
    /// The qualified name in the source.
    pub source: String,
    /// The qualified name after the destination's renames.
    pub name: String,
    /// The members of its documents.
    pub fields: Vec<Field>,
    /// A column of the key that the destination masks.
    pub masked_key: Option<String>,
    /// The name of each received column's field, by the column's name in the source.
    pub field_names: BTreeMap<String, String>,
    /// The fields that the source or the destination masks.
    pub masked_fields: BTreeSet<String>,
    /// Its foreign keys. They are only read for a destination with documents.
    pub references: Vec<Reference>,
    /// Whether the source usually ignores case when it compares texts.
    pub ignores_case: bool,
}

/// Reads the source's catalog. Returns `None` if only the running connector can read it. `sink` is the
/// configuration that the sink will have.
pub(super) async fn planned_tables(
    api: &dyn Server,
    draft: &mut Draft,
    sink: &Value,
) -> CommandResult<Option<Vec<PlannedTable>>> {
    let mut source = draft.select_tables(api).await?;
    let Some(received) = ReceivedTables::read(api, draft, source.as_mut()).await? else {
        return Ok(None);
    };

    let keys = KeyChoice::read(draft, source.as_mut()).await?;
    let mut references = BTreeMap::new();
    if !DocumentOutline::of_sink(sink).roots.is_empty() {
        references = read_references(api.operator(), draft, source.as_mut()).await?;
    }

    warn_about_partitions(api, draft, &received);

    // The records of a partitioned table have either its root's name, or those of its partitions.
    let publishes_roots = is_set(&draft.source_config, VIA_ROOT, "true");
    let published = received.tables.iter().filter(|(_, table)| match publishes_roots {
        true => !table.parents.iter().any(|parent| received.tables.contains_key(parent)),
        false => !table.is_partitioned,
    });
    let descriptions: Vec<_> = published
        .map(|(name, table)| predict_description(name, table, &keys, received.dialect))
        .collect();

    // The shape is taken from the source's own descriptions, which know the former names of tables and
    // columns. A new table has none yet, and gets its shape from the predicted description.
    let from_source = draft.narrowing(api).await?;
    let from_catalog = Narrowing::new(sink, &descriptions)?;
    let planned = descriptions.into_iter().map(|description| {
        let table = &description.table;
        let name = from_source.copy_name(table).unwrap_or_else(|| table.clone());
        // Other checks report a rule that cannot be applied.
        let shape = from_source.shape_of(table).or_else(|| from_catalog.shape_of(table));
        let rules = shape.and_then(|it| it.as_ref().ok()).map(|it| it.columns());
        let is_joinable = |column: &Column| {
            let mut references = references.values().flatten();
            column.key
                || references
                    .any(|it| it.parent == *table && it.referring.contains_key(&column.name))
        };
        let has_citext_key = description
            .columns
            .iter()
            .any(|it| it.source_type.ends_with("citext") && is_joinable(it));

        let mut planned = apply_rules(description, name, rules.unwrap_or_default());
        planned.add_source_masks(&keys.configured);
        planned.references = references.get(&planned.source).cloned().unwrap_or_default();
        planned.ignores_case =
            has_citext_key || matches!(received.dialect, Dialect::MySql | Dialect::SqlServer);
        planned
    });
    Ok(Some(planned.collect()))
}

/// Warns a new sink that each partition becomes a table, unless the source's setting says so explicitly.
fn warn_about_partitions(api: &dyn Server, draft: &Draft, received: &ReceivedTables) {
    if draft.stored_sink.is_none()
        && draft.source_config[VIA_ROOT].is_null()
        && let Some((name, _)) = received.tables.iter().find(|(_, table)| table.is_partitioned)
    {
        api.operator().warn(&format!(
            "each partition of {} is a table of its own in this destination; for one table, give the \
             source the setting {VIA_ROOT}: true",
            safe(name)
        ));
    }
}

impl PlannedTable {
    /// Adds the fields that the source's own rules restrict to those that the destination masks.
    fn add_source_masks(&mut self, rules: &ColumnRules) {
        let table = name_parts(&self.source).join(".");
        for (column, field) in &self.field_names {
            if rules.restricts(&table, [column.as_str()].into_iter()) {
                self.masked_fields.insert(field.clone());
            }
        }
    }
}

/// The facts from which the source chooses the key of a table's records.
struct KeyChoice {
    /// The source's rules for columns, with its `message.key.columns`.
    configured: ColumnRules,
    /// The qualified table and the name of each column that is in a replica identity's index.
    identities: BTreeSet<(String, String)>,
}

impl KeyChoice {
    async fn read(draft: &Draft, source: Option<&mut Database>) -> CommandResult<Self> {
        let mut identities = BTreeSet::new();
        if let Some(source) = source
            && source.engine == Engine::Postgres
        {
            let rows = source.rows(IDENTITY_COLUMNS).await?;
            for [schema, table, column] in rows.into_iter().flat_map(<[String; 3]>::try_from) {
                identities.insert((qualified_name(&schema, &table), column));
            }
        }

        // The source's own validation reports an invalid setting.
        let settings = settings_of(&draft.source_config);
        let config = settings.iter().fold(Config::default(), |all, (key, it)| all.with(key, it));
        let configured = ColumnRules::read(&config);
        Ok(Self { configured: configured.unwrap_or_default(), identities })
    }

    /// Returns the positions of the configured key, or else the replica identity, or else the primary key.
    fn key_positions(&self, name: &str, table: &ReceivedTable) -> Vec<usize> {
        let columns = &table.columns;
        let names = columns.iter().map(|column| column.name.as_str());
        if let Some(configured) = self.configured.key(&table.name.to_string(), names) {
            return configured;
        }

        let mut key: Vec<_> = (0..columns.len())
            .filter(|at| self.identities.contains(&(name.to_owned(), columns[*at].name.clone())))
            .collect();
        if key.is_empty() {
            key.extend((0..columns.len()).filter(|at| columns[*at].is_key));
        }
        key
    }
}

fn predict_description(
    name: &str,
    table: &ReceivedTable,
    keys: &KeyChoice,
    dialect: Dialect,
) -> TableDescription {
    let key = keys.key_positions(name, table);
    let columns = table.columns.iter().enumerate().map(|(at, column)| Column {
        name: column.name.clone(),
        source_type: column.declared.clone(),
        key: key.contains(&at),
        nullable: !key.contains(&at),
        ..Column::default()
    });

    let mut description = TableDescription {
        table: name.to_owned(),
        version: 1,
        columns: columns.collect(),
        ..TableDescription::default()
    };
    DescribedTypes::new(dialect).store_in(&mut description);
    description
}

/// Renames and removes columns as the destination's `rules` do.
fn apply_rules(
    mut description: TableDescription,
    name: String,
    rules: &[ShapedColumn],
) -> PlannedTable {
    let mut planned = PlannedTable { name, ..PlannedTable::default() };
    description.columns.retain_mut(|column| {
        let rule = rules.iter().find(|rule| rule.source == column.name);
        let is_masked = rule.is_some_and(|rule| rule.mask.is_some());
        if column.key && is_masked {
            planned.masked_key = Some(column.name.clone());
        }

        // A column without a rule keeps its name. A rule without a target removes the column.
        let target = rule.map_or(Some(&column.name), |rule| rule.target.as_ref());
        let Some(field) = target.cloned() else { return false };
        if is_masked {
            planned.masked_fields.insert(field.clone());
        }

        let source_name = std::mem::replace(&mut column.name, field.clone());
        planned.field_names.insert(source_name, field);
        true
    });
    PlannedTable { fields: fields_of(&description), source: description.table, ..planned }
}
