//! The steps of a commit, whose order makes it safe.
//!
//! The *file* has the rows of the joined tables. The *target* has their documents, in one *copy*
//! for each root table. A *link* is an entry of an index on join columns, and a *mark* names a
//! document that must be sent. `rows` is always the file's state: its tables and their checkpoint.
//! An *output* is a table with documents of its own. It is *ready* if the file has all rows that
//! they need, and otherwise *held*.
//!
//! The target stores a *counter*, by which a starting task tells whether the file has a mark for
//! each document that the target may lack.
//!
//! 1. The file durably stores rows, links, marks and the checkpoint, and reserves two counters.
//! 2. The target receives the first counter. A file that is restored from before step 1 lacks the marks of
//!    this commit. It does not know the counter either, so it sends all documents again.
//! 3. The target receives the marked documents, and then the checkpoint with the second counter.
//! 4. The file forgets the marks. If a crash undoes that, the documents are only sent again.

use std::sync::Arc;

use highwater_keyed_sink::keyed::layer::{CopiedTable, SavedState};
use highwater_keyed_sink::keyed::{KeyedStore, Opened, Space};
use highwater_sink_task::ReplacingRead;
use redb::Durability;

use super::delivery::{Delivery, Output};
use super::outputs::Outputs;
use super::placement::Placed;
use super::renames::renamed_table;
use super::session::{Session, progress_of};
use crate::Result;
use crate::file::Area;
use crate::join::{Binder, Join, Obstacle};

impl<S: KeyedStore> Session<S> {
    /// Commits the rows that `highwater_keyed_sink::keyed` has written, with its `state`, and sends
    /// their documents.
    pub(super) async fn commit(&mut self, state: &str) -> Result<()> {
        let rows = SavedState::parse(state).map_err(|cause| S::ERRORS.interrupted(cause))?;
        // The first call is part of the claim, before the task runs, and only keeps the state.
        // `keyed` commits again as soon as the task runs.
        let Some(earlier) = self.committed.replace(rows.clone()) else {
            self.catalog.state = Some(state.to_owned());
            return Ok(());
        };
        self.review_new_descriptions().await?;

        self.is_repairing = false;
        self.needs_commit = false;
        self.catalog.state = Some(state.to_owned());
        self.catalog.needs_scrub |= has_lost_columns(&earlier, &rows);

        // Step 1.
        self.review_references(&rows).await?;
        self.decide_outputs(&rows);
        self.forget_tables(&rows).await?;
        self.clear_stopped_tables(&rows).await?;
        self.update_links().await?;
        self.hold_for_exclusions(&rows);
        self.catalog.reserve_counters();
        self.save(Durability::Immediate).await?;

        // A new or restored file sends nothing until it has reached the target's position, and
        // reports its outputs as waiting. Otherwise `catch_up` is `None`, which every position has
        // reached.
        if progress_of(&rows) >= self.catch_up {
            self.catch_up = None;
            self.deliver(&rows).await?;
        } else {
            let ready = self.outputs.ready.keys().filter_map(|name| rows.tables.get(name));
            self.outputs.held.extend(ready.map(|it| (it.source.clone(), Obstacle::Incomplete)));
        }

        // Scrubbing rewrites the file, because its free pages can have values that are hidden now.
        if std::mem::take(&mut self.catalog.needs_scrub) {
            self.file.with_file(|file| file.scrub()).await?;
            self.save(Durability::Immediate).await?;
        }
        Ok(())
    }

    /// Commits the file's changes together with the catalog.
    async fn save(&mut self, durability: Durability) -> Result<()> {
        let catalog = self.catalog.to_json();
        self.file_bytes = self
            .file
            .with_file(move |file| file.commit(&catalog, durability).and_then(|()| file.bytes()))
            .await?;
        Ok(())
    }

    /// Sorts the outputs into ready and held ones, under the names that the source has now.
    fn decide_outputs(&mut self, rows: &SavedState) {
        let outline = self.catalog.known_ids.follow(&self.outline, rows);

        // A table normally counts as filled only after a snapshot. A complete table that is in no
        // join and is new to the target needs none: it was created after the first copy.
        let joined = outline.tables();
        for (name, table) in &rows.tables {
            if table.is_placed()
                && table.state.is_complete()
                && !joined.contains(table.source.as_str())
                && !self.target.copies.contains_key(name)
            {
                self.catalog.table(name).was_filled = true;
            }
        }

        let binder = Binder {
            unjoinable: self.unjoinable_roots(rows),
            state: rows,
            filled: self.catalog.filled_tables(),
            uncaptured: &self.uncaptured,
        };
        self.outputs = Outputs::decide(outline, &binder);
    }

