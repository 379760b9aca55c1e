//! Removes the parts of a pipeline. Copied data stays.

use highwater_api::edits::EditPlan;
use highwater_connector::SourceObject;
use highwater_pipeline_traits::error::{CommandError, Exit, listed as problems};
use highwater_pipeline_traits::kind::Settings;
use highwater_pipeline_traits::server::{Server, own_path, post};
use highwater_pipeline_traits::{Client, TopicVerdicts, delete_topics, if_found, refusal_of};
use serde_json::json;

use crate::model::pipeline::{Kind, StoredDestination};
use crate::model::removal::{RemovalStep, SourceDatabase, SourceRelease};
use crate::model::{Context, refused};
use crate::observe::topics;

type Result<T> = std::result::Result<T, CommandError>;

/// The process that runs a removal: the leader, or a command with its caller's rights.
pub(crate) trait RemovalHost {
    fn api(&self) -> &dyn Server;

    async fn remove_part(&self, member: &StoredDestination) -> Result<()>;

    async fn delete_topic(&self, topic: &str) -> Result<()>;

    async fn delete_record(&self, name: &str) -> Result<()>;

    /// Returns the error that ends the removal, or `None` if the source may keep what is left.
    fn fatal_error(&self, name: &str, failure: CleanupFailure) -> Option<CommandError>;

    /// Reports a result as soon as it is known.
    fn report(&self, _step: &str, _result: &str) {}

    fn warn(&self, text: &str) {
        self.api().operator().warn(text);
    }
}

/// A failure to clean up the source database.
pub(crate) enum CleanupFailure {
    /// Its position, such as a slot, still retains the database's log.
    Position(CommandError),
    /// Only its other objects remain.
    Objects(CommandError),
}

/// Runs one step for pipeline `name`. Topics that the log refuses to delete become kept ones in `verdicts`.
pub(crate) async fn run_removal_step(
    host: &impl RemovalHost,
    name: &str,
    step: &RemovalStep<'_>,
    verdicts: &mut TopicVerdicts,
) -> Result<()> {
    match step {
        RemovalStep::RemovePart(member) => host.remove_part(member).await,
        RemovalStep::ReleaseSource(source) => {
            let keeps_position = delete_source(host, name, source).await?;
            drop_objects(host, name, source, keeps_position).await
        }
        RemovalStep::DeleteTopics(planned) => {
            verdicts.deletable.retain(|topic, _| planned.contains(topic));
            delete_topics(verdicts, async |topic| host.delete_topic(topic).await).await?;

            let deleted: Vec<_> = verdicts.deletable.keys().map(String::as_str).collect();
            if !deleted.is_empty() {
                host.report("log", &format!("{} deleted", deleted.join(", ")));
            }
            Ok(())
        }
        RemovalStep::DeleteRecord => host.delete_record(name).await,
    }
}

/// Deletes the source connector. Returns true if its position stays in the database.
async fn delete_source(
    host: &impl RemovalHost,
    name: &str,
    source: &SourceRelease<'_>,
) -> Result<bool> {
    if !source.has_connector {
        return Ok(source.is_position_adopted);
    }

    let client = Client::new(host.api());
    if !source.is_position_adopted {
        match client.release(name).await {
            Ok(released) => {
                // The server's sentence also says that the other objects are kept.
                let result = match released {
                    Some(sentence) if source.database.is_none() => {
                        format!("{name} deleted; {sentence}")
                    }
                    _ => format!("{name} deleted"),
                };
                host.report("source", &result);
                return Ok(false);
            }
            Err(error) => warn_or_fail(host, name, CleanupFailure::Position(error))?,
        }
    }

    // The position stays in the database, so only the stored offset is removed.
    let reset = async {
        client.stop(name).await?;
        client.reset_offsets(name).await
    };
    if let Err(error) = if_found(reset.await) {
        host.warn(&format!(
            "the stored position of {name} stays, so give a later pipeline another name: {}",
            error.what
        ));
    }

    client.delete(name).await?;
    host.report("source", &format!("{name} deleted"));
    Ok(true)
}

