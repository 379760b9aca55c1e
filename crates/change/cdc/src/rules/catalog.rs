//! The facts from a database's catalog with which rules are checked. Table descriptions lack
//! collations and labels, and a new source has no descriptions yet.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_connector::{Column, Dialect, TableDescription};
use serde::{Deserialize, Serialize};

use super::lineage::{DescribedTable, Lineage};
use super::warning::OldValues;
use crate::columns::ColumnRules;
use crate::schema::described_types::{DescribedTypes, database_name};
use crate::schema::{ColumnSchema, LogicalType};
use crate::types::dialect_of;

const MARIADB: &str = "mariadb";

/// The name of the source report that holds a [`SourceCatalog`].
pub const CATALOG_REPORT: &str = "rule-catalog";

/// The selected tables of a source, as its database defines them now.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SourceCatalog {
    /// The columns of each table, by its qualified name in records.
    pub tables: BTreeMap<String, Vec<SourceColumn>>,
    /// The tables whose old rows are not logged.
    pub old_values: Vec<OldValues>,
    /// The partitioned tables that contain each partition, nearest first.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub parents: BTreeMap<String, Vec<String>>,
    /// The tables from which each table inherits, directly or not.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub inherited: BTreeMap<String, Vec<String>>,
}

/// A column of a [`SourceCatalog`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SourceColumn {
    /// The column as a table description has it.
    pub described: Column,
    /// Whether records lack the column.
    pub is_excluded: bool,
    /// Whether records have the column's values masked, hashed or truncated.
    pub is_masked: bool,
    /// The type that underlies a PostgreSQL domain.
    pub base_type: Option<String>,
    /// The labels of a PostgreSQL enumeration.
    pub labels: Vec<String>,
    /// Whether a PostgreSQL collation sorts in an order other than that of code points.
    pub has_own_order: bool,
    /// Whether a PostgreSQL collation finds different texts equal.
    pub has_own_equality: bool,
    /// Whether a PostgreSQL locale changes the case of `I` or `i` to a letter outside ASCII.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_own_case: bool,
    /// Whether an update can lack the column's unchanged value, unless the old row is logged.
    #[serde(default)]
    pub may_be_omitted: bool,
    /// Whether `IS NULL` also accepts values, such as a row of NULLs or a zero date.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_null_like_values: bool,
    /// The kind of database, as `source.connector` names it in records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub database: Option<String>,
}

impl SourceColumn {
    /// Describes a column of a source that identifies types by their names.
    pub fn new(name: &str, source_type: &str, is_key: bool) -> Self {
        let described = Column {
            name: name.to_owned(),
            source_type: source_type.to_owned(),
            type_id: source_type.to_owned(),
            key: is_key,
            ..Column::default()
        };
        Self { described, ..Self::default() }
    }

    /// States the database that has the column's type.
    pub fn set_database(&mut self, dialect: Dialect) {
        self.database = Some(database_name(dialect).to_owned());
    }

    /// States that the column is in MariaDB, which has MySQL's dialect.
    pub fn set_mariadb(&mut self) {
        self.database = Some(MARIADB.to_owned());
    }

    /// Applies the source's exclusions and masks. `tables` names the table and its parents.
    pub fn apply(&mut self, rules: &ColumnRules, tables: &[String]) {
        let mut schema = ColumnSchema::new(&self.described.name, LogicalType::Text, true);
        rules.apply_any(tables, &[], &mut schema, None);
        self.is_excluded |= schema.is_excluded && !self.described.key;
        self.is_masked = schema.mask.is_some();
    }
}

/// Returns the description of a catalog's table, with its types.
pub(super) fn describe_columns(table: &str, columns: &[SourceColumn]) -> TableDescription {
    let database = columns.iter().find_map(|column| column.database.as_deref());
    let mut types = match database.and_then(dialect_of) {
        Some(Dialect::MySql) => DescribedTypes::of_mysql(database == Some(MARIADB)),
        dialect => dialect.map(DescribedTypes::new).unwrap_or_default(),
    };
    for column in columns {
        if let Some(base) = &column.base_type {
            types.add_domain(&column.described.source_type, base.clone());
        }
    }

    let mut description = TableDescription {
        table: table.to_owned(),
        columns: columns.iter().map(|column| column.described.clone()).collect(),
        ..TableDescription::default()
    };
    types.store_in(&mut description);
    description
}

impl SourceCatalog {
    /// Returns the tables as their source would first describe them.
    pub fn described(&self) -> Vec<DescribedTable> {
        let mut lineage = Lineage::default();
        for (table, columns) in &self.tables {
            lineage.add(Arc::new(describe_columns(table, columns)));
        }
        lineage.all()
    }

    pub(super) fn column(&self, table: &str, name: &str) -> Option<&SourceColumn> {
        self.tables.get(table)?.iter().find(|column| column.described.name == name)
    }
}
