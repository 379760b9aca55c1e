//! Opens a source whose connector reads the rows, such as Oracle, and verifies it from its URL.

use std::time::Duration;

use highwater_cdc::ListedTables;
use highwater_cdc::decode::JournalField;
use highwater_connector::rows::ReadContext;
use highwater_connector::{Config, RECOVERY_POLICY, SourceConnector, TableDescription, UrlForm};
use highwater_pipeline_traits::Client;
use highwater_pipeline_traits::connector::{Connector, Pipeline};
use highwater_pipeline_traits::endpoint::invalid_url;
use highwater_pipeline_traits::error::{CommandError, Exit, listed};
use highwater_pipeline_traits::kind::{Kinds, Settings, SourceRows, VerifyOptions};
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::remedy::Remedy;
use highwater_pipeline_traits::selection::{narrow_comparison, versions_of_existing};
use highwater_pipeline_traits::server::Server;
use highwater_pipeline_traits::text::{printable, safe};
use highwater_verify::{Cause, Error, RowSource};
use serde_json::Value;

use super::stops::{TableStops, table_stops};
use super::{Verification, ignore_hidden_columns, not_in_source, only_pipeline};
use crate::membership::{feeding, writes_to};
use crate::model::selection::list_keys;
use crate::source::plan::{TABLES, table_lists};
use crate::waiting::wait_for_pipeline;

/// A stored setting decides which rows and values are copied if its name has one of these words.
/// No other setting is adopted, so that a server cannot redirect the operator's login.
const SELECTING_WORDS: [&str; 6] = ["table", "column", "field", "lob", "display", "exempt"];

/// A source connector's class with the settings for one session.
pub(crate) struct RowLogin<'a> {
    pub(crate) connector: &'a dyn SourceConnector,
    pub(crate) settings: &'a Settings,
    pub(crate) descriptions: &'a [TableDescription],
    /// The lists that decide which journal entries the copy has; see [`prefixed_lists`].
    pub(crate) lists: &'a Settings,
    pub(crate) uncaptured: UncapturedColumns,
}

/// The effect of a selected column that the source does not capture.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum UncapturedColumns {
    /// The table's comparison fails.
    Fail,
    /// The other columns are compared, and the table counts as unchecked.
    Skip,
}

/// Returns a connector's lists of tables and columns, and its shape, under one of the prefixes of
/// [`JournalField`].
pub(super) fn prefixed_lists(prefix: &str, config: &Value) -> Settings {
    let list = |key| Some((format!("{prefix}{key}"), config.get(key)?.as_str()?.to_owned()));
    let keys = list_keys(None).into_iter().chain([highwater_cdc::rules::shape::SETTING]);
    keys.filter_map(list).filter(|(_, list)| !list.contains("${")).collect()
}

impl RowLogin<'_> {
    /// Logs in, and lists the tables. `timeout` limits each request.
    pub(crate) async fn open(&self, timeout: Duration) -> Result<RowSource, Error> {
        let invalid = |what| Error { cause: Cause::Statement, code: "CONFIG_INVALID", what };
        let definition = self.connector.config();
        let mut settings = self.settings.clone();
        let given = settings.iter().fold(Config::default(), |all, (key, it)| all.with(key, it));
        let tables_key = self.connector.url_form().map_or(TABLES, |form| form.key(TABLES));
        let given = given.with(TABLES, settings.get(tables_key).map_or("", String::as_str));
        // The listed tables may have been renamed since.
        if let Some(list) = ListedTables::read(&given).updated_list(self.descriptions.to_vec()) {
            settings.insert(tables_key.to_owned(), list);
        }

        settings.retain(|name, _| definition.keys().iter().any(|key| key.covers(name)));
        let mut config = definition.parse(&settings, &[]).map_err(|all| invalid(listed(&all)))?;
        for (key, list) in self.lists {
            config = config.with(key, list);
        }

        let mut context = ReadContext::new(self.descriptions, timeout);
        context.skips_uncaptured = self.uncaptured == UncapturedColumns::Skip;
        let reader =
            self.connector.row_reader(&config, context).map_err(|error| invalid(error.what))?;
        RowSource::open(reader.ok_or_else(|| invalid("the source cannot be read".to_owned()))?)
            .await
    }
}

