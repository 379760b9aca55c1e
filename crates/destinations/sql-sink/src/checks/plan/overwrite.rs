//! Rejects a pipeline that would overwrite a live database, or repeat a file's overwrite, and
//! implements `highwater allow-overwrite` (rule R15).
//!
//! The sink guards a live database too, but by then the source has a connector and the target has
//! the source's definitions. A grant is the consent that `allow-overwrite` stores; one overwrite uses it up.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use highwater_connector::{ConnectorError, Retry};
use highwater_pipeline_traits::endpoint::{Endpoint, STATEMENT_TIMEOUT, unusable_login};
use highwater_pipeline_traits::error::{CommandError, Exit, listed as problems};
use highwater_pipeline_traits::kind::{Draft, ReplicateOptions, Settings, refused, rejected};
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::remedy::{OVERWRITE, RETRY};
use highwater_pipeline_traits::server::Server;
use highwater_pipeline_traits::text::{safe, shell_word};
use highwater_pipeline_traits::{cut_over_sinks, remedy};
use highwater_verify::{Cause, Database, TableName};

use super::obstacles::listed;
use super::registrations::{is_named, written_tables};
use super::replaced::{any_row, find_rows};
use crate::checks::stored::config::{SINK_PASSWORD, SINK_URL};
use crate::checks::stored::marker::has_stopped;
use crate::checks::stored::rules::has_checkpoint;
use crate::error::SinkError;
use crate::shared::protection::statements::{self, ListedSinks};
use crate::shared::protection::{
    OwnCutover, ProtectedName, Protection, guarding_schemas, schema_of_code,
};
use crate::shared::sql::bookkeeping::SingleRow;
use crate::shared::target::{Offer, PrefetchRequest, Target};

type Result<T> = std::result::Result<T, CommandError>;

/// Checks the tables that one sink is about to take over.
pub(crate) struct OverwriteGuard {
    endpoint: Endpoint,
    sink: String,
    is_sink_new: bool,
    options: ReplicateOptions,
    default_schema: String,
    by_schema: BTreeMap<String, Protection>,
    /// The schemas whose grant this operation uses.
    granted: BTreeSet<String>,
}

impl OverwriteGuard {
    /// Reads the target's cut-overs, and fails if one has stopped the stored sink. `label` is the
    /// name under which the server records the target.
    pub(crate) async fn open(
        api: &dyn Server,
        target: &mut Database,
        endpoint: &Endpoint,
        label: &str,
        draft: &Draft,
    ) -> Result<Self> {
        let default_schema = default_schema(target).await?;
        let mut protection = read(target, &default_schema).await?;
        // Somebody may have dropped the target's markers.
        if draft.options.reverses.is_none() {
            for sink in cut_over_sinks(api, label).await? {
                protection.add_cutover(&sink);
            }
        }

        let is_sink_new = draft.stored_sink.is_none();
        let mut granted = BTreeSet::new();
        if is_sink_new {
            protection.disregard_exemption(&draft.sink);
        } else if has_stopped(target, &draft.sink).await? {
            if !protection.has_grant(SystemTime::now()) {
                return Err(stopped_sink_error(endpoint, &protection, &draft.sink));
            }
            granted.insert(default_schema.clone());
        }

        Ok(Self {
            endpoint: endpoint.clone(),
            sink: draft.sink.clone(),
            is_sink_new,
            options: draft.options.clone(),
            by_schema: BTreeMap::from([(default_schema.clone(), protection)]),
            default_schema,
            granted,
        })
    }

