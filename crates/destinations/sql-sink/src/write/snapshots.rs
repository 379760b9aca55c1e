//! Applies the control records, which report that a snapshot began or ended, or that the source
//! skipped a change.
//!
//! A snapshot replaces a table's rows. In a table with a key, the rows that it did not deliver are
//! deleted (swept) at its end. A table without a key is emptied at its beginning.

use bytes::Bytes;
use highwater_cdc::ReadReason;
use highwater_cdc::decode::ChangeEvent;
use highwater_cdc::schema::CHANGES_REPLACED;
use highwater_connector::LogRecord;
use highwater_sink_task::copy::CopyEvent;
use highwater_sink_task::{ReplacingRead, review};
use jiff::Timestamp;

use super::grouping::keyless_read;
use super::migration::has_defaults;
use super::removal::{clear_where, measure_removal, report_kept};
use super::rows::RowWriter;
use super::session::WriteSession;
use super::tables::TargetTables;
use super::waiting::has_second_unique_index;
use super::{Entry, untolerated};
use crate::error::Result;
use crate::shared::record::{Action, Change, Shape, source_table};
use crate::shared::settings::{Settings, WriteMode};
use crate::shared::sql::{Binding, SnapshotKeys};
use crate::shared::target::{Cleanup, SKIPPED, StateChange, TableState};

/// Applies a control record.
pub(super) async fn apply_mark(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    rows: &mut RowWriter,
    entry: &Entry,
) -> Result<()> {
    let Some(Change { shape, action, .. }) = &entry.change else { return Ok(()) };

    let mut earlier = TableState::default();
    let event = match action {
        Action::SnapshotBegin => {
            let has_table = entry.binding.is_some() || tables.cache.has(&shape.table);
            StateChange::SnapshotBegin { has_table }
        }
        Action::SnapshotEnd => {
            // The event clears parts of the state, so it is read first.
            earlier = session.target.copy_state(&shape.copy_name().table).await?;
            StateChange::SnapshotEnd
        }
        // The remaining control records are gaps.
        _ if announces_snapshot(&entry.record) => {
            StateChange::ChangesReplaced { now_s: Timestamp::now().as_second() }
        }
        _ => {
            if has_defaults(session, &tables.mappings, entry, shape).await? {
                return Ok(());
            }

            rows.counts.gaps += 1;
            tracing::warn!(table = %shape.table, offset = entry.record.offset, "the source skipped a change, so the copy may differ");
            SKIPPED.into()
        }
    };
    session.target.note(shape, event).await?;

    let Some(binding) = entry.binding.as_deref() else { return Ok(()) };
    let sweeps = session.settings.sweeps;
    let mut mark = SnapshotMark { session, tables, rows, entry, binding };

    // Every control record ends the running snapshot, but only its end mark completes it.
    mark.rows.loads.end(binding);
    if let Some(keys) = mark.tables.snapshots.keys_if_running(mark.session, binding).await? {
        if *action == Action::SnapshotEnd && sweeps {
            mark.sweep(&keys, &earlier).await?;
        }
        mark.tables.snapshots.void(mark.session, &keys).await?;
    }

    if *action == Action::SnapshotBegin && sweeps && !entry.is_written {
        mark.begin(shape).await?;
    }
    Ok(())
}

/// Returns true if `entry` is a row of a snapshot that was declined at its beginning.
pub(super) async fn is_declined(session: &mut WriteSession, entry: &Entry) -> Result<bool> {
    let Some(binding) = keyless_read(entry) else { return Ok(false) };
    Ok(session.target.copy_state(&binding.shape.copy_name().table).await?.declines_snapshot)
}

/// Returns the keys by which a snapshot of a table is tracked, or `None` if the table is emptied
/// instead.
pub(super) fn tracked_keys(settings: &Settings, binding: &Binding) -> Option<SnapshotKeys> {
    let has_no_key = binding.shape.is_complete && binding.shape.key.is_empty();
    if has_no_key {
        return None;
    }
    SnapshotKeys::of(settings.engine(), &settings.connector, binding)
}

/// Returns true for a gap whose changes the source replaces with a snapshot.
fn announces_snapshot(LogRecord { offset, value, headers, .. }: &LogRecord) -> bool {
    let gap = ChangeEvent::decode(*offset, None, value.as_deref(), headers);
    gap.is_ok_and(|gap| gap.envelope.code.as_deref() == Some(CHANGES_REPLACED))
}

/// Describes the read of a mark, which decides how many rows it may remove without consent.
fn replacing_read(mark: &Entry, state: &TableState) -> ReplacingRead {
    // A table that has just been claimed has no rows that must stay.
    let has_missed_marks =
        state.stop.as_ref().map_or(state.has_lost_records, |stop| stop.claim.is_rename);

    if state.stop.as_ref().is_some_and(|stop| stop.has_consent) {
        ReplacingRead::of_mark(&mark.record).with_consent()
    } else if has_missed_marks {
        ReplacingRead::of_mark(&as_read_after_gap(&mark.record))
    } else {
        ReplacingRead::of_mark(&mark.record)
    }
}

/// Returns the mark for a sink that has missed earlier ones, and so cannot know whether the source's
/// history has changed.
fn as_read_after_gap(mark: &LogRecord) -> LogRecord {
    let mut mark = mark.clone();
    if ReadReason::of_mark(&mark.headers) == ReadReason::Change {
        // The first header of this name counts. A read that an operator requested keeps its reason.
        mark.headers.insert(0, ("hw.read".to_owned(), Bytes::from_static(b"gap")));
    }
    mark
}

