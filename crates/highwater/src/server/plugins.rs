//! The connectors that a server can run.

use std::sync::Arc;

use highwater_connector::AllowedPaths;
use highwater_database::{IamPolicy, set_iam_policy};
use highwater_documents::DocumentWebhooks;
#[cfg(any(feature = "meilisearch", feature = "opensearch", feature = "redis"))]
use highwater_documents::Documents;
use highwater_file::{FileSinkConnector, FileSourceConnector};
use highwater_http_sink::HttpSink;
use highwater_kafka_client::Bootstrap;
#[cfg(any(feature = "meilisearch", feature = "opensearch", feature = "redis"))]
use highwater_keyed_sink::kind::KeyedKind;
use highwater_pipeline_traits::host::Host;
use highwater_pipeline_traits::kind::{Kinds, TargetKind, set_missing_features};
use highwater_postgres::PostgresConnector;
use highwater_sql_sink::{SqlKind, SqlSinkConnector};
use highwater_worker::Plugin;

use super::features::missing_features;
use crate::settings::Settings;

/// A function that returns a server's connectors, given the folders that they may access.
pub type Plugins = fn(AllowedPaths) -> Vec<Plugin>;

/// Returns the built-in connectors, one entry for each system and direction.
pub fn plugins(allowed: AllowedPaths) -> Vec<Plugin> {
    #[cfg(feature = "servicenow")]
    let instances = highwater_servicenow::Instances::new(allowed.clone());
    vec![
        Plugin::Source(Arc::new(PostgresConnector::new())),
        #[cfg(feature = "mysql")]
        Plugin::Source(Arc::new(highwater_mysql::MySqlConnector::default())),
        #[cfg(feature = "sqlserver")]
        Plugin::Source(Arc::new(highwater_sqlserver::SqlServerConnector::default())),
        #[cfg(feature = "oracle")]
        Plugin::Source(Arc::new(highwater_oracle::OracleConnector::new(Arc::new(
            highwater_oracle_driver::Driver::default(),
        )))),
        Plugin::Sink(Arc::new(SqlSinkConnector::new())),
        Plugin::Sink(Arc::new(SqlSinkConnector::debezium())),
        Plugin::Sink(Arc::new(SqlSinkConnector::confluent())),
        #[cfg(feature = "servicenow")]
        Plugin::Source(Arc::new(highwater_servicenow::ServiceNowSource::new(instances.clone()))),
        #[cfg(feature = "servicenow")]
        Plugin::Source(Arc::new(highwater_servicenow::trail_source(instances.clone()))),
        #[cfg(feature = "servicenow")]
        Plugin::Sink(Arc::new(highwater_servicenow::ServiceNowSink::new(instances))),
        Plugin::Source(Arc::new(FileSourceConnector::new(allowed.clone()))),
        Plugin::Sink(Arc::new(FileSinkConnector::new(allowed))),
    ]
}

/// The connectors of a program, and the kinds of source and destination that its pipelines can have.
#[derive(Clone)]
pub struct Registry {
    plugins: Plugins,
    pub(crate) kinds: Kinds,
}

impl Registry {
    /// Registers `plugins` and the built-in destinations.
    pub fn new(plugins: Plugins) -> Self {
        let mut kinds = Kinds::default();
        for plugin in plugins(AllowedPaths::new("", Vec::new())) {
            if let Plugin::Source(source) = plugin {
                kinds.add_source(source);
            }
        }

        kinds.add_target(SqlKind);
        #[cfg(feature = "iceberg")]
        kinds.add_target(highwater_iceberg::IcebergKind);
        #[cfg(feature = "kafka")]
        kinds.add_target(highwater_kafka_sink::KafkaKind::default());
        #[cfg(feature = "redis")]
        kinds.add_target(KeyedKind::<highwater_redis_sink::RedisKind, Documents>::default());
        #[cfg(feature = "opensearch")]
        kinds.add_target(KeyedKind::<highwater_opensearch::OpenSearchKind, Documents>::default());
        #[cfg(feature = "meilisearch")]
        kinds.add_target(KeyedKind::<highwater_meilisearch::MeilisearchKind, Documents>::default());
        kinds.add_target(DocumentWebhooks::default());

        set_missing_features(&mut kinds, missing_features());
        Self { plugins, kinds }
    }

    /// Adds a destination: its sink, its URLs in the commands, and its form in the console.
    #[must_use]
    pub fn with_destination(mut self, kind: impl TargetKind + 'static) -> Self {
        self.kinds.add_target(kind);
        self
    }

    /// Makes operations use the sources among a server's `connectors`. Comparisons then share the
    /// request limits of its tasks, and may read the same certificate files.
    pub(super) fn sharing(&self, connectors: &[Plugin]) -> Self {
        let source = |plugin: &Plugin| match plugin {
            Plugin::Source(source) => Some(Arc::clone(source)),
            _ => None,
        };
        let mut registry = self.clone();
        registry.kinds.replace_sources(connectors.iter().filter_map(source).collect());
        registry
    }

    /// Returns a server's connectors. The webhook is added here because it needs
    /// `worker.allowed_urls`, which a [`Plugins`] function does not receive. From now on, that
    /// list also limits the IAM logins of this process.
    pub(crate) fn connectors(&self, settings: &Settings, log: &Bootstrap) -> Vec<Plugin> {
        let mut all = (self.plugins)(settings.allowed_paths());
        all.push(Plugin::Sink(Arc::new(HttpSink::new(settings.allowed_urls.clone()))));
        let host = host(settings, log);
        set_iam_policy(IamPolicy::Server {
            allowed_paths: host.allowed_paths.clone(),
            check_url: Arc::clone(&host.check_url),
        });
        all.extend(self.kinds.targets().filter_map(|kind| kind.connector(&host)).map(Plugin::Sink));
        all
    }
}

/// Describes a server to its destinations.
pub(super) fn host(settings: &Settings, log: &Bootstrap) -> Host {
    let allowed = settings.allowed_urls.clone();
    let check_url = move |url: &str| allowed.check(&url.parse().map_err(|_| "is not a valid URL")?);
    let mut host = Host::new(settings.allowed_paths(), Arc::new(check_url), log.clone());
    // A server on Apache Kafka has no data folder.
    host.cache = settings.kafka_cluster.is_none().then(|| settings.data_dir.clone());
    host
}
