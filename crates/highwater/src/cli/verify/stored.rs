//! Verifies a replication inside the server, with the settings and logins of its connectors. A
//! request names only the sink, so it cannot choose what is contacted.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_connector::name_parts;
use highwater_database::{Address, ConnectionSettings};
use highwater_http_sink::AllowedUrls;
use highwater_iceberg::TargetUrl;
use highwater_verify::{CopyOptions, Database, Engine, Listed, TableReport};
use highwater_worker::{EffectiveSettings, Feed, SinkInputs, Worker};
use serde_json::{Map, Value, json};

use super::comparison::{CUT_OVER, Comparison, Databases, Observer};
use super::iceberg::recheck_for;
use super::waiting::wait_for_pipeline;
use super::{DIFFERENT, INCOMPLETE};
use crate::cli::api::Api;
use crate::cli::endpoint::selected;
use crate::cli::lake::{CATALOG_URI, LakeTarget, S3_ENDPOINT, is_history, qualified};
use crate::cli::pipeline::{Advice, Connector, Pipeline};
use crate::error::{CliError, Exit};
use crate::server::sink_target::{SinkKind, target_settings, uses_url_schema};

/// Maximum time for which a comparison waits until the pipeline has caught up.
const CATCH_UP_TIMEOUT: Duration = Duration::from_mins(10);

/// The settings of a source that have a second name in its JDBC driver, and affect the login.
const DRIVER_KEYS: [(&str, &str); 5] = [
    ("driver.sslmode", "database.sslmode"),
    ("driver.sslrootcert", "database.sslrootcert"),
    ("driver.sslcert", "database.sslcert"),
    ("driver.sslkey", "database.sslkey"),
    ("driver.sslMode", "database.ssl.mode"),
];

/// A replication that can be verified.
pub(in crate::cli) struct Replication {
    pub(in crate::cli) source: String,
    sink: String,
    engine: Engine,
    /// The captured MySQL databases, which are compared one after another.
    databases: BTreeSet<String>,
}

fn refused(what: impl Into<String>) -> CliError {
    CliError::unchanged(Exit::Refused, "REQUEST_INVALID", what)
        .remedy("verify a SQL or Iceberg sink that mirrors the trail of a PostgreSQL, MySQL or MariaDB source")
}

fn connector(name: &str, settings: &EffectiveSettings) -> Connector {
    Connector { name: name.to_owned(), config: json!(settings.resolved) }
}

impl Replication {
    /// Returns the replication that ends in a sink, or the reason why it cannot be verified.
    pub(in crate::cli) fn of(sink: &str, inputs: &SinkInputs) -> Result<Self, CliError> {
        if !SinkKind::of(inputs.settings.class).replicates() {
            return Err(refused("only a SQL or Iceberg sink has tables to compare"));
        }
        let [Feed { source: Some(source), trail: Some(trail), class, descriptions, .. }] =
            &inputs.feeds[..]
        else {
            return Err(refused("the sink does not read the trail of exactly one source"));
        };
        if inputs.settings.resolved.get("topics") != Some(trail) {
            return Err(refused("the sink's setting topics is not just the name of the trail"));
        }
        if is_history(&json!(inputs.settings.resolved)) {
            return Err(refused("the sink writes a history of changes, which cannot be verified"));
        }
        let engine = match class.rsplit('.').next() {
            Some("PostgresConnector") => Engine::Postgres,
            Some("MySqlConnector") => Engine::MySql,
            _ => return Err(refused("only a PostgreSQL, MySQL or MariaDB source can be compared")),
        };
        let current = descriptions.iter().filter(|table| !table.identity.is_dropped);
        let databases = current.filter_map(|table| name_parts(&table.table).into_iter().next());
        Ok(Self {
            source: source.clone(),
            sink: sink.to_owned(),
            engine,
            databases: databases.collect(),
        })
    }

