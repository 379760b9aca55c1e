//! Safety checks that run before the connector starts, changes the publication, accepts an edited
//! offset or drops a slot. No I/O.
//!
//! Publishing a table without a replica identity makes the application's UPDATE and DELETE fail, so
//! such a table is never published.
//!
//! See rule R8 in `internals/invariants.md`.

pub(crate) mod drop_slot;
pub(crate) mod identity;
mod keys;
pub(crate) mod lineage;
pub(crate) mod offset_edit;
pub(crate) mod plan;
pub(crate) mod retained_wal;
pub(crate) mod role;
pub(crate) mod row_security;
pub(crate) mod slot_risks;
pub(crate) mod start_decision;
pub(crate) mod timeline;
pub(crate) mod unpublished;
pub(crate) mod withdrawal;

use highwater_connector::remedy::{Action, Advice, RESTART};
use highwater_connector::{ConnectorError, ErrorKind, Finding, Severity, advice};
use highwater_database::{Engine, Service, TakesEffect};

use crate::error::{begin_again, code};
use crate::inventory::{Inventory, Publication, Table};
use crate::name::{TableName, list, quoted};
use crate::pgoutput::ReplicaIdentity;
use crate::settings::filter::EXTENSION_TABLES;
use crate::settings::{Settings, Skipped};
pub(crate) use keys::hidden_keys;
use plan::PublicationPlan;

/// The server's settings and free slots.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Capacity {
    /// The server's `wal_level` setting, such as `logical`.
    pub(crate) wal_level: String,
    /// The maximum number of replication slots (`max_replication_slots`).
    pub(crate) slots: i64,
    /// The number of replication slots that exist on the server.
    pub(crate) slots_used: i64,
    /// Whether the server is a standby.
    pub(crate) in_recovery: bool,
    /// Whether the server's `hot_standby_feedback` setting is on.
    pub(crate) has_standby_feedback: bool,
    /// Whether `synchronized_standby_slots` is set.
    pub(crate) waits_for_standbys: bool,
    /// The server's version (`server_version_num`), such as 150018.
    pub(crate) version: i32,
    /// The time at which the server's process started, in microseconds since 1970.
    pub(crate) started_us: i64,
    /// The slots in `synchronized_standby_slots` that no standby is reading.
    pub(crate) absent_standbys: Vec<String>,
    /// Whether the server is a standby whose replay is paused.
    pub(crate) is_replay_paused: bool,
    /// Whether the server is a standby without a connection to its primary.
    pub(crate) lacks_primary: bool,
    pub(crate) service: Option<Service>,
    /// Whether a physical standby is streaming from the server.
    pub(crate) has_standby: bool,
    /// Whether the extension `pg_failover_slots` is loaded, which copies slots to standbys.
    pub(crate) copies_slots: bool,
    /// `max_slot_wal_keep_size` in megabytes, if there is a limit.
    pub(crate) slot_limit_mb: Option<i64>,
    /// `idle_replication_slot_timeout`, if there is one.
    pub(crate) slot_idle_seconds: Option<i64>,
}

impl Capacity {
    /// Returns true if the connector's slot on this server is a failover slot.
    pub(crate) fn has_failover_slot(&self, settings: &Settings) -> bool {
        let is_possible = self.version >= 170_000 && !self.in_recovery;
        settings.failover.unwrap_or(is_possible && settings.snapshot.streams())
    }
}

/// The server's limit on WAL sender processes, and the number in use.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct WalSenders {
    /// The maximum number of WAL sender processes (`max_wal_senders`).
    pub(crate) senders: i64,
    /// The number of WAL senders in use.
    pub(crate) senders_used: i64,
}

/// Checks that the server's settings allow the task to start and to create `new_slots` replication
/// slots.
///
/// # Errors
/// The error for the first server setting that prevents the start.
pub(crate) fn check_server(
    settings: &Settings,
    capacity: &Capacity,
    new_slots: i64,
) -> Result<(), ConnectorError> {
    server_problems(settings, capacity, new_slots).into_iter().next().map_or(Ok(()), Err)
}

