//! Typed rows, and the Parquet files that hold them.

mod arrangement;
mod bounds;
mod column;
mod deletes;
mod encoder;
mod finisher;
mod packed;
mod reader;
mod sort_key;
mod sorter;
mod spill;
mod value;
mod writer;

pub(crate) use arrangement::Arrangement;
pub(crate) use deletes::{read_deletes, write_deletes};
pub(crate) use finisher::Finisher;
pub(crate) use reader::RowReader;
pub(crate) use sorter::Sorter;
pub(crate) use value::{Row, Value, row_bytes};
pub(crate) use writer::{DataWriter, ROW_GROUP_BYTES};
