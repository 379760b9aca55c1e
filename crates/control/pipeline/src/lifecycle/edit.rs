//! Changes a stored pipeline without a file. The change is made in the pipeline's export, which is
//! then planned and applied like any file.

use highwater_api::lifecycle::{FileRequest, Phase, PipelinePlan};
use highwater_api::pipeline_edits::{
    EditRequest, NewDestination, ReleaseEdit, SelectableTables, ShapeEdit,
};
use highwater_api::pipelines::OfferedTable;
use highwater_connector::advice;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::selection::name_filter;
use highwater_pipeline_traits::text::shell_word;
use serde_json::{Map, json};

use super::apply::{apply_spec, plan_spec, preview_spec};
use super::status::stored_spec;
use crate::execute::reservation::reserve;
use crate::file::{DestinationSpec, PartSpec, PipelineSpec, Text, WrittenShape};
use crate::model::pipeline::{ObservedPipelines, Pipeline};
use crate::model::selection::{STREAM_KEYS, WEBHOOK_KEYS};
use crate::model::{Context, refused};
use crate::observe::catalog::OfferedCatalog;
use crate::observe::checks::Checks;
use crate::plan::picker::Picker;
use crate::plan::wanted::Wanted;
use crate::source::plan::{EXCLUDED_TABLES, TABLES};
use crate::source::spelling::Spelling;

type Result<T> = std::result::Result<T, CommandError>;

/// Lists the tables and columns of a destination, or else of the source. A destination that does
/// not exist gets the choices of a new one.
pub async fn selectable_tables(
    context: Context<'_>,
    name: &str,
    destination: Option<&str>,
) -> Result<SelectableTables> {
    let observed = ObservedPipelines::read(context).await?;
    let pipeline = observed.named(name)?;
    let spec = stored_spec(context, pipeline)?.into_edit()?;
    let offer = match TableOffer::read(context, pipeline, &spec, destination).await? {
        Ok(offer) => offer,
        Err(obstacle) => {
            return Ok(SelectableTables {
                obstacle: Some(obstacle.to_owned()),
                ..Default::default()
            });
        }
    };
    let part = match destination {
        Some(key) => find(&spec, key).map(|it| it.part.clone()).unwrap_or_default(),
        None => spec.source,
    };
    Ok(SelectableTables {
        tables: offer.picker().ticks(&part.selection),
        rules: part.shape.to_lines().join("\n"),
        ..Default::default()
    })
}

/// Plans a change, and runs it if the request asks for that and has any consent that it needs.
pub async fn edit(context: Context<'_>, name: &str, request: &EditRequest) -> Result<PipelinePlan> {
    let _reservation = request.apply.then(|| reserve(name)).transpose()?;
    let observed = ObservedPipelines::read(context).await?;
    let pipeline = observed.named(name)?;
    if let Some(file) = pipeline.record.file.as_ref().filter(|it| context.platform.follows(it)) {
        let what = format!("pipeline {name} is managed by the file {file}");
        return Err(refused(what, "change that file; the server applies it within seconds"));
    }

    let mut spec = stored_spec(context, pipeline)?;
    if let Some(key) = &request.remove {
        // An interrupted removal may already have deleted it.
        if find(&spec, key).is_none() && pipeline.record.phase != Phase::Changing {
            return Err(unknown_destination(name, key));
        }
        spec.destinations.retain(|destination| destination.key != *key);
    }

    if let Some(new) = &request.add {
        add(&mut spec, pipeline, new)?;
    }

    if let Some(ShapeEdit { destination, rules, mask_key, .. }) = &request.shape {
        let part = part_of(&mut spec, destination.as_deref())?;
        part.shape = WrittenShape::parse(rules)?;
        part.mask_key = mask_key.as_ref().map(Text::from).or(part.mask_key.take());
    }

    if let Some(ReleaseEdit { destination, items }) = &request.release {
        // The status prints the name of the connector or stream.
        let member = pipeline.members.iter().find(|it| it.stored.name == *destination);
        let key = member.map_or(destination, |member| &member.key);
        part_of(&mut spec, Some(key))?.shape.release(items)?;
    }

    let mut spec = spec.into_edit()?;
    if let Some(change) = &request.select {
        let offer =
            TableOffer::read(context, pipeline, &spec, change.destination.as_deref()).await?;
        let offer =
            offer.map_err(|obstacle| refused(obstacle.to_owned(), use_a_file_remedy(name)))?;
        let selection = &mut part_of(&mut spec, change.destination.as_deref())?.selection;
        offer
            .picker()
            .apply(selection, change)
            .map_err(|what| refused(what, use_a_file_remedy(name)))?;
    }

    if !request.apply && request.shape.is_some() {
        return Box::pin(preview_spec(context, &spec, &ObservedPipelines::read(context).await?))
            .await;
    } else if !request.apply {
        return Box::pin(plan_spec(context, &spec, &ObservedPipelines::read(context).await?)).await;
    }
    let consent = FileRequest { approve: request.approve.clone(), ..Default::default() };
    Box::pin(apply_spec(context, &consent, &spec, &ObservedPipelines::read(context).await?)).await
}

fn use_a_file_remedy(name: &str) -> String {
    let name = shell_word(name);
    format!(
        "make another change; or edit the output of highwater pipeline export {name}, and apply it"
    )
}

