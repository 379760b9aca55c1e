//! The stored record of which source table and columns a target table holds.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::record::{Partition, Shape, ShapeColumn, TableName};
use crate::sql::{Column, Marker, Table};
use crate::types::{Engine, SqlType};

/// The copy of one source table, which is stored in the target under the table's id.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Mapping {
    pub(crate) id: String,
    /// The copy's name in the target.
    pub(crate) table: TableName,
    /// The target name that follows from the source's name. `table` differs while the copy is set
    /// aside, or after somebody has renamed it ahead of the sink.
    pub(crate) wanted: TableName,
    /// The source and its table.
    pub(crate) origin: Option<(String, String)>,
    pub(crate) generation: String,
    /// The revision of the newest description that was applied.
    pub(crate) revision: u32,
    pub(crate) marker: Option<Marker>,
    /// Whether the sink created the table, and so may drop it.
    pub(crate) is_created: bool,
    pub(crate) is_dropped: bool,
    /// Whether the target has no table for this source table alone, so that its ids are not followed.
    pub(crate) is_shared: bool,
    /// Whether the source's partitions have target tables of their own.
    pub(crate) is_split: bool,
    /// Whether rows arrive under the table's own name, so that its partitions may be unknown.
    pub(crate) has_own_rows: bool,
    /// Set for a partition whose rows are in the copy of its partitioned table.
    pub(crate) member: Option<Member>,
    /// All columns of the target table, in its order.
    pub(crate) columns: Vec<MappedColumn>,
    /// The ids of the key's columns, sorted.
    pub(crate) key: Vec<String>,
    /// The ids of the columns whose values only a snapshot can supply. The table's id stands for
    /// whole rows.
    pub(crate) unfilled: Vec<String>,
    /// The names of the columns that need no search for foreign values before they hold a source
    /// column, because the sink is adding them or has searched them.
    #[serde(skip)]
    pub(crate) cleared: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Member {
    pub(crate) partition: Partition,
    /// The order in which the sink met the partitions. Where bounds overlap, the later one counts.
    pub(crate) sequence: u64,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct MappedColumn {
    pub(crate) name: String,
    pub(super) number: u32,
    pub(super) declared: String,
    /// The source column that it holds. `None` for a column of the target's own.
    pub(super) holds: Option<SourceColumn>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct SourceColumn {
    pub(super) id: String,
    /// The target name that follows from the source's name.
    pub(super) name: String,
    /// The target type that follows from the source's type.
    pub(super) declared: String,
    pub(super) state: ColumnState,
    /// The id that the column had before the source lost track of it. The source may return to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) former_id: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ColumnState {
    Delivered,
    /// Records lack the column, but the source may still have it.
    Withheld,
    /// The source has dropped the column, or its values were copied to its new name.
    Obsolete,
}

/// Returns the name under which a table or a column waits while another one has its name. It fits
/// both targets' limits.
pub(crate) fn set_aside(name: &str, id: &str) -> String {
    let digest = base16ct::lower::encode_string(&Sha256::digest(id)[..4]);
    format!("{}__old_{digest}", &name[..name.floor_char_boundary(49)])
}

impl MappedColumn {
    pub(super) fn id(&self) -> Option<&str> {
        self.holds.as_ref().map(|source| source.id.as_str())
    }

    pub(super) fn is_set_aside(&self) -> bool {
        self.holds.as_ref().is_some_and(|source| self.name == set_aside(&source.name, &source.id))
    }
}

impl Mapping {
    pub(crate) fn new(id: &str, shape: &Shape) -> Self {
        let (table, wanted) = (shape.table.clone(), shape.table.clone());
        Self { id: id.to_owned(), table, wanted, origin: shape.source.clone(), ..Self::default() }
    }

    /// Returns the name that the copy gets when another table takes its name.
    pub(crate) fn aside_name(&self) -> TableName {
        TableName { table: set_aside(&self.wanted.table, &self.id), ..self.wanted.clone() }
    }

    /// Returns whether a target table is this copy, or `None` if its marker cannot tell.
    pub(crate) fn recognizes(&self, table: &Table) -> Option<bool> {
        self.marker.as_ref()?.is_same(&table.marker)
    }

    /// Returns true if the sink created the table and all its columns.
    pub(crate) fn owns(&self, table: &Table) -> bool {
        let is_copied = |column: &Column| {
            self.columns.iter().any(|own| own.name == column.name && own.holds.is_some())
        };
        self.is_created && !table.is_linked && table.columns.iter().all(is_copied)
    }

    /// Takes over the target table of another source table. The old column ids get a prefix,
    /// because ids are unique only within one source table.
    pub(crate) fn inherit(&mut self, previous: &Self) {
        let foreign = |id: &str| format!("~{}", id.trim_start_matches('~'));
        (self.marker, self.columns) = (previous.marker.clone(), previous.columns.clone());
        self.is_created = previous.is_created;
        self.key = previous.key.iter().map(|id| foreign(id)).collect();
        for source in self.columns.iter_mut().filter_map(|column| column.holds.as_mut()) {
            source.id = foreign(&source.id);
        }
    }

    pub(crate) fn column(&self, id: &str) -> Option<&MappedColumn> {
        self.columns.iter().find(|column| column.id() == Some(id))
    }

    /// Returns the id and the target name of the delivered column that the source calls `name`.
    pub(crate) fn column_named(&self, name: &str) -> Option<(&str, &str)> {
        self.columns.iter().find_map(|column| {
            let source =
                column.holds.as_ref().filter(|source| source.state == ColumnState::Delivered)?;
            (source.name == name).then_some((source.id.as_str(), column.name.as_str()))
        })
    }

    /// Returns true if a column has another source name or type than in an `earlier` mapping.
    pub(crate) fn contradicts(&self, earlier: &Self) -> bool {
        self.columns.iter().filter_map(|column| column.holds.as_ref()).any(|now| {
            let old = earlier.column(&now.id).and_then(|column| column.holds.as_ref());
            old.is_some_and(|old| old.name != now.name || old.declared != now.declared)
        })
    }

    /// Returns `shape` with the names that its table and columns have in the target. With
    /// `skips_unknown`, a column that the target lacks is not written.
    pub(crate) fn place(&self, shape: &Shape, skips_unknown: bool) -> Arc<Shape> {
        shape.modified(|placed| {
            placed.table = self.table.clone();
            for column in &mut placed.columns {
                match column.id.as_deref().map(|id| self.column(id)) {
                    Some(Some(mapped)) => column.name.clone_from(&mapped.name),
                    Some(None) if skips_unknown => {
                        (column.name, column.column_type) =
                            (String::new(), SqlType::Unknown.into());
                    }
                    _ => {}
                }
            }
        })
    }

    /// Finds each mapped column in the target's catalog, whoever has renamed it. Returns the ids of
    /// the shape's columns that are gone, or that it may have mistaken for each other.
    pub(crate) fn locate(&mut self, engine: Engine, shape: &Shape, table: &Table) -> Vec<String> {
        let old = std::mem::take(&mut self.columns);
        let is_known = |name: &str| old.iter().any(|column| column.name == name);
        let has_numbers = engine == Engine::Postgres && self.recognizes(table) == Some(true);
        let listed = |column: &Column| MappedColumn {
            name: column.name.clone(),
            number: column.number,
            declared: column.declared.clone(),
            holds: None,
        };
        self.columns = table.columns.iter().map(listed).collect();
        self.marker = Some(table.marker.clone());
        let named = |name: &str| table.column(engine, name);
        let numbered = |own: &MappedColumn| table.columns.iter().find(|it| it.number == own.number);
        let mut unplaced: Vec<_> = old.iter().filter(|column| column.holds.is_some()).collect();
        // The strongest evidence is tried first, for all columns.
        for evidence in 0..5 {
            unplaced.retain(|own| {
                let Some(source) = &own.holds else { return false };
                let found = match evidence {
                    0 if has_numbers => numbered(own),
                    0 => new_name(own, shape)
                        .filter(|_| is_renamed_already(engine, own, &old, shape, table))
                        .and_then(named),
                    1 => named(&own.name),
                    2 => named(&set_aside(&source.name, &source.id)),
                    3 => new_name(own, shape).and_then(named),
                    // MySQL has no column numbers, but a renamed column keeps its position.
                    _ => numbered(own).filter(|column| {
                        engine == Engine::MySql
                            && !is_known(&column.name)
                            && column.declared == own.declared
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
        // Without numbers, columns in another order may have been moved or may have swapped names.
        let held = || old.iter().filter_map(MappedColumn::id);
        if !has_numbers
            && !held().filter_map(|id| self.column(id)).is_sorted_by_key(|column| column.number)
        {
            lost = held().collect();
        }
        lost.into_iter().filter(|id| shape.column_by_id(id).is_some()).map(str::to_owned).collect()
    }
}

/// Returns the name that `shape` gives to a column, if the source has renamed it.
pub(super) fn new_name<'a>(column: &MappedColumn, shape: &'a Shape) -> Option<&'a str> {
    let source = column.holds.as_ref()?;
    let ShapeColumn { name, .. } = shape.column_by_id(&source.id)?;
    (*name != source.name || column.is_set_aside()).then_some(name)
}

/// Returns true if the table shows the rename of a column, and all renames that pass names on to or
/// from it.
fn is_renamed_already(
    engine: Engine,
    column: &MappedColumn,
    all: &[MappedColumn],
    shape: &Shape,
    table: &Table,
) -> bool {
    let renames: Vec<_> = all.iter().filter_map(|own| Some((own, new_name(own, shape)?))).collect();
    let mut names = vec![column.name.as_str()];
    let mut chain = Vec::new();
    while let Some((own, to)) = renames.iter().find(|rename| {
        (names.contains(&rename.0.name.as_str()) || names.contains(&rename.1))
            && !chain.contains(*rename)
    }) {
        names.extend([own.name.as_str(), *to]);
        chain.push((*own, *to));
    }
    chain.sort_by_key(|(own, _)| own.number);
    let found: Option<Vec<&Column>> =
        chain.iter().map(|(_, to)| table.column(engine, to)).collect();
    let Some(found) = found else { return false };
    let is_passed_on = |name: &str| chain.iter().any(|(own, _)| own.name == name);
    if chain.iter().all(|(_, to)| is_passed_on(to)) {
        // After a swap every name still exists, so only the order of the columns can show it.
        return found.is_sorted_by_key(|column| column.number);
    }
    // The first name is gone, or a new column has it.
    let is_new = |name: &str| all.iter().all(|own| own.name != name);
    chain.iter().any(|(own, _)| table.column(engine, &own.name).is_none())
        || chain
            .iter()
            .zip(found)
            .all(|((own, to), now)| own.number == now.number && (is_passed_on(to) || is_new(to)))
}
