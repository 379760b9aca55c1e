//! Checks an operator's request for a snapshot, and reports the progress.

use highwater_cdc::settings::{signals_topic, state_topic};
use highwater_cdc::snapshot::Signal;
use highwater_cdc::task::journal::Mark;
use highwater_cdc::task::request::{Arguments, cancellation, invalid, table_named};
use highwater_connector::{
    CONNECTOR_NAME, OperatorAction, Outcome, OwnRecord, SideTopics, SourceOffset, start_over_remedy,
};
use serde_json::{Value, json};

use super::{Session, row_security, stored_offset};
use crate::delivery::state::{State, StoredRecords, TableState};
use crate::error::Result;
use crate::position::Reading;
use crate::server::sql;
use crate::settings::{Settings, SnapshotMode, check_condition};

/// Plans the operator actions `snapshot` and `snapshot-cancel`. Returns `None` for any other
/// action.
pub(crate) async fn order(settings: &Settings, order: &OperatorAction) -> Result<Option<Outcome>> {
    if !["snapshot", "snapshot-cancel"].contains(&order.name.as_str()) {
        return Ok(None);
    }
    if settings.snapshot == SnapshotMode::InitialOnly {
        let what = "with snapshot.mode=initial_only the tables are read only once";
        return Err(invalid(what, start_over_remedy("start over with a new snapshot")));
    }
    // A first start passes over older signals.
    if stored_offset(settings, order.offset.as_ref())?.is_none_or(|it| it.state.is_none()) {
        let remedy = format!(
            "retry when highwater connector show {CONNECTOR_NAME} reports that the connector is running"
        );
        return Err(invalid("the connector has not stored the state of its tables yet", remedy));
    }
    if order.name != "snapshot" {
        return Ok(Some(cancellation(&settings.scope)));
    }
    let arguments = Arguments::read(order, check_condition)?;
    let tables = resolve(settings, &arguments).await?;
    Ok(Some(arguments.outcome(&settings.scope, &tables)))
}

/// Returns the qualified names of the requested tables, after a trial read of each.
async fn resolve(settings: &Settings, arguments: &Arguments) -> Result<Vec<String>> {
    let Session { mut connection, database, catalog, .. } = Session::open(settings).await?;
    let (mut found, condition) = (Vec::new(), arguments.condition.as_deref());
    for asked in &arguments.tables {
        let captured = catalog.tables().filter_map(|(_, instances)| {
            let instance = *instances.last()?;
            Some((instance.table.as_ref()?, instance))
        });
        let (name, instance) =
            table_named(asked, captured, |(it, _)| [it.qualified(), it.plain(), it.table.clone()])?;
        let layout = catalog.layout(instance, &database)?;
        if condition.is_some() && layout.key.is_empty() {
            let what =
                format!("{} has no key, so consumers would get the rows twice", name.plain());
            return Err(invalid(what, "request the whole table, without a condition"));
        }
        if let Some(error) =
            row_security::filtered(settings, &mut connection, (name, instance)).await?
        {
            return Err(invalid(error.what, error.remedy));
        }
        let trial = sql::chunk((name, "NULL"), (&[], &[]), condition, Some(0));
        match connection.all(trial).await {
            Err(failure) if failure.number.is_some() && !failure.is_blocked() => {
                let what = format!("{} cannot be read: {}", name.plain(), failure.message);
                return Err(invalid(what, "correct the condition, or grant SELECT on the table"));
            }
            other => drop(other?),
        }
        found.push(name.qualified());
    }
    found.sort();
    found.dedup();
    Ok(found)
}

/// Builds the report `snapshot` from the state topic.
pub(crate) async fn report(
    settings: &Settings,
    offset: Option<&SourceOffset>,
    topics: &dyn SideTopics,
) -> Result<Value> {
    let (offset, mut records) =
        (stored_offset(settings, offset)?.unwrap_or_default(), StoredRecords::default());
    topics.read(&state_topic(&settings.scope), &mut |record| records.add(&record)).await?;
    // A running task deletes superseded records, so the offset may no longer find its own.
    let state = State::load(records, offset.state.map(|mark| Mark { sequence: u64::MAX, ..mark }));
    let (topic, mut pending) = (signals_topic(&settings.scope), Vec::new());
    let next = state.header().signals.get(&topic).copied().unwrap_or(i64::MAX);
    let mut note = |record: OwnRecord| {
        let value = record.value.filter(|_| record.offset >= next);
        pending.extend(value.map(|value| Signal::read(&value).id));
    };
    topics.read(&topic, &mut note).await?;
    let tables = state.tables().iter().filter_map(|(name, table)| {
        table_report(name, table, offset.reading.as_deref().filter(|it| it.table == *name))
    });
    Ok(json!({ "pending_requests": pending, "tables": tables.collect::<Vec<_>>() }))
}

fn table_report(name: &str, table: &TableState, reading: Option<&Reading>) -> Option<Value> {
    let (state, rows, job) = match (table.jobs.front(), reading) {
        (Some(job), Some(reading)) => ("reading", reading.rows, job),
        (Some(job), None) => ("waiting", 0, job),
        (None, _) => table.last.as_ref().map(|it| (it.state.as_str(), it.rows, &it.job))?,
    };
    let rows = (state != "stale").then(|| rows.to_string());
    let mut report = json!({
        "table": name, "state": state, "rows": rows, "reason": job.reason, "request": job.request
    });
    report.as_object_mut()?.retain(|_, value| !value.is_null());
    Some(report)
}
