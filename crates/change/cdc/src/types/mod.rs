//! The parser of the databases' type names, on which sinks and table descriptions build.

mod column_type;
mod sql_type;

pub use column_type::{ColumnType, dialect_of, split_type};
pub use sql_type::SqlType;
