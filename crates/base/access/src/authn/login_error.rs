//! Authentication errors.

/// The reason that a login failed. It does not reveal whether the user exists.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum LoginError {
    /// The user name or password is wrong.
    #[error("invalid user name or password")]
    Credentials,
    /// The message does not follow the mechanism's format.
    #[error("invalid authentication message: {0}")]
    Malformed(&'static str),
}