/// Returns an error for every server setting that prevents the task from starting.
pub(crate) fn server_problems(
    settings: &Settings,
    capacity: &Capacity,
    new_slots: i64,
) -> Vec<ConnectorError> {
    let Capacity { wal_level, slots, slots_used, .. } = capacity;
    let mut problems = Vec::from_iter(check_role_in_cluster(settings, capacity).err());
    if wal_level != "logical" {
        let sql = "ALTER SYSTEM SET wal_level = logical";
        let what = format!("wal_level is {wal_level}; it must be logical");
        problems.push(match capacity.service {
            Some(service) => refusal(code::WAL_LEVEL, what, service.enable_logical()),
            None => refusal(code::WAL_LEVEL, what, format!("{sql}; then restart PostgreSQL"))
                .fixed_by([sql.to_owned()]),
        });
    }

    if slots_used + new_slots > *slots {
        let sql = format!("ALTER SYSTEM SET max_replication_slots = {}", slots + 10);
        let what = format!("{slots_used} of {slots} replication slots are in use");
        let unused = "drop unused slots (SELECT slot_name, active FROM pg_replication_slots)";
        problems.push(match capacity.service {
            Some(service) => {
                let more = (slots + 10).to_string();
                let raise = service.set(
                    Engine::Postgres,
                    "max_replication_slots",
                    &more,
                    TakesEffect::AtRestart,
                );
                refusal(code::SLOTS_FULL, what, format!("{unused}; or {raise}"))
            }
            None => {
                let remedy = format!("{unused}; or {sql}, then restart PostgreSQL");
                refusal(code::SLOTS_FULL, what, remedy).fixed_by([sql])
            }
        });
    }
    problems
}

/// Checks that the server's role (primary or standby) and version support the connector's settings.
fn check_role_in_cluster(settings: &Settings, capacity: &Capacity) -> Result<(), ConnectorError> {
    if capacity.in_recovery && capacity.version < 160_000 {
        return Err(standby("before PostgreSQL 16, changes can be captured only from the primary"));
    }
    if capacity.in_recovery && settings.failover == Some(true) {
        return Err(standby("with slot.failover=true, changes are captured from the primary"));
    }

    if settings.failover == Some(true) && capacity.version < 170_000 {
        return Err(refusal(
            code::VERSION,
            format!(
                "slot.failover requires PostgreSQL 17 or later; the server runs version {}",
                capacity.version / 10_000
            ),
            Advice::from(Action::set("slot.failover", "false")),
        ));
    }
    Ok(())
}

/// Returns the error for a standby server from which changes cannot be read. The error is
/// retriable, because promoting the standby resolves it.
pub(crate) fn standby(why: &str) -> ConnectorError {
    ConnectorError::again(
        code::STANDBY,
        ErrorKind::Source,
        format!("the server is a standby; {why}"),
    )
}

/// Returns warnings about failover and standby settings that could cause the replication slot, or
/// changes, to be lost.
pub(crate) fn server_warnings(settings: &Settings, capacity: &Capacity) -> Vec<Finding> {
    let warning = |what, reason, remedy| {
        Finding::new(Severity::Warning, code::FAILOVER, what, reason, remedy)
    };

    let feedback = (capacity.in_recovery && !capacity.has_standby_feedback).then(|| {
        let steps = match capacity.service {
            Some(service) => {
                service.set(Engine::Postgres, "hot_standby_feedback", "on", TakesEffect::AtOnce)
            }
            None => {
                "ALTER SYSTEM SET hot_standby_feedback = on; SELECT pg_reload_conf()".to_owned()
            }
        };
        let reason = "a VACUUM of the primary's catalog invalidates the slot";
        let what = "hot_standby_feedback is off on the standby";
        Finding::new(
            Severity::Warning,
            code::FAILOVER,
            what,
            reason,
            format!("on the standby: {steps}"),
        )
        .about("hot_standby_feedback")
    });

    let expects_promotion =
        settings.failover == Some(true) || slot_risks::relies_on_standby(capacity);
    let may_get_ahead = capacity.has_failover_slot(settings) && !capacity.waits_for_standbys;
    let standby_lag = (expects_promotion && may_get_ahead).then(|| {
        warning(
            "the slot is a failover slot, and synchronized_standby_slots is empty",
            "the pipeline can get ahead of the standby, and must then start over after a promotion",
            "set sync_replication_slots = on on the standby, and list its physical slot in the \
             primary's synchronized_standby_slots; SELECT pg_reload_conf()",
        )
        .about("synchronized_standby_slots")
    });
    feedback
        .into_iter()
        .chain(standby_lag)
        .chain(slot_risks::warnings(settings, capacity))
        .collect()
}

