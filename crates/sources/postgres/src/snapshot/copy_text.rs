//! Parses rows in COPY's text format into the same cells that the stream yields.
//!
//! The escapes are in the PostgreSQL manual, COPY, "Text Format".

use bytes::{BufMut as _, Bytes, BytesMut};
use memchr::{memchr, memchr_iter};

use crate::output::row::RowError;
use crate::pgoutput::{Cell, Tuple};

/// Parses one row of a table that has `columns` columns.
///
/// # Errors
/// When the row has a different number of values.
pub(crate) fn row(line: &Bytes, columns: usize) -> Result<Tuple, RowError> {
    // A table without columns has rows without values, which look like one empty value.
    if columns == 0 && line.is_empty() {
        return Ok(Tuple::default());
    }

    let mut cells = Vec::with_capacity(columns);
    let mut start = 0;
    let has_escapes = memchr(b'\\', line).is_some();
    for end in memchr_iter(b'\t', line).chain([line.len()]) {
        let field = line.slice(start..end);
        cells.push(match has_escapes.then(|| memchr(b'\\', &field)).flatten() {
            None => Cell::Text(field),
            Some(_) if field == "\\N" => Cell::Null,
            Some(_) => Cell::Text(unescaped(&field)),
        });
        start = end + 1;
    }

    if cells.len() == columns {
        Ok(Tuple(cells))
    } else {
        Err(RowError::Count { expected: columns, found: cells.len() })
    }
}

fn unescaped(field: &[u8]) -> Bytes {
    let mut text = BytesMut::with_capacity(field.len());
    let mut rest = field;
    while let [byte, after @ ..] = rest {
        rest = after;
        let (b'\\', [letter, after @ ..]) = (*byte, after) else {
            text.put_u8(*byte);
            continue;
        };
        rest = after;
        text.put_u8(match letter {
            b'b' => 0x08,
            b'f' => 0x0C,
            b'n' => b'\n',
            b'r' => b'\r',
            b't' => b'\t',
            b'v' => 0x0B,
            other => *other,
        });
    }
    text.freeze()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Escapes text as the server does (`CopyAttributeOutText`).
    fn escaped(text: &str) -> String {
        let mut out = String::new();
        for letter in text.chars() {
            match letter {
                '\\' => out.push_str("\\\\"),
                '\u{8}' => out.push_str("\\b"),
                '\u{c}' => out.push_str("\\f"),
                '\n' => out.push_str("\\n"),
                '\r' => out.push_str("\\r"),
                '\t' => out.push_str("\\t"),
                '\u{b}' => out.push_str("\\v"),
                other => out.push(other),
            }
        }
        out
    }

    fn value() -> impl Strategy<Value = Option<String>> {
        prop::option::of("([\\x08-\\x0d\\\\N]|[a-zы]){0,8}")
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

        #[test]
        fn any_rows_are_read_back(
            rows in prop::collection::vec(prop::collection::vec(value(), 3), 0..5),
        ) {
            let mut wire = String::new();
            for row in &rows {
                let fields: Vec<String> = row
                    .iter()
                    .map(|value| value.as_deref().map_or("\\N".to_owned(), escaped))
                    .collect();
                wire.push_str(&fields.join("\t"));
                wire.push('\n');
            }
            let line = |line: &str| row(&Bytes::copy_from_slice(line.as_bytes()), 3).unwrap();
            let read: Vec<Tuple> = wire.split_terminator('\n').map(line).collect();
            let cells = |row: &Vec<Option<String>>| {
                let cell = |value: &Option<String>| match value {
                    None => Cell::Null,
                    Some(text) => Cell::Text(Bytes::from(text.clone())),
                };
                Tuple(row.iter().map(cell).collect())
            };
            prop_assert_eq!(read, rows.iter().map(cells).collect::<Vec<_>>());
        }
    }

    #[test]
    fn rows_without_columns_are_rows() {
        assert_eq!(row(&Bytes::new(), 0), Ok(Tuple::default()));
        assert_eq!(row(&Bytes::new(), 1), Ok(Tuple(vec![Cell::Text(Bytes::new())])));
        assert!(row(&Bytes::from_static(b"a"), 0).is_err());
    }
}
