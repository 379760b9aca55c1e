//! Decides which connectors form a pipeline. No I/O.

use highwater_connector::UrlForm;
use highwater_pipeline_traits::connector::{Connector, Pipeline};
use highwater_pipeline_traits::endpoint::Endpoint;
use highwater_pipeline_traits::kind::{Settings, SinkMatch, Target, setting};
use highwater_pipeline_traits::reads_only;

/// Returns the name of the sink that `highwater replicate` creates for a source.
pub(crate) fn sink_name(source: &str) -> String {
    format!("{source}-sink")
}

/// Returns the name of the sink that `highwater capture --webhook` creates for a source.
pub(crate) fn webhook_name(source: &str) -> String {
    format!("{source}-webhook")
}

/// Returns the consumer group that a sink's settings name.
pub(crate) fn sink_group(name: &str, settings: &Settings) -> String {
    match setting(settings, "consumer.override.group.id") {
        "" => format!("connect-{name}"),
        group => group.to_owned(),
    }
}

/// Returns true if a source connector captures this database, under the same host name.
pub(crate) fn reads(connector: &Connector, database: &Endpoint) -> bool {
    let [host, port, name] = database.place();
    connector.captures(name)
        && connector.config["database.hostname"] == host
        && connector.config["database.port"].as_str().is_none_or(|own| own == port)
}

/// Returns the pipelines from `source` to `target`. Databases are matched by name, not by host.
pub(crate) fn between(all: &[Connector], source: &Endpoint, target: &dyn Target) -> Vec<Pipeline> {
    let [.., database] = source.place();
    let pipeline = |sink: &Connector| {
        let evidence = Some(target.sink_match(&sink.config)).filter(|it| *it != SinkMatch::No)?;
        let feeder = all.iter().find(|candidate| {
            candidate.config["topic.prefix"]
                .as_str()
                .is_some_and(|trail| reads_only(&sink.config, trail))
                && candidate.captures(database)
        })?;
        let mut pipeline = Pipeline::new(feeder.clone(), sink.clone());
        pipeline.has_same_hosts = evidence == SinkMatch::Exact && reads(feeder, source);
        Some(pipeline)
    };
    all.iter().filter_map(pipeline).collect()
}

/// Does what [`between`] does, for a source that is known only by the `connection` settings of its URL.
pub(crate) fn feeding(
    all: &[Connector],
    form: &dyn UrlForm,
    connection: &Settings,
    target: &dyn Target,
) -> Vec<Pipeline> {
    let has_same_setting = |source: &Connector, key: &str| {
        source.setting(key).eq_ignore_ascii_case(connection.get(key).map_or("", String::as_str))
    };
    let pipeline = |sink: &Connector| {
        let evidence = Some(target.sink_match(&sink.config)).filter(|it| *it != SinkMatch::No)?;
        let feeder = all.iter().find(|candidate| {
            let trail = candidate.config[form.key("topic.prefix")].as_str();
            let mut keys = form.identity_keys().iter().copied().chain([form.database_key()]);
            trail.is_some_and(|trail| reads_only(&sink.config, trail))
                && keys.all(|key| has_same_setting(candidate, key))
        })?;
        let mut pipeline = Pipeline::new(feeder.clone(), sink.clone());
        pipeline.snapshot_gap = form.kind().snapshot_gap();
        pipeline.has_same_hosts = evidence == SinkMatch::Exact
            && ["database.hostname", "database.port"]
                .iter()
                .all(|key| has_same_setting(feeder, form.key(key)));
        Some(pipeline)
    };
    all.iter().filter_map(pipeline).collect()
}

/// Returns true if a sink writes to `target`. For the source's own sink, the database's name is
/// enough, because a host can have several names.
pub(crate) fn writes_to(sink: &Connector, source: &str, target: &dyn Target) -> bool {
    match target.sink_match(&sink.config) {
        SinkMatch::SameName => sink.name == sink_name(source),
        evidence => evidence == SinkMatch::Exact,
    }
}
