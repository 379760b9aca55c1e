//! Keeps the adopted rows that a snapshot would remove.
//!
//! A source reports some drops only as a snapshot: a table that has left its selection is read as
//! empty, and a MySQL table is read again after `DROP PARTITION`.

use highwater_cdc::internal::ReadReason;

use crate::error::Result;
use crate::evolve::Mapping;
use crate::record::Action;
use crate::sql::Binding;
use crate::write::Entry;
use crate::write::apply::Applier;

impl Applier {
    /// Returns true if `entry` is a mark that [`Self::hold_before_mark`] must see before it is applied.
    pub(in crate::write) fn may_remove_adopted(&self, entry: &Entry) -> bool {
        let Some((binding, Action::SnapshotBegin | Action::SnapshotEnd)) = entry.action() else {
            return false;
        };

        // A baseline reaches this sink only as a repair.
        let reason = ReadReason::of_mark(&entry.record.headers);
        let has_consent = matches!(reason, ReadReason::Requested | ReadReason::Baseline);
        self.settings.sweeps && !has_consent && self.adopted_mapping(binding).is_some()
    }

    fn adopted_mapping(&self, binding: &Binding) -> Option<&Mapping> {
        let is_written = |mapping: &&Mapping| match binding.shape.partition() {
            Some(partition) => mapping.id == partition.id,
            None => mapping.table == binding.shape.table,
        };
        self.mappings.values().filter(|it| it.is_adopted && !it.is_dropped).find(is_written)
    }

    /// Saves the rows that `mark` is about to remove. All earlier records must have been written.
    /// If `is_open` is true, this runs in the open PostgreSQL transaction.
    pub(in crate::write) async fn hold_before_mark(
        &mut self,
        mark: &mut Entry,
        is_open: bool,
    ) -> Result<()> {
        let Some((binding, action)) = mark.action() else { return Ok(()) };
        let Some(own) = self.adopted_mapping(binding).cloned() else { return Ok(()) };
        let occasion = format!("{} {}", mark.record.offset, mark.record.timestamp);
        let held = Mapping::held(&own.wanted, &occasion);

        // PostgreSQL cannot alter a table whose deferred constraints are pending.
        let begin = if is_open { "SET CONSTRAINTS ALL IMMEDIATE" } else { "BEGIN" };
        self.target.execute(begin).await?;
        self.statements.clear();

        // The source describes no columns of a table that it no longer has.
        if binding.shape.columns.is_empty() && own.member.is_none() {
            self.hold_departed(own, held).await?;
            mark.binding = None;
            mark.change = None;
        } else if let Some(condition) = self.removed_rows(binding, action).await? {
            self.hold_rows(held, &binding.table, &condition).await?;
        }

        let end = if is_open { "SET CONSTRAINTS ALL DEFERRED" } else { "COMMIT" };
        self.target.execute(end).await.map(drop)
    }

    /// Returns the condition for the rows that a mark removes, if it may remove any.
    async fn removed_rows(&mut self, binding: &Binding, mark: &Action) -> Result<Option<String>> {
        let has_no_key = binding.shape.is_complete && binding.shape.key.is_empty();
        let keys = self.snapshot_keys(binding).filter(|_| !has_no_key);

        match (mark, keys) {
            (Action::SnapshotBegin, None) => {
                Ok(Some(self.scope(binding).await?.unwrap_or_else(|| "TRUE".to_owned())))
            }
            (Action::SnapshotEnd, Some(keys)) => {
                let has_unseen = !self.target.query(&keys.any()).await?.is_empty();
                Ok(has_unseen.then(|| keys.is_unseen()))
            }
            _ => Ok(None),
        }
    }

    /// Hands the table of `own` over to `held`. The source table may return with its id, and then
    /// gets a new copy.
    async fn hold_departed(&mut self, mut own: Mapping, mut held: Mapping) -> Result<()> {
        self.isolate(&own.table, false).await?;
        self.target.move_state(&own.table, None, None).await?;

        held.table = own.table.clone();
        held.marker = own.marker.take();
        self.store(&held).await?;

        own.table = own.aside_name();
        own.columns.clear();
        self.forget_descriptions();
        self.store(&own).await
    }
}
