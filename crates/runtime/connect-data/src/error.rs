//! Data conversion errors.

/// The reason why a value cannot be converted.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DataError {
    /// Bytes or a value do not match the expected format or schema.
    #[error("{0}")]
    Unfit(String),
    /// The schema registry did not respond, or is temporarily unavailable.
    #[error("{0}")]
    RegistryUnreachable(String),
    /// The schema registry rejected the request.
    #[error("{0}")]
    RegistryRefused(String),
}

impl DataError {
    /// Creates an error for data that does not match its format or schema.
    pub fn unfit(what: impl Into<String>) -> Self {
        Self::Unfit(what.into())
    }

    /// Returns the stable error code.
    pub const fn code(&self) -> &'static str {
        match self {
            Self::Unfit(_) => "RECORD_UNCONVERTIBLE",
            Self::RegistryUnreachable(_) => "SCHEMA_REGISTRY_UNREACHABLE",
            Self::RegistryRefused(_) => "SCHEMA_REGISTRY_REFUSED",
        }
    }

    /// Returns true if the error is transient, so that a retry may succeed.
    pub const fn is_passing(&self) -> bool {
        matches!(self, Self::RegistryUnreachable(_))
    }
}
