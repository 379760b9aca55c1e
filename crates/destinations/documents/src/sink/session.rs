//! The state of a task that has claimed its target and opened its local file.
//!
//! `highwater_keyed_sink::keyed` reads and writes rows in the file through this module. `commit`
//! sends their documents to the target, which has one *copy* for each root table. The target's
//! *stamp* has an epoch and a counter, which show whether the file and the target were last written
//! together.
//!
//! The file's *catalog* describes its tables and joins. A *root* is a table with one document for
//! each row. A change of a row *marks* the documents that must be sent again.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use highwater_connector::LogRecord;
use highwater_keyed_sink::keyed::layer::{Claimant, CopiedTable, LayerStatus, SavedState};
use highwater_keyed_sink::keyed::{IdPage, KeyedStore, Space, Write};
use highwater_pipeline_traits::kind::DocumentOutline;
use highwater_sink_task::ReplacingRead;
use highwater_sink_task::copy::Defect;
use highwater_sink_task::selection::Selection;

use super::Settings;
use super::catalog::Catalog;
use super::delivery::RetryProgress;
use super::outputs::Outputs;
use super::references::References;
use super::target::{Stamp, Target};
use crate::Result;
use crate::file::{Area, FileHandle};
use crate::folder::digest;
use crate::join::{Join, Obstacle, RowChange};

const PAGE_IDS: usize = 2_000;

/// A position in the trail: a record's timestamp and offset. The timestamp comes first, so that the
/// records of a restored or recreated trail are later than the lost ones. `None` precedes every
/// record.
pub(super) type Progress = Option<(i64, i64)>;

pub(super) fn progress_of(state: &SavedState) -> Progress {
    state.checkpoint.restore().last_record.map(|last| (last.timestamp, last.offset))
}

pub(super) struct Session<S> {
    pub(super) claimant: Claimant,
    /// The outline as the user wrote it.
    pub(super) outline: DocumentOutline,
    pub(super) selection: Selection,
    pub(super) file: FileHandle,
    pub(super) catalog: Catalog,
    pub(super) target: Target<S>,
    /// The state of `keyed` at this task's last commit.
    pub(super) committed: Option<SavedState>,
    /// The tables whose documents are sent or held back, as decided at the last commit.
    pub(super) outputs: Outputs,
    pub(super) references: References,
    /// The progress of the retries of postponed documents, by the names of their copies.
    pub(super) retries: HashMap<String, RetryProgress>,
    /// The position that a new or restored file must reach before it sends documents, which would
    /// otherwise be older than the target's. `None` if the file is not behind.
    pub(super) catch_up: Progress,
    /// The snapshots whose ends may remove documents, by the names of their copies.
    pub(super) reads: HashMap<String, ReplacingRead>,
    /// The tables that the source will not read, by their names in the source.
    pub(super) uncaptured: BTreeSet<String>,
    /// A description of the data in each stopped copy that a rule hides now, by the name of the
    /// copy.
    pub(super) exposed: BTreeMap<String, String>,
    /// Like `exposed`, for the copies whose roots the destination no longer selects.
    pub(super) departed_exposed: BTreeMap<String, String>,
    /// Whether a write marks documents even if it leaves its row as it is. A repair needs this,
    /// because the row can be right in the file while its document is wrong in the target.
    pub(super) is_repairing: bool,
    /// Whether the next commit must read the source's masks before it sends documents.
    pub(super) needs_mask_check: bool,
    /// The time at which the last read of the schema topic began.
    pub(super) reviewed_at_ms: i64,
    /// The numbers of the tables whose rows still have a column that the source excludes.
    pub(super) awaiting_exclusion: BTreeSet<u32>,
    /// Whether a commit has work to do although no record has arrived.
    pub(super) needs_commit: bool,
    /// The number of documents that this task has written or deleted.
    pub(super) written: u64,
    pub(super) file_bytes: u64,
}

