//! Stale tables, whose rows at consumers may differ from the rows in the source database.

/// A table of which consumers have wrong rows until an operator requests a snapshot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StaleTable {
    /// The table's name, in the form that a snapshot request accepts.
    pub table: String,
    /// The cause, as a clause without row values.
    pub reason: String,
}
