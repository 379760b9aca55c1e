//! Tells consumers about a table's new schema version, and responds if its values changed without
//! row events (rule R7).
//!
//! Once the new table description is stored, a restart can no longer detect the schema change. The
//! order of writes is therefore: any snapshot job that the change requires, then the `ddl` record,
//! then the description.
//!
//! Two kinds of record cannot be derived again after a restart, so they are kept in the table's
//! state until they are written. One is a gap record. The other is a `ddl` record that must wait
//! for the end of a source transaction.

use std::sync::Arc;

use highwater_cdc::schema::{CHANGES_REPLACED, Dialect, Key, Resolved, SchemaChange, TableSchema};
use highwater_cdc::settings::ChangeHandling;
use highwater_cdc::source::{Job, NoRow, StoredOffset as _, TableJobs};
use highwater_cdc::task::now_us;
use highwater_cdc::{Op, Origin};
use highwater_connector::remedy::{Action, DISCARDS};
use highwater_connector::{ConnectorError, ErrorKind, TableDescription, advice};

use super::state::{Cursor, JobId};
use crate::client::sql;
use crate::error::{Result, code};
use crate::output::SourceBlock;
use crate::schema::{Instance, TableName};
use crate::source::SqlServer;

/// The category of the warning raised when a table's changes were lost and a new snapshot replaces
/// them.
pub(crate) const LOST_CHANGES: &str = "lost changes";

/// A pending announcement of a table's new schema version. It is written as a table description, a
/// `ddl` record and, if changes were lost, a gap record.
#[derive(Debug)]
pub(super) struct Notice {
    pub(super) name: TableName,
    pub(super) version: u32,
    /// The source position for this announcement's records. `None` if they were delayed until the
    /// end of a transaction, and need a new position.
    pub(super) position: Option<String>,
    pub(super) description: Option<Arc<TableDescription>>,
    pub(super) change: Option<SchemaChange>,
    /// The message of the gap record, which tells consumers that changes were lost and that a
    /// snapshot replaces them.
    pub(super) gap: Option<String>,
    /// The columns that this schema version delivers for the first time, by their names in the
    /// source table. Existing rows may already have values in them.
    pub(super) added_columns: Vec<String>,
}

impl Notice {
    pub(super) fn new(name: &TableName, position: String, resolved: Resolved) -> Self {
        Self {
            name: name.clone(),
            version: resolved.description.version,
            position: Some(position),
            description: resolved.fresh.then_some(resolved.description),
            change: resolved.change,
            gap: None,
            added_columns: Vec::new(),
        }
    }

    /// Returns a notice that has only a gap record, for this notice's table version.
    pub(super) fn followed_by_gap(&self, what: String) -> Self {
        Self {
            name: self.name.clone(),
            version: self.version,
            position: None,
            description: None,
            change: None,
            gap: Some(what),
            added_columns: Vec::new(),
        }
    }
}

/// The queue of schema change notices whose records have not yet been written for consumers.
#[derive(Debug, Default)]
pub(crate) struct Notices {
    pub(super) waiting: Vec<Notice>,
    /// Whether consumers have missed changes if this run begins without a position.
    pub(crate) has_first_gaps: bool,
    /// The source position of the latest schema change announcement. The next must be higher, or
    /// data streams would drop it as a duplicate.
    last_position: String,
    last_time: i64,
}

impl Notices {
    pub(crate) const fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }
}

impl SqlServer {
    /// Allocates a source position for a schema change record, after the last transaction and all
    /// earlier schema changes.
    ///
    /// For a `switch` at a capture instance's first LSN, the position is the same after every restart.
    /// Other schema changes have no known LSN, so their position includes the current time.
    pub(super) fn notice_position(&mut self, switch: Option<&Instance>) -> String {
        let lsn = self.context.offset.lsn.sortable();
        let notices = &mut self.notices;
        // `+` sorts before `~`, so at one LSN the fixed positions precede the time-based ones.
        let fixed = switch.map(|instance| format!("{lsn}+{:08x}", instance.id));
        notices.last_time = now_us().max(notices.last_time + 1);
        notices.last_position = fixed
            .filter(|position| *position > notices.last_position)
            .unwrap_or_else(|| format!("{lsn}~{:016x}", notices.last_time));
        notices.last_position.clone()
    }

