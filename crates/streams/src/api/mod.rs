pub(crate) mod asyncapi;
pub(crate) mod bounds;
pub(crate) mod error;
pub(crate) mod rest;
mod status;
mod yaml;
