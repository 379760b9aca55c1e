//! Deletes a pipeline or one of its destinations. Copied data stays.

use highwater_api::lifecycle::{DeleteRequest, Effect, Phase, PipelinePlan, PlanState, PlanStep};
use highwater_connector::{Config, SourceConnector, SourceObject};
use highwater_control::error::{CommandError, Exit};
use highwater_control::internal::{TopicVerdicts, delete_topics};
use highwater_control::kind::{Settings, setting};
use highwater_control::remedy::RETRY;
use highwater_control::server::{existing, path, url_flag};
use highwater_control::text::shell_word;
use http::Method;

use crate::execute::removal::{remove_member, require_unmanaged, resolved};
use crate::execute::reservation::reserve_deletion;
use crate::model::pipeline::{Observed, Pipeline, form_of, prefix_of};
use crate::model::record::Removal;
use crate::model::{Context, listed, refused};
use crate::observe::topics;
use crate::plan::effects::planned;
use crate::plan::effects::step;
use crate::plan::removal::removal;
use crate::plan::wanted::CLASS;

type Result<T> = std::result::Result<T, CommandError>;

/// Plans the deletion of a pipeline, and runs it with consent.
pub async fn delete(
    context: Context<'_>,
    name: &str,
    request: &DeleteRequest,
) -> Result<PipelinePlan> {
    let _reservation = reserve_deletion(context, name, request).await?;
    let observed = Observed::read(context).await?;
    let pipeline = observed.named(name)?;
    let mut record = pipeline.record.clone();
    record.require_known(name)?;

    require_unmanaged(context, pipeline.connectors().map(|connector| &connector.name)).await?;

    let source = match (&record.removal, &pipeline.source) {
        (Some(removal), _) => removal.source.clone(),
        (None, Some(source)) => source.config.clone(),
        (None, None) => Settings::new(),
    };
    let database = Database::of(context, &source, &observed);
    let mut verdicts = Box::pin(topics::judge(context, pipeline, &source, &observed)).await?;

    let plan = planned(name, steps(pipeline, database.as_ref(), &verdicts));
    if !request.yes && request.approve.as_ref() != Some(&plan.hash) {
        warn_of_kept_topics(context, &verdicts);
        return Ok(plan);
    }

    record.trail = record.trail.or_else(|| prefix_of(context.kinds, &source));
    record.phase = Phase::Deleting;
    record.removal = Some(Removal {
        source,
        topics: verdicts.deletable.keys().cloned().collect(),
        topic_ids: verdicts.deletable.clone(),
        kept_topics: verdicts.kept.keys().cloned().collect(),
    });
    record.store(context.platform, name).await?;

    let removed = async {
        for member in &pipeline.members {
            remove_member(context, member).await?;
        }
        remove_source(context, pipeline, database.as_ref(), request.force).await?;
        delete_topics(&mut verdicts, async |topic| context.platform.delete_topic(topic).await)
            .await?;
        context.platform.store(name, None).await
    };
    let kept = "the copied data; deleting the pipeline again continues with the rest";
    Box::pin(removed).await.map_err(|error| error.kept(kept))?;

    // The answer omits the topics that the log has refused to delete.
    warn_of_kept_topics(context, &verdicts);
    let mut applied = plan;
    applied.steps = steps(pipeline, database.as_ref(), &verdicts);
    applied.state = PlanState::Applied;
    Ok(applied)
}

fn steps(
    pipeline: &Pipeline,
    database: Option<&Database<'_>>,
    verdicts: &TopicVerdicts,
) -> Vec<PlanStep> {
    let name = pipeline.name.as_str();
    let mut steps: Vec<_> = pipeline.members.iter().map(removal).collect();
    let mut say = |names: Vec<String>, sentence: String| {
        steps.push(step(Effect::Delete, name, names, sentence))
    };

    say(Vec::new(), format!("Delete the source connector {name} and its position."));
    for object in database.iter().flat_map(|it| &it.objects).filter(|object| !object.is_adopted) {
        let proof = if object.is_position { "" } else { ", if Highwater created it" };
        say(vec![object.label.clone()], format!("Drop {} in the source{proof}.", object.label));
    }

    if !verdicts.deletable.is_empty() {
        let topics = Vec::from_iter(verdicts.deletable.keys().cloned());
        say(topics.clone(), format!("Delete the topics {}, with their records.", listed(&topics)));
    }
    steps
}

fn warn_of_kept_topics(context: Context<'_>, verdicts: &TopicVerdicts) {
    for warning in verdicts.warnings(context.api) {
        context.api.operator().warn(&warning);
    }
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
    let api = context.api;
    let name = &pipeline.name;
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
