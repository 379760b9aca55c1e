//! Turns operators' requests and Debezium's signals into changes of the snapshot jobs.

use std::collections::BTreeSet;

use highwater_connector::{self as connector, OperatorAction, advice, remedy, start_over_remedy};

use super::{Cursor, Ending, Job, Jobs};
use crate::debezium::{self, Action};
use crate::filter::Patterns;
use crate::repair::Repair;
use crate::snapshot::{self, Request};
use crate::source::{Name, Result, SourceSettings};
use crate::task::request::{Arguments, cancellation, invalid};

/// A source's list of captured tables, against which the table names and patterns in snapshot
/// signals are resolved.
pub trait CapturedTables<N: Name> {
    /// Returns the tables that can be read.
    fn captured(&self) -> Vec<N>;

    /// Returns the names under which a signal's patterns can match this table, such as with and
    /// without the database. The most specific name comes first.
    fn pattern_names(&self, name: &N) -> Vec<String> {
        vec![name.plain()]
    }

    /// Returns true if the connector would capture a table of this name once it discovers it. A
    /// snapshot request for such a table is accepted.
    fn may_appear(&self, _name: &N) -> bool {
        false
    }
}

#[derive(Debug)]
struct RequestedTable<N> {
    name: N,
    condition: Option<String>,
    /// The reason that the table cannot be read, if there is one.
    refusal: Option<String>,
}

#[derive(Debug)]
enum CommandKind<N> {
    Snapshot(Vec<RequestedTable<N>>),
    Baseline(Vec<N>),
    Repair(N, Repair),
    /// Cancels the jobs of the tables that the patterns match, including tables that are gone.
    Stop {
        patterns: Patterns,
        matched: Vec<N>,
    },
    Pause,
    Resume,
    Nothing,
}

/// A parsed signal, such as a snapshot request, with its table patterns resolved to captured
/// tables. `Jobs::apply` executes it.
#[derive(Debug)]
pub struct Command<N> {
    id: String,
    /// The action, or the reason that the signal is ignored.
    kind: Result<CommandKind<N>, String>,
}

impl<N: Name> Command<N> {
    /// Parses an operator's request, such as for a snapshot, from the value of a record in the
    /// connector's signals topic.
    pub fn of_request(
        value: &[u8],
        settings: &SourceSettings,
        tables: &impl CapturedTables<N>,
    ) -> Self {
        if let Some(repair) = Repair::of_signal(value) {
            return Self { id: repair.id.clone(), kind: checked_repair(repair, settings, tables) };
        }

        // The condition is checked below, with the database's own quoting.
        let snapshot::Signal { id, request, .. } = snapshot::Signal::read_with(value, |_| Ok(()));
        let kind = match request {
            Ok(Request::Snapshot { tables: names, predicate }) => {
                let fault = predicate.as_deref().map(settings.dialect.check_condition);
                let fault =
                    fault.and_then(Result::err).map(|fault| format!("the condition {fault}"));
                let captured = tables.captured();
                let requested = names.iter().filter_map(|name| N::parse(name)).map(|name| {
                    let is_known = captured.contains(&name) || tables.may_appear(&name);
                    let missing = (!is_known).then(|| format!("{name} is not captured"));
                    let refusal = fault.clone().or(missing);
                    RequestedTable { name, condition: predicate.clone(), refusal }
                });
                Ok(CommandKind::Snapshot(requested.collect()))
            }
            Ok(Request::Baseline { tables: names }) if !settings.is_per_table => {
                let names = BTreeSet::from_iter(names);
                let mut captured = tables.captured();
                captured.retain(|name| names.contains(&name.to_string()));
                Ok(CommandKind::Baseline(captured))
            }
            Ok(Request::Stop) => {
                Ok(CommandKind::Stop { patterns: Patterns::default(), matched: vec![] })
            }
            _ => Err("it is not a snapshot request".to_owned()),
        };
        Self { id, kind }
    }

