pub(crate) mod api;
pub(crate) mod http;
pub(crate) mod kafka;
pub(crate) mod login;
