//! Takes a table's rows directly from its source; see [`highwater_cdc::direct`].
//!
//! The source announces such a copy with a record, the offer, which the sink accepts or declines.
//!
//! `plan` decides whether and how a table is loaded, `cells` converts the rows, and `load` writes them.
//!
//! Only an empty table is loaded. The sessions commit after the last row, so an interruption normally
//! leaves the table empty for the next offer. If it strikes between those commits and the checkpoint's,
//! the next offer is declined, and the snapshot that then takes the trail replaces the rows.

mod cells;
mod load;
mod plan;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use futures_util::future::join_all;
use highwater_connector::TopicPartition;
use highwater_sink_task::{Receipt, Reporter, Sequel, TableOffer, TakenOffer, offer_id};
use jiff::Timestamp;

use self::load::{LoadFailure, TableLoad};
use self::plan::{Transfer, is_plain_copy, needs_one_session};
use super::Entry;
use super::apply::Applier;
use super::status::Counts;
use crate::error::Result;
use crate::shared::record::{Action, Cell};
use crate::shared::sql::Binding;
use crate::shared::target::{Fence, KeyRestoration, StateChange, Target};
use crate::shared::types::Engine;

/// A table whose rows are committed. The source waits until the checkpoint is committed too.
pub(super) struct Loaded {
    pub(super) counts: Counts,
    pub(super) receipt: Receipt,
}

/// Returns true if the entry's record announces a direct copy.
pub(super) fn is_offer(entry: &Entry) -> bool {
    // Only a gap record can have the header, and this spares the search for all other decoded ones.
    entry.change.as_ref().is_none_or(|change| change.action == Action::Gap)
        && offer_id(&entry.record).is_some()
}

impl Applier {
    /// Takes the offer that `entry` announces, and makes the entry a row without values, for which the
    /// writer prepares the target table. Otherwise, the entry is left without a change.
    pub(super) async fn take_offer(
        &mut self,
        entry: &mut Entry,
        is_open: bool,
    ) -> Result<Option<TableOffer>> {
        let is_between_transactions = entry.is_boundary && !is_open;
        // `sequel` says what follows if the rows are not copied directly.
        let sequel = match TakenOffer::of(entry, &self.session.settings.connector) {
            TakenOffer::Unwanted => {
                entry.change = None;
                return Ok(None);
            }
            TakenOffer::Closed(sequel) => sequel,
            TakenOffer::Open(offer) => match &mut entry.change {
                Some(_) if !is_plain_copy(&self.session.settings) => {
                    offer.decline("the sink does not keep an exact copy of it".to_owned())
                }
                Some(change) if is_between_transactions => {
                    change.action = Action::Upsert(vec![Cell::Missing; change.shape.columns.len()]);
                    return Ok(Some(offer));
                }
                _ => offer.decline("the sink cannot load it between two transactions".to_owned()),
            },
        };

        self.forgo_offer(entry, sequel).await.map(|()| None)
    }

    /// Copies the rows of an offer into the entry's table, or declines. No transaction may be open.
    pub(super) async fn copy_directly(
        &mut self,
        entry: &mut Entry,
        offer: TableOffer,
        reporter: &Reporter,
    ) -> Result<Option<Loaded>> {
        let Some(binding) = entry.binding.take() else {
            let sequel = offer.decline("the sink has no table for it".to_owned());
            return self.forgo_offer(entry, sequel).await.map(|()| None);
        };
        let transfer = match self.plan_copy(&binding, &offer, &entry.record.from.topic).await? {
            Ok(transfer) => transfer,
            Err(reason) => {
                return self.forgo_offer(entry, offer.decline(reason)).await.map(|()| None);
            }
        };

        let is_single_session =
            needs_one_session(&binding, &transfer) || self.session.target.is_pooled();
        let sessions = if is_single_session { 1 } else { offer.connections() };
        let (rows, receipt) = match &transfer {
            Transfer::CopyData { columns, is_binary, .. } => {
                offer.accept_copy_data(columns.clone(), *is_binary)
            }
            Transfer::Cells(_) => offer.accept_cells(),
        };

        let fence = self.session.target.fence(&entry.record.from);
        let load = TableLoad { binding: &binding, transfer, rows, fence: &fence, reporter };
        match self.load_table(load, sessions).await {
            Ok(counts) => {
                entry.change = None;
                self.note_loaded(&binding, &entry.record.from).await?;
                Ok(Some(Loaded { counts, receipt }))
            }
            Err(LoadFailure::Rejected(reason)) => {
                self.forgo_offer(entry, receipt.reject(reason)).await.map(|()| None)
            }
            Err(LoadFailure::Fatal(error)) => Err(error),
        }
    }

