//! Handles the tables that are no longer captured under their name: dropped, renamed, deselected,
//! or without a capture instance.

use highwater_cdc::schema::{At, SchemaHistory};
use highwater_cdc::settings::ChangeHandling;
use highwater_cdc::source::{Job, Name as _, TableJobs};
use highwater_connector::{ConnectorError, ErrorKind, advice};

use super::notices::Notice;
use super::state::Cursor;
use crate::catalog::instances::Capture;
use crate::catalog::user_tables;
use crate::client::sql;
use crate::error::{Result, code};
use crate::preflight::tables;
use crate::schema::{Instance, TableName, UserTable};
use crate::source::SqlServer;

/// The category of the warning raised when a captured table no longer exists under its name.
const DEPARTED: &str = "departed table";

impl SqlServer {
    /// Returns the stored tables that no longer have an instance, or are no longer selected.
    pub(super) fn vanished(&self) -> Vec<(TableName, Capture)> {
        let stored = self.context.state.tables().iter();
        let gone = stored.filter(|(name, _)| !self.session.catalog.has(name));
        gone.map(|(name, table)| (name.clone(), table.capture)).collect()
    }

    /// Moves the state of renamed tables to their new names, so that they are not read again.
    pub(super) fn follow_renames(&mut self) {
        let context = &mut self.context;
        let catalog = &self.session.catalog;
        let renamed = context.state.tables().iter().filter_map(|(old, state)| {
            let instance = catalog.instances.iter().find(|instance| state.capture.is(instance))?;
            let new = instance.table.as_ref().filter(|new| *new != old && catalog.has(new))?;
            // Consumers can follow only an id that they have received.
            context.output.history.by_id(&self.settings.table_id(instance.source))?;
            Some((old.clone(), new.clone(), state.clone()))
        });
        let mut moved = Vec::new();
        // All old names are freed first, because two tables may have swapped theirs.
        for (old, new, state) in renamed.collect::<Vec<_>>() {
            self.tables.remove(&old);
            context.state.set_table(&old, None);
            context.warnings.clear_subject(&old);
            moved.push((new, state, context.jobs.remove(&old)));
        }

        for (new, state, jobs) in moved {
            context.state.set_table(&new, Some(state));
            context.jobs.set(&new, jobs);
        }
    }

    /// Stops reading a table and removes its state. Returns true if the settings still select
    /// `name`, but no table of that name exists.
    pub(super) fn forget(
        &mut self,
        name: &TableName,
        capture: Capture,
        all: &[UserTable],
    ) -> Result<bool> {
        let database = &self.session.database;
        let instance = self.session.catalog.instances.iter().find(|other| capture.is(other));
        let is_selected = self.settings.selects(name, all);
        if let Some(Instance { table: None, name: instance, .. }) = instance.filter(|_| is_selected)
        {
            // Only the capture job marks the instance of a dropped table, so this is retried.
            let what = format!(
                "{name} is no longer visible to user {}, but its capture instance {instance} exists",
                database.user
            );
            let remedy = advice!(
                "if the table was dropped, wait for the capture job's next scan; otherwise {}",
                tables::denied(database, name).remedy
            );
            let error = ConnectorError::again(code::PERMISSION, ErrorKind::Source, what);
            return Err(ConnectorError { remedy, ..error });
        }

        self.tables.remove(name);
        let context = &mut self.context;
        context.output.topics.release(&name.to_string());
        context.state.set_table(name, None);
        context.jobs.remove(name);
        context.warnings.clear_subject(name);
        let exists = all.iter().any(|table| table.name == *name);
        if exists && is_selected {
            tracing::warn!("{name} has no capture instance any more, so its changes are lost");
            context.jobs.mark_stale(name, "it needs a new capture instance".to_owned());
        }
        Ok(!exists && is_selected)
    }

