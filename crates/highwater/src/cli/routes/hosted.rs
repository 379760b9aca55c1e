//! Runs a command's code inside the server, for the caller of a REST route.
//!
//! The command gets a thread of its own. There, its REST calls carry the caller's session, its
//! output is collected, it never prompts, and its environment has only the request's variables.
//! Without `HOME`, it finds no password file either.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::IsTerminal as _;
use std::time::Duration;

use axum::body::{Body, Bytes, to_bytes};
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderValue, Request, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use axum::{Json, http};
use futures_util::future::BoxFuture;
use highwater_access::Session;
use serde_json::{Map, Value, json};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, oneshot};
use tower_service::Service as _;

use crate::cli::api::Api;
use crate::error::{CliError, Exit};
use crate::output::{self, Printed};
use crate::server::CommandHost;

const MAX_RUNNING: usize = 8;
/// The stack of a process's main thread, on which commands run otherwise.
const STACK_BYTES: usize = 8 << 20;

const BUSY: &str = "HTTP_BUSY";
const NOT_DONE: &str = "REQUEST_NOT_DONE";

static RUNNING: Semaphore = Semaphore::const_new(MAX_RUNNING);

thread_local! {
    static CURRENT: RefCell<Option<Context>> = const { RefCell::new(None) };
}

struct Context {
    caller: Caller,
    variables: BTreeMap<String, String>,
    details: Map<String, Value>,
}

/// Returns true if this thread runs a command inside the server.
pub(crate) fn is_active() -> bool {
    CURRENT.with_borrow(Option::is_some)
}

/// Returns true if a user at a terminal can answer a prompt.
pub(crate) fn can_prompt() -> bool {
    !is_active() && std::io::stdin().is_terminal()
}

/// Returns the caller for whom this thread runs a command.
pub(crate) fn caller() -> Option<Caller> {
    CURRENT.with_borrow(|context| Some(context.as_ref()?.caller.clone()))
}

/// Returns a variable of the request.
pub(crate) fn variable(name: &str) -> Option<String> {
    CURRENT.with_borrow(|context| context.as_ref()?.variables.get(name).cloned())
}

/// Adds a member to the answer, whether or not the command succeeds. Does nothing on the command line.
pub(crate) fn report(name: &str, value: Value) {
    CURRENT.with_borrow_mut(|context| {
        if let Some(context) = context {
            context.details.insert(name.to_owned(), value);
        }
    });
}

/// The sender of a request that has passed the access check.
#[derive(Clone)]
pub(crate) struct Caller {
    pub(crate) host: CommandHost,
    session: Session,
    /// The request's credentials, which a server needs to forward a request to another one.
    authorization: Option<HeaderValue>,
}

impl FromRequestParts<CommandHost> for Caller {
    type Rejection = StatusCode;

    async fn from_request_parts(head: &mut Parts, host: &CommandHost) -> Result<Self, StatusCode> {
        let session = head.extensions.get::<Session>().ok_or(StatusCode::UNAUTHORIZED)?.clone();
        let authorization = head.headers.get(header::AUTHORIZATION).cloned();
        Ok(Self { host: host.clone(), session, authorization })
    }
}

/// The result of a command, and everything that it reported.
pub(crate) struct Outcome<T> {
    pub(crate) result: Result<T, CliError>,
    pub(crate) printed: Printed,
    /// The members that the command passed to [`report`].
    pub(crate) details: Map<String, Value>,
}

impl<T> From<CliError> for Outcome<T> {
    fn from(error: CliError) -> Self {
        Self { result: Err(error), printed: Printed::default(), details: Map::new() }
    }
}