/// The source of `highwater verify`, as its URL and its pipeline describe it.
struct UrlSource<'a> {
    form: &'a dyn UrlForm,
    connector: &'a dyn SourceConnector,
    database: String,
    /// The settings of the URL, which override all others.
    connection: Settings,
    /// The other settings.
    selection: Settings,
    descriptions: Vec<TableDescription>,
    lists: Settings,
}

impl<'a> UrlSource<'a> {
    fn new(kinds: &'a Kinds, url: &str, operator: &dyn Operator) -> Result<Self, CommandError> {
        let form = kinds.source(url)?;
        let invalid = |cause: &str| {
            invalid_url("source", cause).remedy(format!("write it as {}", form.syntax()))
        };
        let parsed =
            form.settings(url, &|name| operator.variable(name)).map_err(|it| invalid(&it))?;
        if parsed.has_several_databases {
            return Err(invalid("it names several databases"));
        }

        let mut selection = form.defaults("verify");
        let class = selection.get("connector.class").map(String::as_str);
        let connector = class.or(form.schemes().first().copied());
        let connector = connector.and_then(|class| kinds.source_of_class(class));
        let connector = connector.ok_or_else(|| invalid("no connector has its scheme"))?;
        selection.insert(form.key("topic.prefix").to_owned(), "verify".to_owned());
        let database = parsed.database;
        let connection = parsed.connection;
        Ok(Self {
            form,
            connector,
            database,
            connection,
            selection,
            descriptions: Vec::new(),
            lists: Settings::new(),
        })
    }

    /// Adopts the stored connector's choice of tables, columns and values.
    async fn adopt(&mut self, api: &dyn Server, stored: &Connector) -> Result<(), CommandError> {
        self.descriptions = versions_of_existing(api, &stored.name).await?;
        let is_selecting = |key: &str| {
            key.split('.').any(|part| SELECTING_WORDS.iter().any(|word| part.starts_with(word)))
                || key == RECOVERY_POLICY
                || key.starts_with("schema.") && key.ends_with(".list")
        };
        // A setting that the connector lacks has the connector's default, not that of a new pipeline.
        self.selection.retain(|key, _| !is_selecting(key));
        for (key, value) in stored.config.as_object().into_iter().flatten() {
            let value = value.as_str().filter(|it| is_selecting(key) && !it.contains("${"));
            self.selection.extend(value.map(|value| (key.clone(), value.to_owned())));
        }
        Ok(())
    }

    /// Opens a session for the named tables, or without names for all that the settings select.
    /// On a terminal, it asks for a password if the login needs one.
    async fn open(
        &mut self,
        operator: &dyn Operator,
        tables: &[String],
        timeout: Duration,
    ) -> Result<RowSource, CommandError> {
        let mut settings = self.selection.clone();
        if !tables.is_empty() {
            settings.remove(self.form.key("table.exclude.list"));
            settings.extend(table_lists(self.form, &self.database, tables)?);
        }

        let mut may_ask = operator.can_prompt();
        loop {
            settings.extend(self.connection.clone());
            let login = RowLogin {
                connector: self.connector,
                settings: &settings,
                descriptions: &self.descriptions,
                lists: &self.lists,
                uncaptured: UncapturedColumns::Fail,
            };
            let key = self.form.key("database.password");
            // Some connectors reject a missing password before they try to log in.
            let is_login_error = |error: &Error| {
                error.cause == Cause::Login
                    || error.cause == Cause::Statement && !settings.contains_key(key)
            };
            match login.open(timeout).await {
                // The operator is asked only once.
                Err(error) if is_login_error(&error) && std::mem::take(&mut may_ask) => {
                    let password = operator.ask_password("Password for the source:")?;
                    self.connection.insert(key.to_owned(), password);
                }
                Err(error) if is_login_error(&error) => {
                    let remedy = Remedy::password(self.form.password_variable(), "the password");
                    let what = printable(error.what.as_bytes());
                    return Err(
                        CommandError::unchanged(Exit::Denied, error.code, what).remedy(remedy)
                    );
                }
                opened => return Ok(opened?),
            }
        }
    }