impl<S: KeyedStore> Session<S> {
    /// Takes the target over from all earlier tasks, and opens the file.
    pub(super) async fn claim(
        mut store: S,
        settings: &Settings,
        claimant: Claimant,
    ) -> Result<Self> {
        let Settings { connector, outline, rules, selection, folder } = settings;
        let Claimant { owner, trail, context, reporter } = &claimant;
        store.note_claimant(&claimant);
        let target = Target::claim(store, owner).await?;

        // The stored rows are valid only for this trail, outline and rules. If any of them has
        // changed, the fingerprint differs, and the file is replaced by an empty one.
        let topic_id = context.topic_id(trail).await?.unwrap_or_default();
        let fingerprint = digest(&format!("{owner}\n{topic_id}\n{}\n{rules}", outline.to_json()));
        let path = folder.file_of(connector).await.map_err(|cause| S::ERRORS.interrupted(cause))?;
        let (file, catalog) = FileHandle::open(
            path,
            move |json| Catalog::restore(json, &fingerprint),
            reporter,
            S::ERRORS,
        )
        .await?;

        let mut session = Self {
            claimant,
            outline: outline.clone(),
            selection: selection.clone(),
            file,
            catalog,
            target,
            committed: None,
            outputs: Outputs::default(),
            references: References::default(),
            retries: HashMap::new(),
            catch_up: None,
            reads: HashMap::new(),
            uncaptured: BTreeSet::new(),
            exposed: BTreeMap::new(),
            departed_exposed: BTreeMap::new(),
            is_repairing: false,
            needs_mask_check: true,
            reviewed_at_ms: 0,
            awaiting_exclusion: BTreeSet::new(),
            needs_commit: false,
            written: 0,
            file_bytes: 0,
        };
        session.compare_with_target();
        Ok(session)
    }

    /// Notices that the file or the target was lost or restored, or that the offset was moved.
    fn compare_with_target(&mut self) {
        let state = &self.target.state;
        let stamp = Stamp::of(state);
        let is_in_step =
            stamp.as_ref().is_some_and(|it| self.catalog.accounts_for(&it.epoch, it.counter));
        if !is_in_step {
            // The marks do not describe this target, so all documents are sent again.
            self.catalog.begin_epoch();
            self.catch_up = progress_of(state);
        }

        let Some(stamp) = stamp else { return };
        let offset = state.checkpoint.next_offset;
        match self.catalog.state.as_deref().map(SavedState::parse) {
            // A new file learns from the target which tables were renamed.
            None => self.catalog.known_ids = stamp.known_ids,
            // An operator has moved the offset in the target's state, so the file follows.
            Some(Ok(mut rows)) if is_in_step && offset != stamp.next_offset => {
                rows.move_checkpoint(offset);
                self.catalog.state = Some(rows.to_json());
            }
            Some(_) => {}
        }
    }

    /// Returns the file's state. `keyed` calls this every 5 seconds, so it also runs the periodic
    /// checks.
    pub(super) async fn state(&mut self) -> Result<Option<String>> {
        self.file_bytes = self.file.with_file(|file| file.bytes()).await?;
        self.target.check_state().await?;
        self.needs_commit |= self.target.find_lost_copies().await?;
        self.review_descriptions().await?;
        self.poll_references().await;
        self.find_exposed_copies().await?;
        self.review_departed_copies().await?;
        Ok(self.catalog.state.clone())
    }

    fn area(&mut self, table: &str, space: Space) -> Area {
        let number = self.catalog.table(table).number;
        if space == Space::Unconfirmed { Area::Unconfirmed(number) } else { Area::Rows(number) }
    }

    /// Returns the JSON of each row in the file.
    pub(super) async fn rows(
        &mut self,
        table: &str,
        ids: Vec<String>,
    ) -> Result<Vec<Option<String>>> {
        let area = self.area(table, Space::Rows);
        self.file.with_entries(move |all| ids.iter().map(|id| all.get(area, id)).collect()).await
    }

