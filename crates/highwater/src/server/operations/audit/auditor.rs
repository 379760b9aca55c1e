//! Drives the audit of one sink, and stores its state after each step.

use std::sync::Arc;
use std::time::Instant;

use highwater_connector::ConnectorError;
use highwater_pipeline::audit::{
    AuditServer as _, AuditSessions, AuditedState, Hindrance, Ledger, Schedule, Side,
    count_complaints, expect_progress, is_worth_storing, relist, step_with,
};
use highwater_pipeline::audited_extra_rows;
use highwater_pipeline_traits::ConnectorState;
use highwater_pipeline_traits::cluster::Cluster;
use highwater_pipeline_traits::kind::{Settings, setting};
use highwater_reports::{AUDIT_OVERVIEW, DetailedStatus, audit_overview};
use highwater_worker::note_extra_rows;
use jiff::Timestamp;
use serde::Deserialize as _;
use serde_json::{Value, json};

use super::TICK;
use crate::server::operations::Operations;
use crate::server::operations::caller::{Caller, LocalApi};
use crate::server::operations::sink_view::SinkView;

/// The JSON member of a stored audit that holds its ledger: the cursors and results for each table. A new
/// format needs a new name, so that a release which cannot read it restarts the audit.
const LEDGER: &str = "ledger";

/// The settings and task start times. When they change, a failed step or a rejected login is retried.
#[derive(Default)]
struct Circumstances {
    /// The settings of the source and of the sink.
    settings: [Settings; 2],
    /// The times since which their tasks have had their states.
    tasks_since: [Option<String>; 2],
}

pub(super) struct Auditor {
    operations: Arc<Operations>,
    cluster: Arc<Cluster>,
    sink: String,
    /// The stored state that `ledger` continues.
    stored: Option<Arc<Value>>,
    stored_at: Instant,
    ledger: Ledger,
    /// Whether `ledger` may differ from the stored one.
    is_changed: bool,
    schedule: Schedule,
    sessions: AuditSessions,
    circumstances: Circumstances,
    /// The number of the source's warnings and stale tables.
    complaints: usize,
}

impl Auditor {
    pub(super) fn new(
        operations: &Arc<Operations>,
        cluster: &Arc<Cluster>,
        sink: &str,
        sessions: AuditSessions,
    ) -> Self {
        Self {
            operations: Arc::clone(operations),
            cluster: Arc::clone(cluster),
            sink: sink.to_owned(),
            stored: None,
            stored_at: Instant::now(),
            ledger: Ledger::default(),
            is_changed: false,
            schedule: Schedule::default(),
            sessions,
            circumstances: Circumstances::default(),
            complaints: 0,
        }
    }

    pub(super) async fn run(mut self) {
        let Some(caller) = Caller::server(&self.operations) else { return };
        loop {
            if let Err(error) = Box::pin(self.tick(&caller)).await {
                let sink = &self.sink;
                let error = error.what;
                tracing::warn!(sink, error, "an audit's state could not be stored");
            }
            tokio::time::sleep(TICK).await;
        }
    }

    async fn tick(&mut self, caller: &Caller) -> Result<(), ConnectorError> {
        let worker = &caller.operations.worker;
        let settings = worker.given_settings(&self.sink).unwrap_or_default();
        let source = worker.writer_of(setting(&settings, "topics")).map(|(name, _)| name);
        if !worker.is_auditor(source.as_deref()) {
            self.sessions.close();
            return Ok(());
        }

        self.refresh(source.as_deref(), settings);
        let cluster = Arc::clone(&self.cluster);
        let sink = self.sink.clone();
        let view =
            SinkView::new(LocalApi { caller, operator: &() }, &cluster, source.as_deref(), &sink);
        let is_running = view.check_running().is_ok();
        if is_running {
            self.sessions.yield_to_shutdown().await;
        } else {
            self.sessions.close();
        }

        // Store first: changed settings invalidate the stored result, and the step can take a long time.
        self.store(&view).await?;

        let now = Timestamp::now().as_millisecond();
        if self.stored.is_some()
            && is_running
            && self.schedule.allows_step(Instant::now())
            && self.ledger.has_work(&self.schedule, now)
            && self.sessions.takes_turn(&self.ledger, &self.schedule, now)
        {
            step_with(&view, &mut self.ledger, &mut self.schedule, &mut self.sessions).await;
            self.is_changed = true;
            self.store(&view).await?;
        }
        Ok(())
    }

