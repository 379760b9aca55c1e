//! Who may come in, and who may do what: one store of users and one check, for every part of the
//! server (rule A1).
//!
//! A [`Principal`] is who somebody is. [`Access`] is what a listener asks: it takes a [`Login`] step
//! by step, and says of an [`Operation`] on a [`Resource`] whether it is allowed. Users lie in a
//! [`UsersFile`], with a [`Role`] (what one may see and steer) and [`Grant`]s (whose records one may
//! read and write), [`Verifier`]s in place of their passwords, and [`Token`]s without what is shown of them.
//!
//! `authz` defines permissions, `authn` checks credentials, and `users` stores both. `access`, `login`
//! and `session` combine them for a listener.
//!
//! Nothing here does I/O but the users file, and nothing prints a secret.
//!
//! ```
//! use highwater_access::{Operation, Principal, Resource, User, Users};
//!
//! let ann = User {
//!     name: "ann".to_owned(),
//!     role: None,
//!     grants: vec!["read topic shop.*".parse()?],
//!     verifiers: Vec::new(),
//!     tokens: Vec::new(),
//! };
//! let users = Users::new([ann]);
//! let ann = Principal::user("ann");
//! assert!(users.allow(&ann, Operation::Read, Resource::Topic("shop.orders")));
//! assert!(!users.allow(&ann, Operation::Write, Resource::Topic("shop.orders")));
//! # Ok::<(), highwater_access::AccessError>(())
//! ```

mod access;
mod authn;
mod authz;
mod error;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod login;
mod random;
mod session;
mod users;

pub use access::{Access, OwnLogin};
pub use authn::certificate::{Certificate, SubjectRules};
pub use authn::http_header::AuthorizationHeader;
pub use authn::login_error::LoginError;
pub use authn::mechanism::{Hash, Mechanism};
pub use authn::password::Password;
pub use authn::rate_limit::LoginRateLimit;
pub use authn::token::{NewToken, Token};
pub use authn::verifier::Verifier;
pub use authz::grant::Grant;
pub use authz::operation::Operation;
pub use authz::principal::Principal;
pub use authz::resource::{Kind, Resource, is_internal};
pub use authz::role::Role;
pub use error::AccessError;
pub use login::{Login, Step};
pub use session::Session;
pub use users::file::{Contents, UsersFile, check_name};
pub use users::user::{User, Users};
pub use users::visible_columns::VisibleColumns;

// Former names.
pub use {
    AuthorizationHeader as Authorization, LoginError as Refusal, LoginRateLimit as Attempts,
    Session as Pass, VisibleColumns as Sight,
};