    /// Writes the pending schema change announcements.
    ///
    /// In the middle of a source transaction, only the table descriptions are written. The other
    /// records must wait, because their later position would make data streams drop the rest of the
    /// transaction as duplicates.
    pub(crate) async fn announce(&mut self) -> Result<()> {
        let mut notices = std::mem::take(&mut self.notices.waiting);
        // A separate gap gets the newest position, after which an older `ddl` would be a duplicate.
        notices.sort_by_key(|it| it.gap.is_some() && it.position.is_none() && it.change.is_none());
        for notice in &mut notices {
            let added = std::mem::take(&mut notice.added_columns);
            if !added.is_empty() && self.may_have_values(&notice.name, &added).await? {
                let columns = added.join(", ");
                let reason = format!("existing rows have values in its new columns {columns}");
                self.respond_to_drift(&notice.name, reason);
            }
        }

        let is_delayed = self.context.offset.is_inside_transaction();
        if is_delayed && !self.settings.source.is_per_table {
            notices.iter().for_each(|notice| self.set_unwritten(notice, true));
        }
        if !notices.is_empty() && self.context.has_changes() {
            self.context.checkpoint().await?;
        }

        for mut notice in notices {
            if is_delayed {
                notice.position = None;
            } else if !self.settings.source.is_per_table {
                self.write_records(&mut notice)?;
            }
            if !is_delayed {
                self.set_unwritten(&notice, false);
            }
            if !is_delayed && notice.gap.is_some() {
                self.context.state.change_table(&notice.name, |table| table.unwritten_gap = None);
            }

            // The description of a drop is delayed with its record. No row needs it, and a restart
            // takes it as proof that the record was written.
            let is_due = |description: &mut Arc<TableDescription>| {
                !(is_delayed && description.identity.is_dropped)
            };
            if let Some(description) = notice.description.take_if(is_due) {
                let version = description.version + self.settings.version_base;
                let description = TableDescription { version, ..(*description).clone() };
                self.context.output.description(&description, self.context.position());
            }
            self.notices.waiting.extend(is_delayed.then_some(notice));
        }
        Ok(())
    }

    /// Saves a delayed schema change in its table's state, so that it survives a restart. If
    /// `is_unwritten` is false, the change has been written and is removed instead.
    fn set_unwritten(&mut self, notice: &Notice, is_unwritten: bool) {
        let Some(change) = &notice.change else { return };
        // The table may have been renamed since. A dropped table has no state.
        let mut tables = self.context.state.tables().iter();
        let holder = tables.find(|(_, table)| table.unwritten_changes.contains(change));
        match holder.map(|(name, _)| name.clone()) {
            None if is_unwritten => self.context.state.change_table(&notice.name, |table| {
                table.unwritten_changes.push(change.clone());
            }),
            Some(name) if !is_unwritten => self.context.state.change_table(&name, |table| {
                table.unwritten_changes.retain(|other| other != change);
            }),
            _ => {}
        }
    }

    /// Queues the `ddl` records that the previous run had delayed and may not have written.
    pub(crate) fn recover_notices(&mut self) {
        let tables = self.context.state.tables().iter();
        let delayed = tables.filter(|(_, table)| !table.unwritten_changes.is_empty());
        let delayed = delayed.map(|(name, table)| (name.clone(), table.unwritten_changes.clone()));
        for (name, mut changes) in delayed.collect::<Vec<_>>() {
            // A change whose description was not stored is found again by this start.
            changes.retain(|change| {
                let newest = self.context.output.history.newest(&change.table);
                newest.is_some_and(|newest| newest.version >= change.version)
            });
            self.context
                .state
                .change_table(&name, |table| table.unwritten_changes.clone_from(&changes));
            for change in changes {
                let position = Some(self.notice_position(None));
                self.notices.waiting.push(Notice {
                    name: name.clone(),
                    version: change.version,
                    position,
                    description: None,
                    change: Some(change),
                    gap: None,
                    added_columns: Vec::new(),
                });
            }
        }
    }

