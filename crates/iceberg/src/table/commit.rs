//! Commits a writer's changes exactly once, despite conflicts and lost answers.

use super::TableWriter;
use super::manifests::{Purpose, Staged};
use super::rebase::{MovedRows, rebase};
use super::state::{PROPERTY, State, VERSION, descends_from, fenced};
use crate::catalog::{Commit, LoadedTable};
use crate::error::{Error, Result};
use crate::format::{Properties, Snapshot, Update};

/// The limit of attempts. Each one but the first follows a change by another engine.
const MAX_ATTEMPTS: usize = 20;
/// The limit of identical requests while the table does not change.
const MAX_SENDS: usize = 3;

/// The result of one attempt.
pub(super) enum Outcome {
    Committed,
    /// The table has moved to this version, so the attempt can never apply.
    Overtaken(Box<LoadedTable>),
}

impl TableWriter {
    /// Commits all changes and `properties` in one snapshot, which fences every other writer.
    pub(crate) fn commit(&mut self, properties: Properties) -> Result<()> {
        self.commit_changes(&properties).map_err(|error| self.explain(error))
    }

    fn commit_changes(&mut self, properties: &Properties) -> Result<()> {
        self.refresh()?;
        self.flush()?;
        for _ in 0..MAX_ATTEMPTS {
            if self.contents.options.rewrite_files {
                let mut ids = self.contents.files.ids();
                ids.retain(|id| !self.contents.files.data[id].deleted.is_empty());
                self.contents.rewrite(&ids, &[])?;
            }
            match self.attempt(properties.clone(), Purpose::Changes)? {
                Outcome::Committed => {
                    self.maintenance.note_commit();
                    return Ok(());
                }
                Outcome::Overtaken(current) => self.follow(*current)?,
            }
        }
        Err(self.changed_outside(&format!("changed during {MAX_ATTEMPTS} attempts to commit")))
    }

    pub(super) fn attempt(
        &mut self,
        mut properties: Properties,
        purpose: Purpose,
    ) -> Result<Outcome> {
        let base = &self.table.metadata;
        let mut updates = Vec::new();
        self.contents.schema.schema_id = base.current_schema_id;
        if self.contents.schema != *base.schema() {
            self.contents.schema.schema_id = base.schema_id_for(&self.contents.schema);
            updates.push(Update::SetSchema(self.contents.schema.clone()));
        }
        let staged = Staged::write(&self.contents, base, purpose)?;
        let state = State {
            version: VERSION,
            epoch: self.contents.names.epoch,
            snapshot: staged.snapshot.snapshot_id.to_string(),
            sequence: staged.snapshot.sequence_number,
            key: self.key.clone(),
            confirmed_keys: self
                .sweep
                .as_mut()
                .map(|sweep| sweep.store(&self.contents))
                .transpose()?,
            keys_lost: self.keys_lost,
        };
        properties.insert(PROPERTY.into(), state.encode()?);
        updates.push(Update::AddSnapshot(staged.snapshot.clone()));
        updates.push(Update::SetProperties(properties));

        let current = self.send(&updates)?;
        if State::read(&current)? != state {
            return Ok(Outcome::Overtaken(Box::new(current)));
        }
        let snapshot = staged.snapshot.clone();
        staged.adopt(&mut self.contents.files);
        self.state = state;
        self.moved_rows = MovedRows::ByIdentity;
        self.has_changes = false;
        if current.metadata.schema().fields != self.contents.schema.fields {
            return Err(self.changed_outside("has another schema than the one that was committed"));
        }
        // After a lost answer, others may already have committed on top.
        self.advance(Some(&snapshot), current)?;
        Ok(Outcome::Committed)
    }

    /// Sends a commit, and returns a version of the table that either contains it or never will.
    ///
    /// A request without an answer can still arrive. So the same request is repeated until the table
    /// moves, and its requirements let at most one copy apply.
    fn send(&mut self, updates: &[Update]) -> Result<LoadedTable> {
        let requirements = self.table.metadata.unchanged();
        let mut failure = self.changed_outside("had repeated commit conflicts");
        for _ in 0..MAX_SENDS {
            match self.catalog.commit(&self.table, &requirements, updates)? {
                Commit::Committed(table) => return Ok(*table),
                Commit::Conflict => {}
                Commit::Unknown(error) => failure = error,
            }
            let current = self.load()?;
            if current.metadata.unchanged() != requirements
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
            .ok_or_else(|| self.changed_outside("was dropped or replaced"))
    }

    /// Loads the table. Fails if it was dropped, rolled back, or taken over by another writer.
    pub(crate) fn refresh(&mut self) -> Result<()> {
        self.follow(self.load()?).map_err(|error| self.explain(error))
    }

    /// Bases the uncommitted changes on a version that another engine may have committed.
    pub(super) fn follow(&mut self, current: LoadedTable) -> Result<()> {
        self.check_successor(&current)?;
        let base = self.table.metadata.current_snapshot().cloned();
        self.advance(base.as_ref(), current)
    }

    pub(super) fn check_successor(&self, current: &LoadedTable) -> Result<()> {
        let base = &self.table.metadata;
        if State::read(current)? != self.state {
            return Err(fenced(&current.name));
        }
        if current.metadata.schema() != base.schema()
            || current.metadata.last_column_id != base.last_column_id
            || current.metadata.location != base.location
        {
            return Err(self.changed_outside("was altered by another engine"));
        }
        current.metadata.check_writable()?;
        self.state.check_history(current)
    }

    fn advance(&mut self, base: Option<&Snapshot>, current: LoadedTable) -> Result<()> {
        let id = |snapshot: &Snapshot| snapshot.snapshot_id;
        if current.metadata.current_snapshot().map(id) != base.map(id) {
            if base.is_some_and(|base| !descends_from(&current.metadata, base.sequence_number)) {
                return Err(self.changed_outside("was rolled back"));
            }
            rebase(&mut self.contents, &current.metadata, self.moved_rows)?;
        }
        self.table = current;
        Ok(())
    }

    fn changed_outside(&self, event: &str) -> Error {
        Error::Unavailable(format!("table {} {event}", self.table.name))
    }
}
