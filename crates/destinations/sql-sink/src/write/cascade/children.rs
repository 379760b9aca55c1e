//! Finds the target tables of the child tables that foreign key actions change.

use std::collections::HashSet;
use std::sync::Arc;

use highwater_connector::CascadeColumn;
use highwater_sink_task::copy::{CopyEvent, Defect};

use crate::error::Result;
use crate::shared::evolve::TableMapping;
use crate::shared::record::{Action, DELETED, ParentChange, Shape, SourceForeignKey};
use crate::shared::settings::{Settings, WriteMode};
use crate::shared::sql::{ChildRows, Column, ParentRows, Table};
use crate::shared::target::CopyName;
use crate::write::Entry;
use crate::write::session::WriteSession;
use crate::write::tables::{TargetTables, check_names};

/// The target table of a foreign key's child table.
pub(super) struct ChildTable {
    pub(super) table: Arc<Table>,
    /// The child table's stored column mapping. `None` if the sink has written no record of the
    /// table since the source supplied table ids.
    mapping: Option<TableMapping>,
    /// Whether the table may also have rows of another source table, which no action may change.
    pub(super) is_shared: bool,
    name: CopyName,
}

impl ChildTable {
    /// Finds the target columns that hold these source columns. Returns `None` if one is missing.
    pub(super) fn columns(
        &self,
        settings: &Settings,
        wanted: &[CascadeColumn],
    ) -> Option<Vec<&Column>> {
        let column = |wanted: &CascadeColumn| {
            let name = match &self.mapping {
                Some(mapping) => mapping.delivered_column(&wanted.id)?.name.clone(),
                None if settings.keeps_case => wanted.name.clone(),
                None => wanted.name.to_lowercase(),
            };
            self.table.column(settings.engine(), &name)
        };
        let columns: Vec<_> = wanted.iter().map(column).collect::<Option<_>>()?;
        (!columns.is_empty()).then_some(columns)
    }

    /// Returns this table in its role as the parent of the foreign key `key`, with the columns that
    /// `key` references.
    pub(super) fn referenced(
        &self,
        settings: &Settings,
        key: &SourceForeignKey,
    ) -> Option<ParentRows<'_>> {
        let columns = self.columns(settings, &key.source.parent_columns)?;
        Some(ParentRows { table: &self.table, columns })
    }

    /// Returns the builder of SQL statements for the child rows of the foreign key `key`. Returns
    /// `None` if the target table lacks a column that the statements need.
    pub(super) fn rows(
        &self,
        settings: &Settings,
        key: &SourceForeignKey,
    ) -> Option<ChildRows<'_>> {
        let columns = self.columns(settings, &key.source.columns)?;
        let is_soft = settings.write_mode == WriteMode::SoftDelete;
        if is_soft {
            self.table.column(settings.engine(), DELETED)?;
        }
        Some(ChildRows { engine: settings.engine(), table: &self.table, columns, is_soft })
    }

    /// Returns the name of a column of `rows` whose new value needs a type that is postponed.
    pub(super) fn too_narrow_column(
        &self,
        rows: &ChildRows<'_>,
        values: &[Option<String>],
    ) -> Option<String> {
        for widening in self.mapping.as_ref()?.postponed() {
            for (column, value) in rows.columns.iter().zip(values) {
                if value.as_ref().is_some_and(|text| widening.is_needed_for(column, text)) {
                    return Some(widening.column);
                }
            }
        }
        None
    }
}

