//! Runs connectors on any Kafka, with Kafka Connect's vocabulary.
//!
//! A worker reads and writes the log through `highwater-kafka` alone, so what is tested on the
//! embedded log is what runs on Apache Kafka. All its state lives in three compacted topics in
//! Kafka Connect's own formats: connector configurations and target states (`configs`), source
//! offsets (`offsets`) and statuses (`statuses`). A restart restores everything from them.
//!
//! The promise in the middle is rule P1: a position is stored only once every record up to it was
//! acknowledged, and the source is told only once it is stored. One pure state machine, the
//! `ledger`, decides both; everything around it is transport.
//!
//! A `plan` divides a connector's configuration among its tasks; `connector_runner` keeps them as
//! their operator wants it. The flow of a task, file by file: `runner` runs and restarts it,
//! `opening` reads what is stored and checks it against the log (`tail`, `origin`), `task` polls
//! and sends through an `outbox`, whose `ledger` says what may be stored and whose `task_topics`
//! are made as they come; values go by way of `source_values`. A sink's task is `sink_task`, and
//! `sink_delivery` what it does with what it has read. What converts and transforms, for both, is
//! the `record_path`. `herder` changes what operators want, `runners` has the connectors' runners
//! and knows which part of the work is this worker's, `rest` is Kafka Connect's REST API in front
//! of it.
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

mod config;
mod connectors_dir;
mod distributed;
mod doctor;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod herder;
mod plugins;
mod rest;
mod secrets;
mod settings;
mod storage;
mod task;
mod telemetry;
#[cfg(test)]
mod test_support;
mod topics;
mod worker;

pub use config::client_settings::{CLIENT_SETTINGS, Client, ClientSettings, Fate};
pub use config::converter_keys::record_keys;
pub use config::keys::worker_keys;
pub use config::sink_keys::sink_keys;
pub use config::validation_pool::Checks;
pub use connectors_dir::files::{Declaration, check_connector_files};
pub use highwater_data::Role;
pub use plugins::Plugin;
pub use rest::forward::{Caller, ON_BEHALF_OF};
pub use secrets::masking::is_suspect;
pub use secrets::providers::SecretProviders;
pub use settings::{
    ConverterSetting, DefaultConverters, ExactlyOnceSupport, Sharing, TopicTracking, WorkerConfig,
    WriterFactory,
};
pub use telemetry::counters::describe_metrics;
pub use telemetry::loggers::{LogLevel, Logger, Loggers, NoLoggers, ROOT};
pub use worker::{Worker, WorkerError};
