//! Builds the schema that `highwater_cdc` needs to encode a table's rows, from the table's stored
//! schema version and from catalog data.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use highwater_cdc::columns::ColumnRules;
use highwater_cdc::schema::described_types::DescribedTypes;
use highwater_cdc::schema::{ColumnSchema, Dialect, Key, LogicalType, TableSchema};
use highwater_connector::{Column, ConnectorError, ErrorKind, TableDescription};

use super::column_default::default_text;
use super::column_type::{ColumnFacts, MONEY, source_text_type};
use super::labels::EnumType;
use super::partition::PartitionLink;
use crate::error::{code, hidden_key};
use crate::name::{TableName, rule_names};
use crate::pgoutput::{Relation, ReplicaIdentity};
use crate::schema::lineage::Lineage;
use crate::settings::{Settings, TypeModes};

/// The catalog facts needed to build a table's records. `columns` and `key` are needed only for
/// Debezium's value formats.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct TableFacts {
    /// The table's columns by name.
    pub(crate) columns: HashMap<String, ColumnFacts>,
    /// The names of the primary key columns, in index order. Without a primary key, the columns of
    /// the unique index whose name sorts first.
    pub(crate) key: Vec<String>,
    /// The same as `columns` and `key`, but filled in for every value format, because the table's
    /// description needs them.
    pub(crate) description_columns: HashMap<String, ColumnFacts>,
    pub(crate) description_key: Vec<String>,
    /// Whether a key column is missing from the publication. If so, records have no key, because
    /// the remaining key columns do not identify a row.
    pub(crate) lacks_key: bool,
    /// All columns that the table ever had, in the order of their numbers.
    pub(crate) attributes: Vec<CatalogColumn>,
    /// The numbers (`attnum`) of the table's dropped columns. For a partition, these are the
    /// dropped columns of the topmost partitioned table.
    pub(crate) dropped: Vec<i16>,
    /// The table's parent and partition bounds at each level of its partition tree, nearest first.
    pub(crate) places: Vec<PartitionLink>,
    pub(crate) lineage: Lineage,
}

/// A present or dropped column in `pg_attribute`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct CatalogColumn {
    pub(crate) number: i16,
    /// The number (`attnum`) of this column in the topmost partitioned table above its table, if
    /// known. A partition can number its columns differently.
    pub(crate) root_number: Option<i16>,
    pub(crate) name: String,
    pub(crate) is_dropped: bool,
    /// The transaction that last changed the column's definition.
    pub(crate) version: u32,
    /// Whether the column is unchanged since the table was created.
    pub(crate) is_original: bool,
    pub(crate) is_generated: bool,
    /// Whether the rows from before the column was added have a value for it (`atthasmissing`).
    pub(crate) has_missing_value: bool,
    /// The numbers of the columns that a stored generated column reads.
    pub(crate) computed_from: Vec<i16>,
}

impl TableFacts {
    /// Returns the OID of the topmost partitioned table above the table `oid`, or `oid` itself.
    pub(crate) fn root(&self, oid: u32) -> u32 {
        self.places.last().map_or(oid, |place| place.parent)
    }

    /// Returns the types that the description of these columns carries.
    pub(crate) fn described_types(&self, columns: &[Column]) -> DescribedTypes {
        const MODES: TypeModes =
            TypeModes { has_hstore_maps: false, includes_unknown: false, has_text_arrays: false };

        let mut types = DescribedTypes::new(Dialect::Postgres);
        types.lacks_defaults = self.attributes.is_empty();
        let mut schemas = Vec::new();
        for column in columns {
            let known = self
                .description_columns
                .get(&column.name)
                .filter(|it| it.type_id == column.type_id);
            let facts = known.cloned().unwrap_or_else(|| ColumnFacts::from_stored(column, None));
            if let Some(base) = domain_base(&facts) {
                types.add_domain(&column.source_type, base);
            } else if !facts.labels.is_empty() && facts.element.is_none() {
                types.add(&column.source_type, LogicalType::Enum(Vec::new()));
            }

            let logical = facts.extended_type(MODES).unwrap_or(LogicalType::Other);
            let schema = ColumnSchema::new(&column.name, logical, facts.optional);
            schemas.push(ColumnSchema { default: default_text(&facts), ..schema });
        }

        let key = self
            .description_key
            .iter()
            .filter_map(|name| columns.iter().position(|it| it.name == *name));
        types.add_schemas(columns, &schemas, &key.collect::<Vec<_>>());
        types
    }

