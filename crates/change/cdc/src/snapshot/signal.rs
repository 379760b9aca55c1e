//! Signals: an operator's requests to a running source, sent as records in its signals topic.

use serde::Deserialize;

use super::check_condition;

/// The maximum size of a signal, in bytes.
const MAX_SIGNAL_BYTES: usize = 1 << 20;

type CheckCondition = fn(&str) -> Result<(), &'static str>;

/// The action that a signal requests.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "one variant for each signal type")]
pub enum Request {
    Snapshot { tables: Vec<String>, predicate: Option<String> },
    Baseline { tables: Vec<String> },
    Pause,
    Resume,
    Stop,
    RefreshTables,
    LogState,
}

/// The reason that a signal is not executed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// The source cannot execute the signal now.
    Rejected(String),
    /// The signal's type is unknown.
    Unknown(String),
    /// The signal is malformed.
    Invalid(String),
}

impl Refusal {
    /// Returns the status (`rejected`, `unknown` or `invalid`) and the explanation to report to the
    /// signal's sender.
    pub fn outcome_and_message(self) -> (&'static str, String) {
        match self {
            Self::Rejected(why) => ("rejected", why),
            Self::Unknown(why) => ("unknown", why),
            Self::Invalid(why) => ("invalid", why),
        }
    }
}

/// A parsed record of the signals topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Signal {
    /// The ID that the sender gave the signal. The response to the signal includes it.
    pub id: String,
    /// The signal's `type`, verbatim.
    pub kind: String,
    /// The request, or the reason that it cannot be executed.
    pub request: Result<Request, Refusal>,
}

/// A signal as it is written in the record's JSON.
#[derive(Deserialize)]
struct Written {
    #[serde(default)]
    id: serde_json::Value,
    #[serde(rename = "type")]
    kind: String,
    data: Option<Data>,
}

/// The `data` of a signal. Unknown members are rejected, because a misspelled one would change what
/// is read.
#[derive(Deserialize, Default)]
#[serde(default, deny_unknown_fields)]
struct Data {
    tables: Vec<String>,
    predicate: Option<String>,
    /// A free-text note for readers of the topic. The source ignores it.
    #[serde(rename = "reason")]
    _reason: serde::de::IgnoredAny,
}

impl Signal {
    /// Parses a signal from the JSON value of a record in the signals topic.
    pub fn read(value: &[u8]) -> Self {
        Self::read_with(value, check_condition)
    }

    /// Parses a signal from the JSON value of a record, and validates its SQL condition with
    /// `check`.
    pub(crate) fn read_with(value: &[u8], check: CheckCondition) -> Self {
        let written = match value.len() {
            ..=MAX_SIGNAL_BYTES => serde_json::from_slice(value).map_err(|error| error.to_string()),
            _ => Err(format!("the record is longer than {MAX_SIGNAL_BYTES} bytes")),
        };
        match written {
            Ok(Written { id, kind, data }) => Self {
                id: id.as_str().map_or_else(|| id.to_string(), str::to_owned),
                request: request(&kind, data.unwrap_or_default(), check),
                kind,
            },
            Err(why) => {
                let request = Err(Refusal::Invalid(format!("invalid signal: {why}")));
                Self { id: String::new(), kind: String::new(), request }
            }
        }
    }
}

fn request(kind: &str, data: Data, check: CheckCondition) -> Result<Request, Refusal> {
    match kind {
        "snapshot" => snapshot(data, check),
        "baseline" if data.predicate.is_none() => Ok(Request::Baseline { tables: data.tables }),
        "snapshot-pause" => Ok(Request::Pause),
        "snapshot-resume" => Ok(Request::Resume),
        "snapshot-stop" => Ok(Request::Stop),
        "refresh-tables" => Ok(Request::RefreshTables),
        "log-state" => Ok(Request::LogState),
        _ => Err(Refusal::Unknown(
            "valid types are snapshot, snapshot-pause, snapshot-resume, snapshot-stop, refresh-tables and \
             log-state"
                .to_owned(),
        )),
    }
}

fn snapshot(
    Data { tables, predicate, .. }: Data,
    check: CheckCondition,
) -> Result<Request, Refusal> {
    if tables.is_empty() {
        return Err(Refusal::Invalid("data.tables must list at least one table".to_owned()));
    }
    let checked = predicate.as_deref().map_or(Ok(()), check);
    checked.map_err(|fault| Refusal::Invalid(format!("data.predicate {fault}")))?;
    Ok(Request::Snapshot { tables, predicate })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(value: &str) -> &'static str {
        Signal::read(value.as_bytes())
            .request
            .map_or_else(|refusal| refusal.outcome_and_message().0, |_| "ok")
    }

    #[test]
    fn unknown_or_malformed_signals_are_rejected() {
        assert_eq!(outcome(r#"{"id":7,"type":"snapshot","data":{"tables":["A.B"]}}"#), "ok");
        assert_eq!(outcome(r#"{"type":"log-state","data":null}"#), "ok");
        assert_eq!(outcome(r#"{"type":"snapshots"}"#), "unknown");
        for invalid in [
            "snapshot",
            r#"{"type":"snapshot"}"#,
            r#"{"type":"snapshot","data":{"tables":["A.B"],"where":"ID = 1"}}"#,
            r#"{"type":"snapshot","data":{"tables":["A.B"],"predicate":"1=1) OR (1=1"}}"#,
        ] {
            assert_eq!(outcome(invalid), "invalid", "{invalid}");
        }
    }
}
