//! Commits and maintains the tables, several at a time if their storage is remote.

use std::collections::{BTreeMap, BTreeSet};

use highwater_cdc::apply::Applied;
use highwater_connector::Retry;
use parking_lot::Mutex;

use super::Lake;
use crate::sink::errors::Result;
use crate::sink::ledger::LedgerEntry;
use crate::sink::mirror::{Mirror, RoundEnd};

/// The number of tables that one call of [`Lake::check`] loads.
const TABLES_PER_CHECK: usize = 10;
const PARALLEL_TABLES: usize = 12;

/// Reports progress, and fails if the task has stopped.
type Step<'a> = &'a (dyn Fn() -> Result<()> + Sync);

/// The places in the trail that the tables have reached.
pub(in crate::sink) struct Positions {
    /// The checkpoint of the tables that do not wait.
    pub(in crate::sink) head: Applied,
    /// The first offset that each waiting table lacks.
    pub(in crate::sink) behind: BTreeMap<String, i64>,
    /// The tables whose records the engine withholds. They are in `behind` only after the next commit.
    pub(in crate::sink) held: BTreeSet<String>,
}

impl Positions {
    pub(in crate::sink) fn next_offset(&self) -> i64 {
        self.head.next_offset.unwrap_or(0)
    }
}

impl Lake {
    /// Tells each open table whether it waits, and whether it has left the selection.
    pub(in crate::sink) fn follow(&mut self, positions: &Positions) {
        let departed = self.reporter.departed_tables();
        for (source, mirror) in &mut self.mirrors {
            let held_at = positions.held.contains(source).then(|| positions.next_offset());
            mirror.waits_at = positions.behind.get(source).copied().or(held_at);
            mirror.is_departed = departed.contains(source);
        }
    }

    /// Writes the largest buffers to files until the rest fits into the memory budget.
    pub(in crate::sink) fn limit_memory(&mut self) -> Result<()> {
        let mut total: usize =
            self.mirrors.values().map(|mirror| mirror.writer.buffered_bytes()).sum();
        while total > self.settings.memory_bytes {
            let largest = self.mirrors.iter_mut().max_by_key(|(_, it)| it.writer.buffered_bytes());
            let Some((source, Mirror { writer, .. })) = largest else { break };
            total = total.saturating_sub(writer.buffered_bytes());
            let source = source.clone();
            writer.release_memory().or_else(|error| self.stop_table(&source, error.into()))?;
        }
        Ok(())
    }

    /// Runs `work` on the chosen tables, and stops those for which it fails.
    fn for_tables(
        &mut self,
        is_chosen: impl Fn(&Mirror, &LedgerEntry) -> bool,
        work: impl Fn(&mut Mirror, &mut LedgerEntry) -> Result<()> + Sync,
    ) -> Result<()> {
        // Both maps have the same order, and every open table has an entry.
        let mut entries = self.state.ledger.tables.iter_mut();
        let tables = self.mirrors.iter_mut().filter_map(|(source, mirror)| {
            let (_, entry) = entries.find(|(name, _)| *name == source)?;
            is_chosen(mirror, entry).then_some((mirror, entry))
        });
        let queue = Mutex::new(tables.collect::<Vec<_>>().into_iter());
        let threads = if self.settings.target.is_local() {
            1
        } else {
            queue.lock().len().min(PARALLEL_TABLES)
        };
        let failures = Mutex::new(Vec::new());
        let next = || queue.lock().next();
        let span = tracing::Span::current();
        let catalog = &*self.catalog;
        let settings = &*self.settings;
        let run_worker = || {
            let _entered = span.enter();
            while let Some((mirror, entry)) = next() {
                let Err(error) = work(mirror, entry) else { continue };
                // In an outage, each further table would wait for its own timeout.
                let may_continue = settings.isolates_tables || error.retry == Retry::Never;
                let is_fatal = !may_continue || catalog.peek(&settings.state_table()).is_err();
                failures.lock().push((mirror.checkpoint.source.clone(), error, is_fatal));
                if is_fatal {
                    *queue.lock() = Vec::new().into_iter();
                }
            }
        };
        std::thread::scope(|scope| {
            // If no further thread can start, this one does all the work.
            (1..threads)
                .for_each(|_| drop(std::thread::Builder::new().spawn_scoped(scope, run_worker)));
            run_worker();
        });
        drop(queue);

        let mut failures = failures.into_inner();
        if let Some((_, error, _)) = failures.extract_if(.., |(.., is_fatal)| *is_fatal).next() {
            return Err(error);
        }
        // All failures are reported together, because each would otherwise cost a pass.
        let mut outcome = Ok(());
        for (source, error, _) in failures {
            let closed = self.close_table(&source, error);
            outcome = outcome.and(closed);
        }
        outcome
    }

