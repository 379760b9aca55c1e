//! The command-line commands. `args` defines their arguments, `api` is the client for the server,
//! and the other modules implement the commands. This module may depend on all others in the crate.

mod api;
pub(crate) mod args;
mod backup;
mod completions;
mod connector;
mod dead_letters;
mod doctor;
mod explain;
mod history;
mod local_access;
mod offset_moves;
mod offsets;
mod omitted;
mod oracle;
mod pipelines;
#[cfg(feature = "servicenow")]
mod servicenow;
#[cfg(feature = "servicenow")]
mod servicenow_snapshot;
mod snapshot;
mod status;
mod stream;
mod terminal;
mod topic;
mod translation;
pub(crate) mod usage;
mod users;
mod webhook;

use highwater_pipeline_traits::error::CommandError;

use crate::server::{self, Registry};
use args::{Cli, Command};
#[cfg(not(feature = "servicenow"))]
use omitted::{servicenow, servicenow_snapshot};
use pipelines::{allow_overwrite, capture, cutover, pipeline, replicate, verify};

/// Runs one command.
pub(crate) async fn run(cli: &Cli, registry: &Registry) -> Result<(), CommandError> {
    match &cli.command {
        Command::Capture(arguments) => capture::run(cli, arguments, registry).await,
        Command::Replicate(arguments) => replicate::run(cli, arguments, registry).await,
        Command::Verify(arguments) => verify::run(cli, arguments, registry).await,
        Command::Cutover(arguments) => cutover::run(cli, arguments, registry).await,
        Command::AllowOverwrite(arguments) => allow_overwrite::run(cli, arguments, registry).await,
        Command::Run(arguments) => Box::pin(pipelines::run::run(cli, arguments, registry)).await,
        Command::Pipeline { command } => pipeline::run(cli, command, registry).await,
        Command::Server(flags) => server::run(flags, registry).await,
        Command::Status { watch, check } => status::run(cli, *watch, *check).await,
        Command::Connector { command } => {
            Ok(connector::run(cli, command).await?.print(cli.output)?)
        }
        Command::Offsets { command } => offsets::run(cli, command).await,
        Command::Snapshot(asked) => snapshot::run(cli, asked).await,
        Command::History(arguments) => history::run(cli, arguments).await,
        Command::Stream { command } => stream::run(cli, command).await,
        Command::Webhook { command } => webhook::run(cli, command).await,
        Command::DeadLetters { command } => dead_letters::run(cli, command).await,
        Command::Doctor(flags) => doctor::run(cli, flags).await,
        Command::Oracle { command } => oracle::run(cli, command).await,
        Command::Servicenow { command } => servicenow::run(cli.output, command).await,
        Command::Explain { code } => explain::run(cli.output, code),
        Command::Completions { shell } => completions::run(*shell),
        Command::User(user) => users::run(cli, user),
        Command::Backup(asked) => Ok(backup::backup(cli, asked).await?.print(cli.output)?),
        Command::Restore(asked) => Ok(backup::restore(asked).await?.print(cli.output)?),
        Command::Topic(topic) => topic::run(cli, topic).await,
    }
}
