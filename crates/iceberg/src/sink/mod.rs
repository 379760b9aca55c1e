//! The sink task, which applies one trail to Iceberg tables.
//!
//! `task` passes records to a thread, on which `writer` groups them into rounds. A round ends
//! between two source transactions. It commits each changed table with its `checkpoint`, and then
//! the `ledger` in the `state` table. After any failure, a new writer reads from the ledger's
//! offset, and each table skips the records that it has.
//!
//! `apply` decides the effect of a record, `layout` reads its rows, and `value` converts them.
//! `mirror` writes one table, whose schema `evolve` plans. `lake` holds all of them.

mod apply;
mod checkpoint;
mod errors;
mod evolve;
mod lake;
mod layout;
mod ledger;
mod mirror;
mod origin;
mod progress;
mod state;
mod task;
mod value;
mod writer;

pub(crate) use ledger::Ledger;
pub(crate) use origin::Origin;
pub(crate) use task::{IcebergTask, move_offset};
pub(crate) use value::decimal_text;
