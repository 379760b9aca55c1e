//! The crate's error type, and its conversion to the errors that operators see.

use std::{fmt, io};

use highwater_connector::remedy::RESTART;
use highwater_connector::{ConnectorError, DataError, ErrorKind, advice};
use highwater_net::http::causes;
use parquet::errors::ParquetError;

pub(crate) const UNAVAILABLE: &str = "ICEBERG_UNAVAILABLE";
pub(crate) const INVALID: &str = "ICEBERG_TABLE_INVALID";
pub(crate) const REJECTED: &str = "ICEBERG_REJECTED";
pub(crate) const ROLLED_BACK: &str = "ICEBERG_ROLLED_BACK";

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

#[derive(Clone, Debug)]
pub(crate) enum Error {
    /// The storage or the catalog failed in a way that a retry may fix.
    Unavailable(String),
    /// A file or a table does not exist.
    NotFound(String),
    /// A file is damaged, or uses a feature that is not supported.
    Invalid(String),
    /// The storage, the catalog or an allow-list denied a request.
    Rejected(String),
    /// An error that has its own code.
    Connector(Box<ConnectorError>),
}

impl Error {
    /// Prefixes the message with the file or operation that failed.
    #[must_use]
    pub(crate) fn context(mut self, subject: impl fmt::Display) -> Self {
        if let Self::Unavailable(what)
        | Self::NotFound(what)
        | Self::Invalid(what)
        | Self::Rejected(what) = &mut self
        {
            *what = format!("{subject}: {what}");
        }
        self
    }

    /// Recovers an error of this type that another library has wrapped.
    pub(crate) fn within(error: &(dyn std::error::Error + 'static)) -> Option<Self> {
        causes(error).find_map(|cause| cause.downcast_ref::<Self>()).cloned()
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unavailable(what)
            | Self::NotFound(what)
            | Self::Invalid(what)
            | Self::Rejected(what) => f.write_str(what),
            Self::Connector(error) => f.write_str(&error.what),
        }
    }
}

impl std::error::Error for Error {}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        let wrapped = error.get_ref().and_then(|inner| Self::within(inner));
        wrapped.unwrap_or_else(|| match error.kind() {
            io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => {
                Self::Invalid(error.to_string())
            }
            _ => Self::Unavailable(error.to_string()),
        })
    }
}

impl From<ParquetError> for Error {
    fn from(error: ParquetError) -> Self {
        let ParquetError::External(cause) = error else { return Self::Invalid(error.to_string()) };
        let wrapped = match cause.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
            Some(inner) => Self::within(inner),
            None => Self::within(&*cause),
        };
        // The storage wraps all of its failures, so any other I/O error comes from a decompressor.
        wrapped.unwrap_or_else(|| Self::Invalid(cause.to_string()))
    }
}

impl From<serde_json::Error> for Error {
    fn from(error: serde_json::Error) -> Self {
        Self::Invalid(format!("invalid JSON: {error}"))
    }
}

impl From<DataError> for Error {
    fn from(error: DataError) -> Self {
        Self::Invalid(error.to_string())
    }
}

impl From<ConnectorError> for Error {
    fn from(error: ConnectorError) -> Self {
        Self::Connector(Box::new(error))
    }
}

impl From<Error> for io::Error {
    fn from(error: Error) -> Self {
        Self::other(error)
    }
}

impl From<Error> for ParquetError {
    fn from(error: Error) -> Self {
        Self::External(Box::new(error))
    }
}

impl From<Error> for ConnectorError {
    fn from(error: Error) -> Self {
        let stop = |code, what: String, fix: &str| {
            let remedy = advice!("{fix}, then run: {RESTART}");
            Self::stop(code, ErrorKind::Sink, what, remedy)
        };
        let error = match error {
            Error::Connector(error) => return *error,
            Error::Unavailable(what) => Self::again(UNAVAILABLE, ErrorKind::Sink, what),
            Error::NotFound(what) | Error::Invalid(what) => {
                stop(INVALID, what, "restore the file, or undo the change to the table")
            }
            Error::Rejected(what) => {
                stop(REJECTED, what, "correct the credentials, permissions or settings")
            }
        };
        error.keeping("all committed rows and checkpoints, and all records in the log")
    }
}
