pub(crate) mod counters;
pub(crate) mod health;
pub(crate) mod loggers;
pub(crate) mod registry;
pub(crate) mod task_metrics;
