//! The steps that prepare and start a copy, whatever its target is.

use futures_util::future::{join, join_all};
use highwater_connector::qualified_name;
use highwater_pipeline_traits::connector::{adopts_position, has_snapshot_rows, is_set};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{Draft, name_taken};
use highwater_pipeline_traits::server::tables::described_tables;
use highwater_pipeline_traits::server::{Server, url_flag};
use highwater_pipeline_traits::text::{plain, shell_word};
use highwater_pipeline_traits::{
    Client, ConnectorState, SnapshotCause, request_automatic_snapshots,
};
use highwater_verify::TableName;

use super::connectors;
use crate::model::intent::PartIntent;
use crate::model::pipeline::KAFKA_MODE;
use crate::observe::copy::CheckedCopy;
use crate::waiting::catch_up;

type Result<T> = std::result::Result<T, CommandError>;

const BEGIN: &str = "begin";
const SNAPSHOT: &str = "snapshot";

/// The way in which a copy gets the rows that exist at its start.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum FirstRows {
    /// Neither connector has run, so the source's first snapshot fills the copy.
    FirstSnapshot,
    /// The trail's snapshots, or a baseline that no other reader receives (rules R12 and U8).
    Baseline,
    /// A new snapshot, which all readers receive.
    NewSnapshot,
    /// None, although the source takes over a position that may be ahead of the target.
    Unproven,
    /// The copy has them, or the source delivers none.
    NotNeeded,
}

/// A copy whose target is ready for its sink.
pub(super) struct PreparedCopy<'a> {
    pub(super) sink: &'a PartIntent,
    pub(super) draft: &'a Draft,
    pub(super) first_rows: FirstRows,
}

/// Deletes both new connectors if an earlier connector has left records in their trail.
pub(super) async fn require_empty_trail(
    api: &dyn Server,
    source: &str,
    sink: &PartIntent,
) -> Result<()> {
    let client = Client::new(api);
    if client.has_offset(source).await? || !has_records(api, &sink.name).await? {
        return Ok(());
    }

    client.delete(&sink.name).await?;
    client.delete(source).await?;

    let trail = shell_word(&plain(&sink.config["topics"]));
    let what = format!(
        "topic {trail} holds the changes of an earlier connector, which would reach the target"
    );
    Err(name_taken(what, format!("highwater topic delete {trail} --yes{}", url_flag(api))))
}

/// Returns true if a record has ever been written to the trail that a sink reads.
async fn has_records(api: &dyn Server, sink: &str) -> Result<bool> {
    match catch_up::trail_end(api, sink).await {
        // The server cannot plan a move of this sink, so no record is known.
        Err(error) if error.code == "REQUEST_INVALID" => Ok(false),
        end => Ok(end?.offset > 0),
    }
}

/// Chooses where a copy begins, and prepares its target if the sink has never run.
pub(super) async fn prepare(
    api: &dyn Server,
    sink: &PartIntent,
    copy: &mut CheckedCopy,
) -> Result<FirstRows> {
    let client = Client::new(api);
    let CheckedCopy { draft, target, .. } = copy;

    // A deleted connector of the same name may have left its offset.
    let has_source_run = client.has_offset(&draft.name).await?;
    let is_stopped = client.status(&sink.name).await?.connector.state == ConnectorState::Stopped;
    let is_unused = is_stopped && !client.has_offset(&sink.name).await?;
    let is_sink_new = sink.is_new() || is_unused;

    let is_adopted = adopts_position(&draft.source_config);
    let has_rows = has_snapshot_rows(&draft.source_config)
        && draft.tables.as_ref().is_none_or(|tables| !tables.is_empty());
    let has_explicit_begin = sink.config[BEGIN].as_str().is_some_and(|begin| begin != SNAPSHOT);

    // The worker starts events at a snapshot if `begin` asks for that.
    let is_events = is_set(&sink.config, KAFKA_MODE, "events");
    let first_rows = if is_events {
        if is_sink_new && !has_source_run { FirstRows::FirstSnapshot } else { FirstRows::NotNeeded }
    } else if has_source_run && is_unused && has_rows && !has_explicit_begin {
        FirstRows::Baseline
    } else if (has_source_run || is_adopted) && is_sink_new && has_rows {
        FirstRows::NewSnapshot
    } else if is_adopted && !has_source_run {
        FirstRows::Unproven
    } else if is_sink_new && !has_source_run {
        FirstRows::FirstSnapshot
    } else {
        FirstRows::NotNeeded
    };

    let begin = match first_rows {
        FirstRows::Baseline => Some(SNAPSHOT),
        // A new trail has no history, and its first changes may precede the sink's start.
        FirstRows::FirstSnapshot if is_events && sink.config[BEGIN].is_null() => Some("earliest"),
        _ => None,
    };
    if let Some(begin) = begin {
        let mut config = sink.config.clone();
        config[BEGIN] = begin.into();
        client.put_config(&sink.name, &config).await?;
    }

    if sink.is_new() {
        target.use_consent().await?;
    }
    if is_sink_new {
        target.prepare(api, draft).await?;
    }
    Ok(first_rows)
}

