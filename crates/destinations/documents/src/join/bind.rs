//! Turns a root of the outline into a join, or finds the reason why it has no documents now. No I/O.
//!
//! The *outline* is the setting `documents`, and names tables and columns. A *root* has one document for
//! each row, and each *member* adds the rows of an *inner* table to an *outer* row. Binding looks these names
//! up among the tables of the local file. It succeeds only if the file has all rows of each.

use std::collections::{BTreeMap, BTreeSet};

use highwater_keyed_sink::keyed::Field;
use highwater_keyed_sink::keyed::layer::{CopiedTable, SavedState};
use highwater_pipeline_traits::kind::OutlineMember;
use highwater_sink_task::copy::Defect;

use super::values::{Comparison, JoinColumn};
use super::{Edge, Join, Node, ROOT};
use crate::setting::member_tables;

/// The reason why a root's documents are held back.
pub(crate) enum Obstacle {
    /// The file lacks rows or values of a table, until a snapshot ends.
    Incomplete,
    /// A person must act, for this reason.
    Stopped(String),
}

/// Looks up names among the tables that the file has at a commit.
pub(crate) struct Binder<'a> {
    pub(crate) state: &'a SavedState,
    /// The file's number for each table that has had all its rows, by the name of its copy.
    pub(crate) filled: BTreeMap<String, u32>,
    /// The tables that the source will not read.
    pub(crate) uncaptured: &'a BTreeSet<String>,
    /// The reason of each root that has a member whose foreign key cannot be followed.
    pub(crate) unjoinable: BTreeMap<String, String>,
}

impl<'a> Binder<'a> {
    /// Returns the table with this name in the source.
    pub(crate) fn table(&self, source: &str) -> Option<&'a CopiedTable> {
        self.state.tables.values().find(|table| table.source == source)
    }

    /// Returns the table's number, unless it has never had all its rows.
    pub(crate) fn filled(&self, source: &str) -> Option<u32> {
        self.filled.get(&self.table(source)?.copy.name).copied()
    }

    pub(crate) fn bind(&self, root: &str, members: &[OutlineMember]) -> Result<Join, Obstacle> {
        // A table that waits must not hide another one that has stopped.
        let mut tables = member_tables(members).into_iter().chain([root]);
        let reason = tables.find_map(|table| self.stop_reason(table));
        if let Some(reason) = reason.or_else(|| self.unjoinable.get(root).cloned()) {
            return Err(Obstacle::Stopped(reason));
        }

        let mut join = Join { nodes: vec![self.node(root)?] };
        self.add_members(&mut join, ROOT, root, members)?;
        Ok(join)
    }

    fn stop_reason(&self, source: &str) -> Option<String> {
        let table = self.table(source);
        if let Some(reason) = table.and_then(|table| table.stop.as_ref()) {
            return Some(format!("its documents need table {source}, which is stopped: {reason}"));
        }
        let is_uncaptured = table.map_or(self.uncaptured.contains(source), |it| it.is_uncaptured);
        is_uncaptured.then(|| {
            format!(
                "its documents need table {source}, which the source does not capture; capture it, \
                 or remove it from `documents`; if it was renamed, write its new name there"
            )
        })
    }

    fn node(&self, source: &str) -> Result<Node, Obstacle> {
        let (Some(table), Some(number)) = (self.table(source), self.filled(source)) else {
            return Err(Obstacle::Incomplete);
        };
        // With any other defect, rows can be outdated but none is missing. Such a defect can be permanent,
        // so the documents do not wait for it.
        if matches!(table.state.defect(), Some(Defect::Replaced | Defect::PartialRow)) {
            return Err(Obstacle::Incomplete);
        }
        Ok(Node {
            table: number,
            fields: table.copy.fields.clone(),
            ids: table.copy.address.ids.clone(),
            edge: None,
        })
    }

    fn add_members(
        &self,
        join: &mut Join,
        outer_node: usize,
        outer_table: &str,
        members: &[OutlineMember],
    ) -> Result<(), Obstacle> {
        for member in members {
            let mut node = self.node(&member.table)?;
            let outer = NamedFields { table: outer_table, fields: &join.nodes[outer_node].fields };
            let inner = NamedFields { table: &member.table, fields: &node.fields };
            node.edge = Some(edge(member, outer_node, outer, inner).map_err(|cause| {
                Obstacle::Stopped(format!("the member {} of its documents {cause}", member.name))
            })?);

            let position = join.nodes.len();
            join.nodes.push(node);
            self.add_members(join, position, &member.table, &member.members)?;
        }
        Ok(())
    }
}

/// A table's name in the source, and its fields.
#[derive(Clone, Copy)]
struct NamedFields<'a> {
    table: &'a str,
    fields: &'a [Field],
}

/// The columns of a join condition. Both lists have the order of `by`.
struct ColumnPairs {
    referring: Vec<JoinColumn>,
    referenced: Vec<JoinColumn>,
}

/// Joins a member to its outer table. An error continues the sentence "the member X of its documents".
fn edge(
    member: &OutlineMember,
    outer_node: usize,
    outer: NamedFields<'_>,
    inner: NamedFields<'_>,
) -> Result<Edge, String> {
    let NamedFields { table: outer_table, fields: outer_fields } = outer;
    if outer_fields.iter().any(|field| field.name == member.name) {
        return Err(format!("has the name of a column of {outer_table}; rename one of them"));
    }

    let OutlineMember { name, is_many, .. } = member;
    // The rows of a list refer to the outer row. Otherwise the outer row refers to the inner one.
    let (outer_columns, inner_columns) = if *is_many {
        let pairs = join_columns(member, inner, outer)?;
        (pairs.referenced, pairs.referring)
    } else {
        let pairs = join_columns(member, outer, inner)?;
        (pairs.referring, pairs.referenced)
    };
    Ok(Edge { name: name.clone(), is_many: *is_many, outer_node, outer_columns, inner_columns })
}

/// Pairs the columns `by` of the first table with the columns `to` of the second, or else with its key.
fn join_columns(
    OutlineMember { by, to, .. }: &OutlineMember,
    NamedFields { table, fields }: NamedFields<'_>,
    NamedFields { table: key_table, fields: key_fields }: NamedFields<'_>,
) -> Result<ColumnPairs, String> {
    let named = |name: &String| {
        key_fields.iter().find(|field| field.name == *name).ok_or_else(|| {
            format!(
                "refers to column {name}, which {key_table} lacks; let the source and the destination \
                 include it, or correct `by`"
            )
        })
    };
    let key: Vec<_> = if to.is_empty() {
        key_fields.iter().filter(|field| field.is_key).collect()
    } else {
        to.iter().map(named).collect::<Result<_, _>>()?
    };
    if key.len() != by.len() {
        return Err(format!("needs one column in `by` for each column of the key of {key_table}"));
    }

    let mut referring = Vec::new();
    let mut referred = Vec::new();
    for (name, key_field) in by.iter().zip(key) {
        let Some(field) = fields.iter().find(|field| field.name == *name) else {
            return Err(format!("needs column {name}, which {table} lacks; correct `by`"));
        };
        let Some(comparison) = Comparison::between(field, key_field) else {
            return Err(format!(
                "cannot join {table}.{name} with {key_table}.{}; give them the same type",
                key_field.name
            ));
        };
        referring.push(JoinColumn { name: name.clone(), comparison });
        referred.push(JoinColumn { name: key_field.name.clone(), comparison });
    }
    Ok(ColumnPairs { referring, referenced: referred })
}
