//! The destination, which applies one trail to Iceberg tables.
//!
//! `store` claims the tables, and `destination` runs the blocking `writer` on a thread. A round ends
//! between two source transactions. It commits each changed table with its `checkpoint`, and then
//! the `ledger` in the `state` table. After any failure, a new writer reads from the ledger's
//! offset, and each table skips the records that it has. A table that
//! [waits](highwater_sink_task::waits) commits at its own position, while the ledger advances.
//!
//! `reader` decodes a record, `apply` decides its effect, and `value` converts its rows.
//! `mirror` writes one table, whose schema `evolve` plans. `lake` holds all of them. `publication`
//! decides what readers see of a commit. `apply::direct` loads the rows of a direct copy.
//!
//! # Terms
//!
//! - The *copy* of a source table is the Iceberg table that receives its rows.
//! - A *layout* is the version of a source table that a copy's schema follows.
//! - A *defect* is a recorded reason why a copy may differ from its source table.
//! - A *stamp* is a fingerprint of a source table. It changes with each migration that the source
//!   connector only notices later.
//! - A *barrier* is an offset that the source connector reports on request. The records before it contain
//!   the full effect of every earlier schema change, including any snapshot that the change requires.
//! - A copy is *held* while its commits go to a draft, so that readers keep seeing the previous version.

mod apply;
mod checkpoint;
mod defects;
mod destination;
mod errors;
mod evolve;
mod lake;
mod ledger;
mod mirror;
mod origin;
mod publication;
mod reader;
mod state;
mod status;
mod store;
#[cfg(test)]
mod tests;
mod value;
mod writer;

pub(crate) use ledger::Ledger;
pub(crate) use origin::Origin;
pub(crate) use store::{IcebergStore, move_offset};
pub(crate) use value::{decimal_text, iceberg_type};
