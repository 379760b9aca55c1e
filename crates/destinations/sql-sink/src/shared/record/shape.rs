//! Defines `Shape`: the name, columns and key that a target table needs for one version of a source
//! table.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use highwater_cdc::apply::{HISTORY_COLUMNS, key_text};

use super::{
    Cell, Membership, MergedPartition, Provenance, Row, SOURCE_PARTITION, SourceIdentity, TableName,
};
use crate::error::{Result, unreadable};
use crate::shared::settings::naming::EnvelopeNames;
use crate::shared::settings::{KeyMode, Settings, WriteMode};
use crate::shared::types::{ColumnType, Engine, Origin, SqlType, dialect_of};

/// The column that marks a deleted row under `write.mode=soft_delete`.
pub(crate) const DELETED: &str = "__deleted";

/// The key columns for `primary.key.mode=kafka`: the record's topic, partition and offset, under
/// Debezium's column names.
pub(super) const COORDINATES: [(&str, SqlType); 3] = [
    ("__connect_topic", SqlType::Text(Some(249))),
    ("__connect_partition", SqlType::Integer(32)),
    ("__connect_offset", SqlType::Integer(64)),
];

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ShapeColumn {
    /// The column's name in the target table.
    pub(crate) name: String,
    pub(crate) column_type: ColumnType,
    /// The id of the source's column, if its description has ids.
    pub(crate) id: Option<String>,
    /// Whether the target column keeps a narrower type for now, because a view uses it.
    pub(crate) is_postponed: bool,
}

/// The columns and key that the target table should have for one version of a source table.
#[derive(Clone, Debug)]
pub(crate) struct Shape {
    /// An ID that distinguishes this shape from all others in the process.
    pub(crate) id: u64,
    pub(crate) table: TableName,
    /// The source connector's `topic.prefix` and the source table's full name, if the records have
    /// them. It is derived from `source_names`, and stored mappings are compared with it.
    pub(crate) source: Option<(String, String)>,
    /// The source table and log position of the first record that had this column layout. It only
    /// serves to detect a target that is the record's source.
    pub(crate) provenance: Option<Provenance>,
    /// The target table's columns: first those from the record, then any that `write.mode` adds,
    /// such as `__deleted`.
    pub(crate) columns: Vec<ShapeColumn>,
    /// The indexes of the target's key columns.
    pub(crate) key: Vec<usize>,
    /// Whether this layout has all of the source table's columns, so that the target table may be
    /// created from it. False for a tombstone, which has only the key columns.
    pub(crate) is_complete: bool,
    /// Whether the column types come from a description of the source table. If not, a text field
    /// may hold a value of any type.
    pub(crate) is_described: bool,
    /// The ids by which the table is followed across renames. `None` if its description has no ids.
    pub(crate) identity: Option<SourceIdentity>,
    /// The foreign keys whose actions, such as `ON DELETE CASCADE`, a change to this table can
    /// trigger. The source does not log the effects of these actions.
    pub(super) cascades: Option<Arc<super::Cascades>>,
    /// The separate names in the `source` field of the record's envelope.
    pub(super) source_names: EnvelopeNames,
    /// The indexes of the columns that form the record's key. With `write.mode=history`, the target
    /// table has a different key.
    pub(super) record_key: Vec<usize>,
    /// The record's field name for each column.
    pub(super) fields: Vec<String>,
    /// The column index for each field name. `None` for a field that is not written to the target.
    by_field: HashMap<String, Option<usize>>,
}

/// A record's source table, fields and key, from which a `Shape` is built.
#[derive(Clone, Default)]
pub(super) struct RecordFields {
    pub(super) source: EnvelopeNames,
    pub(super) provenance: Option<Provenance>,
    pub(super) columns: Vec<(String, ColumnType)>,
    /// The names of the key fields, taken from the part of the record that `primary.key.mode`
    /// selects.
    pub(super) key: Vec<String>,
    pub(super) is_complete: bool,
    pub(super) is_described: bool,
    pub(super) identity: Option<SourceIdentity>,
    /// The column id of each field.
    pub(super) ids: HashMap<String, String>,
}

