//! Measures the cost of decoding redo SQL statements into values. `testing/benchmarks/Decode.java`
//! answers the same commands for the other side of the comparison.

use std::error::Error;
use std::hint::black_box;
use std::io::{self, BufRead, Write};
use std::sync::Arc;
use std::time::Duration;

use highwater_connector::Generation;
use highwater_oracle::delivery::Delivery;
use highwater_oracle::schema::{KeyRules, LastDdl, Layouts};
use highwater_oracle::statement::{Quoting, read_row};
use highwater_oracle::{
    Change, Cursor, Image, Marks, OracleError, RedoAddress, RedoPoint, RedoThread, Scn, TableName,
    Verb,
};
use rustix::time::{ClockId, clock_gettime};
use serde_json::Value;

use crate::settings;
use crate::table::{self, Row};

/// Number of distinct statements, a third each of INSERT, UPDATE and DELETE. Like real redo, they
/// do not fit in a core's caches.
const STATEMENTS: u64 = 30_000;

/// Writes the statements, one per line.
pub(crate) fn write_statements(out: &mut impl Write) -> io::Result<()> {
    (0..STATEMENTS).try_for_each(|number| writeln!(out, "{}", statement(number).1))
}

fn statement(number: u64) -> (Verb, String) {
    let (row, mut sql) = (Row { number: 1_000_000 + number, revision: 0 }, String::new());
    let verb = match number % 3 {
        0 => {
            row.insert(&mut sql);
            Verb::Insert
        }
        1 => {
            row.update(&mut sql);
            Verb::Update
        }
        _ => {
            row.delete(&mut sql);
            Verb::Delete
        }
    };
    // Without a semicolon, Debezium's parser loses the last value of a WHERE clause.
    sql.push(';');
    (verb, sql)
}

/// Runs one command per input line. `parse` parses every statement, `values` decodes the before and
/// after rows of each, and `dump` prints those rows. Each reply has the number of statements and
/// the thread's CPU time in nanoseconds.
pub(crate) fn answer(input: impl BufRead, out: &mut impl Write) -> Result<(), Box<dyn Error>> {
    let table = Arc::new(table::name());
    let changes: Vec<Change> = (0..STATEMENTS).map(|number| change(number, &table)).collect();
    let mut decoder = Decoder::new()?;
    for line in input.lines() {
        let took = match line?.as_str() {
            "parse" => parse(&changes)?,
            "values" => decoder.values(&changes)?,
            "dump" => decoder.dump(&changes, out)?,
            other => return Err(format!("{other} is no question").into()),
        };
        writeln!(out, "{STATEMENTS} {}", took.as_nanos())?;
        out.flush()?;
    }
    Ok(())
}

fn parse(changes: &[Change]) -> Result<Duration, highwater_oracle::statement::StatementError> {
    let began = cpu();
    for change in changes {
        black_box(read_row(black_box(&change.sql), Quoting::Strict)?);
    }
    Ok(cpu() - began)
}

/// Returns the CPU time that this thread has used.
fn cpu() -> Duration {
    let now = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(now.tv_sec.unsigned_abs(), u32::try_from(now.tv_nsec).unwrap_or(0))
}

/// A decoder that does the same work as the engine does to build a record.
struct Decoder {
    delivery: Delivery,
    layouts: Layouts,
}

impl Decoder {
    fn new() -> Result<Self, Box<dyn Error>> {
        let mut layouts = Layouts::new(KeyRules::default(), Arc::new(|_, _| false));
        let cursor = Cursor { scn: Scn(1), marks: Marks::None };
        layouts.begin(table::layout(), LastDdl::LongAgo, &cursor)?;
        let output = settings::engine(Generation::from_bits(1))?.output;
        Ok(Self { delivery: Delivery::new(output, &[]), layouts })
    }

    fn values(&mut self, changes: &[Change]) -> Result<Duration, OracleError> {
        let began = cpu();
        for change in changes {
            black_box(self.delivery.decode(black_box(change), &self.layouts)?);
        }
        Ok(cpu() - began)
    }

    /// Prints the before and after rows of each change.
    fn dump(
        &mut self,
        changes: &[Change],
        out: &mut impl Write,
    ) -> Result<Duration, Box<dyn Error>> {
        let began = cpu();
        for change in changes {
            let rows: Value =
                serde_json::from_slice(&self.delivery.decode(change, &self.layouts)?)?;
            let row = |name| rows.get(name).unwrap_or(&Value::Null);
            writeln!(out, "{} {}", row("before"), row("after"))?;
        }
        Ok(cpu() - began)
    }
}

fn change(number: u64, table: &Arc<TableName>) -> Change {
    let (verb, sql) = statement(number);
    Change {
        at: at(number),
        verb,
        table: Arc::clone(table),
        table_version: 1,
        row_id: "AAAR9zAAHAAAACrAAB".into(),
        image: Image::Statement,
        sql: sql.into(),
        lobs: Vec::new(),
    }
}

fn at(number: u64) -> RedoPoint {
    let address = RedoAddress { sequence: 7, block: number, byte: 16, ssn: 0 };
    RedoPoint { thread: RedoThread(1), scn: Scn(4_000 + number), address: Some(address) }
}
