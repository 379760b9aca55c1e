//! The decisions for a receiver that keeps a copy of rows. No I/O.
//!
//! `selection` turns a table's changes into those of its selected rows. `fresh_reads`, `sent_conditions`
//! and `new_columns` know when a snapshot must delete the rows that fail `where`. `drift` warns of what
//! requests for single rows cannot express, and `omitted` finds the values that they lack.

pub(super) mod drift;
pub(super) mod fresh_reads;
mod new_columns;
pub(super) mod omitted;
pub(super) mod selection;
pub(super) mod sent_conditions;