    /// Returns the names of the generated columns, published or not.
    pub(crate) fn generated(&self) -> impl Iterator<Item = &str> + Clone {
        let generated = self.attributes.iter().filter(|it| it.is_generated && !it.is_dropped);
        generated.map(|column| column.name.as_str())
    }

    /// Sets each column's `root_number` to the number of the same column in `root`, the columns of
    /// the topmost partitioned table.
    ///
    /// A dropped column has no name to match by. It gets a number only if both tables number all
    /// their columns identically.
    pub(crate) fn number_in_root(&mut self, root: &[CatalogColumn]) {
        let is_alike = self.attributes.iter().map(|it| &it.name).eq(root.iter().map(|it| &it.name));
        for column in &mut self.attributes {
            let namesake = || root.iter().find(|it| !it.is_dropped && it.name == column.name);
            column.root_number =
                if is_alike { Some(column.number) } else { namesake().map(|it| it.number) };
        }
        self.dropped = root.iter().filter(|it| it.is_dropped).map(|it| it.number).collect();
    }
}

/// One schema version of a captured table, prepared for encoding its rows.
#[derive(Debug)]
pub(crate) struct Table {
    pub(crate) name: TableName,
    pub(crate) schema: TableSchema,
    /// The indexes of the columns that identify a row in the database. Unlike the record key, they
    /// are not affected by `message.key.columns`.
    pub(crate) row_key: Vec<usize>,
    /// For each column, whether it is part of the replica identity. The server sends old values for
    /// these columns.
    identity: Vec<bool>,
    /// Whether the old row of a change may have only key values, although the server marks it as a
    /// full row.
    ///
    /// This happens when a partition is published under the name of its partitioned table, and the
    /// partition's replica identity has fewer columns than that table's.
    pub(crate) has_narrow_partition: bool,
    /// The indexes and scales of `money` columns whose text is in the database's own locale.
    pub(crate) local_money: Vec<(usize, i32)>,
    /// The indexes and types of the delivered columns whose values are enum labels.
    pub(crate) enums: Vec<(usize, EnumType)>,
    /// The indexes of the columns that the catalog currently declares `NOT NULL`.
    required: Vec<usize>,
    /// A variant of the schema in which every column is nullable. Used for rows that were written
    /// before a `SET NOT NULL`.
    relaxed: OnceLock<TableSchema>,
}

/// Everything that a [`Table`] is built from.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TableDefinition<'a> {
    pub(crate) name: &'a TableName,
    pub(crate) description: &'a TableDescription,
    /// The table's Relation message from the replication stream. `None` when the table is read by a
    /// snapshot.
    pub(crate) relation: Option<&'a Relation>,
    pub(crate) facts: &'a TableFacts,
    /// The column exclusions, masks and key settings that apply to this version of the table.
    pub(crate) rules: &'a ColumnRules,
}

