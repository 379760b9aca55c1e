mod admin;
pub(crate) mod classic;
pub(crate) mod coordinator;
mod loading;
pub(crate) mod offsets;
mod record;
pub(crate) mod registry;
mod requests;
pub(crate) mod settings;
