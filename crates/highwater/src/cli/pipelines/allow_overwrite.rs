//! `highwater allow-overwrite`: lets one pipeline replace the rows of a protected database.

use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::text::safe;
use serde_json::json;

use crate::cli::args::Cli;
use crate::cli::args::cutover::AllowOverwriteArguments;
use crate::cli::terminal::Terminal;
use crate::output::Report;
use crate::server::Registry;

pub(crate) async fn run(
    cli: &Cli,
    arguments: &AllowOverwriteArguments,
    registry: &Registry,
) -> Result<(), CommandError> {
    let terminal = Terminal::of(cli);
    let url = &arguments.target;
    let mut target = registry.kinds.target(url)?.target(url, &terminal)?;
    target.allow_overwrite(&terminal, arguments.confirm.as_deref()).await?;

    let text = format!(
        "Within an hour, one pipeline may replace the rows of {}.\n\
         The database stays protected from all others.",
        safe(target.label())
    );
    Ok(Report::new(json!({ "allowed": true, "target": target.url() }), text).print(cli.output)?)
}
