//! IAM logins for Amazon RDS and Aurora, whose password is a token that is signed for each connection.
//!
//! `settings` reads the login, `policy` holds the limits of this process, and `token` signs.

mod policy;
mod settings;
mod token;

pub(crate) use policy::check_policy;
pub use policy::{IamPolicy, set_iam_policy};
pub(crate) use settings::{ENDPOINT_KEYS, TOKEN_FILE_KEY, take_parameters};
pub use settings::{IAM_KEYS, IamLogin};
pub use token::{IAM_REMEDY, IamNeeds};
pub(crate) use token::{Recipient, TokenError};
