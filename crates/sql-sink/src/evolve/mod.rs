//! Decides how a target table follows its source table through schema changes, without I/O. Uses
//! `record` and `sql`.
//!
//! `mapping` records which source table and columns a target table holds, by their ids. `plan`
//! compares that with a new description and the target's catalog, and returns one step at a time.
//! `step` has the statements of each step, and `scope` finds the rows of one partition.
//!
//! MySQL commits each DDL statement at once, so a crash can fall between a step and the mapping
//! that records it. Every step is therefore visible in the catalog, or harmless to repeat. A rename
//! always goes to a free name, and a swap goes through a name that is derived from an id.

mod mapping;
mod plan;
mod scope;
mod step;
#[cfg(test)]
mod tests;

pub(crate) use mapping::{Mapping, Member, set_aside};
pub(crate) use plan::Planner;
pub(crate) use scope::Scopes;
pub(crate) use step::Step;
