//! Integration tests of the client library.
#![cfg(test)]

mod released;
#[cfg(feature = "sqlite")]
mod stores;
