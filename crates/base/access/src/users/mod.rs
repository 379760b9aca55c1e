//! Users, their permissions and the users file. It may use `authn` and `authz`.

pub(super) mod file;
pub(super) mod user;
pub(super) mod visible_columns;
