//! Reads the server's connectors, streams and records.

use std::collections::BTreeSet;

use highwater_connector::Routing;
use highwater_control::error::CommandError;
use highwater_control::internal::table_topics;
use highwater_control::server::tables::described_tables;
use highwater_control::text::{items, plain};

use crate::model::pipeline::{Observed, attributes, discover, is_below, topics_read};
use crate::model::{Context, StoredConnector};

impl Observed {
    pub(crate) async fn read(context: Context<'_>) -> Result<Self, CommandError> {
        let listed = context.api.get("/services/v2/stream").await?;
        let streams = items(&listed["response"]["items"]).iter().map(|item| {
            let name = plain(&item["name"]);
            let config = attributes(&item["details"]);
            let source = &item["details"]["source"];
            let topics = ["trail", "topic"].into_iter().filter_map(|key| source[key].as_str());
            let active_topics = topics.map(str::to_owned).collect();
            StoredConnector {
                name,
                shown: config.clone(),
                config,
                active_topics,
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
    let readers = connectors.iter().filter(|connector| !connector.is_source).chain(streams);
    let read: BTreeSet<_> = readers.flat_map(topics_read).map(str::to_owned).collect();

    for source in connectors {
        let Some(Routing::Tables(prefix)) = &source.routing else { continue };
        let is_open =
            |topic: &String| is_below(prefix, topic) && !source.active_topics.contains(topic);
        if !read.iter().any(is_open) {
            continue;
        }

        // After a failure those readers belong to no pipeline, so nothing changes or deletes them.
        let Ok(tables) = described_tables(context.api, &source.name).await else { continue };
        let described = table_topics(prefix, &source.config, &tables);
        source.active_topics.extend(described.intersection(&read).cloned());
    }
}
