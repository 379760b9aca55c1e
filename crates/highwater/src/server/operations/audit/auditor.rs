//! Drives the audit of one sink, and stores its state after each step.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Instant;

use highwater_connector::text::shell_word;
use highwater_connector::{ConnectorError, TopicPartition};
use highwater_control::cluster::Cluster;
use highwater_control::error::{CommandError, Exit};
use highwater_control::host::Host;
use highwater_control::kind::{Settings, setting};
use highwater_control::server::Server;
use highwater_kafka::OffsetSpec;
use highwater_pipeline::audit::{
    AuditServer, Hindrance, Ledger, Observation, Schedule, Side, is_worth_storing, step,
};
use highwater_pipeline::lifecycle::is_changing;
use highwater_reports::{AUDIT_OVERVIEW, audit_overview, delay_of};
use highwater_worker::{EffectiveSettings, Worker};
use jiff::Timestamp;
use serde::Deserialize as _;
use serde_json::{Value, json};

use super::TICK;
use crate::server::operations::Operations;
use crate::server::operations::caller::{Caller, LocalApi};
use crate::server::operations::verify::{inputs, pipeline_of};

/// The member of a stored audit with its ledger. Another format needs another name, so that a
/// release which cannot read it begins again.
const LEDGER: &str = "ledger";

/// Enough for the transaction markers that can follow the last record of a trail.
const FETCH_BYTES: u32 = 16 << 10;

/// The facts whose change gives a failed step, or a rejected login, another attempt.
#[derive(Default)]
struct Circumstances {
    /// The settings of the source and of the sink.
    settings: [Settings; 2],
    /// The times since which their tasks have had their states.
    tasks_since: [Value; 2],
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
    circumstances: Circumstances,
}

impl Auditor {
    pub(super) fn new(operations: &Arc<Operations>, cluster: &Arc<Cluster>, sink: &str) -> Self {
        Self {
            operations: Arc::clone(operations),
            cluster: Arc::clone(cluster),
            sink: sink.to_owned(),
            stored: None,
            stored_at: Instant::now(),
            ledger: Ledger::default(),
            is_changed: false,
            schedule: Schedule::default(),
            circumstances: Circumstances::default(),
        }
    }

