//! Runs a table's maintenance between its commits.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use super::TableWriter;
use super::commit::Outcome;
use super::files::Files;
use super::manifests::Purpose;
use crate::catalog::Commit;
use crate::error::{Error, Result};
use crate::format::{Properties, Update, now_ms};
use crate::maintenance::{
    Activity, Candidate, References, max_file_rows, plan_compaction, plan_expiry,
};
use crate::storage::Listed;

/// The time without a commit after which a table can count as idle.
const IDLE_AFTER: Duration = Duration::from_secs(2);

/// The state of a table's maintenance.
#[derive(Default)]
pub(super) struct Maintenance {
    /// None until this writer has fenced the others.
    last_commit: Option<Instant>,
    has_run_since_commit: bool,
    /// The snapshots that existed at the last check for orphans.
    known_snapshots: Option<Vec<i64>>,
    references: References,
}

impl Maintenance {
    pub(super) fn note_commit(&mut self) {
        self.last_commit = Some(Instant::now());
        self.has_run_since_commit = false;
    }
}

impl TableWriter {
    /// Compacts files, expires snapshots and removes orphans. Does no I/O if nothing is due.
    ///
    /// Does nothing while there are uncommitted changes.
    pub(crate) fn maintain(&mut self) -> Result<()> {
        if self.has_changes {
            return Ok(());
        }
        // Only a writer that has committed may delete files, and the table may never change again.
        if self.maintenance.last_commit.is_none() && self.expiry_frees_files() {
            self.commit(Properties::new())?;
        }
        let Some(last_commit) = self.maintenance.last_commit else {
            return Ok(());
        };
        let has_run = std::mem::replace(&mut self.maintenance.has_run_since_commit, true);
        let activity = if has_run && last_commit.elapsed() >= IDLE_AFTER {
            Activity::Idle
        } else {
            Activity::Busy
        };
        self.compact(activity).map_err(|error| self.explain(error))?;
        self.expire_snapshots().map_err(|error| self.explain(error))?;
        self.remove_orphans()
    }

    fn files_to_compact(&self, activity: Activity) -> Vec<u32> {
        let candidates = self.contents.files.data.iter().map(|(id, file)| Candidate {
            id: *id,
            bytes: file.bytes,
            rows: file.rows.into(),
            deleted_rows: file.deleted.len(),
        });
        let target_bytes = self.contents.options.target_file_bytes;
        let max_rows = max_file_rows(self.schema().fields.len());
        plan_compaction(candidates.collect(), target_bytes, max_rows, activity)
    }

    fn compact(&mut self, activity: Activity) -> Result<()> {
        if self.files_to_compact(activity).is_empty() && !self.contents.files.has_stray_deletes() {
            return Ok(());
        }
        self.refresh()?;
        let ids = self.files_to_compact(activity);
        self.contents.rewrite(&ids, &[])?;
        match self.attempt(Properties::new(), Purpose::Compaction)? {
            Outcome::Committed => self.counts.files_compacted += ids.len() as u64,
            // The other engine has probably done the same work, so this result is discarded.
            Outcome::Overtaken(current) => {
                self.check_successor(&current)?;
                self.contents.files = Files::load(&self.contents.storage, &current.metadata)?;
                self.contents.index = None;
                self.contents.partial_index = None;
                self.table = *current;
            }
        }
        Ok(())
    }

    /// Reads Iceberg's standard property for tables whose files must never be deleted.
    fn may_delete(&self) -> bool {
        self.metadata()
            .properties
            .get("gc.enabled")
            .is_none_or(|value| value.eq_ignore_ascii_case("true"))
    }

    fn snapshots_to_expire(&self) -> Vec<i64> {
        if !self.may_delete() {
            return Vec::new();
        }
        let options = &self.contents.options;
        plan_expiry(self.metadata(), options.max_snapshots, options.max_snapshot_age, now_ms())
    }

    /// Returns true if a snapshot that is due to expire has files that its successor removed.
    fn expiry_frees_files(&self) -> bool {
        let expired = self.snapshots_to_expire();
        self.metadata().snapshots.iter().any(|snapshot| {
            snapshot.parent_snapshot_id.is_some_and(|parent| expired.contains(&parent))
                && snapshot.summary.get("removed-files-size").is_some_and(|size| size != "0")
        })
    }

    fn expire_snapshots(&mut self) -> Result<()> {
        if self.snapshots_to_expire().is_empty() {
            return Ok(());
        }
        // A tag may have been added since the last commit.
        self.refresh()?;
        let expired = self.snapshots_to_expire();
        if expired.is_empty() {
            return Ok(());
        }
        let updates = [Update::RemoveSnapshots(expired)];
        match self.catalog.commit(&self.table, &self.metadata().unchanged(), &updates)? {
            Commit::Committed(current) => self.follow(*current),
            Commit::Conflict | Commit::Unknown(_) => self.refresh(),
        }
    }

    /// Fails if the current snapshot has lost a file, for example to a bucket's lifecycle rule.
    ///
    /// No reader could open the table, while the writer might never need that file again.
    fn check_files_exist(&self, listed: &[Listed]) -> Result<()> {
        let listed: HashSet<_> = listed.iter().map(|file| &file.location).collect();
        for manifest in &self.contents.files.manifests {
            let files = manifest.entries.iter().map(|entry| &entry.data_file.file_path);
            for path in files.chain([&manifest.file.manifest_path]) {
                // Other engines use other folders and spellings.
                if !listed.contains(path)
                    && let Err(error @ Error::NotFound(_)) = self.contents.storage.open(path)
                {
                    return Err(self.explain(error));
                }
            }
        }
        Ok(())
    }

    /// Deletes unreferenced files, after the first commit and whenever a snapshot has expired.
    fn remove_orphans(&mut self) -> Result<()> {
        let metadata = &self.table.metadata;
        let snapshots: Vec<_> =
            metadata.snapshots.iter().map(|snapshot| snapshot.snapshot_id).collect();
        let previous = self.maintenance.known_snapshots.as_ref();
        let is_due = previous.is_none_or(|previous| !snapshots.starts_with(previous));
        if is_due && self.may_delete() {
            let storage = &self.contents.storage;
            let mut listed = storage.list(&self.contents.names.data_folder)?;
            listed.extend(storage.list(&self.contents.names.metadata_folder)?);
            self.check_files_exist(&listed)?;
            let in_use = self.state.confirmed_keys.iter().flatten().map(|run| run.path.as_str());
            match self.maintenance.references.find_orphans(
                storage,
                metadata,
                &self.contents.names,
                listed,
                in_use,
            ) {
                Ok(orphans) => {
                    orphans.iter().try_for_each(|path| storage.delete(path))?;
                    self.counts.files_removed += orphans.len() as u64;
                }
                // Another engine has expired a snapshot. The next attempt follows when that shows.
                Err(error @ Error::NotFound(_)) => {
                    tracing::warn!(table = %self.table.name, %error, "orphan removal was postponed");
                }
                Err(error) => return Err(error),
            }
        }
        self.maintenance.known_snapshots = Some(snapshots);
        Ok(())
    }
}
