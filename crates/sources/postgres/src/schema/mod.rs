//! Converts PostgreSQL's column types, defaults and keys to the schema types of `highwater_cdc`,
//! and builds the ids of tables and columns. No I/O.

mod column_default;
pub(crate) mod column_type;
mod declared;
pub(crate) mod identity;
pub(crate) mod key_order;
pub(crate) mod labels;
pub(crate) mod lineage;
pub(crate) mod partition;
pub(crate) mod relation;
pub(crate) mod table_schema;
