//! Deletes a pipeline or one of its destinations. Copied data stays.

use std::collections::BTreeSet;

use highwater_api::edits::EditPlan;
use highwater_api::lifecycle::{DeleteRequest, Effect, Phase, PipelinePlan, PlanState};
use highwater_api::overview::{ServerOverview, StepKind};
use highwater_api::topics::TopicList;
use highwater_connector::{Config, Routing, SourceConnector, SourceObject};
use highwater_control::error::{CommandError, Exit, listed as problems};
use highwater_control::kind::{Kinds, Settings, setting};
use highwater_control::remedy::RETRY;
use highwater_control::server::{existing, fetch, own_path, path, post, stream_path, url_flag};
use highwater_control::text::shell_word;
use http::Method;
use serde_json::json;

use super::apply::{planned, reserve};
use super::discover::{Kind, Member, Observed, Pipeline, form_of, prefix_of, topics_read, writes};
use super::effects::{removal, step};
use super::record::Removal;
use super::wanted::CLASS;
use super::{Context, StoredConnector, listed, refused};

type Result<T> = std::result::Result<T, CommandError>;

/// Plans the deletion of a pipeline, and runs it with consent.
pub async fn delete(
    context: Context<'_>,
    name: &str,
    request: &DeleteRequest,
) -> Result<PipelinePlan> {
    let _reservation = reserve(name)?;
    let observed = Observed::read(context).await?;
    let pipeline = observed.named(name)?;
    let mut record = pipeline.record.clone();
    record.require_known(name)?;
    if let Some(file) = record.file.as_ref().filter(|file| context.platform.follows(file)) {
        let what = format!("the followed folder would create pipeline {name} again from {file}");
        return Err(refused(what, format!("remove the file, then {RETRY}")));
    }
    require_unmanaged(context, pipeline.connectors().map(|connector| &connector.name)).await?;
    let remains = match record.removal.clone() {
        Some(removal) => removal,
        None => remains(context, pipeline, &observed).await?,
    };
    let database = Database::of(context, &remains.source, &observed);
    let mut steps: Vec<_> = pipeline.members.iter().map(removal).collect();
    let mut say = |names: Vec<String>, sentence: String| {
        steps.push(step(Effect::Delete, name, names, sentence))
    };
    say(Vec::new(), format!("Delete the source connector {name} and its position."));
    for object in database.iter().flat_map(|it| &it.objects).filter(|object| !object.is_adopted) {
        let proof = if object.is_position { "" } else { ", if Highwater created it" };
        say(vec![object.label.clone()], format!("Drop {} in the source{proof}.", object.label));
    }
    if !remains.topics.is_empty() {
        let topics = Vec::from_iter(remains.topics.iter().cloned());
        say(topics.clone(), format!("Delete the topics {}, with their records.", listed(&topics)));
    }
    let mut plan = planned(name, steps);
    if !request.yes && request.approve.as_ref() != Some(&plan.hash) {
        return Ok(plan);
    }
    record.trail = record.trail.or_else(|| prefix_of(context.kinds, &remains.source));
    (record.phase, record.removal) = (Phase::Deleting, Some(remains.clone()));
    record.store(context.platform, name).await?;
    let removed = async {
        for member in &pipeline.members {
            remove_member(context, member).await?;
        }
        remove_source(context, pipeline, database.as_ref(), request.force).await?;
        for topic in &remains.topics {
            context.platform.delete_topic(topic).await?;
        }
        context.platform.store(name, None).await
    };
    let kept = "the copied data; deleting the pipeline again continues with the rest";
    Box::pin(removed).await.map_err(|error| error.kept(kept))?;
    plan.state = PlanState::Applied;
    Ok(plan)
}

/// Fails if a connector file manages one of these connectors, before any of them is changed.
pub(super) async fn require_unmanaged(
    context: Context<'_>,
    names: impl Iterator<Item = &String>,
) -> Result<()> {
    for name in names {
        let plan: EditPlan = post(context.api, &own_path(name, "/config/plan"), &json!({})).await?;
        if let Some(file) = plan.declared_in {
            let what = format!("connector {name} is managed by the connector file {file}");
            return Err(refused(
                what,
                "change that file; or replace its content with the output of highwater pipeline export",
            ));
        }
    }
    Ok(())
}

