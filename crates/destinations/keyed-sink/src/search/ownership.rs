//! Decides which existing indexes a sink may write and remove (rule R14). No I/O.

use serde::{Deserialize, Serialize};

/// The record that an index belongs to a sink. Its JSON is a stored format.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Ownership {
    /// The sink's name.
    pub connector: String,
    /// The name under which readers know the index.
    pub index: String,
    /// Whether someone else has created the index, so that it outlives its table.
    pub is_adopted: bool,
    /// Whether the sink has no right to the index any more, because it has emptied the index for
    /// good, or because its name has passed to a new sink.
    #[serde(default)]
    pub has_ended: bool,
    /// Whether the settings are those of another index that still serves readers. Deleting this one
    /// then loses none.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_copied_settings: bool,
}

impl Ownership {
    /// Returns the record of an index that the sink creates.
    pub fn created(connector: &str, index: &str) -> Self {
        Self {
            connector: connector.to_owned(),
            index: index.to_owned(),
            is_adopted: false,
            has_ended: false,
            has_copied_settings: false,
        }
    }

    /// Returns the record of an index that the sink creates with the settings of another.
    pub fn copied(connector: &str, index: &str) -> Self {
        Self { has_copied_settings: true, ..Self::created(connector, index) }
    }

    /// Returns the record of an index that was empty, or that the user has agreed to overwrite.
    pub fn adopted(connector: &str, index: &str) -> Self {
        Self { is_adopted: true, ..Self::created(connector, index) }
    }

    /// Returns the record that only says who has written the index.
    #[must_use]
    pub fn ended(self) -> Self {
        Self { has_ended: true, ..self }
    }
}

/// The user of an existing index, as one sink sees it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Tenant {
    /// The index is recorded as this sink's.
    ThisSink(Ownership),
    /// The index is recorded for another sink, or for another table.
    OtherSink(Ownership),
    /// The index has documents, but no valid record.
    Unknown,
    /// The index has neither documents nor a valid record. Users create such an index to configure it.
    Nobody,
}

impl Tenant {
    /// Classifies an index that has a record which has not ended.
    pub fn of_record(record: Ownership, connector: &str, index: &str) -> Self {
        if record.connector == connector && record.index == index {
            Self::ThisSink(record)
        } else {
            Self::OtherSink(record)
        }
    }

    /// Returns the record with which the sink uses the index.
    ///
    /// # Errors
    /// The reason why it must not, with the remedy.
    pub fn admit(self, connector: &str, index: &str) -> Result<Ownership, String> {
        let problem = match self {
            Self::ThisSink(record) => return Ok(record),
            Self::Nobody => return Ok(Ownership::adopted(connector, index)),
            Self::OtherSink(record) => format!("belongs to connector {}", record.connector),
            Self::Unknown => "has documents that this destination has not written".to_owned(),
        };
        Err(format!("index {index} {problem}; delete that index, and Highwater creates its own"))
    }

    /// Returns the data that a first copy would replace, as a phrase.
    pub fn existing_data(&self, index: &str) -> Option<String> {
        match self {
            Self::ThisSink(_) | Self::Nobody => None,
            Self::OtherSink(record) => {
                Some(format!("index {index} of connector {}", record.connector))
            }
            Self::Unknown => Some(format!("index {index}")),
        }
    }
}
