//! Confines the sink's settings to its own transactions, for a PostgreSQL target behind a pooler.
//! No I/O.
//!
//! A pooler can lend a server session to another client as soon as a transaction ends. Every request
//! therefore runs in a transaction that starts with `SET LOCAL`.

/// The state of a connection through a pooler.
pub(super) struct PooledTransactions {
    /// The statements that follow each `BEGIN`. Each ends with a semicolon.
    pub(super) settings: String,
    /// Whether the caller has begun a transaction, and has not ended it.
    pub(super) is_open: bool,
}

/// A request that begins or ends a transaction.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum TransactionControl<'a> {
    Begin {
        /// The request up to the end of its `BEGIN` statement.
        head: &'a str,
        /// The statements after it.
        rest: &'a str,
    },
    End,
}

impl<'a> TransactionControl<'a> {
    /// Classifies a request by its leading statements.
    pub(super) fn of(sql: &'a str) -> Option<Self> {
        let mut control = None;
        let mut start = 0;

        for statement in sql.split(';') {
            let end = start + statement.len();
            let mut words = statement.split_whitespace();
            match (words.next(), words.next()) {
                (Some("BEGIN"), _) => {
                    let rest = sql.get(end + 1..).unwrap_or_default();
                    return Some(Self::Begin { head: &sql[..end], rest });
                }
                (Some("COMMIT" | "ROLLBACK"), None) => control = Some(Self::End),
                _ => break,
            }
            start = end + 1;
        }

        control
    }
}

#[cfg(test)]
mod tests {
    use super::TransactionControl::{self, Begin, End};

    #[test]
    fn only_leading_statements_begin_or_end_a_pooled_transaction() {
        for (sql, expected) in [
            ("BEGIN", Some(Begin { head: "BEGIN", rest: "" })),
            ("BEGIN; SET LOCAL a = 1", Some(Begin { head: "BEGIN", rest: " SET LOCAL a = 1" })),
            ("ROLLBACK; BEGIN", Some(Begin { head: "ROLLBACK; BEGIN", rest: "" })),
            ("COMMIT", Some(End)),
            ("ROLLBACK", Some(End)),
            ("ROLLBACK TO keys; RELEASE keys", None),
            ("INSERT INTO t VALUES ('; COMMIT; BEGIN')", None),
            ("", None),
        ] {
            assert_eq!(TransactionControl::of(sql), expected, "{sql}");
        }
    }
}
