//! Redo records, the online and archived logs that hold them, and dictionaries in the redo.

pub(crate) mod archive;
pub(crate) mod dictionary;
pub(crate) mod record;
pub(crate) mod redo;
