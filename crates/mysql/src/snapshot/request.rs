//! Checks an operator's request for a snapshot, and reports the progress.

use highwater_cdc::settings::{signals_topic, state_topic};
use highwater_cdc::snapshot::Signal;
use highwater_cdc::task::journal::Mark;
use highwater_cdc::task::request::{Arguments, cancellation, invalid, table_named};
use highwater_connector::{
    CONNECTOR_NAME, OperatorAction, Outcome, OwnRecord, Retry, SideTopics, SourceOffset,
};
use serde_json::{Value, json};

use crate::catalog::{self, DictionaryLookup, Variables};
use crate::delivery::state::{Snapshots, State, StoredRecords};
use crate::error::{Result, start_over};
use crate::name::{TableName, check_condition};
use crate::position::Offset;
use crate::settings::{Settings, SnapshotMode};

/// Plans the operator actions `snapshot` and `snapshot-cancel`. Returns `None` for any other
/// action.
pub(crate) async fn order(settings: &Settings, order: &OperatorAction) -> Result<Option<Outcome>> {
    if !["snapshot", "snapshot-cancel"].contains(&order.name.as_str()) {
        return Ok(None);
    }
    if settings.snapshot == SnapshotMode::InitialOnly {
        return Err(invalid(
            "with snapshot.mode=initial_only the tables are read only once",
            start_over(),
        ));
    }
    // A first start passes over older signals.
    if mark(order.offset.as_ref()).is_none() {
        let remedy = format!(
            "retry when highwater connector show {CONNECTOR_NAME} reports that the connector is running"
        );
        return Err(invalid("the connector has not stored the state of its tables yet", remedy));
    }
    if order.name != "snapshot" {
        return Ok(Some(cancellation(&settings.prefix)));
    }
    let arguments = Arguments::read(order, check_condition)?;
    let tables = resolve(settings, &arguments).await?;
    Ok(Some(arguments.outcome(&settings.prefix, &tables)))
}

fn mark(offset: Option<&SourceOffset>) -> Option<Mark> {
    Offset::read(offset?).ok()?.state
}

/// Returns the full names of the requested tables, after a trial read of each.
async fn resolve(settings: &Settings, arguments: &Arguments) -> Result<Vec<String>> {
    let mut session = settings.login.connect().await?;
    let folds_case = Variables::read(&mut session).await?.folds_case();
    let tables = catalog::tables(&mut session, folds_case).await?;
    let captured =
        tables.into_iter().filter(|(name, is_table)| *is_table && settings.filter.matches(name));
    let captured: Vec<TableName> = captured.map(|(name, _)| name).collect();
    let mut found = Vec::new();
    for asked in &arguments.tables {
        let named = |asked: &str| {
            table_named(asked, captured.iter(), |it| [it.to_string(), it.plain(), it.table.clone()])
        };
        let name = named(asked).or_else(|_| named(&asked.replace('`', "")))?;
        let DictionaryLookup::Table(definition) = catalog::definition(&mut session, name).await?
        else {
            let remedy = format!("GRANT SELECT ON {} TO the connector's user", name.sql());
            return Err(invalid(
                format!("user {} cannot read {name}", settings.login.user),
                remedy,
            ));
        };
        if let Some(condition) = &arguments.condition {
            if definition.key.is_empty() {
                let what = format!("{name} has no key, so consumers would get the rows twice");
                return Err(invalid(what, "request the whole table, without a condition"));
            }
            let trial = session
                .query(&format!("SELECT 1 FROM {} WHERE ({condition}) LIMIT 0", name.sql()))
                .await;
            trial.map_err(highwater_connector::ConnectorError::from).map_err(
                |error| match error.retry {
                    Retry::Never => invalid(
                        format!("the condition was rejected: {}", error.what),
                        "correct the condition",
                    ),
                    Retry::Backoff => error,
                },
            )?;
        }
        found.push(name.to_string());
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
    let mut records = StoredRecords::default();
    topics.read(&state_topic(&settings.prefix), &mut |record| records.add(&record)).await?;
    // A running task deletes superseded records, so the offset may no longer find its own.
    let state = State::load(records, mark(offset).map(|mark| Mark { sequence: u64::MAX, ..mark }));
    let (topic, mut pending) = (signals_topic(&settings.prefix), Vec::new());
    let next = state.header().signals.get(&topic).copied().unwrap_or(i64::MAX);
    let mut note = |record: OwnRecord| {
        pending.extend(
            record.value.filter(|_| record.offset >= next).map(|value| Signal::read(&value).id),
        );
    };
    topics.read(&topic, &mut note).await?;
    let tables =
        state.snapshots().iter().filter_map(|(name, snapshots)| table_report(name, snapshots));
    Ok(json!({ "pending_requests": pending, "tables": tables.collect::<Vec<_>>() }))
}

fn table_report(name: &TableName, snapshots: &Snapshots) -> Option<Value> {
    let (state, rows, reason, request) = match (snapshots.jobs.front(), &snapshots.last) {
        (Some(job), _) => (
            if job.began.is_some() { "reading" } else { "waiting" },
            job.rows,
            &job.reason,
            &job.request,
        ),
        (None, last) => {
            last.as_ref().map(|it| (it.state.as_str(), it.rows, &it.reason, &it.request))?
        }
    };
    let rows = (state != "stale").then(|| rows.to_string());
    let mut report = json!({ "table": name.to_string(), "state": state, "rows": rows, "reason": reason, "request": request });
    report.as_object_mut()?.retain(|_, value| !value.is_null());
    Some(report)
}
