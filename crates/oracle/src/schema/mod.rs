//! Versioned layouts of captured tables, and the effect of DDL on them.
//!
//! A layout always comes from the dictionary; a DDL's text triggers the lookup and
//! proves the ids. Each change
//! keeps the version that was current at its row, so a change buffered before a DDL is decoded with
//! the old layout.

pub mod apply;
mod column_edit;
pub mod column_type;
pub mod ddl_class;
pub mod ddl_objects;
pub mod ddl_words;
mod identity;
pub mod key;
mod object_history;
#[cfg(test)]
mod sample;
pub mod start;
pub mod stored;
pub mod versions;

pub use apply::{Ddl, Effect, TIME_SLACK_US};
pub use column_type::{ColumnType, is_system_column};
pub use ddl_class::{DdlClass, WrittenName, classify};
pub use ddl_objects::refreshes_objects;
pub use identity::Identity;
pub use key::{Key, KeyRules, KeySource, MissingKey};
pub use start::LastDdl;
pub(crate) use versions::move_position;
pub use versions::{IsExcluded, LayoutVersion, Layouts};
