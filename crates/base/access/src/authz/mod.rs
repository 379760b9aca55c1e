//! Authorization: principals, operations, resources, roles and grants. It uses no other folder.

pub(super) mod grant;
pub(super) mod operation;
pub(super) mod pipeline;
pub(super) mod principal;
pub(super) mod resource;
pub(super) mod role;
