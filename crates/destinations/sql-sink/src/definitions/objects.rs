//! Derives a target table's indexes and constraints from those of its source table, without I/O.

use std::collections::BTreeMap;

use highwater_connector::Dialect;

use super::behaviour::prefix_length;
use super::model::{
    DefinedColumn, DefinedTable, DefinitionCatalog, IndexOrConstraint, ObjectKind, Reason,
};
use super::text::{distinct_name, mentions, short_name};
use super::wanted::TableTranslator;
use crate::shared::record::TableName;
use crate::shared::sql::SinkDialect as _;
use crate::shared::types::{ColumnType, Engine, SqlType};

/// The maximum size of an entry in an InnoDB index.
const MYSQL_INDEX_BYTES: u32 = 3_072;

/// The maximum size of an entry in a PostgreSQL B-tree, less room for the entry's header.
const POSTGRES_INDEX_BYTES: u32 = 2_680;

/// The maximum size of a character in UTF-8.
const CHARACTER_BYTES: u32 = 4;

/// The maximum prefix length of a column in a MySQL index that is translated from a PostgreSQL
/// index.
const PREFIX_LENGTH: u32 = 191;

/// Detects name collisions when indexes and foreign keys are translated to another engine.
///
/// PostgreSQL's index names and MySQL's foreign key names must be unique within a schema. In the
/// other engine, these names only need to be unique within a table.
#[derive(Default)]
pub(super) struct SharedNames {
    /// The number of target objects that would have each schema-qualified name. The object names
    /// are in lower case.
    uses: BTreeMap<TableName, u32>,
}

impl SharedNames {
    /// Counts how often each index or foreign key name would occur in each target schema. `names`
    /// maps each source table to its target table.
    pub(super) fn new(
        source: &DefinitionCatalog,
        target: Engine,
        names: &BTreeMap<TableName, TableName>,
    ) -> Self {
        let mut uses = BTreeMap::<TableName, u32>::new();
        for table in &source.tables {
            let Some(copy) = names.get(&table.name) else { continue };
            let shared = table.objects.iter().filter(|object| has_schema_wide_name(target, object));
            let mut used: Vec<_> = shared.map(|object| prefixed(copy, object)).collect();
            if target == Engine::Postgres {
                used.extend([copy.table.clone(), format!("{}_pkey", copy.table)]);
            }
            for name in used {
                *uses.entry(in_schema_of(copy, &name)).or_default() += 1;
            }
        }
        Self { uses }
    }

    /// Returns the name that a source index or constraint gets in the target table `copy`.
    fn name(&self, target: Engine, copy: &TableName, object: &IndexOrConstraint) -> String {
        if !has_schema_wide_name(target, object) {
            return object.name.clone();
        }
        let name = prefixed(copy, object);
        match self.uses.get(&in_schema_of(copy, &name)).copied() {
            Some(2..) => distinct_name(&name, &format!("{}\0{}", copy.table, object.name)),
            _ => name,
        }
    }
}

/// Returns true if the object's name must be unique in the target's schema: that of a foreign key in
/// MySQL, and that of any other object in PostgreSQL.
fn has_schema_wide_name(target: Engine, object: &IndexOrConstraint) -> bool {
    (target == Engine::MySql) == (object.kind == ObjectKind::ForeignKey)
}

/// Returns the name of an index or constraint with the prefix `TABLE_`. An existing prefix is not
/// repeated.
fn prefixed(table: &TableName, object: &IndexOrConstraint) -> String {
    let start = format!("{}_", table.table);
    short_name(&format!("{start}{}", object.name.strip_prefix(&start).unwrap_or(&object.name)))
}

fn in_schema_of(table: &TableName, name: &str) -> TableName {
    TableName { schema: table.schema.clone(), table: name.to_lowercase() }
}

fn quoted_list(engine: Engine, names: &[String]) -> String {
    names.iter().map(|name| engine.quoted(name)).collect::<Vec<_>>().join(", ")
}

/// Returns the maximum size in bytes of a column's value in an index entry.
fn index_bytes(dialect: Dialect, column: &DefinedColumn) -> u32 {
    match ColumnType::parse(dialect, &column.declared).kind {
        SqlType::Text(Some(length)) => length.saturating_mul(CHARACTER_BYTES),
        SqlType::Binary(Some(length)) => length,
        SqlType::Decimal(_) => 30,
        SqlType::Text(None) | SqlType::Binary(None) => u32::MAX,
        _ => 8,
    }
}

/// Returns true for MySQL's text and blob types, which can be indexed only with a prefix length.
pub(super) fn is_large(column: &DefinedColumn) -> bool {
    ["text", "blob"].iter().any(|end| column.declared.ends_with(end))
}

