//! The worker's part in the audit of sinks: it stores the state, says which server does the work,
//! and sends the requests of repairs and rebuilds.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_api::repair::RebuildStatus;
use highwater_cdc::ExtraRowsFinding;
use highwater_cdc::baseline::SourceTables;
use highwater_cdc::repair::Repair;
use highwater_connector::{ConnectorError, RebuildLedger, RecordPath, TableRebuild};
use serde_json::Value;

use crate::Worker;
use crate::distributed::Work;
use crate::storage::{ExtraRows, log_error};
use crate::task::{SinkEvidence as _, SourceRequests as _};

impl Worker {
    /// Returns the settings that a connector was given, without defaults. They contain secrets.
    pub fn given_settings(&self, name: &str) -> Option<BTreeMap<String, String>> {
        self.herder.registry.properties(name).ok()
    }

    /// Returns a number that changes when a connector is configured, deleted or created again. It
    /// is valid only in this process.
    pub fn revision(&self, name: &str) -> u64 {
        self.herder.registry.configs().revision(name)
    }

    /// Returns the sinks for which a setting is `true`.
    pub fn sinks_with(&self, key: &str) -> Vec<String> {
        let mut names = self.herder.registry.names();
        names.retain(|name| {
            self.sink_setting(name, key)
                .is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
        });
        names
    }

    fn sink_setting(&self, name: &str, key: &str) -> Option<String> {
        // Only a valid plan has the values of references.
        match self.herder.registry.plan(name) {
            Ok(plan) => plan.sink()?.given.get(key).cloned(),
            Err(_) => self.given_settings(name)?.remove(key),
        }
    }

    /// Returns true on exactly one server of a stable group: the one with the first task of
    /// `source`, which can ask it for a barrier, or the leader if there is no such task.
    pub fn is_auditor(&self, source: Option<&str>) -> bool {
        let source = source.filter(|name| self.herder.registry.configs().task_count(name) > 0);
        match source {
            Some(name) => self.herder.shared.assignment().has(&Work::Task(name.to_owned(), 0)),
            None => self.herder.shared.leads(),
        }
    }

    /// Returns true if the source of `topic` writes its values as the database prints them.
    pub fn has_source_values(&self, topic: &str) -> bool {
        let source = self.herder.registry.source_writing(topic);
        source.is_some_and(|source| RecordPath::of(&source.config) == RecordPath::Direct)
            && self.value_modes(topic).is_none()
    }

    /// Asks the source that has reported `tables` for a repair.
    ///
    /// # Errors
    /// The signal cannot be written to the log.
    pub async fn request_repair(
        &self,
        tables: &SourceTables,
        repair: &Repair,
    ) -> Result<(), ConnectorError> {
        Box::pin(self.herder.sources.signal(tables, repair.signal())).await
    }

    /// Asks the source of `trail` to read tables for one sink. Returns those that must be requested
    /// later, because the source would ignore them now.
    ///
    /// # Errors
    /// The log cannot be written or read.
    pub async fn request_reads(
        &self,
        sink: &str,
        trail: &str,
        mut tables: Vec<String>,
    ) -> Result<Vec<String>, ConnectorError> {
        let Some(reads) = self.herder.source_requests.source_reads(trail).await? else {
            return Ok(tables);
        };
        tables.retain(|table| reads.idle.contains(table) || reads.busy.contains(table));

        // Only idle tables are requested, and running reads count toward the limit.
        let room = reads.request_limit.max(1).saturating_sub(reads.busy.len());
        let due: Vec<_> = tables.extract_if(.., |it| reads.idle.contains(it)).take(room).collect();
        self.herder.source_requests.request_reads(sink, trail, &due).await?;
        Ok(tables)
    }

    /// Returns the tables of a sink that need a rebuild, or are getting one.
    ///
    /// # Errors
    /// The log cannot be read.
    pub async fn rebuild_status(&self, sink: &str) -> Result<RebuildStatus, ConnectorError> {
        // An empty edit reads the ledger.
        let RebuildLedger { mut stopped, requests, .. } =
            self.herder.evidence.edit_rebuilds(sink, &|_| {}).await?;

        let mut pending = Vec::new();
        for (table, rebuild) in requests {
            if rebuild.is_abandoned {
                stopped.insert(table);
            } else if rebuild.is_pending() {
                pending.push(table);
            }
        }
        Ok(RebuildStatus { stopped: Vec::from_iter(stopped), pending })
    }

    /// Stores an operator's request to rebuild tables. The sink's task reads it at its next start.
    ///
    /// # Errors
    /// The log cannot be written or read.
    pub async fn request_rebuild(
        &self,
        sink: &str,
        trail: &str,
        tables: &[String],
    ) -> Result<(), ConnectorError> {
        let topic = self.herder.shared.cluster.admin.describe_topic(trail).await;
        let rebuild = TableRebuild {
            requested_at_ms: jiff::Timestamp::now().as_millisecond(),
            topic_id: topic.map_err(|error| log_error(&error))?.map(|topic| topic.id.to_string()),
            from: self.herder.sources.end_of_trail(trail).await?,
            ..TableRebuild::default()
        };

        self.herder
            .evidence
            .edit_rebuilds(sink, &|ledger| add_requests(ledger, tables, &rebuild))
            .await
            .map(drop)
    }

    /// Returns the stored state of a sink's audit.
    pub fn audit(&self, sink: &str) -> Option<Arc<Value>> {
        self.herder.shared.audits.of(sink)
    }

    /// Returns the names under which audits are stored.
    pub fn audited_sinks(&self) -> Vec<String> {
        self.herder.shared.audits.sinks()
    }

    /// Stores the state of a sink's audit, or removes it.
    ///
    /// # Errors
    /// The log cannot be written or read.
    pub async fn store_audit(
        &self,
        sink: &str,
        audit: Option<&Value>,
    ) -> Result<(), ConnectorError> {
        Box::pin(self.herder.status_log.store_audit(sink, audit))
            .await
            .map_err(|error| log_error(&error))
    }
}

/// Stores the tables in whose copies a comparison has found rows that the source lacks, and forgets
/// those that it has seen without any. The sink then keeps such rows until an operator decides.
///
/// # Errors
/// The log cannot be written or read.
pub async fn note_extra_rows(
    worker: &Worker,
    sink: &str,
    findings: &[ExtraRowsFinding],
) -> Result<(), ConnectorError> {
    let change = worker.herder.evidence.change_extra_rows(sink, |known: &mut ExtraRows| {
        findings.iter().for_each(|finding| finding.merge_into(known));
    });
    Box::pin(change).await
}

fn add_requests(ledger: &mut RebuildLedger, tables: &[String], rebuild: &TableRebuild) {
    for table in tables {
        ledger.stopped.remove(table);
        ledger.requests.insert(table.clone(), rebuild.clone());
    }
}
