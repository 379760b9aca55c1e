//! The path from the redo to the output, and the position on that path.
//!
//! A record that belongs to no transaction needs a position that is safe to store. That position
//! depends on the miner's cursor, the open transactions and the offset, so one type owns all three.
//! It also owns the session, because a reconnect flushes the output and writes such a record.

mod abandon;
mod commit;
mod events;
mod heartbeat;
mod journal_writer;
mod mining;
mod search;
mod tables;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_connector::TableDescription;

use super::journal_restore::{JournalTopic, Restored, restore};
use super::output::{Closed, RecordOutput};
use super::queries::Queries;
use super::state::{OffsetFields, OpenTransactions, Outbox, Reachability};
use super::{EngineSettings, RecordPosition, Stopped};
use crate::delivery::Delivery;
use crate::mining::logs::topology::Topology;
use crate::mining::objects::CapturedObjects;
use crate::mining::{Miner, MiningError, MiningFrom};
use crate::position::{Position, Progress};
use crate::transaction::buffer::Buffer;
use crate::transaction::journal::record::JournalRecord;
use crate::{ErrorClass, OracleError, RedoThread, Scn, Session, SessionError};

pub(super) use heartbeat::now_ms;
pub(super) use tables::TableEnd;

/// Mines, buffers and writes. Only its operations add records to the output.
pub(super) struct ChangeStream<O> {
    settings: Arc<EngineSettings>,
    session: Box<dyn Session>,
    reachability: Reachability,
    miner: Miner,
    transactions: OpenTransactions,
    /// The offset that the next record will carry.
    progress: Progress,
    /// The most recent source position that the worker has confirmed as stored.
    stored: Position,
    delivery: Delivery,
    outbox: Outbox<O>,
}

impl<O: RecordOutput> ChangeStream<O> {
    /// Opens the stream at `position`, with the open transactions that the journal topic has. Also
    /// returns the tombstones for the journal's obsolete records.
    pub(super) fn open(
        settings: Arc<EngineSettings>,
        mut session: Box<dyn Session>,
        position: Position,
        described: &[TableDescription],
        journal: &dyn JournalTopic,
        outlet: O,
    ) -> Result<(Self, Vec<JournalRecord>), Stopped> {
        let from = MiningFrom {
            cursor: position.cursor(),
            floor: position.floor().cloned(),
            identity: Some(position.base.identity),
        };
        let miner =
            Miner::new(&mut *session, settings.mining.clone(), settings.tables.clone(), from)
                .map_err(OracleError::from)?;

        let mut progress = Progress::start(position.clone(), &enabled_threads(miner.topology()))?;
        let mut buffer = Buffer::new(&settings.buffer)?;
        let Restored { journal, stale, missing, chunks } =
            restore(journal, &position, &settings, progress.generation(), &mut buffer)?;
        let restored = buffer.entries().map(|entry| (entry.key(), entry.first()));
        *progress.journaled() = restored.chain(missing).collect();
        chunks.into_iter().for_each(|(key, firsts)| progress.add_chunks(key, firsts));

        let stream = Self {
            session,
            reachability: Reachability::new(settings.mining.retry_max_time),
            miner,
            transactions: OpenTransactions::new(Arc::clone(&settings), buffer, journal),
            progress,
            stored: position,
            delivery: Delivery::new(settings.output.clone(), described),
            outbox: Outbox::new(outlet),
            settings,
        };
        Ok((stream, stale))
    }

    /// Returns the first SCN whose redo has not been mined yet.
    pub(super) const fn mined_to(&self) -> Scn {
        self.miner.cursor().scn
    }

    pub(super) const fn objects(&self) -> &CapturedObjects {
        self.miner.objects()
    }

    pub(super) const fn miner(&self) -> &Miner {
        &self.miner
    }

    pub(super) const fn miner_mut(&mut self) -> &mut Miner {
        &mut self.miner
    }

    pub(super) const fn transactions(&self) -> &OpenTransactions {
        &self.transactions
    }

    pub(super) const fn transactions_mut(&mut self) -> &mut OpenTransactions {
        &mut self.transactions
    }

    pub(super) const fn progress(&self) -> &Progress {
        &self.progress
    }

    /// Returns the offset for a part to store its state in. The restart position cannot be moved
    /// through it.
    pub(super) fn offset_mut(&mut self) -> &mut impl OffsetFields {
        &mut self.progress
    }

    pub(super) const fn stored(&self) -> &Position {
        &self.stored
    }

    /// Copies the joined tables to the starting position. The task stores that position before the
    /// first description, after which a table no longer looks new.
    pub(super) fn add_joins_to_start(&mut self) {
        let joined = self.progress.position().base.joined_tables.clone();
        Arc::make_mut(&mut self.stored.base).joined_tables = joined;
    }

    /// Returns the session, for a query that [`Queries::query`] must not retry.
    pub(super) fn session(&mut self) -> &mut dyn Session {
        &mut *self.session
    }

    /// Returns true if the database is currently unreachable.
    pub(super) const fn is_lost(&self) -> bool {
        self.reachability.is_lost()
    }

    pub(super) fn flush(&mut self) -> Result<(), Closed> {
        self.outbox.flush()
    }

    pub(super) fn flush_if_full(&mut self) -> Result<(), Closed> {
        self.outbox.flush_if_full()
    }

    /// Pauses the engine. Fails if the task is stopped.
    pub(super) fn wait(&mut self, pause: Duration) -> Result<(), Closed> {
        self.outbox.outlet.wait(pause)
    }

    /// Returns the source position to attach to a record that is not part of a database
    /// transaction, such as a heartbeat.
    pub(super) fn safe_position(&mut self) -> RecordPosition {
        let open = rule!("heartbeat.open_work", self.transactions.open_bounds() => crate::position::OpenBounds::default());
        self.progress.safe(&open, self.miner.cursor())
    }

    /// Backs off and reconnects after a transient error. Any other error stops the engine.
    pub(super) fn recover(&mut self, error: &SessionError) -> Result<(), Stopped> {
        if !matches!(error.class, ErrorClass::Transient | ErrorClass::StepRetry) {
            return Err(crate::mining::ora::stop(error).into());
        }

        let pause = self.reachability.note_failure(error)?;
        tracing::warn!(ora = error.ora, ?pause, "the database is unreachable; reconnecting");
        self.outbox.flush()?;
        self.wait(pause)?;
        match self.miner.reconnect(&mut *self.session) {
            Ok(()) => {
                self.report_reconnected(error, self.reachability.outage());
                Ok(())
            }
            Err(MiningError::Session(_)) => Ok(()),
            Err(MiningError::Stop(error)) => Err(error.into()),
        }
    }
}

impl<O: RecordOutput> Queries for ChangeStream<O> {
    fn query<T>(
        &mut self,
        mut query: impl FnMut(&mut dyn Session) -> Result<T, SessionError>,
    ) -> Result<T, Stopped> {
        loop {
            match query(&mut *self.session) {
                Ok(answer) => return Ok(answer),
                Err(error) => self.recover(&error)?,
            }
        }
    }

    fn check_running(&mut self) -> Result<(), Closed> {
        self.wait(Duration::ZERO)
    }
}

pub(super) fn enabled_threads(topology: &Topology) -> BTreeSet<RedoThread> {
    topology.enabled.iter().copied().collect()
}