    /// Removes the links and marks of the tables that are gone, or are only nested now.
    async fn forget_tables(&mut self, rows: &SavedState) -> Result<()> {
        for (name, stored) in &mut self.catalog.tables {
            let table = rows.tables.get(name);
            if table.is_none_or(|it| self.outputs.outline.is_only_nested(&it.source))
                && let Some(join) = stored.join.take()
            {
                self.file
                    .with_entries(move |entries| {
                        join.unlink_all(entries)?;
                        entries.clear(Area::Postponed(join.root()))?;
                        entries.clear(Area::Marks(join.root()))
                    })
                    .await?;
            }
        }
        self.catalog.tables.retain(|name, _| rows.tables.contains_key(name));
        Ok(())
    }

    /// Marks the documents of the changed rows, or indexes all rows if a join is new or has
    /// changed.
    async fn update_links(&mut self) -> Result<()> {
        for (name, join) in &self.outputs.ready {
            let stored = self.catalog.table(name);
            let join = join.clone();
            if stored.join.as_ref() == Some(&join) {
                self.file.with_entries(move |entries| join.mark_documents(entries)).await?;
                continue;
            }

            stored.needs_resend = true;
            let earlier = stored.join.replace(join.clone());
            self.file
                .with_entries(move |entries| {
                    earlier.map_or(Ok(()), |earlier| earlier.unlink_all(entries))?;
                    join.link_all(entries)
                })
                .await?;
        }
        Ok(())
    }

    /// Runs steps 2 to 4.
    async fn deliver(&mut self, rows: &SavedState) -> Result<()> {
        self.follow_renames(rows).await?;
        let ready = std::mem::take(&mut self.outputs.ready);
        let has_resend = ready
            .keys()
            .any(|name| self.catalog.tables.get(name).is_some_and(|it| it.needs_resend));
        let obsolete = self.obsolete_copies(rows);
        let has_removals = !obsolete.is_empty() || !self.exposed.is_empty();
        // Step 2 is needed only if the documents in the target will change.
        if has_resend || has_removals || self.has_unsent_documents(ready.values()).await? {
            self.commit_target(self.target.state.clone(), self.catalog.counter_before_delivery())
                .await?;
        }

        // Step 3.
        for name in obsolete {
            self.target.remove(&name).await?;
        }
        for (name, join) in ready {
            if let Some(root) = rows.tables.get(&name) {
                self.deliver_output(rows, root, join).await?;
            }
        }
        self.withdraw_exposed_copies(rows).await?;

        let state = self.target.state_for(rows, &self.outputs);
        self.commit_target(state, self.catalog.reserved).await?;

        // Step 4. A removed table is remembered only while the target still has its copy.
        self.catalog.confirmed = self.catalog.reserved;
        let copies = &self.target.copies;
        self.catalog.removed.retain(|it| copies.contains_key(it) && !rows.tables.contains_key(it));
        // Repeating a batch after a crash is cheap, but repeating all documents is not.
        self.save(if has_resend { Durability::Immediate } else { Durability::None }).await
    }

    /// Passes each ready root's former copy or its settings on. A root that the target refuses is
    /// held, so that its former copy stays.
    async fn follow_renames(&mut self, rows: &SavedState) -> Result<()> {
        for (name, join) in std::mem::take(&mut self.outputs.ready) {
            let Some(root) = rows.tables.get(&name) else { continue };
            self.target.inherit_copy(rows, &name);
            match self.target.inherit_settings(rows, root, join.fields()).await? {
                Opened::Ready => {
                    self.outputs.ready.insert(name, join);
                }
                Opened::Refused(reason) => {
                    self.outputs.held.insert(root.source.clone(), Obstacle::Stopped(reason));
                    self.needs_commit = true;
                }
            }
        }
        Ok(())
    }

    async fn commit_target(&mut self, state: SavedState, counter: u64) -> Result<()> {
        self.target.commit(state, counter, &self.catalog, &self.outputs.outline).await
    }

    async fn has_unsent_documents(
        &mut self,
        joins: impl Iterator<Item = &Join> + Send,
    ) -> Result<bool> {
        let roots: Vec<_> = joins.map(Join::root).collect();
        self.file
            .with_entries(move |entries| {
                for root in roots {
                    if !entries.is_empty(Area::Marks(root))?
                        || !entries.is_empty(Area::Postponed(root))?
                    {
                        return Ok(true);
                    }
                }
                Ok(false)
            })
            .await
    }

