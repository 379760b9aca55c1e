//! Message type codes, and the versions at which messages gained fields.

pub(crate) const PROTOCOL: u8 = 1;
pub(crate) const DATA_TYPES: u8 = 2;
pub(crate) const FUNCTION: u8 = 3;
pub(crate) const COMPLETION: u8 = 4;
pub(crate) const ROW_HEADER: u8 = 6;
pub(crate) const ROW: u8 = 7;
pub(crate) const PARAMETERS: u8 = 8;
pub(crate) const STATUS: u8 = 9;
pub(crate) const BIND_DIRECTIONS: u8 = 11;
pub(crate) const DESCRIPTION: u8 = 16;
pub(crate) const PIGGYBACK: u8 = 17;
pub(crate) const CHANGED_COLUMNS: u8 = 21;
pub(crate) const END_OF_RESPONSE: u8 = 29;
pub(crate) const FAST_LOGON: u8 = 34;
/// A type code that no message uses.
pub(crate) const UNKNOWN: u8 = 238;

/// The TTC field version, which determines the fields of each message. Both sides use the lower of
/// their two versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FieldVersion(pub(crate) u8);

impl FieldVersion {
    pub(crate) const V12_2: Self = Self(8);
    pub(crate) const SHARDING: Self = Self(9);
    pub(crate) const V19: Self = Self(13);
    pub(crate) const V20: Self = Self(14);
    pub(crate) const DOMAINS: Self = Self(17);
    pub(crate) const TOKENS: Self = Self(18);
    pub(crate) const ANNOTATIONS: Self = Self(20);
    pub(crate) const V23: Self = Self(24);

    /// Returns how many of `fields` exist in this version. Each entry is the version that
    /// introduced a field.
    pub(crate) fn count(self, fields: &[Self]) -> usize {
        fields.iter().filter(|since| self >= **since).count()
    }
}