    /// Lets the pipeline catch up, compares the captured tables, and returns the result as JSON.
    /// Without `recheck`, a difference must last as long as suits the target.
    pub(in crate::cli) async fn verify(
        &self,
        server: Server<'_>,
        recheck: Option<Duration>,
        observer: &mut dyn Observer,
    ) -> Result<Value, CliError> {
        let current = async |name| {
            server.worker.current_settings(name).await.map_err(|error| {
                CliError::unchanged(Exit::Failed, error.code, error.what).remedy(error.remedy)
            })
        };
        let (source, sink) = (current(&self.source).await?, current(&self.sink).await?);
        let redact = |text: &str| source.redact(&sink.redact(text));
        let run = Run { replication: self, server, source: &source, sink: &sink, recheck };
        let mut result = Box::pin(run.compare(observer)).await.map_err(|error| CliError {
            what: redact(&error.what),
            remedy: redact(&error.remedy).replace("run this command again", "verify again"),
            ..error
        })?;
        let tables = result.get_mut("tables").and_then(Value::as_array_mut).into_iter().flatten();
        for what in tables.filter_map(|table| table.pointer_mut("/error/what")) {
            *what = redact(what.as_str().unwrap_or_default()).into();
        }
        Ok(result)
    }
}

/// The parts of the server that a comparison uses.
#[derive(Clone, Copy)]
pub(in crate::cli) struct Server<'a> {
    pub(in crate::cli) api: &'a Api,
    pub(in crate::cli) worker: &'a Worker,
    pub(in crate::cli) allowed_urls: &'a AllowedUrls,
}

struct Run<'a> {
    replication: &'a Replication,
    server: Server<'a>,
    source: &'a EffectiveSettings,
    sink: &'a EffectiveSettings,
    recheck: Option<Duration>,
}

impl Run<'_> {
    async fn compare(&self, observer: &mut dyn Observer) -> Result<Value, CliError> {
        let Replication { source, sink, engine, databases } = self.replication;
        let is_target = |other: &Connector| other.name == *sink;
        let waiting = wait_for_pipeline(self.server.api, source, is_target, observer);
        tokio::time::timeout(CATCH_UP_TIMEOUT, waiting).await.map_err(|_| {
            let minutes = CATCH_UP_TIMEOUT.as_secs() / 60;
            let what = format!("the target did not catch up within {minutes} minutes");
            CliError::unchanged(Exit::Failed, INCOMPLETE, what)
                .remedy("verify again when both connectors run without lag")
        })??;
        let pipeline = Pipeline {
            source: connector(source, self.source),
            sink: connector(sink, self.sink),
            has_same_hosts: true,
        };
        let databases: Vec<_> = match engine {
            Engine::Postgres => self.source.resolved.get("database.dbname").into_iter().collect(),
            Engine::MySql => databases.iter().collect(),
        };
        let (mut whole, mut all) = (Comparison::default(), Vec::new());
        for database in databases {
            let part = self.compare_database(&pipeline, database, &mut all, observer).await?;
            whole.reports.extend(part.reports);
            whole.notes.extend(part.notes);
            whole.is_cut_over |= part.is_cut_over;
        }
        Ok(result(&whole, &pipeline, &all))
    }

    /// Compares the captured tables of one database, and adds all its tables to `listed`.
    async fn compare_database(
        &self,
        pipeline: &Pipeline,
        database: &str,
        listed: &mut Vec<Listed>,
        observer: &mut dyn Observer,
    ) -> Result<Comparison, CliError> {
        observer.step("connecting to the source and the target");
        let mut options = CopyOptions::default();
        options.base.recheck = self.recheck.unwrap_or(options.base.recheck);
        let timeout = options.base.statement_timeout;
        let address = source_address(self.replication.engine, &self.source.resolved, database)?;
        let mut source = Database::connect(&address, "source", timeout).await?;
        let all = source.tables().await?;
        let tables = selected(&pipeline.source.config, &all)?;
        pipeline.configure(self.server.api, &all, &mut options).await?;
        let is_whole = tables.len() == all.len();
        listed.extend(all);
        let config = &pipeline.sink.config;
        if SinkKind::of(self.sink.class) == SinkKind::Iceberg {
            let lake = self.lake().open(config, &Map::new())?;
            let usual = options.base.recheck.max(recheck_for(lake.commit_interval()));
            options.base.recheck = self.recheck.unwrap_or(usual);
            return Comparison::of_lake(source, &lake, config, &tables, options, observer).await;
        }
        let settings = target_settings(&self.sink.resolved).map_err(unusable)?;
        let mut target_address = Address::of(&settings).map_err(unusable)?;
        if let (Address::Postgres(login), Some(schemas)) = (&mut target_address, &settings.schemas)
        {
            login.search_path.clone_from(&schemas.search_path);
        }
        if uses_url_schema(&settings) {
            options.base.table_format.get_or_insert_with(|| "${source.table}".to_owned());
        }
        let databases = Databases {
            addresses: [&address, &target_address],
            source,
            target: Database::connect(&target_address, "target", timeout).await?,
            sink: Some(&pipeline.sink.name),
        };
        Comparison::of_databases(databases, &tables, is_whole, &options, observer).await
    }

    /// Returns the sink's Iceberg target. It may contact only the servers that the sink may.
    fn lake(&self) -> LakeTarget {
        let mut settings = self.sink.resolved.clone();
        settings.insert("name".to_owned(), self.replication.sink.clone());
        let region = settings.get("iceberg.s3.region").map_or("", String::as_str);
        let amazon = TargetUrl::parse(&format!("iceberg:s3://bucket?region={region}"));
        let named = [
            CATALOG_URI,
            S3_ENDPOINT,
            "iceberg.catalog.oauth2.uri",
            "iceberg.s3.metadata.endpoint",
        ];
        let mut urls: Vec<_> = named.iter().filter_map(|key| settings.get(*key).cloned()).collect();
        let is_allowed = |url: &String| {
            url.parse().is_ok_and(|url| self.server.allowed_urls.check(&url).is_ok())
        };
        // The worker has checked the named URLs, but the default endpoint is checked only when used.
        urls.extend(amazon.unwrap_or_default().urls.into_iter().filter(is_allowed));
        LakeTarget { text: String::new(), url: TargetUrl { settings, folders: Vec::new(), urls } }
    }
}

