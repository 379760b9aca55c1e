//! Follows the capture instances: new tables, switches, changed columns, and lost changes.

mod departures;
mod drift;
mod notices;
mod renames;
pub(crate) mod state;
mod switches;

use std::sync::Arc;

use highwater_cdc::settings::ChangeHandling;
use highwater_cdc::source::{
    CodedWarning, Job, Name as _, Outcome, StoredOffset as _, warning_code,
};
use highwater_connector::Severity;

use crate::catalog::instances::{
    Candidate, Capture, Continuity, Known, choose, cleaned, eventual, last_read,
};
use crate::catalog::{history, user_tables};
use crate::error::{Result, code, lost_position};
use crate::output::{Table, TableSource, Version, versions_up_to};
use crate::preflight::{Session, tables};
use crate::schema::{Instance, TableName};
use crate::source::SqlServer;
use drift::EarlierColumns;
use notices::Notice;
pub(crate) use notices::{LOST_CHANGES, Notices};
use state::{Cursor, TableState};
pub(crate) use switches::stamps;

/// The category of the warnings about the database's tables and capture instances.
const CATALOG: &str = "catalog";
const HIDDEN_COLUMNS: &str = "hidden columns";

/// The tolerance, in microseconds, for comparing a DDL statement's time in `sys.tables` with its
/// time in `cdc.ddl_history`.
const DDL_TIME_TOLERANCE: i64 = 1_000_000;

/// The capture instance from which a table is to be read.
struct Choice {
    name: TableName,
    instance: Instance,
    continuity: Continuity,
    /// The table's name in the stored state, if it differs from the current name.
    former_name: Option<TableName>,
}

impl SqlServer {
    /// Checks that the database has not been restored or replaced since the offset was stored, and
    /// still has all changes after the offset.
    pub(crate) async fn check_history(&mut self) -> Result<()> {
        let is_changed = self.refresh().await?;
        self.compare_history().await?;
        self.adopt_tables(is_changed).await?;
        self.announce().await
    }

    pub(crate) async fn compare_history(&mut self) -> Result<()> {
        let Session { connection, database, catalog, .. } = &mut self.session;
        let Some(oldest) = history::compare(connection, database, &self.context.offset).await?
        else {
            return Ok(());
        };

        let subject = format!("database {}", database.name);
        let known: Vec<_> =
            self.context.state.tables().values().map(|table| table.capture).collect();
        let is_known = |instance| known.iter().any(|capture| capture.is(instance));
        if !known.is_empty() && !catalog.instances.iter().any(is_known) {
            return Err(lost_position(
                code::OTHER_DATABASE,
                format!(
                    "{subject} has other capture instances than before, and no changes between LSN {} \
                     and {oldest}; it is another database, or CDC was enabled again",
                    self.context.offset.lsn
                ),
            ));
        }
        self.choices()?;
        Err(cleaned(subject, &self.context.offset, oldest))
    }

    async fn refresh(&mut self) -> Result<bool> {
        let Session { connection, database, catalog, .. } = &mut self.session;
        catalog
            .refresh(connection, &self.settings)
            .await
            .map_err(|failure| database.cdc_failure(failure))
    }

    /// Rereads each capture instance's lowest available LSN, and fails if CDC cleanup has removed
    /// unread changes.
    ///
    /// Returns true if the captured tables changed. The caller must then repeat any read that it
    /// has not yet delivered.
    pub(crate) async fn follow_catalog(&mut self) -> Result<bool> {
        let is_changed = self.refresh().await?;
        if is_changed {
            self.compare_history().await?;
        }
        let has_new_versions = self.adopt_tables(is_changed).await?;
        self.announce().await.map(|()| has_new_versions)
    }

    /// Returns how a table has been captured so far, according to the stored state.
    fn known(&self, name: &TableName) -> Known {
        let offset = &self.context.offset;
        let last = self.context.jobs.tables().get(name).and_then(|jobs| jobs.last.as_ref());
        match self.context.state.tables().get(name) {
            Some(table) => Known::From(table.capture),
            None if last.and_then(Outcome::stale_reason).is_some() => Known::Interrupted,
            None if offset.state.is_none() && !offset.is_first => Known::Imported,
            None => Known::Never,
        }
    }

