//! Repairs the differences that a comparison has found, through the trail and for one sink.
//!
//! `choice` decides what is read of each table. [`plan`] asks the source and the `target`, and
//! [`run`] sends the requests. Only a later comparison shows whether a repair has succeeded.
//! `recheck` limits that comparison to the repaired keys. `documents` adds the tables that are nested in others.
//! `rebuild` is for a table that is stopped, or whose settings have changed.

mod choice;
mod documents;
mod rebuild;
mod recheck;
mod target;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use highwater_api::repair::{RepairMethod, TableRepair};
use highwater_cdc::repair::Repair;
use highwater_connector::advice;
use highwater_connector::remedy::{Action, Advice, DISCARDS};
use highwater_pipeline_traits::endpoint::STATEMENT_TIMEOUT;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::DocumentOutline;
use highwater_pipeline_traits::selection::{Narrowing, qualified};
use highwater_pipeline_traits::text::{safe, shell_word};
use highwater_pipeline_traits::{Client, ConnectorState};
use highwater_verify::{Database, TableReport, shaped_key};

use self::choice::{ListedRows, RepairChoice, RowReads, TableCircumstances, choose, needs_repair};
use self::documents::tables_of_differing_members;
use self::target::TargetHazards;
use crate::audit::{AuditServer, Hindrance, Observation, scope};
use crate::verify::Findings;
use crate::verify::advice::{advice, may_hide_rows, obstacle};
pub(crate) use crate::verify::pipeline::rebuild_tables;
use crate::verify::stops::table_stops;
use crate::waiting::halted;
pub use rebuild::check_rebuild;
pub use recheck::{is_by_key, recheck_repaired};

/// The error code for a repair that the pipeline's state or settings do not allow.
pub const REFUSED: &str = "REPAIR_REFUSED";

const SHARED_TABLE_REASON: &str = "other tables or connectors write to the same table";
/// The setting that makes a sink suspend the foreign keys of its target.
const SUSPENSION: &str = "foreign.key.suspend.enabled";

const HIDDEN_ROWS: &str = " Rows that an access rule hides from the source's user are removed too.";

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A planned repair. It has the keys of rows.
#[derive(Default)]
pub struct Plan {
    /// The step for each table that differs.
    pub tables: Vec<TableRepair>,
    /// The requests for each captured table, in their order.
    requests: BTreeMap<String, VecDeque<Repair>>,
}

/// Returns the error for a repair that cannot be planned.
pub fn refused(what: impl Into<String>, remedy: impl Into<Advice>) -> CommandError {
    CommandError::unchanged(Exit::Refused, REFUSED, what).remedy(remedy.into())
}

fn cut_over_error() -> CommandError {
    let what = "the target has been cut over, so its own rows may be the right ones";
    refused(what, "correct the rows in the target, if they are wrong".to_owned())
}

fn repair_failed(hindrance: Hindrance) -> CommandError {
    let (Hindrance::Waiting(what)
    | Hindrance::Obstacle(what)
    | Hindrance::Failed(what)
    | Hindrance::Login(_, what)) = hindrance;
    CommandError::new(Exit::Failed, "REPAIR_FAILED", what)
        .kept("the rows that were already repaired")
        .remedy(advice!("check <command>highwater status</command>, and repair again"))
}

