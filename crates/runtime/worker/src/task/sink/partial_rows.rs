//! Warns before a webhook that replaces documents gets a partial row. Its creation is rejected for
//! such tables, but a table can join later or stop logging its old rows.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use highwater_cdc::rules::ReplacingWebhook;
use highwater_cdc::source::CodedWarning;
use highwater_connector::{Fact, SinkOffsets};
use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::poll_loop::RunningSink;
use crate::plan::SinkPipeline;
use crate::storage::Shortfall;
use crate::task::TaskServices;

const CHECK_PAUSE: Duration = Duration::from_secs(30);

/// The number of topics that are checked. Each costs a read of its source's catalog.
const MAX_TOPICS: usize = 4;

/// The number of unanswered checks that end the watch, because each may be a failed login (rule R8).
const MAX_UNANSWERED: u32 = 2;

/// The warning of each topic that has one.
type TopicWarnings = Arc<Mutex<BTreeMap<Arc<str>, String>>>;

/// The periodic check of a webhook's tables, which ends when it is dropped.
pub(super) struct PartialRowWatch {
    webhook: Option<ReplacingWebhook>,
    topics: BTreeSet<Arc<str>>,
    checks: JoinSet<()>,
    warnings: TopicWarnings,
}

impl PartialRowWatch {
    pub(super) fn new(pipeline: &SinkPipeline) -> Self {
        Self {
            webhook: ReplacingWebhook::of(|key| pipeline.config.text(key)),
            topics: BTreeSet::new(),
            checks: JoinSet::new(),
            warnings: TopicWarnings::default(),
        }
    }

    pub(super) fn add_facts(&self, facts: &mut Vec<Fact>) {
        for warning in self.warnings.lock().values() {
            CodedWarning::general(Shortfall::RECEIVER_DIFFERS, warning.clone()).report(facts);
        }
    }
}

impl RunningSink {
    /// Begins to check the tables of newly assigned topics.
    pub(super) fn watch_partial_rows(&mut self, assigned: &SinkOffsets) {
        let watch = &mut self.partial_rows;
        let Some(webhook) = &watch.webhook else { return };
        let Some(services) = self.starts.shared.as_ref().and_then(|it| it.services.get()) else {
            return;
        };

        for partition in assigned.keys() {
            let topic = Arc::clone(&partition.topic);
            if watch.topics.len() < MAX_TOPICS && watch.topics.insert(Arc::clone(&topic)) {
                let warnings = Arc::clone(&watch.warnings);
                watch.checks.spawn(keep_checking(
                    Weak::clone(services),
                    webhook.clone(),
                    topic,
                    warnings,
                ));
            }
        }
    }
}

async fn keep_checking(
    services: Weak<TaskServices>,
    webhook: ReplacingWebhook,
    topic: Arc<str>,
    warnings: TopicWarnings,
) {
    let mut unanswered = 0;
    while unanswered < MAX_UNANSWERED {
        let Some(services) = services.upgrade() else { return };
        let catalog = services.baselines.catalog(&topic).await;
        drop(services);

        if let Some(catalog) = catalog {
            unanswered = 0;
            let problem = webhook.partial_tables(&catalog, &[&*topic]).problem();
            let mut warnings = warnings.lock();
            match problem {
                Some(what) => warnings.insert(Arc::clone(&topic), format!("the webhook {what}")),
                None => warnings.remove(&topic),
            };
        } else {
            unanswered += 1;
        }

        tokio::time::sleep(CHECK_PAUSE).await;
    }
}
