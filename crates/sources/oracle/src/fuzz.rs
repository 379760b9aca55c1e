//! Fuzz targets (rule T5): one function per parser, run by `testing/fuzz`. Each accepts arbitrary
//! bytes. A panic, or high memory use for a small input, is a bug.

use std::collections::BTreeMap;

use highwater_connector::{SourceOffset, TableDescription};

use crate::position::Position;
use crate::schema::{DdlClass, LayoutVersion, classify, refreshes_objects};
use crate::settings::{Settings, definition, fingerprint};
use crate::statement::{
    Quoting, decode_line, read_ddl, read_lob, read_row, read_string_begin, read_string_write,
    read_xml_begin, read_xml_write,
};
use highwater_cdc::snapshot::Signal;

/// A fuzz target's name and function.
pub type FuzzEntry = (&'static str, fn(&[u8]));

/// All fuzz targets of this crate.
pub const ENTRIES: &[FuzzEntry] = &[
    ("oracle-statement", statement),
    ("oracle-lob", lob),
    ("oracle-xml", xml),
    ("oracle-string-32k", string_32k),
    ("oracle-ddl", ddl),
    ("oracle-decode-line", line),
    ("oracle-ddl-class", ddl_class),
    ("oracle-table-version", table_version),
    ("oracle-config", config),
    ("oracle-offset", offset),
    ("oracle-signal", signal),
];

/// Fuzzes the redo SQL parser. Relaxed parsing must agree with strict parsing, and parsed SQL must
/// round-trip. The offset of an error must lie within the text.
fn statement(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let relaxed = read_row(&text, Quoting::Relaxed);
    match read_row(&text, Quoting::Strict) {
        Ok(read) => {
            assert_eq!(relaxed.as_ref(), Ok(&read));
            assert_eq!(read_row(&read.to_sql(), Quoting::Strict).as_ref(), Ok(&read));
        }
        Err(fault) => assert!(fault.at <= text.len(), "{fault}"),
    }
}

fn signal(input: &[u8]) {
    let _ = Signal::read(input);
}

fn lob(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    if let Ok(read) = read_lob(&text) {
        let _ = read.piece.amount_differs();
    }
}

fn xml(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let _ = (read_xml_begin(&text), read_xml_write(&text));
}

fn string_32k(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let _ = (read_string_begin(&text), read_string_write(&text));
}

fn ddl(input: &[u8]) {
    let _ = read_ddl(&String::from_utf8_lossy(input));
}

/// Checks that any input line yields one line of JSON.
fn line(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    for quoting in [Quoting::Strict, Quoting::Relaxed] {
        let answer = decode_line(&text, quoting);
        let read = serde_json::from_str::<serde_json::Value>(&answer);
        assert!(read.is_ok_and(|read| read.is_object()) && !answer.contains('\n'), "{answer}");
    }
}

/// Checks that every DDL statement that changes a table's object numbers or name also makes the
/// miner stop reading and look up the captured objects again.
fn ddl_class(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let changes = matches!(
        classify(&text),
        DdlClass::Create | DdlClass::Drop | DdlClass::Rename { .. } | DdlClass::Partition
    );
    assert!(!changes || refreshes_objects(&text));
}

/// Checks that a stored table description round-trips.
fn table_version(input: &[u8]) {
    let Ok(stored) = serde_json::from_slice::<TableDescription>(input) else { return };
    let Ok(version) = LayoutVersion::read(&stored) else { return };
    let again = LayoutVersion::read(&version.description(("", 0), |_| false));
    assert_eq!(again, Ok(version));
}

/// Fuzzes the offset parser. Any offset that parses must have an explanation for operators, and
/// must be unchanged after it is written and parsed again.
fn offset(input: &[u8]) {
    let Ok(stored) = serde_json::from_slice::<SourceOffset>(input) else { return };
    let Ok(position) = Position::read(&stored) else { return };
    assert!(!position.explain().is_empty());
    assert_eq!(
        Position::read(&position.write()).map(|again| again.cursor()),
        Ok(position.cursor())
    );
}

fn config(input: &[u8]) {
    let Ok(values) = serde_json::from_slice::<BTreeMap<String, String>>(input) else { return };
    if let Ok(config) = definition().parse(&values, &[]) {
        let _ = (Settings::new(&config), fingerprint(&config));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs the fuzz targets on every prefix of each case's SQL, and the line decoder on a
    /// truncated line.
    #[test]
    fn no_prefix_of_a_case_panics() {
        for case in include_str!("../tests/oracle/cases/sql_redo.jsonl").lines() {
            let sql = serde_json::from_str::<serde_json::Value>(case).unwrap()["sql"].clone();
            let sql = sql.as_str().unwrap();
            for end in 0..=sql.len() {
                ENTRIES.iter().for_each(|(_, run)| run(&sql.as_bytes()[..end]));
            }
            line(&case.as_bytes()[..case.len() / 2]);
        }
    }
}
