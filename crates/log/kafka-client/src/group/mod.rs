//! Group membership and committed offsets, for consumer groups and other kinds of group.
//!
//! Dependency rule: this module may import the modules `reader` and `network`.

pub(super) mod member;
pub(super) mod membership;
pub(super) mod offsets;
