//! Parses the redo rows that write large objects, XML documents and extended strings.
//! `LobAssembler` then joins the parsed pieces into row changes.

use std::borrow::Cow;

use super::OpenTransactions;
use crate::delivery::hash_of;
use crate::engine::Stopped;
use crate::engine::state::Schema;
use crate::mining::objects::CapturedObjects;
use crate::model::row::{Operation, RedoRow};
use crate::schema::{ColumnType, LayoutVersion, is_system_column};
use crate::statement::{
    self, Columns, Literal, RowStatement, StatementError, WrittenColumn, WrittenRow, read_lob,
    read_row, read_string_begin, read_string_write, read_xml_begin, read_xml_write,
};
use crate::transaction::lob::image::{ImageValue, RowImage};
use crate::transaction::lob::piece::{
    LobAssignment, LobData, LobEdit, LobHead, LobKind, LobLiteral, LobPiece, LobTarget, RowPiece,
};
use crate::transaction::lob::row_id::is_placeholder;
use crate::{Change, ColumnLayout, Image, RedoAddress, RedoPoint, TableName, TransactionKey, Verb};

impl OpenTransactions {
    /// Returns true if a change may be one of several redo rows of a statement that writes large
    /// objects.
    pub(in crate::engine) fn has_large_objects(
        &self,
        schema: &Schema,
        key: TransactionKey,
        change: &Change,
    ) -> bool {
        change.verb != Verb::Delete
            && (is_placeholder(&change.row_id) || self.lobs.is_open(key))
            && schema.has_column(change, ColumnLayout::has_pieces)
    }

    /// Processes a row change on a table that has large object columns. If the redo SQL cannot be
    /// parsed, the change is buffered as it is and causes an error when its transaction commits.
    pub(in crate::engine) fn process_row_piece(
        &mut self,
        schema: &Schema,
        key: TransactionKey,
        change: Change,
    ) -> Result<(), Stopped> {
        let quoting = self.settings.output.quoting;
        let version = schema.layouts.numbered(&change.table, change.table_version)?;
        let sql = change.sql.clone();
        let Ok(read) = read_row(&sql, quoting) else {
            self.close_large_objects(schema, key)?;
            return self.buffer_change(schema, key, change);
        };

        let columns = read.after.into_iter();
        let (large, after) = columns
            .partition::<Columns<'_>, _>(|(name, _)| version.column(name).is_some_and(is_large));
        let lobs = large.into_iter().filter_map(|(name, literal)| {
            let value = assigned(version.column(&name)?, literal);
            Some(LobAssignment { target: self.target(schema, version, &name)?, value })
        });
        let before = image(version, read.before);
        let after = image(version, after);
        let piece = RowPiece { before, after, lobs: lobs.collect(), change };
        let completed = self.lobs.row(key, piece);
        self.add_all(schema, key, completed)
    }

    /// Processes a piece of a large object, an XML document or an extended string.
    pub(in crate::engine) fn process_lob_piece(
        &mut self,
        schema: &Schema,
        objects: &CapturedObjects,
        row: RedoRow,
    ) -> Result<(), Stopped> {
        let Some(table) = objects.table_of(&row) else { return Ok(()) };
        let key = row.transaction;
        let operation = row.operation;
        let is_undo = row.is_undo;
        let mut change =
            schema.change_from_row(objects, row, Verb::Update, table, Image::Locator)?;
        let version = schema.layouts.numbered(&change.table, change.table_version)?;
        let sql = change.sql.clone();
        let (written, mut edit) = match read_piece(operation, &sql) {
            Ok(read) => read,
            Err(error) => (None, LobEdit::NotUnderstood(error.to_string())),
        };
        if let (Some(written), LobEdit::Begin) = (&written, &edit) {
            change.sql = written.to_sql().into();
        }
        if is_undo && !matches!(edit, LobEdit::Locator | LobEdit::NotUnderstood(_)) {
            edit = LobEdit::Undo;
        }

        let head = written.map(|WrittenColumn { column, row }| {
            let target = self.target(schema, version, &column).unwrap_or_else(|| {
                // A DDL that was not read yet may have added or dropped the column.
                edit = LobEdit::NotUnderstood(format!(
                    "the statement refers to column {column}, but schema version {} of the table has no \
                     large object column with that name",
                    version.number
                ));
                LobTarget { column: column.into_owned(), kind: LobKind::Text, is_captured: true }
            });
            LobHead { target, row: image(version, row.before) }
        });
        let completed = self.lobs.lob(key, LobPiece { change, head, edit });
        self.add_all(schema, key, completed)
    }

