//! The `highwater` server and its command line. The binary calls [`main`] with [`plugins`].
//!
//! Each module may depend only on the modules that follow it in this list: `cli`, `server`,
//! `settings`, `security`, `host`, `record_text`, `kafka`, `error_pages`, `error`, `output`,
//! `units`.

mod cli;
#[cfg(test)]
mod docs_tests;
mod error;
mod error_pages;
mod host;
mod kafka;
mod output;
mod record_text;
mod security;
mod server;
mod settings;
mod units;

use std::process::ExitCode;

use crate::cli::args::Cli;
use crate::error::CliError;

pub use server::plugins::{Plugins, plugins};

/// Parses this process's arguments, runs the command and returns its exit code. `plugins` supplies
/// the connectors that a server can run.
pub fn main(plugins: Plugins) -> ExitCode {
    let cli = match Cli::from_env() {
        Ok(cli) => cli,
        Err(error) => return cli::usage::report(&error),
    };
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return CliError::from(error).report(cli.output),
    };
    let done = runtime.block_on(cli::run(&cli, plugins));
    // Tasks that exceeded their shutdown timeout must not keep the process alive.
    runtime.shutdown_background();
    match done {
        Ok(()) => ExitCode::SUCCESS,
        // The reader has all it wants, as in `highwater stream tail shop | head`.
        Err(failure) if failure.code == error::OUTPUT_CLOSED => ExitCode::SUCCESS,
        Err(failure) => failure.report(cli.output),
    }
}