/// Plans the repair of a comparison's differences. Changes nothing.
pub async fn plan(server: &impl AuditServer, findings: &Findings) -> Result<Plan, CommandError> {
    let observation = server.observe().await.map_err(repair_failed)?;
    let pipeline = observation.connectors();
    let Findings { comparison, all, .. } = findings;
    let different: Vec<_> = comparison.reports.iter().filter(|it| needs_repair(it)).collect();
    // A table may have stopped since the comparison.
    let stops = table_stops(server.api(), &pipeline.sink.name).await?;
    let Some(all_rows) = observation.pipeline.repair_condition else {
        let what = "this source cannot read a table again for only one destination";
        let remedy = advice(&pipeline, all, &stops, &different).text.map(|text| safe(text));
        return if different.is_empty() { Ok(Plan::default()) } else { Err(refused(what, remedy)) };
    };

    // A MySQL session can read every captured database.
    let mut source = match observation.pipeline.addresses(&observation.settings[0])?.first() {
        Some(address) => Some(Database::connect(address, "source", STATEMENT_TIMEOUT).await?),
        None if observation.pipeline.reads_rows() => None,
        None => return Ok(Plan::default()),
    };
    let database = source.as_ref().map(|source| source.name.as_str());
    let hazards = TargetHazards::read(server, &observation, database, &different).await?;
    if comparison.is_cut_over || hazards.is_cut_over {
        return Err(cut_over_error());
    } else if let Some(reason) = scope::obstacle(&pipeline, &observation.captured) {
        let source = shell_word(&pipeline.source.name);
        let what = format!("the copy may differ on purpose, because {reason}");
        let remedy = advice!(
            "to copy a table again, {DISCARDS}, run <command>highwater snapshot {source} TABLE</command>"
        );
        return Err(refused(what, remedy));
    }

    let narrowing =
        Narrowing::load(server.api(), &pipeline.source.name, &pipeline.sink.config).await?;
    let documents = DocumentOutline::of_sink(&pipeline.sink.config);
    let mut nested = BTreeSet::new();
    let mut plan = Plan::default();
    for report in different {
        let names = scope::captured_names(&report.source, all, &observation.captured);
        let writers = comparison.reports.iter().filter(|other| other.target == report.target);
        let is_shared = writers.count() > 1 || hazards.shared.contains(&report.target);
        let foreign_key_obstacle = hazards.linked.contains(&report.target).then(|| {
            format!(
                "a foreign key of the target could stop the sink; first run {}",
                Action::set(SUSPENSION, true).of(&pipeline.sink.name)
            )
        });
        let mut circumstances = TableCircumstances {
            obstacle: obstacle(&pipeline, &stops, report, !names.is_empty())
                .map(|it| it.to_string())
                .or(foreign_key_obstacle),
            reason_to_keep_extra: is_shared
                .then_some(SHARED_TABLE_REASON)
                .or_else(|| scope::kept_rows(&pipeline)),
            has_key: names.iter().all(|name| observation.pipeline.record_key(name).is_some()),
            has_unique_index: hazards.unique.contains(&report.target),
            is_stale: names.iter().any(|name| hazards.stale.contains(name)),
            rows: None,
        };
        // Single rows are read only if the report lists every difference, by a key that is not masked.
        if circumstances.obstacle.is_none()
            && circumstances.has_key
            && let Some(mut listed) = ListedRows::of(report)
            && !narrowing.shapes().masks_any(&report.source, &listed.columns)
        {
            let may_remove = circumstances.reason_to_keep_extra.is_none();
            if let Some(source) = &mut source {
                listed.settle(may_remove);
                circumstances.rows =
                    row_reads(source, &observation, &narrowing, &names, report, listed).await?;
            } else if let Some(form) = observation.pipeline.form
                && observation.has_source_values
            {
                circumstances.rows = RowReads::of_kind(form.kind(), listed, may_remove);
            }
        }

        let choice = choose(report, circumstances);
        let mut step = choice.step(qualified(&report.source));
        step.sentence.extend((step.removes && may_hide_rows(&pipeline)).then_some(HIDDEN_ROWS));
        if step.method != RepairMethod::None {
            nested.extend(tables_of_differing_members(&documents, report));
        }
        plan.tables.push(step);
        plan.add(&observation, &names, &choice, all_rows);
    }

    for table in nested {
        plan.add_nested(&observation, table);
    }
    Ok(plan)
}

