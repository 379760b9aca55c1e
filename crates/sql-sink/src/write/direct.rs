//! Takes a table's rows directly from a PostgreSQL source; see [`highwater_cdc::direct`].
//!
//! Only an empty table is loaded, and nothing is ever deleted. The sessions commit after the last
//! row, so an interruption normally leaves the table empty for the next offer. If it strikes between
//! those commits and the checkpoint's, the next offer is declined, and the snapshot that then takes
//! the trail replaces the rows.

use bytes::Bytes;
use futures_util::future::try_join_all;
use highwater_cdc::direct::{self, Answer, BINARY_HEADER, BINARY_TRAILER, Offer, Request, Rows};
use highwater_connector::Retry;
use highwater_destination::Reporter;
use tokio::sync::{Mutex, mpsc, oneshot};

use super::Entry;
use super::apply::Applier;
use crate::error::{Result, code, retry};
use crate::record::{Action, Cell};
use crate::settings::{InsertMode, KeyMode, Settings};
use crate::sql::{Binding, CopyIn};
use crate::target::{CopyEvent, Fence, Target};
use crate::types::Engine;

/// The size of one protocol message. The target loads one while the next is being sent.
const MESSAGE_BYTES: usize = 64 << 10;

/// A table whose rows are committed. The source waits until the checkpoint is committed too.
pub(super) struct Loaded {
    pub(super) rows: u64,
    outcome: oneshot::Sender<Result<(), String>>,
}

impl Loaded {
    pub(super) fn confirm(self) {
        let _ = self.outcome.send(Ok(()));
    }
}

/// Returns the id of the offer that a record announces.
pub(super) fn offer_id(entry: &Entry) -> Option<&Bytes> {
    // Only a gap record can have the header, and this spares the search for all other decoded ones.
    if entry.change.as_ref().is_some_and(|change| change.action != Action::Gap) {
        return None;
    }
    entry.record.headers.iter().find(|(name, _)| name == direct::HEADER).map(|(_, id)| id)
}

/// Returns true if a value of the source's type is stored unchanged in the target's, or is rejected.
fn keeps_values(source: &str, target: &str) -> bool {
    // The source qualifies the name of every type that is not built in.
    let own_name = |declared: &str| declared.rsplit('.').next().map(str::to_owned);
    let is_defined = source.contains('.');
    let is_varchar = source.split('(').next() == Some("character varying");
    source == target
        || is_defined && own_name(source) == own_name(target)
        || target == "text" && (is_defined || is_varchar)
        || matches!((source, target), ("smallint", "integer" | "bigint") | ("integer", "bigint"))
}

/// The columns that both servers name in their `COPY`.
struct Columns {
    source: Vec<String>,
    target: Vec<String>,
    is_binary: bool,
}

impl Columns {
    fn of(binding: &Binding, offer: &Offer) -> Result<Self, String> {
        let mut columns = Self { source: Vec::new(), target: Vec::new(), is_binary: true };
        for at in binding.written() {
            let field = binding.shape.field(at);
            let offered = offer.columns.iter().find(|column| Some(&*column.name) == field);
            // A description also lists the columns that the source excludes. No row has a value for them.
            if field.is_some() && offered.is_none() && !binding.shape.key.contains(&at) {
                continue;
            }
            let pair = offered.zip(binding.column(at).filter(|column| !column.is_generated));
            let Some((source, target)) =
                pair.filter(|(a, b)| keeps_values(&a.declared, &b.declared))
            else {
                return Err(format!("the sink converts column {}", binding.shape.columns[at].name));
            };
            columns.is_binary &= source.is_portable && source.declared == target.declared;
            columns.source.push(source.name.clone());
            columns.target.push(Engine::Postgres.quoted(&target.name));
        }

        match columns.source.is_empty() || binding.list.is_some() {
            true => Err("the sink does not write the table as it is".to_owned()),
            false => Ok(columns),
        }
    }
}

/// Returns true if a snapshot through the trail can replace whatever a direct copy has left.
fn is_plain_copy(settings: &Settings) -> bool {
    settings.engine() == Engine::Postgres
        && settings.is_exact_copy()
        && settings.insert_mode == InsertMode::Upsert
        && settings.key_mode == KeyMode::RecordKey
        && settings.key_fields.is_empty()
        && settings.selection.shape().is_empty()
}

