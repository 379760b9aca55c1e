//! Log compaction: choosing a partition, rewriting its closed segments and replacing the old files.
//! This module may use `partition` and the modules that `partition` uses.

mod batch_filter;
mod checkpoint;
pub(crate) mod cleanable;
mod cleaned_transactions;
mod offset_map;
pub(crate) mod pass;
mod swap;
pub(crate) mod throttle;
