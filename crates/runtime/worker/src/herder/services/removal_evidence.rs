//! The worker's answers to a sink that is about to remove rows which no source change deleted.

use std::collections::BTreeSet;
use std::sync::Arc;

use async_trait::async_trait;
use highwater_connector::{
    Config, ConnectorError, LastMove, RECOVERY_POLICY, RebuildEdit, RebuildLedger, RestartHistory,
    TableDescription, schema_topic,
};

use crate::herder::state::{ConnectorRegistry, StatusLog, WorkerState};
use crate::storage::{Audits, ExtraRows, Move, log_error};
use crate::task::{Shared, SinkEvidence, table_descriptions};

const SNAPSHOT_MODE: &str = "snapshot.mode";

/// Keeps each sink's extra rows and rebuilds in the status topic.
pub(crate) struct EvidenceStore {
    shared: Arc<Shared>,
    registry: Arc<ConnectorRegistry>,
    status_log: Arc<StatusLog>,
    /// Held from the reading of a list of extra rows until its replacement is stored.
    changing_extra_rows: tokio::sync::Mutex<()>,
    /// Held from the reading of a sink's rebuilds until their replacement is stored.
    changing_rebuilds: tokio::sync::Mutex<()>,
}

impl EvidenceStore {
    pub(crate) fn new(state: &WorkerState) -> Self {
        Self {
            shared: Arc::clone(&state.shared),
            registry: Arc::clone(&state.registry),
            status_log: Arc::clone(&state.status_log),
            changing_extra_rows: Default::default(),
            changing_rebuilds: Default::default(),
        }
    }

    /// Changes the stored list of a sink's tables with extra rows. Writes nothing if it stays the same.
    pub(crate) async fn change_extra_rows(
        &self,
        sink: &str,
        change: impl FnOnce(&mut ExtraRows),
    ) -> Result<(), ConnectorError> {
        let _guard = self.changing_extra_rows.lock().await;
        let stored = self.shared.audits.extra_rows(sink);
        let mut changed = stored.clone();
        change(&mut changed);
        if changed == stored {
            return Ok(());
        }

        let record = Audits::extra_rows_record(&self.shared.worker.status_topic, sink, &changed);
        self.status_log.write(record).await.map_err(|error| log_error(&error))
    }

    /// Forgets the findings and the consent that concern an earlier sink of this name.
    pub(crate) async fn clear_removal_evidence(&self, sink: &str) -> Result<(), ConnectorError> {
        if self.shared.audits.rebuilds(sink) != RebuildLedger::default() {
            self.edit_rebuilds(sink, &|ledger| *ledger = RebuildLedger::default()).await?;
        }
        self.change_extra_rows(sink, ExtraRows::clear).await
    }

    async fn last_move(&self, connector: &str) -> Result<Option<LastMove>, ConnectorError> {
        let moves =
            self.shared.offsets.moves(connector).await.map_err(|error| log_error(&error))?;
        Ok(moves.first().map(summary))
    }
}

fn summary(moved: &Move) -> LastMove {
    LastMove {
        at_ms: moved.at_ms,
        is_automatic: moved.is_automatic,
        is_reset: moved.changes.iter().all(|change| change.after.is_none()),
    }
}

fn is_set(config: &Config, key: &str, value: &str) -> bool {
    config.given(key).is_some_and(|given| given.trim().eq_ignore_ascii_case(value))
}

/// Returns the names under which a comparison may have reported the rows of `table`: its earlier
/// names, and those of its partitions and partitioned tables.
fn related_names<'a>(table: &'a str, versions: &'a [TableDescription]) -> BTreeSet<&'a str> {
    let named = versions.iter().filter(|version| version.table == table);
    let ids: BTreeSet<_> = named.filter_map(|version| version.identity.id.as_ref()).collect();

    let mut names = BTreeSet::from([table]);
    for TableDescription { table: name, identity, .. } in versions {
        if name == table || identity.id.as_ref().is_some_and(|id| ids.contains(id)) {
            names.insert(name);
            names.extend(identity.parents.iter().map(|parent| parent.table.as_str()));
        } else if identity.parents.iter().any(|parent| parent.table == table) {
            names.insert(name);
        }
    }
    names
}

