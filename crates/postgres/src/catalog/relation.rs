//! What is known of a table of the stream: its shape, whether it is captured, since when.

use std::collections::HashMap;
use std::sync::Arc;

use highwater_cdc::schema::ObservedColumns;
use highwater_connector::Column;

use crate::lsn::Lsn;
use crate::pgoutput::{Relation, RelationColumn, ReplicaIdentity};
use crate::schema::column_type::{json_type, type_id};
use crate::schema::table_schema::{Table, TableFacts};
use crate::table_name::TableName;

/// What the catalog says of a table, beside what the stream says.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct RelationFacts {
    /// Whether the table still stands.
    pub(crate) exists: bool,
    /// Partitioned tables that it is a partition of.
    pub(crate) ancestors: Vec<TableName>,
    /// Columns of its primary key.
    pub(crate) primary_key: Vec<String>,
    /// What Debezium's forms need; empty where they are not stated.
    pub(crate) table: TableFacts,
    /// Names of its columns' types, by OID and modifier.
    pub(crate) type_names: HashMap<(u32, i32), String>,
}

/// One table of the stream.
#[derive(Debug)]
pub(crate) struct Known {
    pub(crate) relation: Relation,
    pub(crate) name: TableName,
    pub(crate) facts: RelationFacts,
    /// Whether its changes are delivered at all.
    pub(crate) captured: bool,
    /// Changes committed below are part of the table's snapshot.
    pub(crate) point: Lsn,
    /// Its current version, once a change has needed it.
    pub(crate) table: Option<Arc<Table>>,
}

impl Known {
    /// The columns as the stream tells them, with what the catalog adds.
    pub(crate) fn seen(&self, domains: &HashMap<u32, &'static str>) -> ObservedColumns {
        // FULL flags every column and NOTHING flags none, so the catalog must supply the key.
        let keys_certain =
            matches!(self.relation.identity, ReplicaIdentity::Default | ReplicaIdentity::Index);
        let columns = self.relation.columns.iter();
        ObservedColumns {
            columns: columns.map(|column| self.column(column, keys_certain, domains)).collect(),
            keys_certain,
            nulls_certain: false,
        }
    }

    fn column(
        &self,
        column: &RelationColumn,
        keys_certain: bool,
        domains: &HashMap<u32, &'static str>,
    ) -> Column {
        let RelationColumn { type_oid, type_modifier, .. } = *column;
        let key =
            if keys_certain { column.key } else { self.facts.primary_key.contains(&column.name) };
        let kind = domains.get(&type_oid).copied().unwrap_or(json_type(type_oid));
        let type_name = self.facts.type_names.get(&(type_oid, type_modifier)).cloned();
        Column {
            name: column.name.clone(),
            source_type: type_name.unwrap_or_else(|| format!("type {type_oid}")),
            json_type: kind.to_owned(),
            nullable: !key,
            key,
            type_id: type_id(type_oid, type_modifier),
        }
    }
}
