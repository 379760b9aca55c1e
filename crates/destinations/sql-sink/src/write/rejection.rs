//! Handles a record that the target has rejected.
//!
//! If a definition that Highwater copied from the source is the cause, that definition is removed and
//! the transaction is retried. Otherwise `errors.tolerance` decides.

use highwater_connector::text::row_data;
use highwater_connector::{Retry, SinkRecord};

use super::Entry;
use super::missed::note_skipped;
use super::session::WriteSession;
use super::tables::TargetTables;
use crate::definitions::{CheckOccasion, Follower, define};
use crate::error::{Cause, Result, SinkError, code, retry};
use crate::shared::record::Change;
use crate::shared::settings::CopyLevel;

/// The most characters of a key that an error shows.
const MAX_KEY_CHARS: usize = 200;

/// Skips rejected records, or removes their cause.
#[derive(Default)]
pub(crate) struct BadRecords {
    /// DDL statements that remove the cause of the last rejected record, such as a constraint in the
    /// target. They run after the transaction is rolled back. The list is empty if a retry suffices.
    ///
    /// The rejection that sets them ends the writer, and the next writer starts without any. Before it
    /// ends, the writer applies the batch's earlier transactions again, which must not clear them.
    removals: Option<Vec<String>>,
}

impl BadRecords {
    /// Applies `errors.tolerance` to a record that cannot be written. Fails unless it is skipped.
    pub(super) async fn reject(
        &mut self,
        session: &mut WriteSession,
        tables: &mut TargetTables,
        entry: &Entry,
        mut error: SinkError,
    ) -> Result<()> {
        let is_removable = self.has_removable_cause(session, entry, &error).await?;
        error.what = format!("{} cannot be written: {}", describe_record(entry), error.what);
        if is_removable {
            return Err(error);
        }

        let record = SinkRecord::raw(entry.record.clone());
        // The report fails unless `errors.tolerance` lets the sink skip the record.
        let reported = session.context.report(&record, error.into()).await;
        reported.or_else(|error| session.rebuilds.excuse(&entry.record, error))?;
        note_skipped(session, &tables.mappings, entry).await?;

        // A snapshot that lacks a row must not delete that row's old version at its end.
        let snapshots = &mut tables.snapshots;
        let Some(binding) = entry.binding.as_deref() else {
            return snapshots.void_all(session).await;
        };
        if let Some(keys) = snapshots.keys_if_running(session, binding).await? {
            snapshots.void(session, &keys).await?;
        }
        Ok(())
    }

    /// Returns true if the target may have rejected `entry` because of a constraint or another
    /// definition that Highwater created.
    ///
    /// In that case the batch must be aborted with `error`. [`Self::remove_obstacles`] then removes
    /// the definition.
    async fn has_removable_cause(
        &mut self,
        session: &mut WriteSession,
        entry: &Entry,
        error: &SinkError,
    ) -> Result<bool> {
        let Some(binding) = &entry.binding else { return Ok(false) };
        let Some(Change { shape, action, .. }) = &entry.change else { return Ok(false) };
        let name = &binding.table.name;
        let Some(mut obstacles) = session.obstacles(name).await? else { return Ok(false) };

        let names = shape.columns.iter().map(|column| column.name.as_str());
        let cells: Vec<_> = names.zip(action.row().into_iter().flatten()).collect();
        let statements = obstacles.of_row(&cells, error).await?;
        // A row for which no partition exists fails like a check constraint.
        let lacks_partition = obstacles.is_partitioned() && error.cause == Cause::Check;

        // The command line may have changed the table since the sink described it.
        let is_outdated = session.target.described(name).await?.columns != binding.table.columns;
        if !is_outdated && statements.is_empty() {
            return Ok(lacks_partition);
        }
        self.removals = Some(if is_outdated { Vec::new() } else { statements });
        Ok(true)
    }

    /// Tries to remove the target definition, such as a constraint, that made the writer fail with
    /// `error`.
    ///
    /// Returns a retryable error if the transaction should be attempted again, and otherwise `error`.
    pub(super) async fn remove_obstacles(
        &mut self,
        session: &mut WriteSession,
        follower: &mut Follower,
        error: SinkError,
    ) -> SinkError {
        if session.settings.schema_copy.level == CopyLevel::None
            || ![code::RECORD, code::TABLE].contains(&error.code)
        {
            return error;
        }

        match self.relax_definitions(session, follower).await {
            Ok(true) => retry(
                code::INTERRUPTED,
                "the target's schema has followed the source's, so the transaction starts again",
            ),
            Err(transient) if transient.retry == Retry::Backoff => transient,
            _ => error,
        }
    }

    /// Rolls back the failed transaction, and updates or removes the target definitions that
    /// rejected it. Returns true if the transaction should be retried.
    async fn relax_definitions(
        &mut self,
        session: &mut WriteSession,
        follower: &mut Follower,
    ) -> Result<bool> {
        session.target.execute("ROLLBACK").await?;

        // The catalog is asked first, because it shows the exact change, such as a label's place.
        if follower.check(&mut session.target, &session.settings, CheckOccasion::Failure).await? {
            return Ok(true);
        }

        let Some(statements) = self.removals.take() else { return Ok(false) };
        for sql in statements {
            tracing::warn!(
                connector = session.settings.connector,
                sql,
                "removing a definition that rejects a row of the source"
            );
            define(&mut session.target, session.settings.engine(), &sql, None).await?;
        }
        Ok(true)
    }
}

/// Names a record by its offset, and by its table and key if they are known.
pub(super) fn describe_record(entry: &Entry) -> String {
    let location =
        format!("the record at position {} of {}", entry.record.offset, entry.record.from);
    let Some(Change { shape, action, .. }) = &entry.change else { return location };

    let table = &shape.table;
    let key = action.row().map(|row| shape.key_text(row)).unwrap_or_default();
    if key.is_empty() {
        return format!("{location} for table {table}");
    }

    let key = row_data(key.chars().take(MAX_KEY_CHARS).collect::<String>());
    format!("{location} for table {table}, key {key},")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::record::Action;
    use crate::write::test_support::{binding, partition, streamed, upsert};

    #[test]
    fn a_record_is_named_by_as_much_as_is_known() {
        let orders = binding("orders");
        let key = row_data("id=7".to_owned());

        assert_eq!(
            describe_record(&Entry::boundary(partition(), 5)),
            "the record at position 4 of shop-0"
        );
        assert_eq!(
            describe_record(&streamed(&orders, Action::Truncate)),
            "the record at position 0 of shop-0 for table orders"
        );
        assert_eq!(
            describe_record(&upsert(&orders, ["7", "1"])),
            format!("the record at position 0 of shop-0 for table orders, key {key},")
        );
    }
}
