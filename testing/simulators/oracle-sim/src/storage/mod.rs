//! Tables, their columns and values, undo segments, and flashback queries.

pub(crate) mod column;
pub(crate) mod flashback;
mod lob_value;
pub mod number;
pub(crate) mod schema;
mod stored_bytes;
pub(crate) mod table;
pub(crate) mod undo;
pub(crate) mod value;
