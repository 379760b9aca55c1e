//! Checks Iceberg tables before a pipeline starts and after its sink has caught up, and requests
//! snapshots of those that are incomplete.

use std::collections::{BTreeMap, BTreeSet};

use axum::http::Method;
use highwater_connector::qualified_name;
use highwater_verify::{Database, Engine, Listed};
use serde_json::Value;

use super::copies::{TargetCheck, TargetState, described_tables, incomplete};
use super::{Connectors, checks, has_snapshot_rows, path, request_snapshots};
use crate::cli::api::Api;
use crate::cli::endpoint::selected;
use crate::cli::lake::{LakeReader, NAMESPACE, is_history, qualified};
use crate::error::{CliError, Exit};
use crate::output::{self, shell_word};
use crate::record_text::printable;

const REPLACED_CLUSTER: &str = "iceberg.replaced.cluster";
const MISSING: &str = "does not exist in the target";
const LOST: &str = "lacks changes, because the target has lost the sink's checkpoint";

const GENERATED_COLUMNS: &str = "\
    SELECT nspname, relname, attname
    FROM pg_attribute JOIN pg_class c ON c.oid = attrelid JOIN pg_namespace n ON n.oid = relnamespace
    WHERE attgenerated <> '' AND NOT attisdropped AND NOT relispartition ORDER BY 1, 2, 3";

/// Warns of PostgreSQL's generated columns. Unlike a database, an Iceberg table cannot compute them.
pub(super) async fn warn_of_generated_columns(
    source: &mut Database,
    tables: &[Listed],
) -> Result<(), CliError> {
    if source.engine != Engine::Postgres {
        return Ok(());
    }
    let selected: BTreeSet<_> = tables.iter().map(|table| qualified(&table.name)).collect();
    let name = |row: &Vec<String>| {
        let [schema, table, column] = &row[..] else { return None };
        selected.get(&qualified_name(schema, table)).map(|table| format!("{table}.{column}"))
    };
    let columns: Vec<_> = source.rows(GENERATED_COLUMNS).await?.iter().filter_map(name).collect();
    if !columns.is_empty() {
        output::note(&format!(
            "warning  these generated columns are not copied unless the publication includes them, which needs PostgreSQL 18: {}",
            printable(columns.join(", ").as_bytes())
        ));
    }
    Ok(())
}

/// Fails if a sink of the same name has written the target from another cluster. The sink checks
/// this too, but by then the source would hold a replication slot.
pub(super) async fn refuse_other_cluster(
    api: &Api,
    lake: &LakeReader,
    sink: &Value,
) -> Result<(), CliError> {
    let Some(owner) = lake.state()?.cluster else { return Ok(()) };
    if sink[REPLACED_CLUSTER] == owner || api.get("/").await?["kafka_cluster_id"] == owner {
        return Ok(());
    }
    let what = format!(
        "the target belongs to a connector {} of another server or data folder",
        output::plain(&sink["name"])
    );
    let remedy = format!(
        "to continue that pipeline, use its --url or --data-dir; to keep both, add --name NAME --sink-set {NAMESPACE}=NAME; \
         to overwrite its tables, add --sink-set {}",
        shell_word(&format!("{REPLACED_CLUSTER}={}", printable(owner.as_bytes())))
    );
    Err(checks::rejected(&what, &remedy))
}

/// Fails if the name of a table's copy belongs to a table that this sink did not create.
pub(super) fn refuse_foreign_tables(
    lake: &LakeReader,
    sink: &str,
    tables: &[Listed],
) -> Result<(), CliError> {
    for source in tables.iter().map(|table| qualified(&table.name)) {
        let owner = match lake.table(&source)?.map(|table| table.connector) {
            Some(Some(other)) if other != sink => format!("connector {other} writes it"),
            Some(None) => "Highwater did not create it".to_owned(),
            _ => continue,
        };
        let what =
            format!("the Iceberg table {} already exists, and {owner}", lake.copy_name(&source));
        return Err(checks::rejected(
            &what,
            &format!("add --sink-set {NAMESPACE}=NAME, or choose another target"),
        ));
    }
    Ok(())
}

