//! The simulation's ground truth as JSON, one transaction or row per line.

use highwater_oracle::{TableName, Verb};
use serde_json::{Value, json};

use crate::truth::{CommittedChange, CommittedTransaction, DdlStatement, RowImage};

impl CommittedTransaction {
    /// Returns the transaction as JSON: thread, id, commit position and time, user, and changes.
    pub fn to_json(&self) -> Value {
        let address = self.commit.address;
        json!({
            "thread": self.commit.thread.0,
            "xid": self.key.to_string(),
            "scn": self.commit.scn.0,
            "rs_id": address.map(|address| address.rs_id()),
            "ssn": address.map(|address| address.ssn),
            "start_scn": self.start.0,
            "time_us": self.time_us,
            "user": self.user,
            "changes": self.changes.iter().map(CommittedChange::to_json).collect::<Vec<_>>(),
        })
    }
}

impl CommittedChange {
    /// Returns the change as JSON: table, verb, key, and the before and after images as far as the
    /// redo contains them.
    pub fn to_json(&self) -> Value {
        json!({
            "table": self.table.to_string(),
            "verb": verb(self.verb),
            "key": self.key,
            "before": self.before,
            "after": self.after,
            "lost": self.lost,
        })
    }
}

impl DdlStatement {
    /// Returns the DDL as JSON: its position, table and text, and the keys of the rows that it
    /// removed.
    pub fn to_json(&self) -> Value {
        json!({
            "thread": self.at.thread.0,
            "scn": self.at.scn.0,
            "rs_id": self.at.address.map(|address| address.rs_id()),
            "ssn": self.at.address.map(|address| address.ssn),
            "table": self.table.to_string(),
            "text": self.text,
            "removed": self.removed,
        })
    }
}

/// Returns a table row as JSON.
pub fn row_json(table: &TableName, row: &RowImage) -> Value {
    json!({ "table": table.to_string(), "row": row })
}

const fn verb(verb: Verb) -> &'static str {
    match verb {
        Verb::Insert => "insert",
        Verb::Delete => "delete",
        Verb::Update => "update",
    }
}
