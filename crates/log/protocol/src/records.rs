//! Record batches in Kafka's format 2, which is the same on the wire and on disk.
//!
//! A batch is a 61-byte header ([`BatchHeader`]) followed by records, which may be compressed
//! together. [`batches`] finds the complete batches in a buffer by their headers.
//! [`Batch::records`] decodes a batch, [`BatchBuilder`] builds one, and [`BatchMut`] updates a
//! header in place. [`Batch::validate`] checks a batch before a log accepts it.
//!
//! ```
//! use highwater_protocol::records::{BatchBuilder, Compression, DECOMPRESSED_MAX, batches};
//!
//! let mut builder = BatchBuilder::new(Compression::Lz4);
//! builder.push(1_700_000_000_000, Some(b"key"), Some(b"value"), &[]);
//! builder.push(1_700_000_000_001, Some(b"key"), None, &[]);
//! for batch in batches(builder.build()?) {
//!     for record in batch?.records(DECOMPRESSED_MAX)? {
//!         let record = record?;
//!         println!("{} {:?}", record.offset, record.value);
//!     }
//! }
//! # Ok::<(), highwater_protocol::records::BatchError>(())
//! ```

mod batch;
mod builder;
mod compression;
mod cursor;
mod error;
mod header;
mod lz4;
mod marker;
mod record;
mod rewrite;
mod snappy;
mod stamp;
mod validate;
mod walk;

pub use batch::{Batch, Batches, batches};
pub use builder::BatchBuilder;
pub use compression::Compression;
pub use error::BatchError;
pub use header::{BatchHeader, HEADER_SIZE, TimestampType};
pub use marker::Marker;
pub use record::{Record, Records};
pub use rewrite::{RecordRef, Selection};
pub use stamp::BatchMut;
pub use validate::Validated;
pub use walk::RecordTime;

/// Default limit on the decompressed size of one batch, in bytes. It equals the maximum frame size.
pub const DECOMPRESSED_MAX: usize = crate::frame::DEFAULT_MAX;