async fn drop_objects(
    host: &impl RemovalHost,
    name: &str,
    source: &SourceRelease<'_>,
    keeps_position: bool,
) -> Result<()> {
    let Some(SourceDatabase { connector, config, objects }) = &source.database else {
        return Ok(());
    };

    // Whoever continues from a position that stays also needs the other objects.
    let mut remaining_objects: Vec<_> =
        objects.iter().filter(|it| keeps_position || it.is_adopted).cloned().collect();
    // The objects are dropped only if none of them must stay.
    if remaining_objects.is_empty() {
        match connector.drop_objects(config).await {
            Ok(remaining) => remaining_objects = remaining,
            Err(error) => {
                let error = CommandError::new(Exit::Failed, error.code, error.what);
                warn_or_fail(host, name, CleanupFailure::Objects(error))?;
                remaining_objects
                    .extend(objects.iter().filter(|object| !object.is_position).cloned());
            }
        }

        for object in objects
            .iter()
            .filter(|object| remaining_objects.iter().all(|it| it.label != object.label))
        {
            host.report("source", &format!("{} dropped", object.label));
        }
    }

    for SourceObject { label, sql, .. } in remaining_objects {
        host.warn(&format!(
            "{label} stays in the source. If nothing else uses it, run there: {sql};"
        ));
    }
    Ok(())
}

/// Warns of a failed cleanup, unless the host makes it an error.
fn warn_or_fail(host: &impl RemovalHost, name: &str, failure: CleanupFailure) -> Result<()> {
    let (CleanupFailure::Position(error) | CleanupFailure::Objects(error)) = &failure;
    let warning = format!("the source was not cleaned up: {}", error.what);
    if let Some(error) = host.fatal_error(name, failure) {
        return Err(error);
    }

    host.warn(&warning);
    Ok(())
}

/// Fails if a connector file manages one of these connectors, before any of them is changed.
pub(crate) async fn require_unmanaged(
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

/// Removes a stream, or a sink with its position and its bookkeeping in the target.
pub(crate) async fn remove_member(context: Context<'_>, member: &StoredDestination) -> Result<()> {
    let api = context.api;
    let client = Client::new(api);
    let stored = &member.stored;
    let name = &stored.name;
    if member.kind == Kind::Stream {
        return client.delete_stream(name).await;
    }

    client.stop(name).await?;

    let mut reason_to_keep_group = topics::reason_to_keep_group(context, stored).await?;
    // Removes the sink's position: through its kind if that can do so, or else by a reset of its offsets.
    let remove_position = async {
        if let Some(kind) = context.kinds.target_of_class(&stored.class)
            && kind.forget(name, &resolve_secrets(context, &stored.config)?).await?
        {
            return Ok(());
        }
        // A reset of the offsets deletes the whole group.
        if reason_to_keep_group.is_some() {
            return Ok(());
        }
        client.reset_offsets(name).await
    };
    // A target that has gone for good is a common reason for a removal.
    if let Err(error) = remove_position.await {
        api.operator().warn(&format!(
            "the position of {name} stays in its target, so give a later destination there another name: {}",
            error.what
        ));
    }

    // Without its group, a later sink of this name does not continue from here.
    let group = topics::group_of(stored);
    if reason_to_keep_group.is_none() {
        reason_to_keep_group = refusal_of(context.platform.delete_group(&group).await)?;
    }
    if let Some(reason) = reason_to_keep_group {
        api.operator().warn(&format!(
            "consumer group {group} stays, so give a later destination another name than {name}: {reason}"
        ));
    }

    client.delete(name).await
}

fn resolve_secrets(context: Context<'_>, config: &Settings) -> Result<Settings> {
    context
        .platform
        .resolve(config)
        .map_err(|all| CommandError::new(Exit::Failed, "CONFIG_INVALID", problems(&all)))
}