/// Returns the source's settings, and the topics that exist and that only this pipeline uses.
async fn remains(
    context: Context<'_>,
    pipeline: &Pipeline,
    observed: &Observed,
) -> Result<Removal> {
    let api = context.api;
    let list: TopicList = fetch(api, "/highwater/v1/topics").await?;
    let overview: ServerOverview = fetch(api, "/highwater/v1/overview/granted").await?;
    let own = overview
        .pipelines
        .iter()
        .filter(|it| it.topics.iter().any(|topic| writes(context.kinds, pipeline, topic)));
    let mut used: BTreeSet<&str> = BTreeSet::new();
    for wired in own {
        let groups =
            wired.readers.iter().filter(|it| it.kind == StepKind::Group && it.clients != Some(0));
        used.extend(
            groups
                .flat_map(|group| group.topics.as_ref().unwrap_or(&wired.topics))
                .map(String::as_str),
        );
    }
    let is_other = |it: &&StoredConnector| pipeline.connectors().all(|own| own.name != it.name);
    let streams = observed.streams.iter().filter(|it| pipeline.member(&it.name, true).is_none());
    for other in observed.connectors.iter().filter(is_other).chain(streams) {
        used.extend(
            topics_read(other).into_iter().chain(other.auxiliary_topics.iter().map(String::as_str)),
        );
    }
    // A reader of a trail needs its table descriptions.
    let schemas: Vec<_> = used.iter().map(|topic| format!("{topic}.schema")).collect();
    used.extend(schemas.iter().map(String::as_str));
    let topics = list.topics.iter().map(|topic| topic.name.clone());
    let (kept, topics): (BTreeSet<_>, _) = topics
        .filter(|topic| is_own_topic(context.kinds, pipeline, topic))
        .partition(|it| used.contains(it.as_str()));
    for topic in kept {
        api.operator().warn(&format!(
            "topic {topic} stays, because others use it; to delete it: highwater topic delete {} --yes{}",
            shell_word(&topic),
            url_flag(api)
        ));
    }
    Ok(Removal {
        source: pipeline.source.as_ref().map(|it| it.config.clone()).unwrap_or_default(),
        topics,
    })
}

/// Returns true for a topic that only this pipeline can have created.
fn is_own_topic(kinds: &Kinds, pipeline: &Pipeline, topic: &str) -> bool {
    let source = pipeline.source.as_ref();
    if source.is_some_and(|source| matches!(source.routing, Some(Routing::Shared(_)))) {
        return false;
    }
    let prefix = source
        .and_then(|it| prefix_of(kinds, &it.config))
        .or_else(|| pipeline.record.trail.clone());
    let Some(prefix) = prefix else { return false };
    let is_standard =
        [".schema", ".state", ".signals"].iter().any(|end| topic == format!("{prefix}{end}"));
    // A topic that an operator has named freely may serve other programs too.
    let is_auxiliary = pipeline.connectors().any(|connector| {
        let is_named_after = |name: &str| {
            topic.starts_with(&format!("{name}.")) || topic.ends_with(&format!(".{name}"))
        };
        connector.auxiliary_topics.contains(topic)
            && (is_named_after(&prefix) || is_named_after(&connector.name))
    });
    writes(kinds, pipeline, topic) || is_standard || is_auxiliary
}

/// Removes a stream, or a sink with its position and its bookkeeping in the target.
pub(super) async fn remove_member(context: Context<'_>, member: &Member) -> Result<()> {
    let (api, stored) = (context.api, &member.stored);
    let name = &stored.name;
    if member.kind == Kind::Stream {
        return existing(api.call(Method::DELETE, &stream_path(name), None).await).map(drop);
    }
    api.call(Method::PUT, &path(name, "/stop"), None).await?;
    let forgotten = async {
        if let Some(kind) = context.kinds.target_of_class(&stored.class)
            && kind.forget(name, &resolved(context, &stored.config)?).await?
        {
            return Ok(());
        }
        api.call(Method::DELETE, &path(name, "/offsets"), None).await.map(drop)
    };
    // A target that has gone for good is a common reason for a removal.
    if let Err(error) = forgotten.await {
        api.operator().warn(&format!(
            "the position of {name} stays in its target, so give a later destination there another name: {}",
            error.what
        ));
    }
    // Without its group, a later sink of this name does not continue from here.
    let group = stored.group.clone().unwrap_or_else(|| format!("connect-{name}"));
    context.platform.delete_group(&group).await?;
    existing(api.call(Method::DELETE, &path(name, ""), None).await).map(drop)
}

