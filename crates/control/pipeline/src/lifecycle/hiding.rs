//! Stores a file's column exclusions before anything else in it is checked (rule U11).
//!
//! The record lists these entries until a plan has confirmed them. A mistyped one is therefore
//! still an error, and its removal needs no consent.

mod dropped;
pub(super) mod dropped_masks;
pub(super) mod kept;

use highwater_api::lifecycle::Effect;
use highwater_connector::definitions::Detail;
use highwater_pipeline_traits::Client;
use highwater_pipeline_traits::endpoint::STATEMENT_TIMEOUT;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::selection::{qualified, selected};
use highwater_pipeline_traits::server::configs;
use highwater_pipeline_traits::text::safe;
use http::Method;
use serde_json::{Value, json};

use super::apply::plan_spec;
use crate::execute::reservation::{reserve, take_over};
use crate::file::PipelineSpec;
use crate::model::Context;
use crate::model::pipeline::{Kind, ObservedPipelines, Pipeline};
use crate::model::record::Exclusion;
use crate::observe::checks::Checks;
use crate::plan::exclusions::{
    CapturedColumn, HiddenLists, ListPatches, PartName, is_redundant, with_patches, without,
};
use crate::plan::identity::FileIdentity;
use crate::plan::wanted::Wanted;
use crate::source::consequences::offer_clearing;
use crate::source::plan::EXCLUDED_COLUMNS;

type Result<T> = std::result::Result<T, CommandError>;

/// With more columns than this, the removal of a mistyped exclusion needs consent.
const MAX_COLUMNS: usize = 200_000;

/// Returns the pipeline that a file governs, with the file's exclusions that are not stored yet.
/// Returns `None` if there are none.
fn new_exclusions<'a>(
    context: Context<'a>,
    spec: &'a PipelineSpec,
    observed: &'a ObservedPipelines,
) -> Option<(&'a Pipeline, Vec<Exclusion>)> {
    let pipeline = FileIdentity::of(context, spec, observed, true).governed()?;
    let lists = HiddenLists { context, pipeline };
    let lacking = lists.lacking(&lists.wanted_by(spec));

    (!lacking.is_empty()).then_some((pipeline, lacking))
}

/// Returns, for each file, the parts that would send a column which it excludes.
pub async fn exposed_parts(
    context: Context<'_>,
    specs: &[&PipelineSpec],
) -> Result<Vec<Vec<PartName>>> {
    let observed = ObservedPipelines::read(context).await?;
    let parts = specs.iter().map(|spec| {
        let governed = FileIdentity::of(context, spec, &observed, true).governed();
        let Some(pipeline) = governed else { return Vec::new() };

        let lists = HiddenLists { context, pipeline };
        let lacking = lists.lacking(&lists.wanted_by(spec));
        lacking.iter().map(Exclusion::part_name).chain(lists.unshaped(spec)).collect()
    });
    Ok(parts.collect())
}

/// Adds a file's column exclusions to the stored parts. Only the leader can do that.
pub async fn hide_first(context: Context<'_>, spec: &PipelineSpec) -> Result<()> {
    let observed = ObservedPipelines::read(context).await?;
    let Some((pipeline, lacking)) = new_exclusions(context, spec, &observed) else { return Ok(()) };

    // A retry must not interrupt the whole change, which can succeed where the patches have failed.
    if without(&lacking, &pipeline.record.unconfirmed).is_empty() {
        let _reservation = reserve(&pipeline.name)?;
        let observed = ObservedPipelines::read(context).await?;
        return add_exclusions(context, spec, observed.named(&pipeline.name)?).await;
    }

    // A change that is still running would store its older lists afterwards.
    let _reservation = take_over(&pipeline.name).await?;
    let observed = ObservedPipelines::read(context).await?;
    let Some((pipeline, lacking)) = new_exclusions(context, spec, &observed) else { return Ok(()) };

    let mut record = pipeline.record.clone();
    record.unconfirmed.extend(without(&lacking, &pipeline.record.unconfirmed));
    record.store(context.platform, &pipeline.name).await?;

    // Afterwards, the source no longer describes these columns.
    for copy in pipeline.members.iter().filter(|member| member.kind == Kind::Copy) {
        let sink = copy.stored.name.as_str();
        let applies = |it: &&Exclusion| {
            it.key == EXCLUDED_COLUMNS && (it.part == sink || it.part == pipeline.name)
        };
        let hidden: Vec<_> = lacking.iter().filter(applies).map(|it| it.entry.clone()).collect();
        if !hidden.is_empty() {
            offer_clearing(context.api, &pipeline.name, &[sink], &hidden).await;
        }
    }

    add_exclusions(context, spec, pipeline).await
}

async fn add_exclusions(
    context: Context<'_>,
    spec: &PipelineSpec,
    pipeline: &Pipeline,
) -> Result<()> {
    let lists = HiddenLists { context, pipeline };
    store_lists(context, &lists.additions(&lists.wanted_by(spec))).await
}