    /// Records what the marks of a snapshot would have told the sink.
    async fn note_loaded(&mut self, binding: &Binding, partition: &TopicPartition) -> Result<()> {
        self.session
            .target
            .note(&binding.shape, StateChange::SnapshotBegin { has_table: true })
            .await?;
        self.session.target.note(&binding.shape, StateChange::SnapshotEnd).await?;

        // The changes that were logged until now can be older than the rows, and so may take a unique
        // value that a row already has. No row waits, or the offer would have been declined.
        if let Some(waiting) = &mut self.rows.waiting {
            let now_us = Timestamp::now().as_microsecond();
            self.session.target.store_waiting_rows::<()>(partition, now_us, &[]).await?;
            waiting.is_outdated = true;
        }
        Ok(())
    }

    /// Removes the change of an entry whose rows were not copied. If the table's changes may arrive
    /// before its rows, the copy is reported as incomplete until a snapshot ends.
    async fn forgo_offer(&mut self, entry: &mut Entry, sequel: Sequel) -> Result<()> {
        if let Some(change) = entry.change.take()
            && sequel == Sequel::Missed
        {
            let has_table = self.tables.cache.has(&change.shape.table);
            let now_s = Timestamp::now().as_second();
            self.session
                .target
                .note(&change.shape, StateChange::MissedCopy { has_table, now_s })
                .await?;
        }
        Ok(())
    }

    /// Returns the form in which the rows are wanted, or the reason to decline.
    async fn plan_copy(
        &mut self,
        binding: &Arc<Binding>,
        offer: &TableOffer,
        topic: &str,
    ) -> Result<Result<Transfer, String>> {
        // A waiting row may belong to the table, which then only seems empty.
        if self.rows.has_waiting_rows() {
            return Ok(Err("rows wait in the target for a unique value".to_owned()));
        }

        let copy_columns = offer.copy_columns().unwrap_or_default();
        let names = offer.cell_names();
        let transfer =
            match Transfer::choose(&self.session.settings, binding, topic, &copy_columns, names) {
                Ok(transfer) => transfer,
                declined => return Ok(declined),
            };

        let scope = self.tables.mappings.scope(&mut self.session, binding).await?;
        if scope.as_deref() == Some("FALSE") {
            return Ok(Err("its rows cannot be told from those of other partitions".to_owned()));
        }
        let obstacle = self.session.target.copy_obstacle(binding, scope.as_deref()).await?;
        Ok(obstacle.map_or(Ok(transfer), |reason| Err(reason.to_owned())))
    }

    /// Writes and commits the rows on at most this number of sessions, and builds the primary key.
    async fn load_table(
        &mut self,
        load: TableLoad<'_>,
        sessions: usize,
    ) -> Result<Counts, LoadFailure> {
        self.drop_own_key(load.binding, load.fence).await.map_err(LoadFailure::Fatal)?;

        let mut extra_sessions: Vec<_> =
            (1..sessions).map_while(|_| self.spare_sessions.take()).collect();
        // Sessions that cannot connect are left out, and the load uses fewer.
        let missing =
            (1 + extra_sessions.len()..sessions).map(|_| Target::connect(&self.session.settings));
        extra_sessions.extend(join_all(missing).await.into_iter().flatten());

        let sessions =
            std::iter::once(&mut self.session.target).chain(&mut extra_sessions).collect();
        let loaded = load.run(sessions, &self.session.settings, &self.editor.follower).await;
        if loaded.is_err() {
            // Closing their connections rolls their transactions back.
            extra_sessions.clear();
        }
        for extra_session in extra_sessions {
            self.spare_sessions.keep(extra_session);
        }
        if matches!(loaded, Err(LoadFailure::Fatal(_))) {
            return loaded;
        }

        self.tables.forget_all();
        let restoration = self.end_load(loaded.is_err()).await.map_err(LoadFailure::Fatal)?;
        match restoration {
            KeyRestoration::Complete => loaded,
            KeyRestoration::WithoutDuplicates => {
                Err(LoadFailure::Rejected("two rows have the same key in the target".to_owned()))
            }
        }
    }

    /// Drops the primary key of a PostgreSQL table that Highwater has created.
    async fn drop_own_key(&mut self, binding: &Binding, fence: &Fence) -> Result<()> {
        // InnoDB stores the rows in the primary key, and would copy them to build it.
        if self.session.settings.engine() != Engine::Postgres || binding.shape.partition().is_some()
        {
            return Ok(());
        }

        let is_own = binding.shape.identity.as_ref().is_some_and(|identity| {
            self.tables.mappings.get(&identity.table_id).is_some_and(|mapping| mapping.is_created)
        });
        if is_own || self.session.target.has_created(binding).await? {
            self.session.target.hold(fence).await?;
            self.session.target.drop_key(binding).await?;
        }
        Ok(())
    }

    /// Returns the sink's session and the table to their usual state.
    async fn end_load(&mut self, has_failed: bool) -> Result<KeyRestoration> {
        if has_failed {
            self.session.target.execute("ROLLBACK").await?;
        }

        if self.session.settings.engine() == Engine::Postgres {
            return self.session.target.restore_key().await;
        }
        // MySQL's variables outlast a transaction.
        if self.session.settings.suspends_foreign_keys {
            self.session.target.resume_foreign_keys().await?;
        }
        Ok(KeyRestoration::Complete)
    }
}
