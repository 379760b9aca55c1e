//! The REST routes: stream resources, their status and their AsyncAPI documents. No other folder
//! uses it.

mod asyncapi;
pub(crate) mod rest;
pub(crate) mod status;
mod yaml;
