//! Typed rows, and the Parquet files that hold them.

mod arrangement;
mod bounds;
mod column;
mod deletes;
mod encoder;
mod reader;
mod value;
mod writer;

pub(crate) use arrangement::Arrangement;
pub(crate) use deletes::{read_deletes, write_deletes};
pub(crate) use reader::RowReader;
pub(crate) use value::{Row, Value, row_bytes};
pub(crate) use writer::{DataWriter, ROW_GROUP_BYTES};
