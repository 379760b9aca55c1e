//! Checks the server, finds the start position, and lists the tables. Uses every other folder.

mod added_tables;
mod recovery;

use std::sync::Arc;

use highwater_cdc::source::{CapturedTables as _, CodedWarning, SnapshotMode, warning_code};
use highwater_connector::remedy::OffsetEdit;
use highwater_connector::{ConnectorError, SourceOffset, advice};

use crate::catalog::{Catalog, current_run, server_log};
use crate::changes::{LogReader, Progress};
use crate::client::{Dump, Endpoint};
use crate::error::{Result, code};
use crate::monitor::{Measurement, Monitor};
use crate::offset::resume::{ServerLog, doubted, possible_restore};
use crate::offset::{Offset, Start};
use crate::preflight::{self, Occasion};
use crate::snapshot::{DirectCopies, Readers, Schedule};
use crate::source::{Context, MySqlSource};
use crate::tracking::{Captured, ComparisonPoint, Era, Tracker, has_doubts, queue_again};
pub(crate) use added_tables::has_added_tables;

/// The binary log, opened at the point from which the task continues.
struct OpenedLog {
    offset: Offset,
    start: Start,
    dump: Dump,
}

/// The reason that is reported for every table after a change of `gtid_mode`.
const GTID_MODE_CHANGED: &str = "gtid_mode was changed, so changes without a GTID may be missing";

/// Opens the source at the stored offset, and queues the table snapshots that are required at
/// startup.
pub(crate) async fn open(mut cx: Context, stored: Option<&SourceOffset>) -> Result<MySqlSource> {
    let settings = Arc::clone(&cx.settings);
    let stored = preflight::stored_offset(&settings, stored)?;
    settings.filter.listed.recall(&cx.output.history);
    let mut session = settings.login.connect().await?;
    let occasion = if stored.is_none() { Occasion::FirstStart } else { Occasion::Restart };
    let mut report = preflight::inspect(&settings, &mut session, occasion).await?;
    if cx.output.history.tables().next().is_some() {
        // The connector is not new, but starts over.
        report.tolerate(code::MERGE);
    }

    report.check()?;
    let endpoint = Endpoint::new(&settings, &session, report.variables.folds_case());
    let log = server_log(&mut session).await?;

    // A finished `initial_only` connector skips to the end of the log; see `added_tables`.
    let mut skipped_to = None;
    if let Some(stored) = &stored
        && added_tables::is_finished(&mut cx, stored).await
    {
        skipped_to = Some(Offset { state: stored.state, is_first: false, ..log.first_offset() });
    }

    let opened = open_log(&endpoint, &log, skipped_to.as_ref().or(stored.as_ref())).await;
    let OpenedLog { offset, start, dump } = match (opened, &stored) {
        // A pipeline recovers by itself from `PURGED`, but not from `UNPROVEN`, so the two are told apart.
        (Err(error), Some(stored)) if error.code == code::PURGED && settings.recovers => {
            // A proof for the time since the offset does not end an earlier doubt.
            cx.resume(stored.clone()).await.map_err(advise_on_lost_state)?;
            if has_doubts(&cx) {
                return Err(doubted(error, "tables were already in doubt"));
            }
            return Err(log.unproven(error, stored, current_run(&mut session).await?));
        }
        (opened, _) => opened?,
    };
    if offset.is_first && stored.as_ref().is_some_and(|stored| !stored.is_first) {
        cx.warnings.note_recovery();
    }

    let is_resumed = !offset.is_first && skipped_to.is_none();
    let doubt = stored.as_ref().filter(|_| is_resumed).and_then(|stored| log.doubt(stored));
    let is_suspect =
        doubt.is_some() && stored.as_ref().is_some_and(|it| log.has_gtid_mode_change_after(it));
    cx.warnings.put_all("position", doubt.map(position_warning));
    let suspicion = match &stored {
        _ if is_suspect => Some(GTID_MODE_CHANGED.to_owned()),
        // After a normal restart the offset's file still exists, and shows what the log had.
        // An offset that was set or taken over has no time with which to compare the server's start.
        Some(stored) if is_resumed && stored.file_created.is_some() && log.has_purged(stored) => {
            possible_restore(stored, current_run(&mut session).await?).map(|cause| {
                format!(
                    "the position's file is purged and {cause}, so a restore cannot be ruled out"
                )
            })
        }
        _ => None,
    };

    // The `true` of `begin` starts a new generation.
    let is_other_server = stored.as_ref().is_some_and(|stored| stored.server != offset.server);
    match stored {
        None => cx.begin(offset, false).await,
        // Positions of another log do not continue the old ones (rule P5).
        Some(stored) if is_other_server || stored.is_first != offset.is_first => {
            cx.begin(Offset { partial: None, ..offset }, true).await
        }
        // The log ends before the stored position, so it was reset.
        Some(stored) if skipped_to.is_some() && stored.location > Some(log.end()) => {
            cx.begin(offset, true).await
        }
        Some(_) => cx.resume(offset).await,
    }
    .map_err(advise_on_lost_state)?;
    if skipped_to.is_some() {
        added_tables::finish_stored_tables(&mut cx);
    }

    added_tables::ignore_finished_tables(&mut cx);

    let era = Era::of(&cx.output.history, &log.end(), is_other_server);
    let mut tracker = Tracker::new(Catalog::new(endpoint, &mut session).await?, era);
    let measured = Measurement::default().next(&mut session).await?;
    drop(session);
    let progress = Progress::new(dump.assembler.at.clone(), &cx.offset, &start, &log);
    let mut schedule = Schedule::default();
    recovery::recover(&mut cx, &mut schedule).await?;
    let vantage = ComparisonPoint {
        location: progress.at.clone(),
        start,
        is_current: progress.at >= log.end(),
    };
    let is_new_trail = cx.offset.is_first && cx.output.history.tables().next().is_none();
    tracker.open(&mut cx, &vantage).await?;
    if !is_resumed && skipped_to.is_none() {
        tracker.renew_ids(&mut cx, &vantage).await?;
    }
    if let Some(reason) = suspicion {
        tracker.suspect_all(&mut cx, &reason)?;
    }
    if cx.offset.is_first && !cx.jobs.is_idle() {
        cx.jobs.notify(None, "STARTED", &[]);
    }

    let direct = DirectCopies::open(&mut cx, is_new_trail);
    queue_for_every_start(&mut cx);
    let monitor = Monitor::start(&cx, &log.server, measured, report);
    Ok(MySqlSource {
        cx,
        log: LogReader::new(dump, progress),
        tracker,
        schedule,
        readers: Readers::new(),
        direct,
        monitor,
        purge: None,
        is_described: false,
    })
}