/// Translates an index of the MySQL table `source` into a PostgreSQL index definition.
///
/// A PostgreSQL B-tree rejects long values. If MySQL indexes only a prefix of a long column, the
/// result therefore is a hash index or indexes a `substr` of the column.
fn postgres_index(source: &DefinedTable, index: &IndexOrConstraint) -> String {
    let long_prefix_length = |name: &String| {
        let length = prefix_length(index, name)?;
        let is_long = index_bytes(Dialect::MySql, source.column(name)?) > POSTGRES_INDEX_BYTES;
        if is_long { Some(length) } else { None }
    };
    if let [name] = &index.columns[..]
        && index.kind == ObjectKind::Index
        && long_prefix_length(name).is_some()
    {
        return format!("USING hash ({})", Engine::Postgres.quoted(name));
    }

    let part = |name: &String| match (Engine::Postgres.quoted(name), long_prefix_length(name)) {
        (quoted, Some(length)) => format!("substr({quoted}, 1, {length})"),
        (quoted, None) => quoted,
    };
    format!("({})", index.columns.iter().map(part).collect::<Vec<_>>().join(", "))
}

/// Translates the `ON DELETE` and `ON UPDATE` clauses of a PostgreSQL foreign key for the MySQL
/// target `table`. Returns `None` if InnoDB cannot enforce the foreign key.
fn mysql_actions(key: &IndexOrConstraint, table: &DefinedTable) -> Option<String> {
    let columns = || key.columns.iter().filter_map(|name| table.column(name));
    // InnoDB has no SET DEFAULT, and no SET NULL for only some of the columns.
    if key.actions.contains("DEFAULT")
        || key.definition.contains(" SET NULL (")
        || columns().any(is_large)
    {
        return None;
    }

    // PostgreSQL accepts SET NULL on a NOT NULL column, and then rejects the parent's change.
    let can_be_null = columns().all(|column| column.is_nullable);
    Some(key.actions.replace("SET NULL", if can_be_null { "SET NULL" } else { "RESTRICT" }))
}

/// One column of a MySQL index.
struct IndexPart {
    /// The quoted name of the column.
    name: String,
    /// The maximum size in bytes of the column's value in an index entry.
    bytes: u32,
    /// For a text or blob column, the index prefix length that covers its whole value.
    length: Option<u32>,
}

/// Translates the columns of an index on the table `source` for the MySQL target `table`.
/// Returns `None` if a column is missing or cannot be indexed.
fn mysql_parts(
    dialect: Dialect,
    source: &DefinedTable,
    index: &IndexOrConstraint,
    table: &DefinedTable,
) -> Option<Vec<IndexPart>> {
    let part = |name: &String| {
        let column = table.column(name).filter(|column| column.declared != "json")?;
        let own = source.column(name)?;
        let name = Engine::MySql.quoted(name);
        if !is_large(column) {
            return Some(IndexPart {
                name,
                bytes: index_bytes(Dialect::MySql, column),
                length: None,
            });
        }

        Some(match ColumnType::parse(dialect, &own.declared).kind {
            SqlType::Text(length @ Some(_)) => {
                IndexPart { name, bytes: index_bytes(dialect, own), length }
            }
            _ => IndexPart { name, bytes: u32::MAX, length: None },
        })
    };
    index.columns.iter().map(part).collect()
}

fn fits_into_index(parts: &[IndexPart]) -> bool {
    parts.iter().map(|part| u64::from(part.bytes)).sum::<u64>() <= u64::from(MYSQL_INDEX_BYTES)
}