pub(super) struct LakeCopies<'a> {
    /// `None` if only the server can read the target.
    lake: Option<LakeReader>,
    source_config: &'a Value,
    /// Whether a snapshot can make the tables complete. It cannot restore earlier changes or deleted rows.
    may_refill: bool,
    /// The tables of the requested snapshot. `None` until there is one.
    refilled: Option<Vec<String>>,
}

impl<'a> LakeCopies<'a> {
    pub(super) fn new(
        lake: Option<LakeReader>,
        source_config: &'a Value,
        sink_config: &Value,
    ) -> Self {
        let skipped = source_config["skipped.operations"].as_str().unwrap_or_default();
        let is_archive =
            is_history(sink_config) || skipped.split(',').any(|operation| operation.trim() == "d");
        Self {
            lake,
            source_config,
            may_refill: has_snapshot_rows(source_config) && !is_archive,
            refilled: None,
        }
    }

    /// Returns the problem of each incomplete table, by its name in the source.
    async fn problems(
        &self,
        api: &Api,
        names: Connectors<'_>,
        offset: Option<u64>,
    ) -> Result<BTreeMap<String, &'static str>, CliError> {
        let Some(lake) = &self.lake else {
            let status = api.get(&path(names.sink, "/status")).await?;
            let tables = status["tasks"][0]["highwater"]["facts"]["tables_incomplete"].as_str();
            let tables = tables.unwrap_or_default().split_terminator(", ");
            return Ok(tables.map(|table| (table.to_owned(), "is incomplete")).collect());
        };
        let state = lake.state()?;
        // The sink's offset can pass its checkpoint only by a transaction marker.
        if state.next_offset + 1 < offset.unwrap_or(0) {
            let tables = described_tables(api, names.source).await?;
            return Ok(tables.into_iter().map(|table| (table, LOST)).collect());
        }
        let mut problems = BTreeMap::new();
        for (source, defect) in state.tables {
            let problem = if lake.table(&source)?.is_none() { Some(MISSING) } else { defect };
            problems.extend(problem.map(|problem| (source, problem)));
        }
        Ok(problems)
    }
}

impl TargetCheck for LakeCopies<'_> {
    async fn check(
        &mut self,
        api: &Api,
        names: Connectors<'_>,
        source: Option<&mut Database>,
        offset: Option<u64>,
    ) -> Result<TargetState, CliError> {
        let mut problems = self.problems(api, names, offset).await?;
        if let Some(source) = source.filter(|_| !problems.is_empty()) {
            let tables = selected(self.source_config, &source.tables().await?)?;
            let captured: BTreeSet<_> = tables.iter().map(|table| qualified(&table.name)).collect();
            problems.retain(|table, _| captured.contains(table));
        }
        // Any other problem arose after this command began.
        problems.retain(|table, _| {
            self.refilled.as_ref().is_none_or(|refilled| refilled.contains(table))
        });
        let Some((first, problem)) = problems.first_key_value() else {
            return Ok(TargetState::Complete);
        };
        let what = printable(format!("the copy of {first} {problem}").as_bytes());
        let tables: Vec<_> = problems.keys().cloned().collect();
        if !self.may_refill || self.refilled.is_some() {
            let words: Vec<_> = tables.iter().map(|table| shell_word(table)).collect();
            let mut remedy = format!("run highwater snapshot {} {}", names.source, words.join(" "));
            if *problem == LOST {
                remedy = format!(
                    "if the target is a folder, run this command on the server's machine; otherwise {remedy}"
                );
            }
            return Err(incomplete(&what, printable(remedy.as_bytes())));
        }
        output::note(&format!("{what}; reading {} of the source's tables again", tables.len()));
        if problems.values().any(|problem| [MISSING, LOST].contains(problem)) {
            // Otherwise the sink would notice the loss only when its next commit fails.
            api.call(Method::POST, &path(names.sink, "/restart?includeTasks=true"), None).await?;
        }
        match request_snapshots(api, names.source, &tables).await {
            Err(error) if !matches!(error.exit, Exit::Refused | Exit::NotFound) => {
                return Err(error);
            }
            // The next check reports the tables that the connector has refused.
            _ => self.refilled = Some(tables),
        }
        Ok(TargetState::Unsettled)
    }
}
