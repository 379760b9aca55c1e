//! The mark of an update that moves a row into or out of a `where`.

use bytes::Bytes;

/// The effect of an update on whether its row matches the condition. An update of a row that matches
/// before and after has none.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FilterTransition {
    /// Only the new row matches. The old one is null.
    Entered,
    /// Only the old row matches. The new one is null.
    Left,
    /// The source has not logged the old values that the condition tests. The old row has at most
    /// its key, and the new one is null unless it matches.
    Unknown,
}

impl FilterTransition {
    /// The member of an envelope that has the transition's name.
    pub const FIELD: &str = "filter";
    /// The header of a shaped record that has the transition's name.
    pub const HEADER: &str = "hw.filter";

    /// Returns the value of [`Self::FIELD`].
    pub const fn name(self) -> &'static str {
        match self {
            Self::Entered => "entered",
            Self::Left => "left",
            Self::Unknown => "unknown",
        }
    }

    /// Returns the transition that a shaped record's headers state.
    pub fn of(headers: &[(String, Bytes)]) -> Option<Self> {
        let (_, value) = headers.iter().find(|(name, _)| name == Self::HEADER)?;
        [Self::Entered, Self::Left, Self::Unknown]
            .into_iter()
            .find(|transition| transition.name().as_bytes() == &value[..])
    }
}
