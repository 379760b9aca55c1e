//! The audit's step for a target that is not a database, and so cannot compute range checksums.
//!
//! A step lists the source's tables, and compares a few of them whole, as `verify` does. A
//! difference is confirmed only if further comparisons find it too, each after the target has
//! passed a barrier. The target then has every change that was committed before the barrier was
//! requested. A row that keeps changing, or differs in another way than before, is unsettled: it
//! counts as neither equal nor different.
//!
//! A pass is the comparison of one table, and a round gives each table a pass. `Pace` has the sink's
//! `audit.*` settings, whose interval decides when a table is due again.
//!
//! The ledger stores each table's result. The meter counts the time for which the audit keeps
//! databases busy: `wait` leaves the time of a future out, and `charged` adds an estimate. A
//! `Hindrance` is the reason why a step ends early.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use highwater_database::Address;
use highwater_pipeline_traits::kind::{
    Comparison, DocumentOutline, SourceRows, SourceTables, Verifier,
};
use highwater_pipeline_traits::selection::{qualified, selectable_tables};
use highwater_verify::{
    Cause, CopyOptions, Database, DifferenceKind, Error, Listed, RowSource, TableReport,
};

use super::ledger::{DifferingRow, Gap, ListedTable, RangeResult, RowKind};
use super::meter::BusyMeter;
use super::schedule::Pace;
use super::step::{BARRIER_COST, MAX_TABLES, await_barrier, now, remedy, status_text};
use super::{AuditServer, Hindrance, Ledger, Observation, Schedule, Side, scope};
use crate::verify::cascades::pending_cascades;
use crate::verify::rows::UncapturedColumns;
use crate::verify::stops::{TableStops, stop_of, table_stops};

const TABLES_PER_STEP: usize = 20;
/// The number of further comparisons that must find a difference again.
const CONFIRMATIONS: usize = 2;
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(30);

/// The least time for which a difference must last within one comparison.
const MIN_RECHECK: Duration = Duration::from_secs(1);

/// The most differing keys that a comparison lists. The ledger stores fewer, and so notices an overflow.
const MAX_KEYS: usize = 250;

/// A session on the source. A comparison consumes it, so each needs a new login.
enum SourceSession {
    Sql(Box<Database>, Box<Address>),
    Rows(RowSource),
}

/// The tables of a copy.
struct WholeTables {
    /// Every table of the source, selected or not.
    all: Vec<Listed>,
    /// The tables to compare, each with its partitions, by their qualified names.
    compared: BTreeMap<String, Vec<Listed>>,
    /// The other selected tables, each with the reason.
    exempt: BTreeMap<String, &'static str>,
    options: CopyOptions,
    stops: TableStops,
}

/// The findings of the comparisons in one table and its partitions.
#[derive(Default)]
struct TableFinding {
    /// The result for the rows. The ledger records a whole table as a single range. Until the last
    /// confirmation, `range.confirmed` has only candidates.
    range: RangeResult,
    lacking: Option<Lacking>,
    error: Option<String>,
}

/// The part of a table's definition that the target does not have.
#[derive(PartialEq, Eq)]
enum Lacking {
    Table,
    Columns(Vec<String>),
}

pub(super) struct WholeTableStep<'a, S> {
    pub(super) server: &'a S,
    pub(super) meter: &'a mut BusyMeter,
    pub(super) schedule: &'a mut Schedule,
    pub(super) verifier: Box<dyn Verifier>,
    pub(super) observation: Observation,
}