    /// Fails if the sink must not take over one of the `joining` tables. `existing` lists the
    /// target's tables, and `merged` those whose rows the sink leaves alone.
    pub(crate) async fn check(
        &mut self,
        target: &mut Database,
        joining: &[&TableName],
        existing: &BTreeSet<TableName>,
        merged: &BTreeSet<TableName>,
    ) -> Result<()> {
        let mut guarded = BTreeMap::<String, Vec<&TableName>>::new();
        for table in joining {
            for schema in guarding_schemas(target.engine, &self.default_schema, &table.schema) {
                guarded.entry(schema.to_owned()).or_default().push(table);
            }
        }

        for (schema, tables) in guarded {
            if !self.by_schema.contains_key(&schema) {
                let mut protection = read(target, &schema).await?;
                if self.is_sink_new {
                    protection.disregard_exemption(&self.sink);
                }
                self.by_schema.insert(schema.clone(), protection);
            }

            let Some(protection) = self.by_schema.get(&schema) else { continue };
            if self.options.reverses.is_some() {
                continue;
            }

            // An existing table is protected if it has rows, and the database is live or a file copied it before.
            let protected = tables.iter().copied().filter(|table| {
                let is_repeated = !merged.contains(*table) && self.is_repeated(&schema, table);
                existing.contains(*table) && (protection.is_live(&self.sink) || is_repeated)
            });
            let filled = tables_with_rows(target, protected.collect()).await?;
            let refusal = self.refusal(protection, &tables, &filled);
            if !protection.has_grant(SystemTime::now()) {
                if let Some(refusal) = refusal {
                    return Err(refusal);
                }
            } else if refusal.is_some() || self.options.overwrite {
                // A grant that this overwrite does not need must not remain for another one.
                self.granted.insert(schema);
            }
        }
        Ok(())
    }

    /// Returns those of the `joining` tables whose rows the operator has agreed to replace. Call it after
    /// [`Self::check`]. `is_copy_of` is true if a target table is for the source table with this full name.
    pub(crate) async fn consented<'a>(
        &self,
        target: &mut Database,
        joining: &[&'a TableName],
        is_copy_of: impl Fn(&TableName, &str) -> bool,
    ) -> Result<BTreeSet<&'a TableName>> {
        let mut tables: BTreeSet<_> = joining.iter().copied().collect();
        if !self.options.overwrite {
            tables.clear();
        } else if self.options.is_takeover {
            // The sink recognizes its own tables. Only those of a sink with another name need an offer.
            let own = written_tables(target, Some(&self.sink)).await?;
            let all = written_tables(target, None).await?;
            tables.retain(|table| {
                own.iter().all(|it| !is_named(table, &it.target))
                    && all
                        .iter()
                        .any(|it| is_named(table, &it.target) && is_copy_of(table, &it.source))
            });
        } else if self.granted.is_empty() && self.is_consent_used(target).await? {
            tables.clear();
        }
        Ok(tables)
    }

    /// Returns true if the file's `overwrite: true` is left over from the sink's earlier tables.
    async fn is_consent_used(&self, target: &mut Database) -> Result<bool> {
        if !self.options.is_from_file || self.is_sink_new {
            return Ok(false);
        }
        if !has_checkpoint(target, &self.sink).await? {
            return Ok(false);
        }

        let sql = statements::overwrite_query(&target.engine.literal(&self.sink));
        Ok(!target.rows(&sql).await?.is_empty())
    }

    /// Returns true if a file would overwrite this table, and it is known to have been copied before.
    fn is_repeated(&self, schema: &str, table: &TableName) -> bool {
        let is_copied =
            self.by_schema.get(schema).is_some_and(|it| it.is_copied(&protected_name(table)));
        let was_applied = self.options.was_applied && schema == self.default_schema;
        self.options.is_from_file && (is_copied || was_applied)
    }

    fn refusal(
        &self,
        protection: &Protection,
        tables: &[&TableName],
        filled: &BTreeSet<&TableName>,
    ) -> Option<CommandError> {
        let is_endangered = |table: &&&TableName| {
            filled.contains(**table) || protection.is_moved(&self.sink, &protected_name(table))
        };
        let names: Vec<_> = tables.iter().filter(is_endangered).map(ToString::to_string).collect();
        if names.is_empty() {
            return None;
        }

        let names = listed(&names);
        let database = self.endpoint.part("dbname");
        let command = format!("\n    {}", allowing_command(&self.endpoint, protection));
        let retry = if self.options.is_from_file {
            remedy!["apply the file again with overwrite: true"]
        } else {
            remedy![OVERWRITE]
        };
        if protection.is_live(&self.sink) {
            let what = format!(
                "database {database} was cut over, so applications may be using these tables: {names}"
            );
            let advice = "if the move is finished, remove the file or the service that starts this pipeline, or \
                          choose another target. To replace the applications' rows, run this line, and then ";
            return Some(refused(&what, remedy![advice, retry, command]));
        }

        let what = format!(
            "these tables of database {database} already have the rows of an earlier copy, and a file \
             overwrites a table only once: {names}"
        );
        let advice = "if this pipeline's data folder was lost, run this command again with --recover. To \
                      replace the rows, including any that were written since, run this line, and then ";
        Some(rejected(&what, remedy![advice, retry, command]).about_keys(["overwrite"]))
    }

    /// Uses the grants on which the checks have relied, frees the sink's name from an earlier
    /// pipeline's cut-over, and stores the `offers`. `is_prepared` is true if a schema copy follows,
    /// whose record also shows the sink that its target was checked.
    pub(crate) async fn record(
        self,
        offers: Vec<(TableName, Offer)>,
        is_prepared: bool,
    ) -> Result<()> {
        let is_way_back = self.options.reverses.is_some();
        let mut statements = Vec::new();
        for (schema, protection) in &self.by_schema {
            // The user may have no privilege to write another schema's bookkeeping.
            let is_default_schema = *schema == self.default_schema;
            if self.granted.contains(schema) {
                statements.extend(protection.use_of_grant(&self.sink));
            } else if is_way_back || is_default_schema && self.is_sink_new {
                statements.extend(protection.succession(&self.sink, is_way_back));
            } else if is_default_schema && protection.own_cutover(&self.sink) == OwnCutover::Removed
            {
                statements.extend(protection.retirement(&self.sink));
            }
        }

        if statements.is_empty() && offers.is_empty() && (is_prepared || !self.is_sink_new) {
            return Ok(());
        }

        let mut settings = sink_settings(&login_of(&self.endpoint))?;
        settings.connector = self.sink;
        let recording = async {
            let mut target = Target::connect(&settings).await?;
            target.run_all(statements).await?;

            let stored = target.offers().await?;
            // The rows are queued, and sent together.
            target.prefetch(&PrefetchRequest::default(), false).await?;
            for (TableName { schema, table }, offer) in offers {
                let name = crate::shared::record::TableName { schema: Some(schema), table };
                // An earlier apply's consent stays until the sink has used it.
                if stored.get(&name) < Some(offer) {
                    target.store_offer(name.to_string(), offer).await?;
                }
            }
            target.store_row(&SingleRow::Planned.key(), "true").await?;
            target.end_prefetch().await
        };
        Box::pin(recording).await.map_err(failed)
    }
}

