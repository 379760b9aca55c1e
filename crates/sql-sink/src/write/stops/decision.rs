//! Decides whether a rejected row stops only its table, and stores that stop.

use std::sync::Arc;
use std::time::Duration;

use highwater_connector::{Retry, TopicPartition};
use jiff::Timestamp;
use tokio::time::timeout;

use crate::error::{Cause, Result, SinkError, code, retry};
use crate::evolve::TableMapping;
use crate::record::{Shape, source_table};
use crate::sql::Binding;
use crate::target::TableStop;
use crate::write::apply::Applier;
use crate::write::session::WriteSession;
use crate::write::{Entry, is_from_snapshot};

/// The time in which the source must say whether it can read tables again.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(30);

/// A row that the target has rejected for a reason that concerns no other row or table.
pub(crate) struct RejectedRow {
    binding: Arc<Binding>,
    partition: TopicPartition,
    offset: i64,
    is_from_snapshot: bool,
    /// Whether the row waits for a postponed type, so that its error is one that is retried.
    needs_wider_type: bool,
}

impl RejectedRow {
    /// Returns `None` if `error` is not provably a problem of the entry's table alone.
    pub(crate) fn of(entry: &Entry, error: &SinkError) -> Option<Self> {
        let binding = entry.binding.as_ref()?;
        let change = entry.change.as_ref()?;
        let is_alone = change.action.row().is_some()
            && entry.parent_change.is_none()
            && is_separable(&change.shape)
            && !binding.table.is_linked
            && !binding.table.is_inherited;

        (is_alone && concerns_only_the_row(error)).then(|| Self {
            binding: Arc::clone(binding),
            partition: entry.record.from.clone(),
            offset: entry.record.offset,
            is_from_snapshot: is_from_snapshot(entry),
            needs_wider_type: matches!(error.cause, Cause::PostponedType { .. }),
        })
    }

    /// Returns true if the writer's final error is still this row's, and no retry will end it.
    fn has_caused(&self, error: &SinkError) -> bool {
        [code::RECORD, code::TABLE].contains(&error.code)
            && (error.retry == Retry::Never || self.needs_wider_type)
    }
}

/// Returns true if the same row would fail again whatever the table's other rows are. Only then does
/// a probe show whether the cause is gone.
pub(super) fn concerns_only_the_row(error: &SinkError) -> bool {
    let is_own_cause = matches!(
        error.cause,
        Cause::NotNull
            | Cause::Check
            | Cause::Unfit { .. }
            | Cause::PostponedType { .. }
            | Cause::Other
    );
    is_own_cause && error.retry == Retry::Never && [code::RECORD, code::TABLE].contains(&error.code)
}

/// Returns true if no other table depends on the rows of this layout, and a read can replace them.
pub(super) fn is_separable(shape: &Shape) -> bool {
    let Some(identity) = &shape.identity else { return false };
    identity.is_trail
        && identity.root.is_none()
        && identity.partition.is_none()
        && !shape.key.is_empty()
        && !shape.has_cascades()
}

/// Returns true if `binding` writes a copy of its own, and the sink has another table to continue.
fn has_own_copy_among_others(binding: &Binding, id: &str, mappings: &[TableMapping]) -> bool {
    let is_own_copy = |mapping: &TableMapping| {
        mapping.id == id
            && mapping.table == binding.table.name
            && mapping.has_own_table()
            && !mapping.is_adopted
    };
    let is_other_copy = |mapping: &TableMapping| mapping.id != id && !mapping.is_dropped;
    mappings.iter().any(is_own_copy) && mappings.iter().any(is_other_copy)
}

/// Stops the table of the row that has ended the writer with `error`, if that is safe. Returns the
/// error to report, which after a stop makes the task start again.
pub(crate) async fn stop_table(applier: &mut Applier, error: SinkError) -> SinkError {
    let Some(row) = applier.rejected_row.take() else { return error };
    let may_stop = applier.may_stop_tables
        && applier.session.settings.isolates_tables()
        && !applier.rows.has_waiting_rows();
    if !may_stop || !row.has_caused(&error) {
        return error;
    }

    match store_stop(applier, &row).await {
        Ok(true) => {
            let table = &row.binding.table.name;
            let what = format!("the sink continues without table {table}: {}", error.what);
            retry(code::INTERRUPTED, what)
        }
        Err(other) if other.retry == Retry::Backoff => {
            tracing::warn!(error = %other, "a table cannot be stopped alone yet");
            retry(error.code, &error.what).with_remedy(error.remedy.clone())
        }
        Ok(false) | Err(_) => error,
    }
}

