//! Opens the tables of one connector. `creation` designs new ones, `rounds` commits and maintains
//! them, `recovery` handles their failures, and `replacement` recreates them for a rebuild. `renamed`
//! keeps a table that a rule has named when its source table is renamed.

mod creation;
mod recovery;
mod renamed;
mod replacement;
mod rounds;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_cdc::batch::TableVersion;
use highwater_connector::remedy::Action;
use highwater_connector::{ConnectorError, Parent, advice};
use highwater_sink_task::copy::Defect;
use highwater_sink_task::waits::{Holds, Waits};
use highwater_sink_task::{Rebuilds, Reporter, rebuilds_of};

pub(super) use self::rounds::Positions;
use super::checkpoint::{Checkpoint, Stored as _};
use super::errors::{Result, other_cluster, taken};
use super::ledger::LedgerEntry;
use super::mirror::Mirror;
use super::state::StateTable;
use super::status::Counts;
use crate::catalog::{Catalog, LoadedTable};
use crate::error::Error;
use crate::settings::{NAMESPACE, SOURCE_SCHEMA, Settings, table_key};
use crate::table::{ProgressHook, TableOptions, TableWriter, remove_unused_indexes};

/// All Iceberg tables of one connector, and their shared ledger.
pub(super) struct Lake {
    pub(super) settings: Arc<Settings>,
    pub(super) state: StateTable,
    /// The open tables, by their qualified names in the source.
    pub(super) mirrors: BTreeMap<String, Mirror>,
    pub(super) counts: Counts,
    /// The tables that a failure has closed, each with any reason why it still shows an excluded column.
    pub(super) closed: BTreeMap<String, Option<String>>,
    /// The tables that cannot be written, and need no record: a rebuild follows, or they are not selected.
    pub(super) set_aside: BTreeSet<String>,
    /// The first offset that each waiting table lacks, as of the last commit.
    pub(super) behind: BTreeMap<String, i64>,
    pub(super) reporter: Reporter,
    pub(super) rebuilds: Arc<Rebuilds>,
    /// Keeps the task from counting as stalled while a table is compacted or indexed.
    pub(super) progress: ProgressHook,
    /// The offset of the record that is being applied, or of the last one.
    pub(super) position: i64,
    /// Whether the last request for stamps found no source to answer it.
    pub(super) lacks_source: bool,
    /// Whether this task has passed a barrier, which follows all tables of a running first copy.
    pub(super) has_passed_barrier: bool,
    catalog: Arc<dyn Catalog>,
    /// The index of the next table to check.
    next_check: usize,
}

impl Lake {
    pub(super) fn connect(settings: Arc<Settings>, reporter: Reporter) -> Result<Self> {
        let catalog = settings.target.connect()?;
        let state = StateTable::open(&catalog, &settings)?;
        Ok(Self {
            settings,
            set_aside: BTreeSet::new(),
            behind: BTreeMap::new(),
            rebuilds: rebuilds_of(&reporter),
            reporter,
            progress: ProgressHook::default(),
            position: -1,
            state,
            mirrors: BTreeMap::new(),
            counts: Counts::default(),
            closed: BTreeMap::new(),
            lacks_source: false,
            has_passed_barrier: false,
            catalog,
            next_check: 0,
        })
    }

    /// Opens the ledger's tables, which reveals those that are gone, and fences the previous task.
    pub(super) fn claim(&mut self) -> Result<()> {
        let ledger = &self.state.ledger;
        self.behind = Waits::new(&ledger.applied(), &ledger.notes(), Holds::default()).behind();
        self.state.commit()?;
        for (source, entry) in self.state.ledger.tables.clone() {
            if !entry.is_removed || entry.pending_since_ms.is_some() {
                self.open(&source, None).or_else(|error| self.close_table(&source, error))?;
            } else if self.awaits_erasure(&source)
                && let Err(error) = self.open(&source, None)
            {
                tracing::warn!(table = source, %error, "the files of a dropped table are not erased");
            }
        }
        if let Some(folder) = &self.settings.table_options.index_folder {
            remove_unused_indexes(folder);
        }
        let has_defects = self.state.ledger.tables.values().any(|entry| entry.defect().is_some());
        if has_defects { self.state.commit() } else { Ok(()) }
    }

    /// Returns the offset before which a table has received all records, as of the last commit.
    pub(super) fn committed_offset(&self, source: &str) -> i64 {
        self.behind.get(source).copied().or(self.state.ledger.next_offset).unwrap_or(0)
    }

    /// Returns the offset of the record that is being applied, or of a later one that a table has passed.
    pub(super) fn position_of(&self, source: &str) -> i64 {
        self.position.max(self.committed_offset(source) - 1)
    }

