//! The routes below `/highwater/v1/pipelines`, which check and create a pipeline by running
//! `highwater capture` or `highwater replicate`.
//!
//! `request` turns a request into the command's arguments, `logins` validates its database URLs,
//! `catalog` lists the source's tables, and `names` finds what exists under a pipeline's name.

mod catalog;
mod logins;
mod names;
mod request;

use std::collections::HashSet;
use std::time::Duration;

use axum::Router;
use axum::body::Bytes;
use axum::response::Response;
use axum::routing::post;
use serde_json::{Value, json};

use super::hosted::{self, Caller};
use crate::cli::api::Api;
use crate::cli::args::Command;
use crate::cli::capture::follow::print_new_warnings;
use crate::cli::capture::plan::{Plan, Request};
use crate::cli::{capture, replicate};
use crate::error::{CliError, Exit};
use crate::server::CommandHost;
use catalog::Catalog;
use request::Invocation;

/// The time for the checks and the start. A new replication slot waits for open transactions.
const TIMEOUT: Duration = Duration::from_secs(180);
/// The further time for listing what a command has created.
const LISTING_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Action {
    /// Checks the source, and lists its tables.
    Inspect,
    /// Checks the source and the destination.
    Check,
    Create,
}

pub(super) fn routes() -> Router<CommandHost> {
    let route = |action| post(move |caller: Caller, body: Bytes| answer(caller, body, action));
    Router::new()
        .route("/highwater/v1/pipelines", route(Action::Create))
        .route("/highwater/v1/pipelines/check", route(Action::Check))
        .route("/highwater/v1/pipelines/source", route(Action::Inspect))
}

async fn answer(caller: Caller, body: Bytes, action: Action) -> Response {
    let invalid = |error: serde_json::Error| {
        // The parser's own message can quote a value, which may be a password.
        let what = format!(
            "the body is not a pipeline, at line {} column {}",
            error.line(),
            error.column()
        );
        CliError::unchanged(Exit::Usage, "REQUEST_INVALID", what)
            .remedy("send the members that docs/reference/rest-api.md lists")
    };
    let request = serde_json::from_slice(&body).map_err(invalid);
    let invocation = match request.and_then(|request| Invocation::new(request, &caller.host)) {
        Ok(invocation) => invocation,
        Err(error) => return hosted::respond(error.into()),
    };
    let variables = invocation.variables.clone();
    let outcome = caller.run(variables, TIMEOUT + LISTING_TIMEOUT, async move |api: &Api| {
        perform(api, invocation, action).await.map(|()| json!({}))
    });
    hosted::respond(outcome.await)
}

async fn perform(api: &Api, mut invocation: Invocation, action: Action) -> Result<(), CliError> {
    invocation.print_warnings();
    let is_named = !invocation.request.name.is_empty();
    let name = plan(&invocation)?.name;
    // Reserved before it is found free, so that no other request creates it in between.
    let _reservation =
        (action == Action::Create).then(|| names::Reservation::new(&name)).transpose()?;
    invocation.request.name = match is_named {
        true => names::require_free(api, &name).await.map(|()| name)?,
        false => names::first_free(api, &name).await?,
    };
    hosted::report("name", json!(invocation.request.name));
    if action == Action::Inspect {
        hosted::report("source", json!(invocation.source.shown));
        return inspect(api, &mut invocation).await;
    }
    hosted::report("command", json!(invocation.command_line()));
    hosted::report("variables", json!(invocation.secret_names()));
    let result = hosted::within(TIMEOUT, run(&mut invocation, action)).await;
    if action == Action::Check {
        return result;
    }
    // Some sources notice only after their start that a rule matches nothing.
    print_new_warnings(api, &invocation.request.name, &HashSet::new()).await;
    match (result, names::parts(api, &invocation.request.name).await) {
        (result, Ok(parts)) => {
            hosted::report("parts", json!(parts));
            result.map_err(|error| names::with_parts(error, &parts))
        }
        (result, Err(_)) => result.map_err(|error| {
            error.kept("parts of the pipeline may exist; highwater status lists them")
        }),
    }
}

/// Returns the source connector's plan, as both commands derive it.
fn plan(invocation: &Invocation) -> Result<Plan, CliError> {
    let request = &invocation.request;
    plan_of(invocation, &request.tables, &request.exclude_columns)
}

fn plan_of(
    invocation: &Invocation,
    tables: &[String],
    exclude_columns: &[String],
) -> Result<Plan, CliError> {
    let name = Some(invocation.request.name.as_str()).filter(|name| !name.is_empty());
    let url = &invocation.source.url;
    let request = Request { url, tables, exclude_columns, name, set: &[], needs_trail: true };
    Plan::new(&request, invocation.plugins, &capture::variable)
}

/// Checks the source as the commands do. Lists its tables even if a check fails, because another
/// choice of tables may pass.
async fn inspect(api: &Api, invocation: &mut Invocation) -> Result<(), CliError> {
    let mut plan = plan(invocation)?;
    let checked = capture::checked_config(api, &mut plan, None).await.map(drop);
    // Without a session there is no list, and a second failed login could lock the account.
    let stops = |error: &CliError| {
        ["LOGIN", "CONNECTION", "CONFIG_INVALID"].iter().any(|code| error.code.contains(code))
            || error.is_about(plan.key("database.user"))
    };
    if checked.as_ref().is_err_and(stops) {
        return checked;
    }
    let catalog = match read_catalog(invocation).await {
        Ok(catalog) => catalog,
        Err(error) => return checked.and(Err(error)),
    };
    hosted::report("tables", json!(catalog.as_ref().map(|catalog| &catalog.tables)));
    catalog.map_or(Ok(()), |catalog| confirm(invocation, &catalog)).and(checked)
}

/// Lists the tables that the source's URL selects. Returns `None` for SQL Server and Oracle, and
/// for too many tables.
async fn read_catalog(invocation: &mut Invocation) -> Result<Option<Catalog>, CliError> {
    let everything = Value::from(plan_of(invocation, &[], &[])?.config(None)?);
    match &mut invocation.source.endpoint {
        Some(endpoint) => Catalog::read(endpoint, &everything).await,
        None => Ok(None),
    }
}

/// Fails if the request's names come from the list, but no longer select exactly those entries.
fn confirm(invocation: &Invocation, catalog: &Catalog) -> Result<(), CliError> {
    let request = &invocation.request;
    if !request.exact {
        return Ok(());
    }
    let config = Value::from(plan(invocation)?.config(None)?);
    catalog.confirm(&config, &request.tables, &request.exclude_columns)
}

/// Parses the command line that the answer shows, and runs it.
async fn run(invocation: &mut Invocation, action: Action) -> Result<(), CliError> {
    if invocation.request.exact
        && let Some(catalog) = read_catalog(invocation).await?
    {
        confirm(invocation, &catalog)?;
    }
    let (mut cli, plugins) = (invocation.parse()?, invocation.plugins);
    match &mut cli.command {
        Command::Capture(arguments) => arguments.checks_only = action == Action::Check,
        Command::Replicate(arguments) => arguments.checks_only = action == Action::Check,
        _ => {}
    }
    match &cli.command {
        Command::Capture(arguments) => Box::pin(capture::run(&cli, arguments, plugins)).await,
        Command::Replicate(arguments) => Box::pin(replicate::run(&cli, arguments, plugins)).await,
        _ => Err(CliError::usage("the request names no command that creates a pipeline")),
    }
}
