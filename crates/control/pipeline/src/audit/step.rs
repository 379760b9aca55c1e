//! One step of the audit: it compares ranges for a short time, after which the audit rests.
//!
//! A row is confirmed to differ only if the target keeps the same wrong value while it passes
//! several barriers, and the table's definition is still the same afterwards. The target passes a
//! barrier when it has every change that the source had committed before the barrier was requested.
//! A suspect is a row that has not been seen equal yet.

use std::collections::BTreeSet;
use std::time::{Duration, Instant, SystemTime};

use highwater_connector::advice;
use highwater_connector::remedy::Advice;
use highwater_connector::text::row_data;
use highwater_pipeline_traits::connector::Pipeline;
use highwater_pipeline_traits::kind::Verifier;
use highwater_pipeline_traits::selection::qualified;
use highwater_pipeline_traits::text::{cut, shell_word};
use highwater_verify::{
    Cause, CopiedTable, DifferenceKind, Error, JudgedRow, Listed, Matching, Sessions, Suspects,
    TablePair, TableReport, equal_small_tables,
};

use super::ledger::{Difference, DifferingRow, Gap, RangeResult, RowKind, TableLedger, TableWork};
use super::meter::BusyMeter;
use super::plan::AuditPlan;
use super::progress::AuditSpeed;
use super::schedule::{Pace, SuspectReads, watch_pause, worthwhile_after};
use super::sessions::{AuditPool, AuditSessions};
use super::whole_tables::WholeTableStep;
use super::{AuditServer, Hindrance, Ledger, Observation, Schedule, scope};
use crate::verify::advice::advice;
use crate::verify::stops::{TableStops, table_stops};
use crate::waiting::catch_up::{self, SHORT_POLL_INTERVAL};

/// One in this many parts of a step goes to the tables that have waited longest, whatever their size.
const STEP_PARTS: u32 = 5;
/// The server looks for due work once a second.
const MIN_REST: Duration = Duration::from_secs(1);

/// The busy time for one range's suspects, after which they get only the least number of reads.
const REREAD_TIME: Duration = Duration::from_secs(2);
/// The busy time that is counted for a barrier, at which the source connector checks its catalog.
pub(super) const BARRIER_COST: Duration = Duration::from_millis(50);
/// The time within which the target must pass a barrier, or reach the end of the trail.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(30);

/// The number of barriers through which a wrong value must last.
const BARRIERS: usize = 3;
const MAX_BARRIERS: usize = 5;

/// A range with more unequal rows than this is compared again in parts of `SMALL_RANGE` rows.
const MAX_SUSPECTS: usize = 1_000;
const SMALL_RANGE: u64 = 250;

/// These limits let the state of an audit fit into one record.
pub(super) const MAX_TABLES: usize = 5_000;
const MAX_ERROR_WIDTH: usize = 200;

/// Does the work that is due, records its results in `ledger`, and schedules the next step.
pub async fn step(server: &impl AuditServer, ledger: &mut Ledger, schedule: &mut Schedule) {
    step_with(server, ledger, schedule, &mut AuditPool::default().join()).await;
}

/// Does what [`step`] does, and keeps the sessions if more work is due.
pub async fn step_with(
    server: &impl AuditServer,
    ledger: &mut Ledger,
    schedule: &mut Schedule,
    sessions: &mut AuditSessions,
) {
    let began_at = now();
    let mut meter = BusyMeter::start();
    let was_open = sessions.is_open();
    let mut result = Box::pin(run(server, ledger, schedule, sessions, &mut meter)).await;
    // A server may end an idle session, which a connector's reader notices only when it is used.
    if was_open && matches!(result, Err(Hindrance::Failed(_))) {
        sessions.close();
        result = Box::pin(run(server, ledger, schedule, sessions, &mut meter)).await;
    }
    if result.is_err() {
        sessions.close();
    }

    let hindrance = result.err().map(|it| match it {
        Hindrance::Login(side, what) => Hindrance::Login(side, status_text(server, &what)),
        Hindrance::Failed(what) => Hindrance::Failed(status_text(server, &what)),
        other => other,
    });
    if matches!(hindrance, Some(Hindrance::Obstacle(_))) {
        ledger.tables.clear();
    }

    let is_complete = hindrance.is_none();
    schedule.note_step(meter.busy(), hindrance, Instant::now());
    let rest = schedule.remaining_rest().max(MIN_REST);
    if is_complete {
        schedule.speed.note_cycle(meter.elapsed() + rest);
    }
    ledger.note_step(schedule, rest, began_at, now());
}

