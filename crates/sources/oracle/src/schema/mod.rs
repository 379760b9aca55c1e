//! Versioned layouts of captured tables, and the effect of DDL on them.
//!
//! A layout is always read from the data dictionary. The text of a DDL statement only triggers that
//! lookup and shows which columns keep their ids.
//!
//! Each change keeps the layout version that was current when its redo row was read. A change that
//! was buffered before a DDL statement is therefore decoded with the old layout.

pub mod apply;
mod column_edit;
pub mod column_type;
pub mod ddl_class;
pub mod ddl_objects;
pub mod ddl_words;
mod declared_type;
pub(crate) mod identity;
mod interim;
pub mod key;
mod object_history;
#[cfg(test)]
pub(crate) mod sample;
mod silent_change;
pub mod start;
pub mod stored;
mod unproven;
pub mod versions;

pub(crate) use apply::TIME_SLACK_US;
pub use apply::{Ddl, Effect};
pub(crate) use column_edit::ColumnEdit;
pub use column_type::{ColumnType, is_system_column};
pub(crate) use ddl_class::classify;
pub use ddl_class::{DdlClass, WrittenName};
pub(crate) use ddl_objects::refreshes_objects;
pub(crate) use declared_type::declared_types;
pub use identity::Identity;
pub(crate) use interim::{keeps_all, may_show_later_renames};
pub use key::{Key, KeyRules, KeySource, MissingKey};
pub(crate) use silent_change::{keeps_values, removes_partition, silent_change};
pub use start::LastDdl;
pub(crate) use start::Skipped;
pub(crate) use versions::move_position;
pub use versions::{IsExcluded, LayoutVersion, Layouts};
