//! Defines `TableMapping`, which links a source table and its columns to a target table and its columns.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::shared::record::{MergedPartition, Shape, ShapeColumn, TableName};
use crate::shared::sql::{Column, Marker, Table};
use crate::shared::types::{Engine, SqlType};

/// The link from one source table and its columns to the target table and columns that store their
/// data.
///
/// The sink stores it in the target database under the source table's id. In function names, "copy"
/// means the target table.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct TableMapping {
    pub(crate) id: String,
    /// The current name of the target table.
    pub(crate) table: TableName,
    /// The name that the target table should have, derived from the source table's name.
    ///
    /// The actual name, `table`, differs while the table has a placeholder name (see `placeholder_name`),
    /// or after a user has renamed the table.
    pub(crate) wanted: TableName,
    /// Whether the rule `rename` chose `wanted`, so that the table follows that rule's removal.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_renamed: bool,
    /// Whether a key column has ever had a mask, so that a rebuild can change the key of every row.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_masked_key: bool,
    /// The source connector's `topic.prefix` and the source table's full name.
    pub(crate) origin: Option<(String, String)>,
    pub(crate) generation: String,
    /// The revision of the newest source table description that was applied to the target table.
    pub(crate) revision: u32,
    pub(crate) marker: Option<Marker>,
    /// Whether the sink created the table, and so may drop it.
    pub(crate) is_created: bool,
    /// Whether the table had its rows before the sink started, so that its drop needs consent.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_adopted: bool,
    /// Whether the sink has revoked the default grants, because the source table has row security.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_closed: bool,
    pub(crate) is_dropped: bool,
    /// Whether the source table is dropped, and the target table waits for that consent.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_held: bool,
    /// Whether the target table may also receive rows from other source tables. If so, the sink
    /// finds the table and its columns by name, not by id.
    pub(crate) is_shared: bool,
    /// Whether each partition of this source table is written to a separate target table.
    pub(crate) is_split: bool,
    /// Whether any change record has carried this partitioned table's name instead of a partition's
    /// name. If so, the table may have partitions that the sink has never seen.
    pub(crate) has_own_rows: bool,
    /// The partition details, if this source table is a partition whose rows are written to the
    /// target table of its partitioned table.
    pub(crate) member: Option<MappedPartition>,
    /// All columns of the target table, in table order.
    pub(crate) columns: Vec<MappedColumn>,
    /// The ids of the source table's key columns, sorted.
    pub(crate) key: Vec<String>,
    /// The ids of the columns whose values are missing or wrong in the target until the next
    /// snapshot. If entire rows are missing, the list contains the table's id.
    pub(crate) unfilled: Vec<String>,
    /// The ids of the columns whose constant default the sink has applied, or has listed in `unfilled`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) defaulted: Vec<String>,
    /// The ids of the columns that the source excludes. Descriptions list them, but rows have no values.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) excluded: Vec<String>,
    /// The ids of the excluded columns that the sink has cleared, and has not written since.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) erased: Vec<String>,
    /// Whether the inherited columns belonged to a table that this one has replaced. Those that
    /// this table lacks then count as dropped.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) drops_inherited: bool,
    /// Whether the table is empty, and still has to follow a migration from before its first record.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_prepared: bool,
    /// The names of target columns that may be mapped to a new source column without first checking
    /// them for existing values.
    ///
    /// The sink is either adding these columns itself or has already checked them.
    #[serde(skip)]
    pub(crate) cleared: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct MappedPartition {
    pub(crate) partition: MergedPartition,
    /// A counter that orders partitions by when the sink first saw them. If two partitions have
    /// overlapping bounds, rows in the overlap belong to the one with the higher number.
    pub(crate) sequence: u64,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct MappedColumn {
    pub(crate) name: String,
    pub(super) number: u32,
    pub(super) declared: String,
    /// The source column whose values this target column holds. `None` for a column that exists
    /// only in the target.
    pub(super) holds: Option<MappedSourceColumn>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct MappedSourceColumn {
    pub(super) id: String,
    /// The target column name that is derived from the source column's name.
    pub(super) name: String,
    /// The target column type that is derived from the source column's type.
    pub(super) declared: String,
    pub(super) state: MappedColumnState,
    /// The source column's original id, if the source connector has since assigned a new id.
    ///
    /// The connector does so when it cannot prove that the column is still the same one. Later
    /// records may use the original id again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) former_id: Option<String>,
    /// Whether the target column had its values before the sink started.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_adopted: bool,
    /// The wider type that the target column gets once no view of a user depends on it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) postponed_type: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum MappedColumnState {
    Delivered,
    /// The change records no longer contain the column, but the source table may still have it.
    Withheld,
    /// The target column is no longer needed. Either the source dropped the column, or the source
    /// renamed it and the sink copied its values to a column with the new name.
    Obsolete,
}

/// A way to recognize a mapped column in the target's catalog.
#[derive(Clone, Copy)]
enum ColumnEvidence {
    /// PostgreSQL's column number, or else a rename of the source that the table reflects.
    Identity,
    StoredName,
    PlaceholderName,
    NewName,
    /// MySQL has no column numbers, but a renamed column keeps its position.
    Position,
}

impl ColumnEvidence {
    const STRONGEST_FIRST: [Self; 5] =
        [Self::Identity, Self::StoredName, Self::PlaceholderName, Self::NewName, Self::Position];
}

/// Returns the placeholder name `NAME__old_HASH`. A table or column is renamed to it to free its
/// name for another table or column.
///
/// The result fits the name length limits of PostgreSQL and MySQL.
pub(crate) fn placeholder_name(name: &str, id: &str) -> String {
    let digest = base16ct::lower::encode_string(&Sha256::digest(id)[..4]);
    // 49 bytes and the suffix of 14 fill PostgreSQL's limit of 63.
    format!("{}__old_{digest}", &name[..name.floor_char_boundary(49)])
}

impl MappedColumn {
    pub(super) fn id(&self) -> Option<&str> {
        self.holds.as_ref().map(|source| source.id.as_str())
    }

    pub(super) fn has_placeholder_name(&self) -> bool {
        self.holds
            .as_ref()
            .is_some_and(|source| self.name == placeholder_name(&source.name, &source.id))
    }
}

impl TableMapping {
    pub(crate) fn new(id: &str, shape: &Shape) -> Self {
        let table = shape.table.clone();
        let wanted = shape.table.clone();
        Self { id: id.to_owned(), table, wanted, origin: shape.source.clone(), ..Self::default() }
    }

    /// Returns the placeholder name that the target table gets when another table takes its name.
    pub(crate) fn placeholder_table_name(&self) -> TableName {
        TableName { table: placeholder_name(&self.wanted.table, &self.id), ..self.wanted.clone() }
    }

    /// Returns whether `table` is still the target table of this mapping, and not a replacement
    /// with the same name. Returns `None` if that cannot be determined.
    pub(crate) fn recognizes(&self, table: &Table) -> Option<bool> {
        self.marker.as_ref()?.is_same(&table.marker)
    }

    /// Returns true if the sink created the target table, every column holds a source column, and
    /// no foreign key or trigger involves the table.
    pub(crate) fn owns(&self, table: &Table) -> bool {
        let is_copied = |column: &Column| {
            self.columns.iter().any(|own| own.name == column.name && own.holds.is_some())
        };
        self.is_created && !table.is_linked && table.columns.iter().all(is_copied)
    }

    /// Takes over the target table and columns of `previous`, which is the mapping of another
    /// source table.
    ///
    /// The inherited column ids get the prefix `~`, so that they cannot collide with this source
    /// table's column ids.
    pub(crate) fn inherit(&mut self, previous: &Self) {
        let inherited_id = |id: &str| format!("~{}", id.trim_start_matches('~'));
        self.marker = previous.marker.clone();
        self.columns = previous.columns.clone();
        self.is_created = previous.is_created;
        self.is_adopted = previous.is_adopted;
        self.key = previous.key.iter().map(|id| inherited_id(id)).collect();
        for source in self.columns.iter_mut().filter_map(|column| column.holds.as_mut()) {
            source.id = inherited_id(&source.id);
        }
    }

    /// Returns true if the target column `name` is left over from a table that this one replaced, or
    /// from before the first record.
    pub(crate) fn is_surplus(&self, name: &str) -> bool {
        let is_inherited = |column: &MappedColumn| {
            column.name == name && column.id().is_some_and(|id| id.starts_with('~'))
        };
        self.drops_inherited && self.columns.iter().any(is_inherited)
    }

    pub(crate) fn column(&self, id: &str) -> Option<&MappedColumn> {
        self.columns.iter().find(|column| column.id() == Some(id))
    }

    /// Returns the name that the target column of the source column `id` has in `table`.
    pub(crate) fn present_name<'a>(
        &self,
        engine: Engine,
        id: &str,
        table: &'a Table,
    ) -> Option<&'a str> {
        let mapped = self.column(id)?;
        let column = if engine == Engine::Postgres && self.recognizes(table) == Some(true) {
            table.columns.iter().find(|column| column.number == mapped.number)
        } else {
            table.column(engine, &mapped.name)
        };
        column.map(|column| column.name.as_str())
    }

    /// Returns the target column that stores the source column `id`. Returns `None` if change
    /// records no longer contain that source column.
    pub(crate) fn delivered_column(&self, id: &str) -> Option<&MappedColumn> {
        let is_delivered =
            |source: &MappedSourceColumn| source.state == MappedColumnState::Delivered;
        self.column(id).filter(|column| column.holds.as_ref().is_some_and(is_delivered))
    }

    /// Looks up the source column called `name`, and returns its id and the name of its target
    /// column. Only columns that change records currently contain are searched.
    pub(crate) fn column_named(&self, name: &str) -> Option<(&str, &str)> {
        self.columns.iter().find_map(|column| {
            let source = column.holds.as_ref()?;
            if source.state == MappedColumnState::Delivered && source.name == name {
                Some((source.id.as_str(), column.name.as_str()))
            } else {
                None
            }
        })
    }

    /// Returns the names of the target columns for which change records have no values.
    pub(crate) fn withheld_columns(&self) -> Vec<String> {
        let is_withheld = |column: &&MappedColumn| {
            column.holds.as_ref().is_some_and(|source| {
                source.state == MappedColumnState::Withheld || self.excluded.contains(&source.id)
            })
        };
        self.columns.iter().filter(is_withheld).map(|column| column.name.clone()).collect()
    }

    /// Returns true if any source column has a different name or type in this mapping than in the
    /// `earlier` mapping.
    pub(crate) fn contradicts(&self, earlier: &Self) -> bool {
        self.columns.iter().filter_map(|column| column.holds.as_ref()).any(|now| {
            let old = earlier.column(&now.id).and_then(|column| column.holds.as_ref());
            old.is_some_and(|old| old.name != now.name || old.declared != now.declared)
        })
    }

    /// Returns a clone of the column layout `shape` with the names that the table and its columns
    /// currently have in the target.
    ///
    /// If `skips_unknown` is true, columns that the target table lacks are not written.
    pub(crate) fn place(&self, shape: &Shape, skips_unknown: bool) -> Arc<Shape> {
        shape.modified(|placed| {
            placed.table = self.table.clone();
            for column in &mut placed.columns {
                match column.id.as_deref().map(|id| self.column(id)) {
                    Some(Some(mapped)) => {
                        column.name.clone_from(&mapped.name);
                        column.is_postponed = mapped.postponed_type().is_some();
                    }
                    // The column has an id, but no target column. An empty name keeps it from being written.
                    Some(None) if skips_unknown => {
                        column.name = String::new();
                        column.column_type = SqlType::Unknown.into();
                    }
                    _ => {}
                }
            }
        })
    }

    /// Records that the columns of a MySQL `table` were moved. By their order alone, [`Self::locate`]
    /// could not tell that from a swap of their names.
    pub(crate) fn reorder(&mut self, table: &Table) {
        for column in &mut self.columns {
            if let Some(moved) = table.column(Engine::MySql, &column.name) {
                column.number = moved.number;
            }
        }
        self.columns.sort_by_key(|column| column.number);
    }

    /// Finds each mapped column in the target `table`, even if the column was renamed, and updates
    /// the mapping.
    ///
    /// Returns the ids of the source columns in `shape` whose target column is missing or
    /// ambiguous.
    pub(crate) fn locate(&mut self, engine: Engine, shape: &Shape, table: &Table) -> Vec<String> {
        let old = std::mem::take(&mut self.columns);
        let is_known = |name: &str| old.iter().any(|column| column.name == name);
        let has_numbers = engine == Engine::Postgres && self.recognizes(table) == Some(true);

        let to_unmapped = |column: &Column| MappedColumn {
            name: column.name.clone(),
            number: column.number,
            declared: column.declared.clone(),
            holds: None,
        };

        self.columns = table.columns.iter().map(to_unmapped).collect();
        self.marker = Some(table.marker.clone());
        let named = |name: &str| table.column(engine, name);
        let numbered =
            |previous: &MappedColumn| table.columns.iter().find(|it| it.number == previous.number);
        let mut unplaced: Vec<_> = old.iter().filter(|column| column.holds.is_some()).collect();

        // A weaker kind of evidence is tried only after a stronger one has placed all that it can.
        for evidence in ColumnEvidence::STRONGEST_FIRST {
            unplaced.retain(|previous| {
                let Some(source) = &previous.holds else { return false };
                let found = match evidence {
                    ColumnEvidence::Identity if has_numbers => numbered(previous),
                    ColumnEvidence::Identity => match new_name(previous, shape) {
                        Some(name) if is_renamed_already(engine, previous, &old, shape, table) => {
                            named(name)
                        }
                        _ => None,
                    },
                    ColumnEvidence::StoredName => named(&previous.name),
                    ColumnEvidence::PlaceholderName => {
                        named(&placeholder_name(&source.name, &source.id))
                    }
                    ColumnEvidence::NewName => new_name(previous, shape).and_then(named),
                    ColumnEvidence::Position => numbered(previous).filter(|column| {
                        engine == Engine::MySql
                            && !is_known(&column.name)
                            && column.declared == previous.declared
                    }),
                };

                let is_free = |column: &&mut MappedColumn| {
                    column.holds.is_none() && found.is_some_and(|found| found.name == column.name)
                };
                let Some(column) = self.columns.iter_mut().find(is_free) else { return true };
                column.holds = Some(source.clone());
                false
            });
        }

        let mut lost: Vec<_> = unplaced.into_iter().filter_map(MappedColumn::id).collect();
        let mapped_ids = || old.iter().filter_map(MappedColumn::id);

        // A rehearsal of the cut-over gives a MySQL table the column order of its source, which is no swap.
        let in_source_order = shape.columns.iter().filter_map(|it| self.column(it.id.as_deref()?));
        let has_source_order = engine == Engine::MySql
            && !old.iter().filter_map(|previous| new_name(previous, shape)).any(is_known)
            && in_source_order.is_sorted_by_key(|column| column.number);

        // Without numbers, columns in another order may have been moved or may have swapped names.
        if !has_numbers
            && !has_source_order
            && !mapped_ids()
                .filter_map(|id| self.column(id))
                .is_sorted_by_key(|column| column.number)
        {
            lost = mapped_ids().collect();
        }
        lost.into_iter().filter(|id| shape.column_by_id(id).is_some()).map(str::to_owned).collect()
    }
}