/// Returns a warning if the server holds changes back, so that silence does not mean an idle source.
pub(crate) fn stall(settings: &Settings, capacity: &Capacity) -> Option<Finding> {
    let (what, remedy) = if capacity.is_replay_paused {
        (
            "the standby's replay is paused".to_owned(),
            "on the standby: SELECT pg_wal_replay_resume()",
        )
    } else if capacity.lacks_primary {
        let remedy = "check the primary, and primary_conninfo on the standby";
        ("the standby is not connected to its primary".to_owned(), remedy)
    } else if capacity.has_failover_slot(settings) && !capacity.absent_standbys.is_empty() {
        let slots = capacity.absent_standbys.join(", ");
        (
            format!("the server sends no changes until a standby reads slot {slots}"),
            "start the standby; or remove its slot from synchronized_standby_slots, and reload the configuration",
        )
    } else {
        return None;
    };
    let reason = "committed changes do not arrive, although the pipeline looks idle";
    Some(Finding::new(Severity::Warning, code::STALLED, what, reason, remedy))
}

/// Checks the tables and the publication, and plans how to create or extend the publication.
///
/// A table that cannot be published is an error at the connector's first start (`is_first`), and
/// only a warning at later starts.
///
/// # Errors
/// The first problem found. The error names the affected tables.
pub(crate) fn check(
    settings: &Settings,
    inventory: &Inventory,
    is_first: bool,
) -> Result<PublicationPlan, ConnectorError> {
    let (plan, problems) = table_problems(settings, inventory, is_first);
    problems.into_iter().next().map_or(Ok(plan), Err)
}

/// Checks the tables and the publication, and returns all problems with a plan for changing the
/// publication. The plan may be run only if there are no problems.
pub(crate) fn table_problems(
    settings: &Settings,
    inventory: &Inventory,
    is_first: bool,
) -> (PublicationPlan, Vec<ConnectorError>) {
    let mut problems =
        Vec::from_iter(check_matches(settings, inventory).err().filter(|_| is_first));
    let plan = plan::plan(settings, inventory, is_first).unwrap_or_else(|problem| {
        problems.push(problem);
        PublicationPlan::Keep
    });
    let is_streamed = settings.snapshot.streams();
    if is_streamed && inventory.publication.is_some() {
        problems.extend(check_publication(settings, inventory, is_first).err());
        problems.extend(check_column_lists(settings, inventory).err());
    }

    // The remaining checks see the publication as it will be after the plan has run.
    let published = plan.applied(settings, inventory);
    problems.extend(lineage::check(settings, &published).err());
    if is_first {
        problems.extend(identity::problems(settings, &plan, inventory));
        let keys = keys::problems(settings, &published).filter(|_| is_streamed);
        let keys = keys.chain(keys::unpublished_choice(settings, &published));
        problems.extend(keys.map(|problem| refusal(code::KEY, problem.what, problem.remedy)));
        if settings.snapshot.reads_data() {
            problems.extend(check_readable(settings, &published).err());
            problems.extend(row_security::check(settings, &published).err());
        }
    }

    if let Some(statement) =
        plan.statements(settings, inventory).first().filter(|_| inventory.is_standby)
    {
        let what = format!("publication {} cannot be created on a standby", settings.publication);
        problems.push(publication_needed(what, format!("on the primary: {statement}")));
    }
    (plan, problems)
}

