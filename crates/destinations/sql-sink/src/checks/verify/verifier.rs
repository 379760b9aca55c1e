//! Compares a source with a target database.

use std::time::Duration;

use async_trait::async_trait;
use highwater_connector::{name_part, qualified_name};
use highwater_database::Address;
use highwater_database::conversion::Rules;
use highwater_pipeline_traits::connector::Connector;
use highwater_pipeline_traits::endpoint::Endpoint;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{
    Comparison, Settings, SourceRows, SourceTables, Verifier, VerifyOptions,
};
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::text::{plain, safe};
use highwater_verify::{CopyOptions, Database, Engine, RowTarget, Scope, TableName, compare_copy};
use serde_json::{Map, Value};

use super::access::AccessSides;
use super::definitions;
use crate::checks::stored::config::{
    configure_comparison, table_format, target_settings, uses_url_schema,
};
use crate::checks::stored::has_table;
use crate::checks::stored::marker::is_released;
use crate::shared::sql::bookkeeping::{OFFSETS, RowKey, TABLES};

/// The verifier of a database whose URL the operator has given.
pub(crate) struct UrlVerifier {
    endpoint: Endpoint,
    /// The operator's conversion rules.
    rules: Map<String, Value>,
    given_format: Option<String>,
    /// The name format that the URL's schema implies.
    url_format: Option<String>,
    /// The sinks that have a checkpoint in the database.
    sinks: Vec<String>,
}

impl UrlVerifier {
    /// Creates a verifier. `source` is `None` if its connector reads the rows.
    pub(crate) fn new<'a>(
        source: impl Into<Option<&'a Endpoint>>,
        endpoint: Endpoint,
        options: &VerifyOptions,
    ) -> Result<Self, CommandError> {
        let given_format = options.copy.base.table_format.clone();
        let is_known = |rest: &str| {
            ["db}", "schema}", "table}"].iter().any(|it| rest.starts_with(&format!("source.{it}")))
        };
        if given_format.iter().any(|format| !format.split("${").skip(1).all(is_known)) {
            let what = "--table-format can contain only ${source.db}, ${source.schema} and ${source.table}";
            return Err(
                CommandError::usage(what).remedy("replace any other placeholder with its value")
            );
        }

        check_rules(&options.sink_settings)?;
        Ok(Self {
            url_format: endpoint.table_format(source.into()),
            endpoint,
            rules: options.sink_settings.clone(),
            given_format,
            sinks: Vec::new(),
        })
    }

    /// Applies the URL's schema and the operator's conversion rules.
    fn apply_given(&self, sink: Option<&Connector>, options: &mut CopyOptions) {
        if sink.is_none() && options.base.table_format.is_none() {
            options.base.table_format.clone_from(&self.url_format);
        }
        let stored = sink.map_or(&Value::Null, |sink| &sink.config);
        options.rules = Rules::read(|key| self.rules.get(key).unwrap_or(&stored[key]).as_str());
    }
}

#[async_trait(?Send)]
impl Verifier for UrlVerifier {
    async fn connect(
        &mut self,
        operator: &dyn Operator,
        timeout: Duration,
    ) -> Result<bool, CommandError> {
        self.sinks = sinks_of(&mut self.endpoint.connect(operator, timeout).await?).await;
        Ok(!self.sinks.is_empty())
    }

    fn may_be_writer(&self, sink: &Connector) -> bool {
        self.sinks.contains(&sink.name)
            && (self.given_format.is_none() || self.given_format == table_format(&sink.config))
    }

    fn configure(&self, sink: &Connector, options: &mut CopyOptions) {
        configure_comparison(sink, options);
    }

    async fn compare(
        &mut self,
        operator: &dyn Operator,
        mut source: SourceTables<'_>,
        sink: Option<&Connector>,
    ) -> Result<Comparison, CommandError> {
        self.apply_given(sink, &mut source.options);
        compare_tables(operator, source, self.endpoint.address(), sink).await
    }