/// Returns the name to which a target column must be renamed to match `shape`. Returns `None`
/// unless the source has renamed the column or the column has a placeholder name.
pub(super) fn new_name<'a>(column: &MappedColumn, shape: &'a Shape) -> Option<&'a str> {
    let source = column.holds.as_ref()?;
    let ShapeColumn { name, .. } = shape.column_by_id(&source.id)?;
    if *name != source.name || column.has_placeholder_name() { Some(name) } else { None }
}

/// Returns true if the target table already reflects the source's rename of `column`.
///
/// In a chain or swap of renames, such as `a` to `b` and `b` to `c`, the table must reflect all of
/// the renames.
fn is_renamed_already(
    engine: Engine,
    column: &MappedColumn,
    all: &[MappedColumn],
    shape: &Shape,
    table: &Table,
) -> bool {
    let renames: Vec<_> = all.iter().filter_map(|old| Some((old, new_name(old, shape)?))).collect();

    // Collects the renames that share a name with this one, directly or through others.
    let mut names = vec![column.name.as_str()];
    let mut chain = Vec::new();
    while let Some((old, to)) = renames.iter().find(|rename| {
        (names.contains(&rename.0.name.as_str()) || names.contains(&rename.1))
            && !chain.contains(*rename)
    }) {
        names.extend([old.name.as_str(), *to]);
        chain.push((*old, *to));
    }

    chain.sort_by_key(|(old, _)| old.number);
    let found: Option<Vec<&Column>> =
        chain.iter().map(|(_, to)| table.column(engine, to)).collect();
    let Some(found) = found else { return false };

    let is_old_name = |name: &str| chain.iter().any(|(old, _)| old.name == name);
    if chain.iter().all(|(_, to)| is_old_name(to)) {
        // After a swap every name still exists, so only the order of the columns can show it.
        return found.is_sorted_by_key(|column| column.number);
    }

    // In an open chain, an old name has vanished, or each new name is at its column's old number.
    let is_new = |name: &str| all.iter().all(|old| old.name != name);
    chain.iter().any(|(old, _)| table.column(engine, &old.name).is_none())
        || chain
            .iter()
            .zip(found)
            .all(|((old, to), now)| old.number == now.number && (is_old_name(to) || is_new(to)))
}