fn unknown_destination(name: &str, key: &str) -> CommandError {
    let remedy = advice!("<command>highwater pipeline show {}</command>", shell_word(name));
    refused(format!("pipeline {name} has no destination {key}"), remedy)
}

fn find<'a>(spec: &'a PipelineSpec, key: &str) -> Option<&'a DestinationSpec> {
    spec.destinations.iter().find(|destination| destination.key == key)
}

fn part_of<'a>(spec: &'a mut PipelineSpec, key: Option<&str>) -> Result<&'a mut PartSpec> {
    let Some(key) = key else { return Ok(&mut spec.source) };
    let destination = spec.destinations.iter_mut().find(|destination| destination.key == key);
    Ok(&mut destination.ok_or_else(|| unknown_destination(&spec.name.value, key))?.part)
}

fn add(spec: &mut PipelineSpec, pipeline: &Pipeline, new: &NewDestination) -> Result<()> {
    // A request that was interrupted is repeated.
    let is_unfinished =
        |it: &DestinationSpec| pipeline.record.starting.contains(&spec.part_name(it));
    if find(spec, &new.name).is_some_and(|destination| !is_unfinished(destination)) {
        let what = format!("pipeline {} already has a destination {}", pipeline.name, new.name);
        return Err(refused(what, "choose another name"));
    }

    let text = |value: &Option<String>| value.clone().map(Text::from);
    let mut added = DestinationSpec {
        key: new.name.clone(),
        part: PartSpec {
            url: text(&new.url),
            password: text(&new.password),
            ..PartSpec::default()
        },
        overwrite: new.overwrite,
        mode: text(&new.mode),
        secret: text(&new.secret),
        stream: new.url.is_none().then(Map::new),
        ..DestinationSpec::default()
    };
    added.parse_events(&new.events)?;

    spec.destinations.retain(|destination| destination.key != new.name);
    spec.destinations.push(added);
    Ok(())
}

/// The tables among which one part chooses.
struct TableOffer {
    spelling: Spelling,
    tables: Vec<OfferedTable>,
}

impl TableOffer {
    /// Asks the source database. The inner error is the reason why the part has no such choice.
    async fn read(
        context: Context<'_>,
        pipeline: &Pipeline,
        spec: &PipelineSpec,
        destination: Option<&str>,
    ) -> Result<std::result::Result<Self, &'static str>> {
        let is_opaque = match destination {
            Some(key) => find(spec, key).is_some_and(has_own_rules),
            None => has_patterns(&spec.source),
        };
        if is_opaque {
            return Ok(Err("its settings select tables or columns by patterns or rules"));
        }

        let source_only = PipelineSpec { destinations: Vec::new(), ..spec.clone() };
        let wanted = Wanted::of(context, &source_only, true)?;
        let mut config = pipeline.source.as_ref().map(|it| it.config.clone()).unwrap_or_default();
        let checks = Checks { context, wanted: &wanted, pipeline };
        let endpoint = checks.endpoint(&config)?;
        let reader = checks.listing(&config)?;
        let unlisted = "the tables of this source cannot be listed";
        let Some(spelling) = wanted.spelling else { return Ok(Err(unlisted)) };
        let form = spelling.form;
        let operator = context.api.operator();
        // The source chooses among all tables, so its present lists do not apply.
        if destination.is_none() && !form.kind().needs_table_names() {
            let lists = [TABLES, EXCLUDED_TABLES].map(|key| form.key(key));
            config.retain(|key, _| !lists.contains(&key.as_str()));
            config.extend(form.defaults(&pipeline.name).remove_entry(form.key(TABLES)));
        }

        let config = json!(config);
        let catalog = match (endpoint, reader) {
            (Some(mut endpoint), _) => {
                OfferedCatalog::read(operator, &mut endpoint, &config).await?
            }
            (None, Some(reader)) => {
                OfferedCatalog::of_connector(operator, &reader, form, &config).await?
            }
            (None, None) => return Ok(Err(unlisted)),
        };
        let Some(OfferedCatalog { mut tables, .. }) = catalog else {
            return Ok(Err("the source has more than 1,000 tables or 20,000 columns"));
        };

        // A destination chooses only among the columns that the source captures.
        let captured = name_filter(&config, "column")?;
        for OfferedTable { name, columns, .. } in
            tables.iter_mut().filter(|_| destination.is_some())
        {
            columns.retain(|column| captured.accepts(&format!("{name}.{}", column.name)));
        }
        Ok(Ok(Self { spelling, tables }))
    }

    fn picker(&self) -> Picker<'_> {
        Picker { spelling: &self.spelling, tables: &self.tables }
    }
}

/// Returns true if the export could not write a part's selection as lists of names.
fn has_patterns(part: &PartSpec) -> bool {
    let is_list = |key: &String| {
        key.ends_with("clude.list") && (key.starts_with("table.") || key.starts_with("column."))
            || key.ends_with("clude") && key.starts_with("cdc.")
    };
    part.settings.iter().any(|(key, text)| is_list(key) && !text.value.is_empty())
}

/// Returns true if a destination's selection is not just lists of names.
fn has_own_rules(DestinationSpec { part, stream, .. }: &DestinationSpec) -> bool {
    has_patterns(part)
        || part.url.is_none() && stream.is_none()
        || WEBHOOK_KEYS.iter().any(|key| part.settings.contains_key(*key))
        || stream
            .iter()
            .any(|attributes| STREAM_KEYS.iter().any(|key| attributes.contains_key(*key)))
}
