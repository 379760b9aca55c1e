//! Builds and stores table schemas for databases whose catalog gives every column a permanent id.

use highwater_connector::{Column, TableIdentity};

use super::{Context, DatabaseSource};
use crate::columns::{ColumnName, Followed, SourceTable};
use crate::encode::json_type;
use crate::generated::Inputs;
use crate::schema::described_types::DescribedTypes;
use crate::schema::{ColumnSchema, Key, LogicalType, ObservedColumns, SchemaChange, TableSchema};
use crate::settings::ChangeHandling;
use crate::source::warning_code::RULE_OUTDATED;
use crate::source::{Job, Name as _, Result};

/// The warning category for columns that stay hidden because a rule matches their former name.
const HIDDEN_COLUMN: &str = "hidden column";

/// One version of a table, as the database defines it.
#[derive(Clone, Debug)]
pub struct CatalogTable<'a> {
    /// The names of the database, the schema and the table.
    pub names: [&'a str; 3],
    /// The table's id, and the ids of the columns that were dropped from it.
    pub identity: TableIdentity,
    /// The position from which this version applies, as text that sorts in log order.
    pub since: &'a str,
    /// All columns, in the order of a row's cells.
    pub columns: Vec<CatalogColumn>,
}

/// A column of a [`CatalogTable`].
#[derive(Clone, Debug)]
pub struct CatalogColumn {
    /// The id, which survives a rename and is never used again (rule R9).
    pub id: String,
    /// The column's name.
    pub name: String,
    /// The type as the database spells it.
    pub source_type: String,
    /// The type of the values in records.
    pub logical_type: LogicalType,
    /// Whether the column may be NULL.
    pub is_nullable: bool,
    /// Whether the column is part of the primary key.
    pub is_key: bool,
}

/// The result of [`Context::describe`].
#[derive(Clone, Debug)]
pub struct Described {
    /// The schema of the table's records, with the column rules applied.
    pub schema: TableSchema,
    /// The difference from the previous version. `None` on per-table topics, which have no DDL records.
    pub change: Option<SchemaChange>,
}

impl<S: DatabaseSource> Context<S> {
    /// Builds a table's record schema with column exclusions and masks applied. If this table
    /// version is new, also appends its description for the schema topic.
    ///
    /// # Errors
    /// When the table's topic name is invalid or belongs to another table.
    pub fn describe(&mut self, name: &S::Name, table: CatalogTable<'_>) -> Result<Described> {
        let qualified = name.to_string();
        let plain = name.plain();
        let Followed { rules, hidden, warnings, revealed } = self.follow_rules(name, &table);
        let CatalogTable { names, identity, since, columns } = table;
        let primary_key = || (0..columns.len()).filter(|index| columns[*index].is_key).collect();
        let key: Vec<usize> = rules
            .key(&plain, columns.iter().map(|column| column.name.as_str()))
            .unwrap_or_else(primary_key);

        // The record schema has every column. The description lists only those that are delivered or in the key.
        let mut schemas = Vec::new();
        let mut described_columns = Vec::new();
        let mut types = DescribedTypes::default();
        for (index, column) in columns.into_iter().enumerate() {
            let mut schema =
                ColumnSchema::new(&column.name, column.logical_type, column.is_nullable);
            rules.apply(&plain, &mut schema, None);
            if !schema.is_excluded || key.contains(&index) {
                types.add(&column.source_type, schema.logical_type.clone());
                described_columns.push(Column {
                    id: Some(column.id),
                    name: column.name,
                    type_id: column.source_type.clone(),
                    source_type: column.source_type,
                    json_type: json_type(&schema.logical_type, self.shared().modes.as_ref()).into(),
                    nullable: column.is_nullable,
                    key: key.contains(&index),
                });
            }
            schemas.push(schema);
        }

        let identity = TableIdentity { hidden, ..identity };
        let observed = ObservedColumns {
            columns: described_columns,
            keys_certain: true,
            nulls_certain: true,
            identity,
        };
        let resolved = self.output.history.resolve_typed(
            &qualified,
            observed,
            Inputs::default(),
            types,
            (since, 0),
        );

        if warnings.is_empty() {
            self.warnings.clear(HIDDEN_COLUMN, name);
        } else {
            self.warnings.warn(HIDDEN_COLUMN, RULE_OUTDATED, name, warnings.join("; "));
        }
        if resolved.fresh {
            self.repair_revealed(name, &revealed);
            self.output.description(&resolved.description, self.position());
        }

        let key = if key.is_empty() { Key::None } else { Key::Columns(key) };
        let topic = self.output.topic(name)?;
        let version = resolved.description.version;
        let change = if self.shared().is_per_table { None } else { resolved.change };
        Ok(Described { schema: TableSchema::new(names, topic, version, schemas, key), change })
    }

    fn follow_rules(&self, name: &S::Name, table: &CatalogTable<'_>) -> Followed {
        let column_name = |column: &CatalogColumn| ColumnName {
            id: Some(column.id.clone()),
            name: column.name.clone(),
            ..ColumnName::default()
        };
        let source_table = SourceTable {
            table: &name.to_string(),
            names: &[name.plain()],
            related: &[],
            identity: &table.identity,
            columns: &table.columns.iter().map(column_name).collect::<Vec<_>>(),
        };
        self.shared().options.columns.follow(&self.output.history, &source_table, (table.since, 0))
    }

    /// Queues a snapshot of a table whose `revealed` columns are no longer excluded or masked,
    /// because consumers lack their values in existing rows.
    ///
    /// If automatic snapshots are disabled, it marks the table as stale instead.
    fn repair_revealed(&mut self, name: &S::Name, revealed: &[String]) {
        if revealed.is_empty() {
            return;
        }

        let reason = format!("a rule no longer hides its columns {}", revealed.join(", "));
        if self.shared().handling(ChangeHandling::Warn) == ChangeHandling::Snapshot {
            self.jobs.queue(name, Job { reason: Some(reason), ..Job::default() });
        } else {
            self.jobs.mark_stale(name, reason);
        }

        // Store the job before the new description, which no longer shows that the columns were hidden.
        self.save_state();
    }
}
