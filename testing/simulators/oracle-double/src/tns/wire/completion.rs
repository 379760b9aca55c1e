//! The messages that end a response.

use crate::tns::Ora;
use crate::tns::wire::message::{self, FieldVersion};
use crate::tns::wire::writer::Writer;

/// Ends a successful call that has no cursor. No transaction is ever open.
pub(crate) fn write_status(out: &mut Writer) {
    out.byte(message::STATUS).zeros(2);
}

/// Writes the completion message of a call, with an optional error.
pub(crate) fn write(cursor: u64, error: Option<&Ora>, version: FieldVersion, out: &mut Writer) {
    /// Number of zero fields: error position, statement type, flags, a ROWID, counters and array
    /// errors.
    const UNUSED: usize = 21;
    let number = error.map_or(0, |error| error.number);
    // Status, sequence and row precede the error number, which is capped at two bytes here. Two
    // array fields follow.
    out.byte(message::COMPLETION).zeros(3).integer(number.min(u16::MAX.into())).zeros(2);
    // The row count comes last. Since 20c, the statement type and a checksum follow it.
    out.integer(cursor).zeros(UNUSED).integer(number).zeros(1);
    out.zeros(version.count(&[FieldVersion::V20; 2]));
    if let Some(error) = error.filter(|_| number != 0) {
        out.string(format!("{}\n", error.message).as_bytes());
    }
}
