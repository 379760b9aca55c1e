//! The `baseline` report, which lists the captured tables for new consumers.

use std::collections::BTreeSet;

use highwater_cdc::baseline::{ReadState, SourceTables};
use highwater_cdc::schema::SchemaHistory;
use highwater_cdc::snapshot::{Pending, Request, Signal};
use highwater_connector::{ConnectorError, OwnRecord, SideTopics, SourceOffset, name_parts};

use crate::TableName;
use crate::position::{Position, table_flags};
use crate::settings::Settings;
use crate::snapshot::{Snapshot, SnapshotMode, repair};

/// The most tables in one baseline. Their names are stored in the offset (rule P9).
const REQUEST_LIMIT: usize = 16;

pub(super) async fn report(
    settings: &Settings,
    offset: Option<&SourceOffset>,
    topics: &dyn SideTopics,
) -> Result<SourceTables, ConnectorError> {
    let mut report = SourceTables {
        reads_data: settings.snapshot.mode != SnapshotMode::OnSignal,
        takes_requests: settings.snapshot.mode != SnapshotMode::Only,
        request_limit: REQUEST_LIMIT,
        signals_topic: settings.topics.signals.to_string(),
        signal_key: settings.records.prefix.clone(),
        ..SourceTables::default()
    };
    let Some(stored) = offset.map(Position::read).transpose()? else { return Ok(report) };

    // The tables of the baseline and repair signals that the task has not handled yet.
    let mut requested = BTreeSet::new();
    let mut take_signal = |record: OwnRecord| {
        if stored.base.signal_offset < Some(record.offset.unsigned_abs())
            && settings.takes_signal(record.key.as_deref())
        {
            let value = record.value.unwrap_or_default();
            requested.extend(repair::of_signal(&value).map(|repair| repair.table));
            if let Ok(Request::Baseline { tables }) = Signal::read(&value).request {
                requested.extend(tables);
            }
        }
    };
    topics.read(&settings.topics.signals, &mut take_signal).await?;

    let Snapshot(progress) = Snapshot::read(stored.base.snapshot.as_deref())?;
    let Pending(pending) = Pending::read(stored.base.snapshot_pending.as_deref());
    // The engine runs one snapshot at a time, and rejects a baseline meanwhile.
    let is_held = stored.base.snapshots_held_by.is_some();
    let has_queue =
        progress.queued.iter().any(|it| !is_held || repair::of_request(&it.id).is_some());
    let is_busy = progress.is_running() || !pending.is_empty() || has_queue;
    let stale = table_flags(stored.base.stale_tables.as_deref());
    let read_since = table_flags(stored.base.stale_baselines.as_deref());
    let state = |table: &String| {
        let name = name_parts(table).join(".");
        let is_stale = stale.contains_key(&name) && read_since.get(&name) != Some(&true);
        let is_running = progress.is_baseline() && progress.wants(&name);
        if is_running || requested.contains(table) || (is_stale && is_busy) {
            ReadState::Baseline
        } else if is_stale {
            ReadState::Stale
        } else if is_busy {
            ReadState::Snapshot
        } else {
            ReadState::Idle
        }
    };

    let tables = captured(settings, topics).await?;
    report.has_pending_signals = !requested.is_empty();
    // The first offset is stored before the tables are described.
    let is_starting = progress.is_running() && progress.named_tables().is_empty();
    report.tables = (!is_starting && !tables.is_empty())
        .then(|| tables.iter().map(|table| (table.clone(), state(table))).collect());
    Ok(report)
}

/// Returns the described tables that still exist and are still captured.
async fn captured(
    settings: &Settings,
    topics: &dyn SideTopics,
) -> Result<Vec<String>, ConnectorError> {
    let mut descriptions = Vec::new();
    let mut take = |record: OwnRecord| {
        if let Ok(description) = serde_json::from_slice(&record.value.unwrap_or_default()) {
            descriptions.push(description);
        }
    };
    topics.read(&settings.topics.schema, &mut take).await?;
    let filter = settings.tables.tables.clone().within(settings.database.pdbs.clone());
    let is_captured = |name: &String| {
        let mut parts = name_parts(name);
        let (Some(table), Some(owner)) = (parts.pop(), parts.pop()) else { return false };
        filter.captures(&TableName { pdb: parts.pop(), owner, table })
    };
    let current = SchemaHistory::new(descriptions).current();
    Ok(current.iter().map(|description| description.table.clone()).filter(is_captured).collect())
}
