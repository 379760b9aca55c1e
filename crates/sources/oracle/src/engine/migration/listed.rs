//! Keeps a table in its pipeline after a rename, if the include list has its exact name.
//!
//! The entry then stands for the new name, until another table takes the listed one. Both names are
//! captured while the statement is applied, so the table keeps its ids and its hidden columns.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::unmined_names::{ListedObjects, UnminedNames, name_of};
use crate::engine::output::RecordOutput;
use crate::engine::queries::Queries;
use crate::engine::state::OffsetFields;
use crate::engine::{Engine, Stopped};
use crate::mining::followed_names::FollowedNames;
use crate::mining::objects::CapturedObjects;
use crate::mining::table_filter::TableFilter;
use crate::position::Position;
use crate::schema::{DdlClass, LayoutVersion, Skipped, TIME_SLACK_US};
use crate::{RedoRow, Scn, Session, SessionError, TableName};

/// The engine's state for following listed tables.
#[derive(Debug, Default)]
pub(in crate::engine) struct Following {
    objects: ListedObjects,
    /// The tables that had another name at the start, each with an SCN after its rename.
    awaited: BTreeMap<TableName, Scn>,
}

impl Following {
    /// Finds the listed tables among the `stored` versions, and gives `filter` their names.
    pub(in crate::engine) fn recall(
        session: &mut dyn Session,
        filter: &TableFilter,
        stored: &[LayoutVersion],
        position: &mut Position,
        skipped: Skipped,
    ) -> Result<Self, SessionError> {
        filter.follow(FollowedNames::read(position.base.renamed_tables.as_deref()));
        let mut following = Self::default();
        *following.objects.lock() = stored_objects(filter, stored);

        // `names` maps the listed name of each renamed table to the name that the table has now.
        let mut names = filter.followed();
        if !following.objects.lock().is_empty() {
            let objects = session.table_objects()?;
            for (table, present) in following.objects.renamed(filter, &objects) {
                let last_ddl = last_ddl_scn(session, &present)?;
                if skipped != Skipped::Nothing {
                    // The statement may never be mined, so the table is read under its new name.
                    names.0.extend(filter.listed_as(&table).map(|listed| (listed, present)));
                } else if last_ddl.is_some_and(|scn| scn >= position.cursor().scn) {
                    following.awaited.insert(table, session.current_scn()?);
                    continue;
                }
                following.objects.lock().remove(&table);
            }

            // A listed name that exists again stands for its own table.
            if skipped != Skipped::Nothing {
                names.0.retain(|listed, _| objects.iter().all(|it| it.table != *listed));
            }
        }

        Arc::make_mut(&mut position.base).renamed_tables = names.write();
        filter.follow(names);
        Ok(following)
    }

    /// Notes the objects of the listed tables, before any statement has renamed them.
    pub(in crate::engine) fn note_objects(&self, filter: &TableFilter, captured: &CapturedObjects) {
        let numbers = captured.table_numbers().into_iter();
        let listed = numbers.filter(|(table, _)| filter.listed_as(table).is_some());
        let mut objects = self.objects.lock();
        objects.extend(listed.map(|(table, number)| (TableName::clone(&table), number)));
    }

    /// Returns the listed name that stands for `to` from now on, if any.
    pub(in crate::engine) fn follow_rename(
        &mut self,
        database: &mut impl Queries,
        filter: &TableFilter,
        row: &RedoRow,
        from: &TableName,
        to: &TableName,
    ) -> Result<Option<TableName>, Stopped> {
        let Some(listed) = filter.listed_as(from) else { return Ok(None) };
        let objects = database.query(|session| session.table_objects())?;
        self.awaited.remove(from);
        let known = self.objects.lock().remove(from);
        let number = Some(row.object.number).filter(|it| *it != 0).or(known).unwrap_or_default();

        // After a swap, the entry stays with the name and not with the table that was set aside.
        let Some(present) = name_of(&objects, from, number) else { return Ok(None) };
        let mut others = objects.iter().map(|it| &it.table).filter(|name| *name != present);
        if others.any(|name| name == from || *name == listed) {
            return Ok(None);
        }

        self.objects.lock().insert(to.clone(), number);
        Ok(filter.may_follow_to(to).then_some(listed))
    }

