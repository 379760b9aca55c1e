//! `highwater oracle signal`: writes a record to the signal topic, which the task answers with an
//! event.

use highwater_connector::remedy::{Action, DISCARDS};
use highwater_connector::{ActionWrite, ConnectorError, Generation, Outcome, SourceOffset, advice};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::invalid;
use crate::settings::Settings;
use crate::snapshot::SnapshotMode;

/// The type name of the snapshot signal, which is the only signal that takes a list of tables.
pub(super) const SNAPSHOT: &str = "snapshot";

const TYPES: [&str; 6] =
    [SNAPSHOT, "snapshot-pause", "snapshot-resume", "snapshot-stop", "refresh-tables", "log-state"];

/// Fails if the task would ignore a signal: in `snapshot_only` mode, or before the first offset is
/// stored. An operator relies on a requested snapshot, so it must not be dropped silently.
pub(super) fn check_signals_are_read(
    settings: &Settings,
    offset: Option<&SourceOffset>,
) -> Result<(), ConnectorError> {
    match (settings.snapshot.mode, offset) {
        (SnapshotMode::Only, _) => Err(invalid(
            "signals are not read with cdc.snapshot.mode=snapshot_only",
            format!(
                "to take another snapshot, {DISCARDS}, stop the connector, delete its offset and resume it"
            ),
        )),
        (_, None) => Err(invalid(
            "the connector has not stored an offset yet, and signals sent before its first start are ignored",
            advice!(
                "retry when the connector is running; if it cannot start at cdc.start.scn, start \
                 over: {}",
                Action::set_all(&[("cdc.start.scn", "0"), ("cdc.snapshot.mode", "initial")])
            ),
        )),
        _ => Ok(()),
    }
}

/// Arguments of the `signal` action.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Signal {
    #[serde(rename = "type")]
    pub(super) kind: String,
    pub(super) tables: Vec<String>,
    pub(super) predicate: Option<String>,
    pub(super) reason: Option<String>,
}

impl Signal {
    pub(super) fn outcome(&self, settings: &Settings) -> Result<Outcome, ConnectorError> {
        self.outcome_as(&Generation::mint().to_string(), settings)
    }

    /// Plans the write of this signal to the signal topic, using the given signal ID.
    pub(super) fn outcome_as(
        &self,
        id: &str,
        settings: &Settings,
    ) -> Result<Outcome, ConnectorError> {
        self.check()?;
        let signal = json!({ "id": id, "type": self.kind, "data": self.data() });
        let topics = &settings.topics;
        let record = ActionWrite::Record {
            topic: topics.signals.to_string(),
            key: settings.records.prefix.clone().into(),
            value: signal.to_string().into(),
        };
        let answer =
            json!({ "signal": signal, "topic": *topics.signals, "answered_in": *topics.ops });
        Ok(Outcome { writes: vec![record], answer })
    }

    /// Rejects immediately a signal that the task would answer with `unknown` or `invalid`.
    fn check(&self) -> Result<(), ConnectorError> {
        let kind = self.kind.as_str();
        let has_data = !self.tables.is_empty() || self.predicate.is_some();
        if !TYPES.contains(&kind) {
            let remedy = format!("use one of {}", TYPES.join(", "));
            Err(invalid(format!("unknown signal {kind:?}"), remedy))
        } else if kind == SNAPSHOT && self.tables.is_empty() {
            Err(invalid(
                "the snapshot signal does not specify any tables",
                "specify the tables with --tables",
            ))
        } else if kind != SNAPSHOT && has_data {
            Err(invalid(
                format!("{kind} does not accept tables or a predicate"),
                "omit the tables and the \
                 predicate",
            ))
        } else {
            Ok(())
        }
    }

    fn data(&self) -> Map<String, Value> {
        let members = [
            ("tables", (!self.tables.is_empty()).then(|| json!(self.tables))),
            ("predicate", self.predicate.as_deref().map(Value::from)),
            ("reason", self.reason.as_deref().map(Value::from)),
        ];
        members.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect()
    }
}
