//! The calls that run a statement: a full execute, or a re-execute with only new bind values.

use std::io;

use crate::tns::Value;
use crate::tns::call::binds::{Binds, Variable};
use crate::tns::wire::message::FieldVersion;
use crate::tns::wire::reader::Field::{Byte, Integer, Pointer};
use crate::tns::wire::reader::{Reader, malformed, text};

const EXECUTE: u64 = 0x20;
const FETCH: u64 = 0x40;
const PLSQL_BINDS: u64 = 0x400;
/// Indexes into the list of controls.
const ITERATIONS: usize = 1;
const IS_QUERY: usize = 7;

/// A client's request on a cursor. The steps run in the order of the fields.
#[derive(Default)]
pub(crate) struct Execution {
    /// The cursor id. Zero requests a new cursor.
    pub(crate) cursor: u64,
    /// A statement to parse.
    pub(crate) sql: Option<String>,
    pub(crate) binds: Option<Binds>,
    /// The bind values. The statement is executed if this is `Some`, even if the list is empty.
    pub(crate) values: Option<Vec<Value>>,
    pub(crate) defines: Vec<Variable>,
    /// Number of rows to fetch.
    pub(crate) rows: u64,
}

/// The fixed part of a full execute call, with the lengths of the variable parts.
struct Head {
    options: u64,
    cursor: u64,
    sql_length: u64,
    controls: u64,
    rows: u64,
    binds: u64,
    defines: u64,
}

impl Head {
    fn read(input: &mut Reader, version: FieldVersion) -> io::Result<Self> {
        let (options, cursor) = (input.integer()?, input.integer()?);
        let (sql_length, controls) = (input.pointer()?, input.pointer()?);
        // Pointers for returned controls, and the size of the row buffer.
        input.skip(&[Byte, Byte, Integer])?;
        let (rows, _longest_long, binds) = (input.integer()?, input.integer()?, input.pointer()?);
        // Fields for the application context, the transaction and keywords.
        input.skip(&[Byte; 5])?;
        let defines = input.pointer()?;
        Self::skip_rest(input, version)?;
        Ok(Self { options, cursor, sql_length, controls, rows, binds, defines })
    }

    fn skip_rest(input: &mut Reader, version: FieldVersion) -> io::Result<()> {
        // Fields for change notification and array row counts.
        input.skip(&[Integer, Byte, Byte, Pointer, Pointer, Integer, Pointer, Byte])?;
        // The statement's signature and its SQL_ID.
        input.skip_if(version >= FieldVersion::V12_2, &[Pointer, Pointer, Byte])?;
        input.skip_if(version >= FieldVersion::SHARDING, &[Pointer])
    }
}

impl Execution {
    pub(crate) fn read(input: &mut Reader, version: FieldVersion) -> io::Result<Self> {
        let head = Head::read(input, version)?;
        let asks = |option| head.options & option != 0;
        let sql = Some(text(input.announced(head.sql_length)?)?).filter(|sql| !sql.is_empty());
        let controls = input.list(head.controls, Reader::integer)?;
        if controls.get(IS_QUERY) == Some(&0) {
            once(controls[ITERATIONS])?;
        }
        let defines = input.list(head.defines, |input| Variable::read(input, version))?;
        let variables = input.list(head.binds, |input| Variable::read(input, version))?;
        let binds = asks(EXECUTE).then_some(Binds { variables, of_plsql: asks(PLSQL_BINDS) });
        let values = binds.as_ref().map(|binds| binds.values(input)).transpose()?;
        let rows = if asks(FETCH) { head.rows } else { 0 };
        Ok(Self { cursor: head.cursor, sql, binds, values, defines, rows })
    }

    /// Reads the rest of a re-execute call, after the cursor id. `fetches` is true if the call
    /// includes the first fetch.
    pub(crate) fn read_again(
        input: &mut Reader,
        cursor: u64,
        binds: &Binds,
        fetches: bool,
    ) -> io::Result<Self> {
        let count = input.integer()?;
        let rows = if fetches { count } else { once(count).map(|()| 0)? };
        // Two words of options.
        input.skip(&[Integer, Integer])?;
        Ok(Self { cursor, values: Some(binds.values(input)?), rows, ..Self::default() })
    }

    pub(crate) fn read_fetch(input: &mut Reader) -> io::Result<Self> {
        Ok(Self { cursor: input.integer()?, rows: input.integer()?, ..Self::default() })
    }
}

fn once(iterations: u64) -> io::Result<()> {
    if iterations > 1 { Err(malformed("arrays of binds are not implemented")) } else { Ok(()) }
}
