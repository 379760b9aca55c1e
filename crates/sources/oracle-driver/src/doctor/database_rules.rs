//! The `highwater doctor` checks that apply to the whole database (DOC-1, DOC-2 and DOC-11 to
//! DOC-16). They also check that the connector's stored position belongs to this database.

use highwater_connector::{Finding, Severity};
use highwater_oracle::mining::topology;
use highwater_oracle::{Code, Database, OracleError};

use super::RuleInput;
use super::codes::{ADVICE, LOGGING, STOPS, stop};

const OLDEST_RELEASE: u32 = 19;

/// Minimum undo retention in seconds, which is enough for one snapshot chunk.
const LEAST_UNDO_S: u64 = 120;

pub(super) fn findings(input: &RuleInput<'_>) -> Vec<Finding> {
    let logged =
        input.facts.database.iter().flat_map(|it| [archiving(input, it), logging(input, it)]);
    let advice = [undo(input), statistics(input)];
    refusals(input).into_iter().map(stop).chain(logged.chain(advice).flatten()).collect()
}

/// Returns the errors that would prevent a start, using the task's own checks.
fn refusals(input: &RuleInput<'_>) -> Vec<OracleError> {
    let facts = &input.facts;
    let mining = &input.settings.mining;
    let database = facts.database.as_ref();
    let refusals = [
        database.and_then(|it| {
            topology::check_identity(it, input.stored.map(|it| it.base.identity)).err()
        }),
        database.and_then(|it| topology::check_role(it, mining.capture).err()),
        database.and_then(|it| topology::is_range_mode(it, mining).err()),
        database.and_then(release),
        facts.threads.as_ref().and_then(|it| topology::check_threads(it, mining).err()),
        facts.destinations.as_ref().and_then(|it| topology::choose_destination(it, mining).err()),
    ];
    refusals.into_iter().flatten().collect()
}

fn release(database: &Database) -> Option<OracleError> {
    let release: u32 = database.version.split('.').next()?.parse().ok()?;
    let what = format!("the database version is {}", database.version);
    (release < OLDEST_RELEASE)
        .then(|| OracleError::new(Code::Topology, what, "upgrade the database to 19c or later"))
}

fn archiving(input: &RuleInput<'_>, database: &Database) -> Option<Finding> {
    let what = format!("database {} is not in ARCHIVELOG mode", database.name);
    let remedy = input.facts.platform.archiving();
    (!database.is_archiving).then(|| Finding::new(Severity::Error, LOGGING, what, STOPS, remedy))
}

fn logging(input: &RuleInput<'_>, database: &Database) -> Option<Finding> {
    let what =
        format!("database {} does not have minimal supplemental logging enabled", database.name);
    let remedy = input.facts.platform.supplemental_logging();
    (!database.has_supplemental_logging)
        .then(|| Finding::new(Severity::Error, LOGGING, what, STOPS, remedy))
}

fn undo(input: &RuleInput<'_>) -> Option<Finding> {
    let seconds = input.facts.undo_retention_s.filter(|seconds| *seconds < LEAST_UNDO_S)?;
    let what = format!("UNDO_RETENTION is {seconds} s, below {LEAST_UNDO_S}");
    let reason = "the undo for a snapshot chunk may expire before the chunk is read (CDC-8001)";
    let remedy = input.facts.platform.choose(
        "ALTER SYSTEM SET UNDO_RETENTION = 900;",
        "set undo_retention to 900 in the parameter group of the instance",
    );
    Some(Finding::new(Severity::Warning, ADVICE, what, reason, remedy))
}

fn statistics(input: &RuleInput<'_>) -> Option<Finding> {
    let what = "fixed objects have no statistics";
    let reason = "queries on the redo log views may be slow";
    let remedy = "EXEC DBMS_STATS.GATHER_FIXED_OBJECTS_STATS;";
    (!input.facts.has_fixed_statistics?)
        .then(|| Finding::new(Severity::Note, ADVICE, what, reason, remedy))
}
