//! Finds what a removal must clean up in the source, and what it discards.

use std::time::Duration;

use futures_util::future::join_all;
use highwater_api::lifecycle::PlanStep;
use highwater_api::moves::{Certainty, MovePlan, MoveRequest};
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::{Settings, SinkMatch, setting};
use highwater_pipeline_traits::remedy;
use highwater_pipeline_traits::server::{Server, own_path, post};
use serde_json::json;

use crate::model::Context;
use crate::model::pipeline::{Kind, ObservedPipelines, Pipeline, StoredDestination, form_of};
use crate::model::removal::{SourceDatabase, SourceRelease, Undelivered, UndeliveredBySink};
use crate::plan::changes::{Changes, DestinationChange};
use crate::plan::removal::{removal, removal_with_losses, rename_advice};
use crate::plan::wanted::CLASS;
use crate::webhook::WEBHOOK_URL;

/// No record is later than this time.
pub(crate) const TRAIL_END: &str = "9000-01-01T00:00:00Z";

/// The longest time for which a count delays a plan.
const COUNT_TIMEOUT: Duration = Duration::from_secs(10);

/// Describes a pipeline's source. `settings` are its connector's, which may already be deleted.
pub(crate) fn source_release<'a>(
    context: Context<'a>,
    pipeline: &Pipeline,
    settings: &Settings,
    observed: &ObservedPipelines,
) -> SourceRelease<'a> {
    let key = form_of(context.kinds, settings).map(|form| form.database_key()).unwrap_or_default();
    let others = observed.connectors.iter().filter(|other| {
        other.is_source && other.name != pipeline.name && other.config.get(key) == settings.get(key)
    });
    let others = others.filter_map(|other| database_of(context, &other.config));
    let used: Vec<_> = others.flat_map(|database| database.objects).collect();

    let mut database = database_of(context, settings);
    let mut is_position_adopted = false;
    for object in database.iter_mut().flat_map(|database| &mut database.objects) {
        if object.is_position {
            is_position_adopted |= object.is_adopted;
        } else {
            object.is_adopted |= used.iter().any(|other| other.label == object.label);
        }
    }
    SourceRelease { has_connector: pipeline.source.is_some(), is_position_adopted, database }
}

fn database_of<'a>(context: Context<'a>, settings: &Settings) -> Option<SourceDatabase<'a>> {
    let connector = context.kinds.source_of_class(setting(settings, CLASS))?;
    let config = connector.config().parse_known(&resolved_if_possible(context, settings)).ok()?;
    Some(SourceDatabase::new(connector, config))
}

/// Resolves references, or leaves them: a part whose secret has gone must still be removable.
fn resolved_if_possible(context: Context<'_>, settings: &Settings) -> Settings {
    context.platform.resolve(settings).unwrap_or_else(|_| settings.clone())
}

/// Counts the records that each sink has not confirmed. A stream's clients keep their own positions.
pub(crate) async fn count_undelivered(
    api: &dyn Server,
    members: impl IntoIterator<Item = &StoredDestination>,
) -> UndeliveredBySink {
    let sinks = members.into_iter().filter(|member| member.kind != Kind::Stream);
    let counts = sinks.map(|sink| async move {
        let name = &sink.stored.name;
        (name.clone(), undelivered(api, name).await.unwrap_or(Undelivered::Unknown))
    });
    join_all(counts).await.into_iter().collect()
}

/// Plans a move to the end of the log. Unlike the sink's lag, that needs no running task.
async fn undelivered(api: &dyn Server, sink: &str) -> Option<Undelivered> {
    let route = own_path(sink, "/offsets/plan");
    let request = MoveRequest { to: TRAIL_END.to_owned(), ..Default::default() };
    let answer = tokio::time::timeout(COUNT_TIMEOUT, post::<MovePlan>(api, &route, &request)).await;

    let skipped = answer.ok()?.ok()?.skipped;
    let records = skipped.records?.parse().ok()?;
    match skipped.certainty {
        Certainty::Exact => Some(Undelivered::Exactly(records)),
        Certainty::Estimate if records > 0 => Some(Undelivered::AtLeast(records)),
        _ => None,
    }
}

/// Adds to the line of each removed destination what it loses, and whether it seems to be renamed.
pub(crate) async fn describe_losses(
    context: Context<'_>,
    changes: &Changes<'_>,
    lines: &mut [PlanStep],
) {
    let counts = count_undelivered(context.api, changes.removed.iter().copied()).await;
    for member in &changes.removed {
        let plain_line = removal(member);
        if let Some(line) = lines.iter_mut().find(|line| **line == plain_line) {
            *line = removal_with_losses(member, &counts, successor(context, changes, member));
        }
    }
}

/// Adds the way to rename a copy to a refusal. A renamed copy finds its target filled, and so
/// fails its checks before there is a plan.
pub(crate) fn advise_of_renamed_copy(
    context: Context<'_>,
    changes: &Changes<'_>,
    error: CommandError,
) -> CommandError {
    let mut copies = changes.removed.iter().filter(|member| member.kind == Kind::Copy);
    let advice =
        copies.find_map(|copy| Some(rename_advice(copy, successor(context, changes, copy)?)));
    match advice {
        Some(advice) if error.exit == Exit::Refused => {
            let rest = error.details.remedy.clone();
            error.remedy(remedy![format!("{advice} Otherwise, "), rest])
        }
        _ => error,
    }
}

/// Returns the key of a new destination that delivers to the same place as a removed one.
fn successor<'a>(
    context: Context<'_>,
    changes: &'a Changes<'_>,
    removed: &StoredDestination,
) -> Option<&'a str> {
    let mut added = changes.destinations.iter().filter(|it| it.change.before.is_none());
    let found =
        added.find(|it| it.wanted.kind == removed.kind && is_same_place(context, removed, it))?;
    Some(&found.wanted.spec.key)
}

fn is_same_place(
    context: Context<'_>,
    removed: &StoredDestination,
    added: &DestinationChange<'_>,
) -> bool {
    let before = resolved_if_possible(context, &removed.stored.config);
    let after = resolved_if_possible(context, &added.change.after);
    let is_same = |key: &str| before.get(key) == after.get(key);

    match removed.kind {
        Kind::Stream => is_same("source"),
        Kind::Webhook => is_same(WEBHOOK_URL),
        // Nothing tells which settings of another class are its address.
        Kind::Sink => after.keys().all(|key| key == "name" || is_same(key)),
        Kind::Copy => {
            let url = &added.wanted.url;
            let target =
                context.kinds.target(url).and_then(|kind| kind.target(url, context.api.operator()));
            target.is_ok_and(|target| target.sink_match(&json!(before)) == SinkMatch::Exact)
        }
    }
}