impl<S: AuditServer> WholeTableStep<'_, S> {
    pub(super) async fn run(mut self, ledger: &mut Ledger, pace: Pace) -> Result<(), Hindrance> {
        let Some(mut session) = self.open_source().await? else {
            ledger.list(Vec::new(), now());
            return Ok(());
        };
        let tables = self.list(&mut session).await?;
        ledger.list(tables.listing(), now());
        ledger.begin_round(pace, now());

        let due = begin_passes(ledger, pace);
        if due.is_empty() {
            return Ok(());
        }

        let began = self.meter.busy();
        let mut findings = self.compare(session, &tables, &due, MIN_RECHECK).await?;
        for _ in 0..CONFIRMATIONS {
            self.confirm(ledger, &tables, &mut findings).await?;
        }

        let busy_per_table = self.meter.busy().saturating_sub(began) / due.len() as u32;
        for (name, finding) in findings {
            self.schedule.speed.note_visit(ledger.table(&name), finding.range.rows, busy_per_table);
            self.record(ledger, &tables, &name, finding);
        }
        Ok(())
    }

    /// Logs in. Returns `None` if the source captures no database yet.
    async fn open_source(&mut self) -> Result<Option<SourceSession>, Hindrance> {
        // A rejected login is not repeated with the same settings, which could lock the account.
        self.schedule.allow_logins(&self.observation.settings)?;
        let Observation { pipeline, settings: [source_settings, _], .. } = &self.observation;

        let opened = match pipeline.addresses(source_settings)?.into_iter().next() {
            Some(address) => {
                let database = Box::pin(Database::connect(&address, "source", STATEMENT_TIMEOUT));
                database.await.map(|it| Some(SourceSession::Sql(Box::new(it), Box::new(address))))
            }
            None => {
                let rows =
                    pipeline.open_rows(source_settings, STATEMENT_TIMEOUT, UncapturedColumns::Skip);
                rows.await.map(|rows| rows.map(SourceSession::Rows))
            }
        };

        match opened {
            Err(Error { cause: Cause::Login, what, .. }) => {
                self.schedule.note_rejection(Side::Source, source_settings, &what);
                Err(Hindrance::Login(Side::Source, what))
            }
            opened => Ok(opened?),
        }
    }

    /// Divides the selected tables into those to compare and those that are exempt.
    async fn list(&mut self, session: &mut SourceSession) -> Result<WholeTables, Hindrance> {
        let api = self.server.api();
        let pipeline = self.observation.connectors();
        let all = match session {
            SourceSession::Sql(database, _) => {
                selectable_tables(database, &pipeline.source.config).await?
            }
            SourceSession::Rows(rows) => rows.tables(),
        };

        let mut options = CopyOptions::default();
        options.base.max_keys = MAX_KEYS;
        let selecting =
            self.observation.pipeline.select(api, &*self.verifier, &pipeline, &all, &mut options);
        let selected = self.meter.wait(selecting).await?;
        if selected.len() > MAX_TABLES {
            return Err(Hindrance::Obstacle(format!("there are more than {MAX_TABLES} tables")));
        }

        // The settings select tables, but the source reports which it really captures. It does not
        // capture an unpublished table, for example.
        let captured = self.observation.captured.tables.clone().unwrap_or_default();
        let mut exempt = BTreeMap::new();
        for name in scope::uncaptured_tables(&pipeline.source, &selected, &captured) {
            exempt.insert(qualified(name), "the source does not capture it");
        }

        let selected = scope::captured_tables(selected, &all, &captured);
        // This step does not read the publication's filters, so only stale tables get an exemption.
        let partly_published = &[];
        let exemptions = scope::exemptions(&selected, &captured, partly_published);
        let stops = self.meter.wait(table_stops(api, &pipeline.sink.name)).await?;
        let documents = DocumentOutline::of_sink(&pipeline.sink.config);
        let mut compared = BTreeMap::<_, Vec<_>>::new();
        for table in &selected {
            let name = qualified(&root_of(table, &selected).name);
            // Its rows are compared inside the documents that contain them.
            if documents.is_only_nested(&name) {
                continue;
            }

            if let Some(reason) = exemptions.get(&table.name) {
                exempt.insert(name, *reason);
            } else if stop_of(&stops, &qualified(&table.name)).is_some() {
                exempt.insert(name, "an error has stopped it, which highwater status shows");
            } else {
                compared.entry(name).or_default().push(table.clone());
            }
        }

        // One exempt partition exempts its whole table.
        compared.retain(|name, _| !exempt.contains_key(name));
        Ok(WholeTables { all, compared, exempt, options, stops })
    }

    /// Compares the tables `names` once. A row must keep differing for the time `recheck` to be reported.
    async fn compare(
        &mut self,
        session: SourceSession,
        tables: &WholeTables,
        names: &[String],
        recheck: Duration,
    ) -> Result<BTreeMap<String, TableFinding>, Hindrance> {
        let members = names.iter().filter_map(|name| tables.compared.get(name));
        let listed: Vec<_> = members.flatten().cloned().collect();
        let mut options = tables.options.clone();
        options.base.recheck = recheck;
        let sink = self.observation.connectors().sink;

        let began = Instant::now();
        // `&()` is an operator that prints nothing.
        let comparison = match session {
            SourceSession::Sql(database, address) => {
                let source = SourceTables::new(*database, &address, &listed, options);
                self.meter.wait(self.verifier.compare(&(), source, Some(&sink))).await?
            }
            SourceSession::Rows(rows) => {
                let source = SourceRows::new(rows, &listed, options);
                self.meter.wait(self.verifier.compare_rows(&(), source, Some(&sink))).await?
            }
        };

        // A comparison that finds a difference spends most of the recheck waiting, which is not busy time.
        let waited = if comparison.is_equal() { Duration::ZERO } else { recheck };
        self.meter.charged += began.elapsed().saturating_sub(waited);
        Ok(names.iter().map(|name| (name.clone(), tables.finding(name, &comparison))).collect())
    }

    /// Compares the differing tables again after a barrier, and keeps the differences that remain.
    /// A table that awaits its read after a cascade loses its finding, and is exempt until the next step.
    async fn confirm(
        &mut self,
        ledger: &mut Ledger,
        tables: &WholeTables,
        findings: &mut BTreeMap<String, TableFinding>,
    ) -> Result<(), Hindrance> {
        let differing = findings.iter().filter(|(_, finding)| finding.is_different());
        let mut names: Vec<_> = differing.map(|(name, _)| name.clone()).collect();
        if names.is_empty() {
            return Ok(());
        }

        let began = Instant::now();
        let source = self.observation.pipeline.names().source;
        let observation = self.meter.wait(await_barrier(self.server, source)).await?;
        self.meter.charged += BARRIER_COST;
        if observation.settings != self.observation.settings
            || observation.pipeline.table_versions != self.observation.pipeline.table_versions
        {
            return Err(Hindrance::Waiting("the settings or a table have changed".to_owned()));
        }

        // A row that keeps changing must get the time that a change needs to reach the target.
        let recheck = MIN_RECHECK + began.elapsed() * 2;

        let sink = self.observation.pipeline.names().sink;
        let cascades = self.meter.wait(pending_cascades(self.server.api(), sink)).await?;
        for name in names.extract_if(.., |name| cascades.contains(name)) {
            findings.remove(&name);
            ledger.table(&name).exempt(Gap::Exempt, "it awaits a read after a cascade", now());
        }
        if names.is_empty() {
            return Ok(());
        }

        // `None` depends only on `self.observation`, with which `run` has already got a session.
        let Some(session) = self.open_source().await? else { return Ok(()) };
        for (name, later) in self.compare(session, tables, &names, recheck).await? {
            let earlier = findings.remove(&name).unwrap_or_default();
            findings.insert(name, later.confirming(&earlier));
        }
        Ok(())
    }

    /// Ends the table's pass in the ledger, and gives a difference its remedy.
    fn record(&self, ledger: &mut Ledger, tables: &WholeTables, name: &str, finding: TableFinding) {
        let TableFinding { range, lacking, error } = finding;
        let entry = ledger.table(name);
        if let Some(what) = error {
            entry.fail(&status_text(self.server, &what), now());
        } else if let Some(lacking) = lacking {
            // The ledger stores a missing table as an empty list.
            let columns = match lacking {
                Lacking::Table => Vec::new(),
                Lacking::Columns(columns) => columns,
            };
            entry.note_lacking(columns, now());
        } else {
            // The comparison has read every row, so it replaces all that was known.
            entry.difference = None;
            ledger.note_range(name, range, now());
        }

        let table = tables.compared.get(name).and_then(|members| members.first());
        if let (Some(difference), Some(table)) = (&mut ledger.table(name).difference, table) {
            // The target's name is not known here, so the source's name is used for both.
            let report = difference.as_report(&table.name, &table.name);
            difference.advise(&remedy(&self.observation, &tables.all, &tables.stops, &report));
        }
    }
}