/// A control record whose target table exists.
struct SnapshotMark<'a> {
    session: &'a mut WriteSession,
    tables: &'a mut TargetTables,
    rows: &'a mut RowWriter,
    entry: &'a Entry,
    binding: &'a Binding,
}

impl SnapshotMark<'_> {
    /// Prepares the table for the snapshot that begins. `shape` is that of the record.
    async fn begin(&mut self, shape: &Shape) -> Result<()> {
        let binding = self.binding;

        // The snapshot delivers the waiting rows again, but only if it is completed.
        if self.rows.discard_waiting(binding) {
            self.session.target.note(shape, CopyEvent::RowNotFound).await?;
        }

        let keys = tracked_keys(&self.session.settings, binding);
        let Some(keys) = keys else { return self.replace_keyless().await };
        if self.rekeys_all_rows() {
            self.remove_rekeyed_rows().await?;
        }

        let scope = self.scope().await?;
        // A table without old rows can be loaded with `COPY`.
        if !self.tables.snapshots.begin(self.session, &keys, scope.as_deref()).await? {
            self.rows.loads.begin(self.session.engine(), binding);
        }
        Ok(())
    }

    /// Deletes the rows that the snapshot did not deliver, unless they must stay. `state` is the
    /// table's state before the mark.
    async fn sweep(&mut self, keys: &SnapshotKeys, state: &TableState) -> Result<()> {
        let binding = self.binding;
        if !self.session.finds_row(&keys.any()).await? {
            return Ok(());
        }

        let scope = self.scope().await?;
        let session = &mut *self.session;
        let mut removal =
            measure_removal(session, binding, scope.as_deref(), &keys.is_unseen()).await?;
        removal.has_known_extra_rows = state.has_kept_rows();

        let read = replacing_read(self.entry, state);
        if let Some(kept) = review(&*session.context, &read, &removal).await? {
            return report_kept(session, &binding.shape, kept).await;
        }

        let is_soft = session.settings.write_mode == WriteMode::SoftDelete;
        let statements = [keys.sweep(session.engine(), is_soft).into()];
        let cleanup = Cleanup { tables: &[binding], statements: &statements, empties: false };
        let swept = session.target.clean_up(&session.settings, &cleanup).await;
        self.rows.counts.swept += swept.map_err(untolerated)?;
        Ok(())
    }

    /// Empties a table without a key, because the snapshot's rows would otherwise be added to the old
    /// ones. If the old rows must stay, the snapshot is declined.
    async fn replace_keyless(&mut self) -> Result<()> {
        let binding = self.binding;
        let name = binding.shape.copy_name();

        let scope = self.scope().await?;
        let session = &mut *self.session;
        let mut removal = measure_removal(session, binding, scope.as_deref(), "TRUE").await?;
        let state = session.target.copy_state(&name.table).await?;
        removal.has_known_extra_rows = state.has_kept_rows();

        let read = replacing_read(self.entry, &state);
        if let Some(kept) = review(&*session.context, &read, &removal).await? {
            report_kept(session, &binding.shape, kept).await?;
            return session.target.decline_snapshot(name).await;
        }

        self.rows.loads.begin(session.engine(), binding);
        if removal.rows > 0 {
            clear_where(session, &[binding], &[scope]).await?;
        }
        Ok(())
    }

    /// Returns true if the mark begins a rebuild in which a mask may give all rows new keys. Each new
    /// row would then wait for the old one that has its other unique values.
    fn rekeys_all_rows(&self) -> bool {
        let binding = self.binding;
        let mapping = self.tables.mappings.for_shape(&binding.shape);
        let would_wait = mapping.is_some_and(|mapping| mapping.has_masked_key)
            && has_second_unique_index(binding);

        // An enforced foreign key may still need the rows that keep their keys.
        let may_be_referenced =
            binding.table.is_linked && self.session.settings.checks_foreign_keys;
        let table = source_table(&binding.shape.copy_name().source.unwrap_or_default()).to_string();

        would_wait
            && !may_be_referenced
            && self.session.rebuilds.begins_at(&table, self.entry.record.offset)
    }

    /// Empties the table before a rebuild that gives all rows new keys, unless its rows must stay.
    async fn remove_rekeyed_rows(&mut self) -> Result<()> {
        let scope = self.scope().await?;
        let session = &mut *self.session;
        let removal = measure_removal(session, self.binding, scope.as_deref(), "TRUE").await?;

        let read = ReplacingRead::of_mark(&self.entry.record);
        if removal.rows > 0 && review(&*session.context, &read, &removal).await?.is_none() {
            clear_where(session, &[self.binding], &[scope]).await?;
        }
        Ok(())
    }

    async fn scope(&mut self) -> Result<Option<String>> {
        self.tables.mappings.scope(self.session, self.binding).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::write::test_support::partition;

    #[test]
    fn only_an_operators_read_has_consent_to_remove_many_rows() {
        for (stated, expected) in
            [("change", ReadReason::Gap), ("requested", ReadReason::Requested)]
        {
            let mut mark = Entry::boundary(partition(), 1).record;
            mark.headers.push(("hw.read".to_owned(), Bytes::from_static(stated.as_bytes())));

            assert_eq!(ReadReason::of_mark(&as_read_after_gap(&mark).headers), expected);
        }
    }
}
