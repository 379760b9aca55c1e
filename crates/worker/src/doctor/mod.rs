pub(crate) mod connectors;
pub(crate) mod impact;
pub(crate) mod kafka;