impl TableTranslator<'_> {
    /// Returns true if an object of `source` uses a column that the target `table`, or the parent of
    /// a foreign key, does not have.
    fn needs_hidden_column(
        &self,
        source: &DefinedTable,
        object: &IndexOrConstraint,
        table: &DefinedTable,
    ) -> bool {
        let mut absent = source.columns.iter().filter(|own| table.column(&own.name).is_none());
        let parent = self.names.get(&object.parent).and_then(|name| self.target.table(name));
        // Only the definition shows the columns of an expression or a condition.
        object.columns.iter().any(|name| table.column(name).is_none())
            || object.columns.is_empty()
                && absent.any(|own| mentions(&object.definition, &own.name))
            || parent.is_some_and(|it| {
                object.parent_columns.iter().any(|name| it.column(name).is_none())
            })
    }

    /// Translates an index or constraint of the table `source` for the target `table`.
    pub(super) fn object(
        &self,
        source: &DefinedTable,
        object: &IndexOrConstraint,
        table: &DefinedTable,
    ) -> Result<IndexOrConstraint, Reason> {
        let engine = self.target.engine;
        let kind = object.kind;
        // A constraint needs a mirror of the source's rows, and another engine needs plain columns.
        let is_suitable = (kind == ObjectKind::Index || self.is_mirror())
            && (self.is_same_engine() || !object.columns.is_empty())
            && !(self.has_column_rules && self.needs_hidden_column(source, object, table));
        if !is_suitable || object.is_unkept {
            return Err(Reason::Unsupported);
        }

        if matches!(kind, ObjectKind::Check | ObjectKind::ForeignKey) && !self.is_full {
            return Err(Reason::NeedsFull);
        }

        let parent = match kind {
            ObjectKind::ForeignKey => {
                self.names.get(&object.parent).ok_or(Reason::Unsupported)?.clone()
            }
            _ => TableName::default(),
        };
        let mut wanted = IndexOrConstraint { parent, ..object.clone() };
        let parent = engine.qualified(&wanted.parent);
        if self.is_same_engine() {
            wanted.definition = self.relocation.apply(&object.definition);
            if kind == ObjectKind::ForeignKey
                && (engine == Engine::MySql || wanted.parent != object.parent)
            {
                let old = format!(" REFERENCES {}", object.parent_reference);
                wanted.definition =
                    object.definition.replacen(&old, &format!(" REFERENCES {parent}"), 1);
            }
            return Ok(wanted);
        }

        wanted.name = self.shared_names.name(engine, &table.name, object);
        let name = engine.quoted(&wanted.name);
        wanted.is_constraint = kind == ObjectKind::ForeignKey;
        wanted.definition = match (kind, engine) {
            (ObjectKind::ForeignKey, _) => {
                let (start, actions) = match engine {
                    Engine::Postgres => (String::new(), object.actions.clone()),
                    Engine::MySql => (
                        format!("CONSTRAINT {name} "),
                        mysql_actions(object, table).ok_or(Reason::Unsupported)?,
                    ),
                };

                let columns = quoted_list(engine, &object.columns);
                let parent_columns = quoted_list(engine, &object.parent_columns);
                format!(
                    "{start}FOREIGN KEY ({columns}) REFERENCES {parent} ({parent_columns}){actions}"
                )
            }
            (_, Engine::Postgres) => postgres_index(source, object),
            (_, Engine::MySql) => {
                let unique = if kind == ObjectKind::Unique { "UNIQUE " } else { "" };
                let parts = mysql_parts(self.source.dialect(), source, object, table)
                    .ok_or(Reason::Unsupported)?;
                format!("{unique}KEY {name} ({})", self.mysql_columns(&parts, kind))
            }
        };
        Ok(wanted)
    }

    /// Returns the column list of a MySQL index.
    ///
    /// If the columns together exceed the index size limit, a non-unique index uses prefixes of the
    /// long columns. A unique index uses hashes of them instead, because a unique prefix would
    /// reject values that the source accepts.
    fn mysql_columns(&self, parts: &[IndexPart], kind: ObjectKind) -> String {
        let count = u32::try_from(parts.len()).unwrap_or(u32::MAX).max(1);
        // If the columns do not fit together, each gets an equal share of the limit.
        let share = MYSQL_INDEX_BYTES / if fits_into_index(parts) { 1 } else { count };
        let text = |IndexPart { name, bytes, length }: &IndexPart| match length {
            Some(length) if *bytes <= share => format!("{name}({length})"),
            None if *bytes <= share => name.clone(),
            _ if kind == ObjectKind::Index => {
                format!("{name}({})", PREFIX_LENGTH.min(share / CHARACTER_BYTES))
            }
            // MariaDB hashes long values by itself.
            _ if self.target.is_mariadb => name.clone(),
            _ => format!("(UNHEX(SHA2({name}, 256)))"),
        };
        parts.iter().map(text).collect::<Vec<_>>().join(", ")
    }

    /// Returns extra indexes for the MySQL target `table` that have no counterpart in its
    /// PostgreSQL `source`.
    ///
    /// They are needed in two cases. Queries cannot use a unique index on hashed values. Also, an
    /// auto-increment column must be the first column of some index.
    pub(super) fn supporting_indexes(
        &self,
        source: &DefinedTable,
        table: &DefinedTable,
    ) -> Vec<IndexOrConstraint> {
        if self.is_same_engine() || self.target.engine != Engine::MySql {
            return Vec::new();
        }

        let indexes = || table.objects.iter().filter(|own| own.kind != ObjectKind::ForeignKey);
        let is_hashed = |index: &&IndexOrConstraint| {
            index.kind == ObjectKind::Unique
                && mysql_parts(self.source.dialect(), source, index, table)
                    .is_some_and(|parts| !fits_into_index(&parts))
        };
        let lacks_index = |column: &&DefinedColumn| {
            let name = Some(&column.name);
            !column.identity.is_empty()
                && table.key.first() != name
                && indexes().all(|index| index.columns.first() != name)
        };

        let index = |name: String, columns: Vec<String>| {
            let object = IndexOrConstraint {
                name: short_name(&name),
                columns,
                ..IndexOrConstraint::default()
            };
            self.object(source, &object, table).ok()
        };
        let lookups = indexes()
            .filter(is_hashed)
            .filter_map(|own| index(format!("{}_lookup", own.name), own.columns.clone()));
        let counters = table
            .columns
            .iter()
            .filter(lacks_index)
            .filter_map(|own| index(format!("{}_counter", own.name), vec![own.name.clone()]));
        lookups.chain(counters).collect()
    }
}
