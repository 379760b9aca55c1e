//! The `snapshot` and `snapshot-cancel` actions of `highwater snapshot`, written as signals.

use std::collections::BTreeSet;

use highwater_cdc::snapshot::check_condition;
use highwater_connector::remedy::{Action, Advice};
use highwater_connector::{ConnectorError, Generation, Outcome};
use serde::Deserialize;
use serde_json::json;

use super::invalid;
use super::resnapshot::{captured, resolve};
use super::signal::{SNAPSHOT, Signal};
use crate::engine::predicate_fault;
use crate::mining::MiningError;
use crate::session_factory::{self, Sessions};
use crate::settings::Settings;
use crate::{OracleError, Session, SessionError};

/// Arguments of the `snapshot` action.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SnapshotAction {
    tables: Vec<String>,
    #[serde(rename = "where")]
    condition: Option<String>,
}

impl SnapshotAction {
    pub(super) fn outcome(
        self,
        sessions: &dyn Sessions,
        settings: &Settings,
    ) -> Result<Outcome, ConnectorError> {
        if self.tables.is_empty() {
            let remedy = Advice::from(Action::snapshot("TABLE"));
            return Err(invalid("the request does not specify any tables", remedy));
        }

        self.condition.as_deref().map_or(Ok(()), check_condition).map_err(|fault| {
            invalid(
                format!("the condition {fault}"),
                "specify a single SQL condition, without WHERE",
            )
        })?;
        let (mut session, captured) =
            session_factory::with_new_session(sessions, settings, |session| {
                captured(session, settings)
            })?;
        let tables = self.tables.iter().map(|name| resolve(&captured, name.trim()));
        let tables = Vec::from_iter(tables.collect::<Result<BTreeSet<_>, _>>()?);
        if let Some(condition) = &self.condition {
            check_partial_read(&mut *session, settings, &tables, condition)?;
        }

        let id = Generation::mint().to_string();
        let answer = json!({ "request": id, "tables": tables });
        let signal =
            Signal { kind: SNAPSHOT.to_owned(), tables, predicate: self.condition, reason: None };
        Ok(Outcome { answer, ..signal.outcome_as(&id, settings)? })
    }
}

/// Rejects a condition that the database cannot run, and one for a table without a key.
fn check_partial_read(
    session: &mut dyn Session,
    settings: &Settings,
    names: &[String],
    condition: &str,
) -> Result<(), ConnectorError> {
    let failed = |error: SessionError| OracleError::from(MiningError::from(error));
    let tables = session.table_objects().map_err(failed)?.into_iter().map(|object| object.table);
    for table in tables.filter(|it| names.contains(&it.to_string())).collect::<BTreeSet<_>>() {
        // The task reports a table that has been dropped, or whose key it rejects.
        let Some(layout) = session.layout(&table).map_err(failed)? else { continue };
        let key = settings.keys.choose(&layout, |_| false);
        if key.is_ok_and(|key| !settings.debezium.has_key(&table, &key, &layout.columns)) {
            let what = format!("{table} has no key, so consumers would get the rows twice");
            return Err(invalid(what, "request the whole table, without a condition"));
        }
        if let Some(fault) = predicate_fault(session, &table, condition).map_err(failed)? {
            let what = format!("the condition is invalid for {table}: {fault}");
            return Err(invalid(what, "correct the condition"));
        }
    }
    Ok(())
}

/// The `snapshot-cancel` action, which has no arguments.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct CancelSnapshotAction {}

impl CancelSnapshotAction {
    pub(super) fn outcome(self, settings: &Settings) -> Result<Outcome, ConnectorError> {
        let id = Generation::mint().to_string();
        let stop = Signal { kind: "snapshot-stop".to_owned(), ..Signal::default() };
        let writes = stop.outcome_as(&id, settings)?.writes;
        // The first signal ends the running snapshot, and the second the one that waited for it.
        Ok(Outcome { writes: [writes.clone(), writes].concat(), answer: json!({ "request": id }) })
    }
}