/// Queues the snapshots of `snapshot.mode=always`, unless earlier ones are unfinished.
fn queue_for_every_start(cx: &mut Context) {
    if cx.shared().snapshot == SnapshotMode::Always
        && cx.jobs.waiting().all(|(_, job)| job.is_baseline())
    {
        for name in Captured(cx).captured() {
            queue_again(cx, &name, "snapshot.mode is always");
        }
    }
}

/// Opens the binary log at the stored offset, or at its end for a first start.
async fn open_log(
    endpoint: &Endpoint,
    log: &ServerLog,
    stored: Option<&Offset>,
) -> Result<OpenedLog> {
    let open_at = async |offset: &Offset| {
        let start = log.start(offset)?;
        let dump = endpoint.follow(&start).await?;
        Ok::<_, ConnectorError>(OpenedLog { offset: log.offset_at(offset, &start), start, dump })
    };
    if let Some(stored) = stored {
        // Nothing was delivered before the tables were listed.
        let may_start_over = endpoint.settings.shared.snapshot.may_start_over() || stored.is_first;
        let lost = [code::PURGED, code::RESET, code::UNLOGGED];
        match open_at(stored).await {
            Err(error) if may_start_over && lost.contains(&error.code) => {
                tracing::warn!(
                    code = error.code,
                    "{}; starting over with a new snapshot",
                    error.what
                );
            }
            opened => return opened,
        }
    }
    open_at(&log.first_offset()).await
}

/// If `error` reports that the state topic was lost, replaces its advice with MySQL-specific steps.
/// This connector can resume from the binary log without that topic.
fn advise_on_lost_state(error: ConnectorError) -> ConnectorError {
    if error.code != code::STATE {
        return error;
    }
    let commands = OffsetEdit::default().remove("state").because("state lost").while_stopped();
    let remedy = advice!(
        "restore the topic; or forget unfinished snapshots and accept the tables as they are now: {commands}"
    );
    ConnectorError { remedy, ..error }
}

fn position_warning(text: String) -> CodedWarning {
    CodedWarning::occurrence(warning_code::NEEDS_REVIEW, "position", text)
}
