//! Parses the trace in another worker's status: the error fields if Highwater wrote it, or the
//! first line if Kafka Connect did.

use std::fmt::Write as _;

use highwater_connector::text::ends_in_row_data;
use serde_json::{Value, json};

/// Maximum number of characters in a text taken from a trace.
const MAX_CHARS: usize = 1_000;

/// A Highwater error, parsed from the `trace` text in another worker's status.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct TraceError {
    pub(crate) code: String,
    pub(crate) what: String,
    pub(crate) kept: String,
    pub(crate) remedy: String,
}

impl TraceError {
    /// Returns the error's fields in the JSON form of a local error.
    pub(crate) fn json(&self) -> Value {
        let Self { code, what, kept, remedy } = self;
        json!({ "code": code, "what": what, "kept": kept, "do": remedy })
    }
}

/// Parses `CODE: what. Kept: kept. Do: remedy.`, the text form of an error. Returns `None` for any
/// other trace.
pub(crate) fn told(trace: &str) -> Option<TraceError> {
    let (code, rest) = trace.split_once(": ")?;
    let (rest, remedy) = rest.rsplit_once(". Do: ")?;
    let (what, kept) = rest.rsplit_once(". Kept: ")?;
    // Row data can contain the separators. A part that began inside it would not be marked as row data.
    if ends_in_row_data(what) || ends_in_row_data(rest) {
        return None;
    }
    let remedy = remedy.strip_suffix('.').unwrap_or(remedy);
    let [what, kept, remedy] = [what, kept, remedy].map(truncate);
    is_code(code).then(|| TraceError { code: code.to_owned(), what, kept, remedy })
}

/// Returns the first line of a trace, such as an exception and its message.
pub(crate) fn headline(trace: &str) -> String {
    truncate(trace.lines().next().unwrap_or_default().trim())
}

fn is_code(text: &str) -> bool {
    let fits =
        |byte: u8| byte.is_ascii_uppercase() || byte.is_ascii_digit() || b"_-".contains(&byte);
    (1..=64).contains(&text.len()) && text.bytes().all(fits)
}

fn truncate(text: &str) -> String {
    let mut short: String = text.chars().take(MAX_CHARS).collect();
    if short.len() < text.len() {
        // Writing to a `String` cannot fail.
        let _ = write!(short, "… ({} bytes in total)", text.len());
    }
    short
}

#[cfg(test)]
mod tests {
    use highwater_connector::{ConnectorError, ErrorKind};
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn error_trace_round_trips() {
        let error = ConnectorError::stop("X_1", ErrorKind::Data, "row 7: a. Kept: x", "mend it")
            .keeping("everything before it");
        let expected = TraceError {
            code: "X_1".to_owned(),
            what: "row 7: a. Kept: x".to_owned(),
            kept: "everything before it".to_owned(),
            remedy: "mend it".to_owned(),
        };
        assert_eq!(told(&error.to_string()), Some(expected));
    }

    #[test]
    fn a_truncated_trace_is_not_split_inside_row_data() {
        let key = highwater_connector::text::row_data("a. Kept: private. Do: private");
        let trace = ConnectorError::stop("CDC-3001", ErrorKind::Data, &key, "fix it").to_string();
        assert_eq!(told(&trace).map(|told| told.what), Some(key));
        assert_eq!(told(&trace[..trace.rfind("private").unwrap() + 7]), None);
    }

    #[test]
    fn java_exception_is_not_parsed_but_has_a_headline() {
        let java = "org.apache.kafka.connect.errors.ConnectException: Tolerance exceeded\n\tat a.B.c(D.java:1)";
        assert_eq!(told(java), None);
        assert_eq!(
            headline(java),
            "org.apache.kafka.connect.errors.ConnectException: Tolerance exceeded"
        );
        for odd in ["", ": ", "X_1: a", "x: a. Kept: b. Do: c.", "X 1: a. Kept: b. Do: c."] {
            assert_eq!(told(odd), None, "{odd:?}");
        }
        let long = headline(&"é".repeat(MAX_CHARS + 1));
        assert!(long.ends_with("… (2002 bytes in total)") && long.len() < 2_100, "{long}");
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

        #[test]
        fn arbitrary_trace_does_not_panic(trace in ".{0,200}") {
            let _ = (told(&trace), headline(&trace));
        }
    }
}
