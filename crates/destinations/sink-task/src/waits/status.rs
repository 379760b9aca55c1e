//! Reports the waiting tables in a task's facts. No I/O.

use std::collections::BTreeSet;

use highwater_cdc::source::{CodedWarning, warning_code};
use highwater_connector::text::hide_row_data;
use highwater_connector::{ConnectorError, Fact, Retry, advice, name_parts, qualified_name};
use serde_json::{Map, Value};

use super::positions::Positions;
use super::{Holds, StopKind};
use crate::facts::append_fact;

/// The number of stopped tables that get a warning each.
const MAX_WARNINGS: usize = 10;
/// The number of tied tables that a warning names.
const MAX_TIED_NAMES: usize = 5;

#[derive(Clone, Debug)]
struct StopReport {
    table: String,
    kind: StopKind,
    error: ConnectorError,
    /// The other tables that wait for this one.
    tied: Vec<String>,
}

impl StopReport {
    fn warning(&self) -> CodedWarning {
        let Self { table, error: ConnectorError { code, what, remedy, .. }, .. } = self;
        if self.kind == StopKind::Review {
            let text = advice!("{what}, and its changes wait in the trail; {remedy}");
            return CodedWarning::new(warning_code::NEEDS_REVIEW, [table], text);
        }

        let others = match self.tied.len().checked_sub(MAX_TIED_NAMES) {
            _ if self.tied.is_empty() => String::new(),
            None | Some(0) => format!(", with those of {}", self.tied.join(", ")),
            Some(more) => {
                format!(
                    ", with those of {} and {more} more",
                    self.tied[..MAX_TIED_NAMES].join(", ")
                )
            }
        };
        let text = advice!(
            "table {table} is stopped by {code} while the others continue, and its changes wait in \
             the trail{others}: {what}; {remedy}"
        );
        CodedWarning::new(warning_code::TABLE_STOPPED, [table], text)
    }
}

/// The stopped tables of a destination, and those that are catching up.
#[derive(Clone, Debug, Default)]
pub struct WaitStatus {
    /// The first offset that the log must keep for the waiting tables.
    pub needed_from: Option<i64>,
    stops: Vec<StopReport>,
    /// The tables that lack changes, apart from those that wait for a review.
    behind: BTreeSet<String>,
    /// Those of them that are not held.
    catching_up: Vec<String>,
}

/// Returns a table's name as `verify` has it, without Oracle's pluggable database.
fn without_container(table: &str) -> String {
    match &name_parts(table)[..] {
        [.., schema, name] => qualified_name(schema, name),
        _ => table.to_owned(),
    }
}

impl WaitStatus {
    pub(super) fn of(positions: &Positions, holds: &Holds) -> Self {
        let mut stops: Vec<_> = holds
            .stops()
            .map(|(table, stop)| StopReport {
                table: table.to_owned(),
                kind: stop.kind,
                error: stop.error.clone(),
                tied: Vec::new(),
            })
            .collect();

        let mut behind: BTreeSet<_> = positions.incomplete().map(str::to_owned).collect();
        for (table, hold) in holds.iter() {
            let Ok(at) = stops.binary_search_by(|stop| stop.table.cmp(&hold.cause)) else {
                continue;
            };
            if stops[at].kind != StopKind::Review {
                behind.insert(table.to_owned());
            }
            if table != hold.cause {
                stops[at].tied.push(table.to_owned());
            }
        }

        let catching_up = behind.iter().filter(|it| !holds.contains(it)).cloned().collect();
        Self { needed_from: positions.needed_from(), stops, behind, catching_up }
    }

    /// Returns true if an error keeps a table from continuing.
    pub fn has_errors(&self) -> bool {
        self.stops.iter().any(|stop| stop.kind != StopKind::Review)
    }

    /// Adds the warnings and the facts that commands read. `has_warning` tells the tables whose rules
    /// or review the caller has reported already.
    pub fn add_facts(&self, facts: &mut Vec<Fact>, has_warning: impl Fn(&str) -> bool) {
        let is_reported = |stop: &&StopReport| {
            !matches!(stop.kind, StopKind::Refused(_)) && has_warning(&stop.table)
        };
        for stop in self.stops.iter().filter(|it| !is_reported(it)).take(MAX_WARNINGS) {
            stop.warning().report(facts);
        }
        if let Some(table) = self.catching_up.first() {
            let text =
                format!("table {table} was stopped, and is catching up; no action is needed");
            CodedWarning::new(warning_code::TABLE_WAITING, [table], text).report(facts);
        }

        for table in &self.behind {
            append_fact(facts, "tables_behind", table);
        }
        let errors = self.stops.iter().filter(|stop| stop.kind != StopKind::Review);
        for stop in errors.clone() {
            add_stop_facts(stop, facts);
        }

        // A command that waits for the sink fails with these. Another error can pass by itself.
        let mut lasting = errors.filter(|stop| stop.error.retry == Retry::Never);
        if let Some(StopReport { table, error, .. }) = lasting.next()
            && facts.iter().all(|(name, _)| *name != "table_failure")
        {
            let what = format!("table {table} is stopped by {}: {}", error.code, error.what);
            facts.push(("table_failure", hide_row_data(&what)));
            facts.push(("table_remedy", error.remedy.to_string()));
            error.remedy.add_steps_to(facts);
        }
    }
}

/// Lists the tables of a stop with its cause, which `verify` and `repair` repeat to any operator.
fn add_stop_facts(stop: &StopReport, facts: &mut Vec<Fact>) {
    let stored = facts.extract_if(.., |(name, _)| *name == "stop_causes").next();
    let mut causes: Map<String, Value> =
        stored.and_then(|(_, json)| serde_json::from_str(&json).ok()).unwrap_or_default();

    let cause = hide_row_data(&stop.warning().text);
    for table in [&stop.table].into_iter().chain(&stop.tied) {
        append_fact(facts, "tables_stopped", table);
        causes.insert(without_container(table), cause.clone().into());
    }
    facts.push(("stop_causes", Value::Object(causes).to_string()));
}
