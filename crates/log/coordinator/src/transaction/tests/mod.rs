//! Tests that span several of the transaction modules.

mod recovery;
