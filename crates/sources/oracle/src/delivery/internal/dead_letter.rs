//! Dead letters: records of the rows and transactions that were skipped as configured, so that
//! nothing is dropped silently.

use std::sync::Arc;

use highwater_cdc::route::plain_record;
use highwater_connector::{Position, SourceRecord};

use super::record::Object;
use crate::delivery::error::verb;
use crate::delivery::output::Delivery;
use crate::schema::Layouts;
use crate::{Change, Committed, OracleError, RedoPoint, RedoRow, TableName, TransactionKey};

/// Replacement for redo SQL that may contain excluded or masked columns.
const WITHHELD: &str = "(withheld: the table has excluded or masked columns)";

/// The reason for a dead letter.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum DeadLetterKind {
    /// A row that cannot be decoded.
    DecodeError,
    /// A row for which LogMiner cannot produce a statement.
    UnsupportedRow,
    /// A transaction that was discarded because of its age.
    TransactionDiscarded,
}

impl DeadLetterKind {
    const fn text(self) -> &'static str {
        match self {
            Self::DecodeError => "decode-error",
            Self::UnsupportedRow => "unsupported-row",
            Self::TransactionDiscarded => "transaction-discarded",
        }
    }
}

/// An undelivered row or transaction, with the reason. Each text is truncated to 2,000 characters
/// when written.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DeadLetter {
    kind: DeadLetterKind,
    /// The affected transaction.
    key: TransactionKey,
    table: Option<TableName>,
    at: Option<RedoPoint>,
    /// Additional JSON members, in output order.
    members: Vec<(&'static str, String)>,
}

impl DeadLetter {
    /// Creates the dead letter for a committed change that cannot be decoded. Its SQL is withheld
    /// if `has_excluded` is true.
    pub(crate) fn change(
        committed: &Committed,
        change: &Change,
        error: &OracleError,
        has_excluded: bool,
    ) -> Self {
        let sql = if has_excluded { WITHHELD } else { &*change.sql };
        let mut members = vec![
            ("operation", verb(change.verb).to_owned()),
            ("sql_redo", sql.to_owned()),
            ("schema_version", change.table_version.to_string()),
            ("exception", error.code.to_string()),
            ("message", error.what.clone()),
        ];
        members.extend(committed.user.clone().map(|user| ("user", user)));
        Self {
            kind: DeadLetterKind::DecodeError,
            key: committed.key,
            table: Some((*change.table).clone()),
            at: Some(change.at),
            members,
        }
    }

    /// Creates the dead letter for a row that LogMiner cannot express as a statement. Its SQL is
    /// withheld if `has_excluded` is true.
    pub fn unsupported(row: &RedoRow, table: &TableName, has_excluded: bool) -> Self {
        let sql = row.sql_redo.as_deref();
        let sql = sql.map(|sql| if has_excluded { WITHHELD } else { sql });
        let optional = [
            ("status", Some(row.status.to_string())),
            ("info", row.info.clone()),
            ("sql_redo", sql.map(str::to_owned)),
            ("user", row.user.clone()),
        ];
        Self {
            kind: DeadLetterKind::UnsupportedRow,
            key: row.transaction,
            table: Some(table.clone()),
            at: Some(row.at),
            members: optional.into_iter().filter_map(|(name, text)| Some((name, text?))).collect(),
        }
    }

    /// Creates the dead letter for a transaction discarded at age `age_ms`, whose changes range
    /// from `first` to `last`.
    pub fn discarded(
        key: TransactionKey,
        (first, last): (RedoPoint, RedoPoint),
        changes: u64,
        age_ms: u64,
    ) -> Self {
        let members = vec![
            ("first_scn", first.scn.to_string()),
            ("last_scn", last.scn.to_string()),
            ("events", changes.to_string()),
            ("age_ms", age_ms.to_string()),
        ];
        Self { kind: DeadLetterKind::TransactionDiscarded, key, table: None, at: None, members }
    }
}

/// Returns true if the change's table has columns that are omitted from records, or if its version
/// is unknown.
pub(crate) fn has_excluded(layouts: &Layouts, change: &Change) -> bool {
    let version = layouts.numbered(&change.table, change.table_version);
    version.map_or(true, |version| layouts.has_excluded(version))
}

impl Delivery {
    /// Builds the record for a dead letter.
    pub(crate) fn dead_letter(
        &self,
        letter: &DeadLetter,
        position: Arc<dyn Position>,
        now_ms: i64,
    ) -> SourceRecord {
        let xid = letter.key.xid.to_string();
        let table = letter.table.as_ref();
        let address = letter.at.and_then(|at| at.address);
        let ssn = address.map(|address| address.ssn.to_string());
        let mut value = Object::default()
            .number("v", 1)
            .text("kind", letter.kind.text())
            .number("ts_ms", now_ms)
            .text("server", self.server())
            .number("con_id", i64::from(letter.key.container))
            .text("xid", &xid)
            .optional("pdb", table.and_then(|table| table.pdb.as_deref()))
            .optional("schema", table.map(|table| table.owner.as_str()))
            .optional("table", table.map(|table| table.table.as_str()))
            .optional("scn", letter.at.map(|at| at.scn.to_string()).as_deref())
            .optional("rs_id", address.map(|address| address.rs_id()).as_deref())
            .optional("ssn", ssn.as_deref());
        for (name, text) in &letter.members {
            value = value.text(name, text);
        }
        let key = Object::default().text("server", self.server()).text("xid", &xid).close();
        plain_record(&self.own_topics().dead_letters, key, value.close(), position)
    }
}
