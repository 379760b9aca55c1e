//! `highwater verify` with Iceberg tables as the target.

use std::time::Duration;

use axum::http::Method;
use highwater_iceberg::Inspector;
use highwater_verify::CopyOptions;
use serde_json::{Map, Value};

use super::{Comparison, INCOMPLETE, safe, tables, wait_for_pipeline};
use crate::cli::api::Api;
use crate::cli::args::Cli;
use crate::cli::args::replicate::VerifyArguments;
use crate::cli::connector::configs::patched;
use crate::cli::endpoint::Endpoint;
use crate::cli::lake::{LakeTarget, NAMESPACE, UNFIT_VALUES, is_history};
use crate::cli::pipeline::{Connector, Pipeline};
use crate::error::{CliError, Exit};
use crate::output::{self, Progress};

pub(super) async fn run(
    cli: &Cli,
    arguments: &VerifyArguments,
    target: &LakeTarget,
    mut options: CopyOptions,
) -> Result<(), CliError> {
    let given = given_settings(arguments)?;
    let mut endpoint = Endpoint::parse("source", &arguments.urls.source)?;
    if let Some(connector) = &arguments.connector {
        let is_target = |sink: &Connector| target.is_target_of(&sink.config);
        wait_for_pipeline(&Api::of(cli)?, connector, is_target, &mut Progress::new()).await?;
    }
    if let Some(folder) = target.url.folders.iter().find(|folder| !folder.is_dir()) {
        let what = format!("the target folder {} does not exist", safe(folder.display()));
        return Err(CliError::unchanged(Exit::NotFound, INCOMPLETE, what).remedy(
            "correct the target URL, and run this command on the machine that has the folder",
        ));
    }
    let mut source = endpoint.connect(options.base.statement_timeout).await?;
    let tables = tables(&mut source, arguments, &endpoint.tables(&arguments.tables)).await?;
    let all = source.tables().await?;
    let mut pipeline = None;
    if let Ok(api) = Api::of(cli)
        && let Some(found) = find_pipeline(&api, arguments, &endpoint, target, &given).await
    {
        match found.configure(&api, &all, &mut options).await {
            Err(error) if arguments.connector.is_some() => return Err(error),
            configured => pipeline = configured.ok().map(|()| found),
        }
    }
    let stored = pipeline.as_ref().and_then(|pipeline| pipeline.sink.config.as_object());
    let sink: Value = stored.cloned().into_iter().flatten().chain(given.clone()).collect();
    if is_history(&sink) {
        return Err(CliError::usage(
            "the sink writes a history of changes, which cannot be verified",
        )
        .remedy("verify a target whose sink has write.mode=mirror"));
    }
    let lake = target.open(&sink, &given)?;
    let comparison =
        Comparison::of_lake(source, &lake, &sink, &tables, options, &mut Progress::new()).await?;
    comparison.print(cli.output)?;
    let interval = lake.commit_interval();
    if !comparison.is_equal() && arguments.recheck <= interval {
        output::note(&format!(
            "warning  --recheck is not longer than the sink's commit interval, so recent changes count as \
             differences. If the source is being written, add --recheck {}s",
            recheck_for(interval).as_secs()
        ));
    }
    comparison.outcome(pipeline.as_ref(), &all, arguments.strict)
}

/// Returns the time for which a difference must last if the sink commits at this interval.
pub(super) fn recheck_for(interval: Duration) -> Duration {
    Duration::from_secs((2 * interval.as_secs() + 1).min(3_600))
}

/// Parses `--sink-set`, and rejects the flags that apply only to a database.
fn given_settings(arguments: &VerifyArguments) -> Result<Map<String, Value>, CliError> {
    if arguments.table_format.is_some() {
        return Err(CliError::usage("--table-format does not apply to Iceberg tables")
            .remedy(format!("omit it; for another namespace, add --sink-set {NAMESPACE}=NAME")));
    }
    let given = patched(&arguments.sink_set, &[])?;
    match given.keys().find(|key| !Inspector::is_setting(key)) {
        Some(key) => Err(CliError::usage(format!(
            "--sink-set {} is not a setting of the Iceberg sink",
            safe(key)
        ))
        .remedy(format!("pass a setting such as {NAMESPACE}=NAME or {UNFIT_VALUES}=null"))),
        None => Ok(given),
    }
}

/// Asks the server for the one pipeline from `source` to `target`.
async fn find_pipeline(
    api: &Api,
    arguments: &VerifyArguments,
    source: &Endpoint,
    target: &LakeTarget,
    given: &Map<String, Value>,
) -> Option<Pipeline> {
    let all = Connector::all(&api.send(Method::GET, "/connectors?expand=info", None).await.ok()?);
    let sinks = all.iter().filter(|sink| {
        target.is_target_of(&sink.config)
            && given.get(NAMESPACE).is_none_or(|name| sink.config[NAMESPACE] == *name)
    });
    let mut pipelines: Vec<_> =
        sinks.filter_map(|sink| Pipeline::of_sink(&all, source, sink)).collect();
    pipelines.retain(|pipeline| {
        arguments.connector.as_ref().is_none_or(|name| *name == pipeline.source.name)
    });
    if pipelines.len() > 1 {
        pipelines.retain(|pipeline| pipeline.has_same_hosts && !is_history(&pipeline.sink.config));
    }
    let [pipeline] = pipelines.try_into().ok()?;
    Some(pipeline)
}
