//! Counts, replays and dismisses the dead letters of sinks.

mod reads;
mod reread;
mod resend;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Weak};
use std::time::Duration;

use highwater_connector::Replay;
use highwater_connector::remedy::Action;
use highwater_connector::text::shell_word;
use parking_lot::Mutex;

use self::reads::Reads;
use super::Refusal;
use super::actions::Actions;
use super::sources::SourceClient;
use super::state::{ConnectorRegistry, WorkerState};
use crate::dead_letters::{Counts, Letter, LetterId, Queue};
use crate::task::Shared;

const COUNT_INTERVAL: Duration = Duration::from_secs(2);

/// One request takes no further letters once it holds this many bytes.
const MAX_BYTES: usize = 32 << 20;

const NO_ORIGIN: &str = "the letter does not name its connector and its original topic";

/// An operator's decision about dead letters.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Resolution {
    Replay,
    Dismiss,
}

/// The result for one letter. A failed letter stays pending.
#[derive(Clone, Debug)]
pub(crate) enum LetterOutcome {
    Delivered,
    /// The connector's current rules or transforms drop the record.
    Excluded,
    /// The source is asked for the row. The letter is pending until that read completes.
    Requested(String),
    Dismissed,
    Failed(String),
}

type Outcomes = BTreeMap<LetterId, LetterOutcome>;

/// Counts letters and follows replays for as long as the worker exists.
pub(super) async fn keep_counting_letters(resolver: Weak<DeadLetterResolver>) {
    tokio::join!(refresh_counts(resolver.clone()), reads::keep_following(resolver));
}

/// Keeps the counts in the statuses current, also for connectors that are stopped or remote.
async fn refresh_counts(resolver: Weak<DeadLetterResolver>) {
    while let Some(resolver) = resolver.upgrade() {
        let mut names = resolver.registry.names();
        names.retain(|name| resolver.topic(name).is_ok());
        resolver.counts.lock().retain(|name, _| names.contains(name));
        for name in names {
            if let Err(refusal) = Box::pin(resolver.count(&name)).await {
                tracing::debug!(
                    connector = name,
                    cause = refusal.message(),
                    "dead letters cannot be counted"
                );
            }
        }
        drop(resolver);
        tokio::time::sleep(COUNT_INTERVAL).await;
    }
}

/// Keeps the counts of pending dead letters, and the replays that are under way.
pub(crate) struct DeadLetterResolver {
    shared: Arc<Shared>,
    registry: Arc<ConnectorRegistry>,
    sources: Arc<SourceClient>,
    actions: Arc<Actions>,
    counts: Mutex<HashMap<String, Counts>>,
    /// The unfinished replays. The lock also serializes the changes to the stored sets of resolved letters.
    resolving: tokio::sync::Mutex<Reads>,
}

impl DeadLetterResolver {
    pub(crate) fn new(
        state: &WorkerState,
        sources: &Arc<SourceClient>,
        actions: &Arc<Actions>,
    ) -> Self {
        Self {
            shared: Arc::clone(&state.shared),
            registry: Arc::clone(&state.registry),
            sources: Arc::clone(sources),
            actions: Arc::clone(actions),
            counts: Default::default(),
            resolving: Default::default(),
        }
    }

    fn topic(&self, name: &str) -> Result<String, Refusal> {
        let settings = self.registry.sink_pipeline(name)?.sink.dead_letters.clone();
        settings.map(|settings| settings.topic).ok_or_else(|| {
            let patch = Action::set_all(&[
                ("errors.tolerance", "all"),
                ("errors.deadletterqueue.topic.name", "dead-letters"),
            ]);
            Refusal::BadRequest(format!(
                "Connector {name} has no dead-letter topic; to add one, run {}",
                patch.of(name)
            ))
        })
    }

