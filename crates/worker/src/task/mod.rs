pub(crate) mod backoff;
pub(crate) mod conversion_chain;
pub(crate) mod error_tolerance;
pub(crate) mod runner;
pub(crate) mod sink;
pub(crate) mod source;
pub(crate) mod status;