    /// Converts one of Debezium's signals into a command, matching its patterns against the
    /// captured tables.
    pub fn of_signal(
        debezium::Signal { id, action }: debezium::Signal,
        settings: &SourceSettings,
        tables: &impl CapturedTables<N>,
    ) -> Self {
        let kind = action.and_then(|action| match action {
            Action::Snapshot { names, tables: patterns, conditions } => {
                conditions
                    .iter()
                    .try_for_each(|(_, condition)| (settings.dialect.check_condition)(condition))
                    .map_err(|fault| format!("a filter {fault}"))?;
                let requested = select_tables(tables, &patterns, &names)?.into_iter().map(|name| {
                    let condition = tables.pattern_names(&name).iter().find_map(|alias| {
                        let (_, condition) =
                            conditions.iter().find(|(patterns_of_condition, _)| {
                                patterns_of_condition.matches(alias)
                            })?;
                        Some(condition.clone())
                    });
                    RequestedTable { name, condition, refusal: None }
                });
                Ok(CommandKind::Snapshot(requested.collect()))
            }
            Action::Stop(patterns) => {
                Ok(CommandKind::Stop { matched: matching(tables, &patterns), patterns })
            }
            Action::Pause => Ok(CommandKind::Pause),
            Action::Resume => Ok(CommandKind::Resume),
            Action::Log(message) => {
                tracing::info!(id, "signal: {}", message.escape_debug());
                Ok(CommandKind::Nothing)
            }
            Action::None => Ok(CommandKind::Nothing),
        });
        Self { id, kind }
    }
}

fn checked_repair<N: Name>(
    repair: Repair,
    settings: &SourceSettings,
    tables: &impl CapturedTables<N>,
) -> Result<CommandKind<N>, String> {
    if settings.is_per_table {
        return Err("only a trail can have a repair".to_owned());
    }
    let checked = repair.condition.as_deref().map_or(Ok(()), settings.dialect.check_condition);
    checked.map_err(|fault| format!("the condition {fault}"))?;
    let name = tables.captured().into_iter().find(|name| name.to_string() == repair.table);
    let name = name.ok_or_else(|| format!("{} is not captured", repair.table))?;
    Ok(CommandKind::Repair(name, repair))
}

fn matching<N: Name>(tables: &impl CapturedTables<N>, patterns: &Patterns) -> Vec<N> {
    let mut found = tables.captured();
    found.retain(|name| tables.pattern_names(name).iter().any(|alias| patterns.matches(alias)));
    found
}

/// Returns the tables that match the `patterns` of a snapshot signal, or an error if there are
/// none. `written` has the patterns as the user wrote them.
fn select_tables<N: Name>(
    tables: &impl CapturedTables<N>,
    patterns: &Patterns,
    written: &[String],
) -> Result<Vec<N>, String> {
    let mut found = matching(tables, patterns);
    let matched_names: Vec<String> =
        found.iter().flat_map(|name| tables.pattern_names(name)).collect();

    // A pattern that spells out a name may mean a table that is newer than the last catalog check.
    let literal_patterns =
        written.iter().filter(|text| !text.contains(['*', '+', '?', '|', '[', '(', '\\']));
    found.extend(literal_patterns.filter_map(|text| N::parse(text)).filter(|name| {
        let plain = name.plain();
        let is_known = matched_names.iter().any(|alias| alias.eq_ignore_ascii_case(&plain));
        patterns.matches(&plain) && !is_known && tables.may_appear(name)
    }));

    if found.is_empty() {
        return Err(format!("no captured table matches {}", written.join(", ")));
    }
    Ok(found)
}

