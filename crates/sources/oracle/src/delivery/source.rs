//! The Oracle-specific fields in the `source` block of a change record.

use highwater_cdc::encode::Format;
use highwater_cdc::{FieldWriter, SourceFields};
use highwater_connector::Type;

use crate::{RedoAddress, RedoPoint, Scn};

const FIELDS: &[(&str, Type)] = &[
    ("txId", Type::String),
    ("scn", Type::String),
    ("commit_scn", Type::String),
    ("rs_id", Type::String),
    ("ssn", Type::Int64),
    ("redo_thread", Type::Int64),
    ("user_name", Type::String),
    ("row_id", Type::String),
    ("pdb", Type::String),
];

/// The fields of the `source` block in Debezium's Oracle connector, in Debezium's order.
pub(super) const DEBEZIUM_FIELDS: &[(&str, Type)] = &[
    ("txId", Type::String),
    ("scn", Type::String),
    ("commit_scn", Type::String),
    ("lcr_position", Type::String),
    ("rs_id", Type::String),
    ("ssn", Type::Int64),
    ("redo_thread", Type::Int32),
    ("user_name", Type::String),
    ("redo_sql", Type::String),
    ("row_id", Type::String),
    ("commit_ts_ms", Type::Int64),
    ("start_scn", Type::String),
    ("start_ts_ms", Type::Int64),
    ("txSeq", Type::Int64),
];

/// Returns the record format of the connector with this topic prefix.
pub(super) fn format(server: &str, placeholder: Option<String>) -> Format {
    let server = server.to_owned();
    Format { connector: "oracle", server, source_fields: FIELDS, placeholder, modes: None }
}

/// The information about a change's transaction that appears in the record's `source` block.
#[derive(Clone, Copy, Debug)]
pub(super) struct Transaction<'a> {
    pub(super) xid: &'a str,
    pub(super) commit: &'a RedoPoint,
    pub(super) user: Option<&'a str>,
    /// The commit time, in microseconds since 1970.
    pub(super) time_us: i64,
    /// The change's index in the transaction.
    pub(super) index: u64,
}

/// The location of a change in the redo. A snapshot row has only an SCN.
#[derive(Clone, Copy, Debug)]
pub(super) struct Source<'a> {
    pub(super) scn: Scn,
    pub(super) address: Option<RedoAddress>,
    pub(super) transaction: Option<Transaction<'a>>,
    /// The row's ROWID, if it is a real one.
    pub(super) row_id: Option<&'a str>,
    pub(super) pdb: Option<&'a str>,
    /// Whether the `source` block uses Debezium's fields ([`DEBEZIUM_FIELDS`]).
    pub(super) is_debezium: bool,
}

impl SourceFields for Source<'_> {
    fn write(&self, out: &mut impl FieldWriter) {
        let transaction = self.transaction;
        let mut digits = itoa::Buffer::new();
        out.text("txId", transaction.map(|it| it.xid));
        out.text("scn", Some(digits.format(self.scn.0)));
        out.text("commit_scn", transaction.map(|it| digits.format(it.commit.scn.0)));
        if self.is_debezium {
            out.text("lcr_position", None);
        }

        match self.address.map(|address| (address, short_rs_id(address))) {
            Some((_, Some(text))) => out.text("rs_id", str::from_utf8(&text).ok()),
            address => out.text("rs_id", address.map(|(it, _)| it.rs_id()).as_deref()),
        }

        out.integer("ssn", self.address.map(|address| address.ssn));
        out.integer("redo_thread", transaction.map(|it| it.commit.thread.0.into()));
        out.text("user_name", transaction.and_then(|it| it.user));
        if !self.is_debezium {
            out.text("row_id", self.row_id);
            return out.text("pdb", self.pdb);
        }

        out.text("redo_sql", None);
        out.text("row_id", self.row_id);
        out.integer(
            "commit_ts_ms",
            transaction.and_then(|it| (it.time_us / 1_000).try_into().ok()),
        );
        out.text("start_scn", None);
        out.integer("start_ts_ms", None);
        out.integer("txSeq", transaction.map(|it| it.index + 1));
    }
}

/// Formats a redo address as LogMiner's `RS_ID`. Returns `None` if a part exceeds its usual number
/// of digits.
///
/// This avoids `format!`, which would cost as much as encoding the rest of the row.
fn short_rs_id(address: RedoAddress) -> Option<[u8; 22]> {
    let mut digits = *b"0x000000.00000000.0000";
    let parts = [(2..8, address.sequence), (9..17, address.block), (18..22, address.byte.into())];
    for (place, mut number) in parts {
        for digit in digits.get_mut(place)?.iter_mut().rev() {
            *digit = b"0123456789abcdef"[(number & 15) as usize];
            number >>= 4;
        }
        (number == 0).then_some(())?;
    }
    Some(digits)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_rs_id_matches_the_general_formatter() {
        let address = |(sequence, block, byte)| RedoAddress { sequence, block, byte, ssn: 0 };
        for usual in [(0, 0, 0), (7, 8, 16), (0xff_ffff, 0xffff_ffff, 0xffff)].map(address) {
            assert_eq!(short_rs_id(usual).unwrap(), usual.rs_id().as_bytes());
        }
        for wide in [(0x100_0000, 1, 1), (1, 0x1_0000_0000, 1), (1, 1, 0x1_0000)].map(address) {
            assert_eq!(short_rs_id(wide), None);
        }
    }
}