/// Returns warnings about table problems that an operator should fix, but that do not stop the
/// task.
pub(crate) fn warnings(settings: &Settings, inventory: &Inventory) -> Vec<Finding> {
    let mut findings = unpublished::warnings(settings, inventory);
    if settings.snapshot.streams() {
        findings.extend(identity::warnings(settings, inventory));
        findings.extend(keys::problems(settings, inventory));
    }
    findings.extend(lineage::warnings(settings, inventory));
    findings.extend(keys::deferrable(inventory));
    findings.extend(keys::unpublished_key(settings, inventory));
    findings.extend(keys::unpublished_choice(settings, inventory));
    findings.extend(keys::column_rule_warnings(settings, inventory));
    findings.extend(keys::snapshot_rule_warnings(settings, inventory));
    findings
}

/// Returns a note that names the tables of extensions which are left out.
pub(crate) fn extension_note(settings: &Settings) -> Option<Finding> {
    let tables = settings.filter.omitted_extension_tables();
    if tables.is_empty() {
        return None;
    }

    let what = format!("changes to the tables of extensions are not captured: {}", list(&tables));
    let reason = "an extension, like a managed service, creates and fills its own tables";
    let remedy = format!("to capture them, list their exact names, or set {EXTENSION_TABLES}=true");
    let note = Finding::new(Severity::Note, code::NOT_PUBLISHED, what, reason, remedy);
    Some(note.about(EXTENSION_TABLES))
}

/// Checks that each item of `table.include.list` matches a table, and that a logged table is captured.
fn check_matches(settings: &Settings, inventory: &Inventory) -> Result<(), ConnectorError> {
    let unmatched = unpublished::unmatched(settings, inventory);
    if !unmatched.is_empty() {
        return Err(refusal(
            code::TABLE,
            format!("table.include.list contains {}, which matches no table", unmatched.join(", ")),
            "create the table, or remove it from table.include.list",
        ));
    }

    if !inventory.captured().any(|table| table.is_logged) {
        return Err(refusal(
            code::NO_TABLES,
            "no logged table in the database is captured",
            "create a table, or widen table.include.list and schema.include.list",
        ));
    }
    Ok(())
}

/// Returns the error for a publication that an administrator must create before the first start.
fn publication_needed(what: String, remedy: impl Into<Advice>) -> ConnectorError {
    ConnectorError { kind: ErrorKind::Configuration, ..refusal(code::PUBLICATION, what, remedy) }
}

/// Returns the error for a publication that was dropped.
///
/// Recreating the publication does not help. The server looks up the publication as of the time of
/// each change, and it did not exist then.
pub(crate) fn publication_gone(settings: &Settings, how: &str) -> ConnectorError {
    let name = &settings.publication;
    let what = format!(
        "publication {name} was {how}; earlier WAL cannot be read through a new publication"
    );
    refusal(code::PUBLICATION, what, begin_again(Some(&settings.slot)))
}

