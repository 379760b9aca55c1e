//! The change model that all database sources share.

pub mod decode;
pub mod schema;
