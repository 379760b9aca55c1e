//! Defines the ids that identify a source table and its columns across renames, and describes the
//! bounds of source partitions.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_cdc::schema::{RemovalReason, SchemaAction, SchemaChange};
use highwater_connector::{Bounds, Column, Limit, Parent, TableDescription, TableIdentity};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::{Shape, TableName};
use crate::shared::types::{SqlType, Text};

/// The name of the extra target column that stores each row's source partition. It is added if the
/// other columns cannot identify the partition.
pub(crate) const SOURCE_PARTITION: &str = "__source_partition";

/// The ids and related metadata with which the sink recognizes a source table and its columns
/// across renames and other schema changes.
#[derive(Clone, Debug, Default)]
pub(crate) struct SourceIdentity {
    /// The source table's id, followed by a hash of the source connector's `topic.prefix` (see
    /// [`Self::scoped`]).
    pub(crate) table_id: String,
    /// A hash of the source connector's `topic.prefix`.
    pub(crate) scope: String,
    /// The revision number of the table's description. A newer description of the same table id has
    /// a higher number.
    pub(crate) revision: u32,
    /// The source connector's generation: an id that changes, for example, after an offset reset.
    /// Table and column ids can differ between generations.
    pub(crate) generation: String,
    /// Whether the record comes from a trail: a single ordered topic in which schema changes
    /// precede the rows that they affect.
    pub(crate) is_trail: bool,
    /// The ids of the columns that the source connector has confirmed as dropped.
    pub(crate) dropped: Vec<String>,
    /// The ids of the columns that the source connector is configured to exclude. A table
    /// description can still list them.
    pub(crate) excluded: Vec<String>,
    /// The ids of previously delivered columns whose values must now be erased from the target. Set
    /// only for a `ddl` record.
    ///
    /// The source's exclusion and masking rules match by table name, so renaming a table can make a
    /// rule apply to its columns.
    pub(crate) columns_to_erase: Vec<String>,
    /// The value that each new column has in the existing rows, by column id. Set only for a `ddl` record.
    pub(crate) defaults: BTreeMap<String, Text>,
    pub(crate) is_dropped: bool,
    /// The id of the source table that previously had this table's name. Set only if a `ddl` record
    /// reports the replacement.
    pub(crate) replaces: Option<String>,
    /// The table's name and columns before the schema change of a `ddl` record.
    ///
    /// If the sink has not seen the table's ids yet, it uses these names to find the existing
    /// target table and columns.
    pub(crate) before: Option<Arc<Shape>>,
    /// The partitioned tables that this partition belonged to before a `ddl` record detached or
    /// dropped it. The list may be empty.
    ///
    /// `None` for all other records. Also `None` if the partition's row changes are published under
    /// the partition's own name.
    pub(crate) former_parents: Option<Vec<Parent>>,
    /// Whether this is a `ddl` record that renames the partitioned table to which this partition
    /// belongs.
    ///
    /// Only such a record has the partitioned table's current name. Other records can carry an
    /// earlier or a later name.
    pub(crate) renames_parent: bool,
    /// If this table is a partition, the column layout for writing its rows to the outermost
    /// partitioned table.
    pub(crate) root: Option<Arc<Shape>>,
    /// The source partition that the rows come from. Set only if the rows are redirected to the
    /// target table of their partitioned table (see `root`).
    pub(crate) partition: Option<MergedPartition>,
}

impl SourceIdentity {
    /// Reads the table and column ids from a source table's description. Returns `None` if the
    /// description has no ids.
    pub(super) fn of(
        description: &TableDescription,
        server: &str,
        generation: &str,
        is_trail: bool,
    ) -> Option<Self> {
        let TableIdentity { id, revision, dropped_columns, hidden, is_dropped, .. } =
            &description.identity;
        let identity = Self {
            scope: base16ct::lower::encode_string(&Sha256::digest(server)[..4]),
            revision: *revision,
            generation: generation.to_owned(),
            is_trail,
            dropped: dropped_columns.clone(),
            excluded: hidden
                .iter()
                .filter(|column| column.is_excluded)
                .filter_map(|column| column.id.clone())
                .collect(),
            is_dropped: *is_dropped,
            ..Self::default()
        };
        Some(Self { table_id: identity.scoped(id.as_ref()?), ..identity })
    }

