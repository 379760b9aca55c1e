pub(crate) mod http;
pub(crate) mod kafka;
pub(crate) mod listener_tls;
pub(crate) mod user_store;
