//! Checks that a slot may be dropped: it must belong to this connector and be inactive.

use highwater_connector::{ConnectorError, ErrorKind};

use crate::error::{code, drop_statement};
use crate::offset::StoredOffset;
use crate::preflight::start_decision::{Server, Slot};

/// Checks that `slot` may be dropped: it must be the slot named in the `stored` offset, and must
/// not be in use.
///
/// # Errors
/// When the slot must not be dropped. The error gives the reason.
pub(crate) fn check(
    name: &str,
    slot: &Slot,
    stored: Option<&StoredOffset>,
    server: &Server,
) -> Result<(), ConnectorError> {
    let other_owner = match stored {
        None => Some("no offset is stored, so the slot may belong to another client".to_owned()),
        Some(stored) => other_slot(name, stored, server),
    };
    let why = other_owner.or_else(|| match slot {
        Slot { plugin, .. } if plugin.as_deref() != Some("pgoutput") => {
            Some(format!("its plugin is {}", plugin.as_deref().unwrap_or("none")))
        }
        Slot { database, .. } if database.as_deref() != Some(server.database.as_str()) => {
            Some(format!("it belongs to database {}", database.as_deref().unwrap_or("none")))
        }
        Slot { active_pid: Some(pid), .. } => Some(format!("it is in use by server process {pid}")),
        _ => None,
    });
    match why {
        None => Ok(()),
        Some(why) => Err(ConnectorError::stop(
            code::SLOT_NOT_DROPPED,
            ErrorKind::Source,
            format!("slot {name} was not dropped: {why}"),
            format!(
                "delete the connector without --drop-slot; then, if the slot is no longer needed, run in the \
                 database {}",
                drop_statement(name)
            ),
        )),
    }
}

/// Returns an explanation if the stored offset belongs to a slot other than `name`, or to another
/// server.
fn other_slot(name: &str, stored: &StoredOffset, server: &Server) -> Option<String> {
    let other = stored.slot.as_deref().filter(|slot| *slot != name);
    let elsewhere = stored.system_id.as_deref().filter(|id| *id != server.system_id);
    match (other, elsewhere) {
        (Some(slot), _) => Some(format!("the stored offset belongs to slot {slot}")),
        (_, Some(id)) => Some(format!(
            "the stored offset belongs to server {id}, but this server is {}",
            server.system_id
        )),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::offset::State;
    use crate::offset::lsn::Lsn;

    fn server() -> Server {
        Server {
            system_id: "7".to_owned(),
            timeline: 1,
            wal_end: Lsn(9),
            database: "shop".to_owned(),
            history: Vec::new(),
        }
    }

    fn slot() -> Slot {
        Slot {
            plugin: Some("pgoutput".to_owned()),
            database: Some("shop".to_owned()),
            ..Slot::default()
        }
    }

    fn stored() -> StoredOffset {
        StoredOffset {
            state: State::Streaming,
            slot: Some("s".to_owned()),
            system_id: Some("7".to_owned()),
            timeline: Some(1),
            database: Some("shop".to_owned()),
            ..StoredOffset::default()
        }
    }

    fn refused(slot: &Slot, stored: Option<&StoredOffset>) -> String {
        let error = check("s", slot, stored, &server()).unwrap_err();
        assert_eq!(error.code, code::SLOT_NOT_DROPPED);
        error.what
    }

    #[test]
    fn only_the_connectors_own_inactive_slot_is_dropped() {
        check("s", &slot(), Some(&stored()), &server()).unwrap();
        assert!(refused(&slot(), None).contains("may belong to another client"));
        let other = StoredOffset { slot: Some("t".to_owned()), ..stored() };
        assert!(refused(&slot(), Some(&other)).contains("belongs to slot t"));
        let other = StoredOffset { system_id: Some("8".to_owned()), ..stored() };
        assert!(refused(&slot(), Some(&other)).contains("belongs to server 8"));
        let stored = stored();
        let wrong = Slot { plugin: Some("wal2json".to_owned()), ..slot() };
        assert!(refused(&wrong, Some(&stored)).contains("wal2json"));
        let wrong = Slot { database: Some("crm".to_owned()), ..slot() };
        assert!(refused(&wrong, Some(&stored)).contains("crm"));
        let busy = Slot { active_pid: Some(42), ..slot() };
        assert!(refused(&busy, Some(&stored)).contains("process 42"));
    }
}