    /// Removes the snapshot state of tables that lost their capture instance and were later
    /// dropped, renamed or deselected.
    ///
    /// Returns the names that the settings still select but that no longer exist.
    pub(super) fn forget_untracked(&mut self, all: &[UserTable]) -> Vec<TableName> {
        let is_untracked = |(name, jobs): &(&TableName, &TableJobs<Cursor>)| {
            jobs.stale_reason().is_some() && !self.session.catalog.has(name)
        };
        let untracked = self.context.jobs.tables().iter().filter(is_untracked);
        let mut departed = Vec::new();
        for name in untracked.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            let is_selected = self.settings.selects(&name, all);
            if !is_selected || all.iter().all(|table| table.name != name) {
                self.context.jobs.remove(&name);
                departed.extend(is_selected.then_some(name));
            }
        }
        departed
    }

    /// Returns the tables that consumers know from before the connector was reset, and that the
    /// settings still select, but that no longer exist.
    pub(super) fn departed_before_start(&self, all: &[UserTable]) -> Vec<TableName> {
        let described = self.context.output.history.current();
        let names = described.iter().filter_map(|description| TableName::parse(&description.table));
        let is_gone = |name: &TableName| all.iter().all(|table| table.name != *name);
        names.filter(|name| is_gone(name) && self.settings.selects(name, all)).collect()
    }

    /// Reports to consumers any table drops that a crash left unreported.
    ///
    /// A dropped table is removed from the stored state before its drop is published, and the
    /// process may be killed between the two writes.
    pub(crate) async fn recover_drops(&mut self) -> Result<()> {
        let history = &self.context.output.history;
        let mut forgotten = Vec::new();
        for description in history.current() {
            let Some(name) = TableName::parse(&description.table) else { continue };
            let newest = history.newest(&description.table);
            let has_name = newest.is_some_and(|newest| newest.version == description.version);
            // Release 0.2.0 recorded no drops, and its old ones are not announced.
            let is_recent =
                description.identity.id.is_some() || self.context.jobs.job(&name).is_some();
            if has_name && is_recent && !self.tables.contains_key(&name) {
                forgotten.push((name, description.identity.id.clone()));
            }
        }

        // Without VIEW DEFINITION, a missing table may merely be invisible to the user.
        if forgotten.is_empty()
            || !self.session.connection.one(sql::SEES_DEFINITIONS).await?.flag(0)
        {
            return Ok(());
        }

        let all = user_tables(&mut self.session.connection).await?;
        for (name, id) in forgotten {
            let has_name_or_id = |table: &UserTable| {
                table.name == name || Some(self.settings.table_id(table.object)) == id
            };
            if !all.iter().any(has_name_or_id) && self.settings.selects(&name, &all) {
                self.depart(&name, &all).await?;
            }
        }
        Ok(())
    }

    /// Reports the drops of tables whose names other captured tables have taken. Consumers that know
    /// tables by name ignore that. A copy would otherwise keep the former table for good.
    pub(super) async fn drop_displaced(&mut self, all: &[UserTable]) -> Result<()> {
        let is_frozen = !self.streams() && self.context.offset.state.is_some();
        if is_frozen || self.settings.source.is_per_table {
            return Ok(());
        }

        for description in self.context.output.history.current() {
            let Some(id) = &description.identity.id else { continue };
            let Some(name) = TableName::parse(&description.table) else { continue };
            let Some(holder) = self.tables.get(&name) else { continue };
            if self.settings.table_id(holder.instance.source) == *id
                || all.iter().any(|table| self.settings.table_id(table.object) == *id)
            {
                continue;
            }

            // Without VIEW DEFINITION, a missing table may merely be invisible to the user.
            if !self.session.connection.one(sql::SEES_DEFINITIONS).await?.flag(0) {
                return Ok(());
            }

            let position = self.notice_position(None);
            let history = &mut self.context.output.history;
            if is_displaced(history, &description.table, id, (&position, 0)) {
                let dropped =
                    history.drop_table(&description.table, Some(id.as_str()), (&position, 0));
                self.notices.waiting.extend(dropped.map(|drop| Notice::new(&name, position, drop)));
            }
        }
        Ok(())
    }

    /// Tells consumers that no table called `name` exists any more.
    ///
    /// It is reported as dropped only if the user may see all tables. Otherwise the table might
    /// merely be invisible to the user.
    pub(super) async fn depart(&mut self, name: &TableName, all: &[UserTable]) -> Result<()> {
        // Under `initial_only`, a copy shows its table as it was read, until the connector starts over.
        if !self.streams() && self.context.offset.state.is_some() {
            return Ok(());
        }

        let described = self.context.output.history.newest(&name.to_string());
        let id = described.and_then(|description| description.identity.id.clone());
        let is_renamed = all.iter().any(|table| Some(self.settings.table_id(table.object)) == id);
        let is_dropped =
            !is_renamed && self.session.connection.one(sql::SEES_DEFINITIONS).await?.flag(0);
        if is_dropped {
            let position = self.notice_position(None);
            let history = &mut self.context.output.history;
            let dropped = history.drop_table(&name.to_string(), id.as_deref(), (&position, 0));
            self.notices.waiting.extend(dropped.map(|drop| Notice::new(name, position, drop)));
        }

        // A topic outlives its table, and with deletes skipped consumers keep rows on purpose.
        let settings = &self.settings.source;
        let is_emptied = (is_renamed || is_dropped)
            && !settings.is_per_table
            && !settings.skipped.delete
            && settings.handling(ChangeHandling::Warn) == ChangeHandling::Snapshot;
        let result = if is_emptied {
            let reason = Some(format!("{name} no longer exists"));
            self.context
                .jobs
                .queue(name, Job { reason, cursor: Cursor::repeat(), ..Job::default() });
            "consumers' copies are emptied"
        } else {
            "its last changes may be missing, and consumers keep its rows"
        };
        let text = format!("{name} was dropped or renamed; {result}");
        if is_emptied {
            self.context.warnings.note(text);
        } else {
            self.context.warnings.ask_for_review(DEPARTED, name, text);
        }
        Ok(())
    }
}

/// Returns true if the table with this id was last called `table`, and another had that name before `at`.
fn is_displaced(history: &SchemaHistory, table: &str, id: &str, at: At<'_>) -> bool {
    let holder = history.previous(table, None, at).and_then(|it| it.identity.id.clone());
    holder.is_some_and(|holder| holder != id)
        && history.previous(table, Some(id), at).is_some_and(|own| own.table == table)
}

#[cfg(test)]
mod tests {
    use highwater_connector::{TableDescription, TableIdentity};

    use super::*;

    fn version(version: u32, id: &str) -> TableDescription {
        TableDescription {
            table: "dbo.t".into(),
            version,
            from_position: version.to_string(),
            identity: TableIdentity {
                id: Some(id.into()),
                revision: 1,
                ..TableIdentity::default()
            },
            ..TableDescription::default()
        }
    }

    #[test]
    fn the_drop_of_a_displaced_table_leaves_its_successor_alone() {
        let mut history = SchemaHistory::new(vec![version(1, "old"), version(2, "new")]);
        assert!(!is_displaced(&history, "dbo.t", "old", ("2", 0)));
        assert!(!is_displaced(&history, "dbo.t", "new", ("3", 0)));
        assert!(is_displaced(&history, "dbo.t", "old", ("3", 0)));

        let dropped = history.drop_table("dbo.t", Some("old"), ("3", 0)).unwrap();
        assert!(dropped.description.identity.is_displaced);
        assert_eq!(history.newest("dbo.t").unwrap().identity.id.as_deref(), Some("new"));
        assert_eq!(history.current().len(), 1);
    }
}