impl Applier {
    /// Takes the offer that `entry` announces, and makes the entry a row without values, for which the
    /// writer prepares the target table. Otherwise, the entry is left without a change.
    pub(super) async fn take_offer(
        &mut self,
        entry: &mut Entry,
        is_open: bool,
    ) -> Result<Option<Offer>> {
        let offer = offer_id(entry).and_then(|id| direct::take(&self.settings.connector, id));
        let Some(offer) = offer else {
            // The source reads the table again, unless this sink has lost rows that it had confirmed.
            if let Some(change) = entry.change.take() {
                self.target.note(&change.shape, CopyEvent::MissedChange).await?;
                self.target.note(&change.shape, CopyEvent::Skipped).await?;
            }
            return Ok(None);
        };

        if !entry.is_selected && entry.hw.is_some() {
            // The sink stores the omission, and so reports the table if its lists are widened.
            let _ = offer.answer.send(Answer::Unwanted);
            return Ok(None);
        }

        let is_possible = is_plain_copy(&self.settings) && entry.is_boundary && !is_open;
        match entry.change.as_mut().filter(|_| is_possible) {
            Some(change) => {
                change.action = Action::Upsert(vec![Cell::Missing; change.shape.columns.len()]);
                Ok(Some(offer))
            }
            None => {
                entry.change = None;
                let reason = "the sink does not keep an exact copy of it in PostgreSQL";
                let _ = offer.answer.send(Answer::Declined(reason.to_owned()));
                Ok(None)
            }
        }
    }

    /// Copies the rows of an offer into the entry's table, or declines. No transaction may be open.
    pub(super) async fn copy_directly(
        &mut self,
        entry: &mut Entry,
        offer: Offer,
        fence: &Fence,
        reporter: &Reporter,
    ) -> Result<Option<Loaded>> {
        entry.change = None;
        let planned = match entry.binding.take() {
            Some(binding) => self.plan_copy(&binding, &offer).await?.map(|it| (binding, it)),
            None => Err("the sink has no table for it".to_owned()),
        };
        let (binding, columns) = match planned {
            Ok(planned) => planned,
            Err(reason) => {
                let _ = offer.answer.send(Answer::Declined(reason));
                return Ok(None);
            }
        };
        let is_own = binding.shape.identity.as_ref().is_some_and(|identity| {
            self.mappings.get(&identity.table_id).is_some_and(|mapping| mapping.is_created)
        });
        if binding.shape.partition().is_none()
            && (is_own || self.target.has_created(&binding).await?)
        {
            self.target.hold(fence).await?;
            self.target.drop_key(&binding).await?;
        }

        // The triggers of one open transaction could wait for the rows of another. Behind a pooler,
        // a session could wait for the server connection of another.
        let is_alone =
            binding.table.is_linked && self.settings.checks_foreign_keys || self.target.is_pooled();
        let mut helpers = Vec::new();
        while !is_alone && helpers.len() + 1 < offer.connections {
            let Ok(helper) = Target::connect(&self.settings).await else { break };
            helpers.push(helper);
        }

        let (rows, receiver) = mpsc::channel(1);
        let (outcome, awaited) = oneshot::channel();
        let Columns { source, target, is_binary } = columns;
        let request = Request { columns: source, is_binary, rows, outcome: awaited };
        let _ = offer.answer.send(Answer::Accepted(request));
        let copy = CopyIn::direct(binding.as_ref(), &target, is_binary);
        let load = Load { copy, is_binary, queue: Mutex::new(receiver), reporter };
        let sessions = std::iter::once(&mut self.target).chain(&mut helpers).collect();
        let loaded = load.run(sessions, fence).await;
        // Closing their connections rolls the helpers back.
        drop(helpers);
        let loaded = match loaded {
            Err(error) if error.retry == Retry::Backoff => return Err(error),
            Ok(Some(rows)) => Ok(rows),
            Ok(None) => Err("its source was interrupted".to_owned()),
            Err(error) => Err(format!("the target rejected a COPY: {}", error.what)),
        };
        if loaded.is_err() {
            self.target.execute("ROLLBACK").await?;
        }

        self.target.restore_key().await?;
        self.forget_descriptions();
        match loaded {
            Ok(rows) => {
                for event in [CopyEvent::SnapshotBegin { has_table: true }, CopyEvent::SnapshotEnd]
                {
                    self.target.note(&binding.shape, event).await?;
                }
                Ok(Some(Loaded { rows, outcome }))
            }
            Err(reason) => {
                let _ = outcome.send(Err(reason));
                Ok(None)
            }
        }
    }