    /// Returns true if the record at `offset` is read again for the tables that have waited.
    pub(super) fn is_replayed(&self, offset: i64) -> bool {
        self.state.ledger.next_offset.is_some_and(|head| offset < head)
    }

    /// Records that a table lacks changes up to `offset`, which a new read supplies unless it is a history.
    pub(super) fn note_gap(&mut self, source: &str, offset: i64) {
        let entry = self.state.ledger.entry(source);
        entry.note(Defect::SkippedChange, offset);
        if self.settings.is_history {
            return;
        }

        entry.note(Defect::Replaced, offset);
        if let Some(mirror) = self.mirrors.get_mut(source) {
            mirror.hold_until_checked(offset);
        }
    }

    /// Returns true if the emptied copy of a dropped table may still have data files.
    fn awaits_erasure(&self, source: &str) -> bool {
        let has_files = |table: LoadedTable| {
            let list = || self.catalog.storage().list(&table.metadata.folder("data"));
            self.own_checkpoint(source, &table).is_ok()
                && (table.metadata.snapshots.len() > 1 || list().is_ok_and(|it| !it.is_empty()))
        };
        let load = || self.catalog.load(&self.settings.table_name(source));
        self.settings.table_options.erasure_age.is_some()
            && load().map_or(true, |table| table.is_some_and(has_files))
    }

    /// Adds a table to [`Self::mirrors`]. A missing table is created if there is a layout for it.
    pub(super) fn open(&mut self, source: &str, layout: Option<&TableVersion>) -> Result<()> {
        if self.mirrors.contains_key(source)
            || self.set_aside.contains(source)
            || self.holder_of_copy(source).is_some()
        {
            return Ok(());
        }

        let found = self.load(source)?;
        let is_new = found.is_none();
        let table = match (found, layout) {
            (None, Some(layout)) => Some(self.create(source, layout)?),
            (table, _) => table,
        };
        let checkpoint = table.as_ref().map(|table| self.own_checkpoint(source, table));
        let mut checkpoint = checkpoint.transpose()?.unwrap_or_default();
        self.erase_predecessor(&mut checkpoint);

        let last_offset = self.committed_offset(source) - 1;
        let ledger = &mut self.state.ledger;
        checkpoint.cluster = ledger.clusters.last().cloned();
        if checkpoint.pass != ledger.pass {
            checkpoint.pass.clone_from(&ledger.pass);
            checkpoint.next_offset = 0;
            checkpoint.doubt = checkpoint.doubt.map(|_| -1);
            checkpoint.defects.values_mut().for_each(|offset| *offset = -1);
            // The state table was lost or is outdated, so the table may receive its changes a second time.
            if checkpoint.has_rows && ledger.entry(source).commits < checkpoint.commits {
                checkpoint.defects.insert(Defect::RepeatedChanges, -1);
            }
        }

        // Compare the table with its ledger entry, to detect that it was dropped or replaced.
        let entry = ledger.entry(source);
        // A copy in a namespace that is used again can have any number of commits.
        let copy_id = table.as_ref().map(|table| table.metadata.table_uuid.clone());
        let is_different_table =
            entry.commits > 0 && entry.copy_id.is_some() && entry.copy_id != copy_id;
        // A catalog can report a missing permission as a missing table.
        let has_returned = entry.commits == 0
            && entry.copy_id == copy_id
            && checkpoint.commits > 0
            && !checkpoint.is_history;
        if has_returned && entry.defects.remove(&Defect::LostCopy).is_some() {
            entry.note(Defect::Replaced, last_offset);
        }

        entry.copy_id = copy_id.or(entry.copy_id.take());
        if is_different_table || checkpoint.commits < entry.commits {
            tracing::warn!(
                table = source,
                "the Iceberg table was dropped or replaced; a copy under an earlier name is neither updated nor erased"
            );
            entry.note(Defect::LostCopy, last_offset);
        } else if checkpoint.commits > entry.commits {
            checkpoint.defects.iter().for_each(|(defect, offset)| entry.note(*defect, *offset));
        }

        entry.commits = checkpoint.commits;
        entry.kept.clone_from(&checkpoint.kept);
        let Some(table) = table else {
            entry.pending_since_ms = None;
            return Ok(());
        };

        let progress = self.progress.clone();
        let options = TableOptions { progress, ..self.settings.table_options.clone() };
        let writer = TableWriter::open(Arc::clone(&self.catalog), table, options)?;
        // A lost draft also loses its new fields, but that is reported as a lost draft.
        let lacks_field =
            checkpoint.mapping.columns.iter().any(|it| writer.schema().field(it.field).is_none());
        if lacks_field && !writer.has_draft() {
            entry.note(Defect::OutsideChange, last_offset);
        }

        let mut mirror =
            Mirror::new(writer, checkpoint, Arc::clone(&self.settings), Arc::clone(&self.rebuilds));
        mirror.is_disposable =
            is_new && entry.defects.contains_key(&Defect::LostCopy) && !self.settings.is_history;
        // If the lost draft had emptied the copy of a dropped table, empty it again.
        let has_lost_draft =
            mirror.writer.incidents().lost_drafts > mirror.checkpoint.incidents.lost_drafts;
        if has_lost_draft && entry.is_removed {
            mirror.truncate()?;
            mirror.is_changed = true;
        }
        // A column may have been excluded while the table was stopped.
        if mirror.writer.has_draft() && !has_lost_draft {
            mirror.drop_unmapped()?;
        }

        mirror.note_incidents(entry, last_offset);
        mirror.note_pending(entry);
        self.mirrors.insert(source.to_owned(), mirror);
        self.closed.remove(source);
        Ok(())
    }

