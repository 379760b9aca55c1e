//! The parts of a record that converters handle.

/// The part of a record that a converter handles.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    /// The record's key (`key.converter`).
    Key,
    /// The record's value (`value.converter`).
    Value,
    /// The record's headers (`header.converter`).
    Header,
}