    async fn compare_rows(
        &mut self,
        operator: &dyn Operator,
        mut source: SourceRows<'_>,
        sink: Option<&Connector>,
    ) -> Result<Comparison, CommandError> {
        self.apply_given(sink, &mut source.options);
        compare_rows(operator, source, self.endpoint.address()).await
    }
}

/// The verifier of a stored sink's database, with the sink's own login.
pub(crate) struct StoredVerifier {
    address: Address,
    uses_url_schema: bool,
}

impl StoredVerifier {
    pub(crate) fn new(resolved: &Settings) -> Result<Self, String> {
        let settings = target_settings(resolved)?;
        let mut address = Address::of(&settings)?;
        if let (Address::Postgres(login), Some(schemas)) = (&mut address, &settings.schemas) {
            login.search_path.clone_from(&schemas.search_path);
        }
        Ok(Self { address, uses_url_schema: uses_url_schema(&settings) })
    }
}

#[async_trait(?Send)]
impl Verifier for StoredVerifier {
    fn configure(&self, sink: &Connector, options: &mut CopyOptions) {
        configure_comparison(sink, options);
        if self.uses_url_schema {
            options.base.table_format.get_or_insert_with(|| "${source.table}".to_owned());
        }
    }

    fn address(&self) -> Option<&Address> {
        Some(&self.address)
    }

    async fn is_cut_over(&self, target: &mut Database, source: &str, sink: &str) -> bool {
        is_released(target, source, Some(sink)).await
    }

    async fn is_shared(
        &self,
        target: &mut Database,
        table: &TableName,
        sink: &str,
    ) -> Result<bool, CommandError> {
        if !has_table(target, TABLES).await? {
            return Ok(false);
        }

        // A table in the session's default schema is registered without it. A sink that merges tables
        // registers none, and has only the row of the copy's state.
        let names = [qualified_name(&table.schema, &table.table), name_part(&table.table).into()];
        let rows = names
            .iter()
            .flat_map(|name| [RowKey::Registration(name.clone()), RowKey::State(name.clone())]);
        let rows: Vec<_> = rows.map(|key| target.engine.literal(&key.to_string())).collect();
        let sql = format!(
            "SELECT 1 FROM {TABLES} WHERE target_table IN ({}) AND connector <> {}",
            rows.join(", "),
            target.engine.literal(sink)
        );
        Ok(!target.rows(&sql).await?.is_empty())
    }

    async fn compare(
        &mut self,
        operator: &dyn Operator,
        source: SourceTables<'_>,
        sink: Option<&Connector>,
    ) -> Result<Comparison, CommandError> {
        compare_tables(operator, source, &self.address, sink).await
    }

    async fn compare_rows(
        &mut self,
        operator: &dyn Operator,
        source: SourceRows<'_>,
        _sink: Option<&Connector>,
    ) -> Result<Comparison, CommandError> {
        compare_rows(operator, source, &self.address).await
    }
}

async fn compare_rows(
    operator: &dyn Operator,
    source: SourceRows<'_>,
    target: &Address,
) -> Result<Comparison, CommandError> {
    let timeout = source.options.base.statement_timeout;
    let mut target = Database::connect(target, "target", timeout).await?;
    source.compare(operator, RowTarget::Database(&mut target), None).await
}

