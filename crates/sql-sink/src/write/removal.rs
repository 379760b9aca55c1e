//! Removes the rows that a snapshot did not deliver, and the rows of emptied tables. Each removal
//! first passes the guard of `highwater_destination`.

use std::sync::Arc;

use highwater_connector::remedy::RESTART;
use highwater_destination::internal::{
    KeptRows, Removal, ReplacingRead, review, review_truncation,
};

use super::Entry;
use super::apply::{Applier, untolerated};
use crate::error::{Result, code, stop};
use crate::record::{Shape, source_table};
use crate::settings::WriteMode;
use crate::sql::{Binding, SnapshotKeys, Table, removal_count};
use crate::target::Cleanup;

/// Returns the table of a snapshot's row, if that table has no key.
pub(super) fn keyless_read(entry: &Entry) -> Option<&Binding> {
    let binding = entry.binding.as_deref().filter(|binding| binding.shape.key.is_empty())?;
    let is_read = entry.hw.as_ref().is_some_and(|hw| hw.lane.is_none());
    let has_row = entry.change.as_ref().is_some_and(|change| change.action.row().is_some());
    (is_read && has_row).then_some(binding)
}

impl Applier {
    /// Returns true if `entry` is a row of a snapshot that [`Self::replace_keyless`] has declined.
    pub(super) async fn is_declined(&mut self, entry: &Entry) -> Result<bool> {
        let Some(binding) = keyless_read(entry) else { return Ok(false) };
        Ok(self.target.copy_state(&binding.shape.copy_name().table).await?.declines_snapshot)
    }

    /// Deletes the rows that the snapshot which ends at `mark` did not deliver, unless they must stay.
    /// `has_kept_rows` is true if an earlier snapshot has left such rows.
    pub(super) async fn sweep(
        &mut self,
        mark: &Entry,
        binding: &Binding,
        keys: &SnapshotKeys,
        has_kept_rows: bool,
    ) -> Result<()> {
        if self.target.query(&keys.any()).await?.is_empty() {
            return Ok(());
        }

        let is_soft = self.settings.write_mode == WriteMode::SoftDelete;
        let scope = self.scope(binding).await?;
        let mut removal = self.measure(binding, scope.as_deref(), &keys.is_unseen()).await?;
        removal.has_known_extra_rows = has_kept_rows;
        let read = ReplacingRead::of_mark(&mark.record);
        if let Some(kept) = review(&*self.context, &read, &removal).await? {
            return self.keep(&binding.shape, kept).await;
        }

        let statements = [keys.sweep(self.settings.engine(), is_soft).into()];
        let cleanup = Cleanup { tables: &[binding], statements: &statements, empties: false };
        self.counts.swept +=
            self.target.clean_up(&self.settings, &cleanup).await.map_err(untolerated)?;
        Ok(())
    }

    /// Empties a table without a key for the snapshot that begins at `mark`, whose rows would
    /// otherwise be added to the old ones. If the old rows must stay, the snapshot is declined.
    pub(super) async fn replace_keyless(&mut self, mark: &Entry, binding: &Binding) -> Result<()> {
        let scope = self.scope(binding).await?;
        let name = binding.shape.copy_name();
        let mut removal = self.measure(binding, scope.as_deref(), "TRUE").await?;
        removal.has_known_extra_rows = self.target.copy_state(&name.table).await?.kept.is_some();

        let read = ReplacingRead::of_mark(&mark.record);
        if let Some(kept) = review(&*self.context, &read, &removal).await? {
            self.keep(&binding.shape, kept).await?;
            return self.target.decline_snapshot(name).await;
        }

        self.begin_load(binding);
        if removal.rows > 0 {
            self.clear_where(&[binding], &[scope]).await?;
        }
        Ok(())
    }