    /// Fails for a name of `--tables` that selects no table. Only the connector knows which tables
    /// a name selects, so a name that no table's own name explains gets its own session.
    async fn require_tables(
        &mut self,
        operator: &dyn Operator,
        source: &RowSource,
        options: &VerifyOptions,
    ) -> Result<(), CommandError> {
        let dotted_names: Vec<_> =
            source.tables().iter().map(|it| format!(".{}", it.name).to_lowercase()).collect();
        for name in &options.tables {
            let ending = format!(".{}", name.trim().to_lowercase());
            let only = std::slice::from_ref(name);
            let timeout = options.copy.base.statement_timeout;
            if !dotted_names.iter().any(|table| table.ends_with(&ending))
                && self.open(operator, only, timeout).await?.tables().is_empty()
            {
                return Err(not_in_source("table", name).remedy("correct --tables"));
            }
        }
        Ok(())
    }
}

/// Does what [`Verification::run`] does, for a source whose connector reads the rows.
pub(super) async fn verify<S: Server>(
    kinds: &Kinds,
    operator: &dyn Operator,
    server: impl Fn() -> Result<S, CommandError>,
    [source_url, target_url]: [&str; 2],
    mut options: VerifyOptions,
) -> Result<Verification, CommandError> {
    let mut url_source = UrlSource::new(kinds, source_url, operator)?;
    let target = kinds.target(target_url)?.target(target_url, operator)?;
    let mut verifier = target.row_verifier(&options)?;
    if let Some(connector) = &options.connector {
        wait_for_pipeline(&server()?, connector, |sink| writes_to(sink, connector, &*target))
            .await?;
    }

    let timeout = options.copy.base.statement_timeout;
    let recheck = options.copy.base.recheck;

    // If a server has the pipeline, its settings decide which tables and columns are compared.
    let mut server_and_pipeline: Option<(S, Pipeline)> = None;
    if verifier.connect(operator, timeout).await?
        && let Ok(api) = server()
        && let Ok(connectors) = Client::new(&api).connectors_now().await
    {
        let mut candidates =
            feeding(&connectors, url_source.form, &url_source.connection, &*target);
        candidates.retain(|candidate| verifier.may_be_writer(&candidate.sink));
        if let Some(found) = only_pipeline(candidates, options.connector.as_deref()) {
            url_source.lists = prefixed_lists(JournalField::COPY_PREFIX, &found.sink.config);
            url_source
                .lists
                .extend(prefixed_lists(JournalField::SOURCE_PREFIX, &found.source.config));
            match url_source.adopt(&api, &found.source).await {
                Err(error) if options.connector.is_some() => return Err(error),
                adopted => server_and_pipeline = adopted.ok().map(|()| (api, found)),
            }
        }
    }

    let mut source = url_source.open(operator, &options.tables, timeout).await?;
    url_source.require_tables(operator, &source, &options).await?;
    for column in options.copy.base.ignored_columns.iter().filter(|column| !column.is_empty()) {
        if !source.has_column(column).await? {
            return Err(not_in_source("column", column).remedy("correct --ignore-columns"));
        }
    }

    let all = source.tables();
    let mut tables = all.clone();
    let mut stops = TableStops::new();
    if let Some((api, pipeline)) = &server_and_pipeline {
        stops = table_stops(api, &pipeline.sink.name).await.unwrap_or_default();
        if options.tables.is_empty() {
            let name = safe(&pipeline.source.name);
            operator.note(&format!("Comparing the tables that pipeline {name} selects."));
        }
        verifier.configure(&pipeline.sink, &mut options.copy);
        narrow_comparison(api, pipeline, &mut tables, &mut options.copy).await?;
        ignore_hidden_columns(api, &pipeline.source.name, &all, &mut options.copy).await?;
    }

    let pipeline = server_and_pipeline.map(|(_, pipeline)| pipeline);
    let side = SourceRows::new(source, &tables, options.copy);
    let sink = pipeline.as_ref().map(|it| &it.sink);
    let mut comparison = verifier.compare_rows(operator, side, sink).await?;
    comparison.stops = stops;
    Ok(Verification { comparison, pipeline, tables: all, recheck })
}
