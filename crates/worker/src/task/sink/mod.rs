mod batch;
mod context;
mod dead_letters;
mod delivery;
mod offset_tracker;
mod poll_loop;
mod reporter;
pub(crate) mod startup;