/// Fails if a cut-over has stopped `sink`, because applications may be writing to the target.
pub(crate) async fn refuse_resumption(
    target: &mut Database,
    endpoint: &Endpoint,
    sink: &str,
) -> Result<()> {
    if !has_stopped(target, sink).await? {
        return Ok(());
    }
    let schema = default_schema(target).await?;
    Err(stopped_sink_error(endpoint, &read(target, &schema).await?, sink))
}

fn stopped_sink_error(endpoint: &Endpoint, protection: &Protection, sink: &str) -> CommandError {
    let (cause, keeping) = if protection.is_promoted(sink) {
        ("a promotion", crate::shared::protection::KEEP_PROMOTED)
    } else {
        ("a cut-over", "to remove the pipeline, run highwater cutover with --finish")
    };
    let what =
        format!("{cause} has stopped connector {sink}, so applications may be using the target");
    let advice = format!(
        "{keeping}; to let the source replace the applications' rows, run this line, and then "
    );
    refused(&what, remedy![advice, RETRY, "\n    ", allowing_command(endpoint, protection)])
}

/// Stores a grant if `code` is the current confirmation code. Otherwise fails with that code.
pub(crate) async fn allow(
    operator: &dyn Operator,
    endpoint: &mut Endpoint,
    code: Option<&str>,
) -> Result<()> {
    let mut target = endpoint.connect(operator, STATEMENT_TIMEOUT).await?;
    let schema = match code.and_then(schema_of_code) {
        Some(schema) => schema.to_owned(),
        None => default_schema(&mut target).await?,
    };
    let protection = read(&mut target, &schema).await?;

    if code != Some(protection.confirmation_code().as_str()) {
        let cause =
            if code.is_some() { "this code is used or outdated" } else { "it needs a code" };
        let what = format!(
            "a pipeline could then replace the rows that applications wrote to database {}, and {cause}",
            endpoint.part("dbname")
        );
        let remedy = format!("to consent, run\n    {}", allowing_command(endpoint, &protection));
        return Err(refused(&what, remedy));
    }

    let granting = protection.granting(SystemTime::now());
    connect(&login_of(endpoint)).await?.run_all(vec![granting]).await.map_err(failed)
}

