//! Removes the parts of a pipeline. Copied data stays.

use highwater_api::edits::EditPlan;
use highwater_control::error::{CommandError, Exit, listed as problems};
use highwater_control::internal::refusal_of;
use highwater_control::kind::Settings;
use highwater_control::server::{existing, own_path, path, post, stream_path};
use http::Method;
use serde_json::json;

use crate::model::pipeline::{Kind, Member};
use crate::model::{Context, refused};
use crate::observe::topics;

type Result<T> = std::result::Result<T, CommandError>;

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
pub(crate) async fn remove_member(context: Context<'_>, member: &Member) -> Result<()> {
    let api = context.api;
    let stored = &member.stored;
    let name = &stored.name;
    if member.kind == Kind::Stream {
        return existing(api.call(Method::DELETE, &stream_path(name), None).await).map(drop);
    }

    api.call(Method::PUT, &path(name, "/stop"), None).await?;

    let mut kept_group = topics::reason_to_keep_group(context, stored).await?;
    let forgotten = async {
        if let Some(kind) = context.kinds.target_of_class(&stored.class)
            && kind.forget(name, &resolved(context, &stored.config)?).await?
        {
            return Ok(());
        }
        // A reset of the offsets deletes the whole group.
        if kept_group.is_some() {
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
    let group = topics::group_of(stored);
    if kept_group.is_none() {
        kept_group = refusal_of(context.platform.delete_group(&group).await)?;
    }
    if let Some(reason) = kept_group {
        api.operator().warn(&format!(
            "consumer group {group} stays, so give a later destination another name than {name}: {reason}"
        ));
    }

    existing(api.call(Method::DELETE, &path(name, ""), None).await).map(drop)
}

pub(crate) fn resolved(context: Context<'_>, config: &Settings) -> Result<Settings> {
    context
        .platform
        .resolve(config)
        .map_err(|all| CommandError::new(Exit::Failed, "CONFIG_INVALID", problems(&all)))
}
