//! The source's `SourceConnector` implementation.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use async_trait::async_trait;
use highwater_connector::{
    Config, ConfigDef, ConnectorError, Finding, MovePlan, MoveTarget, OffsetChange, OffsetDecision,
    Position as _, Problem, RecordForm, Routing, SourceConnector, SourceOffset, SourcePartition,
    SourceTask, Topics,
};

use super::class_changes::Base;
use super::offset::{self, Offset};
use super::table::Table;
use super::task::TableTask;
use super::validation::{TableValidator, future_rows_soon};
use super::warnings::{self, Omissions};
use super::window::Cursor;
use super::{assignment, class_audit, keys, move_plan};
use crate::connection::Connection;
use crate::error::{Error, invalid};
use crate::instances::Instances;

type Properties = BTreeMap<String, String>;

/// A source that polls ServiceNow tables and views, with at-least-once delivery. Deletes are
/// emitted only for tables whose `deletes` setting is enabled.
pub struct ServiceNowSource {
    instances: Instances,
    definition: ConfigDef,
}

impl ServiceNowSource {
    /// Creates a source that shares the request limits in `instances`.
    pub fn new(instances: Instances) -> Self {
        Self { instances, definition: Self::definition() }
    }

    pub(crate) fn definition() -> ConfigDef {
        ConfigDef::new([crate::keys::KEYS, keys::KEYS].concat())
    }
}

fn task_properties(properties: &Properties, aliases: &[&str]) -> Properties {
    let mut own = properties.clone();
    own.insert(keys::TASK_TABLES.to_owned(), aliases.join(","));
    own
}

/// Validates an operator's request to change a table's offset. Returns the requested offset, or the
/// reason for rejecting it and advice on what to do instead.
fn validate_change(
    change: &OffsetChange,
    table: &Table,
) -> Result<Option<Offset>, (String, &'static str)> {
    let read = |wanted: &SourceOffset| {
        let stray = wanted.stray_field(&offset::FIELDS, change.current.as_ref());
        stray.map_or_else(|| Offset::completed(wanted, table), Err)
    };
    let wanted = change.wanted.as_ref().map(read).transpose();
    let wanted = wanted.map_err(|why| (why, "specify timestamp as yyyy-MM-dd HH:mm:ss, in UTC"))?;
    let current = change.current.as_ref().and_then(|it| Offset::parse(it, &table.fingerprint).ok());
    let cursors = |offset: &Option<Offset>| {
        offset.clone().map_or([None, None], |offset| [offset.cursor, offset.deletes])
    };
    let moves = cursors(&current).into_iter().zip(cursors(&wanted));
    for (kind, (from, to)) in ["rows", "deletes"].into_iter().zip(moves) {
        // Make the cursors comparable. One without an ID is positioned after its whole second, so `true` sorts last.
        let [from, to] = [from, to].map(|cursor| match cursor {
            Some(Cursor { second, id }) => (second, id.is_empty(), id),
            None => (table.start.minus(1), true, String::new()),
        });
        if to > from && !change.allow_skip {
            let what =
                format!("{kind} of {} from {} to {} would never be read", table.name, from.0, to.0);
            return Err((what, "to skip these rows, use --allow-skip"));
        }
    }

    if let Some(snapshot) = wanted.as_ref().and_then(|it| it.snapshot.as_ref()) {
        let invalid = |it: Problem| (format!("snapshot_where {}", it.message), "correct the query");
        table.snapshot(&snapshot.range).map_err(invalid)?;
    }
    Ok(wanted)
}