impl Table {
    /// Builds the schema and key layout for encoding a table's rows.
    ///
    /// # Errors
    /// When a key column is excluded or masked, or when Debezium's format for a key column's type
    /// is unknown.
    pub(crate) fn new(
        definition: TableDefinition<'_>,
        settings: &Settings,
        database: &str,
        topic: Arc<str>,
    ) -> Result<Self, ConnectorError> {
        let TableDefinition { name, description, relation, facts, rules } = definition;
        let name = name.clone();
        let modes = settings.modes.as_ref();
        let names = rule_names(&name, &facts.lineage.ancestors);
        let column_names: Vec<&str> =
            description.columns.iter().map(|column| column.name.as_str()).collect();
        let related = restricting(rules, &facts.lineage, &column_names);
        let column = |described: &Column| {
            let mut column = match modes {
                Some(_) => debezium_column(&name, described, facts, settings.types),
                None => ColumnSchema::new(&described.name, source_text_type(described), true),
            };
            rules.apply_any(&names, &related, &mut column, column_facts(described, facts).length());
            rules.types.apply(&names, &mut column, || column_facts(described, facts).declared());
            column
        };

        let described = &description.columns;
        let flagged_key = || (0..described.len()).filter(|at| described[*at].key).collect();
        // Debezium's formats order the key as its index does. Otherwise it is in column order.
        let mut row_key: Vec<usize> = modes
            .and_then(|_| catalog_key(described, &facts.key, relation))
            .unwrap_or_else(flagged_key);
        row_key.retain(|_| !facts.lacks_key);
        let key = chosen_key(rules, &names, described, facts).unwrap_or(row_key.clone());
        let schema = TableSchema::new(
            [database, &name.schema, &name.table],
            topic,
            description.version,
            described.iter().map(column).collect(),
            if key.is_empty() { Key::None } else { Key::Columns(key.clone()) },
        );

        let is_uncovered = |it: &ColumnSchema| modes.is_some_and(|m| !m.covers(&it.logical_type));
        if let Some((at, _)) = schema.key_columns().find(|(_, column)| is_uncovered(column)) {
            return Err(unsupported_key(&name, &described[at], facts));
        }

        // Snapshots store the last row key in the log, so it cannot be hidden either.
        let is_hidden =
            |it: &&ColumnSchema| names.iter().chain(&related).any(|name| rules.hides(name, it));
        let keys = key.iter().chain(&row_key).map(|at| &schema.columns()[*at]);
        if let Some(column) = keys.filter(|it| !is_uncovered(it)).find(is_hidden) {
            return Err(hidden_key(&name, &column.name));
        }

        let identity = relation.iter().flat_map(|it| &it.columns).map(|it| it.key).collect();
        let money = |(at, column): (usize, &ColumnSchema)| {
            let is_money = facts.columns.get(&column.name).is_some_and(|it| it.oid == MONEY);
            let LogicalType::Decimal { scale, .. } = column.logical_type else { return None };
            is_money.then_some((at, scale))
        };
        let columns = || schema.columns().iter().enumerate();
        Ok(Self {
            local_money: columns().filter_map(money).collect(),
            required: columns().filter(|(_, it)| !it.is_optional).map(|(at, _)| at).collect(),
            name,
            schema,
            row_key,
            identity,
            has_narrow_partition: false,
            enums: Vec::new(),
            relaxed: OnceLock::new(),
        })
    }

    /// Returns the index and enum type of each enum column of a table that is neither excluded nor
    /// masked.
    pub(crate) fn enum_columns(
        &self,
        relation: &Relation,
        enums: &HashMap<u32, EnumType>,
    ) -> Vec<(usize, EnumType)> {
        let columns = relation.columns.iter().zip(self.schema.columns()).enumerate();
        let shown = columns.filter(|(_, (_, column))| !column.is_excluded && column.mask.is_none());
        shown.filter_map(|(index, (sent, _))| Some((index, *enums.get(&sent.type_oid)?))).collect()
    }

    /// Returns the schema for encoding one change.
    ///
    /// Normally this is the table's own schema. If `is_null` reports a NULL in a `NOT NULL` column,
    /// it is a variant in which all columns are nullable.
    #[inline]
    pub(crate) fn schema_for(&self, is_null: impl Fn(usize) -> bool) -> &TableSchema {
        match self.required.iter().any(|index| is_null(*index)) {
            true => self.relaxed.get_or_init(|| self.schema.relaxed()),
            false => &self.schema,
        }
    }

    /// Returns true if the column at `index` is part of the replica identity, so that the server
    /// sends its old value.
    pub(crate) fn is_identity(&self, index: usize) -> bool {
        self.identity.get(index) == Some(&true)
    }
}

/// Returns the names of the tables in `lineage.inherited` and `lineage.related` for which the
/// configuration excludes or masks one of `columns`.
pub(crate) fn restricting(rules: &ColumnRules, lineage: &Lineage, columns: &[&str]) -> Vec<String> {
    let names = lineage.inherited.values().chain(&lineage.related).map(TableName::plain);
    names.filter(|name| rules.restricts(name, columns.iter().copied())).collect()
}