    /// Appends the hash of the source connector's `topic.prefix` to a table id. This keeps ids
    /// unique when the sink reads one table through two source connectors.
    pub(crate) fn scoped(&self, id: &str) -> String {
        format!("{id}@{}", self.scope)
    }

    /// Records the details of a `ddl` record's schema change: detached partitions, a renamed
    /// partitioned table, a replaced table and excluded columns.
    pub(super) fn add_change(&mut self, change: &SchemaChange) {
        self.columns_to_erase.clone_from(&change.exposed_columns);
        let is_detached =
            |action: &SchemaAction| matches!(action, SchemaAction::PartitionDetached { .. });
        let is_partition = !change.parents.is_empty() || change.actions.iter().any(is_detached);

        // A partition is described without columns if its rows are published under its parent's name. If it
        // is dropped, the change still lists its parents.
        if is_partition && change.columns.is_empty() {
            self.former_parents =
                Some(if self.is_dropped { change.parents.clone() } else { Vec::new() });
        }

        // A detached partition has columns of its own, so the description before the change shows whether its
        // rows were published under its parent's name. The action then has the parents that it has left.
        let had_no_columns =
            description_before(change).is_some_and(|before| before.columns.is_empty());

        for action in &change.actions {
            match action {
                SchemaAction::PartitionDetached { parents } if had_no_columns => {
                    self.former_parents = Some(parents.clone());
                }
                SchemaAction::ParentRenamed { .. } => self.renames_parent = true,
                SchemaAction::TableReplaced { id } => {
                    self.replaces = id.as_ref().map(|id| self.scoped(id))
                }
                SchemaAction::ColumnRemoved { id, reason: RemovalReason::Excluded, .. } => {
                    self.excluded.extend(id.clone());
                }
                _ => {}
            }
        }
    }
}

/// A partition of a source table whose rows are written to the target table of its partitioned
/// table.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct MergedPartition {
    pub(crate) id: String,
    /// The id of the outermost partitioned table.
    pub(crate) root: String,
    /// The name that the partition would have as a separate target table. Warnings use this name.
    pub(crate) name: TableName,
    /// The partition's full name in the source.
    pub(crate) source: Option<String>,
    /// The partition's bounds in each partitioned table that contains it.
    pub(crate) levels: Vec<PartitionLevel>,
    pub(crate) membership: Membership,
}

impl MergedPartition {
    /// Returns true if this partition and `other` have identical bounds in the same partitioned
    /// tables, and also have the same `Membership`.
    pub(crate) fn has_place_of(&self, other: &Self) -> bool {
        let is_same = |(own, other): (&PartitionLevel, &PartitionLevel)| {
            own.parent == other.parent && own.bound == other.bound
        };
        self.membership == other.membership
            && self.levels.len() == other.levels.len()
            && self.levels.iter().zip(&other.levels).all(is_same)
    }
}

/// The method by which the sink identifies one source partition's rows in a target table that holds
/// several partitions.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Membership {
    Bounds,
    /// The sink stores the partition key values of the partition's rows in a bookkeeping table, and
    /// finds the rows by those values (see `ValueList`).
    Listed,
    /// Each target row stores the id of its source partition in the extra column
    /// [`SOURCE_PARTITION`].
    Column,
}

