//! A backend with a few fixed statements, used by the tests of all three drivers.

use std::time::Duration;

use highwater_oracle_double::ColumnType as Type;
use highwater_oracle_double::{Backend, Column, Ora, Reply, Statements, Value};
use jiff::SignedDuration;
use jiff::civil::date;
use jiff::tz::Offset;

/// The scripted backend. The same type serves as each of its sessions.
#[derive(Default)]
pub(crate) struct Script {
    remembered: Vec<Value>,
}

impl Backend for Script {
    fn open(&self, service: &str, _user: &str) -> Result<Box<dyn Statements>, Ora> {
        match service {
            "CLOSED" => Err(Ora::new(1109, "database not open")),
            _ => Ok(Box::new(Self::default())),
        }
    }
}

impl Statements for Script {
    fn execute(&mut self, sql: &str, binds: &[Value]) -> Reply {
        match sql.trim_end() {
            "select 1 from dual" => echo(&[number(1)]),
            // The Node.js driver sends this query during logon.
            "SELECT DBTIMEZONE FROM DUAL" => echo(&[text("+00:00")]),
            "select * from every_type" => with_nulls(every_type()),
            "select * from lobs" => with_nulls(lobs()),
            "select * from series" => series((0..5000).map(Ok)),
            "select * from too_old" => {
                series((0..250).map(Ok).chain([Err(Ora::new(1555, "snapshot too old"))]))
            }
            "select * from misfit" => with_nulls(vec![(Type::Date, number(1))]),
            "select * from late" => {
                Reply::Slow(Duration::from_millis(20), Box::new(echo(&[number(1)])))
            }
            "select * from slow" => Reply::Slow(Duration::MAX, Box::new(Reply::Done)),
            "select * from cut" => Reply::Cut,
            "select * from remembered" => echo(&self.remembered),
            "begin remember(:1, :2); end;" => {
                self.remembered = binds.to_vec();
                Reply::Done
            }
            _ if sql.starts_with("select :1") => echo(binds),
            _ if sql.starts_with("alter session") => Reply::Done,
            _ => Reply::Failed(Ora::new(942, "table or view does not exist")),
        }
    }
}

fn number(number: impl ToString) -> Value {
    Value::Number(number.to_string())
}

fn text(text: impl Into<String>) -> Value {
    Value::Text(text.into())
}

fn every_type() -> Vec<(Type, Value)> {
    let time = date(2024, 2, 29).at(23, 59, 58, 123_456_789);
    vec![
        (Type::Number, number("-1234567890123456789012345678.0123456789")),
        (Type::Varchar, text("grüß 🌊")),
        (Type::NationalVarchar, text("水位 🌊")),
        (Type::Long, text("long")),
        (Type::Date, Value::Time(time)),
        (Type::Timestamp, Value::Time(time)),
        (Type::TimestampTz, Value::Zoned(time, Offset::constant(-5))),
        (Type::Raw, Value::Raw(vec![0, 1, 255])),
        (Type::BinaryFloat, Value::Float(1.5)),
        (Type::BinaryDouble, Value::Double(-0.1)),
        (Type::IntervalYearToMonth, Value::Months(-14)),
        (Type::IntervalDayToSecond, Value::Duration(SignedDuration::new(93_784, 500_000_000))),
        (Type::Rowid, text("AAAR3sAAEAAAACXAA/")),
    ]
}

fn lobs() -> Vec<(Type, Value)> {
    vec![
        (Type::Number, number(1)),
        (Type::Clob, text("ä🌊".repeat(50_000))),
        (Type::NationalClob, text("水🌊".repeat(1000))),
        (Type::Blob, Value::Raw(vec![29; 70_000])),
    ]
}

/// Returns the row twice, followed by a row of NULLs.
fn with_nulls(row: Vec<(Type, Value)>) -> Reply {
    let (kinds, values): (Vec<_>, Vec<_>) = row.into_iter().unzip();
    let nulls = vec![Value::Null; values.len()];
    Reply::Rows(columns(kinds), Box::new([values.clone(), values, nulls].into_iter().map(Ok)))
}

/// Returns rows in which one column always changes and the other often repeats, also across
/// fetches.
fn series(numbers: impl Iterator<Item = Result<u32, Ora>> + Send + 'static) -> Reply {
    let rows = numbers.map(|n| n.map(|n| vec![number(n), text(format!("group {}", n / 7))]));
    Reply::Rows(columns([Type::Number, Type::Varchar]), Box::new(rows))
}

/// Returns one row with these values.
fn echo(values: &[Value]) -> Reply {
    Reply::Rows(columns(values.iter().map(kind_of)), Box::new([Ok(values.to_vec())].into_iter()))
}

fn kind_of(value: &Value) -> Type {
    match value {
        Value::Null | Value::Text(_) => Type::Varchar,
        Value::Number(_) => Type::Number,
        Value::Raw(_) => Type::Raw,
        Value::Time(_) => Type::Timestamp,
        Value::Zoned(..) => Type::TimestampTz,
        Value::Float(_) => Type::BinaryFloat,
        Value::Double(_) => Type::BinaryDouble,
        Value::Months(_) => Type::IntervalYearToMonth,
        Value::Duration(_) => Type::IntervalDayToSecond,
    }
}

fn columns(kinds: impl IntoIterator<Item = Type>) -> Vec<Column> {
    kinds.into_iter().zip(1..).map(|(kind, at)| Column { name: format!("C{at}"), kind }).collect()
}
