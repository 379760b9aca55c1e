//! Warns if a failover or a short outage of the connector would lose the replication slot.

use highwater_connector::remedy::Action;
use highwater_connector::{Finding, Severity, advice};
use highwater_database::{Engine, Service, TakesEffect};

use super::Capacity;
use crate::error::code;
use crate::settings::Settings;

/// A smaller `max_slot_wal_keep_size` can be used up by one bulk statement.
const MIN_MEGABYTES: i64 = 1_024;
const MIN_IDLE_SECONDS: i64 = 86_400;

const UPGRADE_REMEDY: &str = "upgrade to PostgreSQL 17 for failover slots, or let the extension \
                              pg_failover_slots or the cluster manager copy the slot";

pub(super) fn warnings(settings: &Settings, capacity: &Capacity) -> Vec<Finding> {
    if !settings.snapshot.streams() {
        return Vec::new();
    }
    let failover = (!capacity.has_failover_slot(settings)).then(|| failover(capacity)).flatten();
    failover.into_iter().chain(retention(capacity)).collect()
}

/// Returns true if the server has a standby that may be promoted, and no extension copies slots to it.
pub(super) const fn relies_on_standby(capacity: &Capacity) -> bool {
    // The other services do not fail over to the read replicas that the server lists.
    let promotes_standby = matches!(capacity.service, None | Some(Service::Azure));
    capacity.has_standby && !capacity.in_recovery && !capacity.copies_slots && promotes_standby
}

/// Returns a finding if a standby that may be promoted would not have the slot.
fn failover(capacity: &Capacity) -> Option<Finding> {
    if !relies_on_standby(capacity) {
        return None;
    }

    let what = "the server has a standby, and the slot is not a failover slot";
    let reason = "after a promotion the slot is missing, and all tables must be copied again";
    if capacity.version < 170_000 {
        // A cluster manager may copy the slot, which the primary does not show.
        return Some(Finding::new(Severity::Note, code::FAILOVER, what, reason, UPGRADE_REMEDY));
    }

    let remedy = advice!(
        "set sync_replication_slots = on on the standby, then {}",
        Action::set("slot.failover", "true")
    );
    Some(
        Finding::new(Severity::Warning, code::FAILOVER, what, reason, remedy)
            .about("slot.failover"),
    )
}

/// Returns warnings about server limits that are low enough to invalidate the slot in a short outage.
fn retention(capacity: &Capacity) -> Vec<Finding> {
    let warning = |name: &str, found: String, wanted: &str, in_base_units: &str| {
        let remedy = match capacity.service {
            Some(service) => {
                service.set(Engine::Postgres, name, in_base_units, TakesEffect::AtOnce)
            }
            None => format!("ALTER SYSTEM SET {name} = '{wanted}'; SELECT pg_reload_conf()"),
        };
        let reason = "a short outage of the pipeline invalidates the slot, and all tables must be copied again";
        let what = format!("{name} is only {found}");
        Finding::new(Severity::Warning, code::RETENTION_SHORT, what, reason, remedy).about(name)
    };
    let size = capacity.slot_limit_mb.filter(|limit| *limit < MIN_MEGABYTES);
    let size =
        size.map(|it| warning("max_slot_wal_keep_size", format!("{it} MB"), "50GB", "51200"));
    let idle = capacity.slot_idle_seconds.filter(|limit| *limit < MIN_IDLE_SECONDS);
    let idle =
        idle.map(|it| warning("idle_replication_slot_timeout", format!("{it} s"), "7d", "604800"));
    size.into_iter().chain(idle).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_standby_that_would_lack_the_slot_is_reported() {
        let primary = Capacity { has_standby: true, version: 170_000, ..Capacity::default() };
        assert!(failover(&primary).unwrap().remedy.contains("slot.failover=true"));
        let old = Capacity { version: 150_000, ..primary.clone() };
        assert!(!failover(&old).unwrap().remedy.contains("slot.failover"));
        assert_eq!(failover(&old).unwrap().severity, Severity::Note);
        assert_eq!(failover(&primary).unwrap().severity, Severity::Warning);
        for safe in [
            Capacity::default(),
            Capacity { copies_slots: true, ..primary.clone() },
            Capacity { in_recovery: true, ..primary.clone() },
            Capacity { service: Some(Service::Rds), ..primary },
        ] {
            assert!(failover(&safe).is_none(), "{safe:?}");
        }
    }

    #[test]
    fn short_retention_gets_the_services_own_remedy() {
        let ample = Capacity {
            slot_limit_mb: Some(MIN_MEGABYTES),
            slot_idle_seconds: Some(MIN_IDLE_SECONDS),
            ..Capacity::default()
        };
        assert!(retention(&ample).is_empty() && retention(&Capacity::default()).is_empty());
        let short = Capacity { slot_limit_mb: Some(64), slot_idle_seconds: Some(60), ..ample };
        assert_eq!(retention(&short).len(), 2);
        let managed = retention(&Capacity { service: Some(Service::CloudSql), ..short });
        assert!(managed.iter().all(|it| it.remedy.contains("database flag")));
    }
}
