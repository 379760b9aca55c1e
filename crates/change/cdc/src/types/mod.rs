//! The vocabulary of column types, and the parser of the databases' type names. No I/O. These items
//! can change in any release.
//!
//! `name` splits a name into words and numbers, and `dialects` maps them to a [`DataType`]. Each
//! consumer derives what it needs from that type: [`ColumnType`] for a table in another database, and
//! [`JsonForm`](crate::rules::events::JsonForm) for events and documents.
//! [`DescribedType`](crate::schema::described_types::DescribedType) adds what a table's description
//! knows beyond the name, such as the type that underlies a domain.

mod column_type;
mod data_type;
mod dialects;
mod name;
mod sql_type;
#[cfg(test)]
mod tests;

pub use column_type::ColumnType;
pub use data_type::{DataType, GeometryKind, TextKind};
pub use dialects::dialect_of;
pub(crate) use name::element_name;
pub use name::{remove_labels, split_type};
pub use sql_type::SqlType;