/// Patches every part that accepts its lists, and returns the first failure.
pub(super) async fn store_lists(context: Context<'_>, patches: &ListPatches) -> Result<()> {
    let mut result = Ok(());

    for (part, lists) in patches {
        let (name, stored) = match part {
            PartName::Connector(name) => {
                let patch = json!(lists);
                (
                    name,
                    configs::reconfigure(context.api, Method::PATCH, name, &patch, false)
                        .await
                        .map(drop),
                )
            }
            PartName::Stream(name) => {
                let parsed = |list: &Option<String>| list.as_ref()?.parse::<Value>().ok();
                let attributes = lists.iter().map(|(key, list)| (key.clone(), parsed(list)));
                (
                    name,
                    Client::new(context.api)
                        .patch_stream(name, &attributes.collect())
                        .await
                        .map(drop),
                )
            }
        };

        let subject = format!("the excluded columns of {} were not stored: ", safe(name));
        result = result.and(stored.map_err(|error| error.after(&subject)));
    }
    result
}

/// Checks the exclusions that were stored early, and takes back the mistyped ones that the file no
/// longer has. Changes only `observed`, and returns the patches that do the same on the server.
pub(super) async fn confirm(
    context: Context<'_>,
    spec: &PipelineSpec,
    observed: &mut ObservedPipelines,
) -> Result<Option<ListPatches>> {
    let name = spec.name();
    let stored = observed.pipelines.get(name).filter(|it| !it.record.unconfirmed.is_empty());
    let Some(stored) = stored.cloned() else { return Ok(None) };

    let lists = HiddenLists { context, pipeline: &stored };
    let listed = lists.wanted_by(spec);
    let wanted = lists.in_force(&listed);
    let unconfirmed = lists.in_force(&stored.record.unconfirmed);
    // The file has dropped some of the entries that were stored early, and kept the others.
    let mut dropped = without(&unconfirmed, &wanted);
    let kept = without(&unconfirmed, &dropped);

    // The checks skip the names that a part has already, so they get the parts without the kept entries.
    if !kept.is_empty() {
        observed.pipelines.insert(name.to_owned(), with_patches(&stored, &lists.removals(&kept)));
        let plan = Box::pin(plan_spec(context, spec, observed)).await?;

        let hidden = plan.steps.iter().filter(|step| step.effect == Effect::Hide);
        for step in hidden.filter(|step| kept.iter().any(|it| it.part == step.part)) {
            context.api.operator().note(&format!("Done first: {}", step.sentence));
        }
    }

    // An entry that has hidden something stays, and the plan asks for consent to reveal that.
    let mut patches = ListPatches::new();
    if !dropped.is_empty()
        && let Some(columns) = Box::pin(captured_columns(context, spec, &stored)).await
    {
        dropped.retain(|entry| is_redundant(entry, &wanted, &columns));
        patches = lists.removals(&std::mem::take(&mut dropped));
    }

    // The entries that could not be stored stay listed, so that the next attempt counts as a retry.
    let lacking = lists.lacking(&listed);
    let failed = stored.record.unconfirmed.iter().filter(|entry| lacking.contains(entry));
    dropped.extend(failed.cloned());

    let mut confirmed = with_patches(&stored, &patches);
    confirmed.record.unconfirmed = dropped;
    observed.pipelines.insert(name.to_owned(), confirmed);
    Ok(Some(patches))
}

/// Lists the columns of the stored source's tables. The plan reports a failure.
async fn captured_columns(
    context: Context<'_>,
    spec: &PipelineSpec,
    pipeline: &Pipeline,
) -> Option<Vec<CapturedColumn>> {
    let operator = context.api.operator();
    let config = &pipeline.source.as_ref()?.config;
    let wanted = Wanted::of(context, spec, true).ok()?;
    let checks = Checks { context, wanted: &wanted, pipeline };
    let mut columns = Vec::new();

    if let Some(mut endpoint) = checks.endpoint(config).ok()? {
        let mut database = endpoint.connect(operator, STATEMENT_TIMEOUT).await.ok()?;
        let captured = selected(&json!(config), &database.tables().await.ok()?).ok()?;
        for column in database.listed_columns(&captured, MAX_COLUMNS).await.ok()?? {
            let table = captured.iter().find(|table| table.name == column.table)?;
            let names = table.ancestors.iter().chain([&table.name]);
            let tables = names.flat_map(|name| [name.to_string(), qualified(name)]).collect();
            columns.push(CapturedColumn { tables, name: column.name });
        }
    } else {
        let reader = checks.listing(config).ok()??;
        for table in reader.read(operator, &json!(config), Detail::Columns).await.ok()?.tables {
            let tables = vec![table.name.dotted(), table.name.qualified()];
            for column in table.columns {
                columns.push(CapturedColumn { tables: tables.clone(), name: column.name });
            }
        }
    }
    Some(columns)
}
