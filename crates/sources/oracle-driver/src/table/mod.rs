//! Reads tables as of an SCN, for snapshots and for reselected values.

mod extents;
pub(crate) mod national;
mod reader;
mod readers;
mod select;

pub(crate) use readers::TableReaders;
