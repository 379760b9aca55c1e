//! Diagnostic logging, run-time log levels, and metrics for the process, the pipelines and the embedded log.

pub(crate) mod conditions;
pub(crate) mod gauges;
pub(crate) mod log_levels;
pub(crate) mod logging;
