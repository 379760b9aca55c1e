//! Handles a stale table, whose delivered rows no longer match the source. The connector takes a
//! new snapshot, warns or stops (rule R7).

use std::fmt::Display;
use std::time::{Duration, Instant};

use highwater_cdc::Op;
use highwater_cdc::schema::CHANGES_REPLACED;
use highwater_cdc::settings::ChangeHandling;
use highwater_cdc::source::{CapturedTables as _, Ending, NoRow, Outcome};
use highwater_connector::remedy::{Action, DISCARDS};
use highwater_connector::{ConnectorError, ErrorKind, advice};

use super::{Captured, Cursor, Job, Reach, Tracker, restart};
use crate::binlog::event::Event;
use crate::error::{Result, code};
use crate::name::TableName;
use crate::output::{OpenTransaction, Table};
use crate::source::Context;

/// The time for which the status shows a warning about a past event.
const NOTICE_DURATION: Duration = Duration::from_hours(1);

/// A status warning about a past event, which is cleared after a fixed time.
pub(super) struct Notice {
    pub(super) code: &'static str,
    pub(super) subject: String,
    pub(super) until: Instant,
}

/// A finding that the rows already delivered for a table no longer match the source. It includes
/// the action to take: a new snapshot, a warning or an error.
pub(super) struct StaleFinding {
    pub(super) code: &'static str,
    /// The reason that the delivered rows are out of date. It is shown as the reason for the new
    /// snapshot.
    pub(super) reason: String,
    /// The full text of the warning or error, including the table's name.
    pub(super) what: String,
    pub(super) handling: ChangeHandling,
    /// The step that keeps the same from happening again, if there is one.
    pub(super) prevention: Option<&'static str>,
}

impl StaleFinding {
    /// Builds the report for a table whose rows changed without row events. `place` tells the
    /// operator where the change was detected.
    pub(super) fn changed(
        cx: &Context,
        name: &TableName,
        place: impl Display,
        reason: &str,
    ) -> Self {
        Self {
            code: code::TABLE_CHANGED,
            reason: reason.to_owned(),
            what: format!("table {name} changed without row events at {place}: {reason}"),
            handling: cx.shared().handling(ChangeHandling::Warn),
            prevention: None,
        }
    }

    /// Downgrades the `Fail` handling to `Warn`. Used when the operator's own action made the table
    /// stale.
    pub(super) fn lenient(self) -> Self {
        let is_fail = self.handling == ChangeHandling::Fail;
        Self { handling: if is_fail { ChangeHandling::Warn } else { self.handling }, ..self }
    }

    fn into_error(self) -> ConnectorError {
        let command = Action::set("table.change.handling.mode", "snapshot");
        let mut remedy = advice!("to read such tables again, {DISCARDS}: {command}");
        if let Some(step) = self.prevention {
            remedy += advice!("; to prevent this, {step}");
        }
        ConnectorError::stop(self.code, ErrorKind::Data, self.what, remedy)
    }
}

/// Returns true if the table's changes are skipped because its first snapshot has not started yet.
pub(super) fn is_withheld(cx: &Context, name: &TableName) -> bool {
    cx.jobs.job(name).is_some_and(|job| job.cursor.reach == Reach::Nothing)
}

/// Records that a change was skipped, because the table's first snapshot will include its effect.
pub(crate) fn note_merged(cx: &mut Context, name: &TableName) {
    let is_new = cx.jobs.job(name).is_some_and(|job| !job.cursor.has_merged);
    if is_new && !cx.shared().is_per_table {
        cx.jobs.change_job(name, |job| job.cursor.has_merged = true);
    }
}

/// Returns true if a table whose last outcome is `last` still has the stale mark `doubt`.
fn is_in_doubt(last: Option<&Outcome>, doubt: Option<&String>) -> bool {
    doubt.is_some() && last.and_then(Outcome::stale_reason) == doubt
}

/// Returns true if a table still has a stale mark of [`Tracker::suspect`], which begins with its code.
pub(crate) fn has_doubts(cx: &Context) -> bool {
    let mut reasons = cx.jobs.tables().values().filter_map(|it| it.last.as_ref()?.stale_reason());
    reasons.any(|reason| reason.split(':').next() == Some(code::DOUBT))
}

