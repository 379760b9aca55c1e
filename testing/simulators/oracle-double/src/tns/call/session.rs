//! A logged-on client: its cursors and its backend session.

use std::collections::HashMap;
use std::io;

use crate::tns::call::binds::Binds;
use crate::tns::call::cursor::{Cursor, UNIMPLEMENTED};
use crate::tns::call::execution::Execution;
use crate::tns::datatype::column;
use crate::tns::wire::completion;
use crate::tns::wire::link::{Link, cut};
use crate::tns::wire::message::FieldVersion;
use crate::tns::wire::writer::Writer;
use crate::tns::{Ora, Reply, Statements, Value};

/// Oracle's default for `open_cursors`.
pub(crate) const MOST_CURSORS: u64 = 300;
const TOO_MANY_CURSORS: u32 = 1000;
const INVALID_CURSOR: u32 = 1001;
const NO_DATA_FOUND: u32 = 1403;

/// The reason why a call failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error(transparent)]
    Ora(#[from] Ora),
    #[error("user requested cancel of current operation")]
    Break,
    #[error(transparent)]
    Link(#[from] io::Error),
}

pub(crate) struct Session {
    statements: Box<dyn Statements>,
    cursors: HashMap<u64, Cursor>,
    version: FieldVersion,
}

impl Session {
    pub(crate) fn new(statements: Box<dyn Statements>, version: FieldVersion) -> Self {
        Self { statements, cursors: HashMap::new(), version }
    }

    pub(crate) fn binds(&self, cursor: u64) -> Option<Binds> {
        self.cursors.get(&cursor).map(|cursor| cursor.binds.clone())
    }

    pub(crate) fn close(&mut self, cursors: &[u64]) {
        cursors.iter().for_each(|cursor| drop(self.cursors.remove(cursor)));
    }

    pub(crate) fn execute(
        &mut self,
        mut call: Execution,
        link: &mut Link,
        out: &mut Writer,
    ) -> Result<(), Failure> {
        let known = call.cursor != 0;
        let (id, mut cursor) = self.take_cursor(&mut call)?;
        let ended = self.advance(&mut cursor, call, link, out);
        // A client never learns the id of a new cursor whose first call fails, so it would not
        // close it.
        if known || ended.is_ok() {
            self.cursors.insert(id, cursor);
        }
        let end = ended?.then(|| Ora::new(NO_DATA_FOUND, "no data found"));
        completion::write(id, end.as_ref(), self.version, out);
        Ok(())
    }

    fn take_cursor(&mut self, call: &mut Execution) -> Result<(u64, Cursor), Ora> {
        let invalid = || Ora::new(INVALID_CURSOR, "invalid cursor");
        let parsed = call.sql.take().map(Cursor::new);
        if call.cursor == 0 {
            return Ok((self.free_id()?, parsed.ok_or_else(invalid)?));
        }
        let open = self.cursors.remove(&call.cursor).ok_or_else(invalid)?;
        Ok((call.cursor, parsed.unwrap_or(open)))
    }

    fn free_id(&self) -> Result<u64, Ora> {
        let free = (1..=MOST_CURSORS).find(|id| !self.cursors.contains_key(id));
        free.ok_or_else(|| Ora::new(TOO_MANY_CURSORS, "maximum open cursors exceeded"))
    }

    /// Runs the steps of a call. Returns true if the end of the rows was reached.
    fn advance(
        &mut self,
        cursor: &mut Cursor,
        call: Execution,
        link: &mut Link,
        out: &mut Writer,
    ) -> Result<bool, Failure> {
        if let Some(binds) = call.binds {
            if binds.of_plsql {
                binds.write_directions(out);
            }
            cursor.binds = binds;
        }
        if let Some(values) = &call.values {
            self.run(cursor, values, link, out)?;
            // The client learns of LOB columns only now, and must still define how to fetch them.
            if cursor.rows.is_none() || cursor.needs_locators() {
                return Ok(false);
            }
        } else if !call.defines.is_empty() {
            cursor.defines = call.defines;
        } else if call.rows == 0 {
            return Err(Ora::new(UNIMPLEMENTED, "unimplemented feature: parsing alone").into());
        }
        Ok(call.rows > 0 && cursor.fetch(call.rows, out)?)
    }

    fn run(
        &mut self,
        cursor: &mut Cursor,
        values: &[Value],
        link: &mut Link,
        out: &mut Writer,
    ) -> Result<(), Failure> {
        cursor.rows = None;
        let mut reply = self.statements.execute(&cursor.sql, values);
        let (columns, rows) = loop {
            match reply {
                Reply::Done => return Ok(()),
                Reply::Rows(columns, rows) => break (columns, rows),
                Reply::Failed(error) => return Err(error.into()),
                Reply::Slow(wait, _) if link.stirs_within(wait)? => return Err(Failure::Break),
                Reply::Slow(_, then) => reply = *then,
                Reply::Cut => return Err(cut().into()),
            }
        };
        if cursor.open(columns, rows) {
            column::describe(&cursor.columns, self.version, out);
        }
        Ok(())
    }
}
