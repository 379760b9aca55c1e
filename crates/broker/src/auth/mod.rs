pub(crate) mod authorizer;
pub(crate) mod filter;
mod groups;
mod records;
pub(crate) mod sasl;
pub(crate) mod session;
mod topics;
mod transactions;
