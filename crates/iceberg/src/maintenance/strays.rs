//! Finds the files of other writers that no known snapshot has had. No I/O.
//!
//! An engine can write, replace and expire a file while the sink is stopped. Such a file may keep
//! deleted values. It may also belong to a commit in progress, so it is only reported.

use super::FileNames;
use crate::storage::Listed;

/// Returns the oldest of the `unreferenced` files that can have values of the table.
pub(super) fn oldest_stray(mut unreferenced: Vec<Listed>, names: &FileNames) -> Option<Listed> {
    unreferenced.retain(|file| names.is_foreign(&file.name));
    let begins = |file: &Listed, prefix: &str| {
        file.name.rsplit('/').next().is_some_and(|name| name.starts_with(prefix))
    };
    // Another table of a sink can share the folder, and its manifests look like any engine's.
    let is_sibling = |file: &Listed| begins(file, "hw-");
    let is_shared = unreferenced.iter().any(is_sibling);
    let has_values = |file: &Listed| match file.name.rsplit('.').next() {
        Some("parquet" | "orc") => !is_sibling(file),
        Some("avro") => !is_shared && !begins(file, "snap-"),
        _ => false,
    };
    unreferenced.into_iter().filter(has_values).min_by_key(|file| file.modified)
}
