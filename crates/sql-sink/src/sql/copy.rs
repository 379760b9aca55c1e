//! Builds PostgreSQL's `COPY … FROM STDIN` for a group of new rows.
//!
//! The escapes are in the PostgreSQL manual, COPY, "Text Format".

use bytes::Bytes;

use super::{Step, Verb, join};

/// A `COPY` statement and its rows.
pub(crate) struct CopyIn {
    pub(crate) sql: String,
    pub(crate) data: Bytes,
}

impl CopyIn {
    /// Returns the `COPY` that has the effect of `step` if none of its keys exists, and otherwise
    /// fails. Returns `None` if there is no such statement.
    pub(crate) fn of(step: &Step<'_>) -> Option<Self> {
        let (binding, columns) = (step.binding, step.inserted());
        // COPY ignores rules, and does not store the values of a partition's key.
        let is_plain = !binding.table.is_linked && binding.list.is_none();
        if !is_plain || columns.is_empty() || !matches!(step.verb, Verb::Insert | Verb::Upsert) {
            return None;
        }
        let mut data = Vec::new();
        for (_, row) in &step.rows {
            push_line(&mut data, columns.iter().map(|at| row[*at].text()));
        }
        let names = join(columns, ", ", |at| binding.quoted(at).to_owned());
        Some(Self { sql: format!("COPY {} ({names}) FROM STDIN", binding.name), data: data.into() })
    }
}

fn push_line<'a>(data: &mut Vec<u8>, values: impl Iterator<Item = Option<&'a str>>) {
    for (at, value) in values.enumerate() {
        if at > 0 {
            data.push(b'\t');
        }
        match value {
            Some(text) => push_escaped(data, text.as_bytes()),
            None => data.extend_from_slice(br"\N"),
        }
    }
    data.push(b'\n');
}

fn push_escaped(data: &mut Vec<u8>, text: &[u8]) {
    // Without an early exit, the compiler checks many bytes at a time.
    if !text.iter().fold(false, |found, byte| found | (*byte == b'\\') | (*byte < b' ')) {
        return data.extend_from_slice(text);
    }
    for byte in text {
        match byte {
            b'\\' => data.extend_from_slice(br"\\"),
            b'\t' => data.extend_from_slice(br"\t"),
            b'\n' => data.extend_from_slice(br"\n"),
            b'\r' => data.extend_from_slice(br"\r"),
            other => data.push(*other),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_cannot_end_a_field_a_line_or_the_data() {
        let mut data = Vec::new();
        let values = [Some(""), None, Some(r"\N"), Some("a\tb\r\n\\.\n"), Some("é\u{1}")];
        push_line(&mut data, values.into_iter());
        assert_eq!(data, "\t\\N\t\\\\N\ta\\tb\\r\\n\\\\.\\n\té\u{1}\n".as_bytes());
    }
}
