//! Validates LogMiner's literals and converts each value to a canonical form.

pub(crate) mod debezium;
pub(crate) mod form;
mod number;
pub(crate) mod oso;
pub(crate) mod temporal;
