//! Classification of driver errors.

use highwater_oracle::mining::ora::OraClasses;
use highwater_oracle::{ErrorClass, SessionError};
use oracledb::{Error, ErrorKind};

/// A statement's error, and whether the connection remains usable.
pub(crate) enum Failure {
    /// The database returned the error, and the connection is usable.
    Refused(SessionError),
    /// The connection is in an unknown state, and part of a response may still arrive.
    Broken(SessionError),
}

impl Failure {
    pub(crate) fn of(error: &Error, classes: &OraClasses) -> Self {
        let class = match error.kind() {
            ErrorKind::DbError(db_error) => {
                let mut error = classes.read(db_error.message().trim_end());
                // A package that the user may not execute is reported as an undeclared identifier.
                if error.class == ErrorClass::Unknown && error.message.contains("PLS-00201") {
                    error.class = ErrorClass::Privilege;
                }
                return Self::Refused(error);
            }
            // `UnableToRecover` is a timeout in which the server does not answer the cancel
            // request.
            ErrorKind::CallTimeoutExceeded | ErrorKind::UnableToRecover => ErrorClass::Timeout,
            // A retry would fail again on the same rows.
            ErrorKind::InvalidEncodedString
            | ErrorKind::ColumnTruncated(..)
            | ErrorKind::NotImplemented(_)
            | ErrorKind::ParseError(..)
            | ErrorKind::UnsupportedConversion(..)
            | ErrorKind::UnsupportedDbType(_)
            | ErrorKind::WrongNumPositionalBinds(..) => ErrorClass::Unknown,
            _ => ErrorClass::Transient,
        };
        Self::Broken(SessionError::new(class, error.to_string()))
    }
}

/// Classifies a logon error. A service that the listener does not know is transient, because its
/// instance may be down.
pub(crate) fn classify_logon_error(error: &Error, classes: &OraClasses) -> SessionError {
    let class = match error.kind() {
        ErrorKind::DbError(db_error) => return classes.read(db_error.message().trim_end()),
        ErrorKind::InvalidConnectString(..)
        | ErrorKind::InvalidDescriptorNode(..)
        | ErrorKind::InvalidNetworkName(_)
        | ErrorKind::NoConfigDir
        | ErrorKind::NoCredentials
        | ErrorKind::NotImplemented(_)
        | ErrorKind::ParseError(..)
        | ErrorKind::PemFileOperation
        | ErrorKind::TlsOperation
        | ErrorKind::TnsAliasNotFound(..)
        | ErrorKind::WalletPasswordMissingOrInvalid(..)
        | ErrorKind::WalletPrivateKeyInvalid(_)
        | ErrorKind::WalletUnreadable(_) => ErrorClass::Unfit,
        // The TLS handshake runs in the first write, so its failure looks like a network error.
        _ if error.to_string().contains("invalid peer certificate") => ErrorClass::Unfit,
        _ => ErrorClass::Transient,
    };
    SessionError::new(class, error.to_string())
}

/// Classifies a panic during logon. The driver panics on server features that it does not support.
pub(crate) fn classify_logon_panic(panic_message: &str) -> SessionError {
    // The `unwrap` fails on a challenge field that only the 12c verifier has.
    if !["not yet implemented", "Option::unwrap"].iter().any(|known| panic_message.contains(known))
    {
        return SessionError::new(
            ErrorClass::Transient,
            format!("the driver failed: {panic_message}"),
        );
    }
    let message = format!(
        "the server requires a feature that the driver does not support ({panic_message}). If the server requires \
         native network encryption, use TLS instead. If the user has no 12c password verifier, reset the \
         password"
    );
    SessionError::new(ErrorClass::Unfit, message)
}