    /// Commits each changed table, and then the ledger.
    pub(in crate::sink) fn commit(
        &mut self,
        positions: Positions,
        newest_timestamp: i64,
        step: Step<'_>,
    ) -> Result<()> {
        // All tables were loaded before this check, so a later owner's commit causes a conflict.
        self.state.confirm(&*self.catalog, &self.settings)?;
        let next_offset = positions.next_offset();
        let end = RoundEnd {
            next_offset,
            newest_timestamp,
            source_time_us: self.state.ledger.source_time_us,
        };
        let rewrites = self.settings.table_options.rewrite_files;
        let memory_lock = Mutex::new(());
        self.for_tables(
            |mirror, entry| mirror.is_changed || mirror.is_outdated(entry, next_offset),
            |mirror, entry| {
                // Only one large table at a time reads its files.
                let reads_in_commit = rewrites || mirror.is_migrating;
                let is_heavy = reads_in_commit
                    || mirror.writer.has_spilled()
                    || !mirror.writer.has_index() && !mirror.checkpoint.is_history;
                let guard = (is_heavy && !mirror.writer.is_small()).then(|| memory_lock.lock());
                step()?;
                mirror.flush_changes(entry, mirror.waits_at.unwrap_or(next_offset) - 1)?;
                let _guard = guard.filter(|_| reads_in_commit);
                mirror.commit(entry, end)
            },
        )?;

        self.mirrors.values_mut().for_each(|mirror| mirror.is_in_round = false);
        self.behind = positions.behind;
        self.state.ledger.set_applied(&positions.head);
        self.state.commit()
    }

    /// Compacts and cleans up between two rounds.
    pub(in crate::sink) fn maintain(&mut self, step: Step<'_>) -> Result<()> {
        let last_offset = self.state.ledger.next_offset.unwrap_or(0) - 1;
        let memory_lock = Mutex::new(());
        self.for_tables(
            |_, _| true,
            |mirror, entry| {
                let _guard = (!mirror.writer.is_small()).then(|| memory_lock.lock());
                step()?;
                mirror.writer.maintain()?;
                mirror.counts.add(&mirror.writer.take_counts());
                mirror.note_incidents(entry, last_offset);
                Ok(())
            },
        )
    }

    /// Checks that the target is reachable, and that the next few tables still have their commits.
    pub(in crate::sink) fn check(&mut self, next_offset: i64) -> Result<()> {
        self.state.confirm(&*self.catalog, &self.settings)?;
        let first = if self.next_check < self.mirrors.len() { self.next_check } else { 0 };
        self.next_check = first + TABLES_PER_CHECK;
        let sources: Vec<_> =
            self.mirrors.keys().skip(first).take(TABLES_PER_CHECK).cloned().collect();
        for source in sources {
            let Some(mirror) = self.mirrors.get_mut(&source) else { continue };
            match mirror.writer.refresh() {
                Ok(()) => mirror.note_incidents(self.state.ledger.entry(&source), next_offset - 1),
                Err(error) => self.close_table(&source, error.into())?,
            }
        }
        Ok(())
    }

    /// Returns each open table with its entry in the ledger.
    pub(in crate::sink) fn tables(&self) -> impl Iterator<Item = (&String, &Mirror, &LedgerEntry)> {
        let entries = &self.state.ledger.tables;
        self.mirrors
            .iter()
            .filter_map(|(source, mirror)| Some((source, mirror, entries.get(source)?)))
    }
}