    /// Returns the columns to copy, or the reason to decline.
    async fn plan_copy(
        &mut self,
        binding: &Binding,
        offer: &Offer,
    ) -> Result<Result<Columns, String>> {
        let columns = match Columns::of(binding, offer) {
            Ok(columns) => columns,
            declined => return Ok(declined),
        };
        let scope = self.scope(binding).await?;
        if scope.as_deref() == Some("FALSE") {
            return Ok(Err("its rows cannot be told from those of other partitions".to_owned()));
        }
        let obstacle = self.target.copy_obstacle(binding, scope.as_deref()).await?;
        Ok(obstacle.map_or(Ok(columns), |reason| Err(reason.to_owned())))
    }
}

/// The queue of one table's rows, from which all sessions take batches.
struct Load<'a> {
    copy: CopyIn,
    is_binary: bool,
    queue: Mutex<mpsc::Receiver<Rows>>,
    reporter: &'a Reporter,
}

impl Load<'_> {
    /// Writes and commits all rows, and returns their number. Returns `None` if the source ended early.
    async fn run(self, mut sessions: Vec<&mut Target>, fence: &Fence) -> Result<Option<u64>> {
        // A session that is cancelled in the middle of a COPY could not be used again.
        let ends =
            futures_util::future::join_all(sessions.iter_mut().map(|it| self.write(it))).await;
        let ends = ends.into_iter().collect::<Result<Vec<_>>>()?;
        let Some(rows) = ends.into_iter().flatten().next() else { return Ok(None) };
        // A task that claims the checkpoint now waits for the commits, and then sees the rows.
        try_join_all(sessions.iter_mut().map(|session| session.hold(fence))).await?;
        for session in sessions {
            session.execute("COMMIT").await?;
        }
        Ok(Some(rows))
    }

    /// Writes batches in one open transaction. The session that receives the end returns the count.
    async fn write(&self, session: &mut Target) -> Result<Option<u64>> {
        let written = self.write_batches(session).await;
        self.queue.lock().await.close();
        written
    }

    async fn write_batches(&self, session: &mut Target) -> Result<Option<u64>> {
        // The next owner ends only the first session of a stalled task.
        session.execute("BEGIN; SET LOCAL idle_in_transaction_session_timeout = '5min'").await?;
        loop {
            let next = self.queue.lock().await.recv().await;
            let data = match next {
                Some(Rows::Batch(data)) => data,
                Some(Rows::End(rows)) => return Ok(Some(rows)),
                None => return Ok(None),
            };
            let frame = |part: &'static [u8]| self.is_binary.then(|| Bytes::from_static(part));
            let rows = data.chunks(MESSAGE_BYTES).map(|part| data.slice_ref(part));
            let messages: Vec<_> =
                frame(BINARY_HEADER).into_iter().chain(rows).chain(frame(BINARY_TRAILER)).collect();
            session.copy_in(&self.copy, messages.into_iter()).await?;
            self.reporter.step().map_err(|error| retry(code::INTERRUPTED, error.what))?;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn types_that_copy_would_round_or_reformat_take_the_trail() {
        for (source, target, expected) in [
            ("numeric(10,2)", "numeric(10,2)", true),
            ("public.mood", "mood", true),
            ("public.mood", "text", true),
            ("character varying(5)", "text", true),
            ("integer", "bigint", true),
            ("numeric(10,3)", "numeric(10,2)", false),
            ("timestamp without time zone", "timestamp(0) without time zone", false),
            ("double precision", "real", false),
            ("boolean", "text", false),
            ("character(3)", "text", false),
            ("public.mood", "integer", false),
        ] {
            assert_eq!(keeps_values(source, target), expected, "{source} to {target}");
        }
    }
}
