//! Starts a source task: reads the stored offset and checks it against the log, creates the topics,
//! decides and stores the generation, and opens the source.

use std::sync::Arc;

use highwater_connector::{
    ConnectorError, ErrorKind, Generation, GenerationMark, RecordForm, Routing, Start, Tail,
    TaskStore, start_over_remedy,
};
use highwater_kafka_client::Writer;
use tokio::sync::{Mutex, watch};

use super::barrier::BarrierPhase;
use super::convert::SourceConverter;
use super::merged_topics::MergedTopics;
use super::poll_loop::{RunningSource, Unreported};
use super::record_writer::{Contract, OffsetSlot, RecordWriter};
use super::row_skipper::RowSkipper;
use super::start_position::{self, StartPosition, StoredStart};
use super::tail_check;
use super::task_store::WriterStore;
use super::transaction_boundary::Boundaries;
use crate::config::{Delivery, ErrorTolerance};
use crate::plan::SourcePipeline;
use crate::secrets::redacting_task;
use crate::status::Status;
use crate::storage::{Cluster, StoredOffset, UsedTopics, log_error, offset_store, topics};
use crate::task::events::EventCollector;
use crate::task::hidden_history;
use crate::task::schema_topic::table_descriptions;
use crate::task::shared::{Shared, StopSignal};
use crate::task::topics as task_topics;
use crate::task::topics::TaskTopics;
use crate::telemetry::TaskMetrics;

/// Opens the source of `pipeline` at its stored offset.
///
/// # Errors
/// The log has lost records that the offset covers, a topic is unsuitable, or the source cannot be
/// opened.
pub(crate) async fn open(
    pipeline: &SourcePipeline,
    shared: &Shared,
    used: UsedTopics,
    stop: StopSignal,
    shown: (watch::Sender<Status>, Arc<TaskMetrics>),
) -> Result<RunningSource, ConnectorError> {
    let Shared { cluster, offsets, .. } = shared;
    let (status, meter) = shown;
    // Create the writer first, because that fences any zombie task. Its last commit is then either
    // in the log or never will be.
    let writer = writer(pipeline, cluster).await?;
    let named = pipeline.settings.offsets_topic.as_deref();
    let stored = offsets
        .find(named, &pipeline.name, &pipeline.partition)
        .await
        .map_err(|error| log_error(&error))?
        .unwrap_or_else(|| nothing_stored(pipeline));
    let stored = check_undamaged(pipeline, stored)?;
    let routing = &pipeline.topics.routing;
    let may_hold_more =
        tail_check::check(&cluster.reader, &pipeline.name, routing, &stored.tail).await?;
    topics::ensure_connector(&cluster.admin, pipeline, &shared.active_topics.created).await?;
    Box::pin(hidden_history::store(shared, pipeline)).await?;

    let tail = stored.tail.clone();
    let start_at = decide(pipeline, stored, may_hold_more);
    status.send_modify(|status| {
        status.generation = Some(start_at.mark.generation);
        status.position.clone_from(&start_at.offset);
    });
    let slot = OffsetSlot {
        topic: offsets.write_topic(named).to_owned(),
        key: offset_store::key(&pipeline.name, &pipeline.partition),
        mark: start_at.mark.clone(),
    };
    let mut record_writer =
        record_writer(pipeline, cluster, writer, tail, slot, used).await?.metered(&meter);
    if start_at.must_store {
        record_writer.store_explicit(start_at.offset.clone().unwrap_or_default()).await?;
    }
    start(pipeline, shared, start_at, record_writer, stop, (status, meter)).await
}

fn nothing_stored(pipeline: &SourcePipeline) -> StoredOffset {
    StoredOffset {
        last_change: None,
        partition: pipeline.partition.clone(),
        offset: None,
        mark: None,
        tail: Tail::default(),
        damage: None,
    }
}

/// Returns an error if the stored offset record is unreadable. Treating the record as absent would
/// make the source start from the beginning.
fn check_undamaged(
    pipeline: &SourcePipeline,
    stored: StoredOffset,
) -> Result<StoredOffset, ConnectorError> {
    let Some(damage) = stored.damage else { return Ok(stored) };
    let name = &pipeline.name;
    Err(ConnectorError::stop(
        "OFFSET_UNREADABLE",
        ErrorKind::Position,
        format!("the stored offset of connector {name} cannot be read: {damage}"),
        start_over_remedy("pass the position to resume from to --to, or start over"),
    )
    .of(name)
    .keeping("everything already in the log; nothing was read from the source"))
}

fn decide(pipeline: &SourcePipeline, stored: StoredOffset, may_hold_more: bool) -> StartPosition {
    let before_open_transaction = stored
        .offset
        .as_ref()
        .and_then(|offset| pipeline.connector.before_open_transaction(offset));
    let known = StoredStart {
        offset: stored.offset,
        mark: stored.mark,
        before_open_transaction,
        may_hold_more,
    };
    let minted = Generation::mint();
    let start_at = start_position::decide(known, &pipeline.fingerprint, minted);
    let GenerationMark { generation, .. } = start_at.mark;
    tracing::info!(
        %generation,
        new_generation = generation == minted,
        offset = start_at.offset.as_ref().map(ToString::to_string),
        "task starts"
    );
    start_at
}

