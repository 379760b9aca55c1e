//! The building blocks with which a client reads the JSON of older and newer servers.

mod open_enum;
mod received;
pub mod scalar;

pub(crate) use open_enum::open_enum;
pub use received::Received;
