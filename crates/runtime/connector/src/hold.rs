//! Resources that a connector retains at its source or uses exclusively.

use crate::remedy::Advice;

/// A name and a value to show in a connector's status. Numbers and booleans are also given as
/// strings (rule U1).
pub type Fact = (&'static str, String);

/// Data that a source retains until the connector has read it, such as the WAL of a replication
/// slot. It grows while the connector is not reading.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Hold {
    /// One sentence for the operator that says what the source database retains, how much, and up
    /// to what limit.
    pub says: String,
    /// The action that an operator should take. It may contain [`CONNECTOR_NAME`](crate::CONNECTOR_NAME).
    pub remedy: Advice,
    /// Instructions for freeing the data manually after the connector is deleted.
    pub by_hand: String,
    /// Whether the situation is urgent, because the retained data endangers the source database or
    /// may be deleted unread.
    pub pressing: bool,
    /// The numbers in the `says` description, as name-value pairs for programs that read the
    /// status.
    pub facts: Vec<Fact>,
}

impl Hold {
    /// Replaces the [`CONNECTOR_NAME`](crate::CONNECTOR_NAME) placeholder in the suggested action with the name
    /// `connector`.
    #[must_use]
    pub fn of(mut self, connector: &str) -> Self {
        self.remedy = self.remedy.of(connector);
        self
    }
}

/// Something that a connector needs in its source database, such as a slot or a publication.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SourceObject {
    /// Its kind and name, for messages. Two connectors of one database share an object if this text
    /// is equal.
    pub label: String,
    /// The statement that removes it.
    pub sql: String,
    /// Whether [`SourceConnector::release`](crate::SourceConnector::release) frees it.
    pub is_position: bool,
    /// Whether the settings show that somebody else created it.
    pub is_adopted: bool,
}

impl SourceObject {
    /// Describes an object that stores no position, and that the connector may have created.
    pub const fn new(label: String, sql: String) -> Self {
        Self { label, sql, is_position: false, is_adopted: false }
    }
}

/// A resource that only one connector may use at a time, such as a replication slot or an output
/// file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Claim {
    /// The configuration key that selects the resource.
    pub key: &'static str,
    /// The resource's description. Two claims conflict if this text is equal.
    pub what: String,
}
