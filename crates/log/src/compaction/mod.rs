//! Log compaction: choosing a partition, rewriting its closed segments and swapping them in. Uses
//! `partition` and the folders below it.

mod batch_filter;
mod checkpoint;
pub(crate) mod cleanable;
mod cleaned_transactions;
mod offset_map;
pub(crate) mod pass;
mod swap;
pub(crate) mod throttle;
