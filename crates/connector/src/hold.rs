//! Resources that a connector retains at its source or uses exclusively.

use crate::CONNECTOR_NAME;
use crate::text::shell_word;

/// A named value in a status. The value is a string whatever its type (rule U1).
pub type Fact = (&'static str, String);

/// Data that a source retains until the connector has read it, such as the WAL of a replication
/// slot. It grows while the connector is not reading.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Hold {
    /// One sentence: what is retained, how much, and the source's limit.
    pub says: String,
    /// The action that an operator should take. It may contain [`CONNECTOR_NAME`].
    pub remedy: String,
    /// Instructions for freeing the data manually after the connector is deleted.
    pub by_hand: String,
    /// Whether the source or the unread data is at risk.
    pub pressing: bool,
    /// The numbers that the `says` sentence mentions, as named values.
    pub facts: Vec<Fact>,
}

impl Hold {
    /// Replaces [`CONNECTOR_NAME`] in the remedy.
    #[must_use]
    pub fn of(mut self, connector: &str) -> Self {
        self.remedy = self.remedy.replace(CONNECTOR_NAME, &shell_word(connector));
        self
    }
}

/// A resource that only one connector may use.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Claim {
    /// The configuration key that selects the resource.
    pub key: &'static str,
    /// The resource's description. Two claims conflict if this text is equal.
    pub what: String,
}
