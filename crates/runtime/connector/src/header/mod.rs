//! The record headers in which a source states a record's identity and completeness.

pub(crate) mod generation;
pub(crate) mod hw;
pub(crate) mod states;
pub(crate) mod tail;