    /// Returns false if these columns are certainly NULL in every row of the table.
    async fn may_have_values(&mut self, name: &TableName, columns: &[String]) -> Result<bool> {
        let tests = columns.iter().map(|column| format!("{} IS NOT NULL", sql::quoted(column)));
        let query = sql::any_row(name, Some(&tests.collect::<Vec<_>>().join(" OR ")));
        let found = self.open_reader().await?.all(query).await;
        Ok(!found.is_ok_and(|rows| rows.is_empty()))
    }

    /// Writes a notice's `ddl` and gap records as one transaction of the trail.
    fn write_records(&mut self, notice: &mut Notice) -> Result<()> {
        let statement = notice.change.as_ref().map(|change| change.statement(Dialect::SqlServer));
        let position = notice.position.take().unwrap_or_else(|| self.notice_position(None));
        let change = notice.change.as_ref();
        let ddl =
            statement.as_deref().map(|statement| Op::Ddl { statement, is_inferred: true, change });
        let gap = notice.gap.as_deref().map(|what| Op::Gap { code: CHANGES_REPLACED, what });
        let ops: Vec<Op<'_, NoRow>> = ddl.into_iter().chain(gap).collect();
        let table = self.without_columns(&notice.name, notice.version)?;
        let context = &mut self.context;
        let count = ops.len() as u64;
        let time = context.offset.anchor.map(|anchor| self.session.clock.utc(anchor.time));
        let source = SourceBlock::at(context.offset.lsn);
        let restart = context.position();
        for (index, op) in (0..).zip(ops) {
            let origin = Origin {
                lane: Some(&self.settings.login.database),
                position: &position,
                index,
                count: (index + 1 == count).then_some(count),
                time_us: time.unwrap_or_else(now_us),
                ..Origin::default()
            };
            context.output.change(&table, op, origin, source, |_| Arc::clone(&restart))?;
        }
        context.end_batch();
        Ok(())
    }

    /// Returns a table schema without columns, for records that carry no row.
    pub(crate) fn without_columns(
        &mut self,
        name: &TableName,
        version: u32,
    ) -> Result<TableSchema> {
        let names = [self.settings.login.database.as_str(), &name.schema, &name.table];
        Ok(TableSchema::new(
            names,
            self.context.output.topic(name)?,
            version,
            Vec::new(),
            Key::None,
        ))
    }

    /// Handles a table whose values changed without change events, by queuing a new snapshot or
    /// marking the table as stale.
    ///
    /// `table.change.handling.mode=fail` also marks it as stale, because that mode stops the task
    /// only for lost changes.
    pub(super) fn respond_to_drift(&mut self, name: &TableName, reason: String) {
        tracing::warn!(code = code::TABLE_CHANGED, "{name} changed without row events: {reason}");
        // Under `initial_only`, a table whose snapshot is complete is not read again.
        let may_read = self.streams() || self.context.jobs.job(name).is_some();
        if may_read
            && self.settings.source.handling(ChangeHandling::Warn) == ChangeHandling::Snapshot
        {
            self.read_again(name, reason, Cursor::repeat());
        } else {
            self.leave_stale(name, reason);
        }
    }

