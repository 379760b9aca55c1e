//! `highwater replicate`: starts a source connector and a sink, and prints their progress.

use highwater_pipeline::lifecycle::recovery;
use highwater_pipeline::replicate::Replication;
use highwater_pipeline::source::SourceRequest;
use highwater_pipeline_traits::connector::Connectors;
use highwater_pipeline_traits::endpoint::iam_permissions;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::{ReplicateOptions, SchemaLevel};
use highwater_pipeline_traits::remedy::RETRY;
use highwater_pipeline_traits::server::configs::patched;

use super::foreground::with_server;
use super::{progress, recover};
use crate::cli::api::Api;
use crate::cli::args::Cli;
use crate::cli::args::replicate::{CopyFlag, ReplicateArguments, SchemaFlag};
use crate::cli::terminal::Terminal;
use crate::output;
use crate::server::Registry;

pub(crate) async fn run(
    cli: &Cli,
    arguments: &ReplicateArguments,
    registry: &Registry,
) -> Result<(), CommandError> {
    let terminal = Terminal::of(cli);
    let mut replication = Replication::new(
        &registry.kinds,
        &terminal,
        source(arguments)?,
        &arguments.urls.target,
        options(arguments)?,
    )?;
    if arguments.dry_run {
        return Ok(output::line(&replication.preview(&terminal).await?)?);
    }

    let mut permissions = replication.permissions();
    permissions.extend(iam_permissions(&arguments.urls.source));
    permissions.extend(iam_permissions(&arguments.urls.target));
    let mut is_done = false;
    let name = replication.names().source.to_owned();

    // The first attempt uses the replication built above, unless it is a takeover. Other attempts build a new one.
    let mut prepared = Some(replication);
    let mut attempt = async |api: &Api, is_foreground| -> Result<(), CommandError> {
        // A takeover recreates a pipeline that the server does not have, as after the loss of its data folder.
        let takes_over = arguments.recover && !recover::exists(api, &name).await?;
        let mut source = source(arguments)?;
        let mut options = options(arguments)?;
        if takes_over {
            recovery::take_over_source(&registry.kinds, &mut source)?;
            options.is_takeover = !options.overwrite;
            options.overwrite = true;
        } else if arguments.recover {
            recover::run_for_recover_flag(api, cli.output, &name).await?;
        }

        let mut replication = match prepared.take().filter(|_| !takes_over) {
            Some(replication) => replication,
            None => Replication::new(
                &registry.kinds,
                &terminal,
                source,
                &arguments.urls.target,
                options,
            )?,
        };
        replication.check(api, is_foreground).await?;
        let consent = recovery::Consent::new(arguments.yes, arguments.reveal_missing);
        recovery::compare_rules(api, &mut replication, takes_over.then_some(consent)).await?;
        if takes_over {
            recovery::confirm_takeover(api, &replication, consent)?;
        }

        terminal.print(&replication.start(api).await?)?;
        if arguments.recover {
            recovery::finish_takeover(api, &name).await?;
        }
        if takes_over {
            recover::run_for_recover_flag(api, cli.output, &name).await?;
        }

        let [source, sink] =
            [replication.names().source, replication.names().sink].map(str::to_owned);
        let names = Connectors::new(&source, &sink);
        let first_copy = replication.first_copy();
        let catch_up = replication.catch_up(api);
        progress::show(api, cli.output, names, arguments.detach, catch_up, first_copy).await?;
        if !arguments.detach {
            recovery::record_rules(api, &name).await;
        }
        is_done = true;
        Ok(())
    };

    // After an error from which the pipeline recovers automatically, wait and try again.
    let work = async |api: &Api, _, is_foreground| {
        let mut result = Box::pin(attempt(api, is_foreground)).await;
        while let Err(error) = &result
            && !arguments.detach
            && recovery::wait_for_automatic(api, &name, error).await
        {
            result = Box::pin(attempt(api, is_foreground)).await;
        }
        result
    };

    let foreground = (!arguments.detach).then_some(&arguments.foreground);
    let result = Box::pin(with_server(cli, foreground, permissions, registry, work)).await;
    result.map_err(|it| recovery::offer_takeover(&registry.kinds, &arguments.urls.source, it))?;

    // A signal stops the foreground server without an error, but a script must not take that for success.
    if arguments.until_caught_up && !is_done {
        let what = "the command was stopped before the target had caught up";
        return Err(CommandError::new(Exit::Failed, "REPLICATE_INTERRUPTED", what)
            .kept("the connectors and their positions")
            .remedy(RETRY));
    }
    Ok(())
}

fn source(arguments: &ReplicateArguments) -> Result<SourceRequest, CommandError> {
    let mut source = SourceRequest::default();
    source.url = arguments.urls.source.clone();
    source.tables = arguments.tables.clone();
    source.exclude_tables = arguments.exclude_tables.clone();
    source.exclude_columns = arguments.exclude_columns.clone();
    source.reveal_columns = arguments.reveal_columns.clone();
    source.name = arguments.name.clone();
    source.settings = patched(&arguments.set, &[])?;
    Ok(source)
}

fn options(arguments: &ReplicateArguments) -> Result<ReplicateOptions, CommandError> {
    let mut options = ReplicateOptions {
        sink_settings: patched(&arguments.sink_set, &[])?,
        ..Default::default()
    };
    if !arguments.map_role.is_empty() {
        options
            .sink_settings
            .insert("schema.role.map".to_owned(), arguments.map_role.join(",").into());
    }

    options.schema = arguments.schema.map(|level| match level {
        SchemaFlag::None => SchemaLevel::None,
        SchemaFlag::Tables => SchemaLevel::Tables,
        SchemaFlag::Full => SchemaLevel::Full,
    });
    options.copies_directly = arguments.copy.map(|copy| copy == CopyFlag::Direct);
    options.lower_case_names = arguments.lower_case_names;
    options.overwrite = arguments.overwrite;
    options.sets_replica_identity = arguments.set_replica_identity;
    options.dry_run = arguments.dry_run;
    options.detach = arguments.detach;
    options.until_caught_up = arguments.until_caught_up;
    Ok(options)
}
