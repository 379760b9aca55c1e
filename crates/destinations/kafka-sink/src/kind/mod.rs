//! Kafka topics as the target of a pipeline.
//!
//! `target` has the steps of a plan, with `checks` of the cluster, `registry` of the schema registry
//! and `whole_rows` of the source.
//! `verifier` compares the tables with the topics that `replay` reads.

mod checks;
mod key_columns;
mod registry;
mod replay;
mod target;
mod verifier;
mod whole_rows;

use std::sync::{Arc, OnceLock};

use highwater_connector::{Config, ConnectorError, SinkConnector};
use highwater_pipeline_traits::error::{CommandError, Exit, listed};
use highwater_pipeline_traits::host::Host;
use highwater_pipeline_traits::kind::{
    Draft, Field, Form, Naming, Needs, Place, Settings, SinkUrl, Target, TargetKind, Verifier,
    literal_setting, rejected, setting,
};
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::remedy;
use highwater_pipeline_traits::remedy::RETRY;
use highwater_pipeline_traits::text::plain;
use serde_json::Value;

use self::target::KafkaTarget;
use self::verifier::TopicVerifier;
use crate::connector::{CLASS, KafkaSinkConnector};
use crate::settings::KafkaSinkSettings;
use crate::settings::access::{Caller, URL_START, parse_brokers};
use crate::settings::keys::{
    DEFAULT_TOPICS, FORMAT, MODE, ROUTE_REGEX, ROUTE_REPLACEMENT, SERVERS, TOPICS, definition,
};
use crate::settings::route::{TopicRoute, target_of};
use crate::settings::template::TopicTemplate;

type CommandResult<T> = Result<T, CommandError>;

const SYNTAX: &str = "kafka://HOST:9092,HOST:9092";

/// The kind of the targets whose URLs begin with `kafka:`.
#[derive(Default)]
pub struct KafkaKind {
    /// The server in this process, whose allow-lists also apply to the checks of a plan.
    server: OnceLock<Host>,
}

impl TargetKind for KafkaKind {
    fn name(&self) -> &'static str {
        "kafka"
    }

    fn scheme(&self) -> &'static str {
        "kafka:"
    }

    fn form(&self) -> Form {
        let choice = Field::new("Kafka", "Each table gets a topic with Debezium's records.");
        let url = Field::new(
            "Kafka brokers",
            "The server's `worker.allowed_urls` must list every broker. For TLS or a login, use a pipeline file.",
        );
        let mut form = Form::new(self.name(), choice).with_url(url, SYNTAX);
        form.file_keys = &[("topics", TOPICS), ("format", FORMAT), ("mode", MODE)];
        form.passed = "The database passed the checks, and the cluster accepts the topics.";
        form
    }

    fn has_class(&self, class: &str) -> bool {
        class == CLASS
    }

    fn connector(&self, host: &Host) -> Option<Arc<dyn SinkConnector>> {
        self.server.get_or_init(|| host.clone());
        let caller = Caller::server(host.clone());
        Some(Arc::new(KafkaSinkConnector { caller, definition: definition() }))
    }

    fn target(&self, url: &str, _operator: &dyn Operator) -> CommandResult<Box<dyn Target>> {
        let list = url.strip_prefix(URL_START).map(|it| it.trim_end_matches('/'));
        // The URL is not quoted, because it may have a password.
        let brokers = list.and_then(parse_brokers).ok_or_else(|| {
            CommandError::usage(
                "a Kafka URL must be a list of brokers, without a login, topic or parameters",
            )
            .remedy(format!("write it as {SYNTAX}, and put a login into the settings kafka.sasl.*"))
        })?;
        Ok(Box::new(KafkaTarget {
            brokers,
            server: self.server.get().cloned(),
            tables: Vec::new(),
        }))
    }

    fn needs(&self, _settings: &Settings) -> Needs {
        // The consumers of topics react to each change, also during the first snapshot.
        let mut needs = Needs::of_consumer();
        needs.every_change = true;
        needs
    }

    fn stored_target(&self, _draft: &mut Draft) -> CommandResult<Option<Box<dyn Target>>> {
        Ok(None)
    }

    fn stored_verifier(
        &self,
        _sink: &str,
        _resolved: &Settings,
        host: &Host,
    ) -> CommandResult<Box<dyn Verifier>> {
        Ok(Box::new(TopicVerifier { caller: Caller::server(host.clone()), given: Settings::new() }))
    }

    fn place(&self, shown: &Settings) -> Place {
        Place::new("Kafka", literal_setting(shown, SERVERS))
    }

    fn url_of(&self, shown: &Settings) -> Option<SinkUrl> {
        let brokers = parse_brokers(setting(shown, SERVERS))?;
        Some(SinkUrl::new(format!("{URL_START}{}", brokers.join(",")), [SERVERS]))
    }

    fn copy_name(&self, naming: &Naming<'_>, table: &str, topic: &str) -> Option<String> {
        let template = naming.shown.get(TOPICS).map_or(DEFAULT_TOPICS, String::as_str);
        let name = TopicTemplate::parse(template).ok()?.topic(topic, table).ok()?;

        let config = Config::default()
            .with(ROUTE_REGEX, setting(naming.shown, ROUTE_REGEX))
            .with(ROUTE_REPLACEMENT, setting(naming.shown, ROUTE_REPLACEMENT));
        let name = match TopicRoute::read(&config).ok()? {
            Some(route) => route.apply(name).ok()?,
            None => name,
        };
        Some(target_of(&name).to_owned())
    }
}

fn settings_of(config: &Value) -> Settings {
    config
        .as_object()
        .into_iter()
        .flatten()
        .map(|(key, value)| (key.clone(), plain(value)))
        .collect()
}

/// Reads a sink's configuration, and ignores the worker's keys.
fn read_settings(mut values: Settings, caller: Caller) -> CommandResult<KafkaSinkSettings> {
    let definition = definition();
    let connector = setting(&values, "name").to_owned();
    values.retain(|name, _| definition.keys().iter().any(|key| key.covers(name)));

    let config = definition.parse(&values, &[]);
    let read = config.and_then(|it| KafkaSinkSettings::read(&it, caller).map_err(|it| vec![it]));
    let mut settings = read.map_err(|problems| {
        CommandError::unchanged(Exit::Refused, "CONFIG_INVALID", listed(&problems))
            .about_keys(problems.iter().map(|it| it.key.as_str()))
            .remedy(remedy!["correct the setting, then ", RETRY])
    })?;
    settings.connector = connector;
    Ok(settings)
}

fn command_error(error: ConnectorError) -> CommandError {
    rejected(&error.what, remedy![error.remedy, ", then ", RETRY])
}
