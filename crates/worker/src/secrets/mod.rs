//! References to secrets (`${file:…}`), their resolution, and the removal of secrets from messages.
//! Uses `plugins`.

pub(crate) mod providers;
mod redact;
pub(crate) mod redacting_task;
mod references;

pub(crate) use providers::{Resolved, SecretProviders};
pub(crate) use redact::{MASK, Redactor};
pub(crate) use references::{has_reference, is_reference};
