//! `highwater capture`: starts a source connector and its stream, and prints the changes.

use std::collections::HashSet;

use highwater_pipeline::capture::{Attachment, Capture, WebhookRequest};
use highwater_pipeline::lifecycle::recovery::wait_for_automatic;
use highwater_pipeline::source::SourceRequest;
use highwater_pipeline_traits::endpoint::iam_permissions;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::server::configs::patched;
use serde_json::Value;

use super::follow;
use super::foreground::with_server;
use crate::cli::api::Api;
use crate::cli::args::Cli;
use crate::cli::args::capture::CaptureArguments;
use crate::cli::terminal::Terminal;
use crate::output;
use crate::server::Registry;

pub(crate) async fn run(
    cli: &Cli,
    arguments: &CaptureArguments,
    registry: &Registry,
) -> Result<(), CommandError> {
    let terminal = Terminal::of(cli);
    let capture =
        Capture::new(&registry.kinds, &terminal, &source(arguments)?, webhook(arguments))?;
    if arguments.print {
        let file = match Api::of(cli) {
            Ok(api) => capture.connector_file_on(&api).await?,
            Err(_) => capture.connector_file(&terminal)?,
        };
        return Ok(output::json(&file)?);
    }

    let permissions = [capture.permissions()?, iam_permissions(&arguments.database)].concat();
    let is_detached = arguments.count == Some(0);
    let work = async |api: &Api, root: Value, is_foreground| {
        let attachment = match is_foreground {
            true => Attachment::Foreground,
            false if is_detached => Attachment::Detached,
            false => Attachment::Following,
        };
        let name = capture.name().to_owned();
        let start = async |capture: Capture| {
            let capture = capture.check(api).await?;
            terminal.print(&capture.start(api, attachment).await?)?;
            Ok::<_, CommandError>(capture)
        };

        // If the start fails with an error from which the pipeline recovers automatically, wait and start again.
        let mut started = Box::pin(start(capture)).await;
        while let Err(error) = &started
            && !is_detached
            && wait_for_automatic(api, &name, error).await
        {
            let source = source(arguments)?;
            let webhook = webhook(arguments);
            started =
                Box::pin(start(Capture::new(&registry.kinds, &terminal, &source, webhook)?)).await;
        }

        let capture = started?;
        if is_detached {
            return Ok(());
        }

        let checkpoint =
            follow::checkpoint(&output::plain(&root["kafka_cluster_id"]), capture.name());
        if capture.is_stream_new() || arguments.begin.is_some() {
            // A stored position does not apply to a new stream, and `--begin` overrides it.
            checkpoint.iter().for_each(|path| drop(std::fs::remove_file(path)));
        }

        // Without a webhook this yields `None` at once, which disables its branch of the `select!`.
        let webhook_failure =
            async { Some(follow::supervise(api, capture.webhook()?, &mut HashSet::new()).await) };
        tokio::select! {
            printed = follow::run(api, cli.output, &capture, arguments, checkpoint.as_deref()) => printed,
            Some(error) = webhook_failure => Err(error),
        }
    };
    Box::pin(with_server(cli, Some(&arguments.foreground), permissions, registry, work)).await
}

fn source(arguments: &CaptureArguments) -> Result<SourceRequest, CommandError> {
    let source = SourceRequest {
        url: arguments.database.clone(),
        tables: arguments.tables.clone(),
        exclude_tables: arguments.exclude_tables.clone(),
        exclude_columns: arguments.exclude_columns.clone(),
        reveal_columns: arguments.reveal_columns.clone(),
        name: arguments.name.clone(),
        settings: patched(&arguments.set, &[])?,
        allows_table_topics: arguments.print,
    };
    Ok(source)
}

fn webhook(arguments: &CaptureArguments) -> Option<WebhookRequest> {
    let mut webhook = WebhookRequest::default();
    webhook.url = arguments.webhook.clone()?;
    webhook.settings = arguments.webhook_set.clone();
    webhook.settings.extend(arguments.webhook_mode.iter().map(|mode| format!("http.mode={mode}")));
    webhook.name = arguments.webhook_name.clone();
    webhook.begin = arguments.begin.clone();
    Some(webhook)
}
