//! The HTTP client for one ServiceNow instance. It handles concurrency limits, authentication and
//! timeouts.

use std::sync::Arc;

use bytes::Bytes;
use http::request::Builder;
use http::{Request, Response};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep, timeout};

use crate::account::Account;
use crate::answer::{self, Answer, Fault, Refusal, malformed_response};
use crate::backoff::Backoff;
use crate::budget::Budget;
use crate::call::{Call, JSON};
use crate::clock::{Clock, Second};
use crate::connection::{Connection, below};
use crate::counters::{self, Counters};
use crate::error::Error;
use crate::gate::{Gate, Permit};
use crate::login::{OAuth, Scheme, Token};
use crate::row::Row;
use crate::transport::Transport;

pub(crate) struct Client {
    pub(crate) connection: Connection,
    pub(crate) counters: Counters,
    /// The budget that each request waits for, and its requests per hour.
    pub(crate) budget: Option<(Arc<Budget>, u32)>,
    transport: Arc<dyn Transport>,
    gate: Arc<Gate>,
    account: Arc<Account>,
    created: Instant,
    max_in_flight: Arc<Semaphore>,
    token: tokio::sync::Mutex<Option<Token>>,
    clock: Mutex<Clock>,
    /// The error of the last request, or `None` if it succeeded.
    last_error: Mutex<Option<String>>,
}

/// Permission to send one request, under both the instance's and the client's concurrency limits.
pub(crate) struct RequestPermit {
    _of_instance: Permit,
    _own: Option<OwnedSemaphorePermit>,
}

impl Client {
    pub(crate) fn new(
        connection: Connection,
        transport: Arc<dyn Transport>,
        gate: Arc<Gate>,
        account: Arc<Account>,
        counters: Counters,
        max_in_flight: usize,
    ) -> Self {
        let max_in_flight = Arc::new(Semaphore::new(max_in_flight));
        let (token, clock, last_error) = Default::default();
        let created = Instant::now();
        Self {
            connection,
            counters,
            budget: None,
            transport,
            gate,
            account,
            created,
            max_in_flight,
            token,
            clock,
            last_error,
        }
    }

    /// Returns the instance's current time. Fails until a response with a `Date` header has
    /// arrived.
    pub(crate) fn now(&self) -> Result<Second, Error> {
        let unknown = || {
            Error::Unavailable(
                "no response had a Date header, so the instance's time is unknown".into(),
            )
        };
        self.clock.lock().now().ok_or_else(unknown)
    }

    /// Describes the remaining `Retry-After` wait, or returns `None` if requests may be sent.
    pub(crate) fn retry_after_note(&self) -> Option<String> {
        let left = self.gate.parked_for()?.as_secs() + 1;
        Some(format!("waiting another {left} s, as the instance requested with Retry-After"))
    }

    pub(crate) fn last_error(&self) -> Option<String> {
        self.last_error.lock().clone()
    }

    /// Sends a list request with retries. Returns the rows, and their count before access rules are
    /// applied.
    pub(crate) async fn rows(&self, call: &Call) -> Result<(Vec<Row>, Option<usize>), Error> {
        self.read(call, Answer::rows).await
    }

    /// Sends a request that changes nothing, with retries.
    pub(crate) async fn read<T>(
        &self,
        call: &Call,
        parse: fn(Answer) -> Result<T, Fault>,
    ) -> Result<T, Error> {
        let mut backoff = self.connection.retries.begin();
        loop {
            match self.ask(call).await.and_then(parse) {
                Ok(read) => return Ok(read),
                Err(fault) => self.pause(&mut backoff, fault).await?,
            }
        }
    }

    /// Waits before retrying a read. Returns an error if the fault is permanent or the retries are
    /// exhausted.
    pub(crate) async fn pause(&self, backoff: &mut Backoff, fault: Fault) -> Result<(), Error> {
        let pause = backoff.after(&fault);
        match fault {
            Fault::Fatal(error) => return Err(error),
            Fault::Refused(refusal) => return Err(Error::Refused(refusal)),
            fault if backoff.is_exhausted() => return Err(Error::Unavailable(fault.to_string())),
            fault => tracing::warn!(%fault, "retrying a request"),
        }
        sleep(pause).await;
        Ok(())
    }

