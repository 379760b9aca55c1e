//! Authentication and authorization, with one user store and one permission check for the whole
//! server (rule A1).
//!
//! A [`Principal`] is a client's identity. A listener uses [`Access`] to run a [`Login`] step by
//! step, and to check whether an [`Operation`] on a [`Resource`] is allowed. A [`UsersFile`] stores
//! each user's [`Role`] (viewing and managing), [`Grant`]s (reading and writing records), password
//! [`Verifier`]s and hashed [`Token`]s.
//!
//! `authz` defines permissions, `authn` checks credentials, and `users` stores both. `access`,
//! `login` and `session` combine them for a listener.
//!
//! The only I/O in this crate is on the users file. Nothing prints a secret.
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
mod pipeline_grants;
mod random;
mod session;
mod sight;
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
pub use authz::pipeline::PipelineParts;
pub use authz::principal::Principal;
pub use authz::resource::{Kind, Resource, is_internal};
pub use authz::role::Role;
pub use error::AccessError;
pub use login::{Login, Step};
pub use pipeline_grants::{
    has_pipeline_grant, is_pipeline_granted, operates_destination, operates_pipeline_of,
    read_pipelines_with, refresh_pipelines,
};
pub use session::Session;
pub use sight::{sees_all_parts, sees_row_data, sees_whole_pipelines};
pub use users::file::{Contents, UsersFile, check_name};
pub use users::user::{User, Users};
pub use users::visible_columns::VisibleColumns;
