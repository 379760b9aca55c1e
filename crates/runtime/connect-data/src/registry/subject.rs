//! Reads the versions of a subject, so that a writer registers only what the registry lacks.
//!
//! A *subject* is the registry's list of schema versions for the keys or the values of one topic.
//! The registry counts as *misconfigured* while its last response shows that the URL or the login
//! is wrong.

use std::sync::atomic::Ordering;

use highwater_net::http::{Method, StatusCode, percent_encode};
use serde::Deserialize;
use serde_json::Value as Json;

use super::exchange::Call;
use super::{MEDIA_TYPE, Registry, rejected};
use crate::error::DataError;

/// One version of a subject.
#[derive(Deserialize)]
pub(crate) struct SubjectVersion {
    pub(crate) id: u32,
    pub(crate) schema: String,
}

/// The right of an accepted login to a subject.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SubjectAccess {
    /// The login may read the subject, which need not exist.
    Readable,
    /// The login may not read the subject.
    Forbidden,
}

fn latest_path(subject: &str) -> String {
    format!("/subjects/{}/versions/latest", percent_encode(subject))
}

/// Treats a refusal as a missing schema. A login may have only the right to register, and any other
/// cause refuses the next request too.
fn unless_refused<T>(answer: Result<T, DataError>) -> Result<Option<T>, DataError> {
    match answer {
        Err(DataError::RegistryRefused(_)) => Ok(None),
        answer => answer.map(Some),
    }
}

impl Registry {
    /// Returns the id of a schema if the subject has it.
    pub(crate) async fn find(&self, subject: &str, schema: &str) -> Result<Option<u32>, DataError> {
        let register = false;
        unless_refused(self.id_of(subject, schema, register).await)
    }

    /// Returns the latest version if the subject has one.
    pub(crate) async fn latest(&self, subject: &str) -> Result<Option<SubjectVersion>, DataError> {
        let answer = unless_refused(self.call(Method::GET, &latest_path(subject), None).await)?;
        Ok(answer.and_then(|json: Json| serde_json::from_value(json).ok()))
    }

    /// Registers a schema that a look-up has just not found.
    pub(crate) async fn add(&self, subject: &str, schema: &str) -> Result<u32, DataError> {
        let was_misconfigured = self.is_misconfigured();
        let register = true;
        let added = self.id_of(subject, schema, register).await;
        // The look-up has proved the URL and the login, so a refusal concerns only this subject.
        if !was_misconfigured {
            self.is_misconfigured.store(false, Ordering::Relaxed);
        }
        added
    }

    /// Tests the URL and the login by reading a subject.
    pub(crate) async fn access_to(&self, subject: &str) -> Result<SubjectAccess, DataError> {
        let call = Call {
            method: Method::GET,
            path: latest_path(subject),
            media_type: MEDIA_TYPE,
            headers: Vec::new(),
            body: None,
        };
        let (status, text) = self.respond(&call).await?;
        match status {
            StatusCode::FORBIDDEN => Ok(SubjectAccess::Forbidden),
            StatusCode::NOT_FOUND if !self.is_misconfigured() => Ok(SubjectAccess::Readable),
            _ if !status.is_success() => Err(rejected(&call, status, &text)),
            _ => match serde_json::from_slice::<SubjectVersion>(&text) {
                Ok(_) => Ok(SubjectAccess::Readable),
                Err(_) => Err(self.not_a_registry(&call.path, "no schema")),
            },
        }
    }
}
