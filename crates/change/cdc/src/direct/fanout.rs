//! The source's side of a direct copy: it offers a table to the sinks, and passes one read to all of them.

use std::fmt::Display;
use std::time::Duration;

use bytes::Bytes;
use highwater_connector::Generation;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};

use super::outcome::{DirectOutcome, DirectReport, SinkEnd};
use super::{Answer, Column, Offer, Request, Rows, SINK_KEY, Ticket, sink_names};

/// The time for which the source waits for a sink that makes no progress.
const SINK_TIMEOUT: Duration = Duration::from_secs(30);

/// The longer timeout for a sink that has taken its offer, if no other sink waits meanwhile.
const LONE_SINK_TIMEOUT: Duration = Duration::from_mins(5);

/// The pause between two checks of a sink that has not answered.
const PROGRESS_CHECK: Duration = Duration::from_secs(1);

const fn stall_timeout(sinks: usize) -> Duration {
    if sinks > 1 { SINK_TIMEOUT } else { LONE_SINK_TIMEOUT }
}

/// The sinks to which a source offers its first snapshot.
#[derive(Clone, Debug)]
pub struct DirectSinks {
    answering: Vec<String>,
    /// The sinks for which the source no longer waits. They miss every later table.
    silent: Vec<String>,
}

impl DirectSinks {
    /// The code of the gap record that announces an offer.
    pub const GAP_CODE: &str = "DIRECT_COPY";

    /// Reads a value of [`SINK_KEY`]. Returns `None` if it names no sink.
    pub fn new(setting: &str) -> Option<Self> {
        let mut answering: Vec<_> = sink_names(setting).map(str::to_owned).collect();
        answering.sort();
        answering.dedup();
        (!answering.is_empty()).then(|| Self { answering, silent: Vec::new() })
    }

    /// Returns the text of the gap record that announces an offer.
    pub fn announcement(&self, table: &impl Display) -> String {
        let sinks = self.answering.join(", ");
        format!("the existing rows of {table} go directly to sink {sinks}, and not to this topic")
    }

    /// Returns the warning for [`DirectOutcome::Unanswered`].
    pub fn silence_warning(&self, table: &impl Display) -> String {
        format!(
            "{table} and the remaining tables take the trail, because sink {} ({SINK_KEY}) does not \
             respond on this server",
            self.silent.join(", ")
        )
    }

    /// Publishes the offers of one table. The source must then write the gap record with their id.
    pub fn invite(&self, mut columns: Vec<Column>, connections: usize) -> Invitation {
        // Several sinks would each want different `COPY` data, so they are offered only cells.
        if self.answering.len() > 1 {
            columns = columns.iter().map(|column| Column::of_cells(&column.name)).collect();
        }

        let id = Generation::mint().to_string();
        let mut pending = Vec::new();
        for sink in &self.answering {
            let (answer, answered) = oneshot::channel();
            let offer = Offer { columns: columns.clone(), connections, answer };
            pending.push((Ticket::publish_as(&id, sink, offer), answered));
        }

        let mut report = DirectReport::default();
        for sink in &self.silent {
            report.note(sink.clone(), SinkEnd::Silent);
        }
        Invitation { id, columns, pending, report }
    }

    /// Updates an invitation that has waited for an earlier table. The time that the sinks spent on
    /// that table does not count as silence, and a sink that fell silent on it is not awaited again.
    #[must_use]
    pub fn renew(&self, mut invitation: Invitation) -> Invitation {
        for (ticket, answered) in std::mem::take(&mut invitation.pending) {
            if self.silent.contains(&ticket.0.sink) {
                invitation.report.note(ticket.0.sink.clone(), SinkEnd::Silent);
            } else {
                ticket.restart_idle_time();
                invitation.pending.push((ticket, answered));
            }
        }
        invitation
    }

    /// Stops waiting for the sinks that were silent, and returns the way to continue.
    pub fn conclude(&mut self, report: DirectReport) -> DirectOutcome {
        let outcome = report.outcome();

        let silent = report.ends.into_iter().filter(|(_, end)| *end == SinkEnd::Silent);
        self.silent = silent.map(|(sink, _)| sink).collect();
        self.answering.retain(|sink| !self.silent.contains(sink));
        outcome
    }
}

/// The form in which the source sends rows.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RowFormat {
    /// The batches of a `CellEncoder`.
    Cells,
    /// `COPY` data.
    Copy {
        /// The wanted columns.
        columns: Vec<String>,
        /// Whether the data is binary, without its header and trailer.
        is_binary: bool,
    },
}

/// The sinks' demand for the rows of a table.
#[derive(Debug)]
pub struct Demand {
    /// Always cells, unless the source has offered `COPY` data.
    pub format: RowFormat,
    /// Takes the batches and their end. Dropping it earlier makes the sinks discard the rows. It closes
    /// when the rows are no longer wanted.
    pub rows: mpsc::Sender<Rows>,
}

/// The published offers of one table. Dropping it withdraws them.
#[derive(Debug)]
pub struct Invitation {
    id: String,
    columns: Vec<Column>,
    pending: Vec<(Ticket, oneshot::Receiver<Answer>)>,
    report: DirectReport,
}

impl Invitation {
    /// Returns the value for [`HEADER`](super::HEADER).
    pub fn id(&self) -> Bytes {
        self.id.clone().into()
    }

