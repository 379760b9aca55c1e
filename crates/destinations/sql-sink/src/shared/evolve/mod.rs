//! Plans the schema changes that keep a target table's definition in line with its source table. It
//! performs no I/O, and depends on the modules `record` and `sql`.
//!
//! `mapping` links the ids of a source table and its columns to a target table. `plan` compares a
//! mapping with the source table's new description and the target's catalog, and returns one step
//! at a time. `step` builds the statements of each step. `scope` builds the SQL condition that
//! selects one partition's rows. `held` lists the drops that wait for consent. `prepared` finds
//! the changes that precede a table's first record. `postponed` records the wider types that wait.
//!
//! MySQL commits each DDL statement at once, so the sink can crash after a step but before it
//! stores the updated mapping. Every step is therefore either detectable in the catalog or harmless
//! to repeat. A rename always uses an unused name. To swap two names, the sink uses a temporary
//! name that is derived from an id.

mod held;
mod mapping;
mod plan;
mod postponed;
mod prepared;
mod row_migration;
mod scope;
mod step;
#[cfg(test)]
mod tests;

pub(crate) use held::HeldDrop;
pub(crate) use mapping::{MappedPartition, TableMapping, placeholder_name};
pub(crate) use plan::EvolutionPlanner;
pub(crate) use postponed::Widening;
pub(crate) use prepared::{FirstDescription, PreparedColumn, PreparedTable, source_oid};
pub(crate) use row_migration::RowMigration;
pub(crate) use scope::Scopes;
pub(crate) use step::EvolutionStep;
