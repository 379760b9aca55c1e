//! The formats of keys and values in Kafka's internal topics, and of group member metadata. Each is
//! a 16-bit version followed by fields encoded as in messages.

mod assignment;
mod group_metadata;
mod offset_commit;
mod subscription;
mod transaction_log;

use std::ops::RangeInclusive;

use bytes::{BufMut, Bytes, BytesMut};

pub use assignment::*;
pub use group_metadata::*;
pub use offset_commit::*;
pub use subscription::*;
pub use transaction_log::*;

use crate::DecodeError;
use crate::reader::Reader;
use crate::wire::Wire;
use crate::writer::Writer;

/// A key or value with its version in front.
pub trait Stored: Sized {
    /// The versions that can be read and written.
    const VERSIONS: RangeInclusive<i16>;

    /// Decodes a key or value of any known version.
    ///
    /// # Errors
    /// Any [`DecodeError`], including [`DecodeError::UnknownStored`] for an unknown version.
    fn from_stored(bytes: Bytes) -> Result<Self, DecodeError>;

    /// Encodes the key or value in the given version.
    fn to_stored(&self, version: i16) -> Bytes;
}

/// Returns the version prefix of a key or value, or `None` if it is too short.
pub fn stored_version(bytes: &[u8]) -> Option<i16> {
    bytes.first_chunk().map(|version| i16::from_be_bytes(*version))
}

macro_rules! stored {
    ($( $name:ident = $versions:expr, flexible $flexible:expr; )*) => { $(
        impl Stored for $name {
            const VERSIONS: RangeInclusive<i16> = $versions;

            fn from_stored(bytes: Bytes) -> Result<Self, DecodeError> {
                read(bytes, Self::VERSIONS, $flexible)
            }

            fn to_stored(&self, version: i16) -> Bytes {
                write(self, version, $flexible)
            }
        }
    )* };
}

/// No version is flexible.
const NEVER_FLEXIBLE: i16 = i16::MAX;

stored! {
    OffsetCommitKey = 0..=1, flexible NEVER_FLEXIBLE;
    OffsetCommitValue = 0..=4, flexible 4;
    GroupMetadataKey = 2..=2, flexible NEVER_FLEXIBLE;
    GroupMetadataValue = 0..=4, flexible 4;
    TransactionLogKey = 0..=0, flexible NEVER_FLEXIBLE;
    TransactionLogValue = 0..=1, flexible 1;
}

impl ConsumerSubscription {
    /// Decodes a consumer's subscription. Newer versions only append fields, so only those of
    /// version 0 are read.
    ///
    /// # Errors
    /// Any [`DecodeError`] if the bytes are not consumer metadata.
    pub fn from_metadata(metadata: Bytes) -> Result<Self, DecodeError> {
        read_version_0_fields(metadata)
    }

    /// Encodes the subscription as version 0 metadata.
    pub fn to_metadata(&self) -> Bytes {
        write(self, 0, NEVER_FLEXIBLE)
    }
}

impl ConsumerAssignment {
    /// Decodes a consumer's assignment, reading only the fields of version 0. Empty input means
    /// that nothing is assigned.
    ///
    /// # Errors
    /// Any [`DecodeError`] if the bytes are not a consumer assignment.
    pub fn from_assignment(assignment: Bytes) -> Result<Self, DecodeError> {
        if assignment.is_empty() { Ok(Self::default()) } else { read_version_0_fields(assignment) }
    }

    /// Encodes the assignment as version 0.
    pub fn to_assignment(&self) -> Bytes {
        write(self, 0, NEVER_FLEXIBLE)
    }
}

/// Decodes the fields of version 0, with which every version begins.
fn read_version_0_fields<T: Wire>(bytes: Bytes) -> Result<T, DecodeError> {
    let mut reader = Reader::new(bytes);
    let version = reader.i16()?;
    if version < 0 {
        return Err(DecodeError::UnknownStored { version });
    }
    reader.set_version(0, false);
    T::read(&mut reader)
}

fn read<T: Wire>(
    bytes: Bytes,
    versions: RangeInclusive<i16>,
    flexible: i16,
) -> Result<T, DecodeError> {
    let mut reader = Reader::new(bytes);
    let version = reader.i16()?;
    if !versions.contains(&version) {
        return Err(DecodeError::UnknownStored { version });
    }
    reader.set_version(version, version >= flexible);
    let value = T::read(&mut reader)?;
    reader.finish()?;
    Ok(value)
}

fn write<T: Wire>(value: &T, version: i16, flexible: i16) -> Bytes {
    let mut out = BytesMut::new();
    out.put_i16(version);
    value.write(&mut Writer::new(&mut out, version, version >= flexible));
    out.freeze()
}
