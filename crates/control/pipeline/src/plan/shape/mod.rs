//! Plans `where`, `columns`, `mask` and `rename`. No I/O.
//!
//! `settings` converts between a file's members and stored settings. `effects` says what a changed
//! rule hides and reveals, and `constraints` what a rule would break. `source_columns` has the source's
//! `columns`. `dropped_masks` finds the masks that outlive their columns.

pub(crate) mod constraints;
pub(crate) mod dropped_masks;
pub(crate) mod effects;
pub(crate) mod settings;
pub(crate) mod source_columns;
