//! Decides whether a rejected record stops only its table, which no other table of the target may
//! depend on.
//!
//! A `Shape` is a record's layout. Its `identity` describes the source table, and any migration of it.

use std::sync::Arc;

use highwater_cdc::decode::ChangeEvent;
use highwater_connector::{ConnectorError, LogRecord, Retry};
use highwater_sink_task::{Rebuilds, Reporter};

use crate::error::{Cause, Result, SinkError, code, retry};
use crate::shared::evolve::TableMapping;
use crate::shared::record::{Change, Shape, TableName};
use crate::shared::sql::Table;
use crate::write::Entry;
use crate::write::apply::Applier;
use crate::write::session::WriteSession;

/// A record that the target has rejected for a reason that concerns no other row or table.
pub(crate) struct RejectedRecord {
    shape: Arc<Shape>,
    /// The name of the copy.
    table: TableName,
    record: LogRecord,
    /// The error's cause.
    cause: Cause,
}

impl RejectedRecord {
    /// Returns `None` if `error` is not provably a problem of the entry's table alone.
    pub(crate) fn of(entry: &Entry, error: &SinkError) -> Option<Self> {
        let Change { shape, action, .. } = entry.change.as_ref()?;
        let is_trail = shape.identity.as_ref().is_some_and(|identity| identity.is_trail);
        // With a `parent_change`, the record also causes foreign key actions in other tables.
        if !is_trail || entry.parent_change.is_some() || !is_own_problem(error) {
            return None;
        }

        // A row has a binding, which is its target table. A rejected schema change has none, so
        // `may_stop_alone` checks its table.
        let (shape, table) = if error.cause == Cause::SchemaChange {
            if !changes_only_columns(shape) {
                return None;
            }
            (shape, &shape.table)
        } else {
            let binding = entry.binding.as_ref()?;
            if action.row().is_none() || !is_alone(&binding.table) {
                return None;
            }
            (&binding.shape, &binding.table.name)
        };

        Some(Self {
            shape: Arc::clone(shape),
            table: table.clone(),
            record: entry.record.clone(),
            cause: error.cause.clone(),
        })
    }

    /// Returns the table's name in the record, by which the engine knows it.
    fn source_name(&self) -> Option<String> {
        let LogRecord { offset, value, headers, .. } = &self.record;
        let event = ChangeEvent::decode(*offset, None, value.as_deref(), headers).ok()?;
        event.qualified_table().map(str::to_owned)
    }

    /// Returns the table's name in the record, if a later read replaces the record's effect.
    pub(crate) fn replaced_table(&self, rebuilds: &Rebuilds) -> Option<String> {
        self.source_name().filter(|table| rebuilds.replaces(table, self.record.offset))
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

/// Returns true if following this layout alters only the columns of one table. The erasure of values that
/// a rule has come to hide must not be skipped, because no later record repeats it.
fn changes_only_columns(shape: &Shape) -> bool {
    let Some(identity) = &shape.identity else { return false };
    identity.root.is_none()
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
/// error that ends the writer, which the engine ignores after a stop.
pub(crate) async fn stop_table(
    applier: &mut Applier,
    reporter: &Reporter,
    error: SinkError,
) -> SinkError {
    let Some(rejected) = applier.rejected.take() else { return error };
    let Some(table) = rejected.source_name() else { return error };
    let writer_allows_stop = applier.may_stop_tables
        && applier.session.settings.isolates_tables()
        && !applier.rows.has_waiting_rows();
    if !writer_allows_stop || !rejected.has_caused(&error) {
        return error;
    }

    match may_stop_alone(&mut applier.session, &rejected).await {
        Ok(true) => {
            let cause = for_status(error.clone(), &applier.session.settings.connector);
            reporter.stop_table(&table, Some(rejected.record.offset), cause);
            error
        }
        Err(other) if other.retry == Retry::Backoff => {
            tracing::warn!(error = %other, "a table cannot be stopped alone yet");
            retry(error.code, &error.what).with_remedy(error.remedy.clone())
        }
        Ok(false) | Err(_) => error,
    }
}

/// Returns the cause of a stop in one line, with a remedy that names the connector.
pub(super) fn for_status(mut error: SinkError, connector: &str) -> ConnectorError {
    error.what = error.what.replace('\n', " ");
    error.remedy = error.remedy.of(connector).map(|text| text.replace('\n', " "));
    error.into()
}

/// Rolls back the failed transaction, and returns true if the target lets the record's table wait.
async fn may_stop_alone(session: &mut WriteSession, rejected: &RejectedRecord) -> Result<bool> {
    let RejectedRecord { shape, table, cause, .. } = rejected;
    let Some(identity) = &shape.identity else { return Ok(false) };
    session.target.execute("ROLLBACK").await?;

    // The writer's own mappings can include changes that have just been rolled back.
    let mappings = session.target.mappings(None).await?;
    if *cause == Cause::SchemaChange && !has_written_copy(session, shape, &mappings).await? {
        return Ok(false);
    }

    Ok(has_own_copy_among_others(table, &identity.table_id, &mappings)
        && session.target.other_writers(shape).await?.is_empty())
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::bad_record;
    use crate::shared::record::{Action, SourceIdentity};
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
        assert!(RejectedRecord::of(&upsert(&keyless_binding("log"), ["1", "1"]), &check).is_some());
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
            SourceIdentity { is_trail: false, ..identity("1") },
        ] {
            assert!(!stops(other.clone()), "{other:?}");
        }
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
    fn only_an_exact_copy_may_replace_a_stopped_tables_changes_by_a_read() {
        assert!(settings(&[]).keeps_current_rows());

        for other in [
            ("write.mode", "history"),
            ("write.mode", "soft_delete"),
            ("insert.mode", "update"),
            ("delete.enabled", "false"),
            ("truncate.enabled", "false"),
            ("snapshot.delete.enabled", "false"),
        ] {
            assert!(!settings(&[other]).keeps_current_rows(), "{other:?}");
        }
    }
}
