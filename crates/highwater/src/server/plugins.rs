//! The connectors that a server can run.

use std::sync::Arc;

use highwater_connector::AllowedPaths;
use highwater_file::{FileSinkConnector, FileSourceConnector};
use highwater_http_sink::HttpSink;
use highwater_iceberg::{Allowed, IcebergSink};
use highwater_kafka::Bootstrap;
use highwater_mysql::MySqlConnector;
use highwater_oracle::OracleConnector;
use highwater_oracle_driver::Driver;
use highwater_postgres::PostgresConnector;
use highwater_servicenow::{Instances, ServiceNowSink, ServiceNowSource};
use highwater_sql_sink::SqlSinkConnector;
use highwater_sqlserver::SqlServerConnector;
use highwater_worker::Plugin;
use tokio::runtime::Handle;

use crate::kafka::Cluster;
use crate::settings::Settings;

/// A function that returns a server's connectors, given the folders that they may access.
pub type Plugins = fn(AllowedPaths) -> Vec<Plugin>;

/// Returns the built-in connectors, one entry for each system and direction.
pub fn plugins(allowed: AllowedPaths) -> Vec<Plugin> {
    let instances = Instances::new(allowed.clone());
    vec![
        Plugin::Source(Arc::new(PostgresConnector::new())),
        Plugin::Source(Arc::new(MySqlConnector::default())),
        Plugin::Source(Arc::new(SqlServerConnector::default())),
        Plugin::Source(Arc::new(OracleConnector::new(Arc::new(Driver::default())))),
        Plugin::Sink(Arc::new(SqlSinkConnector::new())),
        Plugin::Sink(Arc::new(SqlSinkConnector::debezium())),
        Plugin::Sink(Arc::new(SqlSinkConnector::confluent())),
        Plugin::Source(Arc::new(ServiceNowSource::new(instances.clone()))),
        Plugin::Sink(Arc::new(ServiceNowSink::new(instances))),
        Plugin::Source(Arc::new(FileSourceConnector::new(allowed.clone()))),
        Plugin::Sink(Arc::new(FileSinkConnector::new(allowed))),
    ]
}

/// Returns the connectors from `plugins`, plus the HTTP and Iceberg sinks. Those are added here because
/// they need `worker.allowed_urls`, which a [`Plugins`] function does not receive.
pub(crate) fn configured(plugins: Plugins, settings: &Settings, log: &Bootstrap) -> Vec<Plugin> {
    let mut all = plugins(settings.allowed_paths());
    all.push(Plugin::Sink(Arc::new(HttpSink::new(settings.allowed_urls.clone()))));
    let urls = settings.allowed_urls.clone();
    let log = log.clone();
    let cluster_id = move || {
        let id = Handle::current().block_on(Cluster::new(&log).admin.cluster_id());
        id.map_err(|error| format!("the cluster's id cannot be read: {error}"))
    };
    let mut iceberg =
        IcebergSink::new(Allowed::new(settings.allowed_paths(), move |url| urls.check(url)))
            .with_cluster(cluster_id);
    // A server on Apache Kafka has no data folder.
    if settings.apache.is_none() {
        iceberg = iceberg.with_cache(settings.data_dir.clone());
    }
    all.push(Plugin::Sink(Arc::new(iceberg)));
    all
}
