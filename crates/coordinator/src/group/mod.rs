//! The group coordinator: membership (`classic`), committed offsets (`offsets`) and the registry
//! that connects them to the clock and to `__consumer_offsets`. Uses `state_topic`, never
//! `transaction`.

mod admin;
pub(crate) mod classic;
pub(crate) mod coordinator;
pub(crate) mod counters;
mod loading;
pub(crate) mod offsets;
mod record;
pub(crate) mod registry;
mod requests;
pub(crate) mod settings;
