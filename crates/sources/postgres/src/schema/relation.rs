//! Combines a Relation message with the current catalog facts about its table.

use std::collections::HashMap;

use highwater_cdc::schema::ObservedColumns;
use highwater_connector::Column;

use super::column_type::{json_type, type_id};
use super::labels::EnumType;
use super::table_schema::TableFacts;
use crate::pgoutput::{Relation, RelationColumn, ReplicaIdentity};

/// The value that a column has in the rows from before it was added (`attmissingval`). No later
/// statement changes that value without a rewrite, which removes it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct MissingValue {
    pub(crate) number: i16,
    /// The type in which `text` is written, as in a table's description.
    pub(crate) type_id: String,
    pub(crate) text: String,
}

/// The catalog's current details about a table that appears in the replication stream. They may be
/// newer than the streamed change.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct RelationFacts {
    pub(crate) exists: bool,
    pub(crate) is_partitioned: bool,
    /// The OID of the original table, if this table is a temporary copy that an online table
    /// rebuild tool created.
    ///
    /// The copy is recognized by its name, and the original table must still exist.
    pub(crate) rebuilt_table: Option<u32>,
    /// Whether the streamed transaction ran DDL on this table that is not yet visible in the
    /// catalog.
    pub(crate) is_being_altered: bool,
    /// The transaction that created the table.
    pub(crate) created_by: u32,
    /// The transaction that attached the table, if it is a partition.
    pub(crate) attached_by: Option<u32>,
    /// The underlying enum of each column type that holds enum labels, keyed by the OID of the
    /// column type.
    pub(crate) enums: HashMap<u32, EnumType>,
    /// The oldest transaction id among the catalog rows of the table's columns. `None` if any
    /// column is unaltered since the table was created.
    ///
    /// Detaching a partition alters every column, so a value here suggests that the table may have
    /// been a partition.
    pub(crate) all_columns_changed_by: Option<u32>,
    /// The names of the columns that form the key of the table's records.
    pub(crate) key: Vec<String>,
    /// The transaction that last changed the key's index.
    pub(crate) key_version: Option<u32>,
    pub(crate) table: TableFacts,
    /// The missing values of the table's columns. They are read only if a new column has one.
    pub(crate) missing_values: Vec<MissingValue>,
    /// The SQL names of the table's column types, keyed by type OID and type modifier.
    pub(crate) type_names: HashMap<(u32, i32), String>,
}

/// Returns true if the columns that a Relation message flags as key columns are the table's real
/// key.
///
/// `REPLICA IDENTITY FULL` flags every column and `NOTHING` flags none, so the result is false for
/// both.
pub(crate) const fn has_key_flags(relation: &Relation) -> bool {
    matches!(relation.identity, ReplicaIdentity::Default | ReplicaIdentity::Index)
}

/// Returns true if the stream leaves out a generated column of the table's key.
pub(crate) fn lacks_generated_key(relation: &Relation, facts: &RelationFacts) -> bool {
    let is_left_out = |name: &String| {
        facts.table.generated().any(|it| it == name)
            && relation.columns.iter().all(|it| it.name != *name)
    };
    // Other flags belong to an earlier key.
    let is_current = !has_key_flags(relation)
        || relation.columns.iter().all(|it| !it.key || facts.key.contains(&it.name));
    is_current && facts.key.iter().any(is_left_out)
}

/// Returns the columns of a Relation message. `key` names the key columns to use if the message's
/// own flags do not identify a key. `domains` has the JSON type of each domain, by its OID.
pub(crate) fn observed(
    relation: &Relation,
    facts: &RelationFacts,
    key: Option<&[String]>,
    domains: &HashMap<u32, &'static str>,
) -> ObservedColumns {
    let is_in_message = |name: &String| relation.columns.iter().any(|it| it.name == *name);
    let key = key.filter(|key| key.iter().all(is_in_message));
    let column = |column: &RelationColumn| {
        let RelationColumn { type_oid, type_modifier, .. } = *column;
        let is_key = match has_key_flags(relation) {
            true => column.key,
            false => key.is_some_and(|key| key.contains(&column.name)),
        };
        let type_name = facts.type_names.get(&(type_oid, type_modifier)).cloned();
        Column {
            id: None,
            name: column.name.clone(),
            source_type: type_name.unwrap_or_else(|| format!("type {type_oid}")),
            json_type: domains.get(&type_oid).copied().unwrap_or(json_type(type_oid)).to_owned(),
            nullable: !is_key,
            key: is_key,
            type_id: type_id(type_oid, type_modifier),
        }
    };
    ObservedColumns {
        columns: relation.columns.iter().map(column).collect(),
        keys_certain: has_key_flags(relation) || key.is_some(),
        ..ObservedColumns::default()
    }
}