/// Checks that the publication sends all changes of the captured tables that it includes.
///
/// # Errors
/// When the publication no longer exists, has a row filter, or omits an operation that is not in
/// `skipped.operations`.
pub(crate) fn check_publication(
    settings: &Settings,
    inventory: &Inventory,
    is_first: bool,
) -> Result<(), ConnectorError> {
    let publication =
        inventory.publication.as_ref().ok_or_else(|| publication_gone(settings, "dropped"))?;
    let name = quoted(&settings.publication);
    let restart_step = if is_first { Advice::default() } else { then_restart() };
    let omitted = omitted_operations(publication, settings.skipped);
    if !omitted.is_empty() {
        let sql =
            format!("ALTER PUBLICATION {name} SET (publish = 'insert, update, delete, truncate')");
        let what = format!("publication {name} does not publish {}", omitted.join(", "));
        return Err(refusal(code::PUBLISH, what, advice!("{sql}{restart_step}")).fixed_by([sql]));
    }

    let has_filter = |table: &&Table| table.published.as_ref().is_some_and(|it| it.has_row_filter);
    let filtered: Vec<&TableName> =
        inventory.outputs().filter(has_filter).map(|it| &it.name).collect();
    if filtered.is_empty() {
        return Ok(());
    }

    Err(refusal(
        code::FILTER,
        format!(
            "publication {name} has a row filter on {}, so rows that do not match are never sent",
            list(filtered.iter().copied())
        ),
        republish(settings, &filtered) + &restart_step,
    )
    .fixed_by([republish(settings, &filtered)]))
}

fn omitted_operations(publication: &Publication, skipped: Skipped) -> Vec<&str> {
    let is_skipped = |operation: &&str| match *operation {
        "insert" => skipped.insert,
        "update" => skipped.update,
        "delete" => skipped.delete,
        _ => skipped.truncate,
    };
    publication.omitted.iter().map(String::as_str).filter(|it| !is_skipped(it)).collect()
}

/// Rejects a publication column list that omits a replica identity column, because PostgreSQL then
/// rejects UPDATE and DELETE on the table.
///
/// With `REPLICA IDENTITY FULL`, any column list makes those statements fail.
fn check_column_lists(settings: &Settings, inventory: &Inventory) -> Result<(), ConnectorError> {
    let breaks_updates = |table: &&Table| {
        let Some(listed) = table.published.as_ref().and_then(|it| it.columns.as_ref()) else {
            return false;
        };
        let is_unlisted = |column: &String| listed.iter().all(|(_, name)| name != column);
        table.identity == ReplicaIdentity::Full || table.identity_columns.iter().any(is_unlisted)
    };
    let names: Vec<&TableName> =
        inventory.outputs().filter(breaks_updates).map(|it| &it.name).collect();
    if names.is_empty() {
        return Ok(());
    }

    Err(refusal(
        code::COLUMN_LIST,
        format!(
            "the column list of publication {} omits replica identity columns of {}, so the application's \
             UPDATE and DELETE statements fail there",
            settings.publication,
            list(names.iter().copied())
        ),
        republish(settings, &names),
    ).fixed_by([republish(settings, &names)]))
}

fn check_readable(settings: &Settings, inventory: &Inventory) -> Result<(), ConnectorError> {
    let unreadable: Vec<&TableName> =
        inventory.outputs().filter(|it| !it.readable).map(|it| &it.name).collect();
    if unreadable.is_empty() {
        return Ok(());
    }
    let user = &settings.login.user;
    let sql = format!("GRANT SELECT ON {} TO {}", sql_list(&unreadable), quoted(user));
    Err(refusal(
        code::PRIVILEGE,
        format!(
            "user {user} does not have permission to read {}",
            list(unreadable.iter().copied())
        ),
        &sql,
    )
    .fixed_by([sql]))
}

/// Returns the statements that publish tables without their row filters and column lists.
fn republish(settings: &Settings, tables: &[&TableName]) -> String {
    let name = quoted(&settings.publication);
    let tables = sql_list(tables);
    format!(
        "ALTER PUBLICATION {name} DROP TABLE {tables}; ALTER PUBLICATION {name} ADD TABLE {tables}"
    )
}

fn sql_list(tables: &[&TableName]) -> String {
    tables.iter().map(|table| table.sql()).collect::<Vec<_>>().join(", ")
}

fn then_restart() -> Advice {
    advice!("; then {RESTART}")
}

fn refusal(
    code: &'static str,
    what: impl Into<String>,
    remedy: impl Into<Advice>,
) -> ConnectorError {
    ConnectorError::stop(code, ErrorKind::Source, what, remedy)
        .keeping("everything: nothing was changed in the source database")
}

#[cfg(test)]
mod tests;