/// Returns the conditions for the listed rows, or `None` if they cannot be addressed by their keys.
async fn row_reads(
    source: &mut Database,
    observation: &Observation,
    narrowing: &Narrowing,
    names: &[String],
    report: &TableReport,
    mut listed: ListedRows,
) -> Result<Option<RowReads>, CommandError> {
    let Some(key) =
        shaped_key(source, &report.source, &listed.columns, &narrowing.shapes()).await?
    else {
        return Ok(None);
    };

    // The comparison may be old. A row that the source has gained since then is only read.
    let absent = key.absent(source, &listed.extra).await?;
    listed.keep_extra(absent);
    let is_record_key = |name: &String| {
        observation.pipeline.record_key(name).is_some_and(|record_key| {
            record_key.len() == listed.columns.len()
                && listed.columns.iter().all(|it| record_key.contains(it))
        })
    };
    // The sink removes a row by its record key, so the compared key must have the same columns.
    let can_remove = observation.has_source_values && names.iter().all(is_record_key);
    if !can_remove && !listed.extra.is_empty() {
        return Ok(None);
    }
    Ok(RowReads::of(&key, listed))
}

impl Plan {
    /// Queues the requests for the captured tables `names`, which share one copy.
    fn add(
        &mut self,
        observation: &Observation,
        names: &[String],
        choice: &RepairChoice,
        all_rows: &str,
    ) {
        for name in names {
            let requests =
                choice.requests(names.len() > 1, all_rows, || observation.repair_of(name));
            let queue = self.requests.entry(name.clone()).or_default();
            // The partitions of a table that is captured as one can ask for the same read.
            let is_new = |new: &Repair| {
                !queue.iter().any(|it| it.condition == new.condition && it.removals == new.removals)
            };
            let requests: Vec<_> = requests.into_iter().filter(is_new).collect();
            queue.extend(requests);
        }
    }

    /// Queues a whole read of a table that is nested in differing documents, in place of any smaller one.
    fn add_nested(&mut self, observation: &Observation, table: &str) {
        self.requests.insert(table.to_owned(), VecDeque::from([observation.repair_of(table)]));
        self.tables.retain(|step| step.table != table);
        self.tables.push(TableRepair {
            table: table.to_owned(),
            method: RepairMethod::Table,
            removes: true,
            sentence: "Read the whole table again, because its rows in documents differ."
                .to_owned(),
        });
    }

    /// Takes the requests in their order, in batches with one request for each of `limit` tables.
    fn batches(&mut self, limit: usize) -> Vec<Vec<Repair>> {
        let next = || {
            let requests = self.requests.values_mut().filter_map(VecDeque::pop_front);
            Some(Vec::from_iter(requests.take(limit.max(1)))).filter(|batch| !batch.is_empty())
        };
        std::iter::from_fn(next).collect()
    }
}

/// Sends the plan's requests, and waits until the source has written their rows to the trail. Fails
/// if a connector stops meanwhile.
pub async fn run(server: &impl AuditServer, plan: Plan) -> Result<(), CommandError> {
    let observation = server.observe().await.map_err(repair_failed)?;
    let names = observation.pipeline.names();
    tokio::select! {
        biased;
        error = halted(server.api(), names.source) => Err(error),
        error = halted(server.api(), names.sink) => Err(error),
        sent = send(server, plan, &observation) => sent.map_err(repair_failed),
    }
}

/// Sends the plan's requests in rounds, because a source queues only one read for each of a limited number of tables.
async fn send(
    server: &impl AuditServer,
    mut plan: Plan,
    initial: &Observation,
) -> Result<(), Hindrance> {
    let mut progress = server.api().operator().progress();
    let batches = plan.batches(initial.captured.request_limit);
    let rounds = batches.len();
    // The last round only waits.
    for (round, batch) in (1..).zip(batches.into_iter().chain([Vec::new()])) {
        let observation = loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let observation = server.observe().await?;
            if scope::is_idle(&observation.captured, |table| plan.requests.contains_key(table)) {
                break observation;
            }
        };
        if observation.settings != initial.settings {
            return Err(Hindrance::Obstacle("the pipeline's settings have changed".to_owned()));
        }

        // A sink that a cut-over has stopped would apply the records whenever it is resumed.
        let sink = observation.pipeline.names().sink;
        if Client::new(server.api()).status(sink).await?.connector.state != ConnectorState::Running
        {
            return Err(Hindrance::Obstacle(format!("destination {sink} is not running")));
        }

        for repair in batch {
            progress.say(&format!("repairing {}, part {round} of {rounds}", safe(&repair.table)));
            server.request_repair(&observation.captured, &repair).await?;
        }
    }
    Ok(())
}
