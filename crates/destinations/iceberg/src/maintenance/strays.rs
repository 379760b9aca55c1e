//! Finds the files of other writers that no known snapshot has had. No I/O.
//!
//! An engine can write, replace and expire a file while the sink is stopped. Such a file may keep
//! deleted values. It may also belong to a commit in progress, so it is only reported.

use std::collections::HashSet;

use super::FileNames;
use super::names::base_name;
use crate::storage::Listed;

/// Returns the oldest of the `unreferenced` files that can have values of the table.
pub(super) fn oldest_stray(mut unreferenced: Vec<Listed>, names: &FileNames) -> Option<Listed> {
    unreferenced.retain(|file| names.is_foreign(&file.name));
    // Leave out the files of other sink tables in the same folder. Their manifests look like any engine's, so their
    // table ids are taken from the `hw-` files.
    let table_of = |file: &Listed| Some(FileNames::table_and_epoch(base_name(&file.name))?.0);
    let sink_files = unreferenced.iter().filter(|file| base_name(&file.name).starts_with("hw-"));
    let siblings: HashSet<_> = sink_files.filter_map(table_of).collect();
    unreferenced.retain(|file| table_of(file).is_none_or(|table| !siblings.contains(&table)));
    let has_values = |file: &Listed| match file.name.rsplit('.').next() {
        Some("parquet" | "orc") => true,
        Some("avro") => !base_name(&file.name).starts_with("snap-"),
        _ => false,
    };
    unreferenced.into_iter().filter(has_values).min_by_key(|file| file.modified)
}
