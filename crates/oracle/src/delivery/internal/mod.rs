pub(crate) mod dead_letter;
pub(crate) mod heartbeat;
pub(crate) mod ops;
pub(crate) mod record;
