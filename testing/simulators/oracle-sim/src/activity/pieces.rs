//! Statements that a script writes row by row, to reproduce sequences that were recorded on real servers.
//!
//! The sequences of XML documents and extended strings are those of Debezium's tests for dbz#1960. Their
//! texts follow Debezium's parsers.

use std::sync::Arc;

use highwater_oracle::Operation;

use crate::logminer::lob::{LobCall, LobRow};
use crate::logminer::render::NO_ROW;
use crate::logs::record::{Content, Verbatim};
use crate::storage::column::quoted;
use crate::storage::table::Table;

/// One redo record of a statement on the row whose `ID` is 1.
#[derive(Clone, Copy, Debug)]
pub enum Piece<'a> {
    /// An INSERT with the placeholder ROWID. The text is its column list and values.
    Insert(&'a str),
    /// An UPDATE with the placeholder ROWID and these assignments.
    UpdateFirst(&'a str),
    /// An UPDATE with the real ROWID and these assignments. Without any, it has no `SQL_REDO`.
    Update(&'a str),
    /// Replaces the CLOB in a column.
    Clob(&'a str, &'a str),
    /// Writes to the start of the CLOB in the table's last column. Unlike the other pieces, it loses
    /// its column names if DDL follows before it is mined. The row must exist.
    LastClob(&'a str),
    /// Writes an XML document to a column. Each piece is an `SQL_REDO`.
    Xml(&'a str, &'a [&'a str]),
    /// Writes an extended string to a column, in these pieces.
    String(&'a str, &'a [&'a str]),
    /// The INTERNAL row that ends a statement.
    End,
    /// An undo row with this operation. It has no `SQL_REDO`, like the undo of an XML document.
    Undo(Operation),
}

impl Piece<'_> {
    /// Returns the rows of the record.
    pub(crate) fn contents(self, number: usize, table: &Table) -> Vec<Content> {
        let (object, real) = table.place(1, 1);
        if let Self::LastClob(text) = self {
            return Vec::from_iter(table.rows.values().take(1).map(|row| {
                Content::Lob(Arc::new(LobRow {
                    table: number,
                    layout: Arc::clone(&table.layout),
                    object,
                    column: table.layout.columns.len() - 1,
                    row: Arc::clone(&row.image),
                    row_id: NO_ROW.into(),
                    call: LobCall::Write { offset: 1, data: text.into() },
                }))
            }));
        }

        let has_row_id = matches!(self, Self::Update(_) | Self::End | Self::Undo(_));
        let name = &table.layout.name;
        let rows = self.rows(&format!("\"{}\".\"{}\"", name.owner, name.table));
        let content = |(operation, sql): (Operation, String)| {
            Content::Verbatim(Arc::new(Verbatim {
                table: number,
                layout: Arc::clone(&table.layout),
                object,
                row_id: if has_row_id { Arc::clone(&real) } else { NO_ROW.into() },
                operation,
                sql: Some(sql).filter(|sql| !sql.is_empty()),
                is_undo: matches!(self, Self::Undo(_)),
            }))
        };
        rows.into_iter().map(content).collect()
    }

    fn rows(self, table: &str) -> Vec<(Operation, String)> {
        const ROW: &str = "where \"ID\" = '1'";
        let bare = |operation| (operation, String::new());
        match self {
            Self::Insert(values) => {
                vec![(Operation::Insert, format!("insert into {table}{values}"))]
            }
            Self::Update("") => vec![bare(Operation::Update)],
            Self::UpdateFirst(set) | Self::Update(set) => {
                vec![(Operation::Update, format!("update {table} set {set} {ROW}"))]
            }
            Self::Clob(column, text) => {
                let (length, text) = (text.chars().count(), quoted(text));
                let head = format!(
                    "DECLARE \n loc_c CLOB; \nBEGIN\n select \"{column}\" into loc_c from {table} {ROW} for update;\n"
                );
                let write =
                    format!(" buf_c := {text};\n dbms_lob.write(loc_c, {length}, 1, buf_c);");
                vec![
                    bare(Operation::LobLocator),
                    (Operation::LobWrite, format!("{head}{write}\nEND;")),
                    (Operation::LobTrim, format!("{head} dbms_lob.trim(loc_c, {length});\nEND;")),
                ]
            }
            Self::Xml(column, pieces) => {
                let begin = format!("XML DOC BEGIN:  select \"{column}\" from {table} {ROW}");
                let writes = pieces.iter().map(|piece| (Operation::XmlWrite, (*piece).to_owned()));
                let begin = [(Operation::XmlBegin, begin)].into_iter();
                begin.chain(writes).chain([bare(Operation::XmlEnd)]).collect()
            }
            Self::String(column, pieces) => {
                let update = quoted(&format!("update {table} set \"{column}\" = :{column} {ROW};"));
                let begin = format!(
                    "DECLARE\n TempLob CLOB;\nBEGIN\n DBMS_LOB.CreateTemporary(TempLob, FALSE);\n Stmt := {update};"
                );
                let writes = pieces.iter().map(|piece| {
                    let (length, piece) = (piece.chars().count(), quoted(piece));
                    let append = format!("DBMS_LOB.WriteAppend(TempLob, {length}, buf_c);");
                    (Operation::StringWrite, format!("\n buf_c := {piece}; \n {append}\n"))
                });
                let begin = [(Operation::StringBegin, begin)].into_iter();
                begin.chain(writes).chain([bare(Operation::StringEnd)]).collect()
            }
            Self::LastClob(_) => Vec::new(),
            Self::End => vec![bare(Operation::Internal)],
            Self::Undo(operation) => vec![bare(operation)],
        }
    }
}