/// Begins a pass over each of the tables that have waited longest, and returns their names.
fn begin_passes(ledger: &mut Ledger, pace: Pace) -> Vec<String> {
    let due = ledger.due(pace, now(), TABLES_PER_STEP);
    for (name, work) in &due {
        let entry = ledger.table(name);
        // The table moves to the end of the queue. Its `work` is a scan or a recheck of known rows,
        // and both need a whole pass here.
        entry.visit(*work, now());
        entry.begin_whole_pass(now());
    }
    due.into_iter().map(|(name, _)| name).collect()
}

/// Returns the topmost of the `selected` tables that has this table's rows.
fn root_of<'a>(table: &'a Listed, selected: &'a [Listed]) -> &'a Listed {
    let ancestors = table.ancestors.iter();
    let ancestors = ancestors.filter_map(|name| selected.iter().find(|it| it.name == *name));
    ancestors.min_by_key(|it| it.ancestors.len()).unwrap_or(table)
}

impl WholeTables {
    fn listing(&self) -> Vec<ListedTable> {
        let compared = self.compared.keys().map(|name| (name, None));
        let exempt = self.exempt.iter().map(|(name, reason)| (name, Some((Gap::Exempt, *reason))));
        let all = compared.chain(exempt);
        all.map(|(name, gap)| ListedTable { name: name.clone(), rows: 0, gap }).collect()
    }

