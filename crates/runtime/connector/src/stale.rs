//! Stale tables, whose rows at consumers may differ from the rows in the source database.

/// A table whose delivered rows may differ from the source database until an operator requests a
/// new snapshot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StaleTable {
    /// The table's name, in the form that a snapshot request accepts.
    pub table: String,
    /// A short phrase that says why the table's delivered rows may be wrong. It must not contain
    /// row values.
    pub reason: String,
}
