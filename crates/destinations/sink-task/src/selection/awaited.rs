//! Learns which tables the source has yet to read. A source describes a table only when it reads it,
//! so until then a rule that matches nothing may be right.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_connector::SinkContext;
use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::Selector;

const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The tables that were queued for a read during this run of a task.
pub(super) struct AwaitedTables {
    /// `None` until the first query of the source's state has ended.
    names: Arc<Mutex<Option<BTreeSet<String>>>>,
    /// Aborts the poll when it is dropped.
    _poll: JoinSet<()>,
}

impl AwaitedTables {
    /// Asks the source in the background, because the source may be waiting for this sink.
    pub(super) fn watch(
        context: &Arc<dyn SinkContext>,
        trail: &str,
        selector: &Arc<Mutex<Selector>>,
    ) -> Self {
        let names = Arc::new(Mutex::new(None));
        let mut tasks = JoinSet::new();

        if context.removal_evidence().and_then(|worker| worker.rebuild_store()).is_some() {
            let context = Arc::clone(context);
            tasks.spawn(poll(context, trail.to_owned(), Arc::clone(selector), Arc::clone(&names)));
        } else {
            *names.lock() = Some(BTreeSet::new());
        }
        Self { names, _poll: tasks }
    }

    /// Returns true if no further description is expected.
    pub(super) fn are_described(&self, selector: &Selector) -> bool {
        let is_described = |name: &String| selector.decision(name, None).is_some();
        self.names.lock().as_ref().is_some_and(|names| names.iter().all(is_described))
    }
}

/// Updates `names` until the source has read all tables, or every rule has matched.
async fn poll(
    context: Arc<dyn SinkContext>,
    trail: String,
    selector: Arc<Mutex<Selector>>,
    names: Arc<Mutex<Option<BTreeSet<String>>>>,
) {
    let store = context.removal_evidence().and_then(|worker| worker.rebuild_store());
    let Some(store) = store else { return };

    loop {
        let has_no_descriptions = selector.lock().is_blank();
        if !has_no_descriptions && selector.lock().unmatched_warnings().is_empty() {
            *names.lock() = Some(BTreeSet::new());
            return;
        }

        // No warning is due before the first description, and the source may not have started.
        if !has_no_descriptions {
            let reads = store.source_reads(&trail).await.ok().flatten();
            let mut guard = names.lock();
            let awaited = guard.get_or_insert_default();

            if let Some(reads) = reads {
                // A table that has been read stays until this sink has seen its description.
                awaited.retain(|name| reads.idle.contains(name));
                if reads.busy.is_empty() {
                    return;
                }
                awaited.extend(reads.busy);
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
