//! The precomputed information for decoding the rows of one table version.

use std::sync::Arc;

use bytes::Bytes;
use highwater_cdc::columns::{Hash, Mask};
use highwater_cdc::encode::json_type;
use highwater_cdc::schema::{ColumnSchema, DeclaredType, Key, LogicalType, TableSchema};
use highwater_connector::TableDescription;

use super::hashing::hash_of;
use super::output::DebeziumSettings;
use super::value::debezium::{Rewrite, column_type};
use super::value::form::Form;
use super::value::oso;
use crate::schema::{ColumnType, KeySource, LayoutVersion};
use crate::{Code, ColumnLayout, OracleError, TableName};

/// A table version with everything precomputed that decoding its rows needs.
#[derive(Debug)]
pub(crate) struct Shape {
    pub(crate) table: Arc<TableName>,
    /// The table's schema in the database-independent types of `highwater_cdc`.
    pub(crate) schema: TableSchema,
    /// The kind of each column's values, which determines how its literals are decoded.
    pub(crate) forms: Vec<Form>,
    /// The conversion of each column's text into its record's format. Empty if no column has one.
    pub(crate) rewrites: Vec<Option<Rewrite>>,
    /// The masked columns, each as its index and, for a hashed column, its hash function.
    pub(crate) masked: Vec<(usize, Option<Hash>)>,
    /// The table version number, formatted as text for a record header.
    pub(crate) version_text: Bytes,
    /// Whether this table definition was read from the data dictionary before any further DDL
    /// changed the table. Copied from [`LayoutVersion::is_exact`].
    pub(crate) is_exact: bool,
}

/// Returns a column's type as Oracle's JDBC driver reports it.
fn declared_type(column: &ColumnLayout) -> DeclaredType {
    let name = column.type_name.as_str();
    let scale = column.scale.map(i64::from);
    let precision = column.precision.map(i64::from);
    match name {
        // A NUMBER without a precision reports 38 if it has a scale, and 0 otherwise.
        "NUMBER" => DeclaredType::new(name, precision.or(Some(scale.map_or(0, |_| 38))), scale),
        _ if name.starts_with("TIMESTAMP") => DeclaredType::new(name, scale, None),
        _ => DeclaredType::new(name, precision.or(column.length.map(i64::from)), scale),
    }
}

