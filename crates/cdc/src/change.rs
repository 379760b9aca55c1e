//! The [`Change`] type, in which every database source reports a row change, DDL or snapshot event.

use crate::schema::{Mask, SchemaChange, TableSchema};

/// One column of a row image. Values borrow from the source's read buffer or from a [`Scratch`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cell<'a> {
    /// The image does not include the column.
    Absent,
    /// The statement did not change the value, and the database did not send it.
    Unchanged,
    /// The value may have changed, and the source cannot provide it.
    Unavailable,
    /// SQL NULL.
    Null,
    /// A value in the text syntax of the column's [`LogicalType`](crate::schema::LogicalType).
    Text(&'a str),
    /// The value of a binary column.
    Bytes(&'a [u8]),
}

/// A reusable buffer for a column value that a source must convert before it returns it as a
/// [`Cell`].
#[derive(Debug, Default)]
#[expect(missing_docs, reason = "one buffer for each kind of cell")]
pub struct Scratch {
    pub text: String,
    pub bytes: Vec<u8>,
}

/// A value cannot be represented under the connector's value modes.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ValueError {
    /// A value cannot be converted. The fields are the column's name and the first 64 characters of
    /// the value.
    #[error("the value {value} of column {0:?} cannot be represented in the configured modes", value = highwater_connector::text::row_data(format_args!("{:?}", .1)))]
    Unrepresentable(String, String),
    /// The field whose value does not fit its Connect schema, such as a NULL in a required field.
    #[error("the value of field {0:?} does not match its schema")]
    SchemaMismatch(String),
}

/// A row image. Cells are read on demand, so encoding a row allocates nothing.
pub trait Row: Copy {
    /// The source's error for a row that cannot be delivered.
    type Error: From<ValueError>;

    /// Returns the cell of the column at `index` in the table's schema.
    ///
    /// # Errors
    /// When the database's value cannot be read.
    fn cell<'s>(&'s self, index: usize, scratch: &'s mut Scratch) -> Result<Cell<'s>, Self::Error>;

    /// Returns the cell of a key column. A cell without a value leaves the record without a key.
    ///
    /// # Errors
    /// As [`cell`](Self::cell), and when the source rejects a row whose key is incomplete.
    fn key_cell<'s>(
        &'s self,
        index: usize,
        scratch: &'s mut Scratch,
    ) -> Result<Cell<'s>, Self::Error> {
        self.cell(index, scratch)
    }

    /// Returns true if this after image is known to have the same value in a column as the before
    /// image. The encoder then copies the text that it wrote for the before image.
    fn repeats_before(&self, _index: usize) -> bool {
        false
    }
}

impl Row for &[Cell<'_>] {
    type Error = ValueError;

    fn cell<'s>(&'s self, index: usize, _: &'s mut Scratch) -> Result<Cell<'s>, ValueError> {
        Ok(self.get(index).copied().unwrap_or(Cell::Absent))
    }
}

/// The operation on a table, with its row images.
#[derive(Clone, Copy, Debug)]
pub enum Op<'a, R> {
    /// A row was inserted.
    Create(R),
    /// A snapshot read a row.
    Read(R),
    /// A row was updated.
    Update {
        /// The old row, if the database logs it.
        before: Option<R>,
        /// The new row.
        after: R,
        /// Whether the update changed the row's key. Only per-table topics use this flag.
        key_changed: bool,
    },
    /// A row was deleted.
    Delete(R),
    /// The table was truncated.
    Truncate,
    /// The table's definition changed.
    Ddl {
        /// The SQL statement.
        statement: &'a str,
        /// Whether the source derived the statement by comparing two definitions.
        is_inferred: bool,
        /// The schema change as structured data. `None` if the statement does not alter the table's
        /// description.
        change: Option<&'a SchemaChange>,
    },
    /// A snapshot of the table begins at this source position. Consumers discard the rows that they
    /// have of the table (rule R2).
    SnapshotBegin(&'a str),
    /// The snapshot of the table, taken at this source position, is complete.
    SnapshotEnd(&'a str),
    /// A row was skipped because it cannot be delivered (rule R5).
    Gap {
        /// The code of the error.
        code: &'a str,
        /// The cause. It must not quote column values.
        what: &'a str,
    },
}

impl<R: Copy> Op<'_, R> {
    /// Returns the envelope's `op`.
    pub(crate) const fn code(&self) -> &'static str {
        match self {
            Self::Create(_) => "c",
            Self::Read(_) => "r",
            Self::Update { .. } => "u",
            Self::Delete(_) => "d",
            Self::Truncate => "t",
            Self::Ddl { .. } => "ddl",
            Self::SnapshotBegin(_) => "snapshot_begin",
            Self::SnapshotEnd(_) => "snapshot_end",
            Self::Gap { .. } => "gap",
        }
    }

    /// Returns the before and the after image.
    pub(crate) const fn images(&self) -> (Option<R>, Option<R>) {
        match *self {
            Self::Create(after) | Self::Read(after) => (None, Some(after)),
            Self::Update { before, after, .. } => (before, Some(after)),
            Self::Delete(before) => (Some(before), None),
            _ => (None, None),
        }
    }
}