    /// Waits until the concurrency limits allow a request, then makes one attempt to send `call`.
    pub(crate) async fn ask(&self, call: &Call) -> Result<Answer, Fault> {
        self.send_with_permit(&self.acquire_permit().await, call).await
    }

    /// Waits for the budget, both concurrency limits and any `Retry-After` time.
    pub(crate) async fn acquire_permit(&self) -> RequestPermit {
        if let Some((budget, per_hour)) = &self.budget {
            budget.spend(*per_hour).await;
        }
        // The semaphore is never closed.
        let _own = Arc::clone(&self.max_in_flight).acquire_owned().await.ok();
        let _of_instance = self.gate.enter(self.connection.permits).await;
        self.wait_for_retry_after().await;
        RequestPermit { _of_instance, _own }
    }

    /// Sends a request once, using a concurrency permit that the caller already holds.
    ///
    /// A 401 response is retried once if the OAuth token may have been revoked, or if the
    /// credentials worked before.
    pub(crate) async fn send_with_permit(
        &self,
        _: &RequestPermit,
        call: &Call,
    ) -> Result<Answer, Fault> {
        let has_token = matches!(self.connection.login.scheme, Scheme::OAuth(_));
        let mut refused = None;
        loop {
            let trial = self.account.admit(self.created).await;
            let trial = trial.map_err(|refusal| Fault::Fatal(Error::Login(refusal)))?;
            let credential = match self.credential(refused.as_deref()).await {
                Err(Fault::Fatal(Error::Login(refusal))) => return Err(self.fail_login(refusal)),
                credential => credential?,
            };
            let head = self.head(call, &credential);
            let refusal = match self.exchange(head, call.body.clone(), &credential).await {
                Err(Fault::Refused(refusal)) if refusal.status == 401 => refusal,
                outcome => {
                    // A success, or a refusal other than a 401, shows that the credentials are valid.
                    if trial.is_some() && matches!(outcome, Ok(_) | Err(Fault::Refused(_))) {
                        self.account.accept();
                    }
                    return outcome.inspect(|answer| self.record_success(answer));
                }
            };

            // `trial` is `None` if the credentials have worked before.
            if refused.is_none() && (has_token || trial.is_none()) {
                self.account.doubt();
                refused = Some(credential);
            } else if has_token && self.is_token_expired(&credential).await {
                return Err(Fault::NotDone("the token expired during the request".to_owned()));
            } else {
                return Err(self.fail_login(refusal));
            }
        }
    }

    fn fail_login(&self, refusal: Refusal) -> Fault {
        self.account.reject(&refusal);
        Fault::Fatal(Error::Login(refusal))
    }

    fn head(&self, call: &Call, credential: &str) -> Builder {
        let head = Request::builder().method(&call.method).header("content-type", JSON);
        let head = head.uri(below(&self.connection.url, &call.target));
        if credential.is_empty() {
            head
        } else {
            head.header(&self.connection.login.header, credential.as_bytes())
        }
    }

    fn record_success(&self, answer: &Answer) {
        self.gate.succeeded();
        if let Some(date) = answer.date {
            self.clock.lock().observe_date(date);
        }
    }

    async fn exchange(
        &self,
        head: Builder,
        body: Bytes,
        credential: &str,
    ) -> Result<Answer, Fault> {
        let request = head.header("accept", JSON).body(body);
        let request = request.map_err(|error| Fault::NotDone(error.to_string()))?;
        self.wait_for_retry_after().await;
        let outcome = match timeout(self.connection.timeout, self.transport.send(request)).await {
            Ok(Ok(response)) => self.classify(response, credential),
            Ok(Err(unanswered)) => Err(unanswered.into()),
            Err(_) => {
                Err(Fault::Cancelled("no response within snow.http.request.timeout.ms".to_owned()))
            }
        };
        self.counters.request(&outcome);
        *self.last_error.lock() = outcome.as_ref().err().map(Fault::to_string);
        outcome
    }

