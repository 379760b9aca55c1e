//! Snapshots on request. The worker writes each request to the signals topic, from which the task
//! takes it, so nothing is written to the database.

use std::sync::Arc;

use highwater_cdc::snapshot::{Request, Signal};
use highwater_cdc::task::request::{Arguments, cancellation, invalid, table_named};
use highwater_connector::{
    CONNECTOR_NAME, ConnectorError, OperatorAction, Outcome, OwnRecord, SideTopics,
};
use serde_json::{Value, json};

use crate::catalog::Catalog;
use crate::catalog::rows::Target;
use crate::inventory::{Inventory, Table};
use crate::name::TableName;
use crate::offset::StoredOffset;
use crate::settings::{Settings, SnapshotMode, signals_topic, state_topic};
use crate::snapshot::condition::check_quoting;
use crate::tracking::state::{Ending, Job, Scope, Snapshots};
use crate::tracking::{StoredRecords, Tracker};

/// Plans the operator actions `snapshot` and `snapshot-cancel`. Returns `None` for any other.
///
/// # Errors
/// When the request is invalid, or the database cannot be queried.
pub(crate) async fn order(
    settings: &Settings,
    order: &OperatorAction,
) -> Result<Option<Outcome>, ConnectorError> {
    match order.name.as_str() {
        "snapshot" => {
            let arguments = Arguments::read(order, check_quoting)?;
            check_started(settings, order)?;
            Ok(Some(arguments.outcome(&settings.prefix, &resolve(settings, &arguments).await?)))
        }
        "snapshot-cancel" => {
            check_started(settings, order).map(|()| Some(cancellation(&settings.prefix)))
        }
        _ => Ok(None),
    }
}

/// Rejects a request that the task would not read. A first start skips older signals.
fn check_started(settings: &Settings, order: &OperatorAction) -> Result<(), ConnectorError> {
    if settings.snapshot == SnapshotMode::InitialOnly {
        let remedy = format!(
            "highwater connector stop {CONNECTOR_NAME}; highwater offsets delete {CONNECTOR_NAME}; highwater \
             connector resume {CONNECTOR_NAME}"
        );
        return Err(invalid(
            "with snapshot.mode=initial_only the tables are read only once",
            remedy,
        ));
    }
    let stored = order.offset.as_ref().and_then(|offset| StoredOffset::read(offset).ok());
    match stored.and_then(|stored| stored.tables) {
        Some(_) => Ok(()),
        None => Err(invalid(
            "the connector has not stored the state of its tables yet",
            format!(
                "retry when highwater connector show {CONNECTOR_NAME} reports that the connector is running"
            ),
        )),
    }
}

/// Returns the names under which the requested tables are delivered, after a trial read of each.
async fn resolve(
    settings: &Settings,
    arguments: &Arguments,
) -> Result<Vec<String>, ConnectorError> {
    let condition = arguments.condition.as_deref();
    let catalog = Catalog::connect(&settings.login).await?;
    let (inventory, _) = catalog.inventory(settings, None).await?;
    let mut tables: Vec<&Table> = Vec::new();
    for name in &arguments.tables {
        tables.extend(outputs_of(&inventory, name)?);
    }
    tables.sort_by_key(|table| &table.name);
    tables.dedup_by_key(|table| table.oid);
    for table in &tables {
        if !table.readable || table.hides_rows {
            let (name, user) = (table.name.sql(), crate::name::quoted(&settings.login.user));
            let remedy = format!(
                "GRANT SELECT ON {name} TO {user}; with row-level security also ALTER ROLE {user} BYPASSRLS"
            );
            return Err(invalid(
                format!("user {user} does not have permission to read all rows of {}", table.name),
                remedy,
            ));
        }
        let Some(condition) = condition else { continue };
        if table.key.is_empty() {
            let what = format!("{} has no key, so consumers would get the rows twice", table.name);
            return Err(invalid(what, "request the whole table, without a condition"));
        }
        let (oid, name, is_partitioned) = (table.oid, table.name.clone(), table.partitioned);
        let target = Target {
            oid,
            name,
            ancestors: inventory.ancestors(table),
            is_partitioned,
            column_list: None,
            has_generated: false,
        };
        catalog.try_condition(&target, condition).await.map_err(|error| match error.retry {
            highwater_connector::Retry::Never => invalid(
                format!("the condition was rejected: {}", error.what),
                "correct the condition",
            ),
            highwater_connector::Retry::Backoff => error,
        })?;
    }
    Ok(tables.iter().map(|table| table.name.to_string()).collect())
}

