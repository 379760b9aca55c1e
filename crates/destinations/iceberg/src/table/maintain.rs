//! Runs a table's maintenance between its commits.

use std::collections::HashSet;
use std::time::{Duration, Instant, SystemTime};

use super::TableWriter;
use super::commit::AttemptOutcome;
use super::contents::Contents;
use super::files::Files;
use super::manifests::Purpose;
use crate::catalog::Commit;
use crate::error::{Error, Result};
use crate::format::{Partition, Properties, Update, now_ms};
use crate::maintenance::{
    Activity, Consolidation, References, expired_refs, max_file_rows, plan_expiry,
};
use crate::storage::{Depth, Listed, Location};

/// The time without a commit after which a table can count as idle.
const IDLE_AFTER: Duration = Duration::from_secs(2);
/// The pause after the storage has failed to list or delete files, which some services never allow.
const CLEANUP_PAUSE: Duration = Duration::from_secs(300);
/// The pause between searches that are expensive, or unlikely to find anything.
const LONG_SEARCH_PAUSE: Duration = Duration::from_secs(3600);

/// The state of a table's maintenance.
#[derive(Default)]
pub(super) struct Maintenance {
    /// None until this writer has fenced the others.
    last_commit: Option<Instant>,
    has_run_since_commit: bool,
    consolidation: Consolidation<Partition>,
    /// The snapshots that existed at the last check for orphans.
    known_snapshots: Option<Vec<i64>>,
    /// Whether the files were checked for an interrupted erasure.
    has_checked_erasure: bool,
    pub(super) references: References,
    cleanup_failed: Option<Instant>,
    /// The time of the last search of all subfolders.
    last_search: Option<SystemTime>,
    /// Whether that search is still valid. A folder outside the table can be a whole warehouse,
    /// which is too large to list at every expiry.
    skips_outside_subfolders: bool,
    /// Whether a listing has failed in or since that search.
    has_unlisted_folder: bool,
}

impl Maintenance {
    pub(super) fn is_cleanup_failing(&self) -> bool {
        self.cleanup_failed.is_some() || self.has_unlisted_folder
    }

    /// Returns another writer's file that was unreferenced and older than `age` at the last search.
    pub(super) fn stray_file(&self, age: Duration) -> Option<&str> {
        let file = self.references.stray.as_ref()?;
        (self.last_search?.duration_since(file.modified).ok()? >= age).then_some(&file.location)
    }

    /// Records a search for orphans. Only a search of all subfolders can show that a stray file is gone.
    fn note_search(&mut self, earlier_stray: Option<Listed>) {
        if std::mem::replace(&mut self.skips_outside_subfolders, true) {
            let strays = earlier_stray.into_iter().chain(self.references.stray.take());
            self.references.stray = strays.min_by_key(|file| file.modified);
        } else {
            self.last_search = Some(SystemTime::now());
        }
    }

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

        self.renew_search()?;
        // Only a writer that has committed may delete files, and the table may never change again.
        if self.maintenance.last_commit.is_none()
            && (self.expiry_frees_files()
                || self.is_erasure_due()
                || self.shows_removed_partitions()
                || !self.files_to_consolidate().is_empty()
                || self.has_unerased_files()?)
        {
            self.fence()?;
        }

        let Some(last_commit) = self.maintenance.last_commit else {
            return self.record_known_files();
        };

