//! The stored state of one sink's audit: each table's cursor and result. No I/O.
//!
//! `reports` reads the tables' results from the stored form.
//! Times are Unix milliseconds. A pass compares one table from its first key to its last, one range
//! of keys at a time. A table has matched only if one pass saw each of its rows equal.

use std::collections::BTreeMap;
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use highwater_connector::remedy::Advice;
use highwater_pipeline_traits::ConnectorState;
use highwater_pipeline_traits::kind::Settings;
use highwater_pipeline_traits::text::hex;
use highwater_verify::Cursor;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::progress::AuditProgress;
use super::schedule::Pace;
use super::{Schedule, scope};
use crate::model::task_report::TaskReport;

/// The limits on the stored keys of differing rows. A pass is held when one is exceeded.
const MAX_TABLE_ROWS: usize = 200;
const MAX_ROWS: usize = 1_000;
const MAX_KEY_BYTES: usize = 1_000;

/// The number of failed or slow attempts in a row after which a table is left until the next pass.
const MAX_FAILURES: u32 = 3;

/// The state of one sink's audit. It contains the keys of rows.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Ledger {
    /// A digest of the settings with which the results were found.
    settings: String,
    listed_at: Option<i64>,
    pub(super) tables: BTreeMap<String, TableLedger>,
    /// The tables whose changes may be missing from the source's log, each with the reason.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) doubts: BTreeMap<String, String>,
    #[serde(default)]
    pub(super) progress: AuditProgress,
}

/// A selected table, as a plan has found it.
pub(super) struct ListedTable {
    pub(super) name: String,
    /// The estimate of the database's statistics, or 0.
    pub(super) rows: u64,
    pub(super) gap: Option<(Gap, &'static str)>,
}

/// The reason why a table's rows have not been compared.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Gap {
    /// The source should capture the table, and does not.
    Uncopied,
    /// The copy is not expected to be equal.
    Exempt,
    /// The definitions allow no comparison. Each pass reads them again.
    Incomparable,
    /// The last pass was given up.
    Failed,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct TableLedger {
    pub(super) outcome: PassOutcome,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) gap: Option<Gap>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) difference: Option<Difference>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pass: Option<TablePass>,
    /// The rows that the last pass has counted, or the statistics' estimate if that is higher.
    #[serde(default)]
    pub(super) rows: u64,
    /// The end of the last pass. `None` if the next one is due at once.
    pub(super) ended_at: Option<i64>,
    visited_at: i64,
    failures: u32,
}

/// The result of a table's last pass, apart from its differences.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum PassOutcome {
    #[default]
    Unknown,
    /// Each row was equal at some moment after this time.
    MatchedSince(i64),
    Unchecked(String),
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct TablePass {
    began_at: i64,
    /// The columns and the key, without which the cursor has no meaning.
    definition: String,
    cursor: Cursor,
    /// The rows before the cursor. A pass of release 0.4.0 has not counted them.
    #[serde(default)]
    compared: u64,
    /// The number of rows that kept changing, and were never seen equal.
    unsettled: usize,
    /// Whether the range at the cursor has more differing rows than can be stored. It is compared
    /// again when the stored ones are equal, or after the interval.
    is_held: bool,
}

/// The confirmed differences of a table.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Difference {
    /// The columns that the target lacks. An empty list means the whole table.
    pub(super) lacking: Option<Vec<String>>,
    pub(super) key_columns: Vec<String>,
    pub(super) rows: Vec<DifferingRow>,
    /// Whether rows differ that are not listed. Only a scan can disprove that.
    pub(super) has_more: bool,
    pub(super) remedy: String,
    /// The steps in the remedy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) advised: Vec<serde_json::Value>,
    rechecked_at: i64,
}