/// A partition's bounds within one of the partitioned tables that contain it. Nested partitioning
/// has several levels.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct PartitionLevel {
    /// The id of the partitioned table.
    pub(crate) parent: String,
    /// The ids of the partition key's columns. Empty if they are unknown.
    pub(crate) columns: Vec<String>,
    pub(crate) bound: Bound,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Bound {
    Range {
        from: Vec<Limit>,
        to: Vec<Limit>,
    },
    List(Vec<Option<String>>),
    /// The bound of a default partition, which holds the rows that belong to no other partition.
    Default,
    /// A partition bound that the target cannot evaluate. Examples are a hash, an expression, and a
    /// range whose order depends on a collation or a source-specific type.
    Opaque,
}

impl PartitionLevel {
    /// Reads a partition's bounds within `parent`. `column` looks up a column by name, and returns
    /// its id and type if the records contain it.
    pub(crate) fn of(parent: &Parent, column: impl Fn(&str) -> Option<(String, SqlType)>) -> Self {
        let names = parent.bounds.as_ref().map_or(&[][..], Bounds::columns);
        let found: Option<Vec<_>> = names.iter().map(|name| column(name)).collect();
        let (columns, kinds): (Vec<_>, Vec<_>) = found.unwrap_or_default().into_iter().unzip();
        let are_all = |is: fn(&SqlType) -> bool| !kinds.is_empty() && kinds.iter().all(is);
        let bound = match &parent.bounds {
            Some(Bounds::Range { from, to, .. }) if are_all(has_same_order) => {
                Bound::Range { from: from.clone(), to: to.clone() }
            }
            Some(Bounds::List { values, .. })
                if are_all(|kind| has_same_order(kind) || matches!(kind, SqlType::Text(_))) =>
            {
                Bound::List(values.clone())
            }
            Some(Bounds::Default { .. }) if !columns.is_empty() => Bound::Default,
            _ => Bound::Opaque,
        };
        Self { parent: parent.id.clone().unwrap_or_else(|| parent.table.clone()), columns, bound }
    }
}

/// Returns true if every target orders the values of a type as the source does.
const fn has_same_order(kind: &SqlType) -> bool {
    use SqlType as T;
    kind.is_numeric()
        || matches!(
            kind,
            T::Boolean | T::Date | T::Time(_) | T::Timestamp(_) | T::ZonedTimestamp(_)
        )
}

/// Reconstructs a table's description as it was before a schema change, or returns `None` for a new
/// table. Columns that the change dropped have an empty type.
pub(super) fn description_before(change: &SchemaChange) -> Option<TableDescription> {
    let mut before = change.description();
    before.identity.dropped_columns.clear();
    before.identity.is_dropped = false;
    for action in change.actions.iter().rev() {
        let columns = &mut before.columns;
        match action {
            SchemaAction::TableCreated => return None,
            SchemaAction::TableRenamed { from } => before.table.clone_from(from),
            SchemaAction::PartitionAttached => before.identity.parents.clear(),
            SchemaAction::PartitionDetached { parents } => {
                before.identity.parents.clone_from(parents)
            }
            SchemaAction::ColumnAdded { name, .. } => columns.retain(|column| column.name != *name),
            SchemaAction::ColumnRetyped { name, from, .. } => {
                let retyped = columns.iter_mut().filter(|column| column.name == *name);
                for column in retyped {
                    column.source_type.clone_from(from);
                }
            }
            SchemaAction::ColumnRenamed { id, from, .. } => {
                let renamed = columns.iter_mut().filter(|column| column.id == *id);
                for column in renamed {
                    column.name.clone_from(from);
                }
            }
            SchemaAction::ColumnDropped { id, name }
            | SchemaAction::ColumnRemoved { id, name, .. } => {
                columns.push(Column { id: id.clone(), name: name.clone(), ..Column::default() });
            }
            _ => {}
        }
    }

    for action in &change.actions {
        if let SchemaAction::KeyChanged { from, .. } = action {
            for column in &mut before.columns {
                column.key = from.contains(&column.name);
            }
        }
    }
    Some(before)
}
