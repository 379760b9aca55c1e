//! The destination, which applies one trail to Iceberg tables.
//!
//! `store` claims the tables, and `destination` runs the blocking `writer` on a thread. A round ends
//! between two source transactions. It commits each changed table with its `checkpoint`, and then
//! the `ledger` in the `state` table. After any failure, a new writer reads from the ledger's
//! offset, and each table skips the records that it has.
//!
//! `apply` decides the effect of a record, `layout` reads its rows, and `value` converts them.
//! `mirror` writes one table, whose schema `evolve` plans. `lake` holds all of them. `publication`
//! decides what readers see of a commit. `apply::direct` loads the rows of a direct copy.

mod apply;
mod checkpoint;
mod destination;
mod errors;
mod evolve;
mod lake;
mod layout;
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
