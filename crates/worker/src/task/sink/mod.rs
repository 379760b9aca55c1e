//! A sink task. `poll_loop` consumes, `delivery` passes records to the sink, `offset_tracker` decides
//! what can be committed, and `progress` measures the lag. Uses neither `source` nor `runner`.

mod batch;
mod context;
mod delivery;
pub(crate) mod lag_probe;
mod offset_tracker;
mod poll_loop;
mod progress;
mod reporter;
pub(crate) mod startup;
mod unconfirmed;

pub(crate) use delivery::log_record;
