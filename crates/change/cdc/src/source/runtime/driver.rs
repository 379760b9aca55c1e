//! The main loop of a running source, which reads changes and snapshot chunks, and handles signals,
//! heartbeats and catch-up requests.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use highwater_connector::OwnRecord;
use tokio::time::Instant;

use super::task::LoopMessage;
use super::{Context, DatabaseSource, StoredOffset as _};
use crate::debezium::Signal;
use crate::source::{Command, Result, Status};
use crate::task::topic_end;

/// The interval at which the main loop handles signals, heartbeats and the status. It also limits
/// each wait for new changes.
const TICK: Duration = Duration::from_millis(50);

/// A pending request to deliver every change that the database committed before the request was
/// made.
struct PendingBarrier<E> {
    /// The request's sequence number, counted since the task started.
    number: u64,
    log_end: E,
    /// The end offset of each signal topic when the request was picked up. All earlier signals must
    /// be applied before it completes.
    signal_ends: Vec<i64>,
}

/// Runs a source's main loop until it fails, or until the snapshot of `snapshot.mode=initial_only`
/// is complete.
pub(super) async fn run<S: DatabaseSource>(mut source: S) {
    let result = main_loop(&mut source).await;
    let context = source.context();
    let message = match result {
        Ok(()) => LoopMessage::Complete,
        Err(error) => {
            // The whole transactions before the error are delivered.
            let last = context.output.records.iter().rposition(|record| record.boundary);
            let _ = context.send_first(last.map_or(0, |index| index + 1)).await;
            LoopMessage::Failed(S::amend_error(&context.settings, error))
        }
    };
    let _ = context.send_message(message).await;
}

async fn main_loop<S: DatabaseSource>(source: &mut S) -> Result<()> {
    // A restart can continue a snapshot only if its job is stored.
    source.context().checkpoint().await?;

    let mut wait = Duration::ZERO;
    let mut barrier = None;
    let mut last_passed_barrier = 0;
    while !is_complete(source.context()) {
        source.read_changes(wait).await?;
        wait = TICK;

        // A chunk is read only between transactions. After one, the next read does not wait.
        if !source.context().offset.is_inside_transaction()
            && let Some(table) = source.next_job()
            && !waits_for_sinks(source.context(), &table).await
            && source.read_chunk(&table).await?
        {
            wait = Duration::ZERO;
        }

        tick(source).await?;
        advance_barrier(source, &mut barrier, &mut last_passed_barrier).await?;
        let context = source.context();
        if context.has_changes() {
            context.checkpoint().await?;
        }
        context.flush().await?;
    }

    let context = source.context();
    context.checkpoint_and_wait().await?;
    context.publish(Status::complete());
    Ok(())
}

/// Returns true if a repeated snapshot must wait, so that its rows do not delay other tables.
async fn waits_for_sinks<S: DatabaseSource>(context: &mut Context<S>, table: &S::Name) -> bool {
    let is_repeated =
        context.jobs.job(table).is_some_and(|job| !job.is_first && !job.is_baseline());
    let store = Arc::clone(&context.store);
    is_repeated && store.must_pace_snapshot().await
}

/// Returns true if `snapshot.mode=initial_only` has nothing left to read.
pub(super) fn is_complete<S: DatabaseSource>(context: &Context<S>) -> bool {
    !context.shared().snapshot.streams() && context.jobs.is_idle()
}

/// Runs the source's periodic work if its interval has elapsed. It applies signals, saves changed
/// state, writes a heartbeat and publishes the status.
///
/// During a long operation, a source should call this whenever its offset is past all buffered
/// records. A signal may replace or cancel the running snapshot job.
///
/// # Errors
/// When the task was stopped, or the source fails.
pub async fn tick<S: DatabaseSource>(source: &mut S) -> Result<()> {
    let now = Instant::now();
    if now < source.context().next_tick {
        return Ok(());
    }

    source.context().next_tick = now + TICK;
    if !source.context().offset.is_inside_transaction() {
        apply_signals(source).await?;
    }

    let context = source.context();
    if context.has_changes() {
        context.checkpoint().await?;
    }

    if let Some((_, interval)) = context.shared().options.heartbeat
        && context.next_heartbeat <= now
    {
        context.next_heartbeat = now + interval;
        context.output.heartbeat(context.position());
        context.end_batch();
    }
    publish_status(source);
    Ok(())
}

