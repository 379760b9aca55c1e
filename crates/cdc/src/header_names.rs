//! The names of the record headers that sources write and shapes must rewrite or recognize.

pub(crate) const DEFAULTS: &str = "hw.defaults";
pub(crate) const REPAIR: &str = "hw.repair";
pub(crate) const REPAIR_REMOVAL: &str = "hw.repair.delete";
