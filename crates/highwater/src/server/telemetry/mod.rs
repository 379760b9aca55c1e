pub(crate) mod gauges;
pub(crate) mod log_levels;
pub(crate) mod logging;