/// Queues a table's first snapshot, if the snapshot mode reads data. `is_repeat` is true if
/// consumers may have rows under this name.
pub(super) fn queue_first(cx: &mut Context, name: &TableName, is_repeat: bool) {
    if cx.shared().snapshot.reads_data() {
        let is_returning = is_repeat || cx.settings.follows_loss && cx.offset.is_first;
        let condition = cx.settings.snapshot_condition(name);
        // The snapshot's marks must void the rows of earlier changes. A returning table has a gap anyway.
        let has_marks =
            condition.is_none() && !cx.shared().is_per_table && !cx.shared().skipped.delete;
        let delivers_all = cx.settings.needs_events && has_marks && !is_returning;
        let job = Job {
            is_first: true,
            reason: Some("the first snapshot".to_owned()),
            condition,
            cursor: Cursor {
                is_repeat,
                is_returning,
                reach: if delivers_all { Reach::All } else { Reach::Nothing },
                ..Cursor::default()
            },
            ..Job::default()
        };
        cx.jobs.queue(name, job);
    }
}

/// Queues another snapshot of a table, unless a queued snapshot that has not started will read the
/// same rows.
pub(crate) fn queue_again(cx: &mut Context, name: &TableName, reason: &str) {
    let reason = Some(reason.to_owned());
    let condition = cx.settings.snapshot_condition(name);
    cx.jobs.queue(name, Job { reason, condition, ..Job::default() });
}

/// Ends the snapshot jobs of a table that was dropped or renamed. The outcome of the last job is
/// kept only if that snapshot was explicitly requested.
pub(crate) fn end_jobs(cx: &mut Context, name: &TableName) {
    while cx.jobs.job(name).is_some() {
        cx.jobs.end(name, Ending::Failed, Some("it was dropped or renamed".to_owned()));
    }
    cx.jobs.change_table(name, |table| {
        table.baseline = None;
        table.last.take_if(|last| last.request.is_none());
        table.last.iter_mut().for_each(|last| last.stale = None);
    });
}

impl Tracker {
    /// Handles a table whose delivered rows are out of date. Depending on `stale.handling`, queues
    /// a new snapshot, raises a warning or returns an error.
    pub(super) fn handle_stale(
        &mut self,
        cx: &mut Context,
        name: &TableName,
        stale: StaleFinding,
    ) -> Result<()> {
        self.invalidate_running_read(name);
        cx.jobs.change_job(name, restart);
        match stale.handling {
            _ if is_withheld(cx, name) => return Ok(()),
            ChangeHandling::Snapshot => {
                queue_again(cx, name, &stale.reason);
                cx.warnings
                    .note(format!("{name} gets a new snapshot: {} ({})", stale.reason, stale.code));
                return Ok(());
            }
            ChangeHandling::Warn => cx.jobs.mark_stale(name, stale.reason),
            ChangeHandling::Fail => return Err(stale.into_error()),
        }
        tracing::warn!(code = stale.code, "{}", stale.what);
        Ok(())
    }

    /// Marks every table as stale, because changes may be missing from the log. No table is read
    /// again by itself, since a copy may hold the only good rows (rule R13).
    pub(crate) fn suspect_all(&mut self, cx: &mut Context, reason: &str) -> Result<()> {
        let tables = Captured(cx).captured();
        self.suspect(cx, tables, reason)
    }

    /// Returns the delivered tables that are not in doubt already, and those that are being read
    /// again, because the end of that snapshot would remove the doubt.
    pub(crate) fn trusted_tables(&self, cx: &Context) -> Vec<TableName> {
        let mut tables = Captured(cx).captured();
        tables.retain(|name| {
            let last = cx.jobs.tables().get(name).and_then(|table| table.last.as_ref());
            let is_being_read = cx.jobs.job(name).is_some();
            !is_withheld(cx, name) && (is_being_read || !is_in_doubt(last, self.doubts.get(name)))
        });
        tables
    }