impl<N: Name, C: Cursor> Jobs<N, C> {
    /// Executes a signal: queues, cancels, pauses or resumes snapshot jobs. A running job may be
    /// replaced or cancelled.
    pub fn apply(&mut self, Command { id, kind }: Command<N>) {
        match kind {
            Ok(CommandKind::Snapshot(tables)) => self.request(&id, tables),
            Ok(CommandKind::Baseline(tables)) => {
                for name in tables {
                    tracing::info!("a new consumer requested a baseline of {name}");
                    self.queue(&name, Job { baseline: Some(id.clone()), ..Job::default() });
                }
            }
            Ok(CommandKind::Repair(name, repair)) => {
                tracing::info!(sink = repair.sink, "a repair of {name} was requested");
                let cursor = C::requested(repair.condition.as_deref());
                self.queue(&name, repair.into_job(cursor));
            }
            Ok(CommandKind::Stop { patterns, matched }) => {
                let is_named = |name: &&N| {
                    patterns.is_empty() || matched.contains(name) || patterns.matches(&name.plain())
                };
                let names: Vec<N> =
                    self.waiting().map(|(name, _)| name).filter(is_named).cloned().collect();
                for name in &names {
                    self.cancel(name);
                }

                let names = names.iter().map(N::plain).collect::<Vec<_>>().join(",");
                self.notify(Some(&id), "ABORTED", &[("data_collections", &names)]);
            }
            Ok(kind @ (CommandKind::Pause | CommandKind::Resume)) => {
                self.is_paused = matches!(kind, CommandKind::Pause);
                self.notify(Some(&id), if self.is_paused { "PAUSED" } else { "RESUMED" }, &[]);
            }
            Ok(CommandKind::Nothing) => {}
            Err(reason) => tracing::warn!(id, "a signal is ignored, because {reason}"),
        }
    }

    /// Queues a snapshot job for each requested table, or records why the table cannot be read.
    fn request(&mut self, id: &str, tables: Vec<RequestedTable<N>>) {
        let request = Job { request: Some(id.to_owned()), ..Job::default() };
        for RequestedTable { name, condition, refusal } in tables {
            let cursor = C::requested(condition.as_deref());
            let job = Job { condition, cursor, ..request.clone() };
            let Some(refusal) = refusal else {
                tracing::info!(request = id, "a snapshot of {name} was requested");
                self.queue(&name, job);
                continue;
            };

            tracing::warn!(request = id, "the snapshot of {name} failed: {refusal}");
            // Queue the job and fail it at once. A client that waits for this request then finds its outcome, and
            // does not mistake an earlier job's outcome for it.
            self.change_table(&name, |table| {
                table.jobs.push_front(job);
                table.end(0, Ending::Failed, Some(refusal))
            });
        }

        let tables = self.request_table_list(&request);
        if !tables.is_empty() {
            self.notify(Some(id), "STARTED", &[("data_collections", &tables)]);
        }
    }
}

/// The result of [`plan_action`].
#[derive(Debug)]
pub enum Plan {
    /// No further planning is needed. The field is the action's outcome, or `None` if the action's
    /// name is unknown.
    Done(Option<connector::Outcome>),
    /// A snapshot request. The source must look up the tables that it names, and pass them to
    /// `Arguments::outcome`.
    Snapshot(Arguments),
}

/// Plans the operator action `snapshot` or `snapshot-cancel`, without applying it. `has_state` is
/// true once the connector has stored its table state for the first time.
///
/// # Errors
/// When the request is invalid, or the task would never read it.
pub fn plan_action(
    settings: &SourceSettings,
    action: &OperatorAction,
    has_state: bool,
) -> Result<Plan> {
    let plan = match action.name.as_str() {
        "snapshot" => Plan::Snapshot(Arguments::read(action, settings.dialect.check_condition)?),
        "snapshot-cancel" => Plan::Done(Some(cancellation(&settings.scope))),
        _ => return Ok(Plan::Done(None)),
    };
    if !settings.snapshot.streams() {
        let what = "with snapshot.mode=initial_only the tables are read only once";
        return Err(invalid(what, start_over_remedy("start over with a new snapshot")));
    }

    // A first start skips older signals.
    if !has_state {
        let remedy =
            advice!("retry when {} reports that the connector is running", remedy::Action::Show);
        return Err(invalid("the connector has not stored the state of its tables yet", remedy));
    }
    Ok(plan)
}

/// Rejects a snapshot request that has an SQL condition if the table has no key. Consumers could
/// not match the rows to those that they have, and would get duplicates.
///
/// # Errors
/// When the request has a condition and `has_key` is false.
pub fn check_partial_read(arguments: &Arguments, name: &impl Name, has_key: bool) -> Result<()> {
    if has_key || arguments.condition.is_none() {
        return Ok(());
    }
    let what = format!("{name} has no key, so consumers would get the rows twice");
    Err(invalid(what, "request the whole table, without a condition"))
}