    /// Returns the copies whose tables were dropped, have another name, or are only nested.
    fn obsolete_copies(&self, rows: &SavedState) -> Vec<String> {
        let mut names = Vec::new();
        for (name, copy) in &self.target.copies {
            let is_gone = match renamed_table(rows, copy) {
                // The former copy serves readers while the table is held under its new name.
                Some(table) => !self.outputs.held.contains_key(&table.source),
                // A new file also lacks the tables that it has not received yet, so absence is no
                // proof.
                None => !rows.tables.contains_key(name) && self.catalog.removed.contains(name),
            };
            if is_gone || self.outputs.outline.is_only_nested(&copy.source) {
                names.push(name.clone());
            }
        }
        names
    }

    /// Sends one root's marked documents, or all of them if its copy cannot be trusted.
    async fn deliver_output(
        &mut self,
        rows: &SavedState,
        root: &CopiedTable,
        join: Join,
    ) -> Result<()> {
        let name = &root.copy.name;
        let placed = self.target.place(root, join.fields()).await?;
        if let Placed::Refused(reason) = placed {
            self.outputs.held.insert(root.source.clone(), Obstacle::Stopped(reason));
            self.needs_commit = true;
            return Ok(());
        }
        // `place` has recorded the copy.
        let Some(copy) = self.target.copies.get(name).map(|own| own.copy.clone()) else {
            return Ok(());
        };

        // A later rule is compared with this record, to find the hidden values in the copy.
        let sent = self.sent_tables(rows, &join);
        self.target.sent.insert(name.clone(), sent);

        let marks = Area::Marks(join.root());
        let postponed = Area::Postponed(join.root());
        let output = Arc::new(Output { join, copy });
        let needs_resend = std::mem::take(&mut self.catalog.table(name).needs_resend);
        match placed {
            Placed::Intact if !needs_resend => self.delivery(&output).send_marked().await?,
            placed => self.resend(root, &output, placed).await?,
        }

        // The file commits this only in step 4, after the target has confirmed the documents.
        let has_postponed = self
            .file
            .with_entries(move |entries| {
                entries.clear(marks)?;
                Ok(!entries.is_empty(postponed)?)
            })
            .await?;

        let mut progress = self.retries.remove(name).unwrap_or_default();
        if has_postponed {
            self.delivery(&output).retry_postponed(&mut progress).await?;
            self.retries.insert(name.clone(), progress);
            self.needs_commit = true;
        }
        Ok(())
    }

    /// Removes the documents without a root row, and sends all others. An outdated container, which
    /// is an index or a range of keys, is replaced.
    async fn resend(
        &mut self,
        root: &CopiedTable,
        output: &Arc<Output>,
        placed: Placed,
    ) -> Result<()> {
        let copy = &output.copy;
        // Noted first, so that a container that vanishes during the writes counts as lost.
        self.target.note_instance(copy).await?;

        // The guard on removals judges by the snapshot that lacked the rows. A resend without one,
        // as after a change of the join, is judged like a migration.
        let read = self.reads.remove(&copy.name);
        let read = read
            .unwrap_or_else(|| ReplacingRead::after_migration(&self.claimant.trail, &root.source));
        let kept = self.delivery(output).remove_extra(&read).await?;

        // A replacement would lack the documents that the guard on removals has kept (rule R13).
        let space = match (placed, &kept) {
            (Placed::Outdated, None) => self.target.store.begin_replacement(copy).await?,
            _ => Space::Rows,
        };
        self.delivery(output).send_all(space, kept).await?;
        if space == Space::Rows {
            return Ok(());
        }

        self.target.store.end_replacement(copy).await?;
        if let Opened::Refused(reason) = self.target.store.open(copy).await? {
            return Err(S::ERRORS.interrupted(reason));
        }
        self.target.note_instance(copy).await
    }

    fn delivery(&mut self, output: &Arc<Output>) -> Delivery<'_, S> {
        Delivery {
            output: Arc::clone(output),
            file: &mut self.file,
            target: &mut self.target,
            claimant: &self.claimant,
            written: &mut self.written,
        }
    }
}

/// Returns true if a column was dropped, renamed or hidden, alone or with its table.
fn has_lost_columns(earlier: &SavedState, later: &SavedState) -> bool {
    earlier.tables.iter().any(|(name, table)| {
        let columns = later.tables.get(name).map_or(&[][..], |it| it.columns.as_slice());
        table.columns.iter().any(|old| columns.iter().all(|new| new.name != old.name))
    })
}
