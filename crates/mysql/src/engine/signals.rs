//! Applies requests and Debezium's signals to the snapshot jobs, and sends notifications.

use std::sync::Arc;

use highwater_cdc::debezium::side::Notification;
use highwater_cdc::debezium::{Action, Signal};
use highwater_cdc::filter::Patterns;
use highwater_cdc::settings::signals_topic;
use highwater_cdc::snapshot::{self, Request};
use highwater_connector::Position;

use super::Engine;
use crate::delivery::state::{Job, Known};
use crate::name::{TableName, check_condition};

impl Engine {
    /// Takes the records that have arrived in the topics of signals.
    pub(super) fn take_signals(&mut self) {
        for index in 0..self.signals.len() {
            while let Ok(record) = self.signals[index].1.records.try_recv() {
                let (topic, position) = (self.signals[index].0.clone(), self.position());
                let (is_own, value) = (
                    topic == signals_topic(&self.settings.prefix),
                    record.value.unwrap_or_default(),
                );
                self.state.header_mut().signals.insert(topic, record.offset + 1);
                if is_own {
                    self.take_request(snapshot::Signal::read(&value), &position);
                } else if record.key.as_deref() == Some(self.settings.prefix.as_bytes()) {
                    // Connectors may share Debezium's topic, so the key names one.
                    self.take_signal(Signal::of_record(&value), &position);
                }
            }
        }
    }

    fn take_request(
        &mut self,
        snapshot::Signal { id, request, .. }: snapshot::Signal,
        position: &Arc<dyn Position>,
    ) {
        match request {
            Ok(Request::Snapshot { tables, predicate })
                if predicate.as_deref().is_none_or(|it| check_condition(it).is_ok()) =>
            {
                let names = tables.iter().filter_map(|name| TableName::parse(name));
                let names = names.filter(|name| self.settings.filter.matches(name));
                self.queue(&id, names.map(|name| (name, predicate.clone())).collect(), position);
            }
            Ok(Request::Stop) => self.cancel(&id, &Patterns::default(), position),
            _ => tracing::warn!(id, "ignoring a signal that is not a snapshot request"),
        }
    }

    pub(super) fn take_signal(
        &mut self,
        Signal { id, action }: Signal,
        position: &Arc<dyn Position>,
    ) {
        if let Err(reason) = action.and_then(|action| self.apply(&id, action, position)) {
            tracing::warn!(id, "a signal is ignored, because {reason}");
        }
    }

    fn apply(
        &mut self,
        id: &str,
        action: Action,
        position: &Arc<dyn Position>,
    ) -> Result<(), String> {
        match action {
            Action::Snapshot { names, tables, conditions } => {
                conditions
                    .iter()
                    .try_for_each(|(_, it)| check_condition(it))
                    .map_err(|fault| format!("a filter {fault}"))?;
                let condition = |name: &TableName| {
                    conditions.iter().find(|it| it.0.matches(&name.plain())).map(|it| it.1.clone())
                };
                let found =
                    self.state.tables().iter().filter(|(name, it)| {
                        **it != Known::Sequence && tables.matches(&name.plain())
                    });
                let found: Vec<_> =
                    found.map(|(name, _)| (name.clone(), condition(name))).collect();
                if found.is_empty() {
                    return Err(format!("no captured table matches {}", names.join(", ")));
                }
                self.queue(id, found, position);
            }
            Action::Stop(tables) => self.cancel(id, &tables, position),
            Action::Pause | Action::Resume => {
                let is_paused = matches!(action, Action::Pause);
                self.state.header_mut().is_paused = is_paused;
                self.notify(
                    Some(id),
                    if is_paused { "PAUSED" } else { "RESUMED" },
                    Vec::new(),
                    position,
                );
            }
            Action::Log(message) => tracing::info!(id, "signal: {}", message.escape_debug()),
            Action::None => {}
        }
        Ok(())
    }

    fn queue(
        &mut self,
        id: &str,
        tables: Vec<(TableName, Option<String>)>,
        position: &Arc<dyn Position>,
    ) {
        let names = tables.iter().map(|it| it.0.plain()).collect::<Vec<_>>().join(",");
        tracing::info!(request = id, "a snapshot of {names} was requested");
        for (name, condition) in tables {
            let job = Job { request: Some(id.to_owned()), condition, ..Job::default() };
            self.state.change_snapshots(&name, |it| it.jobs.push_back(job));
        }
        self.notify(Some(id), "STARTED", vec![("data_collections", names)], position);
    }

    /// Cancels the jobs of some tables, or of all. A first snapshot cannot be cancelled.
    fn cancel(&mut self, id: &str, tables: &Patterns, position: &Arc<dyn Position>) {
        let names: Vec<TableName> = self
            .state
            .waiting()
            .filter(|it| tables.is_empty() || tables.matches(&it.plain()))
            .cloned()
            .collect();
        for name in &names {
            while self.state.job(name).is_some_and(|job| !job.is_first) {
                tracing::warn!(
                    request = id,
                    "the snapshot of {name} was cancelled and is incomplete"
                );
                self.state.end_job(name, "cancelled", None);
            }
            self.state.change_snapshots(name, |it| it.jobs.truncate(1));
        }
        let names = names.iter().map(TableName::plain).collect::<Vec<_>>().join(",");
        self.notify(Some(id), "ABORTED", vec![("data_collections", names)], position);
    }

    /// Ends a table's job, and reports it.
    pub(super) fn end_job(
        &mut self,
        name: &TableName,
        state: &str,
        failure: Option<String>,
        position: &Arc<dyn Position>,
    ) {
        let Job { request, rows, is_first, .. } = self.state.job(name).cloned().unwrap_or_default();
        self.state.end_job(name, state, failure);
        self.reading.take_if(|reading| reading.name == *name);
        tracing::info!(rows, "the snapshot of {name} ended as {state}");
        if request.is_none() && !is_first {
            return;
        }
        let status = match state {
            "completed" if rows == 0 && !is_first => "EMPTY",
            "completed" => "SUCCEEDED",
            _ => "SQL_EXCEPTION",
        };
        let data = vec![
            ("scanned_collection", name.plain()),
            ("total_rows_scanned", rows.to_string()),
            ("status", status.to_owned()),
        ];
        self.notify(request.as_deref(), "TABLE_SCAN_COMPLETED", data, position);
        let is_same = |job: &Job| job.request == request && job.is_first == is_first;
        if !self.state.waiting().any(|name| self.state.snapshots()[name].jobs.iter().any(is_same)) {
            self.notify(request.as_deref(), "COMPLETED", Vec::new(), position);
        }
    }

    pub(super) fn notify(
        &mut self,
        request: Option<&str>,
        kind: &'static str,
        data: Vec<(&'static str, String)>,
        position: &Arc<dyn Position>,
    ) {
        self.output
            .notify(&Notification { request: request.map(str::to_owned), kind, data }, position);
    }
}
