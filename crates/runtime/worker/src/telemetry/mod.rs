//! Metrics of connectors and tasks, and the interface for log levels.
//!
//! This module must not import from other modules of the crate.

pub(crate) mod attempts;
pub(crate) mod counters;
pub(crate) mod loggers;
mod registry;
mod task_metrics;

pub(crate) use loggers::{LogLevel, Logger, Loggers, NoLoggers, ROOT};
pub(crate) use registry::{MeterRegistry, escaped_label};
pub(crate) use task_metrics::{Move, TaskMetrics};
