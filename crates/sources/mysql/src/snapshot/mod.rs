//! Takes table snapshots in chunks, between binlog transactions and without locks. Uses `changes`,
//! `tracking`, `catalog` and `output`.
//!
//! Each chunk shows its rows as of the connector's current binlog position. During a table's first
//! snapshot, changes to rows that have not been read yet are skipped, so that each row arrives
//! once: as a snapshot row or as an insert. This requires keys that the connector can compare. For
//! other keys, all changes are delivered from the start of the snapshot.
//!
//! `schedule` and `chunk` make the decisions. `step`, `read` and `readers` do the I/O. `batch`
//! writes the records. `direct`, `transfer` and `encoded` send the rows to sinks instead.
//! `small_tables` reads many tables in one step, within the limits of `group`.

mod batch;
mod boundary;
mod chunk;
mod direct;
mod encoded;
mod group;
mod query;
mod read;
mod readers;
mod recheck;
pub(crate) mod request;
mod schedule;
mod small_tables;
mod step;
mod transfer;

pub(crate) use boundary::is_unambiguous;
pub(crate) use direct::DirectCopies;
pub(crate) use query::KeyOrdering;
pub(crate) use readers::Readers;
pub(crate) use schedule::Schedule;
pub(crate) use step::Step;
