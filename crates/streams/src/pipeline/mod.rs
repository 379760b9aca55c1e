mod key_change;
pub(crate) mod processor;
pub(crate) mod redaction;
pub(crate) mod stream_context;
pub(crate) mod transaction;