/// Starts a copy whose source runs.
pub(super) async fn start(api: &dyn Server, copy: &PreparedCopy<'_>) -> Result<()> {
    let PreparedCopy { sink, draft, first_rows } = *copy;
    let source = &draft.name;
    match first_rows {
        FirstRows::Baseline => api.operator().note(&format!(
            "source {source} has run before; the new target starts from a snapshot of each table"
        )),
        FirstRows::NewSnapshot => snapshot_again(api, draft).await?,
        FirstRows::Unproven => api.operator().warn(&format!(
            "the target lacks any change from before the adopted position that it did not have; to \
             check: highwater pipeline verify {}{}",
            shell_word(source),
            url_flag(api)
        )),
        FirstRows::FirstSnapshot | FirstRows::NotNeeded => {}
    }
    connectors::start(api, sink).await
}

/// Starts a new source, and its copies while the source's first reads are still being watched.
pub(super) async fn start_with_source(
    api: &dyn Server,
    source: &PartIntent,
    copies: &[PreparedCopy<'_>],
) -> Result<()> {
    let client = Client::new(api);
    let mut source_start = Box::pin(connectors::start(api, source));
    let is_first_snapshot = copies.iter().all(|it| it.first_rows == FirstRows::FirstSnapshot);

    tokio::select! {
        started = &mut source_start => {
            started?;
            for copy in copies {
                Box::pin(start(api, copy)).await?;
            }
            Ok(())
        }
        () = until_running(client, &source.name), if is_first_snapshot => {
            let sink_starts = join_all(copies.iter().map(|copy| start(api, copy)));
            let (source_started, sinks_started) = join(source_start, sink_starts).await;
            if source_started.is_err() {
                // The next run recognises a new sink by this state. The source's error matters more.
                for copy in copies {
                    let _ = client.stop(&copy.sink.name).await;
                }
            }
            source_started.and(sinks_started.into_iter().collect())
        }
    }
}

/// Waits until a connector's task runs. Failures are left to the caller's own watch.
async fn until_running(client: Client<'_>, name: &str) {
    let began = tokio::time::Instant::now();
    loop {
        if let Ok(status) = client.status(name).await
            && status.tasks.first().is_some_and(|task| task.state == ConnectorState::Running)
        {
            return;
        }
        catch_up::pause_since(began, catch_up::SHORT_POLL_INTERVAL).await;
    }
}

async fn snapshot_again(api: &dyn Server, draft: &Draft) -> Result<()> {
    let source = &draft.name;
    api.operator().note(&format!(
        "source {source} has run before; reading its tables again for the new target"
    ));

    let tables = match &draft.tables {
        // Requesting a partitioned table includes its partitions.
        Some(tables) => {
            let is_listed = |name: &TableName| tables.iter().any(|table| table.name == *name);
            let roots = tables.iter().filter(|table| !table.ancestors.iter().any(is_listed));
            roots.map(|root| qualified_name(&root.name.schema, &root.name.table)).collect()
        }
        None => described_tables(api, source).await?,
    };
    request_automatic_snapshots(api, source, &tables, SnapshotCause::Change).await
}
