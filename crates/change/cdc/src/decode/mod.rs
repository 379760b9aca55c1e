//! Reads change records back from the log and recognises the duplicates among them.
//!
//! [`ChangeEvent::decode`] parses a record's headers and envelope without copying its row images,
//! and [`Image`] splits an image into columns. [`hw_header`] reads only the source position, and so
//! works whatever the value's format. Delivery is at least once, so a reader then asks
//! [`DedupState`] whether it has seen the event, or [`Overlap`] if the source has no order.
//!
//! Nothing here does I/O. Callers pass the bytes and header pairs of records that they fetched.

mod compact;
mod dedup;
mod event;
mod image;
mod journal;
mod overlap;

pub use dedup::{DedupState, LaneMark};
pub use event::{
    ChangeEvent, DecodeError, Envelope, Operation, SOURCE_HEADER, TABLE_HEADER, hw_header,
    key_columns, stated_format,
};
pub use image::Image;
pub use journal::JournalField;
pub use overlap::Overlap;
