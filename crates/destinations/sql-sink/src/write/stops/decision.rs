//! Decides whether a rejected record stops only its table, and stores that stop.
//!
//! The writer leaves out the rows of a *stopped* table, and tries the rejected record again in *probes*.
//! Once the target accepts it, a *read*, which is a new snapshot of the table, replaces the copy's rows.
//! A table may therefore stop alone only if no other table depends on it, and the source can read it
//! again.
//!
//! A `Shape` is a record's layout. Its `identity` describes the source table, and any migration of it.

use std::sync::Arc;
use std::time::Duration;

use highwater_connector::{Retry, TopicPartition};
use jiff::Timestamp;
use tokio::time::timeout;

use crate::error::{Cause, Result, SinkError, code, retry};
use crate::shared::evolve::TableMapping;
use crate::shared::record::{Action, Change, Shape, TableName, source_table};
use crate::shared::sql::{SinkDialect as _, SnapshotKeys, Table};
use crate::shared::target::TableStop;
use crate::write::apply::Applier;
use crate::write::session::WriteSession;
use crate::write::{Entry, is_from_snapshot};

/// The time in which the source must say whether it can read tables again.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(30);

/// A record that the target has rejected for a reason that concerns no other row or table.
pub(crate) struct RejectedRecord {
    shape: Arc<Shape>,
    /// The name of the copy.
    table: TableName,
    partition: TopicPartition,
    offset: i64,
    is_from_snapshot: bool,
    /// The error's cause.
    cause: Cause,
}

impl RejectedRecord {
    /// Returns `None` if `error` is not provably a problem of the entry's table alone.
    pub(crate) fn of(entry: &Entry, error: &SinkError) -> Option<Self> {
        let Change { shape, action, .. } = entry.change.as_ref()?;
        // With a `parent_change`, the record also causes foreign key actions in other tables.
        if entry.parent_change.is_some() || !is_own_problem(error) {
            return None;
        }

        // A row has a binding, which is its target table. A rejected schema change has none, so
        // `store_stop` checks its table.
        let (shape, table) = if error.cause == Cause::SchemaChange {
            let cannot_be_deferred = matches!(action, Action::Gap | Action::SnapshotEnd);
            if cannot_be_deferred || !changes_only_columns(shape) {
                return None;
            }
            (shape, &shape.table)
        } else {
            let binding = entry.binding.as_ref()?;
            if action.row().is_none() || !is_separable(shape) || !is_alone(&binding.table) {
                return None;
            }
            (&binding.shape, &binding.table.name)
        };

        Some(Self {
            shape: Arc::clone(shape),
            table: table.clone(),
            partition: entry.record.from.clone(),
            offset: entry.record.offset,
            is_from_snapshot: *action != Action::Alter && is_from_snapshot(entry),
            cause: error.cause.clone(),
        })
    }

    /// Returns true if the writer's final error is still this record's, and no retry will end it.
    fn has_caused(&self, error: &SinkError) -> bool {
        // The error about a postponed type is one that is retried.
        let needs_wider_type = matches!(self.cause, Cause::PostponedType { .. });
        [code::RECORD, code::TABLE].contains(&error.code)
            && (error.retry == Retry::Never || needs_wider_type)
    }
}

/// Returns true if the same record would fail again whatever the table's other rows are. Only then does
/// a probe show whether the cause is gone.
pub(super) fn is_own_problem(error: &SinkError) -> bool {
    let is_own_cause = matches!(
        error.cause,
        Cause::NotNull
            | Cause::Check
            | Cause::Unfit { .. }
            | Cause::PostponedType { .. }
            | Cause::SchemaChange
            | Cause::Denied
            | Cause::Syntax
            | Cause::MissingTable
            | Cause::Other
    );
    is_own_cause && error.retry == Retry::Never && [code::RECORD, code::TABLE].contains(&error.code)
}

/// Returns true if no other table depends on the rows of this layout, and a read can replace them.
pub(super) fn is_separable(shape: &Shape) -> bool {
    let Some(identity) = &shape.identity else { return false };
    // Only a trail, the single ordered topic of a source, has the marks of a read. A partition
    // shares its rows with its root.
    identity.is_trail
        && identity.root.is_none()
        && identity.partition.is_none()
        && !shape.key.is_empty()
        && !shape.has_cascades()
}

