//! Commits a writer's changes exactly once, despite conflicts and lost answers.

use super::TableWriter;
use super::manifests::{Purpose, Staged};
use super::rebase::{MovedRows, rebase};
use super::state::{DRAFT_VERSION, PROPERTY, VERSION, WriterState, descends_from, fenced};
use crate::catalog::{Commit, LoadedTable};
use crate::error::{Error, Result};
use crate::format::{Content, NewSpec, Properties, Snapshot, Update, now_ms};
use crate::maintenance::ancestry;

/// The table property that tells readers whether the table has all rows. Each snapshot's summary
/// repeats it, for those who read an earlier version.
pub(crate) const COMPLETE: &str = "highwater.complete";
/// The table property with the source's time up to which the table has every change.
pub(crate) const COMPLETE_UNTIL: &str = "highwater.complete-until";

/// The maximum number of attempts. Each retry follows a change by another engine.
const MAX_ATTEMPTS: usize = 20;
/// The maximum number of identical requests while the table does not change.
const MAX_SENDS: usize = 3;

/// The result of one attempt.
pub(super) enum AttemptOutcome {
    Committed,
    /// The table has moved to this version, so the attempt can never apply.
    Overtaken(Box<LoadedTable>),
}

impl TableWriter {
    /// Commits all changes and `properties` in one snapshot, which fences every other writer.
    pub(crate) fn commit(&mut self, properties: Properties) -> Result<()> {
        self.commit_changes(&properties, Purpose::Changes)
            .map_err(|error| self.classify_error(error))
    }

    /// Commits all changes as a draft. Readers keep the previous schema and rows until the next
    /// [`Self::commit`].
    pub(crate) fn commit_draft(&mut self, properties: Properties) -> Result<()> {
        self.commit_changes(&properties, Purpose::Draft).map_err(|error| self.classify_error(error))
    }

    /// Fences the other writers of a table that has no new changes.
    pub(crate) fn fence(&mut self) -> Result<()> {
        if self.has_draft() {
            self.commit_draft(Properties::new())
        } else {
            self.commit(Properties::new())
        }
    }

    fn commit_changes(&mut self, properties: &Properties, purpose: Purpose) -> Result<()> {
        if !self.catalog.loads_in_commit() {
            self.refresh()?;
        }

        self.flush()?;
        if purpose == Purpose::Draft {
            self.contents.merge_new_files()?;
        } else if self.has_draft() {
            self.contents.check_new_files()?;
        }

        for _ in 0..MAX_ATTEMPTS {
            if self.contents.options.rewrite_files && purpose != Purpose::Draft {
                let mut ids = self.contents.files.ids();
                ids.retain(|id| !self.contents.files.data[id].deleted.is_empty());
                self.contents.rewrite(&ids, &[])?;
            }
            match self.attempt(properties.clone(), purpose)? {
                AttemptOutcome::Committed => {
                    self.maintenance.note_commit();
                    return Ok(());
                }
                AttemptOutcome::Overtaken(current) => self.follow(*current)?,
            }
        }
        Err(self.outside_change_error(&format!("changed during {MAX_ATTEMPTS} attempts to commit")))
    }