    pub(crate) async fn queue(&self, name: &str) -> Result<Queue<'_>, Refusal> {
        let topic = self.topic(name)?;
        let opened = Queue::open(&self.shared.cluster, &self.shared.offsets, name, &topic);
        Box::pin(opened).await.map_err(Refusal::Unread)
    }

    /// Returns the latest count of a sink's pending dead letters.
    pub(crate) fn pending(&self, name: &str) -> Option<u64> {
        self.counts.lock().get(name).map(|counts| counts.pending)
    }

    /// Counts a sink's pending dead letters now.
    pub(crate) async fn count(&self, name: &str) -> Result<u64, Refusal> {
        let earlier = self.counts.lock().get(name).cloned();
        let queue = self.queue(name).await?;
        let counts = queue.count(earlier).await.map_err(Refusal::Unread)?;
        let pending = counts.pending;
        self.counts.lock().insert(name.to_owned(), counts);
        Ok(pending)
    }

    /// Replays or dismisses letters in order. Those that exceed the limits of one request have no
    /// outcome. A letter is stored as resolved only after its replay, so a crash leaves it pending.
    pub(crate) async fn resolve(
        &self,
        name: &str,
        ids: &BTreeSet<LetterId>,
        resolution: Resolution,
    ) -> Result<Outcomes, Refusal> {
        let mut reads = self.resolving.lock().await;
        let mut queue = self.queue(name).await?;
        let letters = read_selected(&queue, ids).await?;
        let outcomes = match resolution {
            Resolution::Dismiss => {
                letters.iter().map(|letter| (letter.id, LetterOutcome::Dismissed)).collect()
            }
            Resolution::Replay => {
                Box::pin(self.replay_letters(name, &letters, &mut queue, &mut reads)).await?
            }
        };
        // Failed letters, and those that wait for a read, stay pending.
        for letter in &letters {
            if !matches!(
                outcomes.get(&letter.id),
                None | Some(LetterOutcome::Failed(_) | LetterOutcome::Requested(_))
            ) {
                queue.resolve(letter.id, letter.span_start);
            }
        }
        self.store_resolved(&queue).await?;
        Ok(outcomes)
    }

    async fn store_resolved(&self, queue: &Queue<'_>) -> Result<(), Refusal> {
        let record = queue.resolved_record().ok_or_else(|| {
            Refusal::BadRequest(format!(
                "The letters stay pending, because the resolved letters would form more than {} \
                 separate ranges; replay or dismiss the oldest ones first",
                Queue::MAX_RANGES
            ))
        })?;
        self.shared.journal.write(vec![record]).await.map_err(Refusal::Log)
    }

    async fn replay_letters(
        &self,
        name: &str,
        letters: &[Letter],
        queue: &mut Queue<'_>,
        reads: &mut Reads,
    ) -> Result<Outcomes, Refusal> {
        let sink = self
            .registry
            .sink_pipeline(name)?
            .fresh(&self.shared.worker)
            .await
            .map_err(Refusal::Connector)?;
        match sink.connector.replay(&sink.config) {
            Replay::Unsupported(why) => Err(Refusal::BadRequest(format!(
                "The dead letters of connector {name} cannot be replayed, because {why}; repair the \
                 target, then run highwater dead-letters dismiss {} --all",
                shell_word(name)
            ))),
            Replay::Resend(resender) => {
                Ok(resend::all(&sink, &self.shared, resender, letters).await)
            }
            Replay::Reread { removes_rows } => {
                reread::all(self, letters, removes_rows, queue, reads).await
            }
        }
    }
}

/// Reads the letters with these ids, or the first of them if they are large.
async fn read_selected(
    queue: &Queue<'_>,
    ids: &BTreeSet<LetterId>,
) -> Result<Vec<Letter>, Refusal> {
    let mut letters = Vec::new();
    let mut bytes = 0;
    let first = ids.first().copied().unwrap_or_default();
    queue
        .scan(first, true, &mut |mut letter: Letter| {
            let id = letter.id;
            if ids.contains(&id) {
                bytes += detach_from_fetch(&mut letter);
                letters.push(letter);
            }
            // Continue until the size limit or the last wanted id.
            bytes < MAX_BYTES && Some(&id) < ids.last()
        })
        .await
        .map_err(Refusal::Unread)?;
    match ids.iter().find(|id| letters.iter().all(|letter| letter.id != **id)) {
        Some(id) if bytes < MAX_BYTES => Err(Refusal::BadRequest(format!(
            "Topic {} has no dead letter {id} of this connector",
            queue.topic
        ))),
        _ => Ok(letters),
    }
}

/// Copies a letter's contents, which would otherwise keep the buffer of their whole fetch in memory.
/// Returns their size in bytes.
fn detach_from_fetch(letter: &mut Letter) -> usize {
    let record = &mut letter.record;
    let headers = record.headers.iter_mut().map(|(_, value)| value);
    let mut bytes = 0;
    for part in record.key.iter_mut().chain(&mut record.value).chain(headers) {
        *part = part.to_vec().into();
        bytes += part.len();
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::herder::test_support::{SINK, herder_with_sink, sink_properties};
    use crate::storage::TargetState;

    #[tokio::test]
    async fn a_count_is_kept_only_for_a_sink_with_a_dead_letter_topic() {
        let (_log, herder) = herder_with_sink(TargetState::Stopped).await;
        let resolver = &herder.dead_letters;
        assert!(matches!(resolver.count(SINK).await, Err(Refusal::BadRequest(_))));
        assert_eq!(resolver.pending(SINK), None);

        let mut properties = sink_properties();
        properties.insert("errors.tolerance".to_owned(), "all".to_owned());
        properties.insert("errors.deadletterqueue.topic.name".to_owned(), "letters".to_owned());
        Box::pin(herder.config_editor.put_config(SINK, properties)).await.unwrap();
        assert_eq!(resolver.count(SINK).await.unwrap(), 0);
        assert_eq!(resolver.pending(SINK), Some(0));
    }
}