    /// Handles an INTERNAL row, which may mark the end of a statement that writes large objects.
    pub(in crate::engine) fn process_internal_row(
        &mut self,
        schema: &Schema,
        objects: &CapturedObjects,
        row: &RedoRow,
    ) -> Result<(), Stopped> {
        // A row without an address is read again with each step of its log.
        let is_end = !row.is_undo && row.at.address.is_some() && !is_placeholder(&row.row_id);
        // Such a row has no table name, and its object number is not documented.
        let table = objects.table_of(row).or_else(|| objects.table_of_row_id(row));
        if let Some(table) = table.filter(|_| rule!("lob.statement_end", is_end => false)) {
            self.end_statement(schema, row.transaction, &table, &row.row_id)?;
        }
        Ok(())
    }

    /// Returns true if a redo row without SQL belongs to the preceding change of the same table
    /// row.
    ///
    /// It belongs to that change if both are in the same redo record, or if it marks the end of a
    /// statement on an XML column. Any other redo row without SQL may represent a change that
    /// cannot be decoded, so it causes an error when its transaction commits.
    pub(in crate::engine) fn merge_empty_row(
        &mut self,
        schema: &Schema,
        key: TransactionKey,
        change: &Change,
    ) -> Result<bool, Stopped> {
        let Change { at, table, row_id, .. } = change;
        let buffered = self.buffer.get(key).and_then(|entry| entry.last_of(row_id));
        let previous = self.lobs.began(key, table, row_id).or(buffered);
        if rule!("row.empty", previous.is_some_and(|it| redo_record(it) == redo_record(*at)) => true)
        {
            return Ok(true);
        }
        let has_xml = schema.has_column(change, |it| it.column_type() == ColumnType::XmlType);
        match is_placeholder(row_id) {
            _ if !has_xml => Ok(false),
            true => Ok(self.lobs.began(key, table, row_id).is_some()),
            // After a restart, the journal may have supplied the statement without this row.
            false => Ok(self.end_statement(schema, key, table, row_id)?
                || (buffered.is_some() && self.journal.contains(key))),
        }
    }

    /// Processes a redo row that has no values and only marks the end of a statement that writes
    /// large objects. Returns false if the transaction has no such unfinished statement.
    pub(in crate::engine) fn end_statement(
        &mut self,
        schema: &Schema,
        key: TransactionKey,
        table: &TableName,
        row_id: &str,
    ) -> Result<bool, Stopped> {
        let Some(mut change) = self.lobs.end(key, table, row_id) else { return Ok(false) };
        // An undo row removes an UPDATE, but only downgrades a locator change, which may be several calls.
        if change.image == Image::Locator
            && let Some(update) = as_update(&change.sql)
        {
            (change.image, change.sql) = (Image::Statement, update.into());
        }
        self.buffer_change(schema, key, change).map(|()| true)
    }

    /// Completes a transaction's pending large object change and buffers it.
    pub(in crate::engine) fn close_large_objects(
        &mut self,
        schema: &Schema,
        key: TransactionKey,
    ) -> Result<(), Stopped> {
        let completed = self.lobs.close(key);
        self.add_all(schema, key, completed)
    }

    fn add_all(
        &mut self,
        schema: &Schema,
        key: TransactionKey,
        changes: impl IntoIterator<Item = Change>,
    ) -> Result<(), Stopped> {
        changes.into_iter().try_for_each(|change| self.buffer_change(schema, key, change))
    }

    /// Describes the column that a piece writes. Returns `None` if it cannot hold a large value.
    fn target(&self, schema: &Schema, version: &LayoutVersion, column: &str) -> Option<LobTarget> {
        if is_internal_column(version, column) {
            return Some(LobTarget {
                column: column.to_owned(),
                kind: LobKind::Binary,
                is_captured: false,
            });
        }
        Some(LobTarget {
            column: column.to_owned(),
            kind: large_kind(version, column)?,
            // A hashed value is kept until its change is buffered.
            is_captured: !schema.layouts.withholds(version, column)
                || hash_of(&self.settings.columns, version, version.column(column)?).is_some(),
        })
    }
}

/// Parses a redo row that writes part of a large object. Returns the column and table row that the
/// SQL names, if any, and the operation on the object.
fn read_piece(
    operation: Operation,
    sql: &str,
) -> Result<(Option<WrittenColumn<'_>>, LobEdit), StatementError> {
    Ok(match operation {
        Operation::LobLocator if sql.is_empty() => (None, LobEdit::Locator),
        Operation::XmlBegin => (Some(read_xml_begin(sql)?), LobEdit::Begin),
        Operation::StringBegin => (Some(read_string_begin(sql)?), LobEdit::Begin),
        Operation::XmlEnd | Operation::StringEnd => (None, LobEdit::End),
        Operation::StringWrite => {
            (None, LobEdit::Append(Some(text_bytes(read_string_write(sql)?.text))))
        }
        Operation::XmlWrite => match read_xml_write(sql)?.data {
            Literal::Raw(hex) => (None, LobEdit::Append(Some(bytes(&hex)))),
            Literal::Text(piece) if !piece.is_empty() => {
                (None, LobEdit::Append(Some(text_bytes(piece))))
            }
            // A piece without SQL_REDO also means NULL (Debezium's XmlWriteParser).
            _ => (None, LobEdit::Append(None)),
        },
        _ => {
            let read = read_lob(sql)?;
            let written = read.column.zip(read.row);
            (written.map(|(column, row)| WrittenColumn { column, row }), edit(read.piece))
        }
    })
}