fn resolved(context: Context<'_>, config: &Settings) -> Result<Settings> {
    context
        .platform
        .resolve(config)
        .map_err(|all| CommandError::new(Exit::Failed, "CONFIG_INVALID", problems(&all)))
}

/// The objects that a source connector has in its database.
struct Database<'a> {
    connector: &'a dyn SourceConnector,
    config: Config,
    /// An object that another connector uses counts as adopted.
    objects: Vec<SourceObject>,
}

impl<'a> Database<'a> {
    fn of(context: Context<'a>, settings: &Settings, observed: &Observed) -> Option<Self> {
        let read = |settings: &Settings| {
            let connector = context.kinds.source_of_class(setting(settings, CLASS))?;
            // The objects can be listed without the secrets.
            let settings = resolved(context, settings).unwrap_or_else(|_| settings.clone());
            let config = connector.config().parse_known(&settings).ok()?;
            Some(Self { connector, objects: connector.objects(&config), config })
        };
        let mut database = read(settings)?;
        let key =
            form_of(context.kinds, settings).map(|form| form.database_key()).unwrap_or_default();
        let others = observed.connectors.iter().filter(|other| {
            other.is_source
                && other.name != setting(settings, "name")
                && other.config.get(key) == settings.get(key)
        });
        let used: Vec<_> =
            others.filter_map(|other| read(&other.config)).flat_map(|it| it.objects).collect();
        for object in database.objects.iter_mut().filter(|object| !object.is_position) {
            object.is_adopted |= used.iter().any(|other| other.label == object.label);
        }
        Some(database)
    }
}

async fn remove_source(
    context: Context<'_>,
    pipeline: &Pipeline,
    database: Option<&Database<'_>>,
    force: bool,
) -> Result<()> {
    let (api, name) = (context.api, &pipeline.name);
    let objects = database.map_or(&[][..], |database| &database.objects);
    let failed = |error: CommandError| {
        if !force {
            let command =
                format!("highwater pipeline delete {} --force{}", shell_word(name), url_flag(api));
            return Err(error.remedy(format!(
                "fix the cause and {RETRY}; or, to get the remaining SQL instead: {command}"
            )));
        }
        api.operator().warn(&format!("the source was not cleaned up: {}", error.what));
        Ok(())
    };
    if pipeline.source.is_none() && database.is_none() {
        // Without the configuration, nothing proves that they are ours.
        api.operator().warn(&format!(
            "connector {name} was already deleted, so its slot and publication may remain in the source; \
             highwater doctor{} reports a slot",
            url_flag(api)
        ));
    }
    let mut keeps_position = objects.iter().any(|object| object.is_position && object.is_adopted);
    if pipeline.source.is_some() && !keeps_position {
        let released = existing(api.call(Method::DELETE, &path(name, "?release=true"), None).await);
        keeps_position = released.is_err();
        released.map(drop).or_else(failed)?;
    }
    if pipeline.source.is_some() && keeps_position {
        api.call(Method::PUT, &path(name, "/stop"), None).await?;
        if let Err(error) = api.call(Method::DELETE, &path(name, "/offsets"), None).await {
            api.operator().warn(&format!(
                "the offset of {name} stays, so give a later pipeline another name: {}",
                error.what
            ));
        }
        existing(api.call(Method::DELETE, &path(name, ""), None).await)?;
    }
    let mut kept: Vec<_> =
        objects.iter().filter(|it| keeps_position || it.is_adopted).cloned().collect();
    // Whoever continues from a position that stays also needs the other objects.
    if let Some(database) = database.filter(|_| kept.is_empty()) {
        match database.connector.drop_objects(&database.config).await {
            Ok(remaining) => kept = remaining,
            Err(error) => {
                failed(CommandError::new(Exit::Failed, error.code, error.what))?;
                kept.extend(objects.iter().filter(|object| !object.is_position).cloned());
            }
        }
    }
    for SourceObject { label, sql, .. } in kept {
        api.operator().warn(&format!(
            "{label} stays in the source. If nothing else uses it, run there: {sql};"
        ));
    }
    Ok(())
}
