//! A pipeline for the users who have a grant on it: its parts, and a file without private settings.

use std::collections::{BTreeMap, BTreeSet};

use highwater_api::lifecycle::PipelineFile;
use highwater_api::streams::StreamStatus;
use highwater_cdc::rules::shape;
use highwater_cdc::skip::SKIP_ROWS;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{Kinds, origin, setting};
use serde_json::{Value, json};

use super::status::exported_spec;
use crate::model::pipeline::{
    Kind, ObservedPipelines, Pipeline, attributes, discover, source_topics,
};
use crate::model::{Context, StoredConnector};
use crate::plan::document_webhook::is_store_url;
use crate::webhook::{WEBHOOK_DELETE_PATH, WEBHOOK_DELETE_URL, WEBHOOK_PATH, WEBHOOK_URL};

/// The URL of a store, which is private only for a webhook with documents.
const STORE_URL: &str = "store.url";

/// The settings that only administrators see. A rule can quote values, and a URL's path or query is
/// often the receiver's only secret.
pub const PRIVATE_SETTINGS: [&str; 7] = [
    STORE_URL,
    WEBHOOK_URL,
    WEBHOOK_PATH,
    WEBHOOK_DELETE_URL,
    WEBHOOK_DELETE_PATH,
    "http.rules",
    shape::SETTING,
];

/// The replacement of a private value. It is invalid in all those settings, so it cannot be stored.
const HIDDEN: &str = "[hidden]";

/// Replaces the value of a private setting. A URL keeps its origin.
pub fn hide_setting(key: &str, value: &mut String) {
    let url = match key {
        STORE_URL if !is_store_url(value) => return,
        STORE_URL => value.split_once(':').map(|(_, url)| url),
        WEBHOOK_URL => Some(value.as_str()),
        _ => None,
    };
    *value = match url.and_then(origin) {
        Some(origin) => format!("{origin} {HIDDEN}"),
        None => HIDDEN.to_owned(),
    };
}

/// Returns a pipeline as a file, for a user who is not an administrator.
pub async fn export_for_team(
    context: Context<'_>,
    name: &str,
) -> Result<PipelineFile, CommandError> {
    let observed = ObservedPipelines::read(context).await?;
    let pipeline = observed.named(name)?;
    let mut spec = exported_spec(context, pipeline)?;

    for (destination, member) in spec.destinations.iter_mut().zip(&pipeline.members) {
        if let Some(url) = &mut destination.part.url {
            if is_store_url(&url.value) {
                hide_setting(STORE_URL, &mut url.value);
            } else if member.kind == Kind::Webhook
                || is_store_url(setting(&member.stored.shown, STORE_URL))
            {
                hide_setting(WEBHOOK_URL, &mut url.value);
            }
        }

        for condition in destination.part.shape.spec.0.values_mut().flat_map(|it| &mut it.condition)
        {
            hide_setting(shape::SETTING, condition);
        }
    }

    let parts = spec.destinations.iter_mut().map(|it| &mut it.part).chain([&mut spec.source]);
    for (key, text) in parts.flat_map(|part| &mut part.settings) {
        if PRIVATE_SETTINGS.contains(&key.as_str()) || key == SKIP_ROWS {
            hide_setting(key, &mut text.value);
        }
    }
    Ok(PipelineFile { text: spec.to_yaml() })
}

/// The names of everything that belongs to one pipeline.
#[derive(Default)]
pub struct OwnedParts {
    /// The source and the sinks.
    pub connectors: BTreeSet<String>,
    /// The data streams.
    pub streams: BTreeSet<String>,
    /// The topics of the source's records.
    pub topics: BTreeSet<String>,
}

/// Returns the parts of each pipeline, by the same rule as `pipeline show`. No I/O.
pub fn parts_of_pipelines(
    kinds: &Kinds,
    connectors: &[StoredConnector],
    streams: &[StreamStatus],
    records: &BTreeMap<String, Value>,
) -> BTreeMap<String, OwnedParts> {
    let stored = |stream: &StreamStatus| StoredConnector {
        name: stream.name.clone(),
        config: attributes(&json!({ "source": { "topic": stream.topic } })),
        ..Default::default()
    };
    let streams: Vec<_> = streams.iter().map(stored).collect();

    let pipelines = discover(kinds, connectors, &streams, records);
    pipelines.into_iter().map(|(name, it)| (name, parts_of(&it, connectors))).collect()
}

fn parts_of(pipeline: &Pipeline, all: &[StoredConnector]) -> OwnedParts {
    let mut parts = OwnedParts::default();
    parts.connectors.extend(pipeline.connectors().map(|it| it.name.clone()));

    let streams = pipeline.members.iter().filter(|it| it.kind == Kind::Stream);
    parts.streams.extend(streams.map(|it| it.stored.name.clone()));

    if let Some(source) = &pipeline.source {
        let topics = source_topics(source);
        parts.topics.extend(topics.named().map(str::to_owned));
        parts.topics.extend(source.active_topics.iter().filter(|it| topics.owns(it)).cloned());
    } else if all.iter().all(|other| other.name != pipeline.name) {
        // The right to see a pipeline's record is the right to see its source.
        parts.connectors.insert(pipeline.name.clone());
    }
    parts
}