fn unusable(why: String) -> CliError {
    CliError::unchanged(
        Exit::Failed,
        "CONFIG_INVALID",
        format!("a stored login cannot be used: {why}"),
    )
    .remedy("correct the connector's configuration")
}

fn source_address(
    engine: Engine,
    settings: &BTreeMap<String, String>,
    database: &str,
) -> Result<Address, CliError> {
    let mut keys = settings.clone();
    for (alias, key) in DRIVER_KEYS {
        let value = settings.get(alias).filter(|value| !value.is_empty());
        keys.extend(value.map(|value| (key.to_owned(), value.clone())));
    }
    if let Some(host) = keys.get_mut("database.hostname").filter(|_| engine == Engine::MySql) {
        *host = host.trim_matches(['[', ']']).to_owned();
    }
    let settings = ConnectionSettings {
        engine,
        keys,
        database: database.to_owned(),
        schemas: None,
        suggests_pooler: false,
        warnings: Vec::new(),
    };
    Address::of(&settings).map_err(unusable)
}

/// Returns the JSON of `highwater verify`, with the verdict and each table's remedy.
fn result(comparison: &Comparison, pipeline: &Pipeline, all: &[Listed]) -> Value {
    let mut result = comparison.json();
    let tables = result.get_mut("tables").and_then(Value::as_array_mut).into_iter().flatten();
    for (entry, report) in tables.zip(&comparison.reports) {
        entry["table"] = qualified(&report.source).into();
        if report.is_different() {
            entry["remedy"] = remedy(comparison, pipeline, all, report);
        }
    }
    let error = comparison.outcome(Some(pipeline), all, false).err();
    result["state"] = match &error {
        None => "equal",
        Some(error) if error.code == DIFFERENT => "different",
        Some(_) => "incomplete",
    }
    .into();
    result["error"] = json!(error);
    result
}

fn remedy(
    comparison: &Comparison,
    pipeline: &Pipeline,
    all: &[Listed],
    report: &TableReport,
) -> Value {
    let advice = match comparison.is_cut_over {
        true => Advice { text: CUT_OVER.to_owned(), has_snapshot: false },
        false => pipeline.advice(all, &[report]),
    };
    json!({ "snapshot": advice.has_snapshot, "do": advice.text })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_drivers_name_of_the_tls_mode_applies_to_a_comparison() {
        let settings = [
            ("database.hostname", "[::1]"),
            ("database.port", "3306"),
            ("database.ssl.mode", "preferred"),
            ("driver.sslMode", "required"),
        ];
        let settings = settings.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let Ok(Address::MySql(login, _)) = source_address(Engine::MySql, &settings, "shop") else {
            panic!("the settings are valid");
        };
        assert_eq!(login.host, "::1");
        assert_eq!(login.ssl_mode, highwater_database::mysql::SslMode::Required);
    }
}
