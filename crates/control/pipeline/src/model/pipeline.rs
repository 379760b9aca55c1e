//! Finds the pipelines among the stored connectors and streams, without changing them. No I/O.

use std::collections::BTreeMap;

use highwater_connector::{SinkConnector as _, UrlForm, nearest};
use highwater_http_sink::{AllowedUrls, HttpSink};
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::{Kinds, Settings, require_class, setting};
use highwater_pipeline_traits::text::{safe, shell_word};
use highwater_pipeline_traits::{SourceTopics, TopicUser, TopicUserKind};
use serde_json::Value;

use super::record::Record;
use super::{NOT_FOUND, StoredConnector};
use crate::source::plan::TRAIL;

/// The setting with which a destination of [`Kind::Copy`] gets events instead.
pub(crate) const KAFKA_MODE: &str = "kafka.mode";

/// The kinds of destination.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// A sink that keeps copies of tables.
    Copy,
    Webhook,
    Stream,
    /// Any other sink.
    Sink,
}

impl Kind {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Copy => "copy",
            Self::Webhook => "webhook",
            Self::Stream => "stream",
            Self::Sink => "sink",
        }
    }
}

/// A stored destination. A stream has the form of a connector whose settings are its attributes.
#[derive(Clone)]
pub(crate) struct StoredDestination {
    /// Its name in the pipeline's file.
    pub(crate) key: String,
    pub(crate) kind: Kind,
    pub(crate) stored: StoredConnector,
}

/// A source with everything that reads only its topics.
#[derive(Clone, Default)]
pub(crate) struct Pipeline {
    pub(crate) name: String,
    /// `None` if only the record remains.
    pub(crate) source: Option<StoredConnector>,
    pub(crate) members: Vec<StoredDestination>,
    pub(crate) record: Record,
}

impl Pipeline {
    /// Returns the sink or the stream of this name.
    pub(crate) fn member(&self, name: &str, is_stream: bool) -> Option<&StoredDestination> {
        let mut all = self.members.iter();
        all.find(|it| it.stored.name == name && (it.kind == Kind::Stream) == is_stream)
    }

    /// Returns the source connector and the sinks.
    pub(crate) fn connectors(&self) -> impl Iterator<Item = &StoredConnector> {
        let sinks = self.members.iter().filter(|member| member.kind != Kind::Stream);
        self.source.iter().chain(sinks.map(|member| &member.stored))
    }

    /// Fails if this build lacks one of the connectors. It then cannot tell what a change would do.
    pub(crate) fn require_features(&self, kinds: &Kinds) -> Result<(), CommandError> {
        self.connectors().try_for_each(|it| require_class(kinds, &it.name, &it.class))
    }
}

/// Everything on the server that a pipeline can consist of.
pub(crate) struct ObservedPipelines {
    pub(crate) connectors: Vec<StoredConnector>,
    pub(crate) streams: Vec<StoredConnector>,
    pub(crate) pipelines: BTreeMap<String, Pipeline>,
}

impl ObservedPipelines {
    /// Returns the pipeline of this name, or an error that suggests another name.
    pub(crate) fn named(&self, name: &str) -> Result<&Pipeline, CommandError> {
        self.pipelines.get(name).ok_or_else(|| {
            let near = nearest(name, self.pipelines.keys().map(String::as_str));
            let what = format!("there is no pipeline {}", safe(name));
            CommandError::unchanged(Exit::NotFound, NOT_FOUND, what).remedy(match near {
                Some(near) => format!("did you mean {}?", shell_word(near)),
                None => "highwater pipeline list".to_owned(),
            })
        })
    }
}

/// Converts a stream's definition to settings, whose values are JSON.
pub(crate) fn attributes(definition: &Value) -> Settings {
    let members = definition.as_object().into_iter().flatten();
    members.map(|(name, value)| (name.clone(), value.to_string())).collect()
}

/// Converts such settings back to a definition.
pub(crate) fn definition(attributes: &Settings) -> Value {
    let value = |text: &str| serde_json::from_str::<Value>(text).unwrap_or_default();
    attributes.iter().map(|(name, text)| (name.clone(), value(text))).collect()
}

/// Returns the syntax of a source's URLs, if it has one.
pub(crate) fn form_of(kinds: &Kinds, config: &Settings) -> Option<&'static dyn UrlForm> {
    kinds.source_of_class(setting(config, "connector.class"))?.url_form()
}

/// Returns a source's trail, or the prefix of its topics.
pub(crate) fn prefix_of(kinds: &Kinds, config: &Settings) -> Option<String> {
    let key = form_of(kinds, config).map_or(TRAIL, |form| form.key(TRAIL));
    Some(setting(config, key).to_owned()).filter(|prefix| !prefix.is_empty())
}

/// Describes a source for the rules of membership.
pub(crate) fn source_topics(source: &StoredConnector) -> SourceTopics<'_> {
    SourceTopics {
        routing: source.routing.as_ref(),
        auxiliary: &source.auxiliary_topics,
        active: &source.active_topics,
        has_transforms: !setting(&source.config, "transforms").is_empty(),
    }
}

