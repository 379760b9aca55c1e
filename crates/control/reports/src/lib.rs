//! The REST routes that report on a running server. They read the log and the connectors' statuses,
//! and they change nothing.
//!
//! - `overview`: the state of each connector, stream and pipeline.
//! - `detailed_status`: a connector's status, decoded.
//! - `file_terms`: remedies as lines of a pipeline's file.
//! - `activity`: the sizes and changes of a source's tables. Only this part queries a database.
//! - `sink_target`: a sink's target, and the progress of its tables.
//! - `topics`, `row_history`: a topic's records, and the changes of one row.
//! - [`full_log`], [`record_text`], [`response`]: parts that the server and the commands also use.
//! - [`trail_retention`]: the one part that changes the log. It keeps or frees a trail's records
//!   according to the same offsets that the overview reports.

mod activity;
mod detailed_status;
mod file_terms;
pub mod full_log;
mod overview;
pub mod record_text;
pub mod response;
mod row_history;
mod sink_target;
mod topics;
pub mod trail_retention;

pub use detailed_status::{ConnectorPart, DetailedStatus, PartDetails, ReportedError, SourceHold};
pub use file_terms::FileTerms;
pub use overview::audit::{AUDIT_OVERVIEW, audit_overview};
pub use overview::{PipelineConditions, delay_of, file_terms, pipeline_names};

use axum::Router;
use highwater_broker::Coordinator;
use highwater_kafka_client::Bootstrap;
use highwater_pipeline_traits::kind::Kinds;
use highwater_storage::Log;
use highwater_streams::Streams;
use highwater_worker::Worker;

use overview::crowding::CrowdingReaders;
use trail_retention::TrailRetention;

/// The parts of the embedded log that the overview samples.
pub struct EmbeddedLog {
    log: Log,
    coordinator: Coordinator,
}

impl EmbeddedLog {
    /// Pairs a log with the coordinator of its consumer groups.
    pub const fn new(log: Log, coordinator: Coordinator) -> Self {
        Self { log, coordinator }
    }
}

/// Starts sampling the connectors and driving retention, and returns the routes and the pipelines'
/// conditions. `embedded` is `None` on Apache Kafka.
pub fn router(
    worker: &Worker,
    streams: &Streams,
    embedded: Option<&EmbeddedLog>,
    bootstrap: &Bootstrap,
    kinds: &Kinds,
) -> (Router, PipelineConditions) {
    let crowding = CrowdingReaders::default();
    if let Some(embedded) = embedded {
        let retention = TrailRetention::new(embedded, worker, streams, bootstrap);
        tokio::spawn(retention.follow(crowding.clone()));
    }
    let (routes, conditions) =
        overview::router(worker.clone(), streams.clone(), embedded, bootstrap, crowding);
    let routes = routes
        .merge(activity::router(bootstrap, worker.clone(), kinds.clone()))
        .merge(topics::router(bootstrap, worker.clone()))
        .merge(row_history::router(bootstrap, worker.clone()))
        .merge(sink_target::router(bootstrap, worker.clone(), kinds.clone()));
    (routes, conditions)
}