/// Rolls back the failed transaction. Returns false if the whole sink must stop.
async fn store_stop(applier: &mut Applier, row: &RejectedRow) -> Result<bool> {
    let Applier { session, tables, .. } = applier;
    let RejectedRow { binding, partition, offset, .. } = row;
    let Some(identity) = &binding.shape.identity else { return Ok(false) };
    session.target.execute("ROLLBACK").await?;

    // The writer's own mappings can include changes that have just been rolled back.
    let mappings = session.target.mappings(None).await?;
    let name = binding.shape.copy_name();
    let state = session.target.copy_state(&name.table).await?;
    let may_stop = match &state.stop {
        // The filter has let this record through before, and would do so again.
        Some(earlier) => earlier.offset != Some(*offset),
        // A command may be waiting for this read, and must show its error.
        None => !row.is_from_snapshot && !state.has_snapshot(),
    };
    // A rebuild applies new masks and filters, and would count as finished without its rows.
    let is_rebuilt = name
        .source
        .as_deref()
        .is_some_and(|table| session.rebuilds.is_requested(&source_table(table).to_string()));
    if !(may_stop
        && !is_rebuilt
        && has_own_copy_among_others(binding, &identity.table_id, &mappings)
        && session.target.other_writers(&binding.shape).await?.is_empty()
        && can_read_again(session, &partition.topic).await?)
    {
        return Ok(false);
    }

    let now_s = Timestamp::now().as_second();
    let stop = TableStop::new(&identity.table_id, *offset, state.stop.as_ref(), now_s);
    let fence = session.target.fence(partition);
    session.target.execute("BEGIN").await?;
    session.target.hold(&fence).await?;
    if let Some(keys) = session.snapshot_keys(binding) {
        tables.snapshots.void(session, &keys).await?;
    }
    session.target.note_stop(name, stop).await?;
    session.target.execute("COMMIT").await?;
    Ok(true)
}

async fn can_read_again(session: &mut WriteSession, trail: &str) -> Result<bool> {
    let Ok(barrier) = timeout(SOURCE_TIMEOUT, session.context.source_barrier(trail)).await else {
        return Err(retry(code::INTERRUPTED, "the source connector has not answered"));
    };
    Ok(barrier?.is_some_and(|barrier| barrier.replaces_rows))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::bad_record;
    use crate::record::{Action, SourceIdentity};
    use crate::write::test_support::{
        binding, identity, keyless_binding, mapping, settings, shape, streamed, upsert,
    };

    #[test]
    fn only_a_row_that_fails_by_itself_stops_its_table() {
        let orders = binding("orders");
        let row = upsert(&orders, ["1", "1"]);
        let check = bad_record("rejected").caused_by(Cause::Check);
        assert!(RejectedRow::of(&row, &check).is_some());

        for cause in [Cause::Unique, Cause::OtherRow, Cause::ForeignKey, Cause::Restrict] {
            assert!(RejectedRow::of(&row, &check.clone().caused_by(cause)).is_none());
        }
        assert!(RejectedRow::of(&row, &retry(code::CONNECTION, "closed")).is_none());
        assert!(RejectedRow::of(&streamed(&orders, Action::Truncate), &check).is_none());
        assert!(RejectedRow::of(&upsert(&keyless_binding("log"), ["1", "1"]), &check).is_none());
    }

    #[test]
    fn partitions_and_per_table_topics_cannot_be_left_out() {
        let root = Some(shape("all", identity("2")));
        assert!(is_separable(&shape("orders", identity("1"))));
        assert!(!is_separable(&shape("orders", SourceIdentity { root, ..identity("1") })));
        assert!(!is_separable(&shape(
            "orders",
            SourceIdentity { is_trail: false, ..identity("1") }
        )));
    }

    #[test]
    fn a_shared_adopted_or_only_table_stops_the_sink() {
        let orders = binding("orders");
        let own = mapping("1", "orders");
        let other = mapping("2", "users");
        let may_stop = |all: &[TableMapping]| has_own_copy_among_others(&orders, "1", all);

        assert!(may_stop(&[own.clone(), other.clone()]));
        assert!(!may_stop(&[own.clone(), TableMapping { is_dropped: true, ..other.clone() }]));
        assert!(!may_stop(&[TableMapping { is_shared: true, ..own.clone() }, other.clone()]));
        assert!(!may_stop(&[TableMapping { is_adopted: true, ..own }, other.clone()]));
        assert!(!may_stop(&[mapping("1", "renamed"), other]));
    }

    #[test]
    fn only_an_exact_copy_isolates_tables() {
        let enabled = (crate::settings::ISOLATION, "true");
        assert!(settings(&[enabled]).isolates_tables());
        assert!(!settings(&[]).isolates_tables());

        for other in [
            ("write.mode", "history"),
            ("write.mode", "soft_delete"),
            ("insert.mode", "update"),
            ("delete.enabled", "false"),
            ("truncate.enabled", "false"),
            ("snapshot.delete.enabled", "false"),
            ("schema.evolution", "widen"),
            ("schema.adopt.enabled", "true"),
        ] {
            assert!(!settings(&[enabled, other]).isolates_tables(), "{other:?}");
        }
    }
}
