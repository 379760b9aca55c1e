//! The steps of a plan, or of `highwater replicate`, for one cluster.

use async_trait::async_trait;
use highwater_cdc::debezium::destination::{
    KEY_FORMAT, Translation, VALUE_FORMAT, ignored_settings,
};
use highwater_cdc::rules::events::{MESSAGE_KEY, SIMPLE, outbox};
use highwater_cdc::rules::shape;
use highwater_connector::patterns;
use highwater_pipeline_traits::Client;
use highwater_pipeline_traits::connector::is_set;
use highwater_pipeline_traits::endpoint::Endpoint;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::host::{Host, Permission};
use highwater_pipeline_traits::kind::{
    Draft, ReceivedTables, ReplicateOptions, SettingChanges, Settings, SinkMatch, Target, Verifier,
    VerifyOptions, rejected,
};
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::server::Server;
use highwater_pipeline_traits::server::tables::trail_id;
use highwater_pipeline_traits::text::plain;
use highwater_sink_task::selection::{EXCLUDED_COLUMNS, INCLUDED_TABLES};
use serde_json::{Map, Value};

use super::checks::{ClusterCheck, PlannedSink, PlannedTable};
use super::verifier::TopicVerifier;
use super::whole_rows::{Omissions, is_outermost};
use super::{CommandResult, command_error, key_columns, read_settings, registry, settings_of};
use crate::connector::CLASS;
use crate::encode::NEEDS_ROW_FORMAT;
use crate::settings::access::{Caller, URL_START, parse_brokers};
use crate::settings::keys::{
    CLIENT_KEYS, FORMAT, KEY_COLUMNS, KEY_SCHEMAS, MODE, PARTITIONS, PASSWORD, REGISTRY_LOGIN,
    REGISTRY_URL, REPLICATION, ROUTE_KEY_FIELD, ROUTE_REGEX, ROUTE_REPLACEMENT, SERVERS,
    TOPIC_CONFIG_PREFIX, TOPICS, VALUE_SCHEMAS, definition,
};

pub(super) struct KafkaTarget {
    pub(super) brokers: Vec<String>,
    pub(super) server: Option<Host>,
    /// The tables that get a topic. Known after [`Target::examine`].
    pub(super) tables: Vec<PlannedTable>,
}

#[async_trait(?Send)]
impl Target for KafkaTarget {
    fn url(&self) -> String {
        format!("{URL_START}{}", self.brokers.join(","))
    }