/// Creates the task's writer and initializes it.
async fn writer(
    pipeline: &SourcePipeline,
    cluster: &Cluster,
) -> Result<Box<dyn Writer>, ConnectorError> {
    let transactions = match &pipeline.settings.delivery {
        Delivery::AtLeastOnce => None,
        Delivery::ExactlyOnce(settings) => {
            Some(settings.of_task(&cluster.group_id, &pipeline.name, pipeline.task))
        }
    };
    let writer = cluster.writer(pipeline.settings.sending, transactions);
    let mut writer = writer.map_err(|error| log_error(&error))?;
    writer.begin().await.map_err(|error| log_error(&error))?;
    Ok(writer)
}

async fn record_writer(
    pipeline: &SourcePipeline,
    cluster: &Cluster,
    writer: Box<dyn Writer>,
    tail: Tail,
    slot: OffsetSlot,
    used: UsedTopics,
) -> Result<RecordWriter, ConnectorError> {
    let topics = task_topics(pipeline, cluster).await?.with_used_topics(used);
    let contract = match &pipeline.settings.delivery {
        Delivery::AtLeastOnce => Contract::AtLeastOnce,
        Delivery::ExactlyOnce(settings) => {
            Contract::ExactlyOnce(Boundaries::new(settings.boundary, settings.timeout))
        }
    };
    let writer = RecordWriter::new(writer, contract, tail, slot, pipeline.settings.sending, topics);
    Ok(match &pipeline.topics.routing {
        Routing::Trail(trail) => writer.with_trail(trail),
        Routing::Tables(_) | Routing::Shared(_) => writer,
    })
}

async fn task_topics(
    pipeline: &SourcePipeline,
    cluster: &Cluster,
) -> Result<TaskTopics, ConnectorError> {
    let admin = &cluster.admin;
    let mut known = Vec::new();
    let side = pipeline.topics.side.iter().map(|side| &side.name);
    for topic in pipeline.topics.schema.iter().chain(side) {
        known.push((Arc::from(topic.as_str()), task_topics::facts(admin, topic).await?));
    }
    if let Routing::Trail(trail) = &pipeline.topics.routing {
        known.push((Arc::from(trail.as_str()), task_topics::facts(admin, trail).await?));
        return Ok(TaskTopics::fixed(known));
    }
    let creation = pipeline.settings.creation.clone();
    let own = cluster.own_topics.clone();
    Ok(TaskTopics::fixed(known).with_tables(admin.clone(), creation, own))
}

async fn start(
    pipeline: &SourcePipeline,
    Shared { cluster, worker, services, active_topics, events, .. }: &Shared,
    start_at: StartPosition,
    record_writer: RecordWriter,
    stop: StopSignal,
    (status, meter): (watch::Sender<Status>, Arc<TaskMetrics>),
) -> Result<RunningSource, ConnectorError> {
    let tables = match &pipeline.topics.schema {
        Some(schema) => table_descriptions(cluster, schema).await?,
        None => Vec::new(),
    };
    let in_transaction = start_at
        .offset
        .as_ref()
        .is_some_and(|offset| pipeline.connector.before_open_transaction(offset).is_some());
    let skipper =
        Arc::new(RowSkipper::open(pipeline, cluster, &active_topics.created, &meter).await?);
    let record_writer = Arc::new(Mutex::new(record_writer.skipping(&skipper)));
    let store: Arc<dyn TaskStore> = Arc::new(WriterStore {
        record_writer: Arc::clone(&record_writer),
        reader: cluster.reader.clone(),
        admin: cluster.admin.clone(),
        skipper,
        status: status.clone(),
        given: pipeline.given.clone(),
        worker: worker.clone(),
        services: services.get().cloned(),
        trail: match &pipeline.topics.routing {
            Routing::Trail(trail) => Some(trail.clone()),
            _ => None,
        },
        pacer: Default::default(),
    });
    let task = pipeline.connector.task(&pipeline.config)?;
    let mut task = redacting_task::source(task, &pipeline.redactor);
    record_writer.lock().await.headers.value_format = task.value_format();
    let merged_topics = MergedTopics::of(pipeline, &*task, cluster, services.get().cloned());
    let start = Start { offset: start_at.offset, generation: start_at.mark.generation, tables };
    if let Err(error) = task.start(start, store).await {
        task.stop().await;
        return Err(error);
    }

    let name = pipeline.name.clone();
    let tolerance = pipeline.settings.tolerance;
    let values = pipeline.conversion.as_ref().map(|conversion| SourceConverter {
        conversion: Arc::clone(conversion),
        // Rows of a database are skipped by the row skipper, which also writes dead letters.
        tolerance: ErrorTolerance {
            skips: tolerance.skips && pipeline.connector.form() == RecordForm::Values,
            ..tolerance
        },
        meter: Arc::clone(&meter),
        task: pipeline.task,
    });
    Ok(RunningSource {
        task,
        writer: record_writer,
        values,
        merged_topics,
        retry_reason: None,
        flush_interval: pipeline.settings.flush_interval,
        in_transaction,
        stop,
        status,
        meter,
        name,
        events: Some(EventCollector::new(events, &pipeline.name, pipeline.task)),
        unreported: Unreported::default(),
        barrier: BarrierPhase::None,
        is_only_reader: true,
    })
}