    /// Merges the reports about the table `name` and its partitions.
    fn finding(&self, name: &str, comparison: &Comparison) -> TableFinding {
        let members = self.compared.get(name).map(Vec::as_slice).unwrap_or_default();
        let mut finding = TableFinding::default();
        finding.range.is_last = true;

        let mut reports = comparison.reports.iter().collect::<Vec<_>>();
        reports.retain(|report| members.iter().any(|table| table.name == report.source));
        if reports.is_empty() {
            finding.error = Some("the target cannot be compared with it".to_owned());
        }

        for report in reports {
            finding.add(report);
            // `comparison.unchecked` has sentences about all tables, so the column comes from the
            // report. The pipeline's own exclusions are intended. The target has left out any other.
            let mut ignored = report.ignored_columns.iter();
            if !comparison.unchecked.is_empty()
                && let Some(column) = ignored.find(|it| !self.options.ignores(&report.source, it))
            {
                finding.range.unchecked = Some(format!("column {column}"));
            }
        }
        finding
    }
}

impl TableFinding {
    const fn is_different(&self) -> bool {
        self.lacking.is_some() || !self.range.confirmed.is_empty()
    }

    fn add(&mut self, report: &TableReport) {
        if let Some(error) = &report.error {
            self.error = Some(error.what.clone());
        }
        if !report.missing_columns.is_empty() {
            self.lacking = Some(Lacking::Columns(report.missing_columns.clone()));
        } else if report.is_missing {
            self.lacking = Some(Lacking::Table);
        }

        self.range.rows += report.rows;
        self.range.unsettled += report.counts[DifferenceKind::Unsettled as usize] as usize;
        for row in &report.differences {
            let kind = match row.verdict {
                DifferenceKind::Missing => RowKind::Missing,
                DifferenceKind::Extra => RowKind::Extra,
                DifferenceKind::Different => RowKind::Different,
                DifferenceKind::Unsettled => continue,
            };
            self.range.key_columns = row.key.iter().map(|(name, _)| name.clone()).collect();
            self.range.confirmed.push(DifferingRow {
                key: row.key.iter().map(|(_, value)| value.clone().unwrap_or_default()).collect(),
                kind,
                columns: row.columns.clone(),
                // The ledger sets these when it stores the row, and when a repair is requested.
                confirmed_at: 0,
                is_requested: false,
            });
        }

        // A report lists only its first rows, so it can count differences that it does not name.
        if self.range.confirmed.is_empty() && (report.is_different() || report.is_abandoned) {
            self.range.unsettled += 1;
        }
    }

    /// Keeps the differences that the `earlier` comparison has found too. The others count as unsettled.
    ///
    /// A row that only `earlier` lists is forgotten. Either it is equal now, or this comparison is
    /// incomplete. It then has an error, or confirmed or unsettled rows, so the table does not match.
    fn confirming(mut self, earlier: &Self) -> Self {
        let found = self.range.confirmed.len();
        self.range.confirmed.retain(|row| earlier.range.confirmed.contains(row));
        self.range.unsettled += found - self.range.confirmed.len();

        if self.lacking.is_some() && self.lacking != earlier.lacking {
            self.lacking = None;
            self.error = Some("the table is being altered".to_owned());
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_missing(keys: &[&str]) -> TableFinding {
        let row = |key: &&str| DifferingRow {
            key: vec![(*key).to_owned()],
            kind: RowKind::Missing,
            columns: Vec::new(),
            confirmed_at: 0,
            is_requested: false,
        };
        let mut finding = TableFinding::default();
        finding.range.confirmed = keys.iter().map(row).collect();
        finding
    }

    #[test]
    fn a_row_is_confirmed_only_if_both_comparisons_have_found_it() {
        let finding = with_missing(&["2", "3"]).confirming(&with_missing(&["1", "2"]));

        assert_eq!(finding.range.confirmed, with_missing(&["2"]).range.confirmed);
        assert_eq!(finding.range.unsettled, 1);
    }

    #[test]
    fn a_column_that_is_missing_once_is_neither_a_difference_nor_a_match() {
        let lacking = Some(Lacking::Columns(vec!["a".to_owned()]));
        let later = TableFinding { lacking, ..TableFinding::default() };
        let finding = later.confirming(&with_missing(&["1"]));

        assert!(!finding.is_different() && finding.error.is_some());
    }
}