async fn apply_signals<S: DatabaseSource>(source: &mut S) -> Result<()> {
    let settings = Arc::clone(&source.context().settings);
    let settings = (*settings).as_ref();
    for index in 0..source.context().signal_topics.len() {
        while let Ok(record) = source.context().signal_topics[index].signals.records.try_recv() {
            let OwnRecord { offset, key, value } = record;
            let value = value.unwrap_or_default();
            if source.context().signal_topics[index].is_own {
                source.before_signal().await?;
                let command = Command::of_request(&value, settings, source);
                source.context().jobs.apply(command);
            } else if key.as_deref() == Some(settings.prefix.as_bytes()) {
                // Connectors may share Debezium's topic, so the key names the recipient.
                source.before_signal().await?;
                source.take_signal(Signal::of_record(&value));
            }

            let context = source.context();
            let topic = context.signal_topics[index].name.clone();
            context.state.header_mut().signals.insert(topic, offset + 1);
        }
    }
    Ok(())
}

/// Publishes the source's status, with the progress of snapshots and the warnings.
pub fn publish_status<S: DatabaseSource>(source: &mut S) {
    let mut status = source.status();
    let first_waiting = source.context().jobs.waiting().next().map(|(name, _)| name.clone());
    if let Some(table) = source.next_job().or(first_waiting) {
        let obstacle = source.snapshot_obstacle(&table);
        let jobs = &source.context().jobs;
        let (rows, is_first) = jobs.job(&table).map_or((0, false), |job| (job.rows, job.is_first));
        let remaining_tables = jobs.waiting_count().saturating_sub(1);

        status.activity +=
            &format!("; snapshot of {table}: {rows} rows, {remaining_tables} more tables");
        if let Some(obstacle) = obstacle {
            status.activity += &format!(", {obstacle}");
        }
        if jobs.is_paused && !is_first {
            status.activity += ", paused by a signal";
        }

        if jobs.runnable().next().is_none() {
            status.facts.push(("snapshot_paused", "true".to_owned()));
        }
        status
            .facts
            .extend([("snapshot_table", table.to_string()), ("snapshot_rows", rows.to_string())]);
    }
    source.context().publish(status);
}

/// Checks whether the newest barrier is complete, and notifies the task if so. A barrier is a
/// request to deliver every change committed so far.
///
/// `open` is the barrier in progress. `passed` is the number of the last completed barrier.
async fn advance_barrier<S: DatabaseSource>(
    source: &mut S,
    open: &mut Option<PendingBarrier<S::LogEnd>>,
    passed: &mut u64,
) -> Result<()> {
    let number = source.context().links.shared.barriers.load(Ordering::Acquire);
    if number == *passed || !source.context().shared().snapshot.streams() {
        return Ok(());
    }

    let barrier = match open.take().filter(|barrier| barrier.number == number) {
        Some(barrier) => barrier,
        None => {
            let signal_ends = signal_ends(source.context()).await?;
            PendingBarrier { number, log_end: source.log_end().await?, signal_ends }
        }
    };

    let context = source.context();
    // The barrier needs every snapshot job finished, and every earlier signal applied.
    let is_quiet = context.jobs.is_idle()
        && next_signals(context).zip(&barrier.signal_ends).all(|((_, next), end)| next >= *end);
    // `has_passed` checks the catalog and may queue jobs, so the queue is tested again after it.
    if !(is_quiet && source.has_passed(&barrier.log_end).await? && source.context().jobs.is_idle())
    {
        *open = Some(barrier);
        return Ok(());
    }

    *passed = number;
    // The answer to the barrier lists the stale tables.
    publish_status(source);
    source.context().checkpoint().await?;
    source.context().send_message(LoopMessage::Passed(number)).await
}

/// Returns each signal topic with the offset of the next record to apply.
fn next_signals<S: DatabaseSource>(context: &Context<S>) -> impl Iterator<Item = (String, i64)> {
    let next = |topic: &String| context.state.header().signals.get(topic).copied().unwrap_or(0);
    context.signal_topics.iter().map(move |topic| (topic.name.clone(), next(&topic.name)))
}

async fn signal_ends<S: DatabaseSource>(context: &mut Context<S>) -> Result<Vec<i64>> {
    let topics = next_signals(context).collect::<Vec<_>>();
    let mut ends = Vec::new();
    for (topic, next) in topics {
        ends.push(topic_end(context.store.as_ref(), &topic, next).await?);
    }
    Ok(ends)
}