/// Returns true if following this layout alters only the columns of a separable table, and can wait.
/// The erasure of values that a rule has come to hide cannot, because no later record repeats it.
pub(super) fn changes_only_columns(shape: &Shape) -> bool {
    let Some(identity) = &shape.identity else { return false };
    is_separable(shape)
        && !identity.is_dropped
        && identity.replaces.is_none()
        && identity.former_parents.is_none()
        && identity.columns_to_erase.is_empty()
        && identity.before.as_ref().is_none_or(|before| before.source == shape.source)
}

/// Returns true if no other table of the target depends on the rows of `table`.
const fn is_alone(table: &Table) -> bool {
    !table.is_linked && !table.is_inherited
}

/// Returns true if `table` is the copy of only the source table `id`, and the sink has another to
/// continue. An adopted table, which had rows before the sink started, does not count as a copy.
fn has_own_copy_among_others(table: &TableName, id: &str, mappings: &[TableMapping]) -> bool {
    let has_own_copy = mappings
        .iter()
        .any(|it| it.id == id && it.table == *table && it.has_own_table() && !it.is_adopted);
    has_own_copy && mappings.iter().any(|it| it.id != id && !it.is_dropped)
}

/// Stops the table of the record that has ended the writer with `error`, if that is safe. Returns the
/// error to report, which after a stop makes the task start again.
pub(crate) async fn stop_table(applier: &mut Applier, error: SinkError) -> SinkError {
    let Some(record) = applier.rejected.take() else { return error };
    let writer_allows_stop = applier.may_stop_tables
        && applier.session.settings.isolates_tables()
        && !applier.rows.has_waiting_rows();
    if !writer_allows_stop || !record.has_caused(&error) {
        return error;
    }

    match store_stop(&mut applier.session, &record).await {
        Ok(Stopped::Table) => {
            let table = &record.table;
            let what = format!("the sink continues without table {table}: {}", error.what);
            retry(code::INTERRUPTED, what)
        }
        Err(other) if other.retry == Retry::Backoff => {
            tracing::warn!(error = %other, "a table cannot be stopped alone yet");
            retry(error.code, &error.what).with_remedy(error.remedy.clone())
        }
        Ok(Stopped::Sink) | Err(_) => error,
    }
}

/// The part of the pipeline that a rejected record stops.
enum Stopped {
    /// Only the record's table. Its stop is stored.
    Table,
    /// The whole sink. Nothing is stored.
    Sink,
}

/// Rolls back the failed transaction, and stores the stop if the table may stop alone.
async fn store_stop(session: &mut WriteSession, record: &RejectedRecord) -> Result<Stopped> {
    let RejectedRecord { shape, table, partition, offset, .. } = record;
    let Some(identity) = &shape.identity else { return Ok(Stopped::Sink) };
    session.target.execute("ROLLBACK").await?;

    // The writer's own mappings can include changes that have just been rolled back.
    let mappings = session.target.mappings(None).await?;
    if record.cause == Cause::SchemaChange && !has_written_copy(session, shape, &mappings).await? {
        return Ok(Stopped::Sink);
    }

    let name = shape.copy_name();
    let state = session.target.copy_state(&name.table).await?;
    let state_allows_stop = match &state.stop {
        // If the same record fails twice, stopping the table has not left it out, and the task would loop.
        Some(earlier) => earlier.offset != Some(*offset),
        // An error during a snapshot stops the sink, because a command may be waiting for that snapshot.
        None => !record.is_from_snapshot && !state.has_snapshot(),
    };
    // A rebuild applies new masks and filters, and would count as finished without its rows.
    let is_rebuilt = name
        .source
        .as_deref()
        .is_some_and(|table| session.rebuilds.is_requested(&source_table(table).to_string()));
    if !(state_allows_stop
        && !is_rebuilt
        && has_own_copy_among_others(table, &identity.table_id, &mappings)
        && session.target.other_writers(shape).await?.is_empty()
        && can_read_again(session, &partition.topic).await?)
    {
        return Ok(Stopped::Sink);
    }

    let now_s = Timestamp::now().as_second();
    let stop = TableStop::new(&identity.table_id, *offset, state.stop.as_ref(), now_s);
    let fence = session.target.fence(partition);
    session.target.execute("BEGIN").await?;
    // This fails if another task has taken over the partition.
    session.target.hold(&fence).await?;
    // A running snapshot will now miss rows, so its end must not delete any.
    let quoted = session.engine().qualified(table);
    let void_snapshot = SnapshotKeys::discard_named(&session.settings.connector, &quoted);
    session.target.execute(void_snapshot).await?;
    session.target.note_stop(name, stop).await?;
    session.target.execute("COMMIT").await?;
    Ok(Stopped::Table)
}