    /// Loads the table that has the name of a copy. One that is invalid, and that the sink has never
    /// written, is somebody else's.
    fn load(&self, source: &str) -> Result<Option<LoadedTable>> {
        let was_written = self.state.ledger.tables.get(source).is_some_and(|it| it.commits > 0);
        match self.catalog.load(&self.settings.table_name(source)) {
            Err(Error::Invalid(reason)) if !was_written => Err(self.taken_error(source, &reason)),
            loaded => Ok(loaded?),
        }
    }

    /// Drops a table whose rows are of no use.
    pub(super) fn discard(&mut self, source: &str) -> Result<()> {
        self.state.confirm(&*self.catalog, &self.settings)?;
        // Somebody may have put another table in its place since it was opened.
        if let Some(table) = self.catalog.peek(&self.settings.table_name(source))? {
            self.own_checkpoint(source, &table)?;
            self.catalog.drop_table(&table.name)?;
        }
        self.mirrors.remove(source);
        Ok(())
    }

    /// Reads a table's checkpoint. Fails unless this connector created the table for `source`.
    fn own_checkpoint(&self, source: &str, table: &LoadedTable) -> Result<Checkpoint> {
        let clusters = &self.state.ledger.clusters;
        let reason = match Checkpoint::read(table)? {
            None => "Highwater did not create it".to_owned(),
            Some(other) if other.connector != self.settings.connector => {
                format!("connector {} writes it", other.connector)
            }
            Some(other) if other.source != source && !self.shares_copy(&other.source, source) => {
                format!("it is the copy of {}", other.source)
            }
            Some(other) if other.is_history != self.settings.is_history => {
                let namespace = format!("{}_{SOURCE_SCHEMA}", self.settings.state_table().name);
                let remedy = advice!("use other namespaces: {}", Action::set(NAMESPACE, namespace));
                return Err(taken(
                    &table.name,
                    source,
                    "it was created with another write.mode",
                    &remedy,
                ));
            }
            Some(Checkpoint { cluster: Some(other), .. })
                if !clusters.contains(&other)
                    && self.settings.replaced_cluster.as_ref() != Some(&other) =>
            {
                let own = clusters.last().map_or("", String::as_str);
                return Err(other_cluster(&table.name, own, &other));
            }
            Some(own) => return Ok(Checkpoint { source: source.to_owned(), ..own }),
        };
        Err(self.taken_error(source, &reason))
    }

    /// Returns the error for a table whose name is taken. Other namespaces would be no remedy, because they
    /// leave the existing copies behind.
    fn taken_error(&self, source: &str, reason: &str) -> ConnectorError {
        let table = self.settings.table_name(source);
        let rename = Action::set(&table_key(source, "name"), format!("{}_2", table.name));
        taken(&table, source, reason, advice!("give it another name: {rename}"))
    }

    /// Records that the partitions of `root` have their own tables. Drops a table that was created
    /// for `root` before that was known, because it would stay empty.
    pub(super) fn mark_split(&mut self, root: &Parent) -> Result<()> {
        if let Some(Mirror { checkpoint, .. }) = self.mirrors.get(&root.table) {
            if checkpoint.has_rows || checkpoint.mapping.table_id != root.id {
                return Ok(());
            }
            self.discard(&root.table)?;
        }
        *self.state.ledger.entry(&root.table) = LedgerEntry {
            table_id: root.id.clone(),
            is_removed: true,
            is_split: true,
            ..LedgerEntry::default()
        };
        Ok(())
    }
}