/// Finds the target table for a foreign key's child table. Returns `None` if the target has no copy
/// of that table.
pub(super) async fn find_child(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    key: &SourceForeignKey,
    is_trail: bool,
) -> Result<Option<ChildTable>> {
    let mapping = match tables.mappings.get(&key.mapping_id).cloned() {
        Some(mapping) if mapping.is_dropped => return Ok(None),
        Some(mapping) => mapping,
        None if is_trail => return find_unmapped_child(session, tables, &key.child).await,
        // On per-table topics, the child table's topic and therefore its name are unknown.
        None => return Ok(None),
    };

    let table = tables.cache.describe(&mut session.target, &mapping.table).await?;
    // Another table may have replaced the copy.
    let Some(table) = table.filter(|it| mapping.recognizes(it) != Some(false)) else {
        return Ok(None);
    };

    let name = CopyName { table: mapping.table.clone(), ..key.child.copy_name() };
    let is_shared = mapping.is_shared;
    Ok(Some(ChildTable { table, mapping: Some(mapping), is_shared, name }))
}

/// Finds the copy of a child table by its name, as the table's first record would.
///
/// A copy has rows without such a record if it was prepared for `snapshot.mode=no_data`, or is the
/// old database of a move. A description lists only the children that the source captures and the
/// sink selects, so no other table is found (rule R11).
async fn find_unmapped_child(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    shape: &Shape,
) -> Result<Option<ChildTable>> {
    if check_names(session.engine(), shape).is_err() {
        return Ok(None);
    }

    let name = shape.copy_name();
    // A stopped table is read again, and so misses no action.
    if tables.gate.has_waiting(&name.table) {
        return Ok(None);
    }

    let table = tables.cache.describe(&mut session.target, &name.table).await?;
    let Some(table) = table else { return Ok(None) };

    let is_other = |other: &TableMapping| {
        other.table == name.table && !other.is_dropped && other.origin != shape.source
    };
    let mut is_shared = tables.mappings.iter().any(is_other);

    if !session.target.remembers(&name.table).await? {
        // An empty table misses no action, and may be waiting for its first snapshot.
        if !session.has_rows(&table).await?
            || !tables.may_write(session, shape, &Action::Alter).await?
        {
            return Ok(None);
        }

        is_shared = is_shared
            || session.target.is_other_copy(&name).await?
            || tables.is_foreign(session, shape, &name.table).await?;
        if !is_shared {
            tables.claims.use_offer(session, &name.table).await?;
            session.register(shape).await?;
        }
    }

    Ok(Some(ChildTable { table, mapping: None, is_shared, name }))
}

/// Marks child tables as differing from the source, because the actions of the `failed` foreign keys
/// could not be replayed. Tables further down the cascade are marked too.
pub(super) async fn report_children(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    change: &ParentChange,
    failed: HashSet<usize>,
) -> Result<()> {
    let affected_keys: HashSet<_> =
        failed.into_iter().flat_map(|key| change.cascades.reached_from(key)).collect();

    for key in affected_keys {
        let key = &change.cascades.keys[key];
        let Some(child) = find_child(session, tables, key, change.is_trail).await? else {
            continue;
        };

        // With per-table topics, foreign keys in the target are the way to repeat the actions.
        let is_enforced = child.table.is_linked && session.settings.checks_foreign_keys;
        if change.is_trail || !is_enforced {
            session
                .target
                .note_named(child.name, CopyEvent::Damaged(Defect::UnloggedCascade))
                .await?;
        }
    }
    Ok(())
}

/// Returns true if `key` refers to the child table of `other`.
pub(super) fn is_parent(other: &SourceForeignKey, key: &SourceForeignKey) -> bool {
    other.source.table_id == key.source.parent_id
}

/// Returns the target table and columns that the foreign key `key` references, if `entry` changes
/// that table.
pub(super) fn changed_parent<'a>(
    entry: &'a Entry,
    key: &SourceForeignKey,
) -> Option<ParentRows<'a>> {
    let binding = entry.binding.as_deref()?;
    let change = entry.parent_change.as_deref()?;
    if change.cascades.table_id != key.source.parent_id {
        return None;
    }

    let column = |wanted| binding.column(binding.shape.index_of(wanted)?);
    let columns = key.source.parent_columns.iter().map(column).collect::<Option<_>>()?;
    Some(ParentRows { table: &binding.table, columns })
}
