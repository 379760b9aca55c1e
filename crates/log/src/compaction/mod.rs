//! Log compaction: choosing a partition, rewriting its closed segments and swapping them in. Uses
//! `partition` and the folders below it, and takes the list of partitions from `log`.

mod batch_filter;
mod checkpoint;
mod cleanable;
mod cleaned_transactions;
pub(crate) mod cleaner;
mod offset_map;
mod pass;
mod swap;
mod throttle;
