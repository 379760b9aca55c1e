//! Runs connectors on any Kafka cluster, with Kafka Connect's REST API and storage formats.
//!
//! A worker reaches the log only through `highwater-kafka-client`, so the embedded log and Apache Kafka
//! run the same code. All state is in three compacted topics: configurations, source offsets and
//! statuses. A restart restores everything from them.
//!
//! The central guarantee is rule P1: an offset is stored only after every record up to it is
//! acknowledged, and the source is told only after the offset is stored. One state machine without
//! I/O, `task::source::offset_tracker`, decides both.
//!
//! A folder uses only folders in later rows.
//!
//! | Folders | Purpose |
//! |---|---|
//! | `reporter` | the state that this server shares with its group |
//! | `doctor` | findings for `highwater doctor` |
//! | `trails` | the freshness of sinks, and the offsets that drive retention |
//! | `rest` | the REST API |
//! | `herder` | changes to connectors, group membership, a runner for each connector |
//! | `task`, `connectors_dir` | source and sink tasks; connector files |
//! | `dead_letters` | the reading of sinks' dead-letter topics |
//! | `storage` | Kafka clients and the state topics |
//! | `plan`, `distributed` | validated task plans; the assignment of work |
//! | `config`, `status` | settings and keys; statuses |
//! | `secrets` | references and redaction |
//! | `plugins`, `telemetry` | connector classes; metrics and loggers |
//!
//! ```no_run
//! use std::sync::Arc;
//! use highwater_worker::{Plugin, Worker, WorkerConfig};
//!
//! # async fn run(postgres: Arc<dyn highwater_connector::SourceConnector>)
//! # -> Result<(), Box<dyn std::error::Error>> {
//! let config = WorkerConfig::new("127.0.0.1:9092", "127.0.0.1:8083");
//! let worker = Worker::start(config, vec![Plugin::Source(postgres)]).await?;
//! let listener = tokio::net::TcpListener::bind("127.0.0.1:8083").await?;
//! axum::serve(listener, worker.router()).await?;
//! worker.shutdown().await;
//! # Ok(())
//! # }
//! ```

// Proving that the future of a task is `Send` needs more than the default.
#![recursion_limit = "256"]

mod audits;
mod config;
mod connectors_dir;
mod dead_letters;
mod distributed;
mod doctor;
mod events;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod group_support;
mod herder;
mod pipeline_support;
mod plan;
mod plugins;
mod record_layout;
mod reporter;
mod rest;
mod secrets;
mod status;
mod storage;
mod summary;
mod task;
mod telemetry;
#[cfg(test)]
mod test_support;
mod trails;
mod worker;

pub use audits::note_extra_rows;
pub use config::client_overrides::reason_to_ignore;
pub use config::client_settings::{CLIENT_SETTINGS, Client, ClientSettings, OverrideHandling};
pub use config::converter_keys::record_keys;
pub use config::keys::worker_keys;
pub use config::masking::{is_secret_of_unknown_class, is_suspect};
pub use config::sink_keys::sink_keys;
pub use config::validation_pool::ValidationPool;
pub use config::worker_config::{
    ConverterSetting, DefaultConverters, ExactlyOnceSupport, LoginCheck, Sharing, TopicTracking,
    WorkerConfig, WriterFactory,
};
pub use connectors_dir::declaration::Declaration;
pub use connectors_dir::files::check_connector_files;
pub use events::{note_recovery, note_repair, recent_events};
pub use group_support::{
    files_of_leader, member_id, pipeline_file_findings, share_files, share_streams,
    streams_of_peers,
};
pub use herder::TaskHolds;
pub use herder::sink_inputs::{EffectiveSettings, Feed, SinkInputs, TrailPosition};
pub use highwater_connect_data::Role;
pub use pipeline_support::{
    ResolvedSettings, StoredSettings, acknowledgements, deleted_sink_offset, file_errors,
    file_problem, hold_tasks, is_folder_read, revisions, start_held, topic_creators,
};
pub use plugins::Plugin;
pub use record_layout::RecordLayout;
pub use rest::Requester;
pub use rest::forward::{Caller, ON_BEHALF_OF};
pub use secrets::providers::{SecretProviders, read_logins_with};
pub use status::FileProblem;
pub use summary::{ConnectorSummary, ConnectorTopics};
pub use telemetry::loggers::{LogLevel, Logger, Loggers, ROOT};
pub use trails::metrics::describe_metrics;
pub use trails::retention::{Keep, TrailReaders, TrailSink};
pub use worker::{Worker, WorkerError};
