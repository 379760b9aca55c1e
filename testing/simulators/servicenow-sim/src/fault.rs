//! Injected faults, and the choice of the requests that they affect.

use rand::RngExt as _;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::instance::Instance;
use crate::wire::{ParsedRequest, Reply};

pub(crate) const CANCELLED: &str = "Transaction cancelled: maximum execution time exceeded";

const HOUR_MS: i64 = 3_600_000;

/// Maximum number of queued requests in one session (KB3047080).
const SESSION_QUEUE: usize = 10;

/// A fault that the simulator can inject into a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Fault {
    /// Responds with this status without applying the request.
    Status(u16),
    /// Applies the request, then responds with this status.
    StatusAfter(u16),
    /// Responds 429 with a `Retry-After` of this many seconds.
    RetryAfter(u64),
    /// Responds 409 with a message that asks for a retry.
    Locked,
    /// Responds 200 with the web page of a hibernating instance.
    Asleep,
    /// Simulates the transaction quota expiring while the response is streamed: 200, half of the
    /// rows, and an `error`.
    HalfArray,
    /// Applies the request, and responds with half of the JSON.
    Malformed,
    /// Fails to establish a connection.
    Unreachable,
    /// Closes the connection without applying the request.
    Cut,
    /// Applies the request, and closes the connection in the middle of the response.
    CutInAnswer,
    /// Closes the connection, and applies the request this many milliseconds later.
    CutAndDoneLater(u64),
    /// Applies the request and responds this many milliseconds later, even if the client has
    /// stopped waiting.
    Slow(u64),
    /// Revokes the access token before handling the request.
    Revoked,
}

/// A fault scheduled for matching requests.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scheduled {
    /// The fault to inject.
    pub fault: Fault,
    /// Text that a request's `METHOD /path?query` must contain.
    #[serde(default)]
    pub on: String,
    /// Number of matching requests to let through first.
    #[serde(default)]
    pub skip: usize,
    /// Number of requests to inject the fault into.
    pub times: usize,
}

impl Instance {
    /// Injects a fault into the next request whose `METHOD /path?query` contains `on`.
    pub fn fail_once(&mut self, on: &str, fault: Fault) {
        self.faults.push(Scheduled { fault, on: on.to_owned(), skip: 0, times: 1 });
    }

    /// Returns the fault for an arriving request, if any: overload, a scheduled fault or a random
    /// one.
    pub(crate) fn fault(&mut self, asked: &ParsedRequest, line: &str) -> Option<Fault> {
        self.overload(asked).or_else(|| self.scheduled(line)).or_else(|| self.by_seed())
    }

    fn overload(&self, asked: &ParsedRequest) -> Option<Fault> {
        let now = self.now_ms();
        let this_hour =
            self.journal.iter().rev().take_while(|it| it.at_ms / HOUR_MS == now / HOUR_MS);
        if self.switches.hourly_limit.is_some_and(|limit| this_hour.count() as u64 >= limit) {
            return Some(Fault::RetryAfter(
                (HOUR_MS - now % HOUR_MS).unsigned_abs().div_ceil(1000),
            ));
        }
        if self.switches.semaphore.is_some_and(|most| self.in_flight > most) {
            return Some(Fault::Status(429));
        }
        let has_session = asked.header("cookie").contains("JSESSIONID");
        (has_session && self.in_flight > SESSION_QUEUE).then_some(Fault::Status(202))
    }

    fn scheduled(&mut self, line: &str) -> Option<Fault> {
        let waiting = self.faults.iter_mut().find(|it| it.times > 0 && line.contains(&it.on))?;
        if waiting.skip > 0 {
            waiting.skip -= 1;
            return None;
        }
        waiting.times -= 1;
        Some(waiting.fault)
    }

    fn by_seed(&mut self) -> Option<Fault> {
        use Fault::*;
        if !self.dice.random_bool(self.switches.fault_rate.clamp(0.0, 1.0)) {
            return None;
        }
        let delay = self.dice.random_range(0..=self.switches.fault_delay_ms);
        let status = [202, 408, 499, 500, 502, 503, 504][self.dice.random_range(0..7)];
        // Revoke only old tokens, because rejecting a newly issued token would not be a transient
        // fault.
        let is_old = self.grant.as_ref().is_some_and(|it| self.now_ms() - it.issued_ms > 120_000);
        let all = [
            Status(status),
            StatusAfter(status),
            Status(429),
            RetryAfter(1 + delay / 1000),
            Locked,
            Asleep,
            HalfArray,
            Malformed,
            Unreachable,
            Cut,
            CutInAnswer,
            CutAndDoneLater(delay),
            Slow(delay),
            if is_old { Revoked } else { Cut },
        ];
        Some(all[self.dice.random_range(0..all.len())])
    }
}

/// Returns the response for a status: a web page if a gateway would send it, and JSON if the
/// instance would.
pub(crate) fn status(status: u16) -> Reply {
    match status {
        202 | 499 => Reply::empty(status),
        302 => Reply::empty(status).with("location", "/login.do"),
        502..=504 => Reply::html(status, "Gateway trouble"),
        _ => Reply::failure(status, "Operation Failed", "A simulated fault"),
    }
}

/// Truncates a list response as described for [`Fault::HalfArray`].
pub(crate) fn cancelled(reply: Reply) -> Reply {
    let Ok(mut body) = serde_json::from_str::<Value>(&reply.body) else { return reply };
    let Some(rows) = body["result"].as_array_mut() else { return reply };
    rows.truncate(rows.len() / 2);
    body["error"] = json!({ "message": CANCELLED });
    body["status"] = "failure".into();
    Reply { body: body.to_string(), ..reply }
}