/// Builds an UPDATE statement from a PL/SQL block that selects a large object's locator. The UPDATE
/// only identifies the table row; the new large object values are stored separately in the change.
fn as_update(block: &str) -> Option<String> {
    let block = read_lob(block).ok()?;
    let WrittenRow { owner, table, before, row_id } = block.row?;
    let after = vec![(block.column?, Literal::Unsupported)];
    Some(RowStatement { verb: Verb::Update, owner, table, before, after, row_id }.to_sql())
}

fn large_kind(version: &LayoutVersion, column: &str) -> Option<LobKind> {
    match version.column(column)?.column_type() {
        ColumnType::Clob | ColumnType::Nclob | ColumnType::XmlType => Some(LobKind::Text),
        ColumnType::Blob => Some(LobKind::Binary),
        ColumnType::Varchar2 | ColumnType::Nvarchar2 => Some(LobKind::String),
        _ => None,
    }
}

fn image(version: &LayoutVersion, columns: Columns<'_>) -> RowImage {
    let columns = columns.into_iter().filter(|(name, _)| !is_internal_column(version, name));
    columns.map(|(name, literal)| (name.into_owned(), image_value(literal))).collect()
}

fn image_value(literal: Literal<'_>) -> ImageValue {
    match literal {
        Literal::Null => ImageValue::Null,
        Literal::Raw(hex) => ImageValue::Bytes(bytes(&hex)),
        Literal::Text(text)
        | Literal::National(text)
        | Literal::Date { value: text, .. }
        | Literal::Timestamp { value: text, .. }
        | Literal::TimestampTz { value: text, .. }
        | Literal::YearToMonth(text)
        | Literal::DayToSecond(text)
        | Literal::Other(text) => ImageValue::Text(text.into_owned()),
        Literal::Json(inner) => image_value(*inner),
        Literal::Unsupported | Literal::EmptyClob | Literal::EmptyBlob => {
            ImageValue::Text(String::new())
        }
    }
}

fn assigned(column: &ColumnLayout, literal: Literal<'_>) -> LobLiteral {
    match literal {
        Literal::Null => LobLiteral::Null,
        Literal::Text(text) | Literal::National(text) => LobLiteral::Text(text.into_owned()),
        Literal::Raw(hex) => LobLiteral::Bytes(bytes(&hex)),
        _ if column.is_extended() || column.column_type() == ColumnType::XmlType => {
            LobLiteral::Unknown
        }
        _ => LobLiteral::Empty,
    }
}

fn edit(piece: statement::LobPiece<'_>) -> LobEdit {
    match piece {
        statement::LobPiece::Locator => LobEdit::Locator,
        statement::LobPiece::Write { data, amount, offset } => match data {
            Literal::Raw(hex) => {
                LobEdit::Write { offset, amount, data: LobData::Bytes(bytes(&hex)) }
            }
            Literal::Text(text) | Literal::National(text) => {
                LobEdit::Write { offset, amount, data: LobData::Text(text.into_owned()) }
            }
            _ => LobEdit::NotUnderstood("the write buffer is neither text nor RAW".to_owned()),
        },
        statement::LobPiece::Trim { length } => LobEdit::Trim { length },
        statement::LobPiece::Erase { amount, offset } => LobEdit::Erase { offset, amount },
    }
}

/// Decodes hexadecimal digits that were validated when the literal was parsed.
fn bytes(hex: &str) -> Vec<u8> {
    hex.as_bytes()
        .chunks(2)
        .map(|pair| pair.iter().fold(0, |byte, d| byte << 4 | hex_value(*d)))
        .collect()
}

/// Returns the address of the redo record that has a row. Its rows differ only in their SSN.
fn redo_record(at: RedoPoint) -> Option<RedoAddress> {
    at.address.map(|address| RedoAddress { ssn: 0, ..address })
}

/// Returns true if a column is stored outside its row. An update of a shorter string column is a
/// statement of its own.
fn is_large(column: &ColumnLayout) -> bool {
    column.column_type().is_lob() || column.is_extended()
}

fn text_bytes(text: Cow<'_, str>) -> Vec<u8> {
    text.into_owned().into_bytes()
}

/// Returns true for a column that Oracle has added for its own use.
fn is_internal_column(version: &LayoutVersion, name: &str) -> bool {
    is_system_column(name) && version.column(name).is_none()
}

fn hex_value(digit: u8) -> u8 {
    (digit as char).to_digit(16).unwrap_or_default() as u8
}
