//! `highwater pipeline promote`: hands a copy over to applications.

use highwater_pipeline::PromotedCopy;
use highwater_pipeline::cutover::CutoverOptions;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::CutoverLog;
use highwater_pipeline_traits::text::safe;
use serde_json::json;

use super::cutover::add_passwords_of_file;
use crate::cli::api::Api;
use crate::cli::args::cutover::PromoteArguments;
use crate::cli::terminal::Terminal;
use crate::output::Report;
use crate::server::Registry;

pub(super) async fn run(
    api: &Api,
    terminal: &Terminal,
    arguments: &PromoteArguments,
    registry: &Registry,
) -> Result<Report, CommandError> {
    let PromoteArguments { name, destination, .. } = arguments;
    let log = CutoverLog::new(terminal);
    let mut options = CutoverOptions {
        yes: arguments.yes,
        accept_rejected: arguments.accept_rejected,
        statement_timeout: arguments.statement_timeout,
        ..Default::default()
    };

    let copy = PromotedCopy::locate(api, name, destination, &mut options).await?;
    if let PromotedCopy::Pending(mut ends) = copy {
        add_passwords_of_file(&mut ends, terminal);
        Box::pin(PromotedCopy::promote(api, &registry.kinds, &log, &ends, options)).await?;
    }

    let text = format!(
        "Destination {destination} is promoted: applications may write to it, and pipeline {name} never will again."
    );
    let json = json!({ "pipeline": name, "promoted": destination, "warnings": log.warnings() });
    Ok(Report::new(json, safe(text)))
}