    fn password_key(&self) -> Option<&'static str> {
        Some(PASSWORD)
    }

    fn permissions(&self) -> Vec<Permission> {
        self.brokers.iter().map(|broker| Permission::Url(format!("{URL_START}{broker}"))).collect()
    }

    fn address_settings(&self) -> Settings {
        Settings::from([(SERVERS.to_owned(), self.brokers.join(","))])
    }

    fn sink_match(&self, sink: &Value) -> SinkMatch {
        // One common broker identifies the cluster.
        let brokers = parse_brokers(&plain(&sink[SERVERS])).unwrap_or_default();
        brokers.iter().any(|broker| self.brokers.contains(broker)).into()
    }

    fn verifier(
        &self,
        _source: &Endpoint,
        options: &VerifyOptions,
    ) -> CommandResult<Box<dyn Verifier>> {
        self.row_verifier(options)
    }

    fn row_verifier(&self, options: &VerifyOptions) -> CommandResult<Box<dyn Verifier>> {
        if options.copy.base.table_format.is_some() {
            return Err(
                CommandError::usage("--table-format does not apply to topics").remedy("omit it")
            );
        }
        let caller = self.server.clone().map_or(Caller::Command, Caller::server);
        Ok(Box::new(TopicVerifier {
            caller,
            given: settings_of(&options.sink_settings.clone().into()),
        }))
    }

    fn accept(&self, options: &ReplicateOptions) -> CommandResult<()> {
        match options.sink_settings.get(SERVERS) {
            Some(given) if *given != self.brokers.join(",") => {
                Err(CommandError::usage(format!("{SERVERS} cannot be set"))
                    .remedy("put the brokers in the URL"))
            }
            _ => Ok(()),
        }
    }

    async fn source_settings(
        &mut self,
        _api: &dyn Server,
        draft: &Draft,
    ) -> CommandResult<Map<String, Value>> {
        draft.settings_for_names()
    }

    async fn examine(&mut self, api: &dyn Server, draft: &mut Draft) -> CommandResult<()> {
        let sink = self.sink_config(api.operator(), draft)?;
        check_format(&sink, draft)?;
        if draft.stored_sink.is_some()
            && let Some(before) = &Client::new(api).config(&draft.sink).await?
        {
            check_changes(&SettingChanges {
                operator: api.operator(),
                definition: definition(),
                before,
                after: &sink,
            })?;
        }

        // The worker reports the converters when it validates the sink.
        let mut own = settings_of(&sink);
        own.retain(|key, _| !key.contains(".converter"));
        for warning in ignored_settings(&settings_of(&draft.source_config), &own) {
            api.operator().warn(&warning);
        }

        let mut source = draft.select_tables(api).await?;
        let Some(received) = ReceivedTables::read(api, draft, source.as_mut()).await? else {
            return Ok(());
        };

        // A partitioned table's changes arrive either under its outermost table's name, or under its partitions'.
        let publishes_roots = is_set(&draft.source_config, "publish.via.partition.root", "true");

        // The format `row` cannot mark a value that an update omits. A copy in another format gets a note.
        let is_row = is_set(&sink, FORMAT, "row");
        let is_copy = !is_set(&sink, MODE, "events") && !has_only_outbox(&sink);
        if (is_row || is_copy)
            && let Some(source) = &mut source
        {
            let omissions = Omissions::find(api, draft, source, &received, publishes_roots).await?;
            if is_row {
                omissions.require_none()?;
            } else if let Some(note) = omissions.into_note() {
                api.operator().note(&note);
            }
        }

        key_columns::check(
            sink[KEY_COLUMNS].as_str().unwrap_or_default(),
            source.as_mut(),
            &received,
            publishes_roots,
        )
        .await?;

        let narrowing = draft.narrowing(api).await?;
        let published = received.tables.iter().filter(|(_, table)| match publishes_roots {
            true => is_outermost(table, &received),
            false => !table.is_partitioned,
        });
        self.tables = Vec::from_iter(published.map(|(name, table)| PlannedTable {
            name: name.clone(),
            target_name: narrowing.copy_name(name).unwrap_or_else(|| name.clone()),
            has_key: table.columns.iter().any(|column| column.is_key),
        }));
        Ok(())
    }

    fn sink_config(&self, _operator: &dyn Operator, draft: &Draft) -> CommandResult<Value> {
        let settings = [(SERVERS.to_owned(), self.brokers.join(","))];
        draft.sink_config_for(self, CLASS, settings.into()).map(Value::from)
    }

    async fn check_sink(&mut self, api: &dyn Server, draft: &Draft) -> CommandResult<()> {
        draft.validate_sink(api).await?;

        let operator = api.operator();
        let values = settings_of(&draft.sink_config);
        let caller = self.server.clone().map_or(Caller::Command, Caller::server);
        if CLIENT_KEYS.iter().any(|key| is_known_only_to_sink(key.name, &values, draft)) {
            operator
                .warn("only the sink has its login, so it checks the topics when it writes them");
            return Ok(());
        }

        let can_check_registry = !is_known_only_to_sink(REGISTRY_LOGIN, &values, draft);
        let settings = read_settings(values, caller)?;
        if can_check_registry {
            registry::check(operator, &settings, &draft.trail).await.map_err(command_error)?;
        }

        // An outbox's topics are known only from its events. Other tables are sent only if they are listed.
        if let Some(outbox) = &settings.outbox {
            let lists_tables = settings.selection.lists_tables();
            self.tables.retain(|table| lists_tables && !outbox.has_table(&table.name, None));
        }

        let sink = match draft.stored_sink {
            Some(_) => PlannedSink::Stored,
            None if draft.options.is_takeover => PlannedSink::Recovered,
            None => PlannedSink::New { trail_id: trail_id(api, &draft.trail).await? },
        };
        let check = ClusterCheck::new(operator, &settings, &draft.trail);
        check.run(&self.tables, &sink).await.map_err(command_error)
    }
}

