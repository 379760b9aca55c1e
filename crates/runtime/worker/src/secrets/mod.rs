//! Resolves references to secrets (`${file:…}`), and removes secrets from messages.
//!
//! This module may import only from `plugins`.

pub(crate) mod providers;
mod redact;
pub(crate) mod redacting_task;
mod references;
mod vocabulary;

pub(crate) use providers::{Resolved, SecretProviders};
pub(crate) use redact::{MASK, Redactor};
pub(crate) use references::{UrlReference, has_reference, is_reference};
