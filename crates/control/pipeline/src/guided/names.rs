//! Finds the connectors, the stream and the trail that exist under a pipeline's name.
//!
//! The commands resume and change an existing pipeline. These routes only create new ones, because
//! an existing trail can hold the tables and columns that the request leaves out.

use highwater_api::pipelines::PipelinePart;
use highwater_api::topics::TopicList;
use highwater_pipeline_traits::Client;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::server::{Server, fetch};

use crate::membership::{sink_name, webhook_name};
use crate::source::plan::MAX_NAME;

/// The highest number that is appended to a taken name.
const MAX_SUFFIX: usize = 20;

/// Returns the parts that exist of the pipeline `name`.
pub(super) async fn parts(api: &dyn Server, name: &str) -> Result<Vec<PipelinePart>, CommandError> {
    let client = Client::new(api);
    let mut parts = Vec::new();
    for name in [name.to_owned(), sink_name(name), webhook_name(name)] {
        if client.config(&name).await?.is_some() {
            let state =
                client.status(&name).await.ok().map(|status| {
                    status.task_state().unwrap_or(status.connector.state).to_string()
                });
            parts.push(PipelinePart { kind: "connector".to_owned(), name, state });
        }
    }

    let stateless = |kind: &str| PipelinePart {
        kind: kind.to_owned(),
        name: name.to_owned(),
        ..Default::default()
    };
    if client.stream(name).await?.is_some() {
        parts.push(stateless("stream"));
    }

    let list: TopicList = fetch(api, "/highwater/v1/topics").await?;
    if list.topics.iter().any(|topic| topic.name == name) {
        parts.push(stateless("topic"));
    }
    Ok(parts)
}

fn listed(parts: &[PipelinePart]) -> String {
    parts.iter().map(|part| format!("{} {}", part.kind, part.name)).collect::<Vec<_>>().join(", ")
}

pub(super) async fn require_free(api: &dyn Server, name: &str) -> Result<(), CommandError> {
    let parts = parts(api, name).await?;
    if parts.is_empty() {
        return Ok(());
    }
    let what = format!("the name {name} is in use, by {}", listed(&parts));
    Err(CommandError::unchanged(Exit::Refused, "CONNECTOR_EXISTS", what).remedy(
        "choose another name; if these remain from an interrupted start, resume or delete them",
    ))
}

/// Returns `name`, or else the first of `name_2`, `name_3` and so on that is free.
pub(super) async fn first_free(api: &dyn Server, name: &str) -> Result<String, CommandError> {
    // The name is truncated to leave room for the underscore and two digits.
    let numbered = (2..=MAX_SUFFIX).map(|number| format!("{name:.0$}_{number}", MAX_NAME - 3));
    for candidate in [name.to_owned()].into_iter().chain(numbered) {
        if parts(api, &candidate).await?.is_empty() {
            return Ok(candidate);
        }
    }
    require_free(api, name).await.map(|()| name.to_owned())
}

/// Makes the error of a failed start say which parts it has left.
pub(super) fn with_parts(error: CommandError, parts: &[PipelinePart]) -> CommandError {
    if parts.is_empty() {
        return error;
    }
    let mut error = error.kept(format!("these were created and remain: {}", listed(parts)));
    match error.details.removal.take() {
        Some(commands) => error.removable_by(commands),
        None => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_of_parts_keeps_the_commands_that_remove_them() {
        let parts =
            [PipelinePart { kind: "topic".to_owned(), name: "shop".to_owned(), state: None }];
        let kept = |error| with_parts(error, &parts).kept;
        assert_eq!(kept(CommandError::usage("w")), "these were created and remain: topic shop");
        assert_eq!(
            kept(CommandError::usage("w").removable_by("delete".to_owned())),
            "these were created and remain: topic shop; to remove them: delete"
        );
    }
}
