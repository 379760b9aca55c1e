//! Applies requests and Debezium's signals to the snapshot jobs.

use highwater_cdc::debezium::{Action, Signal};
use highwater_cdc::filter::Patterns;
use highwater_cdc::snapshot::{self, Request};

use super::Engine;
use crate::delivery::Table;
use crate::delivery::state::Job;
use crate::error::Result;
use crate::settings::check_condition;

impl Engine {
    /// Processes the new records in the signal topics: Highwater's own topic, and then Debezium's
    /// if one is configured.
    pub(super) async fn take_signals(&mut self) -> Result<()> {
        for index in 0..self.signals.len() {
            while let Ok(record) = self.signals[index].1.records.try_recv() {
                // A request may name a table whose capture instance is new.
                self.follow_catalog().await?;
                let (topic, value) =
                    (self.signals[index].0.clone(), record.value.unwrap_or_default());
                self.state.header_mut().signals.insert(topic, record.offset + 1);
                if index == 0 {
                    self.take_request(snapshot::Signal::read(&value));
                } else if record.key.as_deref() == Some(self.settings.prefix.as_bytes()) {
                    // Connectors may share Debezium's topic, so the key names one.
                    self.take_signal(Signal::of_record(&value));
                }
            }
        }
        Ok(())
    }

    fn take_request(&mut self, snapshot::Signal { id, request, .. }: snapshot::Signal) {
        match request {
            Ok(Request::Snapshot { tables, predicate }) => {
                tables.iter().for_each(|table| self.queue(&id, table, predicate.clone()));
            }
            Ok(Request::Stop) => self.cancel(&Patterns::default()),
            _ => tracing::warn!(id, "ignoring a signal that is not a snapshot request"),
        }
    }

    /// Returns true if a pattern matches the table, with or without its database. Debezium's
    /// patterns match `database.schema.table`.
    fn matches(&self, patterns: &Patterns, table: &Table) -> bool {
        let name = table.name.plain();
        patterns.matches(&self.settings.full_name(&name)) || patterns.matches(&name)
    }

    pub(super) fn take_signal(&mut self, Signal { id, action }: Signal) {
        match action {
            Ok(Action::Snapshot { names, tables, conditions }) => {
                let found = self.tables.values().filter(|table| self.matches(&tables, table));
                let found = found.map(|table| {
                    let condition = conditions.iter().find(|it| self.matches(&it.0, table));
                    (table.id.clone(), condition.map(|it| it.1.clone()))
                });
                let found: Vec<_> = found.collect();
                if found.is_empty() {
                    tracing::warn!(id, "no captured table of this database matches {names:?}");
                }
                found.into_iter().for_each(|(table, condition)| self.queue(&id, &table, condition));
            }
            Ok(Action::Stop(tables)) => self.cancel(&tables),
            Ok(Action::Pause) => self.state.header_mut().is_paused = true,
            Ok(Action::Resume) => self.state.header_mut().is_paused = false,
            Ok(Action::Log(message)) => tracing::info!(id, "signal: {}", message.escape_debug()),
            Ok(Action::None) => {}
            Err(reason) => tracing::warn!(id, "a signal is ignored, because {reason}"),
        }
    }

    fn queue(&mut self, id: &str, table: &str, condition: Option<String>) {
        if let Err(fault) = condition.as_deref().map_or(Ok(()), check_condition) {
            tracing::warn!(id, "a signal is ignored, because its condition {fault}");
        } else if self.tables.contains_key(table) {
            tracing::info!(request = id, "a snapshot of {table} was requested");
            let job = Job {
                request: Some(id.to_owned()),
                condition,
                has_old_keys: true,
                ..Job::default()
            };
            self.state.table_mut(table).jobs.push_back(job);
        }
    }

    /// Cancels the jobs of some tables, or of all. A first snapshot cannot be cancelled.
    fn cancel(&mut self, patterns: &Patterns) {
        let waiting = self.state.waiting().filter_map(|(name, _)| self.tables.get(name));
        let named = waiting.filter(|table| patterns.is_empty() || self.matches(patterns, table));
        for name in named.map(|table| table.id.clone()).collect::<Vec<_>>() {
            while self.state.table_mut(&name).jobs.front().is_some_and(|job| !job.is_first) {
                self.end_job(&name, "cancelled", None);
                self.offset.reading.take_if(|it| it.table == name);
            }
            self.state.table_mut(&name).jobs.truncate(1);
        }
    }
}
