//! Decides which files to rewrite, which snapshots to expire, and which files to delete.

mod compaction;
mod consolidation;
mod expiry;
mod names;
mod orphans;
mod strays;

pub(crate) use compaction::{
    Activity, Candidate, FILES_PER_PASS, max_file_rows, plan_compaction, tier_start,
};
pub(crate) use consolidation::Consolidation;
pub(crate) use expiry::{Retention, ancestry, expired_refs, keeps_removed_files, plan_expiry};
pub(crate) use names::FileNames;
pub(crate) use orphans::References;
