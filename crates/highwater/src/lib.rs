//! `highwater`: the server, wired of the other crates' parts, and its command line. The binary is this with
//! the connectors of the release.

mod cli;
#[cfg(test)]
mod docs_tests;
mod error;
mod server;
mod settings;

use std::process::ExitCode;

use clap::Parser;

use crate::cli::args::{Cli, Command};
use crate::error::Failure;

pub use server::{Plugins, plugins};

/// Runs the command line of this process, with the connectors that `plugins` gives a server.
pub fn main(plugins: Plugins) -> ExitCode {
    let cli = match Cli::try_parse() {
        Ok(cli) => cli,
        Err(error) => return cli::usage::report(&error),
    };
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return Failure::from(error).report(cli.output),
    };
    let done = runtime.block_on(run(&cli, plugins));
    // What did not stop within its bound must not keep the process from ending.
    runtime.shutdown_background();
    match done {
        Ok(()) => ExitCode::SUCCESS,
        // Such as `highwater stream tail shop | head`: whoever read has enough.
        Err(failure) if failure.code == error::OUTPUT_CLOSED => ExitCode::SUCCESS,
        Err(failure) => failure.report(cli.output),
    }
}

async fn run(cli: &Cli, plugins: Plugins) -> Result<(), Failure> {
    match &cli.command {
        Command::Server(flags) => server::run(flags, plugins).await,
        Command::Connector { command } => cli::connector::run(cli, command).await,
        Command::Offsets { command } => cli::offsets::run(cli, command).await,
        Command::Stream { command } => cli::stream::run(cli, command).await,
        Command::Doctor(flags) => cli::doctor::run(cli, flags).await,
        Command::Oracle { command } => cli::oracle::run(cli, command).await,
        Command::Servicenow { command } => cli::servicenow::run(cli.output, command).await,
        Command::Explain { code } => cli::explain::run(cli.output, code),
        Command::Completions { shell } => cli::completions::run(*shell),
        Command::User(user) => cli::users::run(cli, user),
        Command::Backup(asked) => cli::backup::backup(cli, asked).await,
        Command::Restore(asked) => cli::backup::restore(cli, asked).await,
        Command::Topic(topic) => cli::topic::run(cli, topic).await,
    }
}
