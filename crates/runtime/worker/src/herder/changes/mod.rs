//! Applies operators' changes to connectors. Each change is written to the log before the runners
//! receive it.

mod configs;
mod leftovers;
mod lifecycle;
mod removal;

pub(crate) use configs::{ConfigEditor, Put};
pub(crate) use leftovers::{FORGET_SLOT, Leftovers, keep_counting_slots};
pub(crate) use lifecycle::Lifecycle;
pub(crate) use removal::ConnectorRemover;
