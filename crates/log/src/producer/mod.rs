pub(crate) mod end_marker;
mod sequence;
pub(crate) mod snapshot;
pub(crate) mod state;
pub(crate) mod state_manager;
mod transactions;
pub(crate) mod unstable_transactions;
mod verification;
