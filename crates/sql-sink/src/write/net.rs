//! Writes the net change per key where nothing in the target observes single changes.
//!
//! Each attempt runs inside a savepoint. If the target rejects it, the caller continues with the
//! source's order, which finds the bad record or postpones the row.

use std::collections::HashSet;

use highwater_connector::Retry;

use super::apply::{Applier, Kind, kind};
use super::removal::keyless_read;
use super::rows::Order;
use super::waiting::Waiting;
use super::{Entry, is_from_snapshot};
use crate::error::Result;
use crate::record::TableName;
use crate::settings::{InsertMode, WriteMode};
use crate::sql::{Coupling, UniqueValues, net_changes};
use crate::target::Violation;

/// The smallest number of changes that is worth the catalog check which follows a reordering.
const MIN_CHANGES: usize = 8;

impl Applier {
    pub(super) fn may_reduce(&self) -> bool {
        !self.is_ordered
            && self.settings.write_mode == WriteMode::Mirror
            && self.settings.insert_mode == InsertMode::Upsert
    }

    /// Tries to write the net changes of `entries`. Returns false if nothing was written.
    pub(super) async fn write_net(&mut self, entries: &[&Entry]) -> Result<bool> {
        let changes: Vec<_> = entries.iter().filter_map(|entry| entry.action()).collect();
        // A snapshot has each key once.
        let is_streamed = |entry: &&Entry| entry.change.is_some() && !is_from_snapshot(entry);
        let is_rows = entries.first().is_some_and(|entry| kind(entry) == Kind::Rows);
        if !(self.may_reduce()
            && is_rows
            && changes.len() >= MIN_CHANGES
            && entries.iter().any(is_streamed))
        {
            return Ok(false);
        }

        for unique_values in [UniqueValues::Stay, UniqueValues::Move] {
            let Some(net) = net_changes(&changes, unique_values) else { break };
            let net: Vec<_> = net.iter().map(|(binding, action)| (*binding, &**action)).collect();
            match self.write_changes(entries, &net, Order::Net).await {
                Err(error) if Violation::of(&error) == Some(Violation::Unique) => {}
                Err(error) if error.retry == Retry::Never => break,
                written => return written.map(|()| true),
            }
        }
        Ok(false)
    }

    /// Writes the changes of those tables that no truncate, replayed cascade or other special record
    /// of `batch` concerns, and marks their entries. Such records would otherwise divide the changes
    /// of all tables into small groups.
    pub(super) async fn write_ahead(&mut self, batch: &mut [Entry]) -> Result<()> {
        batch.iter_mut().for_each(|entry| entry.is_written = false);
        let coupling = |entry: &Entry| Some(entry.binding.as_ref()?.table.reordering.coupling);
        if !self.may_reduce()
            || batch.iter().all(is_plain)
            || batch.iter().any(|entry| coupling(entry) == Some(Coupling::Triggers))
            || self.waiting.as_ref().is_some_and(Waiting::has_rows)
        {
            return Ok(());
        }

        let blocked = self.blocked_tables(batch);
        let is_free = |entry: &Entry| {
            coupling(entry) == Some(Coupling::None)
                && entry.action().is_some_and(|(it, _)| !blocked.contains(&it.table.name))
        };
        let entries: Vec<_> = batch.iter().filter(|entry| is_free(entry)).collect();
        if entries.len() < MIN_CHANGES {
            return Ok(());
        }

        match self.write_in_order(&entries, Order::Ahead).await {
            Err(error) if error.retry == Retry::Never => return Ok(()),
            written => written?,
        }
        batch.iter_mut().for_each(|entry| entry.is_written = is_free(entry));
        Ok(())
    }

    /// Applies row changes. Only in the source's order may a violation postpone a row or suspend
    /// foreign keys, because any other order may have caused it.
    pub(super) async fn write_in_order(&mut self, entries: &[&Entry], order: Order) -> Result<()> {
        if order == Order::Source {
            return self.write_rows(entries).await;
        }
        if self.write_net(entries).await? {
            return Ok(());
        }

        let changes: Vec<_> = entries.iter().filter_map(|entry| entry.action()).collect();
        self.write_changes(entries, &changes, order).await
    }

    /// Returns the target tables that the special records of `batch` can read or change.
    fn blocked_tables(&self, batch: &[Entry]) -> HashSet<TableName> {
        let mut names = HashSet::<&TableName>::new();
        for entry in batch.iter().filter(|entry| !is_plain(entry)) {
            names.extend(entry.binding.iter().map(|binding| &binding.table.name));
            names.extend(entry.change.iter().map(|change| &change.shape.table));
            for key in entry.parent_change.iter().flat_map(|change| &change.cascades.keys) {
                names.extend(self.mappings.get(&key.mapping_id).map(|mapping| &mapping.table));
                names.insert(&key.child.table);
                names.extend(key.child.partition().map(|partition| &partition.name));
            }
        }
        names.into_iter().cloned().collect()
    }
}

fn is_plain(entry: &Entry) -> bool {
    kind(entry) == Kind::Rows && entry.parent_change.is_none() && keyless_read(entry).is_none()
}
