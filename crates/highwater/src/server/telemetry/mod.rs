//! Log output, log levels, and the metrics of the process and the log.

pub(crate) mod gauges;
pub(crate) mod log_levels;
pub(crate) mod logging;
