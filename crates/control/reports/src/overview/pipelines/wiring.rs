//! Connects each reader to the sources of its topics.

use std::collections::{BTreeMap, HashMap};

use highwater_api::overview::{Step, StepKind};
use highwater_connector::Routing;
use highwater_pipeline_traits::TopicWriters;

use super::step::{Group, group_step};
use super::topics::{self, Names, Stored};
use super::{Connector, Parts};

/// The steps and topics of one pipeline, before its assessment.
pub(super) struct Wired<'a> {
    pub(super) sources: Vec<Step>,
    /// The topics, including those that the user may not describe.
    pub(super) topics: Names<'a>,
    pub(super) routing: &'static str,
    pub(super) has_tables: bool,
    pub(super) readers: Vec<Step>,
}

/// The pipelines so far, and their indexes.
struct Wiring<'a> {
    pipelines: Vec<Wired<'a>>,
    /// The pipeline that has exactly these topics. Sources that share their topics share it.
    by_topics: HashMap<Names<'a>, usize>,
    /// The pipelines whose sources write a topic.
    writers: TopicWriters<'a>,
    shows_topic: &'a dyn Fn(&str) -> bool,
}

/// Moves the steps out of `parts` into pipelines. A reader's topics that no source writes form a
/// pipeline without sources. A group appears only in pipelines that exist without it.
pub(super) fn connect<'a>(parts: &mut Parts<'a>) -> Vec<Wired<'a>> {
    let mut wiring = Wiring {
        pipelines: Vec::new(),
        by_topics: HashMap::new(),
        writers: TopicWriters::default(),
        shows_topic: parts.shows_topic,
    };
    let (sinks, sources): (Vec<_>, Vec<_>) =
        parts.connectors.drain(..).partition(|connector| connector.step.kind == StepKind::Sink);
    for source in sources {
        wiring.add_source(source, parts.stored);
    }

    let stored = parts.stored.into_iter().flat_map(BTreeMap::keys).map(String::as_str);
    let stored = stored.filter(|topic| (parts.shows_topic)(topic));
    let known: Names<'_> = wiring.writers.topics().chain(stored).collect();
    for stream in parts.streams.drain(..) {
        wiring.add_reader(&stream.step, stream.topic.into_iter().collect());
    }

    for sink in sinks {
        wiring.add_reader(&sink.step, topics::read(sink.topics, &known, parts.stored));
    }

    for (index, pipeline) in wiring.pipelines.iter().enumerate() {
        // A pipeline without sources counts as the writer of its topics, so that groups can join it.
        if pipeline.sources.is_empty() {
            wiring.writers.add(index, pipeline.topics.iter().copied());
        }
    }

    for group in &parts.groups {
        wiring.add_group(group);
    }
    wiring.pipelines
}

impl<'a> Wiring<'a> {
    /// Returns the index of the pipeline with these topics, which it creates if necessary. Steps
    /// without topics have nothing in common, so each gets its own.
    fn pipeline_of(&mut self, topics: Names<'a>) -> usize {
        if let Some(index) = self.by_topics.get(&topics).filter(|_| !topics.is_empty()) {
            return *index;
        }
        self.by_topics.insert(topics.clone(), self.pipelines.len());
        let sources = Vec::new();
        let readers = Vec::new();
        self.pipelines.push(Wired {
            sources,
            topics,
            routing: "topics",
            has_tables: false,
            readers,
        });
        self.pipelines.len() - 1
    }

    fn add_source(&mut self, source: Connector<'a>, stored: Stored<'a>) {
        let source_topics = topics::of_source(source.topics);
        let written = topics::written(source_topics, stored);
        let index = self.pipeline_of(written.clone());
        self.writers.add_source(index, source_topics, written);

        let pipeline = &mut self.pipelines[index];
        match &source.topics.routing {
            Some(Routing::Trail(_)) => pipeline.routing = "trail",
            Some(Routing::Tables(_)) => pipeline.routing = "tables",
            Some(Routing::Shared(_)) | None => {}
        }
        pipeline.has_tables |= source.has_tables;
        pipeline.sources.push(source.step);
    }

    /// Adds a reader to each pipeline that writes one of its topics.
    fn add_reader(&mut self, reader: &Step, topics: Names<'a>) {
        let mut topics_by_pipeline = BTreeMap::<usize, Vec<&str>>::new();
        let mut sourceless = Names::new();
        for topic in topics {
            let pipelines = self.writers.of(topic);
            if pipelines.is_empty() {
                sourceless.insert(topic);
            }
            for index in pipelines {
                topics_by_pipeline.entry(index).or_default().push(topic);
            }
        }

        if topics_by_pipeline.is_empty() || !sourceless.is_empty() {
            let sourceless_topics = sourceless.iter().copied().collect();
            topics_by_pipeline.insert(self.pipeline_of(sourceless), sourceless_topics);
        }
        self.attach(&topics_by_pipeline, |_| reader.clone());
    }

    /// Adds a group by the topics that the user may describe, as OffsetFetch would list them.
    fn add_group(&mut self, group: &Group) {
        let mut topics_by_pipeline = BTreeMap::<usize, Vec<&str>>::new();
        for topic in group.topics.keys().filter(|topic| (self.shows_topic)(topic)) {
            for index in self.writers.of(topic) {
                topics_by_pipeline.entry(index).or_default().push(topic);
            }
        }
        self.attach(&topics_by_pipeline, |topics| group_step(group, topics));
    }

    /// Adds one reader to each pipeline in `topics_by_pipeline`, which has the reader's sorted topics there.
    fn attach(
        &mut self,
        topics_by_pipeline: &BTreeMap<usize, Vec<&str>>,
        reader: impl Fn(&[&str]) -> Step,
    ) {
        let shows_topic = self.shows_topic;
        for (index, reader_topics) in topics_by_pipeline {
            let pipeline = &mut self.pipelines[*index];
            let mut shown = pipeline.topics.iter().filter(|topic| shows_topic(topic));
            let reads_all = shown.all(|topic| reader_topics.binary_search(topic).is_ok());
            let visible_topics = reader_topics.iter().filter(|topic| shows_topic(topic));
            let mut step = reader(reader_topics);
            step.topics =
                (!reads_all).then(|| visible_topics.map(|topic| (*topic).to_owned()).collect());
            step.shared = topics_by_pipeline.len() > 1;
            pipeline.readers.push(step);
        }
    }
}