async fn compare_tables(
    operator: &dyn Operator,
    source: SourceTables<'_>,
    target_address: &Address,
    sink: Option<&Connector>,
) -> Result<Comparison, CommandError> {
    let SourceTables { database: source, address, tables, is_whole, options, .. } = source;
    let mut target =
        Database::connect(target_address, "target", options.base.statement_timeout).await?;
    let names = target.target_names(&source, options.base.table_format.as_deref()).await?;
    let names = names.folded(options.folds_names).shaped(&options.shapes);

    let is_same_database = source.server == target.server
        && (source.engine == Engine::MySql || source.name == target.name);
    if let Some(table) = tables.iter().find(|it| is_same_database && names.of(&it.name) == it.name)
    {
        let what = format!("both URLs lead to the same table {}", safe(&table.name));
        return Err(
            CommandError::usage(what).remedy("correct the target URL, or add --table-format")
        );
    }

    let is_cut_over = !sinks_of(&mut target).await.is_empty()
        && is_released(&mut target, &source.name, sink.map(|sink| sink.name.as_str())).await;
    let is_one_engine = source.engine == target.engine;
    drop((source, target));

    let scope = Scope { tables, names: &names, is_whole };
    let mut comparison =
        compare_scope([address, target_address], scope, &options, operator).await?;
    comparison.definitions =
        definitions::compare([address, target_address], scope, &options, sink, is_cut_over, &[])
            .await?;
    if comparison.definitions.is_empty() {
        definitions::drop_index_notes([address, target_address], &mut comparison);
    }

    if is_one_engine {
        let timeout = options.base.statement_timeout;
        let mut sides = AccessSides::connect([address, target_address], timeout).await?;
        comparison.remarks =
            definitions::unseen(&mut sides.source, &mut sides.target, sink).await?;
        sides.select(tables, &names, sink).await?;
        Box::pin(sides.report(&mut comparison)).await?;

        // Differences in access are remarks if the copy is partial. Those of publications always are.
        if !is_whole {
            comparison
                .remarks
                .extend(comparison.access.drain(..).map(|difference| difference.text()));
        }
        let Comparison { definitions, remarks, .. } = &mut comparison;
        let publications =
            definitions.extract_if(.., |difference| difference.name.starts_with("publication "));
        remarks.extend(publications.map(|difference| difference.text()));
    }

    comparison.is_cut_over = is_cut_over;
    Ok(comparison)
}

/// Compares the rows of the source and target databases. Then compares their indexes, sequences
/// and large objects.
pub(crate) async fn compare_scope(
    [source, target]: [&Address; 2],
    scope: Scope<'_>,
    options: &CopyOptions,
    operator: &dyn Operator,
) -> Result<Comparison, CommandError> {
    let timeout = options.base.statement_timeout;
    let connect = async || {
        let source = Database::connect(source, "source", timeout).await?;
        Ok::<_, CommandError>([source, Database::connect(target, "target", timeout).await?])
    };
    let mut progress = operator.progress();
    let mut say = |text: &str| progress.say(text);
    let reports = compare_copy(connect().await?, scope.tables, options, &mut say).await?;
    say("comparing indexes, sequences and large objects");
    let [mut source, mut target] = connect().await?;
    let notes = highwater_verify::notes(&mut source, &mut target, scope, options, &reports).await?;
    let comparison = Comparison { reports, notes, ..Default::default() };
    Ok(comparison)
}

/// Returns the names of the SQL sinks that have a checkpoint in a database.
pub(crate) async fn sinks_of(target: &mut Database) -> Vec<String> {
    // A failed query would appear in PostgreSQL's log.
    let exists = "SELECT to_regclass('highwater_offsets')";
    if target.engine == Engine::Postgres
        && target.value(exists).await.unwrap_or_default().is_empty()
    {
        return Vec::new();
    }
    let rows = target.rows(&format!("SELECT DISTINCT connector FROM {OFFSETS}")).await;
    rows.unwrap_or_default().into_iter().flatten().collect()
}

/// Rejects a setting of `--sink-set` that is not a conversion rule.
fn check_rules(given: &Map<String, Value>) -> Result<(), CommandError> {
    for (key, value) in given {
        // A rule changes the defaults when it is read alone, unless its value turns it off.
        let rules = Rules::read(|own| if own == key { value.as_str() } else { None });
        let is_off = key.starts_with("convert.")
            && ["error", "false", "keep"].iter().any(|off| value == off);
        if rules == Rules::default() && !is_off {
            return Err(CommandError::usage(format!(
                "--sink-set {}={} is not a conversion rule",
                safe(key),
                safe(plain(value))
            ))
            .remedy("pass one of the sink's convert.* settings, such as convert.zero.dates=null"));
        }
    }
    Ok(())
}
