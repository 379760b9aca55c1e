//! What a connection that stays open has of its login, so that it ends when that does.

use std::sync::Arc;
use std::time::SystemTime;

use crate::access::Access;
use crate::authn::password::Password;
use crate::authn::token::Shown;
use crate::authn::verifier::Verifier;
use crate::authz::operation::Operation;
use crate::authz::principal::Principal;
use crate::authz::resource::Resource;
use crate::users::user::User;
use crate::users::visible_columns::VisibleColumns;

/// Who came in, and by what. It holds no secret.
#[derive(Clone)]
pub struct Session {
    access: Arc<Access>,
    principal: Principal,
    proof: Proof,
}

#[derive(Clone)]
enum Proof {
    Token(Shown),
    /// What the password was held against.
    Password(Vec<Verifier>),
    /// Seconds since 1970.
    Until(i64),
}

impl Session {
    /// Of everybody, where nobody logs in.
    pub fn of_everybody(access: &Arc<Access>) -> Option<Self> {
        Some(Self {
            access: access.clone(),
            principal: access.everybody()?,
            proof: Proof::Until(i64::MAX),
        })
    }

    /// Of whom a certificate stands for that `ends` so many seconds after 1970.
    pub fn of_certificate(access: &Arc<Access>, principal: Principal, ends: i64) -> Self {
        Self { access: access.clone(), principal, proof: Proof::Until(ends) }
    }

    /// Of who has this token.
    pub fn of_token(access: &Arc<Access>, token: &str) -> Option<Self> {
        let (principal, proof) = (access.bearer(token)?, Proof::Token(Shown::new(token)?));
        Some(Self { access: access.clone(), principal, proof })
    }

    /// Of who has this name and this password; it takes as long as [`Access::check`].
    pub fn of_password(access: &Arc<Access>, name: &str, password: &Password) -> Option<Self> {
        // Before the check: a password that is changed meanwhile ends the pass.
        let verifiers = access.of_user(name, |user| user.verifiers.clone());
        let principal = access.check(name, password)?;
        Some(Self { access: access.clone(), principal, proof: Proof::Password(verifiers?) })
    }

    /// Whose it is.
    pub const fn principal(&self) -> &Principal {
        &self.principal
    }

    /// Whether its user is there, and could come in the same way again.
    pub fn holds(&self) -> bool {
        let Principal::User(name) = &self.principal else { return true };
        self.access.of_user(name, |user| self.proof.holds(user)) == Some(true)
    }

    /// As [`Access::allow`].
    pub fn allows(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.access.allow(&self.principal, operation, resource)
    }

    /// The tables and columns that its user may read now; `None` for who needs no grant.
    pub fn sight(&self) -> Option<VisibleColumns> {
        let Principal::User(name) = &self.principal else { return None };
        self.access
            .of_user(name, VisibleColumns::of)
            .unwrap_or_else(|| Some(VisibleColumns::default()))
    }
}

impl Proof {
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