impl Shape {
    /// Prepares a table version for decoding.
    ///
    /// # Errors
    /// Fails if a key column is missing, excluded or masked, or if a rename left no column.
    pub(crate) fn new(
        (table, topic): (Arc<TableName>, Arc<str>),
        database: &str,
        version: &LayoutVersion,
        is_excluded: impl Fn(&str) -> bool,
        debezium: &DebeziumSettings,
    ) -> Result<Self, OracleError> {
        debezium.columns.check_rename(version)?;

        let column = |layout: &ColumnLayout| {
            let (logical_type, rewrite) = match &debezium.modes {
                _ if layout.column_type() == ColumnType::Boolean => {
                    (LogicalType::Boolean, Some(Rewrite::Boolean))
                }
                Some(modes) if debezium.columns.has_oso_types => oso::column_type(layout, modes),
                Some(modes) => column_type(layout, modes, debezium.has_legacy_decimals),
                None => (Form::of(layout).logical_type(), None),
            };
            // Redo may lack any column, so none is required.
            let mut column = ColumnSchema::new(&layout.name, logical_type, true);
            debezium.columns.apply_in(version, &mut column, layout.length.map(|it| it as usize));
            if let Some(Mask::Hash(_)) = column.mask {
                column.mask = hash_of(&debezium.columns, version, layout).map(|_| Mask::Applied);
            }

            // The value of a masked column is withheld like that of an excluded one.
            column.is_excluded |= is_excluded(&layout.name) && !is_masked(&column);
            let names = [table.without_pdb(), table.to_string()];
            debezium.options.columns.types.apply(&names, &mut column, || declared_type(layout));
            (column, rewrite)
        };
        let (mut columns, mut rewrites): (Vec<_>, Vec<_>) =
            version.columns.iter().map(column).unzip();
        if rewrites.iter().all(Option::is_none) {
            rewrites.clear();
        }

        let names = columns.iter().map(|column| column.name.as_str());
        // A key from `message.key.columns` overrides the table's own.
        let chosen = debezium.options.columns.key(&table.without_pdb(), names).unwrap_or_default();
        let chosen: Vec<_> = chosen.iter().map(|at| columns[*at].name.clone()).collect();
        let key = match &version.key.source {
            _ if !chosen.is_empty() => Key::Columns(key_indexes(&table, &columns, &chosen)?),
            KeySource::RowId => Key::RowId,
            KeySource::None => Key::None,
            _ => Key::Columns(key_indexes(&table, &columns, &version.key.columns)?),
        };
        // A required field has other bytes in Avro, so a key must match Debezium's to keep its partition.
        if let (Key::Columns(indexes), Some(_)) = (&key, &debezium.modes) {
            indexes
                .iter()
                .for_each(|at| columns[*at].is_optional = version.columns[*at].is_nullable);
        }

        let masked = (0..columns.len()).filter(|at| is_masked(&columns[*at]));
        let masked = masked
            .map(|at| (at, hash_of(&debezium.columns, version, &version.columns[at])))
            .collect();
        let names = [table.pdb.as_deref().unwrap_or(database), &table.owner, &table.table];
        Ok(Self {
            schema: TableSchema::new(names, topic, version.number, columns, key),
            forms: version.columns.iter().map(Form::of).collect(),
            rewrites,
            masked,
            version_text: Bytes::from(version.number.to_string()),
            is_exact: version.is_exact,
            table,
        })
    }

    /// Returns the description of this table version, with the columns, types and key as they
    /// appear in records.
    pub(crate) fn description(
        &self,
        version: &LayoutVersion,
        from: (&str, u64),
        debezium: &DebeziumSettings,
    ) -> TableDescription {
        let captured = || self.schema.columns().iter().filter(|column| !column.is_excluded);
        let mut description =
            version.description(from, |name| captured().all(|it| it.name != name));
        for (described, column) in description.columns.iter_mut().zip(captured()) {
            described.key = self.schema.key_columns().any(|(_, key)| key.name == column.name);
            if let Some(modes) = &debezium.modes {
                described.json_type = json_type(&column.logical_type, Some(modes)).to_owned();
            }
        }
        description
    }

    /// Returns the index of a column. `expected` is tried first, because statements name columns in
    /// the table's order.
    pub(crate) fn place(&self, name: &str, expected: usize) -> Option<usize> {
        let columns = self.schema.columns();
        let has_name = |it: &ColumnSchema| it.name == name;
        let is_expected = columns.get(expected).is_some_and(has_name);
        if is_expected { Some(expected) } else { columns.iter().position(has_name) }
    }

    /// Returns the name of the column at `index`.
    pub(crate) fn name(&self, index: usize) -> &str {
        self.schema.columns().get(index).map_or("", |column| &column.name)
    }
}

fn is_masked(column: &ColumnSchema) -> bool {
    column.mask.as_ref().is_some_and(Mask::hides)
}

fn key_indexes(
    table: &TableName,
    columns: &[ColumnSchema],
    keys: &[String],
) -> Result<Vec<usize>, OracleError> {
    let index = |key: &String| {
        let is_key = |it: &ColumnSchema| it.name == *key && !it.is_excluded && !is_masked(it);
        let index = columns.iter().position(is_key);
        index.ok_or_else(|| {
            OracleError::new(
                Code::Decode,
                format!(
                    "key column {key} of {table} is excluded, is masked or does not exist"
                ),
                "remove the column from cdc.columns.exclude, or set a different key in cdc.key.columns",
            )
        })
    };
    keys.iter().map(index).collect()
}