    pub(super) async fn list(
        &mut self,
        table: &str,
        space: Space,
        cursor: Option<String>,
    ) -> Result<IdPage> {
        let area = self.area(table, space);
        let ids = self
            .file
            .with_entries(move |all| all.keys(area, "", cursor.as_deref(), PAGE_IDS))
            .await?;
        let next = ids.get(PAGE_IDS - 1).cloned();
        Ok(IdPage::new(ids, next))
    }

    /// Stores rows, and records each change in the joins that use their table.
    pub(super) async fn write(
        &mut self,
        table: &str,
        space: Space,
        writes: Vec<Write>,
    ) -> Result<()> {
        let area = self.area(table, space);
        let table = self.catalog.table(table).number;
        let all_joins = self.catalog.tables.values().filter_map(|stored| stored.join.as_ref());
        // The ids that a snapshot has yet to confirm are not rows, so they alter no document.
        let joins: Vec<Join> = match area {
            Area::Rows(_) => all_joins.filter(|join| join.uses(table)).cloned().collect(),
            _ => Vec::new(),
        };

        let is_repairing = self.is_repairing;
        self.file
            .with_entries(move |entries| {
                for (id, new) in writes {
                    let old = match &new {
                        Some(row) => entries.put(area, &id, row)?,
                        None => entries.remove(area, &id)?,
                    };
                    if old != new || is_repairing {
                        let change =
                            RowChange { table, id: &id, old: old.as_deref(), new: new.as_deref() };
                        joins.iter().try_for_each(|join| join.note(entries, &change))?;
                    }
                }
                Ok(())
            })
            .await
    }

    /// Notes that a snapshot of `table` has ended with the record `end`. If the table is a root,
    /// all its documents are sent again.
    pub(super) fn note_read(&mut self, table: &CopiedTable, end: &LogRecord) {
        let stored = self.catalog.table(&table.copy.name);
        let is_reread = std::mem::replace(&mut stored.was_filled, true);
        let has_replaced_values = stored.clear_columns.end_snapshot();
        stored.needs_resend = true;
        // The snapshot may have replaced values that the source masks now. The file's free pages
        // keep them until a scrub rewrites it. A snapshot that only repairs an unlogged cascade is
        // not itself a reason for that.
        self.catalog.needs_scrub |= has_replaced_values
            || (is_reread && table.state.defect() != Some(Defect::UnloggedCascade));
        self.needs_mask_check = true;
        self.reads.insert(table.copy.name.clone(), ReplacingRead::of_mark(end));
        self.uncaptured.remove(&table.source);
    }

    pub(super) fn note_uncaptured(&mut self, tables: &[String]) {
        for table in tables {
            self.needs_commit |= self.uncaptured.insert(table.clone());
        }
    }

    pub(super) fn status(&self) -> LayerStatus {
        let mut status = LayerStatus::default();
        for (source, obstacle) in &self.outputs.held {
            match obstacle {
                Obstacle::Incomplete => status.waiting.push(source.clone()),
                Obstacle::Stopped(reason) => {
                    let text = match self.target.withdrawn.get(source) {
                        Some(data) => format!(
                            "{reason}; its documents are deleted until then, because they had {data}"
                        ),
                        None => reason.clone(),
                    };
                    status.stops.insert(source.clone(), text);
                }
            }
        }

        status.copies = self.target.copies.values().cloned().collect();
        status.facts = vec![
            ("documents_file_bytes", self.file_bytes.to_string()),
            ("documents_written", self.written.to_string()),
        ];
        if !status.waiting.is_empty() {
            status.facts.push(("documents_waiting", status.waiting.join(", ")));
        }

        let departed: Vec<_> = self.departed_copies().iter().map(|it| it.source.as_str()).collect();
        if !departed.is_empty() {
            status.facts.push(("tables_no_longer_updated", departed.join(", ")));
        }
        for (name, data) in &self.departed_exposed {
            let warning = format!(
                "the documents of {name} are no longer updated, and have {data}; delete them or keep \
                 them, and then acknowledge this warning"
            );
            status.reviews.insert(name.clone(), warning);
        }
        status
    }
}
