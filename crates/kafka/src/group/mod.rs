pub(crate) mod lease;
pub(crate) mod member;
pub(crate) mod membership;
pub(crate) mod offsets;