    /// Handles the changes lost because a table's new capture instance began too late. If a
    /// snapshot is queued to replace them, returns the message for the gap record.
    pub(super) fn respond_to_loss(
        &mut self,
        name: &TableName,
        instance: &Instance,
    ) -> Result<Option<String>> {
        let reason = format!(
            "its capture instance was replaced by {}, which begins at LSN {}",
            instance.name, instance.start
        );
        let what = format!("changes of {name} may be missing: {reason}");
        match self.settings.source.handling(ChangeHandling::Fail) {
            ChangeHandling::Fail => {
                let remedy = advice!(
                    "to read the table again, {DISCARDS}: {}; or, to continue without those changes: {}",
                    Action::set("table.change.handling.mode", "snapshot"),
                    Action::set("table.change.handling.mode", "warn")
                );
                Err(ConnectorError::stop(code::TABLE_CHANGED, ErrorKind::Data, what, remedy))
            }
            ChangeHandling::Warn => {
                tracing::warn!("{what}");
                self.leave_stale(name, reason);
                Ok(None)
            }
            ChangeHandling::Snapshot => {
                let what = format!("{what}; a snapshot replaces them");
                self.context.warnings.warn(LOST_CHANGES, code::TABLE_CHANGED, name, what.clone());
                self.read_again(name, reason, Cursor { follows_gap: true, ..Cursor::repeat() });
                Ok(Some(what))
            }
        }
    }

    /// Handles an update or a delete whose row consumers cannot identify, because the change table
    /// lacks the old value of `column`.
    ///
    /// The table is only marked as stale. Until it is rebuilt, each such change would start another
    /// snapshot.
    pub(crate) fn respond_to_unknown_row(&mut self, name: &TableName, column: &str) {
        let reason = format!(
            "a change lacks the old value of column {column}, which identifies the row; if the column \
             was added with a default, run {} before the next snapshot. That statement locks the table \
             while it rewrites every row",
            sql::remedy::rebuild(name)
        );
        let jobs = &mut self.context.jobs;
        let is_stale = jobs.tables().get(name).and_then(TableJobs::stale_reason).is_some();
        let snapshot = jobs.job(name).filter(|job| job.repairs());
        match snapshot.map(|job| job.cursor.is_begun) {
            Some(true) => jobs.change_job(name, |job| job.cursor.leaves_stale = Some(reason)),
            None if !is_stale => jobs.mark_stale(name, reason),
            // The table is stale already, or a snapshot that has not begun will replace the row.
            _ => {}
        }
    }

    fn read_again(&mut self, name: &TableName, reason: String, cursor: Cursor) {
        let condition = self.settings.snapshot_condition(name);
        // A filtered snapshot leaves the other rows that consumers have as they are.
        if condition.is_some() && !self.settings.is_signal_table(name) {
            self.leave_stale(name, reason.clone());
        }
        self.context.warnings.note(format!("{name} gets a new snapshot: {reason}"));

        let job = Job { reason: Some(reason), condition, cursor, ..Job::default() };
        self.context.jobs.change_table(name, |table| queue_repair(table, job));
    }

    pub(super) fn leave_stale(&mut self, name: &TableName, reason: String) {
        // A snapshot that has begun would clear the mark, so it must read the table from the start.
        self.context.jobs.change_job(name, |job| job.cursor.id = JobId::default());
        self.context.jobs.mark_stale(name, reason);
    }
}

/// Queues a snapshot job to correct the rows that consumers hold.
///
/// If the table's first snapshot has not begun, that snapshot is used instead. It gets a new id, so
/// that a restart does not resume after outdated rows in the trail.
fn queue_repair(table: &mut TableJobs<Cursor>, repair: Job<Cursor>) {
    for job in table.jobs.iter_mut().filter(|job| job.is_first && !job.cursor.is_begun) {
        job.cursor.id = JobId::default();
    }
    table.queue(repair);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_first_snapshot_that_replaces_a_repair_does_not_continue_after_earlier_rows() {
        let first = Job::<Cursor> { is_first: true, ..Job::default() };
        let tag_in_trail = first.cursor.tag("id");
        let mut table = TableJobs { jobs: [first].into(), ..TableJobs::default() };
        let reason = Some("a column was converted".to_owned());
        queue_repair(&mut table, Job { reason, cursor: Cursor::repeat(), ..Job::default() });
        assert_eq!(table.jobs.len(), 1);
        assert_ne!(table.jobs[0].cursor.tag("id"), tag_in_trail);
    }
}