/// Returns true if the sink has written the table of `shape` under its present name, and no other table
/// depends on that copy. A row's binding shows this, but a schema change has none.
async fn has_written_copy(
    session: &mut WriteSession,
    shape: &Shape,
    mappings: &[TableMapping],
) -> Result<bool> {
    // A prepared table is still empty, and has not followed the source's earlier migrations.
    let is_written = mappings.iter().any(|mapping| {
        mapping.table == shape.table
            && mapping.origin == shape.source
            && !mapping.is_prepared
            && !mapping.columns.is_empty()
    });
    let table = session.target.describe(&shape.table).await?;
    Ok(table.as_ref().is_some_and(is_alone) && is_written)
}

/// Returns true if the source of the topic `trail` supports reads that replace a table's rows.
pub(crate) async fn can_read_again(session: &mut WriteSession, trail: &str) -> Result<bool> {
    let Ok(barrier) = timeout(SOURCE_TIMEOUT, session.context.source_barrier(trail)).await else {
        return Err(retry(code::INTERRUPTED, "the source connector has not answered"));
    };
    Ok(barrier?.is_some_and(|barrier| barrier.replaces_rows))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::bad_record;
    use crate::shared::record::SourceIdentity;
    use crate::write::test_support::{
        binding, identity, keyless_binding, mapping, settings, shape, streamed, upsert,
    };

    #[test]
    fn only_a_row_that_fails_by_itself_stops_its_table() {
        let orders = binding("orders");
        let row = upsert(&orders, ["1", "1"]);
        let check = bad_record("rejected").caused_by(Cause::Check);
        assert!(RejectedRecord::of(&row, &check).is_some());

        for cause in [Cause::Unique, Cause::OtherRow, Cause::ForeignKey, Cause::Restrict] {
            assert!(RejectedRecord::of(&row, &check.clone().caused_by(cause)).is_none());
        }
        assert!(RejectedRecord::of(&row, &retry(code::CONNECTION, "closed")).is_none());
        assert!(RejectedRecord::of(&streamed(&orders, Action::Truncate), &check).is_none());
        assert!(RejectedRecord::of(&upsert(&keyless_binding("log"), ["1", "1"]), &check).is_none());
    }

    #[test]
    fn only_a_change_of_columns_that_hides_no_value_stops_its_table() {
        let rejected = bad_record("a view needs it").caused_by(Cause::SchemaChange);
        let stops = |identity| {
            let mut entry = streamed(&binding("orders"), Action::Alter);
            entry.binding = None;
            entry.change.as_mut().unwrap().shape = shape("orders", identity);
            RejectedRecord::of(&entry, &rejected).is_some()
        };
        let formerly = |name| Some(shape(name, identity("1")));

        assert!(stops(SourceIdentity { before: formerly("orders"), ..identity("1") }));
        for other in [
            SourceIdentity { before: formerly("sales"), ..identity("1") },
            SourceIdentity { columns_to_erase: vec!["2".to_owned()], ..identity("1") },
            SourceIdentity { replaces: Some("2".to_owned()), ..identity("1") },
            SourceIdentity { is_dropped: true, ..identity("1") },
        ] {
            assert!(!stops(other.clone()), "{other:?}");
        }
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
        let may_stop =
            |all: &[TableMapping]| has_own_copy_among_others(&orders.table.name, "1", all);

        assert!(may_stop(&[own.clone(), other.clone()]));
        assert!(!may_stop(&[own.clone(), TableMapping { is_dropped: true, ..other.clone() }]));
        assert!(!may_stop(&[TableMapping { is_shared: true, ..own.clone() }, other.clone()]));
        assert!(!may_stop(&[TableMapping { is_adopted: true, ..own }, other.clone()]));
        assert!(!may_stop(&[mapping("1", "renamed"), other]));
    }

    #[test]
    fn only_an_exact_copy_isolates_tables() {
        let enabled = (crate::shared::settings::ISOLATION, "true");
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
