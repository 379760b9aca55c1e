//! Reads tables between transactions, one chunk at a time and without locks. Uses `changes`,
//! `tracking`, `catalog` and `output`.
//!
//! Each chunk is delivered as of the stream's position. In a first snapshot, the changes of keys that
//! are still to be read are left out, so that a row arrives either as read or as inserted. That needs
//! keys that can be compared here. Otherwise all changes flow from the table's first record on.
//!
//! `schedule` and `chunk` make the decisions, `step`, `read` and `readers` do the I/O, and `batch` writes the
//! records.

mod batch;
mod boundary;
mod chunk;
mod query;
mod read;
mod readers;
mod recheck;
pub(crate) mod request;
mod schedule;
mod step;

pub(crate) use boundary::is_unambiguous;
pub(crate) use query::Order;
pub(crate) use readers::Readers;
pub(crate) use schedule::Schedule;
pub(crate) use step::Step;
