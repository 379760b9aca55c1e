//! The messages that end an answer.

use crate::tns::Ora;
use crate::tns::wire::message::{self, FieldVersion};
use crate::tns::wire::writer::Writer;

/// Ends a call that has no cursor and went well. No transaction is ever open.
pub(crate) fn write_status(out: &mut Writer) {
    out.byte(message::STATUS).zeros(2);
}

/// Ends any call, with an error or without.
pub(crate) fn write(cursor: u64, error: Option<&Ora>, version: FieldVersion, out: &mut Writer) {
    /// The error's position, the kind of statement, flags, a ROWID, counters, errors of arrays.
    const UNUSED: usize = 21;
    let number = error.map_or(0, |error| error.number);
    // Status, sequence and row before the number, as far as two bytes hold it; two of arrays behind.
    out.byte(message::COMPLETION).zeros(3).integer(number.min(u16::MAX.into())).zeros(2);
    // The count of rows is last, and since 20c the kind of statement and a checksum.
    out.integer(cursor).zeros(UNUSED).integer(number).zeros(1);
    out.zeros(version.count(&[FieldVersion::V20; 2]));
    if let Some(error) = error.filter(|_| number != 0) {
        out.string(format!("{}\n", error.message).as_bytes());
    }
}