    /// Removes the tables whose rename should have been mined before SCN `mined_to`.
    fn take_overdue(&mut self, mined_to: Scn) -> BTreeSet<TableName> {
        self.awaited.extract_if(.., |_, due| *due < mined_to).map(|(table, _)| table).collect()
    }

    /// Returns the session that the engine must use.
    pub(in crate::engine) fn wrap(
        &self,
        inner: Box<dyn Session>,
        filter: &TableFilter,
    ) -> Box<dyn Session> {
        let listed = self.objects.clone();
        Box::new(UnminedNames { inner, filter: filter.clone(), listed, renamed: BTreeMap::new() })
    }
}

/// Returns the object that each listed table had in its last stored version.
fn stored_objects(filter: &TableFilter, stored: &[LayoutVersion]) -> BTreeMap<TableName, u64> {
    let mut versions = Vec::from_iter(stored);
    versions.sort_by_key(|it| it.number);
    let mut objects =
        BTreeMap::from_iter(versions.iter().map(|it| (it.table.clone(), it.identity.object)));

    // An offset can have the new name before that is described.
    for (listed, name) in filter.followed().0 {
        let object = objects.get(&listed).copied().flatten();
        objects.entry(name).or_insert(object);
    }

    let listed = objects.into_iter().filter(|(table, _)| filter.listed_as(table).is_some());
    listed.filter_map(|(table, object)| Some((table, object?))).collect()
}

/// Returns an SCN after a table's last DDL, unless that was days ago.
fn last_ddl_scn(session: &mut dyn Session, table: &TableName) -> Result<Option<Scn>, SessionError> {
    let Some(layout) = session.layout(table)? else { return Ok(None) };
    let sampled = session.scn_at(layout.last_ddl_us.saturating_add(TIME_SLACK_US))?;

    // Without a sample of the SCN within the slack, the last one may precede the statement.
    if sampled.is_some() && sampled == session.scn_at(layout.last_ddl_us)? {
        return session.current_scn().map(Some);
    }
    Ok(sampled)
}

impl<O: RecordOutput> Engine<O> {
    /// Updates the names for which the list stands, before a new statement on `table` is applied.
    pub(in crate::engine) fn follow_listed(
        &mut self,
        row: &RedoRow,
        table: &TableName,
        class: &DdlClass,
    ) -> Result<(), Stopped> {
        let mut names = self.settings.tables.followed();
        let new_name = match class {
            DdlClass::Rename { to } => to.beside(table),
            DdlClass::Create => table.clone(),
            _ => return Ok(()),
        };

        // A listed name is in use again, so the table that it stood for leaves the capture.
        if let Some(displaced) = names.0.remove(&new_name).filter(|name| name != table) {
            self.write_empty_snapshot(row, &displaced)?;
            self.leave(&displaced);
        }
        if *class != DdlClass::Create {
            let listed = self.following.follow_rename(
                &mut self.stream,
                &self.settings.tables,
                row,
                table,
                &new_name,
            )?;
            names.0.extend(listed.map(|listed| (listed, new_name.clone())));
        }

        self.migrations.has_new_names = true;
        self.stream.offset_mut().base().renamed_tables = names.write();
        self.settings.tables.follow_from(table, names);

        // A start finds the table by the number in this statement's version.
        if row.object.number != 0 && self.settings.tables.listed_as(&new_name).is_some() {
            self.schema.layouts.note_object(&new_name, row.object.number);
        }
        if self.settings.tables.captures(&new_name) {
            self.departures.end(self.stream.miner_mut().objects_mut(), row);
        }
        Ok(())
    }

    /// Gives up the tables whose rename the redo has not shown. They had left before the start.
    pub(super) fn end_awaited_renames(&mut self) {
        let overdue = self.following.take_overdue(self.stream.mined_to());
        if overdue.is_empty() {
            return;
        }

        overdue.iter().for_each(|table| self.leave(table));
        self.rename_warnings.check_tables(&mut self.warnings, self.stream.objects(), &overdue);
    }

    fn leave(&mut self, table: &TableName) {
        self.following.objects.lock().remove(table);
        self.stream.miner_mut().objects_mut().release_table(table);
        self.joins.note_left(self.stream.offset_mut(), &mut self.warnings, table);
    }
}