/// Finds a captured table by its name, in any case and with or without its schema. A partitioned
/// table resolves to its partitions, unless they are published under its name.
fn outputs_of<'a>(inventory: &'a Inventory, name: &str) -> Result<Vec<&'a Table>, ConnectorError> {
    // A name may have quotes that it does not need.
    let exact = name
        .parse::<TableName>()
        .ok()
        .filter(|it| inventory.captured().any(|table| table.name == *it));
    let asked = exact.map_or_else(|| name.to_owned(), |it| it.to_string());
    let table = table_named(&asked, inventory.captured(), |it| {
        [it.name.to_string(), it.name.plain(), it.name.table.clone()]
    })?;
    let outputs: Vec<&Table> = inventory
        .outputs()
        .filter(|it| inventory.lineage(it).any(|it| it.oid == table.oid))
        .collect();
    match inventory.output_of(table) {
        _ if !outputs.is_empty() => Ok(outputs),
        Some(root) => Err(invalid(
            format!("{} is published under the name {}", table.name, root.name),
            format!("request {} with a condition that selects the partition's rows", root.name),
        )),
        None => Err(invalid(
            format!("{} is not published", table.name),
            "run highwater doctor to see why",
        )),
    }
}

/// Applies one signal to the jobs.
pub(crate) fn take(tracker: &mut Tracker, record: &OwnRecord) {
    tracker.header_mut().next_signal = record.offset + 1;
    let Signal { id, request, .. } = Signal::read(record.value.as_deref().unwrap_or_default());
    match request {
        Ok(Request::Snapshot { tables, predicate })
            if predicate.as_deref().is_none_or(|it| check_quoting(it).is_ok()) =>
        {
            for name in tables.iter().filter_map(|name| name.parse::<TableName>().ok()) {
                tracing::info!(request = id, "a snapshot of {name} was requested");
                let scope = predicate.clone().map_or(Scope::Whole, Scope::Where);
                tracker
                    .queue_job(&name, Job { scope, request: Some(id.clone()), ..Job::default() });
            }
        }
        Ok(Request::Stop) => {
            for name in tracker.cancel_jobs() {
                tracing::warn!(
                    request = id,
                    "the snapshot of {name} was cancelled and is incomplete"
                );
            }
        }
        _ => tracing::warn!(
            offset = record.offset,
            "ignoring a signal that is not a snapshot request"
        ),
    }
}

/// Builds the report `snapshot` from the stored state.
///
/// # Errors
/// When the log cannot be read, or the state is incomplete.
pub(crate) async fn report(
    settings: &Arc<Settings>,
    offset: StoredOffset,
    topics: &dyn SideTopics,
) -> Result<Value, ConnectorError> {
    let mut records = StoredRecords::default();
    topics.read(&state_topic(&settings.prefix), &mut |record| records.add(&record)).await?;
    // A running task deletes superseded records, so this offset may no longer find its own.
    let tracker = Tracker::load_newest(settings, records, offset)?;
    let (mut pending, next) = (Vec::new(), tracker.header().next_signal);
    let mut note = |record: OwnRecord| {
        let value = record.value.filter(|_| record.offset >= next && tracker.has_baseline());
        pending.extend(value.map(|value| Signal::read(&value).id));
    };
    topics.read(&signals_topic(&settings.prefix), &mut note).await?;
    let mut is_next = true;
    let tables =
        tracker.all_snapshots().filter_map(|(name, it)| table_report(name, it, &mut is_next));
    Ok(json!({ "pending_requests": pending, "tables": tables.collect::<Vec<_>>() }))
}

/// Builds the report of one table. `is_next` is true until the first table that waits for its first
/// snapshot.
fn table_report(name: &TableName, snapshots: &Snapshots, is_next: &mut bool) -> Option<Value> {
    let (state, rows, reason, request) = match (snapshots.jobs.front(), &snapshots.last) {
        _ if snapshots.first.as_ref().is_some_and(|first| !first.is_done()) => (
            if std::mem::take(is_next) { "reading" } else { "waiting" },
            None,
            Some("the first snapshot".to_owned()),
            None,
        ),
        (Some(job), _) => {
            let state = if job.begun.is_some() { "reading" } else { "waiting" };
            (state, Some(job.rows), job.reason.clone(), job.request.clone())
        }
        (None, last) => {
            let last = last.clone()?;
            let state = match last.ending {
                // A partial snapshot that completed is reported as such, with the table's staleness.
                Ending::Completed if last.stale.is_some() && last.request.is_none() => "stale",
                Ending::Completed => "completed",
                Ending::Cancelled => "cancelled",
                Ending::Failed => "failed",
            };
            let reason = if last.ending == Ending::Failed {
                last.reason
            } else {
                last.stale.or(last.reason)
            };
            (state, Some(last.rows).filter(|_| state != "stale"), reason, last.request)
        }
    };
    let mut report = json!({ "table": name, "state": state, "rows": rows.map(|it| it.to_string()), "reason": reason, "request": request });
    report.as_object_mut()?.retain(|_, value| !value.is_null());
    Some(report)
}
