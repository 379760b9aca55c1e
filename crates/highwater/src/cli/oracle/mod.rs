//! The `highwater oracle` commands.

pub(crate) mod actions;
#[cfg(feature = "oracle")]
mod decode;
mod reports;
#[cfg(feature = "oracle")]
mod setup;
#[cfg(feature = "oracle")]
mod translate;

use highwater_pipeline_traits::error::CommandError;

use super::api::Api;
use super::args::Cli;
use super::args::oracle::{JournalCommand, OracleCommand};

pub(crate) async fn run(cli: &Cli, command: &OracleCommand) -> Result<(), CommandError> {
    let api = || Api::of(cli);
    let output = cli.output;
    match command {
        #[cfg(feature = "oracle")]
        OracleCommand::SetupSql(arguments) => setup::script(output, arguments),
        #[cfg(feature = "oracle")]
        OracleCommand::Check { file } => setup::check(output, file),
        OracleCommand::RedoProfile { name } => reports::redo_profile(&api()?, output, name).await,
        OracleCommand::Transactions { name } => reports::transactions(&api()?, output, name).await,
        OracleCommand::Journal { command: JournalCommand::Inspect { name } } => {
            reports::journal(&api()?, output, name).await
        }
        OracleCommand::Resnapshot(arguments) => {
            Ok(actions::resnapshot(&api()?, arguments).await?.print(output)?)
        }
        OracleCommand::Signal { name, kind, tables, predicate } => {
            Ok(actions::signal(&api()?, name, kind, tables, predicate.as_deref())
                .await?
                .print(output)?)
        }
        #[cfg(feature = "oracle")]
        OracleCommand::Translate(arguments) => translate::run(output, arguments),
        #[cfg(feature = "oracle")]
        OracleCommand::Decode { quoting } => decode::run(*quoting),
        #[cfg(not(feature = "oracle"))]
        _ => Err(super::omitted::oracle::error()),
    }
}
