//! Compares documents that contain the rows of several tables with a join of the source's rows.
//!
//! Both sides reduce each member of a document to one number: the sum of the hashes of its rows, each of
//! which covers that row's own members. A member is then compared like a column of the root.
//!
//! `tree` matches the columns of a document's tables, and hashes stored documents. `source` reads the
//! source's tables, and `records` joins their hashes in temporary files.

mod records;
mod source;
mod tree;

pub(crate) use self::source::DocumentSource;
pub(crate) use self::tree::DocumentTree;
