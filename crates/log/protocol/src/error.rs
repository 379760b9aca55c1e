//! Message decoding errors.

use thiserror::Error;

use crate::ApiKey;

/// An error in decoding a message.
///
/// The connection that carried the message can no longer be trusted, because later bytes may not
/// start at a message boundary.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum DecodeError {
    /// The bytes end inside a field.
    #[error("the message ends inside a field: {needed} bytes needed, {left} left")]
    Truncated {
        /// Bytes that the field takes.
        needed: usize,
        /// Bytes that are left.
        left: usize,
    },
    /// A length or count is negative where null is not allowed, or larger than the bytes left.
    #[error("length {length} is invalid with {left} bytes remaining")]
    Length {
        /// The length as sent.
        length: i64,
        /// Bytes that are left.
        left: usize,
    },
    /// A field is null, but is not nullable in this version.
    #[error("a non-nullable field is null")]
    Null,
    /// A variable-length integer that does not end within its width.
    #[error("a variable-length integer is longer than its type allows")]
    Varint,
    /// A string that is not UTF-8.
    #[error("a string is not valid UTF-8")]
    Utf8,
    /// Arrays whose elements would take more memory than one message may.
    #[error("the arrays in the message would use more than {limit} bytes of memory")]
    Arrays {
        /// The memory limit, in bytes.
        limit: usize,
    },
    /// Tagged fields are not in ascending order, or a field's size does not match its content.
    #[error("tagged field {tag} is out of order or has the wrong size")]
    Tag {
        /// The field's tag.
        tag: u32,
    },
    /// Bytes follow the end of the message.
    #[error("{left} unexpected bytes after the end of the message")]
    Trailing {
        /// Number of trailing bytes.
        left: usize,
    },
    /// An unsupported API key.
    #[error("unknown API key {key}")]
    UnknownApi {
        /// The key as sent.
        key: i16,
    },
    /// An unsupported API version.
    #[error("{api:?} version {version} is not supported")]
    UnsupportedVersion {
        /// The API of the message.
        api: ApiKey,
        /// The version as sent.
        version: i16,
    },
    /// A stored key or value has an unknown version.
    #[error("a stored key or value has unknown version {version}")]
    UnknownStored {
        /// The version as stored.
        version: i16,
    },
}
