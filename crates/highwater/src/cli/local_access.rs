//! The files and variables that a connector's configuration may use in a command without a server.

use std::path::PathBuf;

use highwater_connector::AllowedPaths;
use highwater_worker::SecretProviders;

/// Returns an `AllowedPaths` that permits every path. A local command needs no restriction beyond
/// the operating system's file permissions.
pub(crate) fn allow_all_paths() -> AllowedPaths {
    AllowedPaths::new("the file system", [PathBuf::from("/")])
}

/// Returns secret providers that can read all files and environment variables of the command's
/// user.
pub(crate) fn local_secrets() -> SecretProviders {
    let variables = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    SecretProviders::new(allow_all_paths(), "the environment", variables)
}