    /// Waits for the sinks' answers. Without a demand, nothing needs to be read. The caller must run
    /// the fanout in either case.
    pub async fn gather(self) -> (Option<Demand>, Fanout) {
        let Self { columns, pending, mut report, .. } = self;
        let limit = stall_timeout(pending.len());
        let is_offered = |name: &String| {
            columns.iter().any(|column| column.name == *name && column.has_copy_data())
        };

        let mut format = RowFormat::Cells;
        let mut receivers = Vec::new();
        for (ticket, answered) in pending {
            let sink = ticket.0.sink.clone();
            match await_request(&ticket, answered, limit).await {
                Ok(Request { columns, .. }) if !columns.iter().all(is_offered) => {
                    let reason = "the sink needs a column that is excluded".to_owned();
                    report.note(sink, SinkEnd::Declined(reason));
                }
                Ok(Request { columns, is_binary, rows, outcome }) => {
                    if !columns.is_empty() {
                        format = RowFormat::Copy { columns, is_binary };
                    }
                    receivers.push(SinkReceiver { sink, rows, outcome });
                }
                Err(end) => report.note(sink, end),
            }
        }

        let (rows, queue) = mpsc::channel(1);
        let is_wanted = !receivers.is_empty() && report.refusal().is_none();
        let demand = is_wanted.then_some(Demand { format, rows });
        (demand, Fanout { queue, receivers, report })
    }
}

/// Waits for a sink's answer while it makes progress, and for `limit` after it has taken the offer.
async fn await_request(
    ticket: &Ticket,
    mut answered: oneshot::Receiver<Answer>,
    limit: Duration,
) -> Result<Request, SinkEnd> {
    let mut taken_at = None;
    loop {
        match timeout(PROGRESS_CHECK, &mut answered).await {
            Ok(Ok(Answer::Accepted(request))) => return Ok(request),
            Ok(Ok(Answer::Unwanted)) => return Err(SinkEnd::Unwanted),
            Ok(Ok(Answer::Declined(reason))) => return Err(SinkEnd::Declined(reason)),
            // The sink dropped the offer without an answer.
            Ok(Err(_)) => return Err(SinkEnd::Interrupted),
            // No answer yet.
            Err(_) => {}
        }

        let is_stalled = if ticket.is_taken() {
            taken_at.get_or_insert_with(Instant::now).elapsed() > limit
        } else {
            ticket.idle_time() > SINK_TIMEOUT
        };
        if is_stalled {
            return Err(SinkEnd::Silent);
        }
    }
}

/// A sink that has accepted its offer.
#[derive(Debug)]
struct SinkReceiver {
    sink: String,
    rows: mpsc::Sender<Rows>,
    outcome: oneshot::Receiver<Result<(), String>>,
}

impl SinkReceiver {
    /// Closes the sink's queue, and waits for its outcome.
    async fn end(self) -> (String, SinkEnd) {
        let Self { sink, rows, outcome } = self;
        drop(rows);

        let end = match outcome.await {
            Ok(Ok(())) => SinkEnd::Copied,
            Ok(Err(reason)) => SinkEnd::Declined(reason),
            Err(_) => SinkEnd::Interrupted,
        };
        (sink, end)
    }
}

/// Passes the source's batches to every sink that has accepted them.
#[derive(Debug)]
pub struct Fanout {
    queue: mpsc::Receiver<Rows>,
    receivers: Vec<SinkReceiver>,
    report: DirectReport,
}

impl Fanout {
    /// Runs until every sink has committed the rows, has given up, or has stalled.
    pub async fn run(mut self) -> DirectReport {
        let started_at = Instant::now();
        let mut is_complete = false;
        while !is_complete
            && !self.receivers.is_empty()
            && self.report.refusal().is_none()
            && let Some(rows) = self.queue.recv().await
        {
            self.forward(&rows).await;
            is_complete = matches!(rows, Rows::End(_));
        }

        let Self { queue, receivers, mut report } = self;
        drop(queue);
        let mut waiting: Vec<_> = receivers.iter().map(|receiver| receiver.sink.clone()).collect();
        let mut outcomes: JoinSet<_> = receivers.into_iter().map(SinkReceiver::end).collect();

        // A sink builds its keys after the last row, which takes about as long as the read. Only a
        // sink that delays another one's changes has a deadline for that.
        let key_build_timeout = SINK_TIMEOUT + 2 * started_at.elapsed();
        let mut deadline = (!is_complete).then(|| Instant::now() + SINK_TIMEOUT);
        loop {
            let next = match deadline {
                Some(deadline) => timeout_at(deadline, outcomes.join_next()).await.ok().flatten(),
                None => outcomes.join_next().await,
            };
            let Some(Ok((sink, end))) = next else { break };

            // The first sink to end starts the deadline of the others.
            deadline.get_or_insert_with(|| Instant::now() + key_build_timeout);
            waiting.retain(|other| *other != sink);
            report.note(sink, end);
        }

        for sink in waiting {
            report.note(sink, SinkEnd::Silent);
        }
        report
    }

    /// Sends a message to every sink, and removes those that do not take it.
    async fn forward(&mut self, rows: &Rows) {
        let limit = stall_timeout(self.receivers.len());

        for receiver in std::mem::take(&mut self.receivers) {
            let message = match rows {
                Rows::Batch(batch) => Rows::Batch(batch.clone()),
                Rows::End(count) => Rows::End(*count),
            };

            let sink = receiver.sink.clone();
            let sent = timeout(limit, receiver.rows.send(message)).await;
            match sent {
                Ok(Ok(())) => self.receivers.push(receiver),
                // The sink has closed its queue, and its outcome has the reason.
                Ok(Err(_)) => {
                    let end = timeout(limit, receiver.end()).await;
                    self.report.note(sink, end.map_or(SinkEnd::Silent, |(_, end)| end));
                }
                Err(_) => self.report.note(sink, SinkEnd::Silent),
            }
        }
    }
}

#[cfg(test)]
mod tests;
