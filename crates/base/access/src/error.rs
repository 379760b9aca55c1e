//! Errors from reading or changing users.

use std::path::PathBuf;

/// An error from reading or changing users, grants, tokens or certificate rules.
#[derive(Debug, thiserror::Error)]
pub enum AccessError {
    /// An I/O error on the users file or its directory.
    #[error("cannot use users file {path}: {source}")]
    File {
        /// Path of the users file.
        path: PathBuf,
        /// The operating system's error.
        source: std::io::Error,
    },
    /// The users file is world-readable, or writable by someone other than its owner.
    #[error(
        "users file {path} has mode {mode:03o}; it must not be world-readable and must be writable only by \
         its owner"
    )]
    Exposed {
        /// Path of the users file.
        path: PathBuf,
        /// The file's permission bits.
        mode: u32,
    },
    /// The users file cannot be parsed. The error does not quote the file, which contains keys.
    #[error("users file {path}, line {line}: {why}")]
    Invalid {
        /// Path of the users file.
        path: PathBuf,
        /// One-based line number.
        line: usize,
        /// Description of the error.
        why: String,
    },
    /// A user with this name already exists.
    #[error("user {name} already exists")]
    Exists {
        /// The duplicate user name.
        name: String,
    },
    /// No user has that name.
    #[error("user {name} does not exist")]
    Unknown {
        /// The unknown user name.
        name: String,
    },
    /// The user name is invalid.
    #[error("{name:?} is not a valid user name: {why}")]
    Name {
        /// The rejected name.
        name: String,
        /// The reason that the user name is invalid.
        why: &'static str,
    },
    /// The grant cannot be parsed.
    #[error("the grant {grant:?} {why}")]
    Grant {
        /// The rejected grant.
        grant: String,
        /// The reason that the grant is invalid.
        why: String,
    },
    /// The token label is invalid.
    #[error("{label:?} is not a valid token label: use 1 to 64 letters, digits, '-', '_' or '.'")]
    TokenLabel {
        /// The rejected label.
        label: String,
    },
    /// A token cannot be added because the user already has one with this label, or cannot be found
    /// because the user has none with this label.
    #[error("user {name} {why} {label}")]
    Token {
        /// The user's name.
        name: String,
        /// The token's label.
        label: String,
        /// Message text that states whether the token already exists or is missing.
        why: &'static str,
    },
    /// A certificate mapping rule is invalid.
    #[error("invalid certificate mapping rule {rule:?}: {why}")]
    SubjectRule {
        /// The rejected rule.
        rule: String,
        /// The reason that the rule is invalid.
        why: String,
    },
    /// The password is unacceptable. The error does not quote it.
    #[error("the password {why}")]
    Password {
        /// The reason that the password is unacceptable.
        why: String,
    },
}

impl AccessError {
    pub(crate) const FILE: &'static str = "USERS_FILE";

    /// Returns the error code, which is stable across releases.
    pub const fn code(&self) -> &'static str {
        match self {
            Self::File { .. } => Self::FILE,
            Self::Exposed { .. } => "USERS_FILE_EXPOSED",
            Self::Invalid { .. } => "USERS_FILE_INVALID",
            Self::Exists { .. } => "USER_EXISTS",
            Self::Unknown { .. } => "USER_NOT_FOUND",
            Self::Name { .. } => "USER_NAME_INVALID",
            Self::Grant { .. } => "GRANT_INVALID",
            Self::SubjectRule { .. } => "SUBJECT_RULE_INVALID",
            Self::TokenLabel { .. } => "TOKEN_LABEL_INVALID",
            Self::Token { .. } => "TOKEN_CONFLICT",
            Self::Password { .. } => "PASSWORD_UNFIT",
        }
    }
}
