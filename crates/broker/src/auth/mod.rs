pub(crate) mod authorizer;
pub(crate) mod filter;
mod groups;
mod records;
pub(crate) mod sasl;
pub(crate) mod session;
pub(crate) mod tls;
mod topics;
mod transactions;
