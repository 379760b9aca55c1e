//! The server as the operations on whole pipelines see it, beyond its REST API.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use async_trait::async_trait;
use highwater_api::events::PipelineEvent;
use highwater_connector::remedy::{Advice, AdviceStep};
use highwater_connector::{AllowedPaths, Problem, Routing};
use highwater_pipeline_traits::LogInspector;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{Kinds, Settings};
use highwater_pipeline_traits::operator::{Event, Operator};
use highwater_pipeline_traits::remedy::Remedy;
use highwater_pipeline_traits::server::Server;
use serde_json::Value;

/// The most notes that an answer has.
const MAX_NOTES: usize = 200;

/// A connector with its stored secrets. It has no `Debug`, because of them.
#[derive(Clone, Default)]
pub struct StoredConnector {
    /// Its name.
    pub name: String,
    /// Whether it writes to the log.
    pub is_source: bool,
    /// The canonical name of its class.
    pub class: String,
    /// Its settings, which must never be shown.
    pub config: Settings,
    /// Its settings with their secrets masked.
    pub shown: Settings,
    /// Kafka Connect's state of the connector, such as `PAUSED`.
    pub state: String,
    /// The topics that a source writes, if its configuration is valid.
    pub routing: Option<Routing>,
    /// The topics that it has read or written.
    pub active_topics: BTreeSet<String>,
    /// Its topics for table descriptions, state, signals and dead letters.
    pub auxiliary_topics: BTreeSet<String>,
    /// A sink's consumer group.
    pub group: Option<String>,
}

/// The state and the powers that no route exposes.
#[async_trait(?Send)]
pub trait Platform {
    /// Returns the connectors whose configurations the caller may see.
    fn connectors(&self) -> Vec<StoredConnector>;

    /// Returns the records of the pipelines that the caller may see, by name.
    fn records(&self) -> BTreeMap<String, Value>;

    /// Stores a pipeline's record durably, or removes it.
    async fn store(&self, name: &str, record: Option<Value>) -> Result<(), CommandError>;

    /// Resolves references under the server's allow-lists. The platform removes their values from
    /// the operation's answer.
    fn resolve(&self, settings: &Settings) -> Result<Settings, Vec<Problem>>;

    /// Returns a text without the values that [`Self::resolve`] has returned, so that it can be
    /// stored. The default changes nothing.
    fn redact(&self, text: &str) -> String {
        text.to_owned()
    }

    /// Validates a stream's definition, and adds its defaults.
    fn complete_stream(&self, definition: &Value) -> Result<Value, String>;

    /// Returns true if the followed folder has the file with this path.
    fn follows(&self, path: &str) -> bool;

    /// Returns true if the log is Apache Kafka, whose retention does not know the readers. By default it is not.
    fn is_on_kafka(&self) -> bool {
        false
    }

    /// Returns the id of a topic, as a sink stores it in its checkpoint. Returns `None` if the topic
    /// does not exist, which is the default.
    async fn topic_id(&self, _topic: &str) -> Result<Option<String>, CommandError> {
        Ok(None)
    }

    /// Asks the source of `trail` to read tables for one sink. Returns those for which the source is
    /// not ready, which by default are all.
    async fn request_reads(
        &self,
        _sink: &str,
        _trail: &str,
        tables: Vec<String>,
    ) -> Result<Vec<String>, CommandError> {
        Ok(tables)
    }

    /// Returns the recent events of these connectors, newest first. By default there are none.
    fn events(&self, _connectors: &[&str]) -> Vec<PipelineEvent> {
        Vec::new()
    }

    /// Adds the beginning of an automatic recovery to a pipeline's events.
    fn note_recovery(&self, _name: &str, _what: &str) {}

    /// Deletes a topic. Succeeds if it does not exist.
    async fn delete_topic(&self, topic: &str) -> Result<(), CommandError>;

    /// Deletes a consumer group. Succeeds if it does not exist.
    async fn delete_group(&self, group: &str) -> Result<(), CommandError>;
}

/// Everything that an operation on a whole pipeline uses.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    pub(crate) api: &'a dyn Server,
    pub(crate) platform: &'a dyn Platform,
    pub(crate) kinds: &'a Kinds,
    pub(crate) allowed_paths: &'a AllowedPaths,
    /// Without it, a deletion keeps all topics.
    pub(crate) log: Option<&'a dyn LogInspector>,
}

impl<'a> Context<'a> {
    /// Combines the parts. `api` has the caller's rights.
    pub const fn new(
        api: &'a dyn Server,
        platform: &'a dyn Platform,
        kinds: &'a Kinds,
        allowed_paths: &'a AllowedPaths,
    ) -> Self {
        Self { api, platform, kinds, allowed_paths, log: None }
    }
}

/// Returns a context whose deletions can prove which topics are a pipeline's own.
pub const fn with_log_inspector<'a>(
    context: Context<'a>,
    log: &'a dyn LogInspector,
) -> Context<'a> {
    Context { log: Some(log), ..context }
}

/// An operator without secrets, who collects the messages of a request.
#[derive(Default)]
pub struct Notes {
    all: RefCell<Vec<String>>,
    details: RefCell<Vec<String>>,
    steps: RefCell<Vec<AdviceStep>>,
}

impl Notes {
    /// Returns the messages, each once.
    pub fn take(&self) -> Vec<String> {
        self.all.take()
    }

    /// Returns those messages that are details.
    pub fn details(&self) -> Vec<String> {
        self.details.borrow().clone()
    }

    /// Joins a message with the steps that were reported beside the messages.
    pub fn advice(&self, message: String) -> Advice {
        Advice::new(message, self.steps.borrow().clone())
    }
}

impl Operator for Notes {
    fn wording(&self, advice: Remedy) -> String {
        advice.file.to_string()
    }

    fn report(&self, event: Event<'_>) {
        if let Event::Steps(advice) = event {
            self.steps.borrow_mut().extend(advice.steps());
        }
        let Some(message) = event.message() else { return };
        let note = message.to_string().trim().to_owned();
        let mut all = self.all.borrow_mut();
        let mut details = self.details.borrow_mut();

        // Details have their own limit, so that they displace no warning.
        let is_detail = matches!(event, Event::Detail(_));
        let count = if is_detail { details.len() } else { all.len().saturating_sub(details.len()) };
        if count >= MAX_NOTES || all.contains(&note) {
            return;
        }

        if is_detail {
            details.push(note.clone());
        }
        all.push(note);
    }
}
