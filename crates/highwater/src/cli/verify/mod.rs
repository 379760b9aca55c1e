//! `highwater verify`: compares the tables of two databases, and prints the keys that differ.
//!
//! `waiting` lets the pipeline catch up, `comparison` compares, and `text` prints. `stored` does the
//! first two for the server, with the logins of a pipeline's connectors.

mod comparison;
mod iceberg;
pub(super) mod stored;
mod text;
mod waiting;

pub(super) use comparison::{Comparison, Observer, sinks_of};
pub(super) use waiting::halted;

use axum::http::Method;
use highwater_database::conversion::Rules;
use highwater_verify::{CopyOptions, Database, Listed, Options};
use serde_json::{Map, Value};

use self::comparison::Databases;
use self::waiting::wait_for_pipeline;
use super::api::Api;
use super::args::Cli;
use super::args::replicate::VerifyArguments;
use super::capture::plan::{table_lists, url_form};
use super::connector::configs::patched;
use super::endpoint::{Endpoint, selected};
use super::lake::LakeTarget;
use super::pipeline::{Connector, Pipeline};
use super::replicate::{checks, table_format};
use crate::error::{CliError, Exit};
use crate::output::{Progress, plain};
use crate::record_text::printable;
use crate::server::plugins::plugins;

pub(super) const DIFFERENT: &str = "VERIFY_DIFFERENT";
const INCOMPLETE: &str = "VERIFY_INCOMPLETE";

pub(crate) async fn run(cli: &Cli, arguments: &VerifyArguments) -> Result<(), CliError> {
    let mut options = CopyOptions::from(Options {
        chunk_rows: arguments.chunk_rows.into(),
        recheck: arguments.recheck,
        statement_timeout: arguments.statement_timeout,
        max_keys: arguments.max_keys as usize,
        table_format: arguments.table_format.clone(),
        ignored_columns: arguments.ignore_columns.clone(),
    });
    if let Some(target) = LakeTarget::parse(&arguments.urls.target)? {
        return Box::pin(iceberg::run(cli, arguments, &target, options)).await;
    }
    let is_known = |rest: &str| {
        ["db}", "schema}", "table}"].iter().any(|it| rest.starts_with(&format!("source.{it}")))
    };
    if options.base.table_format.iter().any(|format| !format.split("${").skip(1).all(is_known)) {
        return Err(CliError::usage(
            "--table-format can contain only ${source.db}, ${source.schema} and ${source.table}",
        )
        .remedy("replace any other placeholder with its value"));
    }
    let given = given_rules(&arguments.sink_set)?;
    let [source, target] = Endpoint::both(&arguments.urls)?;
    if let Some(connector) = &arguments.connector {
        let is_target = |sink: &Connector| writes_to(sink, connector, target.place());
        wait_for_pipeline(&Api::of(cli)?, connector, is_target, &mut Progress::new()).await?;
    }
    let url_format = target.table_format(Some(&source));
    let named = source.tables(&arguments.tables);
    let mut endpoints = [source, target];
    let [source, target] = &mut endpoints;
    let mut source = source.connect(options.base.statement_timeout).await?;
    let mut target = target.connect(options.base.statement_timeout).await?;
    let tables = tables(&mut source, arguments, &named).await?;
    let (all, sinks) = (source.tables().await?, sinks_of(&mut target).await);
    let pipeline = match find_pipeline(cli, arguments, &endpoints, &sinks).await {
        Some((api, pipeline)) => match pipeline.configure(&api, &all, &mut options).await {
            Err(error) if arguments.connector.is_some() => return Err(error),
            configured => configured.ok().map(|()| pipeline),
        },
        None => None,
    };
    options.base.table_format =
        options.base.table_format.or(url_format.filter(|_| pipeline.is_none()));
    let stored = pipeline.as_ref().map_or(&Value::Null, |pipeline| &pipeline.sink.config);
    options.rules = Rules::read(|key| given.get(key).unwrap_or(&stored[key]).as_str());
    let sink = pipeline.as_ref().map(|pipeline| pipeline.sink.name.as_str());
    let addresses = endpoints.each_ref().map(Endpoint::address);
    let databases = Databases { addresses, source, target, sink };
    let comparison = Comparison::of_databases(
        databases,
        &tables,
        named.is_empty(),
        &options,
        &mut Progress::new(),
    )
    .await?;
    comparison.print(cli.output)?;
    comparison.outcome(pipeline.as_ref(), &all, arguments.strict)
}

