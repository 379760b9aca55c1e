//! Tests that use the `kafka-protocol` crate as the reference codec.

mod messages;
mod records;
mod unsupported_apis;