/// Prepares a database's message for the status. It may quote a row.
pub(super) fn status_text(server: &impl AuditServer, what: &str) -> String {
    row_data(cut(server.redact(what), MAX_ERROR_WIDTH))
}

pub(super) fn now() -> i64 {
    let since = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

async fn within_catch_up_timeout<T>(
    work: impl Future<Output = Result<T, Hindrance>>,
) -> Result<T, Hindrance> {
    let late = |_| Err(Hindrance::Waiting("the target is behind its source".to_owned()));
    tokio::time::timeout(CATCH_UP_TIMEOUT, work).await.unwrap_or_else(late)
}

async fn observe(server: &impl AuditServer) -> Result<Observation, Hindrance> {
    server.check_running()?;
    server.observe().await
}

/// Waits until the target has the whole trail, and at least the records before `offset`.
async fn caught_up(
    server: &impl AuditServer,
    observation: Observation,
    offset: u64,
) -> Result<Observation, Hindrance> {
    let pipeline = observation.connectors();
    scope::admit(&pipeline, &observation.captured)?;

    // The end is read after the source's state, so it covers every snapshot that has finished.
    let trail = pipeline.trail();
    let end = server.trail_end(&trail).await?.max(offset);
    while !server.has_confirmed(&trail, end).await? {
        tokio::time::sleep(SHORT_POLL_INTERVAL).await;
        server.check_running()?;
    }
    Ok(observation)
}

async fn run(
    server: &impl AuditServer,
    ledger: &mut Ledger,
    schedule: &mut Schedule,
    audit_sessions: &mut AuditSessions,
    meter: &mut BusyMeter,
) -> Result<(), Hindrance> {
    schedule.awaits_read = false;
    let observation = meter.wait(within_catch_up_timeout(observe(server))).await?;
    schedule.awaits_read = !scope::is_idle(&observation.captured, |_| true);
    let pace = *schedule.pace.insert(Pace::of(&observation.settings[1]));
    let observation =
        meter.wait(within_catch_up_timeout(caught_up(server, observation, 0))).await?;

    let verifier = observation.pipeline.verifier(server.host(), &observation.settings[1])?;
    let Some(address) = verifier.address() else {
        let step = WholeTableStep { server, meter, schedule, verifier, observation };
        return Box::pin(step.run(ledger, pace)).await;
    };

    let stops = meter.wait(table_stops(server.api(), observation.pipeline.names().sink)).await?;
    audit_sessions.plan.take_if(|plan| {
        !plan.is_current(&observation, &stops) || ledger.is_listing_due(pace, now())
    });
    let is_displaced = audit_sessions.is_displaced();
    let mut open = meter.wait(audit_sessions.resume(&observation)).await;
    if open.is_none() {
        open = audit_sessions.open(&observation, address, schedule, meter).await?;
    }
    let Some(mut open) = open else {
        ledger.list(Vec::new(), now());
        audit_sessions.close();
        return Ok(());
    };

    if let Sessions::Databases(both) = &mut open.sessions {
        let [source, target] = &mut **both;
        if verifier.is_cut_over(target, &source.name, observation.pipeline.names().sink).await {
            return Err(Hindrance::Obstacle("the target has been cut over".to_owned()));
        }
    }

    let mut step = AuditStep {
        server,
        meter,
        verifier,
        pipeline: observation.connectors(),
        observation,
        sessions: &mut open.sessions,
        pace,
        speed: &mut schedule.speed,
        doubted: ledger.doubts.keys().cloned().collect(),
        rereads_until: Duration::ZERO,
        rows: 0,
        ungrouped: BTreeSet::new(),
    };
    let plan = match audit_sessions.plan.take() {
        Some(plan) => plan,
        None => step.list(ledger).await?,
    };
    let time = pace.step_time(step.meter.busy(), is_displaced);
    match step.work(&plan, ledger, time).await {
        Ok(()) => audit_sessions.plan = Some(plan),
        Err(Interruption::Step(hindrance)) => return Err(hindrance),
        // A migration or a privilege may be the cause, so the next step logs in and lists the tables.
        Err(Interruption::Table(_)) => {}
    }

    if audit_sessions.plan.is_some() && ledger.next(pace, now() + pace.linger_ms()).is_some() {
        audit_sessions.park(open).await;
    } else {
        audit_sessions.close();
    }
    Ok(())
}

/// The reason why the work on a table has ended early.
enum Interruption {
    /// A statement has failed.
    Table(Error),
    Step(Hindrance),
}

impl From<Error> for Interruption {
    fn from(error: Error) -> Self {
        match error.cause {
            Cause::Connection | Cause::Login => Self::Step(error.into()),
            _ => Self::Table(error),
        }
    }
}

impl From<Hindrance> for Interruption {
    fn from(hindrance: Hindrance) -> Self {
        Self::Step(hindrance)
    }
}

struct AuditStep<'a, S> {
    server: &'a S,
    meter: &'a mut BusyMeter,
    verifier: Box<dyn Verifier>,
    pipeline: Pipeline,
    /// The state at the last barrier.
    observation: Observation,
    sessions: &'a mut Sessions,
    pace: Pace,
    speed: &'a mut AuditSpeed,
    /// The tables that are stale only because the source's log may lack their changes.
    doubted: Vec<String>,
    /// The busy time up to which the current suspects may be read more often than they must.
    rereads_until: Duration,
    /// The rows that the current visit of a table has compared.
    rows: u64,
    /// The tables that a group of this step has not found equal. Each needs a visit of its own.
    ungrouped: BTreeSet<String>,
}

