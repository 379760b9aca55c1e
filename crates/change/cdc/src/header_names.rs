//! The names of the record headers that sources write, and that a destination's shape (its row filter, column list,
//! masks and renames) must rewrite or recognize.

pub(crate) const BASELINE: &str = "hw.baseline";
/// Marks a shaped delete whose row the destination never had. It never reaches a trail.
pub(crate) const CASCADE_ONLY: &str = "hw.cascade_only";
pub(crate) const DEFAULTS: &str = "hw.defaults";
/// Marks an insert that the source has read from a new table, because its log lacks the row.
pub(crate) const LATE: &str = "hw.late";
pub(crate) const REPAIR: &str = "hw.repair";
pub(crate) const REPAIR_REMOVAL: &str = "hw.repair.delete";