    /// Returns false if another server has stored a state, or if the sink has been recreated.
    fn is_current(&self) -> bool {
        let stored = self.operations.worker.audit(&self.sink);
        stored.as_ref().map(Arc::as_ptr) == self.stored.as_ref().map(Arc::as_ptr)
    }

    /// Reloads the stored state if it has changed, and adapts the audit to the current settings and statuses.
    fn refresh(&mut self, source: Option<&str>, sink_settings: Settings) {
        if !self.is_current() {
            self.load();
            self.sessions.close();
        }

        let worker = &self.operations.worker;
        let since = |name: &str| {
            let status = DetailedStatus::of(&worker.summary(name)?.status);
            status.tasks.first()?.details.since.clone()
        };
        let source = source.unwrap_or_default();
        let circumstances = Circumstances {
            settings: [worker.given_settings(source).unwrap_or_default(), sink_settings],
            tasks_since: [since(source), since(&self.sink)],
        };
        if circumstances.settings != self.circumstances.settings {
            self.schedule = Schedule::default();
            self.sessions.close();
        }

        for side in [Side::Source, Side::Sink] {
            if circumstances.tasks_since[side as usize]
                != self.circumstances.tasks_since[side as usize]
            {
                self.schedule.note_restart(side);
                // The task may have moved to another database server.
                self.sessions.close();
            }
        }

        self.is_changed |= self.ledger.adopt(circumstances.settings.each_ref());
        self.circumstances = circumstances;
        if let Some(source) = worker.summary(source) {
            self.is_changed |= self.ledger.note_doubts(&source.status);
            let complaints = count_complaints(&source.status);
            // The tables are listed again whenever the number of the source's warnings and stale tables changes.
            if std::mem::replace(&mut self.complaints, complaints) != complaints {
                relist(&mut self.ledger);
            }
        }
    }

    /// Stores the state if it has changed.
    async fn store(&mut self, view: &SinkView<'_>) -> Result<(), ConnectorError> {
        // The sink must know of extra rows before any status reports them.
        note_extra_rows(view.worker, view.sink, &audited_extra_rows(&self.ledger)).await?;

        let delay = view.check_running().err();
        let state = match delay {
            None => AuditedState::Running,
            Some(_) if is_suspended(view) => AuditedState::Suspended,
            Some(_) => AuditedState::Delayed,
        };
        let settings = &self.circumstances.settings[Side::Sink as usize];
        let now = Timestamp::now().as_millisecond();
        self.is_changed |= expect_progress(&mut self.ledger, &self.schedule, state, settings, now);

        let mut overview = self.ledger.overview();
        overview.inapplicable = matches!(self.schedule.hindrance(), Some(Hindrance::Obstacle(_)));
        let hindrance = delay.or_else(|| self.schedule.hindrance().cloned());
        overview.paused = hindrance.map(|hindrance| view.reason(hindrance));
        let before = self.stored.as_ref().and_then(|it| audit_overview(it, Timestamp::now()));
        let is_due = before.as_ref().is_none_or(|before| {
            (self.is_changed || before.paused != overview.paused)
                && is_worth_storing(before, &overview, self.stored_at.elapsed())
        });
        if !is_due || !self.is_current() || !view.worker.is_auditor(view.source) {
            return Ok(());
        }

        let state = json!({ AUDIT_OVERVIEW: overview, LEDGER: self.ledger });
        if self.stored.as_deref() != Some(&state) {
            view.worker.store_audit(view.sink, Some(&state)).await?;
            self.load();
            self.stored_at = Instant::now();
        }

        self.is_changed = false;
        if overview.different > before.map_or(0, |before| before.different) {
            let sink = view.sink;
            let tables = overview.different;
            tracing::warn!(
                sink,
                tables,
                "the audit found tables that differ; see highwater status"
            );
        }
        Ok(())
    }

    fn load(&mut self) {
        self.stored = self.operations.worker.audit(&self.sink);
        let ledger = self.stored.as_ref().and_then(|it| Ledger::deserialize(&it[LEDGER]).ok());
        self.ledger = ledger.unwrap_or_default();
    }
}

/// Returns true if a person has paused or stopped the sink or its source.
fn is_suspended(view: &SinkView<'_>) -> bool {
    let names = view.source.into_iter().chain([view.sink]);
    names.filter_map(|name| view.worker.summary(name)).any(|summary| {
        let status = DetailedStatus::of(&summary.status);
        status.connector.state.as_ref().is_some_and(ConnectorState::is_inactive)
    })
}
