//! `highwater oracle …`

pub(crate) mod actions;
pub(crate) mod args;
mod decode;
mod reports;
mod setup;
mod translate;

use super::args::Cli;
use super::client::api::Api;
use crate::error::Failure;
use args::{JournalCommand, OracleCommand};

pub(crate) async fn run(cli: &Cli, command: &OracleCommand) -> Result<(), Failure> {
    let (api, output) = (|| Api::of(cli), cli.output);
    match command {
        OracleCommand::SetupSql(asked) => setup::script(output, asked),
        OracleCommand::Check { file } => setup::check(output, file),
        OracleCommand::RedoProfile { name } => reports::redo_profile(&api()?, output, name).await,
        OracleCommand::Transactions { name } => reports::transactions(&api()?, output, name).await,
        OracleCommand::Journal { command: JournalCommand::Inspect { name } } => {
            reports::journal(&api()?, output, name).await
        }
        OracleCommand::Resnapshot(asked) => actions::resnapshot(&api()?, output, asked).await,
        OracleCommand::Signal { name, kind, tables, predicate } => {
            actions::signal(&api()?, output, name, kind, tables, predicate.as_deref()).await
        }
        OracleCommand::Translate(asked) => translate::run(output, asked),
        OracleCommand::Decode { quoting } => decode::run(*quoting),
    }
}