    pub(super) fn attempt(
        &mut self,
        mut properties: Properties,
        purpose: Purpose,
    ) -> Result<AttemptOutcome> {
        let is_draft = purpose == Purpose::Draft;
        let mut updates = if is_draft { Vec::new() } else { self.schema_updates() };
        let mut staged = Staged::write(&self.contents, self.metadata(), purpose)?;
        // The caller may have declared the table complete before the other writer's commit was found.
        if self.incidents.outside_changes > self.state.incidents.outside_changes {
            properties.insert(COMPLETE.to_owned(), "false".to_owned());
            properties.remove(COMPLETE_UNTIL);
        }
        if let Some(mark) = properties.get(COMPLETE).or(self.metadata().properties.get(COMPLETE)) {
            staged.snapshot.summary.insert(COMPLETE.to_owned(), mark.clone());
        }

        let state = self.next_state(&staged.snapshot, is_draft)?;
        properties.insert(PROPERTY.into(), state.encode()?);
        updates.push(Update::AddSnapshot(staged.snapshot.clone()));
        updates.push(Update::SetProperties(properties));

        let current = self.send(&updates)?;
        if WriterState::read(&current)? != state {
            return Ok(AttemptOutcome::Overtaken(Box::new(current)));
        }

        let snapshot = staged.snapshot.clone();
        if !is_draft {
            staged.adopt(&mut self.contents.files);
            self.contents.new_spec = None;
            self.moved_rows = MovedRows::ByIdentity;
        }

        self.expected_rows = state.rows;
        self.state = state;
        self.has_changes = false;
        self.settled_files = self.contents.files.data.len();
        self.contents.save_index();
        let expected = if is_draft { self.metadata().schema() } else { self.schema() };
        if current.metadata.schema().fields != expected.fields {
            return Err(
                self.outside_change_error("has another schema than the one that was committed")
            );
        }

        // After a lost answer, others may already have committed on top.
        self.advance(Some(&snapshot), current)?;
        Ok(AttemptOutcome::Committed)
    }

    /// Numbers the writer's schema, and returns the updates that make it the table's.
    fn schema_updates(&mut self) -> Vec<Update> {
        let base = &self.table.metadata;
        let schema = &mut self.contents.schema;
        schema.schema_id = base.current_schema_id;
        if schema == base.schema() {
            return Vec::new();
        }
        schema.schema_id = base.schema_id_for(schema);
        let order = base.sort_order_for(schema).map(Update::SetSortOrder);
        let spec = self.contents.new_spec.clone().map(Update::SetSpec);
        [Update::SetSchema(schema.clone())].into_iter().chain(spec).chain(order).collect()
    }

    fn next_state(&mut self, snapshot: &Snapshot, is_draft: bool) -> Result<WriterState> {
        if !is_draft {
            self.date_erasable(now_ms());
        }

        Ok(WriterState {
            version: if is_draft { DRAFT_VERSION } else { VERSION },
            epoch: self.contents.names.epoch,
            snapshot: snapshot.snapshot_id.to_string(),
            sequence: snapshot.sequence_number,
            key: if is_draft { &self.state.key } else { &self.key }.clone(),
            confirmed_keys: self
                .sweep
                .as_mut()
                .map(|sweep| sweep.store(&self.contents))
                .transpose()?,
            keys_lost: self.keys_lost,
            rows: if is_draft { self.expected_rows } else { Some(self.contents.files.live_rows()) },
            draft: is_draft.then(|| self.write_draft()).transpose()?,
            erasable_since_ms: self.erasable_since_ms,
            has_deleted: self.state.has_deleted
                || self.erasable_since_ms.is_some()
                || self.contents.options.erasure_age.is_some()
                    && snapshot.removes_data_files()
                    && snapshot.changes_rows(),
            incidents: self.incidents,
        })
    }

    /// Returns true unless the commits after a sequence number are known to have kept the rows.
    fn may_have_changed_rows(&self, known: i64) -> bool {
        let metadata = &self.table.metadata;
        let history =
            metadata.current_snapshot_id.into_iter().flat_map(|id| ancestry(metadata, id));
        let later: Vec<_> = history.take_while(|it| it.sequence_number > known).collect();
        // An expired update leaves the same traces as an expired compaction.
        let has_expired = later.last().is_some_and(|oldest| {
            oldest.sequence_number > known + 1
                && oldest.parent_snapshot_id.is_some_and(|id| {
                    metadata.snapshot(id).is_none() && id.to_string() != self.state.snapshot
                })
        });
        let mut data = self.contents.files.entries(Content::Data);
        !descends_from(metadata, known)
            || later.into_iter().any(Snapshot::changes_rows)
            || has_expired && data.any(|entry| entry.file_sequence_number > known)
    }