impl<S: AuditServer> AuditStep<'_, S> {
    /// Reads a plan, and gives its tables to the ledger.
    async fn list(&mut self, ledger: &mut Ledger) -> Result<AuditPlan, Hindrance> {
        let mut plan = self.plan().await?;
        if plan.tables.len() > MAX_TABLES {
            return Err(Hindrance::Obstacle(format!("there are more than {MAX_TABLES} tables")));
        }

        // The source may not have noticed a new or corrected table yet. A barrier makes it look.
        if plan.uncopied().next().is_some() {
            if let Err(Interruption::Step(hindrance)) = self.pass_barrier(None).await {
                return Err(hindrance);
            }
            let before = std::mem::replace(&mut plan, self.plan().await?);
            if !plan.uncopied().all(|name| before.gaps.contains_key(name)) {
                return Err(Hindrance::Waiting("tables are being created".to_owned()));
            }
        }

        ledger.list(plan.listing(self.sessions).await, now());
        Ok(plan)
    }

    /// Compares for about this busy `time`: first the tables that have waited longest, then by size.
    async fn work(
        &mut self,
        plan: &AuditPlan,
        ledger: &mut Ledger,
        time: Duration,
    ) -> Result<(), Interruption> {
        let pace = self.pace;
        ledger.begin_round(pace, now());

        let began = self.meter.busy();
        let until = began + time / STEP_PARTS;
        while self.meter.busy() < until
            && let Some((name, work)) = ledger.next(pace, now())
        {
            self.visit(plan, ledger, &name, work, until).await?;
        }

        // One table can overrun the first part. The second grows with it, which keeps the shares.
        let busy = self.meter.busy();
        let proportional_time = worthwhile_after(busy.saturating_sub(began));
        let until = busy + proportional_time.max(time - time / STEP_PARTS);
        while self.meter.busy() < until {
            let by_size = ledger.next_by_size(pace, now()).map(|name| (name, TableWork::Scan));
            let Some((name, work)) = by_size.or_else(|| ledger.next(pace, now())) else { break };
            self.visit(plan, ledger, &name, work, until).await?;
        }
        Ok(())
    }

    /// Compares the table `first` together with other small ones. Returns true if it is equal.
    async fn matches_in_group(
        &mut self,
        plan: &AuditPlan,
        ledger: &mut Ledger,
        first: &str,
    ) -> Result<bool, Interruption> {
        let Sessions::Databases(databases) = &mut *self.sessions else { return Ok(false) };
        let began_at = now();
        let began = self.meter.busy();
        let group = ledger.group_with(first, &self.ungrouped, self.pace, began_at);
        if group.len() < 2 {
            return Ok(false);
        }

        let tables: Vec<_> = group.iter().filter_map(|name| plan.tables.get(name)).collect();
        let equal = equal_small_tables(databases, &tables, &plan.options).await?;
        let share = self.meter.busy().saturating_sub(began).div_f64(equal.len().max(1) as f64);

        self.ungrouped.extend(group);
        for (table, rows) in equal {
            let name = qualified(&table);
            if let Some(entry) = ledger.tables.get(&name).filter(|it| ledger.is_pending(it)) {
                self.speed.note_visit(entry, rows, share);
            }
            ledger.note_equal(&name, rows, began_at, now());
            self.ungrouped.remove(&name);
        }
        Ok(!self.ungrouped.contains(first))
    }

    /// Works on one table, and records a failed statement in its entry.
    async fn visit(
        &mut self,
        plan: &AuditPlan,
        ledger: &mut Ledger,
        name: &str,
        work: TableWork,
        until: Duration,
    ) -> Result<(), Interruption> {
        let table = plan.tables.get(name).ok_or_else(table_altered)?;
        if Box::pin(self.matches_in_group(plan, ledger, name)).await? {
            return Ok(());
        }

        let is_pending = ledger.tables.get(name).is_some_and(|it| ledger.is_pending(it));
        let began = self.meter.busy();
        self.rows = 0;
        ledger.table(name).visit(work, now());
        let mut result = Box::pin(self.compare(plan, table, ledger, work, until)).await;

        let entry = ledger.table(name);
        if is_pending && work == TableWork::Scan && result.is_ok() {
            self.speed.note_visit(entry, self.rows, self.meter.busy().saturating_sub(began));
        }
        if let Some(difference) = &mut entry.difference {
            difference.advise(&self.remedy(plan, table, difference));
        }

        // A table in doubt is not repaired, because its copy may have the only good rows (rule R13).
        if result.is_ok() && self.pace.repairs && !self.doubted.iter().any(|it| it == name) {
            result = self.repair(plan, table, entry).await;
        }
        if let Err(Interruption::Table(error)) = &result {
            entry.fail(&status_text(self.server, &error.what), now());
        }
        result
    }

    fn remedy(&self, plan: &AuditPlan, table: &CopiedTable, difference: &Difference) -> Advice {
        let report = difference.as_report(table.source(), table.target());
        remedy(&self.observation, &plan.all, &plan.stops, &report)
    }

    /// Asks the source to read the table's missing and different rows for this sink. The next
    /// step waits for that read.
    async fn repair(
        &mut self,
        plan: &AuditPlan,
        table: &CopiedTable,
        entry: &mut TableLedger,
    ) -> Result<(), Interruption> {
        let Some((columns, keys)) = entry.rows_to_repair() else { return Ok(()) };
        let Sessions::Databases(databases) = &mut *self.sessions else { return Ok(()) };
        let [source, target] = &mut **databases;

        let names = scope::captured_names(table.source(), &plan.all, &self.observation.captured);
        let has_keys =
            names.iter().all(|name| self.observation.pipeline.record_key(name).is_some());
        let key = source.source_key(table.source(), &columns).await?;
        if !has_keys {
            return Ok(());
        }
        let conditions = key.and_then(|key| key.conditions(&keys)).unwrap_or_default();
        let Some((condition, keys)) = conditions.first() else { return Ok(()) };

        // A wrong row that stays could hold a unique value of a repaired one, and stop the sink.
        let is_complete = conditions.len() == 1
            && entry.has_only_rows_to_repair()
            && !scope::keeps_rows(&self.pipeline);
        if !is_complete && target.has_other_unique_index(table.target()).await? {
            return Ok(());
        }

        // A missing parent row could stop the sink too.
        if scope::enforces_foreign_keys(&self.pipeline) {
            let links = target.foreign_keys(std::slice::from_ref(table.target())).await?;
            if links.iter().any(|link| link.table == *table.target()) {
                return Ok(());
            }
        }

        for name in names {
            let mut repair = self.observation.repair_of(&name);
            repair.condition = Some(condition.clone());
            self.server.request_repair(&self.observation.captured, &repair).await?;
        }
        entry.note_repair(keys);
        Err(Hindrance::Waiting("the source is reading rows for a repair".to_owned()).into())
    }

    async fn plan(&mut self) -> Result<AuditPlan, Hindrance> {
        let api = self.server.api();
        AuditPlan::read(
            api,
            &*self.verifier,
            &self.observation,
            &self.doubted,
            self.sessions,
            self.meter,
        )
        .await
    }

    async fn compare(
        &mut self,
        plan: &AuditPlan,
        table: &CopiedTable,
        ledger: &mut Ledger,
        work: TableWork,
        until: Duration,
    ) -> Result<(), Interruption> {
        let name = qualified(table.source());
        let entry = ledger.table(&name);
        let began = self.meter.busy();
        match self.sessions.matching(table, &plan.options).await? {
            Matching::Comparable(pair) if work == TableWork::Recheck => {
                let mut suspects = Suspects::new(entry.known_keys(&pair.key_columns()));
                self.rereads_until = self.meter.busy() + REREAD_TIME;
                self.reread(&pair, &mut suspects).await?;
                entry.note_recheck(|key| suspects.contains(key));
            }
            Matching::Comparable(pair) => {
                // With a distant database, reading the definitions could use up most of a step.
                let busy = self.meter.busy();
                let until = until.max(busy + worthwhile_after(busy.saturating_sub(began)));
                self.scan(&name, &pair, ledger, until).await?;
            }
            Matching::Lacking { columns, has_values: true } => {
                let known = entry.difference.as_ref().and_then(|it| it.lacking.as_ref());
                if known != Some(&columns) {
                    self.confirm_lacking(&name, &columns).await?;
                }
                entry.note_lacking(columns, now());
            }
            Matching::Lacking { .. } => {
                entry.exempt(
                    Gap::Incomparable,
                    "the target lacks the table or a column, which has no values yet",
                    now(),
                );
            }
            Matching::HashedKey => {
                entry.exempt(
                    Gap::Incomparable,
                    "its key is hashed, so only verify compares it",
                    now(),
                );
            }
            _ => entry.exempt(Gap::Incomparable, "it has no usable key", now()),
        }
        Ok(())
    }

    /// Compares ranges until the pass or the step ends.
    async fn scan(
        &mut self,
        name: &str,
        pair: &TablePair,
        ledger: &mut Ledger,
        until: Duration,
    ) -> Result<(), Interruption> {
        let definition = pair.definition();
        let allows_extra = scope::keeps_rows(&self.pipeline);
        loop {
            let mut cursor = ledger.table(name).cursor(&definition, now());
            let is_large = cursor.rows() > SMALL_RANGE;
            let range = self.sessions.next_range(pair, &mut cursor, allows_extra).await?;
            let mut suspects = Suspects::new(range.keys);
            // Equal values can have different checksums, as floats do across engines.
            self.sessions.reread(pair, &mut suspects).await?;
            if is_large && suspects.len() > MAX_SUSPECTS {
                ledger.table(name).shrink_to(SMALL_RANGE);
                continue;
            }

            let mut judged = self.settle(pair, suspects).await?;
            judged.retain(|row| !allows_extra || row.kind != DifferenceKind::Extra);
            let total = judged.len();
            let confirmed: Vec<_> = judged.into_iter().filter_map(confirmed_row).collect();
            if !confirmed.is_empty() {
                match self.current_matching(name).await? {
                    Some(Matching::Comparable(it)) if it.definition() == definition => {}
                    _ => return Err(table_altered()),
                }
            }

            self.rows += range.rows;
            let result = RangeResult {
                cursor,
                rows: range.rows,
                is_last: range.is_last,
                key_columns: pair.key_columns(),
                unsettled: total - confirmed.len(),
                confirmed,
                unchecked: range.unchecked,
            };
            if ledger.note_range(name, result, now()) || self.meter.busy() >= until {
                return Ok(());
            }
        }
    }

    /// Returns the rows that do not become equal while the target passes barriers.
    async fn settle(
        &mut self,
        pair: &TablePair,
        mut suspects: Suspects,
    ) -> Result<Vec<JudgedRow>, Interruption> {
        self.rereads_until = self.meter.busy() + REREAD_TIME;
        // Most rows are only lagging, and need no barrier.
        self.reread(pair, &mut suspects).await?;

        let mut barrier_times = Vec::new();
        while !suspects.is_empty() {
            barrier_times.push(Instant::now());
            self.pass_barrier(Some((pair, &mut suspects))).await?;
            self.reread(pair, &mut suspects).await?;

            // A wrong value counts only if it has lasted through the last `BARRIERS` barriers.
            let Some(since) = barrier_times.iter().nth_back(BARRIERS - 1) else { continue };
            let judged = pair.judge(&suspects, *since);
            let is_decided = judged.iter().all(|row| row.kind != DifferenceKind::Unsettled);
            if is_decided || barrier_times.len() >= MAX_BARRIERS {
                return Ok(judged);
            }
        }
        Ok(Vec::new())
    }

    async fn reread(&mut self, pair: &TablePair, suspects: &mut Suspects) -> Result<(), Error> {
        let mut reads = SuspectReads::default();
        loop {
            let is_changing = self.sessions.reread(pair, suspects).await?;
            let pause = reads.pause_after(is_changing, self.meter.busy() < self.rereads_until);
            let Some(pause) = pause else { return Ok(()) };
            if suspects.is_empty() {
                return Ok(());
            }
            self.meter.wait(tokio::time::sleep(pause)).await;
        }
    }

    /// Waits until the target has every change that the source has committed so far, or until the
    /// watched rows are equal. They are read meanwhile, because the versions of a changing row that
    /// were seen in the source reach the target during this wait.
    async fn pass_barrier(
        &mut self,
        mut watched: Option<(&TablePair, &mut Suspects)>,
    ) -> Result<(), Interruption> {
        let server = self.server;
        let source = &self.pipeline.source.name;
        server.check_running()?;
        let mut passing = Box::pin(await_barrier(server, source));
        self.meter.charged += BARRIER_COST;

        let mut is_changing = true;
        let observation = loop {
            let waiting = tokio::time::timeout(watch_pause(is_changing), &mut passing);
            if let Ok(observation) = self.meter.wait(waiting).await {
                break observation?;
            }
            if let Some((pair, suspects)) = &mut watched
                && self.meter.busy() < self.rereads_until
            {
                is_changing = self.sessions.reread(pair, suspects).await?;
                if suspects.is_empty() {
                    return Ok(());
                }
            }
        };

        if observation.settings != self.observation.settings {
            return Err(Hindrance::Waiting("the settings have changed".to_owned()).into());
        }
        self.observation = observation;
        Ok(())
    }

    /// Matches a table again. A barrier makes the source notice migrations, which may have renamed
    /// the table or a hidden column.
    async fn current_matching(&mut self, name: &str) -> Result<Option<Matching>, Interruption> {
        let plan = self.plan().await?;
        let Some(table) = plan.tables.get(name) else { return Ok(None) };
        Ok(Some(self.sessions.matching(table, &plan.options).await?))
    }

    /// Fails unless the target lacks the same columns after each of several barriers.
    async fn confirm_lacking(
        &mut self,
        name: &str,
        lacking: &[String],
    ) -> Result<(), Interruption> {
        for _ in 0..BARRIERS {
            self.pass_barrier(None).await?;
            match self.current_matching(name).await? {
                Some(Matching::Lacking { columns, has_values: true }) if columns == lacking => {}
                _ => return Err(table_altered()),
            }
        }
        Ok(())
    }
}