fn next_id() -> u64 {
    static NEXT_ID: AtomicU64 = AtomicU64::new(0);
    NEXT_ID.fetch_add(1, Ordering::Relaxed)
}

impl Shape {
    pub(super) fn new(settings: &Settings, topic: &str, fields: RecordFields) -> Result<Arc<Self>> {
        let RecordFields {
            source,
            provenance,
            mut columns,
            key,
            is_complete,
            is_described,
            identity,
            ids,
        } = fields;

        let key = match settings.key_mode {
            KeyMode::None => Vec::new(),
            KeyMode::Kafka => {
                columns.splice(..0, COORDINATES.map(|(name, kind)| (name.to_owned(), kind.into())));
                COORDINATES.map(|(name, _)| name.to_owned()).into()
            }
            // A layout without columns, such as a truncate's, cannot have the configured key fields.
            _ if settings.key_fields.is_empty() || columns.is_empty() => key,
            _ => settings.key_fields.clone(),
        };

        // Every field is known, but only the written ones get a column index.
        let mut by_field: HashMap<_, _> = columns.iter().map(|it| (it.0.clone(), None)).collect();
        columns.retain(|(name, _)| key.contains(name) || settings.writes(topic, name));
        let fields: Vec<_> = columns.iter().map(|(name, _)| name.clone()).collect();
        by_field.extend(fields.iter().cloned().zip((0..).map(Some)));

        let index = |name: &String| {
            let index = by_field.get(name).copied().flatten();
            index.ok_or_else(|| unreadable(format!("the record has no key field {name}")))
        };
        let record_key = key.iter().map(index).collect::<Result<Vec<_>>>()?;

        let added: &[_] = match settings.write_mode {
            WriteMode::Mirror => &[],
            WriteMode::SoftDelete => &[(DELETED, SqlType::Boolean)],
            WriteMode::History => &HISTORY_COLUMNS,
        };

        columns.extend(added.iter().map(|(name, kind)| ((*name).to_owned(), (*kind).into())));
        // Two names that differ only in case collide here. The plan reports that, and no row is inserted.
        let column = |(name, column_type): (String, ColumnType)| ShapeColumn {
            id: ids.get(&name).cloned(),
            name: if settings.keeps_case { name } else { name.to_lowercase() },
            column_type,
            is_postponed: false,
        };

        Ok(Arc::new(Self {
            id: next_id(),
            table: table_name(settings, topic, &source)?,
            source: source.identity(),
            provenance,
            columns: columns.into_iter().map(column).collect(),
            key: if settings.write_mode == WriteMode::History {
                Vec::new()
            } else {
                record_key.clone()
            },
            is_complete,
            is_described,
            identity,
            cascades: None,
            source_names: source,
            record_key,
            fields,
            by_field,
        }))
    }

    /// Clones this shape and applies `change` to the clone. The clone gets a new [`Self::id`].
    pub(crate) fn modified(&self, change: impl FnOnce(&mut Self)) -> Arc<Self> {
        let mut copy = Self { id: next_id(), ..self.clone() };
        change(&mut copy);
        Arc::new(copy)
    }

    /// Returns a shape for the same table without columns and ids. Such a shape never creates or
    /// alters a table. It keeps `fields`, so no row may be decoded with it.
    pub(crate) fn bare(&self) -> Arc<Self> {
        self.modified(|bare| {
            bare.columns.clear();
            bare.key.clear();
            bare.record_key.clear();
            bare.is_complete = false;
            bare.identity = None;
        })
    }

    /// Returns the source partition that the rows come from, if they are written to the target
    /// table of its partitioned table.
    pub(crate) fn partition(&self) -> Option<&MergedPartition> {
        self.identity.as_ref()?.partition.as_ref()
    }

