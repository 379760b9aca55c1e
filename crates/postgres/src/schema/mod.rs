//! Column types, defaults and keys in the change model's terms, and inferred DDL. No I/O.

mod column_default;
pub(crate) mod column_type;
pub(crate) mod ddl;
pub(crate) mod key_order;
pub(crate) mod lineage;
pub(crate) mod relation;
pub(crate) mod table_schema;