/// Returns the indexes of the key columns that `message.key.columns` sets for the first matching
/// table name in `names`.
///
/// Returns `None` if no name matches. Also returns `None` if the key has an unpublished generated
/// column, which is reported separately.
fn chosen_key(
    rules: &ColumnRules,
    names: &[String],
    columns: &[Column],
    facts: &TableFacts,
) -> Option<Vec<usize>> {
    let published = || columns.iter().map(|it| it.name.as_str());
    let left_out = facts.generated().filter(|name| !published().any(|it| it == *name));
    let key = names.iter().find_map(|name| rules.key(name, published().chain(left_out.clone())))?;
    key.iter().all(|at| *at < columns.len()).then_some(key)
}

/// Returns the SQL name of the type that underlies a domain, or `None` for any other column.
fn domain_base(facts: &ColumnFacts) -> Option<String> {
    if facts.type_id.split_once(':')?.0.parse() == Ok(facts.oid) {
        return None;
    }

    let name = match facts.oid {
        16 => "boolean",
        17 => "bytea",
        20 => "bigint",
        21 => "smallint",
        23 => "integer",
        25 => "text",
        700 => "real",
        701 => "double precision",
        1042 => "character",
        1043 => "character varying",
        1184 => "timestamp with time zone",
        1700 => "numeric",
        2950 => "uuid",
        _ if facts.type_name.is_empty() => return None,
        _ => facts.type_name.as_str(),
    };
    Some(match (facts.length(), facts.logical_type()) {
        (Some(length), _) => format!("{name}({length})"),
        (_, LogicalType::Decimal { precision, scale }) => format!("{name}({precision},{scale})"),
        _ => name.to_owned(),
    })
}

/// Returns the catalog's facts about a column, or the stored ones if the catalog no longer matches.
fn column_facts(column: &Column, facts: &TableFacts) -> ColumnFacts {
    match facts.columns.get(&column.name) {
        Some(facts) if facts.type_id == column.type_id => facts.clone(),
        // The catalog already describes a later version of the column.
        current => ColumnFacts::from_stored(column, current),
    }
}

/// Builds a column's schema in Debezium's value formats.
fn debezium_column(
    table: &TableName,
    column: &Column,
    table_facts: &TableFacts,
    types: Option<TypeModes>,
) -> ColumnSchema {
    let facts = column_facts(column, table_facts);
    let mut schema = ColumnSchema::new(&column.name, facts.logical_type(), facts.optional);
    schema.default = default_text(&facts);
    // A type that the catalog no longer has for this column stays text, so that its values are kept.
    let is_current =
        table_facts.columns.get(&column.name).is_some_and(|it| it.type_id == column.type_id);
    let Some(types) = types.filter(|_| is_current) else { return schema };
    match facts.extended_type(types) {
        Some(kind) => schema.logical_type = kind,
        None if types.includes_unknown => schema.logical_type = LogicalType::Opaque,
        None => {
            tracing::warn!(
                "column {} of {table} is left out, because type {} has no Debezium format; to deliver it, \
                 set include.unknown.datatypes=true",
                column.name,
                facts.type_name
            );
            schema.is_excluded = true;
        }
    }
    schema
}

/// Returns the key columns in the order of the key's index in the catalog.
///
/// Returns `None` if the Relation message has different key columns. The caller then uses the key
/// from the message.
fn catalog_key(
    columns: &[Column],
    key: &[String],
    relation: Option<&Relation>,
) -> Option<Vec<usize>> {
    let index = |name: &String| columns.iter().position(|column| column.name == *name);
    let indexes: Vec<usize> = key.iter().map(index).collect::<Option<_>>()?;
    let flagged = relation.filter(|relation| relation.identity == ReplicaIdentity::Default);
    let Some(flagged) = flagged.map(|relation| &relation.columns) else { return Some(indexes) };
    let same = flagged.iter().enumerate().all(|(at, column)| column.key == indexes.contains(&at));
    (same || !flagged.iter().any(|column| column.key)).then_some(indexes)
}

fn unsupported_key(table: &TableName, column: &Column, facts: &TableFacts) -> ConnectorError {
    let type_name = column_facts(column, facts).type_name;
    let column = &column.name;
    ConnectorError::stop(
        code::KEY_FORM,
        ErrorKind::Data,
        format!(
            "key column {column} of {table} has type {type_name}, for which a Debezium-compatible key cannot \
             be produced"
        ),
        "exclude the table from capture",
    )
}