    pub(super) fn add_partition_column(&mut self) {
        if !self.key.is_empty() {
            self.key.push(self.columns.len());
        }
        let name = SOURCE_PARTITION.to_owned();
        let column_type = SqlType::Text(Some(128)).into();
        self.columns.push(ShapeColumn {
            id: Some(name.clone()),
            name,
            column_type,
            is_postponed: false,
        });
    }

    /// Returns a clone whose key omits the [`SOURCE_PARTITION`] column, if the shortened key equals
    /// one of the target table's unique `keys`. Otherwise returns `self` unchanged.
    pub(crate) fn keyed_for(self: &Arc<Self>, keys: &[Vec<String>]) -> Arc<Self> {
        // With `Membership::Column`, `add_partition_column` has appended that column to the key.
        let has_column = self.partition().is_some_and(|own| own.membership == Membership::Column);
        let short_key = self.key.split_last().map_or(&[][..], |(_, short_key)| short_key);
        let equals_short_key = |key: &Vec<String>| {
            key.len() == short_key.len()
                && short_key.iter().all(|at| key.contains(&self.columns[*at].name))
        };
        if has_column && keys.iter().any(equals_short_key) {
            self.modified(|shape| shape.key = short_key.to_vec())
        } else {
            Arc::clone(self)
        }
    }

    /// Returns the record's field name for a column, unless the sink has added the column.
    pub(crate) fn field(&self, at: usize) -> Option<&str> {
        self.fields.get(at).map(String::as_str)
    }

    pub(crate) fn column_by_id(&self, id: &str) -> Option<&ShapeColumn> {
        self.columns.iter().find(|column| column.id.as_deref() == Some(id))
    }

    /// Returns the ids of the key's columns, sorted.
    pub(crate) fn key_ids(&self) -> Vec<String> {
        let mut ids: Vec<_> =
            self.key.iter().filter_map(|at| self.columns[*at].id.clone()).collect();
        ids.sort();
        ids
    }

    /// Returns true if the tables of `self` and `other` are related, so that a schema change to one
    /// can affect how the other's records are written.
    pub(crate) fn is_related(&self, other: &Self) -> bool {
        let own = self.relatives();
        let others = other.relatives();
        let id = |shape: &Self| shape.identity.as_ref().map(|identity| identity.table_id.clone());
        let is_same = |a: &Self, b: &Self| a.table == b.table || id(a).is_some() && id(a) == id(b);
        // A partition that has just left its parents counts as related to every table.
        let has_left =
            |shape: &Self| shape.identity.as_ref().is_some_and(|own| own.former_parents.is_some());
        has_left(self)
            || has_left(other)
            || own.iter().any(|a| others.iter().any(|b| is_same(a, b)))
    }

    /// Returns the column layouts that a schema change can involve: `self`, the layout before the
    /// change, and the layout of each one's partitioned table.
    fn relatives(&self) -> Vec<&Self> {
        let near =
            self.identity.iter().flat_map(|identity| identity.before.iter().chain(&identity.root));
        near.flat_map(|shape| shape.relatives()).chain([self]).collect()
    }

    pub(crate) fn is_from_sql_server(&self) -> bool {
        let connector = self.source_names.connector.as_deref();
        connector.and_then(dialect_of) == Some(Origin::SqlServer)
    }

    pub(crate) fn is_from_postgres(&self) -> bool {
        self.source_names.connector.as_deref() == Some("postgresql")
    }

    pub(super) fn is_from_oracle(&self) -> bool {
        self.source_names.connector.as_deref() == Some("oracle")
    }

    pub(super) fn empty_row(&self) -> Row {
        self.columns.iter().map(|_| Cell::Missing).collect()
    }

