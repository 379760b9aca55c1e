//! Abandonment of open transactions that are too old or orphaned.

use std::time::{Duration, Instant};

use super::ChangeStream;
use crate::delivery::{DeadLetter, OpsEvent, OpsKind};
use crate::engine::Stopped;
use crate::engine::output::RecordOutput;
use crate::engine::queries::Queries;
use crate::engine::state::Schema;
use crate::transaction::entry::EntrySummary;
use crate::transaction::orphans::{OpenInDatabase, Suspect};

impl<O: RecordOutput> ChangeStream<O> {
    pub(in crate::engine) fn abandon_transactions(
        &mut self,
        schema: &Schema,
    ) -> Result<(), Stopped> {
        self.discard_old()?;
        self.release_orphans(schema)
    }

    fn discard_old(&mut self) -> Result<(), Stopped> {
        let now = Instant::now();
        for key in self.settings.age.check(self.transactions.buffer.entries(), now)? {
            let Some(entry) = self.transactions.buffer.get(key) else { continue };
            let age_ms = millis(entry.age(now));
            let letter =
                DeadLetter::discarded(key, (entry.first(), entry.last()), entry.changes(), age_ms);
            let mut details = details(&entry.summary());
            details.push(("age_ms", age_ms.to_string()));
            self.transactions.release(&mut self.progress, key);
            self.emit_dead_letter(&letter);
            self.emit_event(&OpsEvent::new(OpsKind::TransactionDiscarded, details));
        }
        Ok(())
    }

    fn release_orphans(&mut self, schema: &Schema) -> Result<(), Stopped> {
        let now = Instant::now();
        let has_waiting = self.transactions.lobs.open().next().is_some()
            && self.transactions.orphans.is_time(now);
        if !has_waiting
            && !self.transactions.orphans.is_due(self.transactions.buffer.entries(), now)
        {
            return Ok(());
        }

        let open = self.query(|session| session.open_transactions())?;
        let transactions = open.into_iter().map(|open| open.key).collect();
        // Read after the list, so that any transaction missing from the list ended at or below this
        // SCN.
        let scn = self.query(|session| session.current_scn())?;
        let database = OpenInDatabase { transactions: &transactions, scn };
        let mined = self.miner.cursor().scn;
        // A standby lists no transaction as open.
        if rule!("orphans.waiting", !self.miner.topology().is_standby() => false) {
            for key in
                self.transactions.orphans.abandoned(database, mined, self.transactions.lobs.open())
            {
                self.transactions.close_large_objects(schema, key)?;
            }
        }

        let suspects = self.transactions.orphans.check(
            database,
            mined,
            self.transactions.buffer.entries(),
            Instant::now(),
        );
        for suspect in suspects {
            self.release_orphan(&suspect)?;
        }
        Ok(())
    }

    fn release_orphan(&mut self, suspect: &Suspect) -> Result<(), Stopped> {
        let is_alive = match &suspect.session {
            Some(client) => self.query(|session| session.is_alive(client))?,
            None => false,
        };
        if !self.transactions.orphans.is_released(suspect, is_alive)? {
            return Ok(());
        }
        self.transactions.release(&mut self.progress, suspect.transaction.key);
        let details = details(&suspect.transaction);
        self.emit_event(&OpsEvent::new(OpsKind::TransactionOrphanReleased, details));
        Ok(())
    }
}

fn details(transaction: &EntrySummary) -> Vec<(&'static str, String)> {
    let mut details = vec![
        ("xid", transaction.key.to_string()),
        ("first_scn", transaction.first.scn.to_string()),
        ("events", transaction.changes.to_string()),
    ];
    details.extend(transaction.user.clone().map(|user| ("user", user)));
    details
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
