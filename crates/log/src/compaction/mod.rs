mod batch_filter;
mod checkpoint;
mod cleanable;
mod cleaned_transactions;
pub(crate) mod cleaner;
mod offset_map;
pub(crate) mod pass;
pub(crate) mod swap;
mod throttle;
