//! The `highwater doctor` checks that redo logs are kept long enough (DOC-9, DOC-10, DOC-20, DOC-23
//! and DOC-24), and that the redo at the connector's stored position still exists.

use highwater_connector::remedy::{Action, Advice, DISCARDS};
use highwater_connector::{CONNECTOR_NAME, Finding, Severity, advice};
use highwater_oracle::mining::inventory;
use highwater_oracle::position::Lanes;
use highwater_oracle::{Code, LogPlace, OracleError, Role};

use super::RuleInput;
use super::codes::{ADVICE, REDO, stop};
use crate::archive::HOUR_S;

/// The number of log switches per hour above which the doctor warns.
const MAX_SWITCHES_PER_HOUR: u64 = 6;

/// The downtime that a connector should be able to survive, in hours.
const DOWNTIME_H: u64 = 24;

pub(super) fn findings(input: &RuleInput<'_>) -> Vec<Finding> {
    [
        check_position_retained,
        check_switch_rate,
        check_archive_retention,
        check_rds_retention,
        dictionary,
    ]
    .iter()
    .filter_map(|rule| rule(input))
    .collect()
}

/// Reports a thread whose stored resume SCN is older than its oldest usable log.
fn check_position_retained(input: &RuleInput<'_>) -> Option<Finding> {
    let facts = &input.facts;
    let identity = input.facts.database.as_ref()?.identity;
    let lanes = &input.stored.filter(|stored| stored.base.identity == identity)?.lanes;
    let oldest = inventory::oldest(
        facts.logs.as_ref()?,
        facts.threads.as_ref()?,
        input.settings.mining.capture,
    );
    let (thread, first, resume) = oldest.into_iter().find_map(|(thread, first)| {
        let resume = lanes.get(thread).or_else(|| lanes.get(Lanes::UNNAMED))?.resume.scn;
        (resume < first).then_some((thread, first, resume))
    })?;
    let what = format!(
        "the stored position is at SCN {resume}, but the logs of thread {thread} are complete only from SCN \
         {first}"
    );
    let remedy = advice!(
        "restore the logs with RMAN, or read all tables again, {DISCARDS}: <command>highwater oracle \
         resnapshot {CONNECTOR_NAME} --all --reason \"redo is gone\"</command>"
    );
    Some(stop(OracleError::new(Code::LogPurged, what, remedy)))
}

fn check_switch_rate(input: &RuleInput<'_>) -> Option<Finding> {
    let hours = input.facts.archive.as_ref()?.hours(7 * 24);
    let peak =
        hours.into_iter().max_by_key(|it| it.logs).filter(|it| it.logs > MAX_SWITCHES_PER_HOUR)?;
    let what = format!(
        "thread {} switched logs {} times in the hour starting at {}",
        peak.thread, peak.logs, peak.hour
    );
    let reason =
        "each log switch restarts LogMiner; about four switches per hour at peak load are enough";
    // A quarter of the peak hour's redo, in MiB, gives about four switches per hour.
    let megabytes = (peak.bytes >> 22).max(128);
    let add = input.facts.platform.choose(
        format!("ALTER DATABASE ADD LOGFILE THREAD {} SIZE {megabytes}M;", peak.thread),
        format!("EXEC rdsadmin.rdsadmin_util.add_logfile(p_size => '{megabytes}M');"),
    );
    Some(Finding::new(
        Severity::Warning,
        ADVICE,
        what,
        reason,
        format!("replace each online log with a larger one: {add}"),
    ))
}

/// Returns the number of hours for which redo logs must be kept.
///
/// The result includes the time for which a transaction can stay open before it is copied to the
/// journal topic. Until then, a restart must read that transaction's redo again.
fn needed_h(input: &RuleInput<'_>) -> u64 {
    DOWNTIME_H + input.settings.journal.threshold.as_secs().div_ceil(HOUR_S.unsigned_abs())
}

fn check_archive_retention(input: &RuleInput<'_>) -> Option<Finding> {
    let hours = input.facts.archive.as_ref()?.reach_h().filter(|hours| *hours < needed_h(input))?;
    Some(short_retention(
        input,
        Severity::Warning,
        &format!("archived logs cover only the last {hours} hours"),
    ))
}

fn check_rds_retention(input: &RuleInput<'_>) -> Option<Finding> {
    let hours = input.facts.rds_retention_h.filter(|hours| *hours < needed_h(input))?;
    let severity = if hours == 0 { Severity::Error } else { Severity::Warning };
    Some(short_retention(input, severity, &format!("RDS keeps archived logs for {hours} hours")))
}

fn short_retention(input: &RuleInput<'_>, severity: Severity, what: &str) -> Finding {
    let reason = format!(
        "resuming after {DOWNTIME_H} hours of downtime requires {} hours of redo",
        needed_h(input)
    );
    Finding::new(severity, REDO, what, reason, input.facts.platform.retention(needed_h(input)))
}

fn dictionary(input: &RuleInput<'_>) -> Option<Finding> {
    let (what, remedy) = without_dictionary(input)?;
    let reason = if input.settings.lets_tables_wait() {
        "a connector that is lagging when a table is altered reads that table again, and does not deliver its intermediate changes"
    } else {
        "a connector that is lagging when a table is altered or dropped stops with CDC-6001"
    };
    Some(Finding::new(Severity::Warning, REDO, what, reason, remedy))
}

/// Returns the cause and remedy if no redo dictionary is usable.
fn without_dictionary(input: &RuleInput<'_>) -> Option<(&'static str, Advice)> {
    let database = input.facts.database.as_ref()?;
    let settings = input.settings;
    let unpurged_logs = || {
        input
            .facts
            .logs
            .iter()
            .flatten()
            .filter(|log| log.place != LogPlace::Archived { is_purged: true })
    };
    let has_no_dictionary =
        input.facts.logs.is_some() && !unpurged_logs().any(|log| log.begins_dictionary);
    match &settings.builds {
        _ if database.is_in_pdb => Some((
            "a dictionary in the redo logs cannot be read from inside a pluggable database",
            "alter or drop tables only when the connector has caught up".into(),
        )),
        Some(builds) if database.role != Role::Primary && builds.database == settings.database => {
            Some((
                "dictionary builds are configured on a standby database, which is read-only",
                Advice::from(Action::set("cdc.dictionary.database.url", "PRIMARY:1521/SERVICE")),
            ))
        }
        None if has_no_dictionary => Some((
            "dictionary builds are disabled (the default), and the archived logs contain no dictionary",
            Advice::from(Action::set("cdc.dictionary.build.interval.ms", "86400000")),
        )),
        Some(_) if has_no_dictionary => Some((
            "the archived logs do not contain a dictionary yet",
            Advice::sql("EXEC DBMS_LOGMNR_D.BUILD(OPTIONS => DBMS_LOGMNR_D.STORE_IN_REDO_LOGS);"),
        )),
        _ => None,
    }
}
