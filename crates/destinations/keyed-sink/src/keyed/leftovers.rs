//! Reports the data of an earlier copy that no table updates any more.
//!
//! A table can be dropped while the sink's state or the trail is lost, or while the destination is
//! removed. The sink does not delete its documents, because an application may have taken them over
//! (rule R14).
//!
//! A place is the address of a copy, such as an index or a prefix of keys. The store records each
//! place that a connector of this name has written. A recorded place is a leftover if it has data,
//! and no table uses it after the sink has applied the snapshots of all tables.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_connector::SourceReads;
use tokio::time::Instant;

use super::writer::KeyedWriter;
use super::{Address, KeyedStore};
use crate::Result;

/// The time between two listings of the recorded places. One listing can read every index's
/// mapping.
const LISTING_INTERVAL: Duration = Duration::from_mins(1);

/// One task's search for leftovers.
#[derive(Default)]
pub(super) struct Leftovers {
    /// The recorded places that no table has used so far. `None` until the store has listed them.
    unused: Option<Vec<Address>>,
    listed_at: Option<Instant>,
    /// The source's tables, at a moment when it had no snapshot queued or running. Once the sink
    /// has reached its `trail_end`, every table has *arrived*.
    reads: Option<SourceReads>,
    /// The unused places that have data, once every table has had time to take its place.
    pub(super) reported: Vec<Address>,
}

impl<S: KeyedStore> KeyedWriter<S> {
    /// Updates the warnings about leftovers. Once none is left, it sends no further request.
    pub(super) async fn review_leftovers(&mut self) -> Result<()> {
        let mut unused = self.places_to_review().await?;
        let mut reported = Vec::new();
        if !unused.is_empty() {
            // This is asked first, so that `used` has the places of all tables that had arrived by
            // then.
            let has_all_tables = self.has_received_all_tables().await?;
            let used = self.used_places().await?;
            unused.retain(|place| !used.iter().any(|other| other.overlaps(place)));

            if has_all_tables {
                for place in unused {
                    if self.store.has_data(&place).await? {
                        reported.push(place);
                    }
                }
                // A place without data needs no further review.
                unused = reported.clone();
            }
        }

        self.upkeep.leftovers.unused = Some(unused);
        if self.upkeep.leftovers.reported != reported {
            self.upkeep.leftovers.reported = reported;
            self.publish_status();
        }
        Ok(())
    }

    /// Returns the recorded places that no table has used so far.
    async fn places_to_review(&mut self) -> Result<Vec<Address>> {
        let Leftovers { unused, listed_at, .. } = &mut self.upkeep.leftovers;
        let is_recent = listed_at.is_some_and(|time| time.elapsed() < LISTING_INTERVAL);
        // The list only shrinks, so an empty one is final.
        let earlier = match unused.take() {
            Some(places) if places.is_empty() || is_recent => return Ok(places),
            earlier => earlier,
        };

        // The listing is repeated, because another sink can take a place over. Places that are new
        // in it are this task's own, and are ignored.
        *listed_at = Some(Instant::now());
        let mut recorded = self.store.recorded_places().await?;
        if let Some(earlier) = earlier {
            recorded.retain(|place| earlier.contains(place));
        }
        Ok(recorded)
    }

    /// Returns true once the source has finished all snapshots, and the sink has committed them.
    async fn has_received_all_tables(&mut self) -> Result<bool> {
        // Only the worker can ask the source. Without that service, no leftover is reported.
        let worker = self.context.removal_evidence().and_then(|worker| worker.rebuild_store());
        if self.upkeep.leftovers.reads.is_none()
            && let Some(worker) = worker
        {
            let reads = worker.source_reads(&self.trail.topic).await?;
            self.upkeep.leftovers.reads = reads.filter(|reads| reads.busy.is_empty());
        }

        let next_offset = self.committed.checkpoint.next_offset.unwrap_or(0);
        Ok(self.upkeep.leftovers.reads.as_ref().is_some_and(|it| it.trail_end <= next_offset))
    }

    /// Returns the addresses of the copies whose tables exist. After the loss of the trail, the
    /// state can list others.
    async fn used_places(&mut self) -> Result<Vec<Address>> {
        let described = self.all_descriptions().await?;
        let mut existing: BTreeSet<_> = described.iter().map(|it| &it.table).collect();
        for dropped in described.iter().filter(|it| it.identity.is_dropped) {
            existing.remove(&dropped.table);
        }
        // No read was busy, so `idle` has all captured tables. That includes those that were
        // created again, and those without a description.
        existing.extend(self.upkeep.leftovers.reads.iter().flat_map(|reads| &reads.idle));
        // A table that has only left the selection still exists.
        let departed = self.reporter.departed_tables();
        existing.extend(departed.iter());

        // A layer, such as that of documents, stores the rows itself and writes other copies to the
        // target. The state then has only the addresses of those rows.
        let copies: Vec<_> = match self.store.layer() {
            Some(layer) => layer.status().copies,
            None => self.committed.tables.values().filter(|it| it.is_placed()).cloned().collect(),
        };
        let used = copies.into_iter().filter(|table| existing.contains(&table.source));
        Ok(used.map(|table| table.copy.address).collect())
    }
}
