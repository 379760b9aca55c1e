//! The REST routes for stream resources, their status and their AsyncAPI documents.
//!
//! No other module folder of this crate may import from this module.

mod asyncapi;
mod preview;
pub(crate) mod rest;
pub(crate) mod status;
mod yaml;
