//! The format of a record's column values, which its source states in the `hw` header.

/// The representation of decimals, times and binary values in a record's rows.
///
/// Each record states its own format, because the settings can change within one table version.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ValueFormat {
    /// The source's own representation. For a database, that is the text which it prints.
    Source,
    /// The representation that Debezium's modes select, such as `decimal.handling.mode`.
    Debezium,
}

impl ValueFormat {
    /// Reads the format from an encoded `hw` header. Returns `None` if the header states none, as in
    /// releases up to 0.3.0.
    #[inline]
    pub fn of_header(hw: &[u8]) -> Option<Self> {
        // A string cannot imitate the member, because its quotes would be escaped.
        [Self::Source, Self::Debezium]
            .into_iter()
            .find(|format| hw.ends_with(format.header_end().as_bytes()))
    }

    /// Returns the end of a header that states this format. The member must stay last, so that a
    /// sink can choose its decoder before it parses the header.
    #[inline]
    pub(crate) const fn header_end(self) -> &'static str {
        match self {
            Self::Source => r#","vf":"source"}"#,
            Self::Debezium => r#","vf":"debezium"}"#,
        }
    }
}
