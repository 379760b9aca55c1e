//! The Cargo features of the program. A build without a feature lacks its crate, so the names of its
//! connectors and URLs are repeated here. A test compares them with the crates'.

use highwater_connector::{Feature, MissingFeature};

const ICEBERG: Feature = Feature {
    name: "iceberg",
    sources: &[],
    sinks: &[&[
        "io.highwater.iceberg.IcebergSinkConnector",
        "IcebergSinkConnector",
        "IcebergSink",
        "iceberg-sink",
    ]],
    source_schemes: &[],
    target_schemes: &["iceberg:"],
};

const KAFKA: Feature = Feature {
    name: "kafka",
    sources: &[],
    sinks: &[&[
        "io.highwater.kafka.KafkaSinkConnector",
        "KafkaSinkConnector",
        "KafkaSink",
        "kafka-sink",
    ]],
    source_schemes: &[],
    target_schemes: &["kafka:"],
};

const MEILISEARCH: Feature = Feature {
    name: "meilisearch",
    sources: &[],
    sinks: &[&["io.highwater.meilisearch.MeilisearchSinkConnector", "MeilisearchSink"]],
    source_schemes: &[],
    target_schemes: &["meilisearch:"],
};

const MYSQL: Feature = Feature {
    name: "mysql",
    sources: &[&[
        "io.highwater.mysql.MySqlConnector",
        "mysql",
        "mariadb",
        "MySqlConnector",
        "MariaDbConnector",
        "io.debezium.connector.mysql.MySqlConnector",
        "io.debezium.connector.mariadb.MariaDbConnector",
    ]],
    sinks: &[],
    source_schemes: &["mysql", "mariadb"],
    target_schemes: &[],
};

const OPENSEARCH: Feature = Feature {
    name: "opensearch",
    sources: &[],
    sinks: &[&["io.highwater.opensearch.OpenSearchSinkConnector", "OpenSearchSink"]],
    source_schemes: &[],
    target_schemes: &["opensearch:", "elasticsearch:"],
};

pub(crate) const ORACLE: Feature = Feature {
    name: "oracle",
    sources: &[&[
        "io.highwater.oracle.OracleConnector",
        "oracle",
        "OracleConnector",
        "sh.oso.connect.oracle.OracleCdcSourceConnector",
    ]],
    sinks: &[],
    source_schemes: &["oracle"],
    target_schemes: &[],
};

const REDIS: Feature = Feature {
    name: "redis",
    sources: &[],
    sinks: &[&["io.highwater.redis.RedisSinkConnector", "RedisSink"]],
    source_schemes: &[],
    target_schemes: &["redis:", "rediss:", "valkey:", "valkeys:"],
};

pub(crate) const SERVICENOW: Feature = Feature {
    name: "servicenow",
    sources: &[
        &[
            "io.highwater.servicenow.ServiceNowSourceConnector",
            "servicenow-source",
            "sh.oso.servicenow.source.ServiceNowSourceConnector",
            "ServiceNowSourceConnector",
        ],
        &["io.highwater.servicenow.ServiceNowTrailConnector", "servicenow", "servicenow-trail"],
    ],
    sinks: &[&[
        "io.highwater.servicenow.ServiceNowSinkConnector",
        "servicenow-sink",
        "sh.oso.servicenow.sink.ServiceNowSinkConnector",
        "ServiceNowSinkConnector",
    ]],
    source_schemes: &["servicenow"],
    target_schemes: &[],
};

const SQLSERVER: Feature = Feature {
    name: "sqlserver",
    sources: &[&[
        "io.highwater.sqlserver.SqlServerConnector",
        "sqlserver",
        "SqlServerConnector",
        "io.debezium.connector.sqlserver.SqlServerConnector",
    ]],
    sinks: &[],
    source_schemes: &["sqlserver", "mssql"],
    target_schemes: &[],
};

/// Each feature, and whether it is enabled.
type Build = [(Feature, bool); 9];

const THIS_BUILD: Build = [
    (ICEBERG, cfg!(feature = "iceberg")),
    (KAFKA, cfg!(feature = "kafka")),
    (MEILISEARCH, cfg!(feature = "meilisearch")),
    (MYSQL, cfg!(feature = "mysql")),
    (OPENSEARCH, cfg!(feature = "opensearch")),
    (ORACLE, cfg!(feature = "oracle")),
    (REDIS, cfg!(feature = "redis")),
    (SERVICENOW, cfg!(feature = "servicenow")),
    (SQLSERVER, cfg!(feature = "sqlserver")),
];

/// Returns the features that this program was built without.
pub(crate) fn missing_features() -> Vec<MissingFeature> {
    missing_in(&THIS_BUILD)
}

/// Describes a feature that this program was built without.
#[cfg(not(all(feature = "oracle", feature = "servicenow")))]
pub(crate) fn missing_feature(feature: Feature) -> MissingFeature {
    with_remedy(&THIS_BUILD, feature)
}

fn missing_in(build: &Build) -> Vec<MissingFeature> {
    let disabled = build.iter().filter(|(_, is_enabled)| !is_enabled);
    disabled.map(|(feature, _)| with_remedy(build, *feature)).collect()
}

/// Describes a missing feature, with the command that installs it. The command also lists the enabled
/// features, because the installation replaces the program.
fn with_remedy(build: &Build, feature: Feature) -> MissingFeature {
    let wanted = build.iter().filter(|(own, is_enabled)| *is_enabled || own.name == feature.name);
    let names: Vec<_> = wanted.map(|(own, _)| own.name).collect();
    let remedy = format!(
        "install a build with the feature, and restart any server; in a clone of the repository, run \
         cargo install --locked --path crates/highwater --no-default-features --features {}",
        names.join(",")
    );
    MissingFeature { feature, remedy }
}

#[cfg(test)]
mod tests;
