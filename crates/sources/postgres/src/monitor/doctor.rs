//! The database checks of `highwater doctor`. They change nothing and use no WAL sender.

use highwater_connector::remedy::RESUME;
use highwater_connector::{
    ConnectorError, Finding, Hold, SOURCE_BUSY, Severity, SourceOffset, advice,
};
use highwater_database::{Engine, Service, TakesEffect};

use crate::catalog::Catalog;
use crate::error::code;
use crate::offset::{State, StoredOffset};
use crate::preflight::plan::PublicationPlan;
use crate::preflight::start_decision::{Slot, invalidation, slot_without_offset};
use crate::preflight::{self, WalSenders, role};
use crate::settings::{Adopt, Settings};

/// Checks a connector's database for `highwater doctor`, and returns the findings.
///
/// # Errors
/// If the database cannot be queried. A problem that would prevent the connector from starting, or a
/// lock that delays the checks, is returned as a finding.
pub(crate) async fn examine(
    settings: &Settings,
    offset: Option<&SourceOffset>,
) -> Result<Vec<Finding>, ConnectorError> {
    let catalog = Catalog::connect(&settings.login).await?;
    match findings(&catalog, settings, offset).await {
        Err(error) if catalog.was_locked_out() => {
            Ok(vec![Finding::from_error(&error).about(SOURCE_BUSY)])
        }
        examined => examined,
    }
}

async fn findings(
    catalog: &Catalog,
    settings: &Settings,
    offset: Option<&SourceOffset>,
) -> Result<Vec<Finding>, ConnectorError> {
    let slot = catalog.slot(&settings.slot).await?;
    let usage = catalog.wal_senders().await?;
    let retention = catalog.wal_retention(&settings.slot).await?;
    let capacity = catalog.capacity().await?;
    let (inventory, _) = catalog.inventory(settings, None).await?;
    let is_first = offset.is_none();
    let is_streamed = settings.snapshot.streams();
    // The last argument is the number of slots that the connector has yet to create.
    let mut problems = preflight::server_problems(settings, &capacity, i64::from(slot.is_none()));
    let (plan, of_tables) = preflight::table_problems(settings, &inventory, is_first);
    problems.extend(of_tables);
    // Last, because the SQL that publishes tables is safe only after their replica identity is fixed.
    let is_unsafe = problems.iter().any(|it| it.code == code::REPLICA_IDENTITY && it.sql.is_none());
    let published = if is_unsafe { &PublicationPlan::Keep } else { &plan };
    let user = catalog.role().await?;
    problems.extend(role::problems(settings, &user, &inventory, published));
    if let Some(problem) = role::publishing_problem(settings, &user, &inventory, published) {
        // One statement stands for all, because each locks up to 200 tables until the rollback.
        let statement = published.statements(settings, &inventory).into_iter().next();
        if user.service.is_none() || !catalog.accepts(&statement.unwrap_or_default()).await {
            problems.push(problem);
        }
    }
    role::add_owner_grants(settings, &user, &inventory, &mut problems);
    let foreign = slot.as_ref().filter(|_| is_first && is_streamed && settings.adopt == Adopt::No);
    problems.extend(foreign.map(|slot| slot_without_offset(&settings.slot, slot)));
    let mut findings: Vec<Finding> = problems.iter().map(Finding::from_error).collect();
    let is_ready = findings.is_empty();

    // These modes replace a slot that is missing or lost.
    let is_replaced = settings.snapshot.may_start_over();
    // An offset in the state `Intent` has no position to lose: the task is about to create or replace the slot.
    let is_intent =
        offset.is_some_and(|it| StoredOffset::read(it).is_ok_and(|it| it.state == State::Intent));
    let slot_problem = slot_finding(&settings.slot, !is_first && is_streamed, slot.as_ref())
        .filter(|_| !is_intent);
    findings
        .extend(slot_problem.map(|it| {
            if is_replaced { Finding { severity: Severity::Warning, ..it } } else { it }
        }));
    findings.extend(senders_finding(&usage, slot.as_ref()));
    let hold = retention.as_ref().map(|held| held.hold(settings.place(), settings.wal_warn, None));
    // A slot that is lost or at risk has already been reported.
    findings.extend(
        hold.filter(|hold| hold.pressing && !is_lost_or_unreserved(slot.as_ref()))
            .map(retention_finding),
    );
    // No limit is PostgreSQL's default, and harmless while the slot is read.
    let is_unread = is_streamed && slot.as_ref().is_none_or(|slot| slot.active_pid.is_none());
    findings.extend(unlimited_retention_finding(capacity.slot_limit_mb).filter(|_| is_unread));
    if let Some(service) = capacity.service {
        findings.iter_mut().for_each(|finding| adapt_to_service(finding, service, &usage));
    }

    // A first start is expected to create the publication, so that is not reported.
    findings.extend(
        plan.statements(settings, &inventory)
            .first()
            .filter(|_| !is_first)
            .map(|it| publication_finding(settings, it)),
    );
    findings.extend(preflight::server_warnings(settings, &capacity));
    findings.extend(preflight::stall(settings, &capacity));
    findings.extend(preflight::extension_note(settings));
    if is_ready {
        let published = plan.applied(settings, &inventory);
        findings.extend(preflight::hidden_keys(settings, &published));
        findings.extend(preflight::warnings(settings, &published));
    }
    Ok(findings)
}