    /// Counts an incident if the commits after a sequence number may have changed rows.
    pub(super) fn note_outside_changes(&mut self, known_sequence: i64) {
        let rows = self.contents.files.committed_rows();
        if self.expected_rows.replace(rows).is_some_and(|expected| expected != rows)
            || self.may_have_changed_rows(known_sequence)
        {
            tracing::warn!(table = %self.table.name, "another writer may have changed the table's rows");
            self.incidents.outside_changes += 1;
        }
    }

    /// Sends a commit, and returns a version of the table that either contains it or never will.
    ///
    /// A request without an answer can still arrive. So the same request is repeated until the table
    /// moves, and its requirements let at most one copy apply.
    fn send(&mut self, updates: &[Update]) -> Result<LoadedTable> {
        let version = self.table.metadata.requirements_of_version();
        let mut requirements = version.clone();
        requirements.extend(self.contents.new_spec.iter().flat_map(NewSpec::requirements));
        let mut failure = self.outside_change_error("had repeated commit conflicts");
        for _ in 0..MAX_SENDS {
            match self.catalog.commit(&self.table, &requirements, updates)? {
                Commit::Committed(table) => return Ok(*table),
                Commit::Conflict => {}
                Commit::Unknown(error) => failure = error,
            }
            let current = self.load()?;
            if current.metadata.requirements_of_version() != version
                || current.metadata.last_sequence_number != self.table.metadata.last_sequence_number
            {
                return Ok(current);
            }
            self.follow(current)?;
        }
        Err(failure)
    }

    fn load(&self) -> Result<LoadedTable> {
        let current = self.catalog.load(&self.table.name)?;
        current
            .filter(|current| current.metadata.table_uuid == self.table.metadata.table_uuid)
            .ok_or_else(|| self.outside_change_error("was dropped or replaced"))
    }

    /// Loads the table. Fails if it was dropped, rolled back, or taken over by another writer.
    pub(crate) fn refresh(&mut self) -> Result<()> {
        self.follow(self.load()?).map_err(|error| self.classify_error(error))
    }

    /// Bases the uncommitted changes on a version that another engine may have committed.
    pub(super) fn follow(&mut self, current: LoadedTable) -> Result<()> {
        self.check_successor(&current)?;
        let base = self.table.metadata.current_snapshot().cloned();
        self.advance(base.as_ref(), current)
    }

    pub(super) fn check_successor(&self, current: &LoadedTable) -> Result<()> {
        let base = &self.table.metadata;
        if WriterState::read(current)? != self.state {
            return Err(fenced(&current.name));
        }
        if current.metadata.schema() != base.schema()
            || current.metadata.last_column_id != base.last_column_id
            || current.metadata.location != base.location
            || self.contents.new_spec.as_ref().is_some_and(|it| !current.metadata.accepts_spec(it))
        {
            return Err(self.outside_change_error("was altered by another engine"));
        }
        current.metadata.check_writable()?;
        self.state.check_history(current, &self.contents.options)
    }

    fn advance(&mut self, base: Option<&Snapshot>, current: LoadedTable) -> Result<()> {
        let id = |snapshot: &Snapshot| snapshot.snapshot_id;
        let has_moved = current.metadata.current_snapshot().map(id) != base.map(id);
        if has_moved {
            if base.is_some_and(|base| !descends_from(&current.metadata, base.sequence_number)) {
                return Err(self.outside_change_error("was rolled back"));
            }
            rebase(&mut self.contents, &current.metadata, self.moved_rows)?;
        }
        self.table = current;
        if has_moved {
            self.note_outside_changes(base.map_or(0, |base| base.sequence_number));
        }
        self.contents.follow_settings(&self.table.metadata)
    }

    fn outside_change_error(&self, event: &str) -> Error {
        Error::Unavailable(format!("table {} {event}", self.table.name))
    }
}
