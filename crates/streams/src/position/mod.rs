pub(crate) mod fingerprint;
pub(crate) mod query;
mod resume;
pub(crate) mod start;
mod time_lookup;
pub(crate) mod token;