impl Difference {
    pub(super) fn advise(&mut self, remedy: &Advice) {
        self.remedy = remedy.to_string();
        self.advised = remedy.advised();
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum RowKind {
    Missing,
    Extra,
    Different,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct DifferingRow {
    pub(super) key: Vec<String>,
    pub(super) kind: RowKind,
    pub(super) columns: Vec<String>,
    pub(super) confirmed_at: i64,
    /// Whether an automatic repair has been requested since the row was last confirmed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_requested: bool,
}

impl DifferingRow {
    /// Returns true if an automatic repair should request this row. It never removes extra rows.
    fn is_due_for_repair(&self) -> bool {
        self.kind != RowKind::Extra && !self.is_requested
    }
}

/// The result of one range.
#[derive(Default)]
pub(super) struct RangeResult {
    /// The position after the range.
    pub(super) cursor: Cursor,
    pub(super) rows: u64,
    pub(super) is_last: bool,
    pub(super) key_columns: Vec<String>,
    pub(super) confirmed: Vec<DifferingRow>,
    /// The number of rows that kept changing, and were never seen equal.
    pub(super) unsettled: usize,
    /// The first part of the table that the pass could not compare.
    pub(super) unchecked: Option<String>,
}

/// The next work on a table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum TableWork {
    /// Read the rows that are known to differ.
    Recheck,
    /// Begin or continue a pass.
    Scan,
}

/// Returns true if `time` has passed since `since`, or if `since` is `None`. A clock that was set
/// back by that much also counts, because it would otherwise delay the audit.
fn has_elapsed(since: Option<i64>, time: Duration, now: i64) -> bool {
    since.is_none_or(|since| u128::from(now.abs_diff(since)) >= time.as_millis())
}

/// Makes a step due, which lists the tables again.
pub const fn relist(ledger: &mut Ledger) {
    ledger.listed_at = None;
}

impl Ledger {
    /// Discards the matches and cursors if the connectors' settings have changed, because the target
    /// or the compared columns may be different ones. A difference remains until it is disproved.
    /// Returns true if they have changed.
    pub fn adopt(&mut self, settings: [&Settings; 2]) -> bool {
        let is_relevant = |(key, _): &(&String, &String)| {
            !key.starts_with("audit.") && !key.ends_with(".password")
        };
        let relevant = settings.map(|all| all.iter().filter(is_relevant).collect::<Vec<_>>());
        let settings = hex(digest(&SHA256, json!(relevant).to_string().as_bytes()).as_ref());
        if self.settings == settings {
            return false;
        }

        self.settings = settings;
        self.progress = AuditProgress::default();
        self.listed_at = None;
        for table in self.tables.values_mut() {
            *table = TableLedger { difference: table.difference.take(), ..TableLedger::default() };
        }
        true
    }

    /// Makes a new pass due at once for each table that the source's `status` has put in doubt, or has
    /// cleared. Returns true if there is one.
    pub fn note_doubts(&mut self, status: &Value) -> bool {
        let doubts = scope::doubted_tables(status);
        // A task that is starting reports no tables.
        if doubts == self.doubts
            || TaskReport::first_in(status).state != Some(ConnectorState::Running)
        {
            return false;
        }
        for (name, table) in &mut self.tables {
            if doubts.get(name) != self.doubts.get(name) {
                *table =
                    TableLedger { difference: table.difference.take(), ..TableLedger::default() };
            }
        }
        (self.doubts, self.listed_at) = (doubts, None);
        true
    }

    /// Returns true if a step would have something to do.
    pub fn has_work(&self, schedule: &Schedule, now: i64) -> bool {
        let Some(pace) = schedule.pace.filter(|_| schedule.hindrance().is_none()) else {
            return true;
        };
        self.is_due(pace, now)
    }

    pub(super) fn is_due(&self, pace: Pace, now: i64) -> bool {
        self.is_listing_due(pace, now)
            || self.tables.values().any(|it| it.work(pace, now).is_some())
    }

    pub(super) fn is_listing_due(&self, pace: Pace, now: i64) -> bool {
        has_elapsed(self.listed_at, pace.interval, now)
    }

    /// Replaces the list of tables, and keeps the state of those that are still compared.
    pub(super) fn list(&mut self, listed: Vec<ListedTable>, now: i64) {
        let mut former = std::mem::take(&mut self.tables);
        for ListedTable { name, rows, gap } in listed {
            let mut table = former.remove(&name).filter(|it| !it.is_left_out()).unwrap_or_default();
            table.rows = table.rows.max(rows);
            if let Some((gap, reason)) = gap {
                table.exempt(gap, reason, now);
            }
            self.tables.insert(name, table);
        }
        self.listed_at = Some(now);
    }

    /// Returns the table that has waited longest, so that a large one does not delay the others.
    /// Rechecks come first.
    pub(super) fn next(&self, pace: Pace, now: i64) -> Option<(String, TableWork)> {
        let due = self.tables.iter().filter_map(|(name, it)| Some((name, it, it.work(pace, now)?)));
        let (name, _, work) =
            due.min_by_key(|(_, table, work)| (*work == TableWork::Scan, table.visited_at))?;
        Some((name.clone(), work))
    }

    /// Returns up to `limit` tables that have work, those that have waited longest first.
    pub(super) fn due(&self, pace: Pace, now: i64, limit: usize) -> Vec<(String, TableWork)> {
        let due = self.tables.iter().filter_map(|(name, it)| Some((name, it, it.work(pace, now)?)));
        let mut due: Vec<_> = due.collect();
        due.sort_by_key(|(_, table, _)| table.visited_at);
        due.into_iter().take(limit).map(|(name, _, work)| (name.clone(), work)).collect()
    }

    pub(super) fn table(&mut self, name: &str) -> &mut TableLedger {
        self.tables.entry(name.to_owned()).or_default()
    }

    /// Records a range of the current pass. Returns true if the pass has ended or is held.
    pub(super) fn note_range(&mut self, name: &str, range: RangeResult, now: i64) -> bool {
        let others = self.tables.iter().filter(|(other, _)| *other != name);
        let stored: usize = others.flat_map(|(_, it)| &it.difference).map(|it| it.rows.len()).sum();
        let room = MAX_ROWS.saturating_sub(stored).min(MAX_TABLE_ROWS);
        self.progress.advanced_at = Some(now);
        self.table(name).note_range(range, room, now)
    }
}

impl TableLedger {
    /// Returns true if the table gets no pass until a listing says otherwise.
    pub(super) const fn is_left_out(&self) -> bool {
        matches!(self.gap, Some(Gap::Uncopied | Gap::Exempt))
    }

    /// Returns true if a pass has begun, or an attempt to begin one has failed.
    pub(super) const fn has_open_attempt(&self) -> bool {
        self.pass.is_some() || self.failures > 0
    }

    pub(super) fn is_held(&self) -> bool {
        self.pass.as_ref().is_some_and(|pass| pass.is_held)
    }

    /// Returns the rows that the current pass has compared.
    pub(super) fn compared(&self) -> u64 {
        self.pass.as_ref().map_or(0, |pass| pass.compared)
    }

    pub(super) fn is_scan_due(&self, pace: Pace, now: i64) -> bool {
        let interval = match &self.difference {
            Some(it) if it.lacking.is_some() => pace.recheck(),
            _ => pace.interval,
        };
        let is_running = self.pass.is_some() && !self.is_held();
        !self.is_left_out() && (is_running || has_elapsed(self.ended_at, interval, now))
    }

    fn work(&self, pace: Pace, now: i64) -> Option<TableWork> {
        let is_scan_due = self.is_scan_due(pace, now);
        let is_recheck_due = self.difference.as_ref().is_some_and(|it| {
            // Two rechecks in a row would keep a slow audit from ever continuing its pass.
            let is_scans_turn = is_scan_due && it.rechecked_at == self.visited_at;
            !it.rows.is_empty()
                && !is_scans_turn
                && has_elapsed(Some(it.rechecked_at), pace.recheck(), now)
        });
        is_recheck_due.then_some(TableWork::Recheck).or(is_scan_due.then_some(TableWork::Scan))
    }

    /// Records that a step has begun this work on the table.
    pub(super) const fn visit(&mut self, work: TableWork, now: i64) {
        self.visited_at = now;
        if let (TableWork::Recheck, Some(difference)) = (work, &mut self.difference) {
            difference.rechecked_at = now;
        }
    }

    /// Returns the cursor of the pass, which begins again if the table's definition has changed.
    pub(super) fn cursor(&mut self, definition: &str, now: i64) -> Cursor {
        self.pass.take_if(|pass| pass.definition != definition);
        // Only a table with all its columns has a definition.
        self.difference.take_if(|difference| difference.lacking.is_some());
        self.gap.take_if(|gap| *gap == Gap::Incomparable);
        let begin = || TablePass {
            began_at: now,
            definition: definition.to_owned(),
            cursor: Cursor::default(),
            compared: 0,
            unsettled: 0,
            is_held: false,
        };
        self.pass.get_or_insert_with(begin).cursor.clone()
    }

    /// Begins a pass whose only range is the whole table. The known differences stay until it ends.
    pub(super) fn begin_whole_pass(&mut self, now: i64) {
        let difference = self.difference.take();
        self.pass = None;
        self.cursor("", now);
        self.difference = difference;
    }

    /// Makes the next range smaller, without moving the cursor.
    pub(super) fn shrink_to(&mut self, rows: u64) {
        if let Some(pass) = &mut self.pass {
            pass.cursor.shrink_to(rows);
        }
    }

    /// Returns the keys of the differing rows. If the table has another key now, they are replaced
    /// by the knowledge that some rows differ.
    pub(super) fn known_keys(&mut self, key_columns: &[String]) -> Vec<Vec<String>> {
        let Some(difference) = &mut self.difference else { return Vec::new() };
        if difference.key_columns != key_columns {
            difference.has_more |= !difference.rows.is_empty();
            difference.rows.clear();
            difference.key_columns = key_columns.to_vec();
        }
        difference.rows.iter().map(|row| row.key.clone()).collect()
    }

    /// Returns the key's columns, and the keys that are due for an automatic repair. A row is due
    /// once for each pass that confirms it, so a repair without effect is not repeated sooner.
    pub(super) fn rows_to_repair(&self) -> Option<(Vec<String>, Vec<Vec<String>>)> {
        let difference = self.difference.as_ref()?;
        let due = difference.rows.iter().filter(|row| row.is_due_for_repair());
        let keys: Vec<_> = due.map(|row| row.key.clone()).collect();
        (!keys.is_empty()).then(|| (difference.key_columns.clone(), keys))
    }

    /// Returns true if a whole pass has found no other wrong row than those that are due.
    pub(super) fn has_only_rows_to_repair(&self) -> bool {
        let is_due =
            |it: &Difference| !it.has_more && it.rows.iter().all(DifferingRow::is_due_for_repair);
        self.pass.is_none() && self.difference.as_ref().is_some_and(is_due)
    }

    pub(super) fn note_repair(&mut self, keys: &[Vec<String>]) {
        let rows = self.difference.iter_mut().flat_map(|difference| &mut difference.rows);
        rows.for_each(|row| row.is_requested |= keys.contains(&row.key));
    }

    /// Forgets the rows that are equal again. The table has matched only after a further pass.
    pub(super) fn note_recheck(&mut self, still_differs: impl Fn(&[String]) -> bool) {
        let Some(difference) = &mut self.difference else { return };
        difference.rows.retain(|row| still_differs(&row.key));
        if difference.rows.is_empty() {
            self.ended_at = None;
            self.difference.take_if(|it| !it.has_more && it.lacking.is_none());
        }
    }

    fn note_range(&mut self, range: RangeResult, room: usize, now: i64) -> bool {
        let is_too_slow = range.cursor.is_smallest() && !range.is_last;
        // If the differing rows do not all fit, the pass is held: the cursor stays before this range.
        let is_stored = range.confirmed.is_empty()
            || self.confirm(range.key_columns, range.confirmed, room, now);
        let Some(pass) = &mut self.pass else { return true };
        let was_held = std::mem::replace(&mut pass.is_held, !is_stored);
        if !is_stored {
            self.ended_at = Some(now);
            return true;
        }

        pass.cursor = range.cursor;
        pass.compared += range.rows;
        pass.unsettled += range.unsettled;
        let TablePass { began_at, unsettled, .. } = *pass;
        if let Some(difference) = &mut self.difference {
            // No unlisted rows remain once a held range has fitted, or the pass has reached its end.
            difference.has_more &= !was_held && !range.is_last;
            // A complete pass has read every row, so what it has not confirmed no longer differs.
            difference.rows.retain(|row| !range.is_last || row.confirmed_at >= began_at);
        }

        self.difference.take_if(|it| it.rows.is_empty() && !it.has_more);
        if is_too_slow {
            return self.fail("even small ranges take too long; the key may lack an index", now);
        }

        self.failures = 0;
        if !range.is_last {
            return false;
        }

        let outcome = match unsettled {
            _ if self.difference.is_some() => PassOutcome::Unknown,
            0 => match range.unchecked {
                Some(part) => PassOutcome::Unchecked(format!("it matched, except for {part}")),
                None => PassOutcome::MatchedSince(began_at),
            },
            1 => PassOutcome::Unchecked("1 row kept changing".to_owned()),
            rows => PassOutcome::Unchecked(format!("{rows} rows kept changing")),
        };
        self.rows = self.compared();
        self.end_pass(outcome, now);
        true
    }

    /// Adds rows to the difference. Returns false if there was no room for all of them.
    fn confirm(
        &mut self,
        key_columns: Vec<String>,
        rows: Vec<DifferingRow>,
        room: usize,
        now: i64,
    ) -> bool {
        // Called for its effect: it discards the rows that were stored under another key.
        self.known_keys(&key_columns);
        self.outcome = PassOutcome::Unknown;
        // A clock that was set back must not make the rows seem older than their pass.
        let confirmed_at = self.pass.as_ref().map_or(now, |pass| pass.began_at.max(now));
        let new = || Difference { key_columns, rechecked_at: now, ..Difference::default() };
        let difference = self.difference.get_or_insert_with(new);
        let mut has_room = true;
        for row in rows {
            difference.rows.retain(|known| known.key != row.key);
            let bytes: usize = row.key.iter().chain(&row.columns).map(String::len).sum();
            if difference.rows.len() < room && bytes <= MAX_KEY_BYTES {
                difference.rows.push(DifferingRow { confirmed_at, ..row });
            } else {
                has_room = false;
            }
        }
        difference.has_more |= !has_room;
        has_room
    }

    /// Records that the target lacks these columns, or the table, and with them some values.
    pub(super) fn note_lacking(&mut self, columns: Vec<String>, now: i64) {
        self.difference = Some(Difference { lacking: Some(columns), ..Difference::default() });
        self.end_pass(PassOutcome::Unknown, now);
    }

    /// Records that the table cannot be compared, so that no difference could ever be cleared.
    pub(super) fn exempt(&mut self, gap: Gap, reason: &str, now: i64) {
        self.difference = None;
        self.end_pass(PassOutcome::Unchecked(reason.to_owned()), now);
        self.gap = Some(gap);
    }

    /// Records a failed attempt. Returns true if the pass has been given up.
    pub(super) fn fail(&mut self, reason: &str, now: i64) -> bool {
        self.failures += 1;
        // The range may have been too large for the statement timeout, so the next one is smaller.
        self.shrink_to(self.pass.as_ref().map_or(0, |pass| pass.cursor.rows() / 8));
        let is_final = self.failures >= MAX_FAILURES;
        if is_final {
            self.end_pass(PassOutcome::Unchecked(reason.to_owned()), now);
            self.gap = Some(Gap::Failed);
        }
        is_final
    }

    fn end_pass(&mut self, outcome: PassOutcome, now: i64) {
        self.outcome = outcome;
        self.gap = None;
        self.pass = None;
        self.failures = 0;
        self.ended_at = Some(now);
    }
}
