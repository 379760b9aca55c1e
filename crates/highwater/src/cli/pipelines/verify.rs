//! `highwater verify`: compares a source with its copy, and prints the keys that differ.

use highwater_pipeline::verify::Verification;
use highwater_pipeline_traits::error::{CommandError, OUTPUT_CLOSED};
use highwater_pipeline_traits::kind::VerifyOptions;
use highwater_pipeline_traits::server::configs::patched;
use highwater_verify::{CopyOptions, Options};

use crate::cli::api::Api;
use crate::cli::args::Cli;
use crate::cli::args::replicate::VerifyArguments;
use crate::cli::terminal::Terminal;
use crate::output;
use crate::server::Registry;

pub(crate) async fn run(
    cli: &Cli,
    arguments: &VerifyArguments,
    registry: &Registry,
) -> Result<(), CommandError> {
    let options = VerifyOptions {
        tables: arguments.tables.clone(),
        connector: arguments.connector.clone(),
        sink_settings: patched(&arguments.sink_set, &[])?,
        copy: CopyOptions::from(Options {
            chunk_rows: arguments.chunk_rows.into(),
            recheck: arguments.recheck,
            statement_timeout: arguments.statement_timeout,
            max_keys: arguments.max_keys as usize,
            table_format: arguments.table_format.clone(),
            ignored_columns: arguments.ignore_columns.clone(),
        }),
    };
    let terminal = Terminal::of(cli);
    let urls = [&*arguments.urls.source, &arguments.urls.target];
    let verification =
        Box::pin(Verification::run(&registry.kinds, &terminal, || Api::of(cli), urls, options))
            .await?;
    let printed = output::result(cli.output, &verification.json(), &verification.text());
    // A closed standard output must not turn a difference into exit code 0.
    match printed.map_err(CommandError::from) {
        Err(error) if error.code != OUTPUT_CLOSED => Err(error),
        _ => verification.outcome(&terminal, arguments.strict),
    }
}
