//! The [`Change`] type, in which every database source reports a row change, DDL or snapshot event.

use crate::schema::{Mask, SchemaChange, TableSchema};

/// One column of a row image. Values borrow from the source's read buffer or from a [`Scratch`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cell<'a> {
    /// The image does not include the column.
    Absent,
    /// The column kept its previous value, and the database did not send that value.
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

/// An error in converting a column value to the format that the connector is configured to write.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ValueError {
    /// A value cannot be converted. The fields are the column's name and the first 64 characters of
    /// the value.
    #[error("the value {value} of column {0:?} cannot be represented in the configured modes", value = highwater_connector::text::row_data(format_args!("{:?}", .1)))]
    Unrepresentable(String, String),
    /// A value does not fit its Kafka Connect schema, such as a NULL in a required field. The
    /// string is the field's name.
    #[error("the value of field {0:?} does not match its schema")]
    SchemaMismatch(String),
}

/// The column values of one row, before or after a change. Values are read on demand, so encoding a
/// row allocates nothing.
pub trait Row: Copy {
    /// The source's error for a row that cannot be delivered.
    type Error: From<ValueError>;

    /// Returns the cell of the column at `index` in the table's schema.
    ///
    /// # Errors
    /// When the database's value cannot be read.
    fn cell<'s>(&'s self, index: usize, scratch: &'s mut Scratch) -> Result<Cell<'s>, Self::Error>;

    /// Returns the value of the key column at `index`. If the value is missing, the record is
    /// written without a key.
    ///
    /// # Errors
    /// When the value cannot be read, or the source rejects a row whose key is incomplete.
    fn key_cell<'s>(
        &'s self,
        index: usize,
        scratch: &'s mut Scratch,
    ) -> Result<Cell<'s>, Self::Error> {
        self.cell(index, scratch)
    }

    /// Returns true if the column at this index is known to have the same value after an update as
    /// before it.
    ///
    /// The encoder then reuses the JSON text that it wrote for the old row.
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
        /// Whether the update changed the row's key. With one topic per table, such an update is
        /// written as a delete and an insert.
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
        /// The schema change as structured data. `None` if the statement changes nothing that
        /// Highwater tracks about the table.
        change: Option<&'a SchemaChange>,
    },
    /// Marks the start of a table's snapshot. The string is the snapshot's position in the
    /// database's log. Consumers discard their existing rows of the table (rule R2).
    SnapshotBegin(&'a str),
    /// Marks the end of a table's snapshot. The string is the snapshot's position in the database's
    /// log.
    SnapshotEnd(&'a str),
    /// A row was skipped because it cannot be delivered (rule R5).
    Gap {
        /// The code of the error that made the row undeliverable.
        code: &'a str,
        /// The reason that the row was skipped. It must not quote column values.
        what: &'a str,
    },
}

impl<R: Copy> Op<'_, R> {
    /// Returns the value of the change event's `op` field, such as `c` for an insert.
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

    /// Returns the row before the change and the row after it, where the operation has them.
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
    /// Returns true for an update that is known to change neither the key nor any column that
    /// consumers receive.
    ///
    /// The setting `skip.messages.without.change` drops such updates.
    pub fn changes_nothing(&self, table: &TableSchema) -> bool {
        let Self::Update { before: Some(before), after, key_changed: false } = self else {
            return false;
        };
        let mut old = Scratch::default();
        let mut new = Scratch::default();
        // A column with a constant mask looks the same whatever its value.
        let visible_columns =
            table.captured().filter(|(_, column)| !matches!(column.mask, Some(Mask::Constant(_))));
        visible_columns.chain(table.key_columns()).all(|(index, _)| {
            match (before.cell(index, &mut old), after.cell(index, &mut new)) {
                (_, Ok(Cell::Unchanged)) => true,
                (Ok(old), Ok(new)) => old == new && new != Cell::Unavailable,
                _ => false,
            }
        })
    }
}

/// The place of a row within a snapshot, such as first or last. It is written to the change event's
/// `source.snapshot` field.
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
    /// A record of a [baseline](crate::baseline). Its `source.snapshot` is that of `Incremental`.
    Baseline,
}

/// The log position, transaction and time of a change. They are written to the record's `hw` header
/// and to its value.
#[derive(Clone, Copy, Debug, Default)]
pub struct Origin<'a> {
    /// The name of the ordered stream of changes that this change belongs to (rule P5). `None` for
    /// snapshot rows, which have no order.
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
    /// The row's place within its snapshot, such as first or last. `None` for a change read from
    /// the database's log.
    pub snapshot: Option<SnapshotMark>,
    /// The two log positions that are written to the `source.sequence` field of a Debezium change
    /// event.
    pub sequence: Option<(u64, u64)>,
    /// The ordinal of this change among its transaction's changes to the same table, starting at 1.
    ///
    /// If it is `None`, the change event has no `transaction` block.
    pub table_order: Option<u64>,
    /// The `id` and `total_order` to write in the change event's `transaction` block. If `None`,
    /// they are `xid` and `index + 1`.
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
            Some(SnapshotMark::Incremental | SnapshotMark::Baseline) => "incremental",
        }
    }
}

/// The database-specific fields of a change event's `source` block, such as PostgreSQL's LSN.
pub trait SourceFields: Copy {
    /// Writes to `out` the value of each field that is listed in
    /// [`Format::source_fields`](crate::encode::Format).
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
    /// The table's schema at the time of the change.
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
