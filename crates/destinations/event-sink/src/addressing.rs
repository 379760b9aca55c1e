//! The [`Addressing`] trait, with which a destination chooses where each message goes. No I/O.
//!
//! It sees records only after all rules and masks, so an address cannot contain a hidden value.

use std::fmt::Display;

use highwater_cdc::decode::{Image, Operation, key_columns};
use highwater_cdc::rules::events::FilterTransition;
use highwater_cdc::rules::events::outbox::OutboxEvent;
use highwater_connector::ConnectorError;

/// Chooses the address of each message. A text in an error continues a sentence whose subject is the
/// record, such as "has no key", and makes it a bad record.
pub trait Addressing: Send + Sync {
    /// Returns the properties of the addresses. They must not change.
    fn layout(&self) -> Layout;

    /// Returns the address of a record's message.
    ///
    /// # Errors
    /// If the record has no valid address.
    fn of_record(&self, record: &RecordFacts<'_>) -> Result<Address, String>;

    /// Returns the address of an outbox's event.
    ///
    /// # Errors
    /// If the event has no valid address.
    fn of_outbox(&self, event: &OutboxFacts<'_>) -> Result<Address, String>;

    /// Returns the address of a *notice*: the report of a gap to a receiver that would mistake it for a
    /// row or a payload at another address. A notice that the receiver does not accept is dropped.
    fn of_notice(&self) -> Address;

    /// Checks that no address needs this key column, which a mask hides. The default needs none.
    ///
    /// # Errors
    /// If an address needs it.
    fn check_masked_key(&self, _column: &str) -> Result<(), String> {
        Ok(())
    }

    /// Checks that the delete of a row with these key columns can remove no other row. `subject` names
    /// the row. The default accepts every delete.
    ///
    /// # Errors
    /// If the task must stop, whatever `errors.tolerance` says.
    fn check_delete(&self, _key: &[&str], _subject: &dyn Display) -> Result<(), ConnectorError> {
        Ok(())
    }
}

/// The properties of a destination's addresses that decide which messages a record becomes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Layout {
    /// The parts of a record on which its request depends.
    pub routing: Routing,
    /// Whether each request carries or addresses one row. A key change then becomes a delete and an
    /// insert, and a record that is not about a row is not sent.
    pub is_per_row: bool,
    /// Whether the receiver loses the values that a row lacks.
    pub replaces_rows: bool,
    /// Whether the address carries the attributes of an outbox's event. Otherwise the message is an
    /// object with the attributes and the payload.
    pub has_outbox_attributes: bool,
}

/// The parts of a record on which its request depends. Each variant includes the earlier ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum Routing {
    /// All requests are alike.
    #[default]
    Fixed,
    /// The transport reads [`Route::is_delete`].
    MarksDeletes,
    /// Deletes have addresses of their own.
    SeparatesDeletes,
    /// Any address can depend on the table, the key or the operation.
    ByRecord,
}

/// The place to which a message is sent. A batch has only messages with equal addresses.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Address {
    /// The URL, subject or stream, if it is not the configured one.
    pub target: Option<String>,
    /// The names and values that are sent beside the body.
    pub attributes: Vec<(&'static str, String)>,
}

/// The parts of a request, other than its body, that depend on the record.
#[derive(Clone, Debug, Default)]
pub struct Route {
    /// The place to which the request is sent.
    pub address: Address,
    /// Whether the request deletes a row. In a batch, this describes the first event.
    pub is_delete: bool,
    /// Whether the request is a notice. See [`Addressing::of_notice`].
    pub is_notice: bool,
}

/// The parts of a record that an address can use.
pub struct RecordFacts<'a> {
    /// The topic from which the record was read.
    pub topic: &'a str,
    /// The table's qualified name, as the receiver knows it.
    pub table: Option<&'a str>,
    /// The message's operation. A record that is not a database change has none, unless it is a tombstone.
    pub operation: Option<Operation>,
    /// The facts that the body lacks, if the format is [`Format::Row`](crate::Format::Row).
    pub row: Option<RowFacts<'a>>,
    pub(crate) key: Option<&'a [u8]>,
}

impl<'a> RecordFacts<'a> {
    /// Parses the record's key. Returns `None` unless it is a JSON object.
    pub fn key(&self) -> Option<Image<'a>> {
        self.key.and_then(key_columns).and_then(Image::parse)
    }

    /// Returns true if the message deletes a row.
    pub const fn is_delete(&self) -> bool {
        matches!(self.operation, Some(Operation::Delete | Operation::Tombstone))
    }
}

/// The facts about a change that a plain row cannot express.
pub struct RowFacts<'a> {
    /// The columns whose values the row lacks.
    pub omitted: Vec<&'a str>,
    /// Whether the row has entered or left a `where`.
    pub transition: Option<FilterTransition>,
    /// Whether this is one of the two messages of an update that changes the key.
    pub is_key_change: bool,
}

/// The parts of an outbox's event that an address can use.
pub struct OutboxFacts<'a> {
    /// The topic that the outbox's template gives the event. Empty if that is not a valid name.
    pub topic: &'a str,
    /// The outbox's table, or `None` for a logical decoding message.
    pub table: Option<&'a str>,
    /// The event.
    pub event: &'a OutboxEvent,
}

/// Sends every message to the configured target.
pub(crate) struct SingleTarget;

impl Addressing for SingleTarget {
    fn layout(&self) -> Layout {
        Layout::default()
    }

    fn of_record(&self, _record: &RecordFacts<'_>) -> Result<Address, String> {
        Ok(Address::default())
    }

    fn of_outbox(&self, _event: &OutboxFacts<'_>) -> Result<Address, String> {
        Ok(Address::default())
    }

    /// The attribute keeps the notice out of batches of events, which must never be dropped with it.
    fn of_notice(&self) -> Address {
        Address { target: None, attributes: vec![("operation", "gap".to_owned())] }
    }
}
