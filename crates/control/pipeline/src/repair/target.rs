//! Reads the facts about the target that would make a repair harmful.

use std::collections::BTreeSet;

use highwater_api::target::{SinkTarget, TableState};
use highwater_connector::remedy::Advice;
use highwater_pipeline_traits::Client;
use highwater_pipeline_traits::endpoint::STATEMENT_TIMEOUT;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::server::{fetch, own_path};
use highwater_verify::{Database, TableName, TableReport};

use crate::audit::{AuditServer, Observation, scope};
use crate::waiting::catch_up::through_outage;

/// The facts about the copies that differ. Each set has names in the target.
#[derive(Default)]
pub(super) struct TargetHazards {
    pub(super) is_cut_over: bool,
    /// The tables that another connector writes too.
    pub(super) shared: BTreeSet<TableName>,
    /// The tables with a unique index besides their key.
    pub(super) unique: BTreeSet<TableName>,
    /// The tables that an enforced foreign key links to a differing one, so that the order of their
    /// rows would matter.
    pub(super) linked: BTreeSet<TableName>,
    /// The source's names of the tables that the sink reports as incomplete until a whole snapshot.
    pub(super) stale: BTreeSet<String>,
}

impl TargetHazards {
    /// `database` is the name of the source's database, if it can be cut over.
    pub(super) async fn read(
        server: &impl AuditServer,
        observation: &Observation,
        database: Option<&str>,
        different: &[&TableReport],
    ) -> Result<Self, CommandError> {
        let sink = observation.pipeline.names().sink;
        let path = own_path(sink, "/target");
        let stale =
            through_outage(async || stale_tables(fetch(server.api(), &path).await?)).await?;
        let mut hazards = Self { stale, ..Self::default() };

        // A Kafka destination reports its kept rows only in its status.
        let status = Client::new(server.api()).status(sink).await?;
        for tables in status.tasks.iter().filter_map(|task| task.fact("tables_with_kept_rows")) {
            hazards.stale.extend(tables.split(", ").map(str::to_owned));
        }

        let verifier = observation.pipeline.verifier(server.host(), &observation.settings[1])?;
        let Some(address) = verifier.address() else { return Ok(hazards) };
        let mut target = Database::connect(address, "target", STATEMENT_TIMEOUT).await?;
        // The comparison may be older than the cut-over.
        if let Some(database) = database {
            hazards.is_cut_over = verifier.is_cut_over(&mut target, database, sink).await;
        }

        let names: Vec<_> = different.iter().map(|report| report.target.clone()).collect();
        for name in &names {
            if verifier.is_shared(&mut target, name, sink).await? {
                hazards.shared.insert(name.clone());
            }
            if target.has_other_unique_index(name).await? {
                hazards.unique.insert(name.clone());
            }
        }

        if !names.is_empty() && scope::enforces_foreign_keys(&observation.connectors()) {
            for link in target.foreign_keys(&names).await? {
                if names.contains(&link.table) && names.contains(&link.parent) {
                    hazards.linked.extend([link.table, link.parent]);
                }
            }
        }
        Ok(hazards)
    }
}

/// Fails if the server could not read the sink's progress, because it then reports no table as stale.
fn stale_tables(report: SinkTarget) -> Result<BTreeSet<String>, CommandError> {
    if let Some(error) = report.feeds.iter().find_map(|feed| feed.error.as_ref()) {
        let details = error.details();
        let failure = CommandError::unchanged(Exit::Unreachable, &details.code, details.what);
        return Err(failure.remedy(Advice::in_object(error.members())));
    }

    let tables = report.feeds.into_iter().flat_map(|feed| feed.tables);
    Ok(tables.filter(|it| it.state == TableState::Stale).map(|it| it.table).collect())
}

#[cfg(test)]
mod tests {
    use highwater_api::problem::ErrorObject;
    use highwater_api::target::TargetFeed;

    use super::*;

    #[test]
    fn a_report_without_progress_does_not_prove_that_no_table_is_stale() {
        let report = |error| SinkTarget {
            feeds: vec![TargetFeed { error, ..Default::default() }],
            ..Default::default()
        };
        assert_eq!(stale_tables(report(None)).unwrap(), BTreeSet::new());

        let cause = CommandError::new(Exit::Failed, "KAFKA_UNREACHABLE", "the log is busy");
        let error = stale_tables(report(Some(ErrorObject::of(cause)))).unwrap_err();
        assert_eq!((error.exit, error.code.as_str()), (Exit::Unreachable, "KAFKA_UNREACHABLE"));
    }
}
