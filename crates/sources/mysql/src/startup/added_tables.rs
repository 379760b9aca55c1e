//! Snapshots the tables that are added to the configuration after `snapshot.mode=initial_only` has
//! finished.
//!
//! That mode needs no changes from the binary log, which may have been purged since. The task
//! therefore skips to the end of the log, and ignores the tables that it has already read. If the
//! mode is later changed to one that streams changes, those tables are read again.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::catalog::{self, Variables};
use crate::error::Result;
use crate::name::TableName;
use crate::offset::Offset;
use crate::settings::Settings;
use crate::source::Context;

/// Returns true if the configuration selects a table that has no snapshot yet. If the server cannot
/// be queried, returns true only if the table selection settings have changed.
pub(crate) async fn has_added_tables(cx: &mut Context) -> bool {
    let settings = Arc::clone(&cx.settings);
    let listed = matching_tables(&settings).await;
    let header = &cx.state.header().own;
    let is_added =
        |name: &TableName| !cx.state.tables().contains_key(name) && !header.finished.contains(name);
    listed.map_or(header.fingerprint != settings.fingerprint, |names| names.iter().any(is_added))
}

async fn matching_tables(settings: &Settings) -> Result<Vec<TableName>> {
    let mut session = settings.login.connect().await?;
    let folds_case = Variables::read(&mut session).await?.folds_case();
    let tables = catalog::tables(&mut session, folds_case).await?.into_iter();
    let tables = tables.filter(|(name, is_table)| *is_table && settings.filter.matches(name));
    Ok(tables.map(|(name, _)| name).collect())
}

/// Returns true if `snapshot.mode=initial_only` had nothing left to read at the `stored` offset.
pub(super) async fn is_finished(cx: &mut Context, stored: &Offset) -> bool {
    !cx.shared().snapshot.streams()
        && stored.state.is_some()
        && cx.resume(stored.clone()).await.is_ok()
        && cx.jobs.is_idle()
}

/// Marks all known tables as finished under `snapshot.mode=initial_only`, so that only newly added
/// tables get a snapshot.
pub(super) fn finish_stored_tables(cx: &mut Context) {
    let stored: Vec<TableName> = cx.state.tables().keys().cloned().collect();
    let header = &mut cx.state.header_mut().own;
    header.finished.extend(stored);
    // The next listing then gives each other table a first snapshot.
    header.fingerprint.clear();
}

/// Excludes from capture the tables that `snapshot.mode=initial_only` has already read. If the mode
/// has since changed to one that streams changes, they are treated as new tables instead.
pub(super) fn ignore_finished_tables(cx: &mut Context) {
    let mut finished: BTreeSet<TableName> = cx.state.header().own.finished.clone();
    if finished.is_empty() {
        return;
    }
    finished.retain(|name| cx.settings.filter.matches(name));
    if cx.shared().snapshot.streams() {
        let reads_data = cx.shared().snapshot.reads_data();
        for name in std::mem::take(&mut finished).iter().filter(|_| !reads_data) {
            cx.jobs.mark_stale(name, "snapshot.mode=initial_only skipped its changes".to_owned());
        }
        cx.state.header_mut().own.fingerprint.clear();
    }
    finished.iter().for_each(|name| cx.output.restore_topic(name));
    cx.state.header_mut().own.finished.clone_from(&finished);
    Arc::make_mut(&mut cx.settings).filter.finished = finished;
}