/// Parses `--sink-set`, which accepts only conversion rules.
fn given_rules(settings: &[String]) -> Result<Map<String, Value>, CliError> {
    let given = patched(settings, &[])?;
    for (key, value) in &given {
        let rules = Rules::read(|own| value.as_str().filter(|_| own == key));
        let is_off = key.starts_with("convert.")
            && ["error", "false", "keep"].iter().any(|off| value == off);
        if rules == Rules::default() && !is_off {
            return Err(CliError::usage(format!(
                "--sink-set {}={} is not a conversion rule",
                safe(key),
                safe(plain(value))
            ))
            .remedy("pass one of the sink's convert.* settings, such as convert.zero.dates=null"));
        }
    }
    Ok(given)
}

/// Asks the server for the pipeline that writes to the target database.
///
/// `sinks` names the sinks that have a checkpoint in the target. If it is empty, returns `None`
/// without contacting the server.
async fn find_pipeline(
    cli: &Cli,
    arguments: &VerifyArguments,
    [source, target]: &[Endpoint; 2],
    sinks: &[String],
) -> Option<(Api, Pipeline)> {
    sinks.first()?;
    let api = Api::of(cli).ok()?;
    let connectors = api.send(Method::GET, "/connectors?expand=info", None).await.ok()?;
    let mut pipelines = Pipeline::between(&Connector::all(&connectors), source, target);
    pipelines.retain(|Pipeline { source, sink, .. }| {
        sinks.contains(&sink.name)
            && arguments.connector.as_ref().is_none_or(|name| *name == source.name)
            && (arguments.table_format.is_none()
                || arguments.table_format == table_format(&sink.config))
    });
    if pipelines.len() > 1 {
        pipelines.retain(|pipeline| pipeline.has_same_hosts);
    }
    let [pipeline] = pipelines.try_into().ok()?;
    Some((api, pipeline))
}

/// Returns true if a SQL sink writes to the database `target`.
///
/// For the sink named `SOURCE-sink`, which `highwater replicate` creates, only the database name is
/// compared, because a host can have several names.
fn writes_to(sink: &Connector, source: &str, target: [&str; 3]) -> bool {
    let is_own = sink.name.strip_suffix("-sink") == Some(source);
    checks::sink_place(&sink.config)
        .is_some_and(|place| place == target || is_own && place[2] == target[2])
}

/// Lists the source tables to compare. Fails if a table in `named`, or an ignored column, does not exist.
async fn tables(
    source: &mut Database,
    arguments: &VerifyArguments,
    named: &[String],
) -> Result<Vec<Listed>, CliError> {
    let form = url_form(&arguments.urls.source, plugins)?;
    let all = source.tables().await?;
    let select = |names: &[String]| {
        let lists = table_lists(form, &source.name, names)?;
        selected(&lists.into_iter().collect(), &all)
    };
    for name in named {
        if select(std::slice::from_ref(name))?.is_empty() {
            let what = format!("the source has no table {}, or the user cannot see it", safe(name));
            return Err(
                CliError::unchanged(Exit::NotFound, INCOMPLETE, what).remedy("correct --tables")
            );
        }
    }
    let tables = select(named)?;
    for column in arguments.ignore_columns.iter().filter(|it| !it.is_empty()) {
        if !source.has_column(column).await? {
            let what =
                format!("the source has no column {}, or the user cannot see it", safe(column));
            return Err(CliError::unchanged(Exit::NotFound, INCOMPLETE, what)
                .remedy("correct --ignore-columns"));
        }
    }
    Ok(tables)
}

fn safe(text: impl std::fmt::Display) -> String {
    printable(text.to_string().as_bytes())
}