        let has_run = std::mem::replace(&mut self.maintenance.has_run_since_commit, true);
        let activity = if has_run && last_commit.elapsed() >= IDLE_AFTER {
            Activity::Idle
        } else {
            Activity::Busy
        };
        self.compact(activity).map_err(|error| self.classify_error(error))?;
        self.expire_snapshots().map_err(|error| self.classify_error(error))?;
        self.record_known_files()?;
        self.remove_orphans()
    }

    /// Schedules the next full search for orphans. It comes sooner while other writers' files remain,
    /// because they may have been committed or deleted since.
    fn renew_search(&mut self) -> Result<()> {
        let Maintenance { references, last_search, has_unlisted_folder, .. } = &self.maintenance;
        let Contents { options, names, .. } = &self.contents;
        let Some((age, last_search)) = options.erasure_age.zip(*last_search) else { return Ok(()) };
        let is_older = |time: SystemTime, age: Duration| time.elapsed().is_ok_and(|own| own >= age);
        let has_warning = references.has_left_files
            || *has_unlisted_folder
            || references.stray.as_ref().is_some_and(|file| is_older(file.modified, age));
        let pause = if !has_warning {
            age.max(LONG_SEARCH_PAUSE)
        } else if self.is_outside(&names.data_folder) || self.is_outside(&names.metadata_folder) {
            age.clamp(IDLE_AFTER, LONG_SEARCH_PAUSE)
        } else {
            age.clamp(IDLE_AFTER, CLEANUP_PAUSE)
        };
        if self.state.has_deleted && is_older(last_search, pause) {
            self.refresh()?;
            self.maintenance.last_search = Some(SystemTime::now());
            self.maintenance.known_snapshots = None;
            self.maintenance.has_checked_erasure = false;
            self.maintenance.skips_outside_subfolders = false;
        }
        Ok(())
    }

    /// Prepares for another engine's expiry. Tables that only this sink writes need no I/O for it.
    fn record_known_files(&mut self) -> Result<()> {
        if self.maintenance.references.has_unlisted(self.metadata(), &self.contents.names) {
            self.record_replaced_files()?;
        }
        Ok(())
    }

    fn record_replaced_files(&mut self) -> Result<()> {
        let Contents { storage, names, options, .. } = &self.contents;
        if options.erasure_age.is_none() || !self.may_delete() {
            return Ok(());
        }
        self.maintenance.references.record_replaced(storage, &self.table.metadata, names)
    }

    /// Frees the space of expired snapshots and of failed commits, and writes only metadata.
    pub(crate) fn reclaim(&mut self) -> Result<()> {
        self.expire_snapshots()?;
        self.fence()?;
        self.remove_orphans()
    }

    fn compact(&mut self, activity: Activity) -> Result<()> {
        let is_due = self.is_erasure_due()
            || activity == Activity::Idle && self.shows_removed_partitions()
            || self.contents.files.has_stray_deletes()
            || !self.files_to_consolidate().is_empty()
            || !self.contents.files_to_compact(activity, |_| true).is_empty();
        if !is_due || self.has_draft() {
            return Ok(());
        }

        self.refresh()?;
        let mut ids = self.contents.files_to_compact(activity, |_| true);
        if self.is_erasure_due() {
            ids.extend(self.files_to_erase());
        }

        let consolidated = self.files_to_consolidate();
        if !consolidated.is_empty() {
            self.maintenance.consolidation.note_pass(Instant::now());
            ids.extend(consolidated);
        }
        ids.sort_unstable();
        ids.dedup();

        self.contents.rewrite(&ids, &[])?;
        match self.attempt(Properties::new(), Purpose::Compaction)? {
            AttemptOutcome::Committed => self.counts.files_compacted += ids.len() as u64,
            // The other engine has probably done the same work, so this result is discarded.
            AttemptOutcome::Overtaken(current) => {
                self.check_successor(&current)?;
                self.contents.files = Files::load(&self.contents.storage, &current.metadata)?;
                self.contents.index = None;
                self.contents.drop_secondary_indexes();
                let known = self.metadata().current_snapshot().map_or(0, |it| it.sequence_number);
                self.table = *current;
                self.note_outside_changes(known);
                self.erasure = None;
                self.erasable_since_ms = self.state.erasable_since_ms;
                self.date_erasable(0);
            }
        }
        Ok(())
    }

    /// Returns the files of the small partitions that are due to become one file each.
    fn files_to_consolidate(&mut self) -> Vec<u32> {
        if self.has_draft() {
            return Vec::new();
        }

        let now = Instant::now();
        let options = &self.contents.options;
        let max_rows = max_file_rows(self.contents.schema.fields.len());
        let partitions = self.contents.files_by_partition(|_| true);
        let consolidation = &mut self.maintenance.consolidation;
        consolidation.observe(&partitions, options.target_file_bytes, max_rows, now);
        consolidation.plan(options.target_file_bytes, options.quiet_time, now)
    }

    /// Returns false if Iceberg's standard table property forbids deleting files.
    pub(super) fn may_delete(&self) -> bool {
        self.metadata().allows_deletion()
    }

    pub(super) fn snapshots_to_expire(&self) -> Vec<i64> {
        if !self.may_delete() {
            return Vec::new();
        }
        plan_expiry(self.metadata(), self.contents.options.retention, now_ms())
    }

    /// Returns false if each snapshot that is due to expire has a successor with all of its files.
    fn expiry_frees_files(&self) -> bool {
        let successors = self.metadata().snapshots.iter().filter(|snapshot| {
            snapshot.summary.get("removed-files-size").is_none_or(|size| size == "0")
        });
        let covered: HashSet<_> = successors.filter_map(|it| it.parent_snapshot_id).collect();
        self.due_expiry_updates().iter().any(|update| match update {
            Update::RemoveSnapshots(ids) => ids.iter().any(|id| !covered.contains(id)),
            _ => true,
        })
    }

    /// Checks once whether the previous writer ended between an expiry and its deletions.
    fn has_unerased_files(&mut self) -> Result<bool> {
        let erases = self.contents.options.erasure_age.is_some() && self.may_delete();
        if !erases || !self.state.has_deleted || self.maintenance.has_checked_erasure {
            return Ok(false);
        }
        self.maintenance.has_checked_erasure = true;
        // The clean-up reports a failed listing, and repeats it.
        let Ok(listed) = self.list_files() else { return Ok(true) };
        Ok(!self.find_orphans(listed)?.is_empty())
    }

    /// Returns the expiry that is due. The snapshots of an expired tag follow in the next one.
    fn due_expiry_updates(&self) -> Vec<Update> {
        let refs =
            expired_refs(self.metadata(), now_ms()).into_iter().filter(|_| self.may_delete());
        let snapshots = Some(self.snapshots_to_expire()).filter(|ids| !ids.is_empty());
        refs.map(|(name, head)| Update::RemoveRef(name, head))
            .chain(snapshots.map(Update::RemoveSnapshots))
            .collect()
    }

    fn expire_snapshots(&mut self) -> Result<()> {
        if self.due_expiry_updates().is_empty() {
            return Ok(());
        }
        // A tag may have been added since the last commit.
        self.refresh()?;
        let updates = self.due_expiry_updates();
        if updates.is_empty() {
            return Ok(());
        }
        self.record_replaced_files()?;
        match self.catalog.commit(
            &self.table,
            &self.metadata().requirements_of_version(),
            &updates,
        )? {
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
                    return Err(self.classify_error(error));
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
            if self.maintenance.cleanup_failed.is_some_and(|at| at.elapsed() < CLEANUP_PAUSE) {
                return Ok(());
            }
            let deleted = match self.list_files() {
                Ok(listed) => self.find_orphans(listed)?.iter().try_for_each(|path| {
                    self.contents.storage.delete(path).map(|()| self.counts.files_removed += 1)
                }),
                Err(error) => Err(error),
            };
            self.maintenance.cleanup_failed = deleted.is_err().then(Instant::now);
            // The rows do not depend on the clean-up.
            if let Err(error) = deleted {
                tracing::warn!(table = %self.table.name, %error, "unused files were not removed");
                return Ok(());
            }
        }
        self.maintenance.known_snapshots = Some(snapshots);
        Ok(())
    }

    fn is_outside(&self, folder: &str) -> bool {
        !Location::is_below(folder, &self.metadata().location)
    }

    fn list_files(&mut self) -> Result<Vec<Listed>> {
        self.maintenance.has_unlisted_folder &= self.maintenance.skips_outside_subfolders;
        let names = self.contents.names.clone();
        Ok([self.list(&names.data_folder)?, self.list(&names.metadata_folder)?].concat())
    }

    /// Lists a folder. Only an erasure also needs the subfolders, which other engines create for partitions.
    fn list(&mut self, folder: &str) -> Result<Vec<Listed>> {
        let Contents { storage, options, .. } = &self.contents;
        let is_skipped = self.maintenance.skips_outside_subfolders && self.is_outside(folder);
        if options.erasure_age.is_none() || !self.state.has_deleted || is_skipped {
            return storage.list(folder);
        }
        // Another writer's subfolder must not block the removal of the sink's own files.
        storage.list_to(folder, Depth::Tree).or_else(|error| {
            let listed = storage.list(folder)?;
            tracing::warn!(table = %self.table.name, %error, "a subfolder could not be listed");
            self.maintenance.has_unlisted_folder = true;
            Ok(listed)
        })
    }

    fn find_orphans(&mut self, mut listed: Vec<Listed>) -> Result<Vec<String>> {
        // Files from before `write.data.path` was set are in the default folder, if that is allowed.
        for kind in ["data", "metadata"] {
            let default = self.metadata().path(kind);
            if default != self.metadata().folder(kind) && self.contents.storage.allows(&default) {
                let files = self.list(&default);
                self.maintenance.has_unlisted_folder |= files.is_err();
                listed.extend(files.unwrap_or_default());
            }
        }

        self.check_files_exist(&listed)?;
        self.maintenance.last_search.get_or_insert_with(SystemTime::now);
        let earlier_stray = self.maintenance.references.stray.clone();
        let Contents { storage, names, files, .. } = &self.contents;
        let keys = self.state.confirmed_keys.iter().flatten().map(|run| &run.path);
        let drafted = files.data.values().map(|file| &file.path).chain(&self.state.draft);
        let in_use = keys.chain(drafted).map(String::as_str);
        match self.maintenance.references.find_orphans(
            storage,
            &self.table.metadata,
            names,
            listed,
            in_use,
        ) {
            // Another engine has expired a snapshot. Retry once the loaded metadata reflects that.
            Err(error @ Error::NotFound(_)) => {
                tracing::warn!(table = %self.table.name, %error, "orphan removal was postponed");
                Ok(Vec::new())
            }
            Ok(found) if self.state.has_deleted => {
                self.maintenance.note_search(earlier_stray);
                Ok(found)
            }
            found => found,
        }
    }
}