/// Rejects the default format, `debezium`, for a source whose envelopes the sink cannot write.
fn check_format(sink: &Value, draft: &Draft) -> CommandResult<()> {
    let is_debezium = !is_set(sink, FORMAT, "row") && !is_set(sink, FORMAT, SIMPLE);
    let source_class = plain(&draft.source_config["connector.class"]).to_lowercase();
    // A draft has a `source` for the databases that a plan can query: PostgreSQL, MySQL and MariaDB.
    let has_envelopes = draft.source.is_some() || source_class.contains("sqlserver");

    if is_debezium && !has_envelopes && !has_only_outbox(sink) {
        return Err(rejected(
            &format!("the format {NEEDS_ROW_FORMAT}"),
            format!("set format: simple or format: row, which is the setting {FORMAT}"),
        ));
    }
    Ok(())
}

/// Returns true if a setting has a value that this operation cannot use: a reference, which only the server
/// resolves, or a stored value, which is masked if it is a secret.
fn is_known_only_to_sink(key: &str, values: &Settings, draft: &Draft) -> bool {
    let Some(value) = values.get(key) else { return false };
    value.contains("${") || !draft.options.sink_settings.contains_key(key)
}

/// Returns true if a sink lists no table but its outbox, so that no format applies.
fn has_only_outbox(sink: &Value) -> bool {
    // The key `outbox` of a pipeline file adds its table to this list.
    let tables = patterns(sink[INCLUDED_TABLES].as_str().unwrap_or_default());
    sink[outbox::SETTING].as_str().is_some_and(|it| !it.is_empty()) && tables.len() <= 1
}

/// Rejects the changes after which consumers could not read the existing topics.
fn check_changes(changes: &SettingChanges<'_>) -> CommandResult<()> {
    const MIXED: &str = "its topics would have records in two forms";

    changes.refuse_other_start()?;
    let after = settings_of(changes.after);
    // These are the sink's own settings that its Kafka Connect converters stand for.
    let translated = Translation::of(&Settings::new(), &after).settings;
    let has_converter =
        translated.contains_key(KEY_FORMAT) || translated.contains_key(VALUE_FORMAT);
    for key in changes.keys() {
        // The plan asks for consent when a converter takes effect.
        if translated.get(key).is_some_and(|value| after.get(key) == Some(value))
            || has_converter && matches!(key, KEY_FORMAT | VALUE_FORMAT)
        {
            continue;
        }

        match key {
            TOPICS | ROUTE_REGEX | ROUTE_REPLACEMENT => {
                changes.refuse(key, "its topics would no longer be updated")?
            }
            MODE => changes.refuse(key, "its topics would mix events with a copy's rows")?,
            FORMAT
            | KEY_FORMAT
            | VALUE_FORMAT
            | ROUTE_KEY_FIELD
            | KEY_SCHEMAS
            | VALUE_SCHEMAS
            | "field.name.adjustment.mode"
            | "schema.name.adjustment.mode" => changes.refuse_partial(key, MIXED)?,
            // One of the old and the new URL is empty, so the default encoding changes.
            REGISTRY_URL if changes.of(key).is_some_and(|urls| urls.contains(&"")) => {
                changes.refuse_partial(key, MIXED)?
            }
            MESSAGE_KEY | KEY_COLUMNS => changes.operator.warn(
                "events under the new keys can overtake earlier ones that consumers have not read",
            ),
            EXCLUDED_COLUMNS | shape::SETTING => changes.operator.warn(
                "earlier records keep their values until compaction or retention removes them",
            ),
            _ if [PARTITIONS, REPLICATION].contains(&key)
                || key.starts_with(TOPIC_CONFIG_PREFIX) =>
            {
                changes
                    .operator
                    .warn(&format!("{key} applies only to topics that are created from now on"));
            }
            _ => {}
        }
    }
    Ok(())
}