    /// Returns the capture instances from which a table may be read.
    ///
    /// An older instance is left out if it would add a column that consumers never had. The instance
    /// in use may have been created to withhold that column.
    pub(crate) fn candidates(&self, name: &TableName) -> Vec<Candidate<'_>> {
        let mut candidates = self.session.catalog.candidates(name);
        let history = &self.context.output.history;
        let is_described = candidates
            .iter()
            .any(|it| history.by_id(&self.settings.table_id(it.instance.source)).is_some());
        let first = self.context.offset.first_unread();
        let Some(own) = last_read(&candidates, self.known(name), is_described, first) else {
            return candidates;
        };

        candidates.retain(|other| {
            let mut added = own.lacking.iter().filter(|column| !other.lacking.contains(column));
            other.age() >= own.age()
                || added.all(|column| self.was_delivered(own.instance, column.id))
        });
        candidates
    }

    /// Returns true if any schema version of the instance's table has the column with this id.
    fn was_delivered(&self, instance: &Instance, column: i32) -> bool {
        let history = &self.context.output.history;
        let newest = history.by_id(&self.settings.table_id(instance.source));
        let id = Some(column.to_string());
        versions_up_to(history, newest).any(|version| version.columns.iter().any(|it| it.id == id))
    }

    /// Returns the instance to read for each table.
    fn choices(&self) -> Result<Vec<(&TableName, &Instance, Continuity)>> {
        let mut choices = Vec::new();
        let offset = &self.context.offset;
        for name in self.session.catalog.names() {
            match choose(&self.candidates(name), self.known(name), offset) {
                Some((instance, Continuity::Cleaned)) if self.streams() => {
                    return Err(cleaned(name, offset, instance.start));
                }
                Some((instance, continuity)) => choices.push((name, instance, continuity)),
                None => {}
            }
        }
        Ok(choices)
    }

    pub(crate) fn streams(&self) -> bool {
        self.settings.source.snapshot.streams()
    }

    /// Returns true if a table's capture instance was dropped or replaced, losing unread changes,
    /// and the task will continue anyway.
    pub(crate) fn has_lost_instance(&self) -> Result<bool> {
        let instances = &self.session.catalog.instances;
        let exists = |capture: &Capture| instances.iter().any(|instance| capture.is(instance));
        let is_gone = self.vanished().iter().any(|(_, capture)| !exists(capture));
        let is_replaced =
            self.choices()?.iter().any(|(.., continuity)| *continuity == Continuity::Replaced);
        // In mode `fail`, a replaced instance stops the task. The result is then false, so that the
        // caller starts no new generation. An instance that is merely gone does not stop it.
        let stops = self.settings.source.handling(ChangeHandling::Fail) == ChangeHandling::Fail;
        Ok(if is_replaced { !stops } else { is_gone })
    }

    /// Returns true if a table switches to another capture instance at the offset, where an earlier
    /// run may have continued with the old one.
    pub(crate) fn has_unrepeatable_switch(&self) -> Result<bool> {
        let offset = &self.context.offset;
        Ok(self.choices()?.into_iter().any(|(name, instance, continuity)| {
            let Known::From(own) = self.known(name) else { return false };
            continuity == Continuity::Complete
                && !own.is(instance)
                && !own.is_repeatable_switch(instance, offset)
        }))
    }

    /// Returns true if all changes that precede the table's last DDL statement have been delivered.
    fn is_past_ddl(&self, instance: &Instance) -> bool {
        let offset = &self.context.offset;
        // The catalog may already show a later statement that the capture job has not reached. That
        // is ruled out if the last captured statement, or the time up to which changes are read, is
        // at least as recent as the table's modification. An unknown time (`None`) compares as the
        // earliest.
        let last_ddl_time = instance.last_ddl_time.map(|time| time + DDL_TIME_TOLERANCE);
        let read_until = offset.anchor.map(|anchor| anchor.time).max(self.barrier.passed);
        !offset.is_inside_transaction()
            && instance.last_ddl.is_some_and(|lsn| lsn <= offset.lsn)
            && last_ddl_time.max(read_until) >= instance.modified
    }

    /// Returns the tables whose schema version must be rebuilt. If the catalog has changed
    /// (`is_changed`), all selected tables are returned.
    fn due_tables(&self, is_changed: bool) -> Result<Vec<Choice>> {
        let mut due = Vec::new();
        for (name, instance, continuity) in self.choices()? {
            let is_current = self.tables.get(name).is_some_and(|table| {
                table.instance.id == instance.id
                    && !(table.has_dropped_columns && self.is_past_ddl(instance))
            });
            if is_changed || !is_current {
                let stored = self.context.state.tables();
                let is_own = |table: &TableState| table.capture.source == instance.source.id;
                let former_name = match stored.get(name) {
                    Some(table) if is_own(table) => None,
                    _ => stored.iter().find(|(_, table)| is_own(table)).map(|(old, _)| old.clone()),
                };
                let name = name.clone();
                let instance = instance.clone();
                due.push(Choice { name, instance, continuity, former_name });
            }
        }

        // The positions of their `ddl` records must ascend.
        due.sort_by_key(|choice| choice.instance.id.cast_unsigned());
        Ok(due)
    }

    /// Updates the captured tables to match the current capture instances and offset. Returns true
    /// if any table changed. Call [`Self::announce`] afterwards, before writing any row.
    pub(crate) async fn adopt_tables(&mut self, is_changed: bool) -> Result<bool> {
        let former = if is_changed { self.follow_listed().await? } else { Vec::new() };
        if is_changed && self.settings.source.follows_ids {
            self.follow_renames();
        }

        let due = self.due_tables(is_changed)?;
        if due.is_empty() && !is_changed {
            return Ok(false);
        }

        let all = user_tables(&mut self.session.connection).await?;
        let mut departed = self.forget_untracked(&all);
        for (name, capture) in self.vanished() {
            if self.forget(&name, capture, &all)? || former.contains(&name) {
                departed.push(name);
            }
        }

        if self.context.offset.is_first {
            departed.extend(self.departed_before_start(&all));
        }

        // A table that was read before keeps its topic, so that a collision is blamed on the new one.
        for choice in &due {
            if self.context.state.tables().contains_key(&choice.name) {
                self.context.output.topic(&choice.name)?;
            }
        }

        due.iter().try_for_each(|choice| self.adopt(choice))?;
        for name in &departed {
            self.depart(name, &all).await?;
        }
        self.drop_displaced(&all).await?;

        let Session { database, catalog, .. } = &self.session;
        let first = self.context.offset.first_unread();
        let findings = tables::warnings(&self.settings, database, catalog, &all, first, |name| {
            eventual(&self.candidates(name), self.known(name))
        });
        let warnings = findings.into_iter().filter(|finding| finding.severity != Severity::Note);
        let warnings = warnings.map(|it| CodedWarning::of_finding(&it, it.what.clone()));
        self.context.warnings.put_all(CATALOG, warnings);
        self.check_switches().await?;
        Ok(true)
    }

    /// Starts reading a table from the chosen capture instance, and queues a snapshot if one is
    /// needed.
    fn adopt(&mut self, choice: &Choice) -> Result<()> {
        let Choice { name, instance, continuity, .. } = choice;
        let stored = self.context.state.tables().get(name).cloned();
        let same_capture =
            stored.as_ref().map(|table| table.capture).filter(|own| own.is(instance));
        // No table state is stored yet at a first start, or after an offset was imported.
        let has_no_state = self.context.offset.state.is_none();
        let has_old_keys = self.context.output.history.knows(&name.to_string());
        let is_repeatable_switch = stored.as_ref().is_some_and(|table| {
            same_capture.is_none()
                && table.capture.is_repeatable_switch(instance, &self.context.offset)
        });
        let position = match continuity {
            Continuity::New if has_no_state && !has_old_keys => self.context.offset.lsn.sortable(),
            Continuity::Complete if is_repeatable_switch => self.notice_position(Some(instance)),
            _ => self.notice_position(None),
        };

        // A gap record tells consumers that changes were lost. `gap` is the message for this notice:
        // a loss found now, or one that the previous run stored (`stored_gap`). `first_gap` is for a
        // start that replaces a lost position, and gets a separate notice. The table's state keeps
        // one of them as `unwritten_gap` until the record is written.
        let stored_gap = stored.as_ref().and_then(|table| table.unwritten_gap.clone());
        let gap = match continuity {
            Continuity::Replaced => self.respond_to_loss(name, instance)?,
            // The previous run may have been killed before it wrote the record.
            _ => stored_gap.clone().filter(|_| !self.tables.contains_key(name)),
        };
        let first_gap = self.first_gap(name).filter(|_| *continuity == Continuity::New);
        let unwritten_gap = gap.clone().or(stored_gap).or_else(|| first_gap.clone());

        let Version { table, resolved, revealed, warnings } = self.describe(choice, &position)?;
        let mut earlier = EarlierColumns::of(&self.context.output.history, &resolved);
        if self.settings.source.follows_ids {
            earlier.names.clear();
        }
        let mut notice = Notice { gap, ..Notice::new(name, position, resolved) };
        // Only a table that appears after the first start is announced as created.
        notice
            .change
            .take_if(|change| change.is_creation() && (has_no_state || same_capture.is_some()));

        // A new table gets its first snapshot. Any other is checked for values that changed without
        // row events, unless `respond_to_loss` has handled it above.
        let mut capture = Capture::of(instance);
        capture.since = same_capture.map_or(capture.since, |own| own.since);
        if *continuity == Continuity::New {
            self.context.jobs.remove(name);
            self.context.warnings.clear_subject(name);
            // After an import of the offset, consumers have the rows already.
            if (self.context.offset.is_first || !has_no_state)
                && self.settings.source.snapshot.reads_data()
            {
                let cursor = Cursor { has_old_keys, ..Cursor::default() };
                self.context.jobs.queue(name, Job { is_first: true, cursor, ..Job::default() });
            }
        } else if *continuity != Continuity::Replaced {
            let stored_type_changes = same_capture.and_then(|own| own.type_changes);
            let type_changes =
                stored_type_changes.map_or(0, |old| instance.type_changes.saturating_sub(old));
            let is_per_table = self.settings.source.is_per_table;
            let change = notice.change.as_ref();
            let drift = drift::drift(change, type_changes, &revealed, &earlier, is_per_table);
            drift.reason.into_iter().for_each(|reason| self.respond_to_drift(name, reason));
            if !drift.lost.is_empty() {
                let columns = drift.lost.join(", ");
                let reason = format!(
                    "capture instance {} lacks its columns {columns}, so first create an instance \
                     that has them",
                    instance.name
                );
                self.leave_stale(name, reason);
            }
            notice.added_columns = drift.added;
            // The columns are queried after the count, so they may show a change that it lacks.
            capture.type_changes =
                capture.type_changes.max(stored_type_changes.map(|old| old + drift.retyped));
        }

        if same_capture.is_none() && *continuity != Continuity::New {
            tracing::info!("{name} is now read from capture instance {}", instance.name);
        }

        let mut state = match stored {
            Some(stored) => TableState { capture, unwritten_gap, ..stored },
            None => TableState::new(capture, unwritten_gap),
        };
        state.partitions.take_if(|_| *continuity == Continuity::Replaced);
        self.context.state.set_table(name, Some(state));
        if warnings.is_empty() {
            self.context.warnings.clear(HIDDEN_COLUMNS, name);
        } else {
            self.context.warnings.warn(
                HIDDEN_COLUMNS,
                warning_code::RULE_OUTDATED,
                name,
                warnings.join("\n"),
            );
        }

        // A gap needs a description, which a new trail has only after the first notice.
        let first_gap = first_gap.map(|what| notice.followed_by_gap(what));
        self.notices.waiting.push(notice);
        self.notices.waiting.extend(first_gap);
        self.tables.insert(name.clone(), Arc::new(table));
        Ok(())
    }

    /// Returns the message of the gap record for a new table, if this start replaces a lost
    /// position or pipeline.
    fn first_gap(&self, name: &TableName) -> Option<String> {
        let settings = &self.settings;
        let offset = &self.context.offset;
        let is_read = offset.is_first && settings.source.snapshot.reads_data();
        (self.notices.has_first_gaps && is_read && offset.state.is_none())
            .then(|| format!("a snapshot replaces the changes of {name} that were not read"))
    }

    fn describe(&mut self, choice: &Choice, position: &str) -> Result<Version> {
        let Choice { name, instance, former_name, .. } = choice;
        let source = TableSource {
            name,
            instance,
            layout: self.session.catalog.layout(instance, &self.session.database)?,
            former_name: former_name.as_ref().map(TableName::plain),
            is_past_ddl: self.is_past_ddl(instance),
            topic: self.context.output.topic(name)?,
        };
        Table::describe(&self.settings, &mut self.context.output.history, &source, position)
    }
}
