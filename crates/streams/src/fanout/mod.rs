pub(crate) mod batch;
pub(crate) mod chunk;
pub(crate) mod group;
pub(crate) mod log_status;