    /// Returns the index of a field's column, or `None` if a field list excludes the field. `guess`
    /// is the likely index, which saves a hash lookup.
    #[inline]
    pub(super) fn column_of(&self, field: &str, guess: usize) -> Result<Option<usize>> {
        if self.fields.get(guess).is_some_and(|name| name == field) {
            return Ok(Some(guess));
        }
        let unknown = || unreadable(format!("the table's description has no column {field}"));
        self.by_field.get(field).copied().ok_or_else(unknown)
    }

    /// Returns the key of a row as `id=7`, for messages and history rows.
    pub(crate) fn key_text(&self, row: &Row) -> String {
        key_text(&self.fields, &self.record_key, row)
    }
}

/// Returns the name of the target table to which the sink writes a source table of `database`.
pub(crate) fn target_table(
    settings: &Settings,
    topic: &str,
    origin: Origin,
    database: &str,
    table: &TableName,
) -> Result<TableName> {
    let (db, schema) = match origin {
        Origin::MySql => (table.schema.clone(), None),
        _ => (Some(database.to_owned()), table.schema.clone()),
    };
    // These are the names that the table's records will have. A trail's topic has the name of its source
    // connector's `topic.prefix`, and only Oracle's tables are named differently because of their connector.
    let name = Some(topic.to_owned());
    let table = Some(table.table.clone());
    let connector = if origin == Origin::Oracle { Some("oracle".to_owned()) } else { None };
    table_name(settings, topic, &EnvelopeNames { connector, name, db, schema, table, pdb: None })
}

pub(super) fn table_name(
    settings: &Settings,
    topic: &str,
    source: &EnvelopeNames,
) -> Result<TableName> {
    let renamed = source.qualified().and_then(|table| settings.selection.copy_name(&table));
    let renamed = renamed.map(|name| source.with_table(&name));
    let source = renamed.as_ref().unwrap_or(source);

    let name = match &settings.confluent {
        Some(names) => names.table(topic),
        None => settings.name_format.apply(settings.engine(), topic, source).map_err(|missing| {
            format!("the table name format uses ${{{missing}}}, which the record does not have")
        }),
    };
    let name = name.map_err(unreadable)?;
    let keeps_mysql_case = settings.engine() == Engine::MySql && settings.keeps_mysql_case;
    Ok(if settings.keeps_case || keeps_mysql_case {
        name
    } else {
        TableName {
            schema: name.schema.map(|schema| schema.to_lowercase()),
            table: name.table.to_lowercase(),
        }
    })
}

#[cfg(test)]
impl Shape {
    /// Builds a test shape for a table named `t`. Each entry in `columns` is `ID NAME TYPE`, with a
    /// PostgreSQL type. A `*` before the id marks a key column.
    pub(crate) fn described(
        settings: &Settings,
        columns: &str,
        identity: SourceIdentity,
    ) -> Arc<Self> {
        let mut fields =
            RecordFields { is_complete: true, identity: Some(identity), ..RecordFields::default() };
        for column in columns.split(", ") {
            let [id, name, declared] = column.split(' ').collect::<Vec<_>>()[..] else {
                panic!("{column}")
            };
            fields.columns.push((name.to_owned(), ColumnType::parse(Origin::Postgres, declared)));
            fields.ids.insert(name.to_owned(), id.trim_start_matches('*').to_owned());
            if id.starts_with('*') {
                fields.key.push(name.to_owned());
            }
        }
        Self::new(settings, "t", fields).unwrap()
    }

    /// Builds a test layout with two integer columns: the key `id`, and `n`.
    pub(crate) fn for_test(table: &str) -> Arc<Self> {
        let values = [("connection.url".to_owned(), "postgres://u@h/d".to_owned())].into();
        let config = crate::shared::settings::keys::highwater().parse(&values, &[]).unwrap();
        let columns = ["id", "n"].map(|name| (name.to_owned(), SqlType::Integer(32).into())).into();
        let key = vec!["id".to_owned()];
        let fields = RecordFields { columns, key, is_complete: true, ..RecordFields::default() };
        Self::new(&Settings::new(&config, false).unwrap(), table, fields).unwrap()
    }
}
