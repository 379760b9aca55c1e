//! The addresses and files that the IAM logins of this process may use (rule A4).
//!
//! The policy belongs to the process, as its AWS identity does. Connectors, audits and checks build
//! their logins in many places, but each of them gets its token only after this check.

use std::path::Path;
use std::sync::{Arc, PoisonError, RwLock};

use highwater_connector::AllowedPaths;

use super::IamNeeds;

/// Returns the reason why a URL must not be contacted.
type UrlCheck = Arc<dyn Fn(&str) -> Result<(), String> + Send + Sync>;

/// The limits on IAM logins.
#[derive(Clone)]
pub enum IamPolicy {
    /// A command runs with its user's permissions, and has no allow-lists.
    Command,
    /// A server logs in for anyone who may create a connector.
    Server {
        /// The folders that may hold a token file.
        allowed_paths: AllowedPaths,
        /// The check of databases and credential services.
        check_url: UrlCheck,
    },
}

static POLICY: RwLock<Option<IamPolicy>> = RwLock::new(None);

/// Sets the limits of all later IAM logins. Before the first call, none is allowed.
pub fn set_iam_policy(policy: IamPolicy) {
    *POLICY.write().unwrap_or_else(PoisonError::into_inner) = Some(policy);
}

/// Fails unless this process may use everything in `needs`.
pub(crate) fn check_policy(needs: &IamNeeds) -> Result<(), String> {
    let policy = POLICY.read().unwrap_or_else(PoisonError::into_inner).clone();
    policy.ok_or("this program does not allow IAM logins")?.check(needs)
}

impl IamPolicy {
    fn check(&self, needs: &IamNeeds) -> Result<(), String> {
        let Self::Server { allowed_paths, check_url } = self else { return Ok(()) };
        for url in &needs.urls {
            check_url(url).map_err(|reason| format!("{url} {reason}"))?;
        }

        let Some(file) = &needs.token_file else { return Ok(()) };
        let resolved = allowed_paths.resolve(Path::new(file));
        resolved.map(drop).map_err(|error| format!("aws.token.file cannot be used: {error}"))
    }
}