/// Returns the remedy for a table that differs.
pub(super) fn remedy(
    observation: &Observation,
    all: &[Listed],
    stops: &TableStops,
    report: &TableReport,
) -> Advice {
    let pipeline = observation.connectors();
    let advice = advice(&pipeline, all, stops, &[report]);
    let keeps_extra =
        report.counts[DifferenceKind::Extra as usize] > 0 && scope::kept_rows(&pipeline).is_some();

    if advice.has_snapshot && !keeps_extra && !observation.pipeline.reads_rows() {
        advice!(
            "run <command>highwater pipeline repair {}</command>",
            shell_word(&pipeline.source.name)
        )
    } else {
        advice.text
    }
}

/// Waits until the target has every change that the connector `source` can read now.
pub(super) async fn await_barrier(
    server: &impl AuditServer,
    source: &str,
) -> Result<Observation, Hindrance> {
    within_catch_up_timeout(async {
        let offset = catch_up::barrier(server.api(), source).await?.offset;
        caught_up(server, observe(server).await?, offset).await
    })
    .await
}

fn table_altered() -> Interruption {
    Hindrance::Waiting("a table is being altered".to_owned()).into()
}

fn confirmed_row(JudgedRow { key, kind, columns, .. }: JudgedRow) -> Option<DifferingRow> {
    let kind = match kind {
        DifferenceKind::Missing => RowKind::Missing,
        DifferenceKind::Extra => RowKind::Extra,
        DifferenceKind::Different => RowKind::Different,
        DifferenceKind::Unsettled => return None,
    };
    Some(DifferingRow { key, kind, columns, confirmed_at: 0, is_requested: false })
}