impl Caller {
    /// Starts `work` with `variables` as its environment. It continues if the returned future is
    /// dropped, so that a closed connection does not interrupt a change.
    pub(crate) fn run<T: Send + 'static>(
        self,
        variables: BTreeMap<String, String>,
        limit: Duration,
        work: impl AsyncFnOnce(&Api) -> Result<T, CliError> + Send + 'static,
    ) -> BoxFuture<'static, Outcome<T>> {
        let busy = |what: String| -> BoxFuture<'static, Outcome<T>> {
            let error = CliError::unchanged(Exit::Failed, BUSY, what);
            Box::pin(async move { error.remedy("retry when another one has finished").into() })
        };
        let Ok(permit) = RUNNING.try_acquire() else {
            return busy(format!("the server already runs {MAX_RUNNING} checks or comparisons"));
        };
        let (runtime, (sender, receiver)) = (Handle::current(), oneshot::channel());
        let command = move || {
            let api = Api::in_process(self.clone());
            CURRENT.set(Some(Context { caller: self, variables, details: Map::new() }));
            let (result, printed) =
                output::collect(|| runtime.block_on(within(limit, Box::pin(work(&api)))));
            let details = CURRENT.take().map(|context| context.details).unwrap_or_default();
            drop(permit);
            // The client may have gone away.
            let _ = sender.send(Outcome { result, printed, details });
        };
        let thread = std::thread::Builder::new().name("command".to_owned()).stack_size(STACK_BYTES);
        match thread.spawn(command) {
            Ok(_) => Box::pin(async move {
                receiver.await.unwrap_or_else(|_| not_done("the command panicked").into())
            }),
            Err(error) => busy(format!("the server cannot start a thread: {error}")),
        }
    }

    /// Passes a request to the server's routes, as this caller.
    pub(crate) async fn exchange(
        &self,
        mut request: Request<Bytes>,
    ) -> Result<http::Response<Bytes>, CliError> {
        let headers = request.headers_mut();
        headers.insert(header::HOST, HeaderValue::from_static("localhost"));
        headers.extend(self.authorization.clone().map(|value| (header::AUTHORIZATION, value)));
        request.extensions_mut().insert(self.session.clone());
        // On a task of its own, the handler does not see this thread's context.
        let response = tokio::spawn(self.host.api.clone().call(request.map(Body::from))).await;
        let Ok(response) = response.map_err(|error| not_done(error.to_string()))?;
        let (head, body) = response.into_parts();
        let body = to_bytes(body, usize::MAX).await.map_err(|error| not_done(error.to_string()))?;
        Ok(http::Response::from_parts(head, body))
    }
}

fn not_done(what: impl Into<String>) -> CliError {
    CliError::new(Exit::Failed, NOT_DONE, what)
        .remedy("read the server's log and check the current state, then retry")
}

/// Awaits `work`, and abandons it with an error after `limit`.
pub(crate) async fn within<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, CliError>>,
) -> Result<T, CliError> {
    let late =
        |_| Err(not_done(format!("the command did not finish within {} s", limit.as_secs())));
    tokio::time::timeout(limit, work).await.unwrap_or_else(late)
}

/// Returns the HTTP status for a command's error. A database's refusal is not the caller's fault,
/// so it never becomes 401, 403 or 404.
fn status(error: &CliError) -> StatusCode {
    match (error.code.as_str(), error.exit) {
        (BUSY, _) => StatusCode::SERVICE_UNAVAILABLE,
        (NOT_DONE, _) => StatusCode::INTERNAL_SERVER_ERROR,
        (_, Exit::Usage) => StatusCode::BAD_REQUEST,
        (_, Exit::Refused) => StatusCode::CONFLICT,
        _ => StatusCode::UNPROCESSABLE_ENTITY,
    }
}

/// Answers with one object: the members of the result or the error, the details, and the output.
pub(crate) fn respond(Outcome { result, printed, mut details }: Outcome<Value>) -> Response {
    let (status, members) = match result {
        Ok(members) => (StatusCode::OK, members),
        Err(error) => {
            let status = status(&error);
            details.insert("error_code".to_owned(), status.as_u16().into());
            details.insert("message".to_owned(), error.what.as_str().into());
            (status, json!(error))
        }
    };
    if let Value::Object(members) = members {
        details.extend(members);
    }
    let notes: Value = printed.notes.iter().map(|note| note.trim()).collect();
    details.insert("notes".to_owned(), notes);
    details.insert("summary".to_owned(), printed.lines.join("\n").trim().into());
    (status, Json(details)).into_response()
}
