//! Cursors: open statements and their unfetched rows.

use crate::tns::call::binds::{Binds, Variable};
use crate::tns::datatype::rowid;
use crate::tns::wire::message;
use crate::tns::wire::writer::Writer;
use crate::tns::{Column, ColumnType, Ora, Rows, Value};

/// Maximum size of one response, in bytes. A fetch cannot return fewer rows instead, because
/// clients treat a short fetch as the last one.
const LONGEST_ANSWER: usize = 256 << 20;
const INTERNAL_ERROR: u32 = 600;
const OUT_OF_SEQUENCE: u32 = 1002;
pub(crate) const UNIMPLEMENTED: u32 = 3001;
const OUT_OF_MEMORY: u32 = 4030;

/// The encoded values of a row.
type Cells = Vec<Vec<u8>>;

#[derive(Default)]
pub(crate) struct Cursor {
    pub(crate) sql: String,
    pub(crate) binds: Binds,
    pub(crate) columns: Vec<Column>,
    pub(crate) defines: Vec<Variable>,
    pub(crate) rows: Option<Rows>,
    /// The last row sent. The next row omits the values that are unchanged.
    previous: Option<Cells>,
}

impl Cursor {
    pub(crate) fn new(sql: String) -> Self {
        Self { sql, ..Self::default() }
    }

    /// Stores the result of an execution. Returns true if the columns changed and must be described
    /// to the client.
    pub(crate) fn open(&mut self, columns: Vec<Column>, rows: Rows) -> bool {
        let changed = self.columns != columns;
        if changed {
            self.defines.clear();
        }
        (self.columns, self.rows, self.previous) = (columns, Some(rows), None);
        changed
    }

    /// Returns true if the client has not requested some LOB column inline.
    pub(crate) fn needs_locators(&self) -> bool {
        let inline = |at| self.defines.get(at).is_some_and(Variable::is_inline);
        self.columns.iter().enumerate().any(|(at, column)| column.kind.is_lob() && !inline(at))
    }

    /// Writes up to `count` rows. Returns true if the end of the rows was reached.
    pub(crate) fn fetch(&mut self, count: u64, out: &mut Writer) -> Result<bool, Ora> {
        if self.needs_locators() {
            return Err(Ora::new(UNIMPLEMENTED, "unimplemented feature: LOB locators"));
        }
        let rows = self.rows.take();
        let mut rows = rows.ok_or_else(|| Ora::new(OUT_OF_SEQUENCE, "fetch out of sequence"))?;
        for sent in 0..count {
            let Some(row) = rows.next() else { return Ok(true) };
            self.write_row(&row?, sent == 0, out)?;
        }
        self.rows = Some(rows);
        Ok(false)
    }

    fn write_row(&mut self, row: &[Value], first: bool, out: &mut Writer) -> Result<(), Ora> {
        if out.0.len() > LONGEST_ANSWER {
            return Err(Ora::new(OUT_OF_MEMORY, "out of process memory for so large a fetch"));
        }
        let cells = self.cells(row)?;
        let repeats = |at: usize| self.previous.as_ref().is_some_and(|row| row[at] == cells[at]);
        let changed: Vec<usize> = (0..cells.len()).filter(|at| !repeats(*at)).collect();
        self.announce(&changed, first, out);
        changed.iter().fold(out.byte(message::ROW), |out, at| out.raw(&cells[*at]));
        self.previous = Some(cells);
        Ok(())
    }

    /// Writes the bit vector of the columns that follow, even if all do. Otherwise the Rust driver
    /// would reuse the bit vector of the previous row.
    fn announce(&self, changed: &[usize], first: bool, out: &mut Writer) {
        let mut bits = vec![0; self.columns.len().div_ceil(8)];
        changed.iter().for_each(|at| bits[at / 8] |= 1 << (at % 8));
        if first {
            let bits = if self.previous.is_some() { &bits[..] } else { &[] };
            // Flags and four counters precede the bit vector. A ROWID follows it.
            out.byte(message::ROW_HEADER).zeros(5).counted(bits).zeros(1);
        } else {
            out.byte(message::CHANGED_COLUMNS).count(changed.len()).raw(&bits);
        }
    }

    fn cells(&self, row: &[Value]) -> Result<Cells, Ora> {
        if row.len() != self.columns.len() {
            return Err(internal(format!(
                "{} values for {} columns",
                row.len(),
                self.columns.len()
            )));
        }
        let fitting = |(value, column): (&Value, &Column)| {
            cell(value, column.kind).ok_or_else(|| internal(format!("{value:?} in {column:?}")))
        };
        row.iter().zip(&self.columns).map(fitting).collect()
    }
}

fn cell(value: &Value, kind: ColumnType) -> Option<Vec<u8>> {
    let mut out = Writer::default();
    match (value, kind) {
        (Value::Text(text), ColumnType::Rowid) => rowid::write(text, &mut out)?,
        _ => _ = out.string(&value.encode(kind)?),
    }
    // A value sent as LONG is followed by an indicator and a return code.
    out.zeros(if kind.is_lob() || kind == ColumnType::Long { 2 } else { 0 });
    Some(out.0)
}

/// Returns ORA-00600 for a bug in the backend.
fn internal(what: String) -> Ora {
    Ora::new(INTERNAL_ERROR, format!("internal error code, arguments: [{what}]"))
}
