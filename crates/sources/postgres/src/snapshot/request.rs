//! Handles an operator's requests to start or cancel a snapshot.
//!
//! The worker writes each request to the connector's signals topic, and the task reads it from
//! there. Nothing is written to the source database.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_cdc::baseline::{self, ReadState};
use highwater_cdc::source::{
    Plan, TableReport, baseline_report, check_partial_read, pending_requests, plan_action,
    snapshot_report,
};
use highwater_cdc::task::request::{Arguments, invalid, table_named};
use highwater_connector::{ConnectorError, OperatorAction, Outcome, SideTopics};
use serde_json::Value;

use super::first;
use crate::catalog::Catalog;
use crate::catalog::rows::Target;
use crate::inventory::{Inventory, Table};
use crate::name::TableName;
use crate::offset::StoredOffset;
use crate::preflight::role::reading_remedy;
use crate::settings::{Settings, state_topic};
use crate::tracking::{StoredRecords, Tracker};

/// Plans the operator actions `snapshot` and `snapshot-cancel`. Returns `None` for any other.
///
/// # Errors
/// When the request is invalid, or the database cannot be queried.
pub(crate) async fn order(
    settings: &Settings,
    order: &OperatorAction,
) -> Result<Option<Outcome>, ConnectorError> {
    // Requests are rejected until the offset points to stored table state, because a first start
    // skips them. An unreadable offset counts as none.
    let stored = order.offset.as_ref().and_then(|offset| StoredOffset::read(offset).ok());
    match plan_action(settings, order, stored.is_some_and(|stored| stored.tables.is_some()))? {
        Plan::Done(outcome) => Ok(outcome),
        Plan::Snapshot(arguments) => {
            Ok(Some(arguments.outcome(&settings.prefix, &resolve(settings, &arguments).await?)))
        }
    }
}

/// Resolves the table names in a snapshot request to the qualified names that records carry.
///
/// Checks that the user may read each table, and that the server accepts the request's SQL
/// condition.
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
            let user = crate::name::quoted(&settings.login.user);
            let remedy = reading_remedy(&settings.login.user, &[*table]);
            return Err(invalid(
                format!("user {user} does not have permission to read all rows of {}", table.name),
                remedy,
            ));
        }

        let Some(condition) = condition else { continue };
        check_partial_read(arguments, &table.name, !table.key.is_empty())?;
        let oid = table.oid;
        let name = table.name.clone();
        let is_partitioned = table.partitioned;
        let target = Target {
            oid,
            name,
            ancestors: inventory.ancestors(table),
            is_partitioned,
            // The trial query selects no columns, so these two fields do not matter.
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

/// Finds the captured tables that `name` refers to. The name is case-insensitive, and its schema is
/// optional.
///
/// A partitioned table resolves to its partitions. If the partitions are published under the
/// partitioned table's name, it resolves to that table instead.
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

/// Builds the JSON report that shows each table's snapshot progress and the pending snapshot
/// requests, or the `baseline` report. It reads the state and signals topics.
///
/// A baseline is a complete snapshot that was read for new consumers of the trail.
///
/// # Errors
/// When the log cannot be read, or the state is incomplete.
pub(crate) async fn report(
    settings: &Arc<Settings>,
    name: &str,
    offset: StoredOffset,
    topics: &dyn SideTopics,
) -> Result<Value, ConnectorError> {
    let mut records = StoredRecords::default();
    topics.read(&state_topic(&settings.prefix), &mut |record| records.add(&record)).await?;
    // A running task deletes superseded records, so this offset may no longer find its own.
    let tracker = Tracker::load_newest(settings, records, offset)?;
    // A first start skips the existing requests.
    let next = if tracker.has_baseline() { tracker.header().next_signal } else { i64::MAX };
    let pending = pending_requests(settings, next, topics).await?;
    if name == baseline::REPORT {
        let outputs = tracker.tables().filter(|(_, state)| state.is_output());
        let captured =
            tracker.has_baseline().then(|| outputs.map(|(_, state)| &state.name).collect());
        let mut report = baseline_report(settings, &pending, captured, &tracker.jobs);
        if let Some(tables) = &mut report.tables {
            let first = first::pending(&tracker).into_iter();
            tables.extend(first.map(|name| (name.to_string(), ReadState::Snapshot)));
        }
        return Ok(serde_json::json!(report));
    }

    let jobs = tracker.jobs.tables().iter();
    let mut tables: BTreeMap<_, _> =
        jobs.map(|(name, jobs)| (name.clone(), jobs.report(name))).collect();
    for (index, name) in first::pending(&tracker).into_iter().enumerate() {
        let report = TableReport {
            table: name.to_string(),
            state: if index == 0 { "reading" } else { "waiting" },
            reason: Some("the first snapshot".to_owned()),
            ..TableReport::default()
        };
        tables.insert(name, Some(report));
    }
    Ok(snapshot_report(&pending, tables.into_values().flatten()))
}
