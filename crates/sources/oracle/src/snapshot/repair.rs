//! Repairs, which read one table again for one sink. A snapshot's progress stores a repair as a
//! baseline whose request id names the sink.

use highwater_cdc::repair::Repair;
use highwater_cdc::snapshot::{Progress, QueuedSnapshot, Refusal};
use highwater_connector::name_parts;
use serde::Deserialize;

/// The condition of a repair that reads every row and removes none.
pub(crate) const ALL_ROWS: &str = "1 = 1";

/// The prefixes of the sink's name in a stored request. A repair with begin and end marks makes
/// the sink remove the rows that it does not deliver; one without marks removes none.
const WITH_MARKS: &str = "hw.repair/";
const WITHOUT_MARKS: &str = "hw.repair.rows/";

/// Returns the repair that a record of the signal topic requests, if it is one.
pub(crate) fn of_signal(value: &[u8]) -> Option<Repair> {
    #[derive(Deserialize)]
    #[serde(tag = "type", rename_all = "lowercase")]
    enum Signal {
        Repair { repair: Repair },
    }
    serde_json::from_slice(value).ok().map(|Signal::Repair { repair }| repair)
}

/// Returns the key of a repair's stored reason. `request` names the sink, so that no read of the
/// table for other consumers gets the repair's consent to remove rows.
pub(crate) fn repair_key(request: &str, table: &str) -> String {
    format!("{request}/{table}")
}

/// Returns the entry under which a repair waits.
pub(crate) fn queued(repair: &Repair) -> Result<QueuedSnapshot, Refusal> {
    let prefix = match repair.condition.as_deref() {
        None if repair.removals.is_empty() => WITH_MARKS,
        Some(ALL_ROWS) if repair.removals.is_empty() => WITHOUT_MARKS,
        _ => return Err(Refusal::Invalid("a repair must read all rows of its table".to_owned())),
    };
    Ok(QueuedSnapshot {
        id: format!("{prefix}{}", repair.sink),
        tables: vec![name_parts(&repair.table).join(".")],
        condition: repair.condition.clone(),
    })
}

/// Returns the sink and the condition of a stored request, if it is a repair.
pub(crate) fn of_request(request: &str) -> Option<Repair> {
    let mut repair = Repair::default();
    let whole = request.strip_prefix(WITH_MARKS);
    whole.or_else(|| request.strip_prefix(WITHOUT_MARKS))?.clone_into(&mut repair.sink);
    repair.condition = whole.is_none().then(|| ALL_ROWS.to_owned());
    Some(repair)
}

/// Returns the repair that the running snapshot performs, if it is one.
pub(crate) fn running(progress: &Progress) -> Option<Repair> {
    of_request(progress.last_baseline.as_deref().filter(|_| progress.is_baseline())?)
}

/// Begins the oldest queued repair, if there is one. No snapshot may be running.
pub(crate) fn begin_queued(progress: &mut Progress) {
    if let Some(at) = progress.queued.iter().position(|it| of_request(&it.id).is_some()) {
        let QueuedSnapshot { id, tables, .. } = progress.queued.remove(at);
        progress.begin_baseline(id, tables);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn repair(condition: Option<&str>) -> Repair {
        let mut repair = Repair::default();
        (repair.sink, repair.table) = ("a/b".to_owned(), "SHOP.T".to_owned());
        repair.condition = condition.map(str::to_owned);
        of_signal(repair.signal().as_bytes()).unwrap()
    }

    #[test]
    fn a_repair_keeps_its_sink_and_its_marks_across_a_restart() {
        for condition in [None, Some(ALL_ROWS)] {
            let other = QueuedSnapshot { id: "1".into(), tables: Vec::new(), condition: None };
            let mut progress = Progress::default();
            progress.queued = vec![other.clone(), queued(&repair(condition)).unwrap()];
            begin_queued(&mut progress);
            let mut progress = Progress::read(Some(&progress.write())).unwrap();
            let found = running(&progress).unwrap();
            assert_eq!((found.sink.as_str(), found.condition.as_deref()), ("a/b", condition));
            assert!(progress.wants("SHOP.T") && progress.queued == [other]);
            progress.end();
            assert_eq!(running(&progress), None);
        }
    }

    #[test]
    fn a_repair_of_some_rows_is_rejected() {
        assert!(queued(&repair(Some("ID = 1"))).is_err());
        assert_eq!(
            of_signal(br#"{"type":"snapshot","repair":{"id":"","sink":"","table":""}}"#),
            None
        );
    }
}
