//! Column types and the encoding of their values.

pub(crate) mod column;
pub(crate) mod rowid;
mod time;
pub(crate) mod type_code;
pub(crate) mod value;

pub(crate) use highwater_oracle_sim::number;
