//! Documents that join the rows of several tables, kept current in a keyed store.

mod specification;

pub use self::specification::{
    Cardinality, KEY, MAX_DEPTH, MAX_DOCUMENT_BYTES, MAX_MEMBERS, Member, SETTING, Specification,
};