fn slot_finding(name: &str, has_position: bool, slot: Option<&Slot>) -> Option<Finding> {
    let status = slot.and_then(|slot| slot.wal_status.as_deref());
    match (slot, status) {
        (None, _) if has_position => Some(Finding::new(
            Severity::Error,
            code::SLOT_MISSING,
            format!("replication slot {name} does not exist, but a position is stored"),
            "changes after the stored position can no longer be read from the slot",
            crate::error::begin_again(None),
        )),
        (Some(slot), _) if status == Some("lost") || slot.invalidation.is_some() => {
            Some(Finding::new(
                Severity::Error,
                code::SLOT_LOST,
                format!(
                    "replication slot {name} was invalidated: {}",
                    invalidation(slot.invalidation.as_deref()).0
                ),
                "changes after the stored position can no longer be read from the slot",
                crate::error::begin_again(Some(name)),
            ))
        }
        (Some(_), Some("unreserved")) => Some(Finding::new(
            Severity::Warning,
            code::SLOT_AT_RISK,
            format!(
                "at its next checkpoint, the server may remove WAL that replication slot {name} needs"
            ),
            "the slot is behind by more than max_slot_wal_keep_size; if it is invalidated, a new snapshot is \
             required",
            "ALTER SYSTEM SET max_slot_wal_keep_size = '-1'; SELECT pg_reload_conf(); and check that the \
             connector is running",
        )),
        _ => None,
    }
}

fn senders_finding(usage: &WalSenders, slot: Option<&Slot>) -> Option<Finding> {
    let is_read = slot.is_some_and(|slot| slot.active_pid.is_some());
    (!is_read && usage.senders_used >= usage.senders).then(|| {
        let sql = format!("ALTER SYSTEM SET max_wal_senders = {}", usage.senders + 10);
        let finding = Finding::new(
            // Before the first start there is nothing that could wait for a free sender.
            if slot.is_some() { Severity::Warning } else { Severity::Error },
            code::SENDERS_FULL,
            format!("{} of {} WAL senders are in use", usage.senders_used, usage.senders),
            "the source needs a WAL sender to read changes",
            format!("{sql}; then restart PostgreSQL"),
        );
        Finding { sql: Some(format!("{sql};").into()), ..finding }
    })
}

/// Replaces a remedy's `ALTER SYSTEM`, which a managed service refuses.
fn adapt_to_service(finding: &mut Finding, service: Service, usage: &WalSenders) {
    const LIMIT: &str = "max_slot_wal_keep_size";
    let remedy = match &*finding.code {
        code::SLOT_AT_RISK => {
            let steps = service.set(Engine::Postgres, LIMIT, "-1", TakesEffect::AtOnce);
            format!("check that the pipeline is running; and {steps}")
        }
        code::WAL_UNLIMITED => {
            let steps = service.set(Engine::Postgres, LIMIT, "51200", TakesEffect::AtOnce);
            format!("choose a limit that fits its disk, and {steps}")
        }
        code::SENDERS_FULL => {
            let more = (usage.senders + 10).to_string();
            service.set(Engine::Postgres, "max_wal_senders", &more, TakesEffect::AtRestart)
        }
        _ => return,
    };
    finding.remedy = remedy.into();
    finding.sql = None;
}