    pub(super) async fn run(mut self) {
        let Some(caller) = Caller::server(&self.operations) else { return };
        loop {
            if let Err(error) = Box::pin(self.tick(&caller)).await {
                let (sink, error) = (&self.sink, error.what);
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
            return Ok(());
        }
        self.refresh(source.as_deref(), settings);
        let (cluster, sink) = (Arc::clone(&self.cluster), self.sink.clone());
        let view = SinkView {
            api: LocalApi { caller, operator: &() },
            worker,
            cluster: &cluster,
            source: source.as_deref(),
            sink: &sink,
            secrets: RefCell::default(),
        };
        // A step can wait for long, so changed settings void the stored result before it begins.
        self.store(&view).await?;
        if self.stored.is_some()
            && view.check_running().is_ok()
            && self.schedule.allows_step(Instant::now())
            && self.ledger.has_work(&self.schedule, Timestamp::now().as_millisecond())
        {
            step(&view, &mut self.ledger, &mut self.schedule).await;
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

    /// Takes over the stored state and the current settings.
    fn refresh(&mut self, source: Option<&str>, sink_settings: Settings) {
        if !self.is_current() {
            self.load();
        }
        let worker = &self.operations.worker;
        let since = |name: &str| {
            let status = worker.summary(name).map(|summary| summary.status).unwrap_or_default();
            status["tasks"][0]["highwater"]["since"].clone()
        };
        let source = source.unwrap_or_default();
        let circumstances = Circumstances {
            settings: [worker.given_settings(source).unwrap_or_default(), sink_settings],
            tasks_since: [since(source), since(&self.sink)],
        };
        if circumstances.settings != self.circumstances.settings {
            self.schedule = Schedule::default();
        }
        for side in [Side::Source, Side::Sink] {
            if circumstances.tasks_since[side as usize]
                != self.circumstances.tasks_since[side as usize]
            {
                self.schedule.note_restart(side);
            }
        }
        self.is_changed |= self.ledger.adopt(circumstances.settings.each_ref());
        self.circumstances = circumstances;
    }

    /// Stores the state if it has changed.
    async fn store(&mut self, view: &SinkView<'_>) -> Result<(), ConnectorError> {
        let mut overview = self.ledger.overview();
        let hindrance = view.check_running().err().or_else(|| self.schedule.hindrance().cloned());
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
            let (sink, tables) = (view.sink, overview.different);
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

/// The server as the audit of one sink sees it.
struct SinkView<'a> {
    api: LocalApi<'a>,
    worker: &'a Worker,
    cluster: &'a Cluster,
    source: Option<&'a str>,
    sink: &'a str,
    /// The settings whose secrets the step uses.
    secrets: RefCell<Vec<EffectiveSettings>>,
}

impl SinkView<'_> {
    fn reason(&self, hindrance: Hindrance) -> String {
        match hindrance {
            Hindrance::Waiting(reason) | Hindrance::Obstacle(reason) => reason,
            Hindrance::Failed(what) => format!("a step has failed: {what}"),
            Hindrance::Login(side, what) => {
                let name =
                    shell_word(self.source.filter(|_| side == Side::Source).unwrap_or(self.sink));
                format!(
                    "the login of connector {name} was rejected: {what}; correct its password, or run \
                     highwater connector restart {name}"
                )
            }
        }
    }
}

fn failed(error: ConnectorError) -> Hindrance {
    Hindrance::Failed(error.what)
}

impl AuditServer for SinkView<'_> {
    fn api(&self) -> &dyn Server {
        &self.api
    }

    fn host(&self) -> &Host {
        &self.api.caller.operations.host
    }

    fn check_running(&self) -> Result<(), Hindrance> {
        for name in self.source.into_iter().chain([self.sink]) {
            let delay =
                self.worker.summary(name).map_or(Some("deleted".to_owned()), |it| delay_of(&it));
            if let Some(state) = delay {
                return Err(Hindrance::Waiting(format!("connector {name} has the state {state}")));
            }
        }
        let record = self.source.and_then(|name| self.worker.pipeline_records().remove(name));
        if record.as_ref().is_some_and(is_changing) {
            return Err(Hindrance::Waiting("a change of the pipeline has not finished".to_owned()));
        }
        Ok(())
    }

    fn redact(&self, text: &str) -> String {
        self.secrets.borrow().iter().fold(text.to_owned(), |text, settings| settings.redact(&text))
    }

    async fn observe(&self) -> Result<Observation, Hindrance> {
        let inputs = inputs(self.worker, self.sink).await?;
        let pipeline = pipeline_of(&self.api.caller.operations.kinds, self.sink, &inputs)
            .map_err(|error| Hindrance::Obstacle(error.what))?;
        let (name, trail) = (pipeline.names().source, setting(&inputs.settings.resolved, "topics"));
        let position = self.worker.trail_position(self.sink, name, trail).await.map_err(failed)?;
        let source = self.worker.current_settings(name).await.map_err(failed)?;
        let sink = self.worker.current_settings(self.sink).await.map_err(failed)?;
        let settings = [source.resolved.clone(), sink.resolved.clone()];
        self.secrets.replace(vec![source, sink]);
        Ok(Observation { pipeline, settings, captured: position.captured })
    }

    async fn trail_end(&self, trail: &str) -> Result<u64, CommandError> {
        let end = self.cluster.reader.list_offset(trail, 0, OffsetSpec::Latest).await?;
        let unknown =
            || CommandError::unchanged(Exit::Failed, "KAFKA_FAILED", "the trail has no end offset");
        end.map(|end| end.offset.unsigned_abs()).ok_or_else(unknown)
    }

    /// Asks only the log, because the sink may run on another server.
    async fn has_confirmed(&self, trail: &str, end: u64) -> Result<bool, CommandError> {
        let group = self.worker.summary(self.sink).and_then(|summary| summary.topics.group);
        let Some(group) = group else { return Ok(false) };
        let committed = self.cluster.admin.group_offsets(&group).await?;
        let Some(&confirmed) = committed.get(&TopicPartition::new(trail, 0)) else {
            return Ok(end == 0);
        };
        if confirmed.unsigned_abs() >= end {
            return Ok(true);
        }
        // The sink's offset does not pass a transaction marker at the end of the trail.
        let rest = self.cluster.reader.fetch(trail, 0, confirmed, FETCH_BYTES).await?;
        let next = rest.records.first().map_or(rest.next_offset, |record| record.offset);
        Ok(next.unsigned_abs() >= end)
    }
}
