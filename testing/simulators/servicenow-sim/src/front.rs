//! The request path. A request is journaled, delayed and subjected to its fault, and is executed
//! even if its client has stopped waiting.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use http::{Request, Response};
use parking_lot::{Mutex, MutexGuard};
use rand::RngExt as _;
use serde::Serialize;

use crate::fault::{self, Fault};
use crate::instance::Instance;
use crate::wire::{ParsedRequest, Reply};

/// A shared handle to a simulated instance. Clones refer to the same instance.
#[derive(Clone)]
pub struct Simulator(Arc<Mutex<Instance>>);

/// The reason why a request has no complete response.
#[derive(Debug)]
pub enum Broken {
    /// No connection was established.
    Unreachable,
    /// The connection was closed before the response.
    Cut,
    /// The connection was closed in the middle of this response.
    Inside(Box<Response<Bytes>>),
}

/// A request in the journal.
#[derive(Clone, Debug, Serialize)]
pub struct Entry {
    /// Arrival time on the instance's clock, in Unix milliseconds.
    pub at_ms: i64,
    /// `METHOD /path?query`, decoded.
    pub line: String,
    /// The request body.
    pub body: String,
    /// Number of requests in flight on arrival, including this one.
    pub in_flight: usize,
    /// The injected fault, if any.
    pub fault: Option<Fault>,
    /// The response status. 0 until the client has received a response.
    pub status: u16,
    /// Uncompressed size of the response body, in bytes.
    pub bytes: usize,
    /// Number of listed rows.
    pub rows: usize,
    /// Number of fields of each listed row.
    pub fields: usize,
}

/// A guard that counts a request as in flight while its client waits.
struct Waiting<'a>(&'a Simulator);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.instance().in_flight -= 1;
    }
}

impl Simulator {
    /// Creates an empty instance. The seed determines its IDs and random faults.
    pub fn new(seed: u64) -> Self {
        Self(Arc::new(Mutex::new(Instance::new(seed))))
    }

    /// Locks and returns the instance, after committing the delayed writes that are due.
    pub fn instance(&self) -> MutexGuard<'_, Instance> {
        let mut instance = self.0.lock();
        instance.commit_what_is_due();
        instance
    }

    /// Handles a request and returns its response.
    ///
    /// # Errors
    /// Fails if an injected fault breaks the connection.
    pub async fn answer(&self, request: Request<Bytes>) -> Result<Response<Bytes>, Broken> {
        let asked = ParsedRequest::new(request);
        if let Some(path) = asked.path().strip_prefix("/sim/") {
            return Ok(self.instance().control(path, &asked).into_response());
        }
        let (number, fault) = self.instance().admit(&asked);
        let _waiting = Waiting(self);
        let served = tokio::spawn(self.clone().serve(asked, fault));
        if matches!(fault, Some(Fault::CutAndDoneLater(_))) {
            return Err(Broken::Cut);
        }
        let reply = served.await.unwrap_or(Err(Broken::Cut))?;
        if fault == Some(Fault::CutInAnswer) {
            return Err(Broken::Inside(Box::new(reply.into_response())));
        }
        Ok(self.instance().dismiss(number, reply).into_response())
    }

    async fn serve(self, asked: ParsedRequest, fault: Option<Fault>) -> Result<Reply, Broken> {
        let latency = self.instance().switches.latency_ms;
        let delay =
            if let Some(Fault::Slow(ms) | Fault::CutAndDoneLater(ms)) = fault { ms } else { 0 };
        tokio::time::sleep(Duration::from_millis(latency + delay)).await;
        let reply = self.instance().suffer(&asked, fault)?;

        let checks = self.instance().switches.value_us * (reply.rows * reply.fields) as u64;
        if checks > 0 {
            tokio::time::sleep(Duration::from_micros(checks)).await;
        }
        Ok(reply)
    }
}

impl Instance {
    fn admit(&mut self, asked: &ParsedRequest) -> (usize, Option<Fault>) {
        self.in_flight += 1;
        let query: Vec<_> =
            asked.parameters.iter().map(|(name, it)| format!("{name}={it}")).collect();
        let line = format!("{} {}?{}", asked.method(), asked.path(), query.join("&"));
        let fault = self.fault(asked, &line);
        let body = String::from_utf8_lossy(asked.request.body()).into_owned();
        let (at_ms, in_flight) = (self.now_ms(), self.in_flight);
        self.journal.push(Entry {
            at_ms,
            line,
            body,
            in_flight,
            fault,
            status: 0,
            bytes: 0,
            rows: 0,
            fields: 0,
        });
        (self.journal.len() - 1, fault)
    }

    fn suffer(&mut self, asked: &ParsedRequest, fault: Option<Fault>) -> Result<Reply, Broken> {
        let Some(fault) = fault else { return Ok(self.execute(asked)) };
        Ok(match fault {
            Fault::Unreachable => return Err(Broken::Unreachable),
            Fault::Cut => return Err(Broken::Cut),
            Fault::Status(status) => fault::status(status),
            Fault::Locked => Reply::failure(409, "Conflict", "The record is locked, try again"),
            Fault::Asleep => Reply::html(200, "Instance Hibernating page"),
            Fault::RetryAfter(seconds) => Reply::failure(429, "Rate limit exceeded", "")
                .with("retry-after", seconds)
                .with("x-ratelimit-limit", self.switches.hourly_limit.unwrap_or_default())
                .with("x-ratelimit-reset", self.now_ms().unsigned_abs() / 1000 + seconds),
            Fault::StatusAfter(status) => {
                self.execute(asked);
                fault::status(status)
            }
            Fault::HalfArray => fault::cancelled(self.execute(asked)),
            Fault::Malformed => {
                let mut reply = self.execute(asked);
                reply.body.truncate(reply.body.floor_char_boundary(reply.body.len() / 2));
                reply
            }
            Fault::Revoked => {
                self.grant = None;
                self.execute(asked)
            }
            Fault::CutInAnswer | Fault::CutAndDoneLater(_) | Fault::Slow(_) => self.execute(asked),
        })
    }

    fn dismiss(&mut self, number: usize, reply: Reply) -> Reply {
        if let Some(entry) = self.journal.get_mut(number) {
            (entry.status, entry.bytes) = (reply.status, reply.body.len());
            entry.rows = reply.rows;
            entry.fields = reply.fields;
        }
        let skew = self.switches.skew_ms.abs();
        let now = self.now_ms() + self.dice.random_range(-skew..=skew);
        let now = UNIX_EPOCH + Duration::from_millis(now.unsigned_abs());
        reply
            .with("date", httpdate::fmt_http_date(now))
            .with("x-transaction-id", format!("{number:012x}"))
            .with("set-cookie", "JSESSIONID=1; Path=/")
    }
}