    /// Classifies an HTTP response as a success or a fault.
    ///
    /// A 429 status lowers the concurrency limit if adaptive throttling is enabled. A `Retry-After`
    /// header on a 429 or 503 response pauses all requests to the instance.
    pub(crate) fn classify(
        &self,
        response: Response<Bytes>,
        credential: &str,
    ) -> Result<Answer, Fault> {
        let status = response.status().as_u16();
        if status == 429 && self.connection.is_adaptive {
            self.gate.throttle(self.connection.permits);
        }
        if let (429 | 503, Some(time)) = (status, answer::retry_after(response.headers())) {
            self.gate.park(time);
        }
        answer::classify(response, |text| self.connection.login.redact(text, credential))
    }

    async fn wait_for_retry_after(&self) {
        while let Some(left) = self.gate.parked_for() {
            self.counters.add(counters::PARKED, left.as_secs_f64().round() as usize);
            sleep(left).await;
        }
    }

    /// Returns the value of the authentication header.
    ///
    /// `refused` is a value that ServiceNow has just rejected. A new OAuth token is requested if
    /// the current token equals `refused` or has expired. Concurrent callers share one token
    /// request.
    async fn credential(&self, refused: Option<&str>) -> Result<String, Fault> {
        let oauth = match &self.connection.login.scheme {
            Scheme::Fixed(header) => return Ok(header.clone()),
            Scheme::Certificate => return Ok(String::new()),
            Scheme::OAuth(oauth) => oauth,
        };
        let mut cached = self.token.lock().await;
        let is_usable =
            |token: &&Token| Instant::now() < token.until && refused != Some(&token.bearer);
        if let Some(token) = cached.as_ref().filter(is_usable) {
            return Ok(token.bearer.clone());
        }

        let refresh = cached.take().and_then(|token| token.refresh);
        let token = match self.fetch_token(oauth, refresh.as_deref()).await {
            // If the refresh token is rejected, fall back to the configured grant.
            Err(Fault::Fatal(_)) if refresh.is_some() => self.fetch_token(oauth, None).await,
            outcome => outcome,
        };
        Ok(cached.insert(token?).bearer.clone())
    }

    /// Returns the most recently used value of the credential header.
    pub(crate) async fn last_credential(&self) -> String {
        match &self.connection.login.scheme {
            Scheme::Fixed(header) => header.clone(),
            _ => self.token.lock().await.as_ref().map(|it| it.bearer.clone()).unwrap_or_default(),
        }
    }

    async fn is_token_expired(&self, credential: &str) -> bool {
        let is_valid = |token: &Token| token.bearer == credential && Instant::now() < token.until;
        !self.token.lock().await.as_ref().is_some_and(is_valid)
    }

    async fn fetch_token(&self, oauth: &OAuth, refresh: Option<&str>) -> Result<Token, Fault> {
        let head = Request::post(&oauth.token_url)
            .header("content-type", "application/x-www-form-urlencoded");
        let unsigned = || Fault::NotDone("cannot sign the JWT".to_owned());
        let (form, secret) = oauth.form(refresh).ok_or_else(unsigned)?;
        let answer = self.exchange(head, form.into(), &secret).await;
        let token =
            answer.and_then(|answer| Token::parse(&answer.body).ok_or_else(malformed_response));
        token.map_err(|fault| match fault {
            Fault::Refused(refusal) => Fault::Fatal(Error::Login(refusal)),
            Fault::Parked => Fault::Parked,
            // Whatever happened to the token request, the request that needs the token was not
            // sent.
            fault => Fault::NotDone(format!("cannot obtain a token: {fault}")),
        })
    }
}