    /// Empties a table for the rebuild that begins at `mark`, if a mask may give all its rows new keys.
    /// Each new row would otherwise wait for the old one that has its other unique values.
    pub(super) async fn remove_rekeyed_rows(
        &mut self,
        mark: &Entry,
        binding: &Binding,
    ) -> Result<()> {
        let shape = &binding.shape;
        let mapping = shape.identity.as_ref().and_then(|it| self.mappings.get(&it.table_id));
        let would_wait = mapping.is_some_and(|mapping| mapping.has_masked_key)
            && binding.table.unique_count > usize::from(binding.has_unique_key);

        // An enforced foreign key may still need the rows that keep their keys.
        let is_needed = binding.table.is_linked && self.settings.checks_foreign_keys;
        let table = source_table(&shape.copy_name().source.unwrap_or_default()).to_string();
        if !would_wait || is_needed || !self.rebuilds.begins_at(&table, mark.record.offset) {
            return Ok(());
        }

        let scope = self.scope(binding).await?;
        let removal = self.measure(binding, scope.as_deref(), "TRUE").await?;
        let read = ReplacingRead::of_mark(&mark.record);
        if removal.rows > 0 && review(&*self.context, &read, &removal).await?.is_none() {
            self.clear_where(&[binding], &[scope]).await?;
        }
        Ok(())
    }

    /// Returns true if the source's truncate or drop may empty a target table. Otherwise reports the
    /// rows that stay.
    pub(super) async fn may_truncate(&mut self, binding: &Binding) -> Result<bool> {
        if self.target.other_writers(&binding.shape).await?.is_empty() {
            return Ok(true);
        }

        let removal = self.measure(binding, None, "TRUE").await?;
        let Some(kept) = review_truncation(&*self.context, &removal).await else { return Ok(true) };
        if removal.rows > 0 {
            self.keep(&binding.shape, kept).await?;
        }
        Ok(false)
    }

    /// Returns a binding through which rows of `table` can be counted and removed, but not written.
    pub(super) fn bare_binding(&self, shape: &Shape, table: &Table) -> Result<Binding> {
        let shape = shape.bare().modified(|bare| bare.table = table.name.clone());
        Binding::new(self.settings.engine(), &shape, &Arc::new(table.clone()))
    }

    /// Returns true if another pipeline writes the target table of `shape`.
    pub(super) async fn is_written_by_another(&mut self, shape: &Shape) -> Result<bool> {
        let other_writers = self.target.other_writers(shape).await?;
        let removal = Removal { other_writers, ..Removal::default() };
        Ok(review_truncation(&*self.context, &removal).await.is_some())
    }

    /// Fails if a migration needs an empty table, but the table's rows must stay.
    pub(super) async fn check_emptying(&mut self, binding: &Binding) -> Result<()> {
        let Some((trail, table)) = &binding.shape.source else { return Ok(()) };
        let state = self.target.copy_state(&binding.shape.copy_name().table).await?;
        let mut removal = self.measure(binding, None, "TRUE").await?;
        removal.has_known_extra_rows = state.kept.is_some();

        let read = ReplacingRead::after_migration(trail, &source_table(table).to_string());
        let Some(kept) = review(&*self.context, &read, &removal).await? else { return Ok(()) };
        let what = format!(
            "a migration needs table {} to be emptied and read again, but {}",
            binding.table.name,
            kept.reason()
        );
        let remedy = format!(
            "save the rows that the source does not have, run DELETE FROM {} in the target, and then {RESTART}",
            binding.name
        );
        Err(stop(code::TABLE, what, remedy))
    }

    /// Counts the rows within `scope`, and those of them that meet the SQL condition `is_removed`.
    async fn measure(
        &mut self,
        binding: &Binding,
        scope: Option<&str>,
        is_removed: &str,
    ) -> Result<Removal> {
        let is_soft = self.settings.write_mode == WriteMode::SoftDelete;
        let sql = removal_count(&binding.rows, scope, is_removed, is_soft);
        let counts = self.target.query(&sql).await.map_err(untolerated)?.concat();
        let counts: Vec<u64> = counts.iter().filter_map(|count| count.parse().ok()).collect();
        let [table_rows, rows] = counts[..] else {
            let what = format!("the rows of table {} could not be counted", binding.table.name);
            return Err(stop(code::TABLE, what, RESTART.to_string()));
        };

        let mut removal = Removal { rows, table_rows, ..Removal::default() };
        if rows > 0 {
            removal.other_writers = self.target.other_writers(&binding.shape).await?;
        }
        Ok(removal)
    }

    async fn keep(&mut self, shape: &Shape, kept: KeptRows) -> Result<()> {
        tracing::warn!("{}", kept.report(&shape.table.to_string()));
        self.target.note_kept(shape.copy_name(), kept).await
    }
}
