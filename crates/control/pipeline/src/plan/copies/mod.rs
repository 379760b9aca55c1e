//! The decisions that concern only copies. No I/O.
//!
//! `options` and `overwrite` decide which choices apply to a copy, and `overlap` whether two copies would
//! write one table.

pub(crate) mod options;
pub(crate) mod overlap;
pub(crate) mod overwrite;