impl<R: Row> Op<'_, R> {
    /// Returns true for an update that provably changes neither the key nor a delivered value.
    /// `skip.messages.without.change` leaves out such an update.
    pub fn changes_nothing(&self, table: &TableSchema) -> bool {
        let Self::Update { before: Some(before), after, key_changed: false } = self else {
            return false;
        };
        let (mut old, mut new) = (Scratch::default(), Scratch::default());
        let shown =
            table.captured().filter(|(_, column)| !matches!(column.mask, Some(Mask::Constant(_))));
        shown.chain(table.key_columns()).all(|(index, _)| {
            match (before.cell(index, &mut old), after.cell(index, &mut new)) {
                (_, Ok(Cell::Unchanged)) => true,
                (Ok(old), Ok(new)) => old == new && new != Cell::Unavailable,
                _ => false,
            }
        })
    }
}

/// The role of a row within a snapshot: the envelope's `source.snapshot`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SnapshotMark {
    /// The first row of a snapshot.
    First,
    /// The first row of a table other than the snapshot's first table.
    FirstOfTable,
    /// The last row of a table other than the snapshot's last table.
    LastOfTable,
    /// A snapshot row that is not marked as the first or last row of a table or snapshot.
    True,
    /// The last row of a snapshot.
    Last,
    /// A row of a snapshot that was requested while streaming.
    Incremental,
}

/// The position and time of a change. The `hw` header and the envelope are built from it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Origin<'a> {
    /// The name of the ordered sequence (lane) that the change belongs to (rule P5). Snapshot rows
    /// have none.
    pub lane: Option<&'a str>,
    /// The position of the commit or snapshot, as text that sorts in log order.
    pub position: &'a str,
    /// The index of the change among those that share its `position`.
    pub index: u64,
    /// The number of changes in the transaction, if it is known.
    pub count: Option<u64>,
    /// The transaction's id.
    pub xid: Option<&'a str>,
    /// The time of the commit or snapshot, in microseconds since 1970.
    pub time_us: i64,
    /// Set for the records of a snapshot.
    pub snapshot: Option<SnapshotMark>,
    /// Debezium's `source.sequence`.
    pub sequence: Option<(u64, u64)>,
    /// The number of this change among the transaction's changes to the same table, from 1. If it
    /// is set, the envelope has a `transaction` block.
    pub table_order: Option<u64>,
    /// Overrides the `id` and `total_order` of the envelope's `transaction` block. The defaults are
    /// `xid` and `index + 1`.
    pub block: Option<(&'a str, u64)>,
}

impl Origin<'_> {
    /// Returns the `id` and the `total_order` of the `transaction` block.
    pub(crate) fn transaction(&self) -> (&str, u64) {
        self.block.unwrap_or((self.xid.unwrap_or_default(), self.index + 1))
    }

    pub(crate) const fn snapshot_text(&self) -> &'static str {
        match self.snapshot {
            None => "false",
            Some(SnapshotMark::First) => "first",
            Some(SnapshotMark::FirstOfTable) => "first_in_data_collection",
            Some(SnapshotMark::LastOfTable) => "last_in_data_collection",
            Some(SnapshotMark::True) => "true",
            Some(SnapshotMark::Last) => "last",
            Some(SnapshotMark::Incremental) => "incremental",
        }
    }
}

/// The fields that one kind of database adds to the envelope's `source`.
pub trait SourceFields: Copy {
    /// Writes the fields that [`Format::source_fields`](crate::encode::Format) declares.
    fn write(&self, out: &mut impl FieldWriter);
}

/// A writer for the database-specific fields of the envelope's `source`. A value of `None` is
/// written as null.
pub trait FieldWriter {
    /// Adds a string field.
    fn text(&mut self, name: &'static str, value: Option<&str>);
    /// Adds an integer field.
    fn integer(&mut self, name: &'static str, value: Option<u64>);
}

/// One change to one table.
#[derive(Clone, Copy, Debug)]
pub struct Change<'a, R, S> {
    /// The operation and its rows.
    pub op: Op<'a, R>,
    /// The table, at the version that describes the rows.
    pub table: &'a TableSchema,
    /// The database's own id of the row, for tables keyed by it.
    pub row_id: Option<&'a str>,
    /// The position and time of the change.
    pub origin: Origin<'a>,
    /// The database-specific part of the envelope's `source`.
    pub source: S,
    /// The time at which the source processed the change, in microseconds since 1970.
    pub now_us: i64,
}
