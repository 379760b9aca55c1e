//! Finds the snapshots from which a stream with a `where` can start.
//!
//! A record is *unsuitable* if the condition cannot be decided for it, as for an update without its old
//! row. One search of the trail finds each table's last such record. The stream then starts each table
//! from a snapshot after that record.

use std::collections::HashMap;
use std::sync::Arc;

use async_trait::async_trait;
use highwater_cdc::baseline::{Answer, Baselines, Filter};
use highwater_cdc::columns::HiddenBacklog;
use highwater_cdc::rules::shape::DestinationShape;
use highwater_cdc::rules::{RowVersions, SourceCatalog};
use highwater_connector::{ConnectorError, TopicPartition};
use tokio::sync::OnceCell;

use super::baselines::BaselineFinder;
use crate::storage::log_error;
use crate::task::row_needs::{RowNeeds, UnsuitableRecords};

/// The most results of searches that are kept. Each edit of a stream's rules adds one.
const MAX_SEARCHES: usize = 1024;

type SharedSearch = Arc<OnceCell<UnsuitableRecords>>;

#[derive(PartialEq, Eq, Hash)]
struct SearchKey {
    topic_id: String,
    rules_digest: String,
}

/// The searches for unsuitable records. Connections share a search, because it reads the whole trail.
#[derive(Default)]
pub(super) struct RecordSearches(parking_lot::Mutex<HashMap<SearchKey, SharedSearch>>);

impl RecordSearches {
    fn get(&self, topic_id: String, digest: &str) -> SharedSearch {
        let mut searches = self.0.lock();
        if searches.len() >= MAX_SEARCHES {
            searches.clear();
        }
        let key = SearchKey { topic_id, rules_digest: digest.to_owned() };
        Arc::clone(searches.entry(key).or_default())
    }
}

/// The service that starts each table after the records that do not suit one stream's rules.
///
/// Only `start` depends on the rules. Every other method must be forwarded to the [`BaselineFinder`],
/// because the trait's defaults report that nothing is hidden or stale.
pub(crate) struct FilteredBaselines {
    pub(crate) finder: Arc<BaselineFinder>,
    pub(crate) shape: DestinationShape,
}

#[async_trait]
impl Baselines for FilteredBaselines {
    async fn start(
        &self,
        topic: &str,
        wants: &(dyn for<'t> Fn(&'t str) -> bool + Sync),
        may_read: bool,
    ) -> Result<Answer, ConnectorError> {
        let shared = Arc::clone(&self.finder.shared);
        let described = shared.cluster.admin.describe_topic(topic).await;
        let Some(described) = described.map_err(|error| log_error(&error))? else {
            return self.finder.start(topic, wants, may_read).await;
        };

        let search = self.finder.record_searches.get(described.id.to_string(), self.shape.digest());
        let needs = RowNeeds::of_shape(self.shape.clone());
        let trail = TopicPartition { topic: topic.into(), partition: 0 };
        // A task of its own finishes the search, even if this call is cancelled.
        let found = tokio::spawn(async move {
            search.get_or_try_init(|| needs.search(&shared.cluster, &trail)).await.cloned()
        });

        match found.await {
            Ok(unsuitable) => self.finder.find_start(topic, wants, may_read, &unsuitable?).await,
            // The task was cancelled or has panicked. The next call searches again.
            Err(_) => Ok(Answer::Waiting(format!("Checking the records of topic {topic}"))),
        }
    }

    async fn resume(&self, topic: &str, until: i64) -> Result<Filter, ConnectorError> {
        self.finder.resume(topic, until).await
    }

    async fn hidden_before(&self, topic: &str) -> Result<i64, ConnectorError> {
        self.finder.hidden_before(topic).await
    }

    async fn hidden_backlog(
        &self,
        topic: &str,
    ) -> Result<Option<Arc<HiddenBacklog>>, ConnectorError> {
        self.finder.hidden_backlog(topic).await
    }

    async fn has_bypassed_rows(&self, topic: &str) -> Result<bool, ConnectorError> {
        self.finder.has_bypassed_rows(topic).await
    }

    async fn stale_tables(&self, topic: &str) -> Option<Vec<String>> {
        self.finder.stale_tables(topic).await
    }

    async fn row_versions(&self, topic: &str) -> Option<RowVersions> {
        self.finder.row_versions(topic).await
    }

    async fn catalog(&self, topic: &str) -> Option<SourceCatalog> {
        self.finder.catalog(topic).await
    }
}
