//! The `highwater` server and its command line. The binary calls [`main`] with [`plugins`].
//!
//! Each module may depend only on the modules that follow it in this list: `cli`, `server`,
//! `settings`, `security`, `host`, `output`.

#[cfg_attr(
    not(all(feature = "oracle", feature = "servicenow")),
    allow(dead_code, reason = "a smaller build keeps the arguments of the commands that it lacks")
)]
mod cli;
#[cfg(test)]
mod docs_tests;
mod host;
mod output;
mod security;
mod server;
mod settings;

use std::process::ExitCode;

use highwater_database::{IamPolicy, set_iam_policy};
use highwater_pipeline_traits::error::OUTPUT_CLOSED;

use crate::cli::args::Cli;

pub use server::plugins::{Plugins, Registry, plugins};

/// Parses this process's arguments, runs the command and returns its exit code. `plugins` supplies
/// the connectors that a server can run.
pub fn main(plugins: Plugins) -> ExitCode {
    run(&Registry::new(plugins))
}

/// Does what [`main`] does, for a program that also has destinations of its own.
pub fn run(registry: &Registry) -> ExitCode {
    let cli = match Cli::from_env() {
        Ok(cli) => cli,
        Err(error) => return cli::usage::report(&error),
    };
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return output::error(&error.into(), cli.output),
    };
    // A server replaces this policy with its allow-lists before it has any connector.
    set_iam_policy(IamPolicy::Command);
    let done = runtime.block_on(cli::run(&cli, registry));
    // Tasks that exceeded their shutdown timeout must not keep the process alive.
    runtime.shutdown_background();
    match done {
        Ok(()) => ExitCode::SUCCESS,
        // The reader has closed the pipe, as in `highwater stream tail shop | head`.
        Err(failure) if failure.code == OUTPUT_CLOSED => ExitCode::SUCCESS,
        Err(failure) => output::error(&failure, cli.output),
    }
}
