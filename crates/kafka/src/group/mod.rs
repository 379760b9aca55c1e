//! Group membership and committed offsets, for any group protocol. It may use `reader` and
//! `network`.

pub(super) mod member;
pub(super) mod membership;
pub(super) mod offsets;
