//! Refuses the cut-over of a source that was tested only against a simulator, and prints the manual
//! steps instead.

use highwater_api::lifecycle::PipelineStatus;
use highwater_connector::definitions::Detail;
use highwater_pipeline_traits::Client;
use highwater_pipeline_traits::connector::{PASSWORD, Pipeline};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{DefinitionReader, Kinds, Target, refused};
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::server::{Server, fetch, url_flag};
use highwater_pipeline_traits::text::{indented, safe, shell_word};
use serde_json::{Value, json};

use super::{CutoverOptions, decision};
use crate::membership::{feeding, sink_name};
use crate::model::{route, settings_of};
use crate::source::plan::{SourceConfigBuilder, SourceRequest};

/// Fails with the steps of a cut-over by hand if the source's connector reads its definitions.
/// Accepts any other source. Reads both databases, and changes nothing. The steps use the names that
/// the server `api` has, if it answers.
pub async fn refuse_by_hand(
    kinds: &Kinds,
    operator: &dyn Operator,
    api: Option<&dyn Server>,
    [source_url, target_url]: [&str; 2],
    options: &CutoverOptions,
) -> Result<(), CommandError> {
    let Some(reader) = kinds.source(source_url).ok().and_then(|form| kinds.definitions(form))
    else {
        return Ok(());
    };

    let kind = kinds.target(target_url)?;
    if !kind.form().is_database {
        return Err(Kinds::read_only(kind, "target"));
    }

    let mut target = kind.target(target_url, operator)?;
    let request = SourceRequest {
        url: source_url.to_owned(),
        name: options.name.clone(),
        ..SourceRequest::default()
    };
    let plan = SourceConfigBuilder::new(&request, kinds, &|name| operator.variable(name))?;
    let pipeline = match api {
        Some(api) => find_pipeline(api, &plan, &*target, options).await,
        None => None,
    };
    let sink = pipeline.as_ref().map(|pipeline| &pipeline.sink);
    if let Some(sink) = sink {
        decision::refuse_shape(sink, options)?;
        for filter in decision::filters(sink)? {
            operator.warn(&safe(filter.text()));
        }
    }

    let sink = sink.map(|sink| sink.name.as_str());
    let sql = match counter_sql(operator, reader, &plan, &mut *target, sink).await {
        Ok(sql) if sql.is_empty() => {
            vec!["-- The source has no sequences or identities.".to_owned()]
        }
        Ok(sql) => sql,
        Err(error) => {
            vec![format!("-- The SQL is not known, because {}; {}", error.what, error.remedy)]
        }
    };

    let shown =
        highwater_connector::mask_connection_string(source_url).replacen(":********@", "@", 1);
    let urls = format!("{} {}", shell_word(&shown), shell_word(&target.url()));
    let commands = match api.zip(pipeline.as_ref()) {
        Some((api, pipeline)) => ManualCommands::of_pipeline(api, pipeline, &urls).await,
        None => ManualCommands::without_pipeline(&urls),
    };
    let heading = if shown.contains("********") {
        "cut over by hand, with the source's password in place of ********:"
    } else {
        "cut over by hand:"
    };
    let steps = [
        heading.to_owned(),
        "1. Stop the applications that write to the source.".to_owned(),
        format!("2. Complete the copy: {}", commands.complete),
        format!("3. Compare the rows: {}", commands.verify),
        format!("4. Stop the sink: {}", commands.stop),
        "5. Run this command again for the final values, and run its SQL in the target:".to_owned(),
        indented(&sql),
        "6. Create the objects that were left out of the copy, such as triggers, views and routines.".to_owned(),
        "7. Point the applications at the target.".to_owned(),
        format!("8. Remove the pipeline: {}", commands.delete),
    ];

    let what = format!(
        "highwater cutover does not support {}, because it has not been tested with a real server",
        plan.form.kind().product()
    );
    Err(refused(&what, steps.join("\n")))
}

/// The instructions that depend on the pipeline.
struct ManualCommands {
    complete: String,
    verify: String,
    stop: String,
    delete: String,
}

impl ManualCommands {
    fn without_pipeline(urls: &str) -> Self {
        Self {
            complete: "run its pipeline with the full schema, until the target has caught up."
                .to_owned(),
            verify: format!("highwater verify {urls}"),
            stop: "no server has named it, so run this command again with --url and --name."
                .to_owned(),
            delete: "highwater pipeline delete NAME".to_owned(),
        }
    }

    async fn of_pipeline(api: &dyn Server, pipeline: &Pipeline, urls: &str) -> Self {
        let Pipeline { source, sink, .. } = pipeline;
        let name = shell_word(&source.name);
        let url_option = url_flag(api);
        let status: PipelineStatus =
            fetch(api, &route(&source.name, "status")).await.unwrap_or_default();

        let mut commands = Self {
            complete: format!(
                "highwater replicate {urls} --name {name} --schema full --until-caught-up --verbose{url_option}"
            ),
            verify: format!("highwater verify {urls}{url_option}"),
            stop: format!("highwater connector stop {}{url_option}", shell_word(&sink.name)),
            delete: format!("highwater pipeline delete {name}{url_option}"),
        };
        for destination in &status.destinations {
            let key = shell_word(&destination.name);
            if destination.part != sink.name {
                api.operator()
                    .warn(&safe(format!("destination {key} stays with the old database")));
            } else if status.file.is_some() || sink.name != sink_name(&source.name) {
                // `highwater replicate` would add a second sink.
                commands.complete = format!(
                    "give destination {key} `schema: full`, and wait until this reports no unfinished \
                     schema: highwater pipeline show {name}{url_option}"
                );
                commands.verify =
                    format!("highwater pipeline verify {name} --destination {key}{url_option}");
            }
        }
        commands
    }
}

async fn find_pipeline(
    api: &dyn Server,
    plan: &SourceConfigBuilder,
    target: &dyn Target,
    options: &CutoverOptions,
) -> Option<Pipeline> {
    let connectors = Client::new(api).connectors_now().await.ok()?;
    let connection = settings_of(&plan.config(None).ok()?.into());
    decision::wanted(&feeding(&connectors, plan.form, &connection, target), options).cloned()
}

/// Returns the SQL that makes the target's sequences and identities continue after the source's.
async fn counter_sql(
    operator: &dyn Operator,
    reader: DefinitionReader,
    plan: &SourceConfigBuilder,
    target: &mut dyn Target,
    sink: Option<&str>,
) -> Result<Vec<String>, CommandError> {
    let config = Value::from(plan.config(None)?);
    let reader = reader.with_secrets(plan.given_secret(PASSWORD));
    let definitions = reader.read(operator, &config, Detail::Tables).await?;

    let sink = json!({ "name": sink });
    let statements = target.counter_statements(operator, &definitions, &sink).await?;
    let unread = definitions.unread.iter().flat_map(|sentence| sentence.lines());
    let caveats = unread.map(|line| format!("-- This SQL may be incomplete: {line}"));
    Ok(caveats.chain(statements).collect())
}
