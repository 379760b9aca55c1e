//! Login sessions of long-lived connections, which must close when their credentials become
//! invalid.

use std::sync::Arc;
use std::time::SystemTime;

use crate::access::Access;
use crate::authn::password::Password;
use crate::authn::token::PresentedToken;
use crate::authn::verifier::Verifier;
use crate::authz::grant::Grant;
use crate::authz::operation::Operation;
use crate::authz::pipeline::required_on_pipeline;
use crate::authz::principal::Principal;
use crate::authz::resource::Resource;
use crate::users::user::User;
use crate::users::visible_columns::VisibleColumns;

/// An authenticated principal and the credential that it used. Contains no secret.
#[derive(Clone)]
pub struct Session {
    pub(crate) access: Arc<Access>,
    principal: Principal,
    credential: SessionCredential,
}

#[derive(Clone)]
enum SessionCredential {
    Token(PresentedToken),
    /// A password login. Contains the user's password verifiers at the time of the login, so that a
    /// password change can be detected.
    Password(Vec<Verifier>),
    /// The session is valid until this time, in seconds since the Unix epoch. It is the expiry of
    /// the client certificate, or `i64::MAX` if no login is required.
    Until(i64),
}

impl Session {
    /// Returns the session of a listener that requires no login, or `None` if a login is required.
    pub fn of_everybody(access: &Arc<Access>) -> Option<Self> {
        Some(Self {
            access: access.clone(),
            principal: access.everybody()?,
            credential: SessionCredential::Until(i64::MAX),
        })
    }

    /// Creates a session for a client certificate that expires at `ends`, in seconds since the Unix
    /// epoch.
    pub fn of_certificate(access: &Arc<Access>, principal: Principal, ends: i64) -> Self {
        Self { access: access.clone(), principal, credential: SessionCredential::Until(ends) }
    }

    /// Authenticates a bearer token. Returns `None` if it is invalid.
    pub fn of_token(access: &Arc<Access>, token: &str) -> Option<Self> {
        let principal = access.bearer(token)?;
        let credential = SessionCredential::Token(PresentedToken::new(token)?);
        Some(Self { access: access.clone(), principal, credential })
    }

    /// Authenticates a user name and password. Returns `None` if they are invalid. Blocks for
    /// milliseconds of CPU time, like [`Access::check`].
    pub fn of_password(access: &Arc<Access>, name: &str, password: &Password) -> Option<Self> {
        // Read the verifiers first, so that a concurrent password change invalidates the session.
        let verifiers = access.of_user(name, |user| user.verifiers.clone());
        let principal = access.check(name, password)?;
        Some(Self {
            access: access.clone(),
            principal,
            credential: SessionCredential::Password(verifiers?),
        })
    }

    /// Returns the authenticated principal.
    pub const fn principal(&self) -> &Principal {
        &self.principal
    }

    /// Returns true if the user still exists and the session's credential is still valid.
    pub fn holds(&self) -> bool {
        let Principal::User(name) = &self.principal else { return true };
        self.access.of_user(name, |user| self.credential.holds(user)) == Some(true)
    }

    /// Calls [`Access::allow`] for the session's principal, and adds its grants on pipelines.
    pub fn allows(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.access.allow(&self.principal, operation, resource)
            || self.allows_as_part(operation, resource)
    }

    /// Returns true if a grant on the pipeline to which `part` belongs allows `operation`.
    pub(crate) fn allows_as_part(&self, operation: Operation, part: Resource<'_>) -> bool {
        let Some(required) = required_on_pipeline(operation, part.kind()) else { return false };
        let Some(pipeline) = self.access.pipelines.owner(part) else { return false };

        self.has_grant(|grant| grant.covers_pipeline(required, &pipeline))
    }

    pub(crate) fn has_grant(&self, is_wanted: impl Fn(&Grant) -> bool) -> bool {
        let Principal::User(name) = &self.principal else { return false };
        self.access.of_user(name, |user| user.grants.iter().any(is_wanted)) == Some(true)
    }

    /// Returns the tables and columns that the user may currently read, or `None` if access is
    /// unrestricted.
    pub fn sight(&self) -> Option<VisibleColumns> {
        let Principal::User(name) = &self.principal else { return None };
        self.access
            .of_user(name, VisibleColumns::of)
            .unwrap_or_else(|| Some(VisibleColumns::default()))
    }
}

impl SessionCredential {
    fn holds(&self, user: &User) -> bool {
        match self {
            Self::Token(shown) => user.tokens.iter().any(|token| token.is(shown).into()),
            Self::Password(verifiers) => user.verifiers == *verifiers,
            Self::Until(end) => SystemTime::UNIX_EPOCH
                .elapsed()
                .is_ok_and(|now| now.as_secs().cast_signed() <= *end),
        }
    }
}