#[async_trait]
impl SourceConnector for ServiceNowSource {
    fn classes(&self) -> &'static [&'static str] {
        &[
            "io.highwater.servicenow.ServiceNowSourceConnector",
            "servicenow-source",
            "sh.oso.servicenow.source.ServiceNowSourceConnector",
            "ServiceNowSourceConnector",
        ]
    }

    fn version(&self) -> &'static str {
        env!("CARGO_PKG_VERSION")
    }

    fn config(&self) -> &ConfigDef {
        &self.definition
    }

    fn problems(&self, config: &Config) -> Vec<Problem> {
        Connection::read(config).and_then(|_| Table::all(config)).err().into_iter().collect()
    }

    fn tasks(
        &self,
        properties: &Properties,
        config: &Config,
        max: u32,
    ) -> Result<Vec<Properties>, ConnectorError> {
        let divided = assignment::divide(&config.list(keys::TABLES), max as usize);
        Ok(divided.iter().map(|aliases| task_properties(properties, aliases)).collect())
    }

    fn readers(&self, properties: &Properties, config: &Config) -> Vec<Properties> {
        match &config.list(keys::TASK_TABLES)[..] {
            [_] => Vec::new(),
            several => several.iter().map(|alias| task_properties(properties, &[alias])).collect(),
        }
    }

    fn partition(&self, config: &Config) -> SourcePartition {
        Table::first(config).map(|table| offset::partition(&table)).unwrap_or_default()
    }

    fn topics(&self, config: &Config) -> Topics {
        let topic = |alias| config.text(&format!("snow.table.{alias}.topic")).trim().to_owned();
        let routing = Routing::Shared(config.list(keys::TABLES).into_iter().map(topic).collect());
        Topics { routing, schema: None, side: Vec::new() }
    }

    fn form(&self) -> RecordForm {
        RecordForm::Values
    }

    fn fingerprint(&self, config: &Config) -> String {
        Table::first(config).map(|table| table.fingerprint).unwrap_or_default()
    }

    fn before_open_transaction(&self, _: &SourceOffset) -> Option<SourceOffset> {
        None
    }

    fn explain(&self, offset: &SourceOffset) -> Vec<String> {
        let describe_rows = |time| {
            format!(
                "Rows up to {time} UTC count as delivered; a restart rereads the overlap before that time."
            )
        };
        let deletes = |time| format!("Deletes up to {time} UTC count as delivered.");
        let rows = offset.text("timestamp");
        let deleted = offset.text("deletes_timestamp");
        rows.map(describe_rows).into_iter().chain(deleted.map(deletes)).collect()
    }

    async fn check_offset_change(
        &self,
        config: &Config,
        change: &OffsetChange,
    ) -> Result<OffsetDecision, ConnectorError> {
        let table = &Table::first(config).map_err(invalid)?;
        let refused =
            |what, remedy: &str| Ok(OffsetDecision::Refused { what, remedy: remedy.into() });
        let wanted = match validate_change(change, table) {
            Ok(wanted) => wanted,
            Err((what, remedy)) => return refused(what, remedy),
        };
        let latest = wanted.as_ref().and_then(|it| it.cursor.as_ref().max(it.deletes.as_ref()));
        if let Some(cursor) = latest.filter(|_| change.allow_skip) {
            let client = &self.instances.client(config, 1).map_err(invalid)?;
            let now = TableValidator { client, table }.sample().await.and_then(|_| client.now());
            let now = now.map_err(|error| table.failure(&error))?;
            if cursor.second > now {
                let what = format!(
                    "{} is in the future: the instance's current time is {now}",
                    cursor.second
                );
                return refused(what, "specify a time in the past, in UTC");
            }
        }
        Ok(OffsetDecision::Accepted(wanted.map(|wanted| wanted.offset())))
    }

    fn position_text(&self, offset: &SourceOffset) -> Option<String> {
        offset.text("timestamp").map(str::to_owned)
    }

    fn compare_offsets(&self, left: &SourceOffset, right: &SourceOffset) -> Option<Ordering> {
        move_plan::compare(left, right)
    }

    async fn plan_move(
        &self,
        config: &Config,
        current: Option<&SourceOffset>,
        target: &MoveTarget,
    ) -> Result<MovePlan, ConnectorError> {
        let wanted = move_plan::wanted(current, target)?;
        let change = OffsetChange { current: current.cloned(), wanted, allow_skip: true };
        let offset = self.check_offset_change(config, &change).await?.accepted()?;
        let table = Table::first(config).map_err(invalid)?;
        // The move skips rows exactly if it would be rejected without `--allow-skip`.
        let skips = validate_change(&OffsetChange { allow_skip: false, ..change }, &table).is_err();
        Ok(move_plan::described(&table, offset, skips))
    }

    async fn examine(
        &self,
        config: &Config,
        _: Option<&SourceOffset>,
    ) -> Result<Vec<Finding>, ConnectorError> {
        let table = &Table::first(config).map_err(invalid)?;
        let client = &self.instances.client(config, 1).map_err(invalid)?;
        let validator = TableValidator { client, table };
        let failure = |error| table.failure(&error);
        let sample = validator.sample().await.map_err(failure)?;
        validator.probe(&sample).await.map_err(failure)?;
        let hidden = validator.hidden_columns(&sample).await;
        // The running task has seen more rows than a sample can.
        let name = (config.connector().to_owned(), table.alias.clone());
        let mut findings = self.instances.warnings.lock().get(&name).cloned().unwrap_or_default();
        let hidden_rows = validator.hidden_rows().await;
        let mut delete_findings = Vec::new();
        if let Some(audit) = &table.audit() {
            let validator = TableValidator { client, table: audit };
            validator.sample().await.map_err(|error| failure(Error::Deletes(Box::new(error))))?;
            let hidden_rows = validator.hidden_rows().await;
            delete_findings = Omissions { hidden_rows, ..Omissions::default() }.findings(audit);
        }

        if table.follows_class_changes
            && matches!(Base::read(client, &table.name).await, Ok(Base::Table(_)))
        {
            delete_findings.push(class_audit::note(&table.name));
        }

        // This search can be slow and comes last, because any later request would have to wait for it.
        let future_rows = future_rows_soon(client, table).await.unwrap_or(0);
        let omissions = Omissions { hidden_rows, future_rows, ..Omissions::default() };
        let mut sampled = omissions.findings(table);
        sampled.extend(delete_findings);
        // Leave out what the running task has already reported.
        sampled.retain(|new| findings.iter().all(|known| known.remedy != new.remedy));
        findings.extend(sampled);
        if !hidden.is_empty() {
            let what = format!("rows of {} are returned without {}", table.name, hidden.join(", "));
            findings.push(warnings::hidden_columns(what, table));
        }
        findings.extend(warnings::of_aliases(config, table));
        Ok(findings)
    }

    fn task(&self, config: &Config) -> Result<Box<dyn SourceTask>, ConnectorError> {
        let table = Table::first(config).map_err(invalid)?;
        Ok(Box::new(TableTask::new(self.instances.clone(), config.clone(), table)))
    }
}