/// Records that a sink has used the `overwrite: true` of a file, so that the names of its tables
/// outlive it.
pub(crate) async fn remember(sink: &str, resolved: &Settings) -> Result<()> {
    let mut login = resolved.clone();
    login.retain(|key, _| key.starts_with("connection."));
    let engine = sink_settings(&login)?.engine();
    let statement = statements::overwrite_record(engine, sink);
    connect(&login).await?.run_all(vec![statement]).await.map_err(failed)
}

fn allowing_command(endpoint: &Endpoint, protection: &Protection) -> String {
    let url = shell_word(&endpoint.url(true));
    let code = shell_word(&protection.confirmation_code());
    safe(format!("highwater allow-overwrite {url} --confirm {code}"))
}

fn protected_name(table: &TableName) -> ProtectedName {
    ProtectedName::new(&table.schema, &table.table)
}

async fn default_schema(target: &mut Database) -> Result<String> {
    Ok(target.value(statements::default_schema_query(target.engine)).await?)
}

async fn read(target: &mut Database, schema: &str) -> Result<Protection> {
    let engine = target.engine;
    let mut rows =
        target.rows(&statements::existence_query(engine, &engine.literal(schema))).await?;
    if !rows.is_empty() {
        rows = match target.rows(&statements::rows_query(engine, schema, ListedSinks::All)).await {
            // Another check prints the missing grant, without which the sink cannot start.
            Err(error) if error.cause == Cause::Denied => Vec::new(),
            rows => rows?,
        };
    }
    Ok(Protection::parse(engine, schema, rows))
}

/// Returns those of `tables` that have rows. A missing privilege is reported by another check.
async fn tables_with_rows<'a>(
    target: &mut Database,
    tables: Vec<&'a TableName>,
) -> Result<BTreeSet<&'a TableName>> {
    let queries: Vec<_> = tables.iter().map(|table| any_row(target.engine, table, false)).collect();
    let mut filled = BTreeSet::new();
    for (table, has_rows) in tables.into_iter().zip(find_rows(target, &queries).await) {
        match has_rows {
            Ok(true) => drop(filled.insert(table)),
            Err(error) if error.cause != Cause::Denied => return Err(error.into()),
            _ => {}
        }
    }
    Ok(filled)
}

fn login_of(endpoint: &Endpoint) -> Settings {
    let mut login = Settings::from([
        (SINK_URL.to_owned(), endpoint.url(false)),
        ("connection.username".to_owned(), endpoint.part("user").to_owned()),
        (SINK_PASSWORD.to_owned(), endpoint.part("password").to_owned()),
    ]);
    login.retain(|_, value| !value.is_empty());
    login
}

fn sink_settings(login: &Settings) -> Result<crate::shared::settings::Settings> {
    let config = crate::shared::settings::keys::highwater().parse_known(login);
    let config = config.map_err(|all| unusable_login(problems(&all)))?;
    crate::shared::settings::Settings::new(&config, false)
        .map_err(|it| unusable_login(problems(&[it])))
}

/// Connects as the sink does, which creates its tables if they are missing.
async fn connect(login: &Settings) -> Result<Target> {
    Box::pin(Target::connect(&sink_settings(login)?)).await.map_err(failed)
}

fn failed(error: SinkError) -> CommandError {
    let error = ConnectorError::from(error);
    let exit = if error.retry == Retry::Backoff { Exit::Unreachable } else { Exit::Failed };
    let what = format!("the consent was not recorded in the target: {}", error.what);
    CommandError::new(exit, error.code, safe(what))
        .kept("the target's rows")
        .remedy(remedy!["fix the cause, then ", RETRY])
}
