//! The `pos` token, a connection's query, and the lookup of a saved position or a time. Uses
//! `resource` and `source`.

pub(crate) mod fingerprint;
pub(crate) mod query;
pub(crate) mod resume;
pub(crate) mod time_lookup;
pub(crate) mod token;
