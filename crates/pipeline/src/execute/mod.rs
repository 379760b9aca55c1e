//! Changes pipelines. Each step can be repeated after a crash.

pub(crate) mod overwrite;
pub(crate) mod removal;
pub(crate) mod reservation;
