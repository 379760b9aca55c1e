//! Keeps the sink away from the tables and rows that are not its own (rule R14).
//!
//! A sink *claims* a table when it first writes it. `evidence` decides whether it may claim an existing
//! one. `gate` applies that decision to each record, and stops a source table whose name is taken.
//! `marking` lets the sink recognize a claimed MySQL table.
//! `merges` protects single rows in a table that several source tables share on purpose.

mod evidence;
mod gate;
mod marking;
mod merges;

pub(super) use evidence::{Candidate, TableClaims};
pub(super) use gate::{Admission, ClaimGate, admit};
pub(super) use marking::mark_if_claimed;
pub(super) use merges::{MergeGuard, before_repeated_key};
