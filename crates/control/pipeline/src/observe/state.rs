//! Reads the server's connectors, streams and records.

use std::collections::BTreeSet;

use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::server::tables::described_tables;
use highwater_pipeline_traits::{Client, table_topics};

use crate::model::pipeline::{ObservedPipelines, attributes, discover, readers, source_topics};
use crate::model::{Context, StoredConnector};

impl ObservedPipelines {
    pub(crate) async fn read(context: Context<'_>) -> Result<Self, CommandError> {
        let listed = Client::new(context.api).streams().await?;
        let streams = listed.into_iter().map(|stream| {
            let config = attributes(&stream.definition);
            StoredConnector {
                name: stream.name,
                shown: config.clone(),
                config,
                ..Default::default()
            }
        });
        let streams = Vec::from_iter(streams);
        let mut connectors = context.platform.connectors();
        add_described_topics(context, &mut connectors, &streams).await;

        let pipelines = discover(context.kinds, &connectors, &streams, &context.platform.records());
        Ok(Self { connectors, streams, pipelines })
    }
}

/// Adds the topics of a source's described tables to its active topics, if that can give it another
/// destination. A table without rows has no active topic, and an operator can reset them all.
async fn add_described_topics(
    context: Context<'_>,
    connectors: &mut [StoredConnector],
    streams: &[StoredConnector],
) {
    let mut read = BTreeSet::new();
    for (reader, user) in readers(connectors, streams) {
        read.extend(user.topics_read(&reader.active_topics).into_iter().map(str::to_owned));
    }

    for source in connectors {
        let topics = source_topics(source);
        let Some(prefix) = topics.prefix() else { continue };
        let is_unconfirmed = |topic: &String| topics.has_prefix_of(topic) && !topics.owns(topic);
        if !read.iter().any(is_unconfirmed) {
            continue;
        }

        // After a failure those readers belong to no pipeline, so nothing changes or deletes them.
        let Ok(tables) = described_tables(context.api, &source.name).await else { continue };
        let described = table_topics(prefix, &source.config, &tables);
        source.active_topics.extend(described.intersection(&read).cloned());
    }
}