    /// Marks `tables` as stale, as [`Self::suspect_all`] does.
    pub(crate) fn suspect(
        &mut self,
        cx: &mut Context,
        tables: Vec<TableName>,
        reason: &str,
    ) -> Result<()> {
        for name in tables {
            let stale = StaleFinding {
                code: code::DOUBT,
                reason: format!("{}: {reason}", code::DOUBT),
                what: format!("table {name} may differ from its copies: {reason}"),
                handling: ChangeHandling::Warn,
                prevention: None,
            };
            self.doubts.insert(name.clone(), stale.reason.clone());
            self.handle_stale(cx, &name, stale)?;
        }
        Ok(())
    }

    /// Skips changes that cannot be delivered, and marks the table's delivered rows as out of date.
    ///
    /// If the output is a trail, a gap record reports the skipped changes, once per table and
    /// transaction (rule R5).
    pub(super) fn skip_changes(
        &mut self,
        cx: &mut Context,
        open: &mut OpenTransaction,
        event: &Event,
        name: &TableName,
        stale: StaleFinding,
    ) -> Result<()> {
        if open.gaps.contains(name) {
            return Ok(());
        }

        open.gaps.push(name.clone());
        // The code and the text of the gap record.
        let mut code = stale.code;
        let mut what = stale.what.clone();
        if stale.handling == ChangeHandling::Snapshot && !is_withheld(cx, name) {
            let text = format!(
                "{code}: a snapshot replaces some changes of {name}, because {}",
                stale.reason
            );
            self.notice(cx, code, name, text);
            (code, what) = (CHANGES_REPLACED, format!("{code}: {what}"));
        }

        self.handle_stale(cx, name, stale)?;
        if is_withheld(cx, name) || cx.shared().is_per_table {
            note_merged(cx, name);
            return Ok(());
        }

        let table = Table::without_columns(cx, name)?;
        let op: Op<'_, NoRow> = Op::Gap { code, what: &what };
        open.emit(cx, &table, op, event, 0)
    }

    /// Stops tracking `name` after its table was dropped or renamed.
    ///
    /// `stale` specifies how to handle the rows already delivered under that name. Pass `None` if
    /// they need no handling.
    pub(super) fn stop_tracking(
        &mut self,
        cx: &mut Context,
        name: &TableName,
        stale: Option<StaleFinding>,
    ) -> Result<()> {
        self.store(cx, name, None);
        self.invalidate_running_read(name);
        self.short_lived.remove(name);
        self.doubts.remove(name);
        end_jobs(cx, name);
        cx.warnings.clear_subject(name);
        cx.output.topics.release(&name.to_string());
        let Some(stale) = stale.filter(|_| cx.output.history.knows(&name.to_string())) else {
            return Ok(());
        };

        // The marks of an empty snapshot void the rows. A table's own topic keeps its records.
        let has_marks = !cx.shared().is_per_table && !cx.shared().skipped.delete;
        if stale.handling == ChangeHandling::Fail
            || stale.handling == ChangeHandling::Snapshot && has_marks
        {
            return self.handle_stale(cx, name, stale);
        }

        let text = format!("{}: {}; consumers keep its rows", stale.code, stale.what);
        if has_marks {
            self.notice(cx, stale.code, name, text);
        } else {
            cx.warnings.note(text);
        }
        Ok(())
    }

    /// Raises a status warning that is cleared after `NOTICE_DURATION`.
    pub(super) fn notice(
        &mut self,
        cx: &mut Context,
        code: &'static str,
        subject: impl Display,
        text: String,
    ) {
        let subject = subject.to_string();
        cx.warnings.warn(code, code, &subject, text);
        self.notices.retain(|notice| notice.code != code || notice.subject != subject);
        self.notices.push_back(Notice { code, subject, until: Instant::now() + NOTICE_DURATION });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_is_in_doubt_only_while_it_has_the_mark() {
        let doubt = "a gap".to_owned();
        let outcome = |state, reason: &str| Outcome {
            state,
            reason: Some(reason.to_owned()),
            ..Outcome::default()
        };
        assert!(is_in_doubt(Some(&outcome(Ending::Stale, &doubt)), Some(&doubt)));
        assert!(!is_in_doubt(Some(&outcome(Ending::Completed, &doubt)), Some(&doubt)));
        assert!(!is_in_doubt(Some(&outcome(Ending::Stale, "a cascade")), Some(&doubt)));
        assert!(!is_in_doubt(None, None));
    }
}
