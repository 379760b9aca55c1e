//! Sends and retries the requests for one record, and waits between the attempts.
//!
//! A request without a response may keep running in ServiceNow until it reaches ServiceNow's time
//! limit, the transaction quota. It could then overwrite the next record's write. The sink
//! therefore waits for that time, which this module calls *settling*.

use tokio::time::{Instant, sleep, sleep_until};

use super::engine::{Engine, Wait};
use super::lanes::Job;
use super::outcome::{Rejection, WriteFailure};
use crate::answer::{Answer, Fault, Refusal};
use crate::backoff::Backoff;
use crate::call::Call;
use crate::counters;
use crate::error::Error;

/// The outcome of a request that reached, or may have reached, the instance.
pub(super) enum Sent {
    Done(Answer),
    Refused(Refusal),
    Unknown(Fault),
}

pub(super) struct Attempts<'a> {
    engine: &'a Engine,
    job: &'a Job,
    pub(super) backoff: Backoff,
    /// Number of 500 responses that came from the instance and not from a gateway.
    internal_errors: usize,
}

impl<'a> Attempts<'a> {
    pub(super) fn new(engine: &'a Engine, job: &'a Job) -> Self {
        Self { engine, job, backoff: engine.client.connection.retries.begin(), internal_errors: 0 }
    }

    /// Sends a request, and retries it after each failure that certainly left ServiceNow unchanged.
    /// Does not retry if the outcome is unknown.
    pub(super) async fn send(&mut self, call: &Call) -> Result<Sent, Error> {
        loop {
            match self.engine.batcher.ask(call).await {
                Ok(answer) => return Ok(Sent::Done(answer)),
                // Only a batch item's 401 arrives here. The client handles all others.
                Err(Fault::Refused(refusal)) if refusal.status == 401 => {
                    return Err(Error::Login(refusal));
                }
                Err(Fault::Refused(refusal)) => return Ok(Sent::Refused(refusal)),
                Err(Fault::Failed(refusal)) => return self.internal_error(refusal).await,
                Err(Fault::Fatal(error)) => return Err(error),
                Err(fault @ (Fault::NotDone(_) | Fault::Parked)) => self.pause(&fault).await,
                Err(fault) => return Ok(Sent::Unknown(fault)),
            }
        }
    }

    /// Handles a 500 response to a write. If the same record fails repeatedly although the instance
    /// is otherwise healthy, the record is assumed to cause the error and is rejected.
    async fn internal_error(&mut self, refusal: Refusal) -> Result<Sent, Error> {
        self.internal_errors += 1;
        if self.internal_errors >= self.engine.client.connection.retries.attempts.max(2) {
            let failures = self.backoff.failures();
            self.await_instance().await?;
            // The first test request succeeded, so the instance is healthy.
            if self.backoff.failures() == failures {
                return Ok(Sent::Refused(refusal));
            }
            self.internal_errors = 0;
        }
        Ok(Sent::Unknown(Fault::Failed(refusal)))
    }

    /// Sends test requests until ServiceNow is reachable. An error response, such as a denied read,
    /// also shows that it is reachable.
    pub(super) async fn await_instance(&mut self) -> Result<(), Error> {
        let ping = Call::ping(self.job.write.as_ref().map_or("", |write| &write.table));
        loop {
            match self.engine.client.ask(&ping).await {
                Ok(_) | Err(Fault::Refused(_)) => return Ok(()),
                Err(Fault::Fatal(error)) => return Err(error),
                Err(fault) => self.pause(&fault).await,
            }
        }
    }

    /// Sends a read-only request, and retries it even after an unknown outcome.
    pub(super) async fn read<T>(
        &mut self,
        call: &Call,
        parse: fn(Answer) -> Result<T, Fault>,
    ) -> Result<T, WriteFailure> {
        loop {
            let read = match self.send(call).await? {
                Sent::Done(answer) => parse(answer),
                Sent::Refused(refusal) => return Err(Rejection::Refused(refusal).into()),
                Sent::Unknown(fault) => Err(fault),
            };
            match read {
                Ok(read) => return Ok(read),
                Err(fault) => self.pause(&fault).await,
            }
        }
    }

    pub(super) async fn pause(&mut self, fault: &Fault) {
        let pause = self.backoff.after(fault);
        self.report_wait(format!("is being retried: {fault}"), None);
        sleep(pause).await;
    }

    /// Waits at least `snow.sink.create.settle.ms`, so that a request with an unknown outcome can end on the instance.
    pub(super) async fn settle(&mut self, fault: &Fault) {
        let time = self.backoff.after(fault).max(self.engine.settings.settle);
        self.engine.client.counters.add(counters::SETTLES, 1);
        self.report_wait(
            format!("is waiting {time:.0?} for a write with an unknown outcome to settle: {fault}"),
            None,
        );
        sleep(time).await;
    }

    /// Waits before a failed request is retried.
    ///
    /// If the instance has finished processing the request, the normal backoff applies. Otherwise
    /// the wait lasts until the request can no longer be running on the instance.
    pub(super) async fn pause_or_settle(&mut self, fault: &Fault) {
        match fault {
            Fault::Failed(_) => self.pause(fault).await,
            _ => self.settle(fault).await,
        }
    }

    /// Waits until the time `until`, because ServiceNow may still be executing a request from the
    /// task that previously owned this partition.
    pub(super) async fn settle_earlier_run(&self, until: Instant) {
        let left = until.saturating_duration_since(Instant::now());
        if !left.is_zero() {
            self.report_wait(
                format!("is waiting {left:.0?} for writes from an earlier run to settle"),
                Some(until),
            );
            sleep_until(until).await;
        }
    }

    fn report_wait(&self, why: String, held_until: Option<Instant>) {
        tracing::info!("{} {why}", self.job.subject());
        let is_exhausted = self.backoff.is_exhausted();
        self.engine.record_wait(self.job, Wait { why, is_exhausted, held_until });
    }
}