#[async_trait]
impl SinkEvidence for EvidenceStore {
    async fn restart_history(
        &self,
        sink: &str,
        trail: &str,
    ) -> Result<RestartHistory, ConnectorError> {
        let mut history =
            RestartHistory { sink_move: self.last_move(sink).await?, ..Default::default() };
        let Some(source) = self.registry.source_writing(trail) else { return Ok(history) };

        history.source_move = self.last_move(&source.name).await?;
        history.starts_over_by_itself = is_set(&source.config, SNAPSHOT_MODE, "when_needed")
            || is_set(&source.config, SNAPSHOT_MODE, "always");
        history.always_recovers = is_set(&source.config, RECOVERY_POLICY, "always");
        history.source = Some(source.name.clone());
        Ok(history)
    }

    async fn has_extra_rows(
        &self,
        sink: &str,
        trail: &str,
        table: &str,
    ) -> Result<bool, ConnectorError> {
        // Another server may have stored a finding just now.
        self.status_log.catch_up().await.map_err(|error| log_error(&error))?;
        let known = self.shared.audits.extra_rows(sink);
        if known.is_empty() {
            return Ok(false);
        }

        let versions = table_descriptions(&self.shared.cluster, &schema_topic(trail)).await?;
        Ok(related_names(table, &versions).into_iter().any(|name| known.contains_key(name)))
    }

    async fn forget_extra_rows(&self, sink: &str, table: &str) -> Result<(), ConnectorError> {
        self.change_extra_rows(sink, |known| known.retain(|name, _| name != table)).await
    }

    fn has_connector(&self, name: &str) -> bool {
        self.registry.properties(name).is_ok()
    }

    async fn edit_rebuilds(
        &self,
        sink: &str,
        edit: RebuildEdit<'_>,
    ) -> Result<RebuildLedger, ConnectorError> {
        let _guard = self.changing_rebuilds.lock().await;
        // Another server may have stored a request just now.
        self.status_log.catch_up().await.map_err(|error| log_error(&error))?;
        let stored = self.shared.audits.rebuilds(sink);

        let mut ledger = stored.clone();
        edit(&mut ledger);
        if ledger != stored {
            let record = Audits::rebuilds_record(&self.shared.worker.status_topic, sink, &ledger);
            self.status_log.write(record).await.map_err(|error| log_error(&error))?;
        }
        Ok(ledger)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::herder::test_support::{SINK, empty_herder};

    fn version(table: &str, id: &str, parents: &[&str]) -> TableDescription {
        let mut version = TableDescription { table: table.to_owned(), ..Default::default() };
        let parent = |table| serde_json::from_value(json!({ "table": table })).unwrap();
        version.identity.id = Some(id.to_owned());
        version.identity.parents = parents.iter().map(parent).collect();
        version
    }

    #[test]
    fn extra_rows_are_found_under_earlier_names_and_through_partitions() {
        let versions = [
            version("s.old", "1", &[]),
            version("s.new", "1", &[]),
            version("s.y2026", "2", &["s.events"]),
            version("s.y2027", "3", &["s.events"]),
        ];
        let names = |table| Vec::from_iter(related_names(table, &versions));

        assert_eq!(names("s.new"), ["s.new", "s.old"]);
        assert_eq!(names("s.y2026"), ["s.events", "s.y2026"]);
        assert_eq!(names("s.events"), ["s.events", "s.y2026", "s.y2027"]);
    }

    #[tokio::test]
    async fn a_new_sink_does_not_inherit_the_extra_rows_of_its_name() {
        let (_log, herder) = empty_herder().await;
        let evidence = &herder.evidence;
        let findings = ExtraRows::from([("s.t".to_owned(), 1)]);
        evidence.change_extra_rows(SINK, |known| *known = findings).await.unwrap();
        assert_eq!(herder.shared.audits.extra_rows(SINK).len(), 1);

        evidence.clear_removal_evidence(SINK).await.unwrap();
        assert!(herder.shared.audits.extra_rows(SINK).is_empty());
    }
}
