//! The failure in another worker's status record: an error if Highwater wrote the record, or else
//! only a trace.

use std::fmt::Write as _;

use highwater_connector::remedy::Advice;
use serde::{Deserialize, Serialize};

/// Maximum number of characters in a text taken from a trace.
const MAX_CHARS: usize = 1_000;

/// The member `error` of a status record. It has the JSON form of a local error.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct StoredError {
    pub(crate) code: String,
    pub(crate) what: String,
    pub(crate) kept: String,
    #[serde(flatten)]
    pub(crate) remedy: Advice,
}

/// Returns the first line of a trace, such as an exception and its message.
pub(crate) fn headline(trace: &str) -> String {
    let line = trace.lines().next().unwrap_or_default().trim();
    let mut short: String = line.chars().take(MAX_CHARS).collect();
    if short.len() < line.len() {
        // Writing to a `String` cannot fail.
        let _ = write!(short, "… ({} bytes in total)", line.len());
    }
    short
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_headline_is_the_first_line_up_to_a_limit() {
        let java = "org.apache.kafka.connect.errors.ConnectException: Tolerance exceeded\n\tat a.B.c(D.java:1)";
        assert_eq!(
            headline(java),
            "org.apache.kafka.connect.errors.ConnectException: Tolerance exceeded"
        );

        let long = headline(&"é".repeat(MAX_CHARS + 1));
        assert!(long.ends_with("… (2002 bytes in total)") && long.len() < 2_100, "{long}");
    }
}
