//! Applies the control records, which report that a snapshot began or ended, or that the source
//! skipped a change.
//!
//! A snapshot replaces a table's rows. In a table with a key, the rows that it did not deliver are
//! deleted (swept) at its end. A table without a key is emptied at its beginning.

use highwater_sink_task::{ReplacingRead, review};

use super::grouping::keyless_read;
use super::migration::has_defaults;
use super::removal::{clear_where, measure_removal, report_kept};
use super::rows::RowWriter;
use super::session::WriteSession;
use super::stops::catch_up_read;
use super::tables::TargetTables;
use super::waiting::has_second_unique_index;
use super::{Entry, untolerated};
use crate::error::Result;
use crate::shared::record::{Action, Change, Shape, source_table};
use crate::shared::settings::{Settings, WriteMode};
use crate::shared::sql::{Binding, SnapshotKeys};
use crate::shared::target::{Cleanup, CopyEvent, CopyState};

/// Applies a control record.
pub(super) async fn apply_mark(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    rows: &mut RowWriter,
    entry: &Entry,
) -> Result<()> {
    let Some(Change { shape, action, .. }) = &entry.change else { return Ok(()) };

    let mut earlier = CopyState::default();
    let event = match action {
        Action::SnapshotBegin => {
            let has_table = entry.binding.is_some() || tables.cache.has(&shape.table);
            CopyEvent::SnapshotBegin { has_table }
        }
        Action::SnapshotEnd => {
            // The event clears parts of the state, so it is read first.
            earlier = session.target.copy_state(&shape.copy_name().table).await?;
            CopyEvent::SnapshotEnd
        }
        _ => {
            // This is a gap record.
            if has_defaults(session, &tables.mappings, entry, shape).await? {
                return Ok(());
            }

            rows.counts.gaps += 1;
            tracing::warn!(table = %shape.table, offset = entry.record.offset, "the source skipped a change, so the copy may differ");
            session.target.note(shape, CopyEvent::MissedChange).await?;
            CopyEvent::Skipped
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

fn replacing_read(mark: &Entry, state: &CopyState) -> ReplacingRead {
    match &state.stop {
        Some(stop) if stop.has_consent => ReplacingRead::of_mark(&mark.record).with_consent(),
        // A table that has just been claimed has no rows that must stay.
        Some(stop) if stop.claim.as_ref().is_none_or(|claim| claim.is_rename) => {
            catch_up_read(&mark.record)
        }
        _ => ReplacingRead::of_mark(&mark.record),
    }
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
            self.session.target.note(shape, CopyEvent::MissedChange).await?;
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
    async fn sweep(&mut self, keys: &SnapshotKeys, state: &CopyState) -> Result<()> {
        let binding = self.binding;
        if !self.session.finds_row(&keys.any()).await? {
            return Ok(());
        }

        let scope = self.scope().await?;
        let session = &mut *self.session;
        let mut removal =
            measure_removal(session, binding, scope.as_deref(), &keys.is_unseen()).await?;
        removal.has_known_extra_rows = state.kept.is_some();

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
        removal.has_known_extra_rows = state.kept.is_some();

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
