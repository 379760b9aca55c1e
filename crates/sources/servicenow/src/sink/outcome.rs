//! The outcome of writing a record.

use highwater_connector::text::row_data;

use crate::answer::{Answer, Refusal};
use crate::error::Error;
use crate::row::Row;

pub(super) type Outcome = Result<Written, WriteFailure>;

#[derive(Debug, Default)]
pub(super) struct Written {
    pub(super) status: u16,
    pub(super) id: Option<String>,
    pub(super) request_id: Option<String>,
    /// The row that the instance returned in its response to the write.
    pub(super) row: Row,
}

impl From<Answer> for Written {
    fn from(Answer { status, request_id, result, .. }: Answer) -> Self {
        let row = Row::parse(&result);
        Self { status, id: row.text("sys_id").map(str::to_owned), request_id, row }
    }
}

/// Treats an error response as a successful write. Used when the table is already in the intended
/// state, such as after a 404 response to a delete.
impl From<Refusal> for Written {
    fn from(Refusal { status, request_id, .. }: Refusal) -> Self {
        Self { status, request_id, ..Self::default() }
    }
}

#[derive(Debug)]
pub(super) enum WriteFailure {
    /// A failure of this record only, which `behavior.on.api.errors` handles.
    Rejected(Rejection),
    /// A failure that would affect every record. It stops the task instead of sending the record to
    /// an error topic.
    Fatal(Error),
}

impl From<Error> for WriteFailure {
    fn from(error: Error) -> Self {
        Self::Fatal(error)
    }
}

impl From<Rejection> for WriteFailure {
    fn from(rejection: Rejection) -> Self {
        Self::Rejected(rejection)
    }
}

#[derive(Debug)]
pub(super) enum Rejection {
    /// The record cannot be converted into a request.
    Record(String),
    Refused(Refusal),
    Ambiguous(String),
    /// The response reports success, but its values differ from those that were sent.
    Unapplied(String),
}

impl Rejection {
    pub(super) const CLASSIFICATIONS: [&'static str; 8] = [
        "RECORD_ERROR",
        "PERMISSION",
        "NOT_FOUND",
        "CONFLICT",
        "RETRIES_EXHAUSTED",
        "REFUSED",
        "AMBIGUOUS",
        "NOT_APPLIED",
    ];

    pub(super) const fn classification(&self) -> &'static str {
        match self {
            Self::Record(_) => "RECORD_ERROR",
            Self::Refused(Refusal { status: 403, .. }) => "PERMISSION",
            Self::Refused(Refusal { status: 404, .. }) => "NOT_FOUND",
            Self::Refused(Refusal { status: 409 | 412, .. }) => "CONFLICT",
            Self::Refused(Refusal { status: 500, .. }) => "RETRIES_EXHAUSTED",
            Self::Refused(_) => "REFUSED",
            Self::Ambiguous(_) => "AMBIGUOUS",
            Self::Unapplied(_) => "NOT_APPLIED",
        }
    }

    pub(super) fn error(&self) -> Error {
        match self {
            Self::Record(why) | Self::Unapplied(why) => Error::Rejected(row_data(why)),
            Self::Refused(refusal) => {
                Error::Rejected(format!("the instance rejected the record: {refusal}"))
            }
            Self::Ambiguous(why) => Error::Ambiguous(row_data(why)),
        }
    }
}
