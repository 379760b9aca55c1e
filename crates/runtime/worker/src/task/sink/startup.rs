//! Starts a sink task: opens the dead letter queue and joins the consumer group.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use highwater_cdc::rules::events::outbox;
use highwater_connector::{Config, ConnectorError};
use highwater_kafka_client::{Consumer, OffsetReset};
use tokio::sync::{Mutex, watch};
use tokio::time::Instant;

use super::batch::SinkBatch;
use super::context::WorkerSinkContext;
use super::group_expiry::{UncopiedOffsets, has_copies};
use super::partial_rows::PartialRowWatch;
use super::poll_loop::RunningSink;
use super::progress::SkipCount;
use super::reporter::Reporter;
use super::source_moves::WebhookMode;
use super::starts::Starts;
use super::unconfirmed::Unconfirmed;
use crate::plan::SinkPipeline;
use crate::secrets::redacting_task;
use crate::status::Status;
use crate::storage::{Cluster, UsedTopics};
use crate::task::dead_letters::DeadLetters;
use crate::task::row_needs::RowNeeds;
use crate::task::shared::StopSignal;
use crate::telemetry::TaskMetrics;

/// Opens a sink task, which joins its group immediately. It reads only in [`RunningSink::run`].
///
/// # Errors
/// The sink or its dead-letter topic cannot be created.
pub(crate) async fn open(
    pipeline: &SinkPipeline,
    cluster: &Cluster,
    used: Option<&UsedTopics>,
    stop: StopSignal,
    paused: watch::Receiver<bool>,
    (status, meter): (watch::Sender<Status>, Arc<TaskMetrics>),
) -> Result<RunningSink, ConnectorError> {
    let SinkPipeline {
        name, task, connector, config, settings, sink, conversion, redactor, ..
    } = pipeline;
    let sink_task = redacting_task::sink(connector.task(config)?, redactor);
    let tolerance = settings.tolerance;
    let dead_letters = match &sink.dead_letters {
        Some(wanted) if tolerance.skips => {
            let letters = DeadLetters::open(wanted.clone(), cluster, settings.sending).await?;
            if letters.is_topic_new
                && let Some(used) = used
            {
                used.note_creation(&wanted.topic).await;
            }
            Some(Mutex::new(letters))
        }
        _ => None,
    };
    let takes_repairs = takes_repairs(config);
    let context = WorkerSinkContext {
        connector: name.clone(),
        task: *task,
        class: connector.classes().first().copied().unwrap_or_default(),
        has_ledger: takes_repairs || sink_task.keeps_ledger(),
        tolerance,
        dead_letters,
        reporter: Reporter::new(cluster, settings),
        cluster: cluster.clone(),
        tracker: Default::default(),
        rewinds: Default::default(),
        backlog: Default::default(),
        commit_asked: AtomicBool::new(false),
        wake: Default::default(),
        meter,
        services: Default::default(),
        planned: Default::default(),
    };
    let skips = SkipCount::after(context.meter.skipped_by_sink.get());
    Ok(RunningSink {
        task: sink_task,
        consumer: Consumer::start(&cluster.reader, sink.consumer.clone()),
        context: Arc::new(context),
        conversion: Arc::clone(conversion),
        group: sink.consumer.group.clone(),
        flush_interval: settings.flush_interval,
        flush_timeout: flush_timeout(sink.consumer.max_poll_interval),
        stop,
        paused,
        status,
        batch: SinkBatch::default(),
        flushed: Instant::now(),
        reported: Instant::now(),
        trouble: None,
        stalled_since: None,
        used: None,
        unconfirmed: Unconfirmed::default(),
        steps: 0,
        skips,
        has_read: false,
        shortfall: Default::default(),
        uncopied: UncopiedOffsets::new(has_copies(pipeline)),
        webhook_mode: WebhookMode::of(pipeline),
        outbox_prefix: outbox::prefix_of(pipeline.config.text(outbox::SETTING)),
        partial_rows: PartialRowWatch::new(pipeline),
        generations: Default::default(),
        takes_repairs,
        starts: Starts::new(
            sink.begin,
            matches!(sink.consumer.reset, OffsetReset::Earliest),
            RowNeeds::of(pipeline),
        ),
    })
}

/// Returns true if a sink with this configuration receives the reads that are addressed to it.
fn takes_repairs(config: &Config) -> bool {
    matches!(config.text("write.mode"), "mirror" | "soft_delete")
        && config.text("kafka.mode") != "events"
}

/// Returns the timeout for a sink to report its durable offsets: half the maximum poll interval. A
/// rebalance waits at most that interval for partitions to be released.
fn flush_timeout(max_poll_interval: Duration) -> Duration {
    max_poll_interval / 2
}
