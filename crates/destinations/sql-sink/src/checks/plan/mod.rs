//! Checks and prepares the target of a pipeline.
//!
//! - `target_checks` rejects an unsafe target, and `unlisted` does so for an Oracle or SQL Server source.
//!   They use `obstacles`, `hidden_triggers`, `folded_names`, `earlier_copy`, `overwrite` and `offers`.
//! - `columns` checks names and types, and `changed_settings` the changes of an existing sink.
//! - `evolution` chooses how migrations are applied.
//! - `schema` creates types and indexes, with `pg_dump` for a full copy. `review` shows their constants.
//! - `copies` and `replaced` check the tables after the sink has caught up. `registrations` finds them.

pub(super) mod changed_settings;
pub(super) mod columns;
pub(super) mod copies;
mod earlier_copy;
pub(super) mod evolution;
mod folded_names;
mod hidden_triggers;
pub(super) mod obstacles;
pub(super) mod offers;
pub(crate) mod overwrite;
mod pg_dump;
pub(super) mod registrations;
mod replaced;
pub(super) mod review;
pub(crate) mod schema;
pub(super) mod target_checks;
pub(super) mod unlisted;
