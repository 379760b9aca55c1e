//! The worker's settings, and the configuration keys that it adds to every connector.
//!
//! This module may import only from `plugins`, `secrets` and `telemetry`.

pub(crate) mod client_overrides;
pub(crate) mod client_settings;
pub(crate) mod converter_keys;
pub(crate) mod debezium;
pub(crate) mod edit;
pub(crate) mod effects;
mod error_tolerance;
pub(crate) mod exactly_once;
pub(crate) mod keys;
pub(crate) mod masking;
pub(crate) mod ownership;
pub(crate) mod plugin_versions;
pub(crate) mod retry_policy;
pub(crate) mod sink_keys;
pub(crate) mod size_limits;
mod task_settings;
pub(crate) mod topic_creation;
mod topic_options;
pub(crate) mod validation_pool;
pub(crate) mod worker_config;

pub(crate) use client_overrides::{WithoutEffect, without_effect, without_overrides};
pub(crate) use converter_keys::{converter_key, converter_options, record_keys, without_parts};
pub(crate) use error_tolerance::{ErrorTolerance, Stage, ToleranceDecision, or_tolerated};
pub(crate) use exactly_once::{Boundary, Delivery, Transactions, transactional_id};
pub(crate) use sink_keys::{
    DEAD_LETTER_KEYS, DEAD_LETTER_REPLICAS, DEAD_LETTERS, DeadLetterSettings, SinkSettings,
    sink_keys,
};
pub(crate) use task_settings::TaskSettings;
pub(crate) use topic_creation::{TopicCreation, TopicSettings};
pub(crate) use validation_pool::{Unanswered, none_free};
pub(crate) use worker_config::{
    ConverterSetting, DefaultConverters, ProducerSettings, REQUEST_OVERHEAD, Sharing,
    TopicTracking, WorkerConfig, WriterFactory,
};
