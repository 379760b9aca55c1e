//! Finds the *foreign* writes to an index: those that were not sent under the present claim of the sink.
//!
//! A request of a dead process can still be on its way, and then overwrites newer data. Meilisearch lists each
//! write as a *task*, but that list cannot tell such a request from a person's edit. So any foreign write counts
//! as damage soon after a takeover, and later only a deletion of all documents does. Damage is recorded as a
//! *disturbance* of the index, which causes its table to be read again.
//!
//! Each commit stores how far the list has been checked. The next claim continues there, and so finds a
//! deletion of all documents while no sink task was running.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use highwater_keyed_sink::search::Api;
use tokio::time::Instant;

use crate::tasks::{self, Status, Task};
use crate::{MeilisearchStore, Result};

/// The time after which Linux stops retransmitting a TCP segment.
const LONGEST_DELAY: Duration = Duration::from_mins(16);

/// The number of tasks that one request lists.
const PAGE_TASKS: usize = 1_000;

/// The number of its own tasks that a claim remembers.
const REMEMBERED_TASKS: usize = 100_000;

/// The name of each index, with the server's time up to which its tasks have been checked. A stored format.
/// It is not a map, because the server would make a field of each name.
pub(crate) type CheckedTimes = Vec<(String, String)>;

/// The tasks that one claim has enqueued, and its progress through the server's list.
#[derive(Clone)]
pub(crate) struct WriteLog {
    own: BTreeSet<u64>,
    /// The highest uid that was dropped from `own`. No task up to it counts as foreign.
    forgotten: u64,
    /// The uid of the last task before the claim.
    claimed_after: u64,
    /// The server's time of the claim.
    claimed_at: String,
    /// The server's time of the last checked task, by index.
    checked: HashMap<String, String>,
    /// The end of the time in which a request of the previous claim can arrive. `None` if there was none.
    late_writes_until: Option<Instant>,
}

impl WriteLog {
    pub(crate) fn new(newest: Task, has_predecessor: bool, checked: CheckedTimes) -> Self {
        Self {
            own: BTreeSet::new(),
            forgotten: 0,
            claimed_after: newest.uid,
            claimed_at: newest.enqueued_at,
            checked: checked.into_iter().collect(),
            late_writes_until: has_predecessor.then(|| Instant::now() + LONGEST_DELAY),
        }
    }

    pub(crate) fn add_own(&mut self, uid: u64) {
        self.own.insert(uid);
        if self.own.len() > REMEMBERED_TASKS {
            self.forgotten = self.own.pop_first().unwrap_or(self.forgotten);
        }
    }

    pub(crate) fn checked_times(&self) -> CheckedTimes {
        self.checked.clone().into_iter().collect()
    }

    pub(crate) fn forget_index(&mut self, index: &str) {
        self.checked.remove(index);
    }

    fn damages_copy(&self, task: &Task) -> bool {
        let is_foreign = task.uid > self.forgotten && !self.own.contains(&task.uid);
        let has_effect = !matches!(task.status, Status::Failed | Status::Canceled);
        // The writes before the claim include the predecessor's own, which did no damage.
        let may_be_late_write = task.uid > self.claimed_after
            && self.late_writes_until.is_some_and(|end| Instant::now() < end);
        is_foreign && has_effect && (deletes_all_documents(task) || may_be_late_write)
    }
}

/// The server reports the deletion of all documents as a deletion with neither ids nor a filter.
fn deletes_all_documents(task: &Task) -> bool {
    let details = &task.details;
    details.get("deletedDocuments").is_some()
        && details["providedIds"].as_u64().unwrap_or(0) == 0
        && details["originalFilter"].is_null()
}

impl MeilisearchStore {
    /// Records a disturbance of an index if a write since the last call has damaged it.
    pub(crate) async fn note_foreign_writes(&mut self, index: &str) -> Result<()> {
        let Some(claim) = &self.claim else { return Ok(()) };
        let log = &claim.writes;
        let since = log.checked.get(index).unwrap_or(&log.claimed_at);
        let writes = writes_after(&self.api, index, since).await?;
        let checked = writes.first().map_or(since, |newest| &newest.enqueued_at).clone();

        if writes.iter().any(|task| log.damages_copy(task)) {
            self.record_index_disturbance(index).await?;
        }
        // The time advances last, so that no commit stores it without the disturbance.
        self.claimed()?.writes.checked.insert(index.to_owned(), checked);
        Ok(())
    }
}

/// Returns the writes to an index after a time of the server, with the newest first.
async fn writes_after(api: &Api, index: &str, time: &str) -> Result<Vec<Task>> {
    let query = format!(
        "indexUids={index}&types=documentAdditionOrUpdate,documentDeletion\
         &afterEnqueuedAt={time}&limit={PAGE_TASKS}"
    );
    let mut writes = Vec::new();
    let mut page = tasks::list(api, &query).await?;
    while let Some(oldest) = page.get(PAGE_TASKS - 1).map(|task| task.uid) {
        // The next page starts with that task again.
        writes.extend(page.into_iter().take(PAGE_TASKS - 1));
        page = tasks::list(api, &format!("{query}&from={oldest}")).await?;
    }
    writes.extend(page);
    Ok(writes)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn task(uid: u64, status: &str, details: &Value) -> Task {
        let task = json!({ "uid": uid, "enqueuedAt": "", "status": status, "details": details });
        serde_json::from_value(task).unwrap()
    }

    fn claimed_after(uid: u64, has_predecessor: bool) -> WriteLog {
        WriteLog::new(task(uid, "succeeded", &Value::Null), has_predecessor, Vec::new())
    }

    #[test]
    fn only_a_wipe_counts_before_the_claim() {
        let log = claimed_after(6, true);
        let edit = json!({ "providedIds": 1, "deletedDocuments": 1 });
        assert!(!log.damages_copy(&task(6, "succeeded", &edit)));
        assert!(log.damages_copy(&task(7, "succeeded", &edit)));
        assert!(log.damages_copy(&task(6, "succeeded", &json!({ "deletedDocuments": 5 }))));
    }

    #[test]
    fn an_edit_counts_only_after_a_takeover_but_a_wipe_always_does() {
        let edit = json!({ "providedIds": 1, "deletedDocuments": 1 });
        let wipe = json!({ "deletedDocuments": 5 });
        for has_predecessor in [false, true] {
            let mut log = claimed_after(6, has_predecessor);
            log.add_own(7);
            assert!(!log.damages_copy(&task(7, "succeeded", &wipe)));
            assert!(!log.damages_copy(&task(8, "failed", &wipe)));
            assert!(log.damages_copy(&task(8, "succeeded", &wipe)));
            assert_eq!(log.damages_copy(&task(8, "enqueued", &edit)), has_predecessor);
        }
    }
}
