//! Debezium 3.6's transforms, one per file, and what they share. They may use the same modules as
//! `builtin`. Their errors and log messages name fields, never values.

mod bson;
mod envelope;
pub(crate) mod event_router;
pub(crate) mod extract_changed_state;
pub(crate) mod extract_document_state;
pub(crate) mod extract_new_state;
pub(crate) mod header_to_value;
mod java_hash;
mod json_payload;
pub(crate) mod logical_table_router;
mod metadata_field;
pub(crate) mod partition_routing;
mod schemas;
pub(crate) mod timezone_converter;