/// Returns the sinks and the streams, each with what it reads.
pub(crate) fn readers<'a>(
    connectors: &'a [StoredConnector],
    streams: &'a [StoredConnector],
) -> impl Iterator<Item = (&'a StoredConnector, TopicUser)> {
    let sinks = connectors.iter().filter(|connector| !connector.is_source);
    let sinks = sinks.map(|sink| (sink, TopicUser::connector(&sink.name, &sink.config)));
    let streams = streams
        .iter()
        .map(|stream| (stream, TopicUser::stream(&stream.name, &definition(&stream.config))));
    sinks.chain(streams)
}

/// Returns true if a pipeline's source writes `topic`, which `reader` reads.
fn writes(kinds: &Kinds, pipeline: &Pipeline, reader: &StoredConnector, topic: &str) -> bool {
    let Some(source) = &pipeline.source else {
        return pipeline.record.trail.as_deref() == Some(topic);
    };

    // A source whose secret cannot be read keeps its destinations.
    if source.routing.is_none() && prefix_of(kinds, &source.config).as_deref() == Some(topic) {
        return true;
    }

    let topics = source_topics(source);
    topics.owns(topic) || (topics.has_prefix_of(topic) && has_created(pipeline, reader))
}

/// Returns true if a sink's settings select a topic of this source, even if it has had no record.
fn reads_from(sink: &TopicUser, pipeline: &Pipeline) -> bool {
    pipeline
        .source
        .iter()
        .flat_map(|source| source_topics(source).named())
        .any(|topic| sink.reads(topic))
}

/// Returns true if the pipeline's file has created this sink.
fn has_created(pipeline: &Pipeline, sink: &StoredConnector) -> bool {
    let Record { keys, starting, .. } = &pipeline.record;
    !sink.class.is_empty() && (keys.contains_key(&sink.name) || starting.contains(&sink.name))
}

fn kind_of(kinds: &Kinds, sink: &StoredConnector) -> Kind {
    if kinds.target_of_class(&sink.class).is_some() {
        Kind::Copy
    } else if HttpSink::new(AllowedUrls::default()).classes().contains(&sink.class.as_str()) {
        Kind::Webhook
    } else {
        Kind::Sink
    }
}

/// Groups the connectors, streams and records into pipelines, by name.
pub(crate) fn discover(
    kinds: &Kinds,
    connectors: &[StoredConnector],
    streams: &[StoredConnector],
    records: &BTreeMap<String, Value>,
) -> BTreeMap<String, Pipeline> {
    let mut pipelines = BTreeMap::<String, Pipeline>::new();
    for (name, record) in records {
        pipelines.entry(name.clone()).or_default().record = Record::read(record);
    }

    for source in connectors.iter().filter(|connector| connector.is_source) {
        pipelines.entry(source.name.clone()).or_default().source = Some(source.clone());
    }

    pipelines.iter_mut().for_each(|(name, pipeline)| pipeline.name.clone_from(name));
    for (reader, user) in readers(connectors, streams) {
        // A reference can name other topics at the next start, so only a file can claim such a sink.
        if setting(&reader.config, "topics").contains("${")
            && !pipelines.values().any(|pipeline| has_created(pipeline, reader))
        {
            continue;
        }

        let kind =
            if user.kind == TopicUserKind::Stream { Kind::Stream } else { kind_of(kinds, reader) };
        let topics = user.topics_read(&reader.active_topics);
        let mut feeders: Vec<_> = pipelines
            .values_mut()
            .filter(|pipeline| {
                // A sink with a pattern has no topics before its first record.
                (topics.is_empty() && has_created(pipeline, reader))
                    || (!topics.is_empty() && reads_from(&user, pipeline))
                    || topics.iter().any(|topic| writes(kinds, pipeline, reader, topic))
            })
            .collect();
        // A reader of several sources belongs to none, so that no pipeline changes or deletes it.
        if let [pipeline] = &mut feeders[..]
            && topics.iter().all(|topic| writes(kinds, pipeline, reader, topic))
        {
            let key = free_key(pipeline, &reader.name, kind);
            pipeline.members.push(StoredDestination { key, kind, stored: reader.clone() });
        }
    }
    pipelines
}

/// Returns a destination's name in the file: that of its connector without the pipeline's.
fn free_key(pipeline: &Pipeline, name: &str, kind: Kind) -> String {
    const MAX_KEY: usize = 50;
    let suffix = name.strip_prefix(&format!("{}-", pipeline.name)).filter(|key| !key.is_empty());
    let key = suffix.unwrap_or(if name == pipeline.name { kind.name() } else { name });
    let sanitize =
        |it: char| if it.is_ascii_alphanumeric() || "-.".contains(it) { it } else { '_' };
    let key: String = key.chars().map(sanitize).take(MAX_KEY).collect();
    let numbered = (2..=pipeline.members.len() + 1).map(|number| format!("{key}_{number}"));
    let mut candidates = [key.clone()].into_iter().chain(numbered);
    candidates.find(|it| pipeline.members.iter().all(|other| other.key != *it)).unwrap_or_default()
}