fn is_lost_or_unreserved(slot: Option<&Slot>) -> bool {
    let status = slot.and_then(|slot| slot.wal_status.as_deref());
    matches!(status, Some("lost" | "unreserved"))
}

/// Converts the report about a slot that retains too much WAL into a warning for `highwater
/// doctor`.
fn retention_finding(hold: Hold) -> Finding {
    let reason = "if the slot is not read, the server's disk fills or the slot is invalidated";
    Finding::new(Severity::Warning, code::WAL_HELD, hold.says, reason, hold.remedy)
}

fn unlimited_retention_finding(limit_mb: Option<i64>) -> Option<Finding> {
    const SQL: &str = "ALTER SYSTEM SET max_slot_wal_keep_size = '50GB'; SELECT pg_reload_conf()";
    limit_mb.is_none().then(|| {
        let finding = Finding::new(
            Severity::Note,
            code::WAL_UNLIMITED,
            "without max_slot_wal_keep_size, the slot of a stopped pipeline can fill the database's disk",
            "with a limit, the slot is invalidated instead, and the tables are read again",
            advice!("choose a limit that fits that disk, as in <sql>{SQL}</sql>"),
        );
        // One line each, because ALTER SYSTEM cannot share a transaction.
        Finding { sql: Some(format!("{};", SQL.replace("; ", ";\n")).into()), ..finding }
    })
}

fn publication_finding(settings: &Settings, statement: &str) -> Finding {
    Finding::new(
        Severity::Warning,
        code::PUBLICATION_DRIFT,
        format!("publication {} is missing captured tables: {statement}", settings.publication),
        "changes to these tables are not captured until Highwater runs this statement at its next check",
        advice!("{RESUME}, unless the pipeline is already running"),
    )
}

#[cfg(test)]
mod tests {
    use std::borrow::Cow;

    use super::*;

    fn slot(wal_status: &str) -> Slot {
        Slot { wal_status: Some(wal_status.to_owned()), ..Slot::default() }
    }

    fn codes(findings: impl IntoIterator<Item = Finding>) -> Vec<Cow<'static, str>> {
        findings.into_iter().map(|finding| finding.code).collect()
    }

    #[test]
    fn a_managed_service_gets_its_own_steps() {
        let usage = WalSenders { senders: 2, senders_used: 2 };
        for finding in
            [slot_finding("s", true, Some(&slot("unreserved"))), senders_finding(&usage, None)]
        {
            let mut finding = finding.unwrap();
            adapt_to_service(&mut finding, Service::CloudSql, &usage);
            assert!(finding.remedy.contains("database flag") && finding.sql.is_none());
        }
    }

    #[test]
    fn missing_lost_or_unreserved_slot_is_reported() {
        assert_eq!(codes(slot_finding("s", true, None)), [code::SLOT_MISSING]);
        assert_eq!(codes(slot_finding("s", false, None)), [""; 0]);
        assert_eq!(codes(slot_finding("s", true, Some(&slot("lost")))), [code::SLOT_LOST]);
        assert_eq!(codes(slot_finding("s", true, Some(&slot("unreserved")))), [code::SLOT_AT_RISK]);
        assert_eq!(codes(slot_finding("s", true, Some(&slot("reserved")))), [""; 0]);
    }

    #[test]
    fn exhausted_wal_senders_and_unlimited_retention_are_reported() {
        let usage = WalSenders { senders: 10, senders_used: 3 };
        assert_eq!(codes(senders_finding(&usage, None)), [""; 0]);
        let full = WalSenders { senders_used: 10, ..usage };
        assert_eq!(codes(senders_finding(&full, None)), [code::SENDERS_FULL]);
        let read = Slot { active_pid: Some(1), ..slot("reserved") };
        assert_eq!(codes(senders_finding(&full, Some(&read))), [""; 0]);
        assert_eq!(codes(unlimited_retention_finding(None)), [code::WAL_UNLIMITED]);
        assert_eq!(codes(unlimited_retention_finding(Some(1))), [""; 0]);
    }
}
