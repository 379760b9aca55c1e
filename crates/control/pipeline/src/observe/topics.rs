//! Finds the topics and consumer groups that go with a pipeline or a destination (rule R14).

use std::collections::BTreeSet;

use highwater_cdc::settings::{signals_topic, state_topic};
use highwater_connector::{Routing, schema_topic};
use highwater_pipeline_traits::connector::Connector;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::Settings;
use highwater_pipeline_traits::server::Server;
use highwater_pipeline_traits::{
    Client, KeepReason, LogInspector, TopicClaims, TopicRole, TopicUser, TopicVerdicts, Topology,
    judge_topics, refusal_of, table_topics,
};

use crate::membership::sink_group;
use crate::model::pipeline::{ObservedPipelines, Pipeline, definition, prefix_of};
use crate::model::{Context, StoredConnector, settings_of};

type Result<T> = std::result::Result<T, CommandError>;

const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";

/// Decides which of a pipeline's topics its deletion removes. `source` is the source's configuration.
pub(crate) async fn judge(
    context: Context<'_>,
    pipeline: &Pipeline,
    source: &Settings,
    observed: &ObservedPipelines,
) -> Result<TopicVerdicts> {
    let Some(log) = context.log else {
        context
            .api
            .operator()
            .warn("the pipeline's topics stay, because the log cannot be checked");
        return Ok(TopicVerdicts::default());
    };

    let mut claims = claims(context, log, pipeline, source).await?;
    claims.has_run = has_run(context, pipeline).await;

    // Consent covers only the stored topics. Release 0.4.0 chose them by name and stored no ids, so
    // its list needs the same proof as a new one.
    if let Some(removal) = &pipeline.record.removal {
        // With stored ids, neither a topic's name nor the source's records in it prove ownership.
        claims.has_run &= removal.topic_ids.is_empty();
        for (topic, id) in &removal.topic_ids {
            claims.add(topic, TopicRole::Routed, false);
            claims.proven_ids.insert(id.clone());
        }
        claims.restrict_to(&removal.topics);
    }

    let sinks = pipeline.connectors().filter(|connector| !connector.is_source);
    let own_groups = sinks.map(group_of).collect();
    let mut verdicts = judge_topics(log, &claims, others(pipeline, observed), &own_groups).await?;

    for topic in pipeline.record.removal.iter().flat_map(|removal| &removal.kept_topics) {
        verdicts.kept.insert(topic.clone(), KeepReason::KeptEarlier);
    }
    Ok(verdicts)
}

async fn has_run(context: Context<'_>, pipeline: &Pipeline) -> bool {
    // A record names a trail only after a check that it did not exist, or that the source wrote it.
    let Some(source) = &pipeline.source else { return true };
    if !source.active_topics.is_empty() {
        return true;
    }

    Client::new(context.api).has_offset(&source.name).await.unwrap_or(false)
}

/// Lists the topics that a pipeline may have written. The last argument of `TopicClaims::add` tells
/// whether the settings alone prove that the topic is the pipeline's.
async fn claims(
    context: Context<'_>,
    log: &dyn LogInspector,
    pipeline: &Pipeline,
    settings: &Settings,
) -> Result<TopicClaims> {
    let mut claims = TopicClaims::default();
    claims.connectors.insert(pipeline.name.clone());
    claims.connectors.extend(pipeline.connectors().map(|connector| connector.name.clone()));

    // Other programs may use a dead-letter topic too, so the setting alone proves nothing.
    for connector in pipeline.connectors() {
        if let Some(topic) = connector.config.get(DEAD_LETTER_TOPIC) {
            claims.add(topic.trim(), TopicRole::DeadLetters, false);
        }
    }

    let source = pipeline.source.as_ref();
    let routing = source.and_then(|source| source.routing.as_ref());
    let prefix = match routing {
        Some(Routing::Trail(prefix) | Routing::Tables(prefix)) => Some(prefix.clone()),
        // Such topics are meant for several writers.
        Some(Routing::Shared(_)) => None,
        None => prefix_of(context.kinds, settings).or_else(|| pipeline.record.trail.clone()),
    };
    let Some(prefix) = prefix else { return Ok(claims) };

    let schema = schema_topic(&prefix);
    claims.add(&schema, TopicRole::Descriptions, true);
    match routing {
        Some(Routing::Trail(trail)) => claims.add(trail, TopicRole::Changes, true),
        Some(_) => {}
        None => {
            // Without the source's plan it is unknown whether it uses these, so a name proves nothing.
            for topic in [state_topic(&prefix), signals_topic(&prefix)] {
                claims.add(&topic, TopicRole::State, false);
            }
            claims.add_trail(&prefix);
        }
    }

    // A topic that an operator has named freely may serve other programs too.
    let has_default_name = |topic: &str| {
        topic.starts_with(&format!("{prefix}.")) || topic.ends_with(&format!(".{prefix}"))
    };
    for topic in source.iter().flat_map(|source| &source.auxiliary_topics) {
        claims.add(topic, TopicRole::State, has_default_name(topic));
    }

    if matches!(routing, Some(Routing::Trail(_))) {
        return Ok(claims);
    }

    let active = source.map(|source| source.active_topics.clone()).unwrap_or_default();
    let mut tables = Vec::new();
    // If the descriptions cannot be read, the topics that only they name stay.
    refusal_of(log.described_tables(&schema).await.map(|described| tables = described))?;
    for topic in table_topics(&prefix, settings, &tables) {
        claims.add(&topic, TopicRole::Changes, active.contains(&topic));
    }

    for topic in &active {
        claims.add(topic, TopicRole::Routed, has_default_name(topic));
    }
    Ok(claims)
}

/// Returns the connectors and streams that are no part of the pipeline.
fn others(pipeline: &Pipeline, observed: &ObservedPipelines) -> Topology {
    let mut others = Topology::default();
    for connector in &observed.connectors {
        if pipeline.connectors().any(|own| own.name == connector.name) {
            continue;
        }

        let mut user = TopicUser::connector(&connector.name, &connector.config);
        user.written.extend(connector.auxiliary_topics.iter().cloned());
        user.written.extend(connector.routing.iter().flat_map(Routing::named).cloned());
        if connector.is_source {
            user.written.extend(connector.active_topics.iter().cloned());
        }
        others.users.push(user);
    }

    for stream in &observed.streams {
        if pipeline.member(&stream.name, true).is_none() {
            others.users.push(TopicUser::stream(&stream.name, &definition(&stream.config)));
        }
    }
    others
}

/// Returns the streams and the `connectors` that a command can see, apart from its `own` connectors.
pub(crate) async fn visible_topology(
    api: &dyn Server,
    connectors: &[Connector],
    own: &[&str],
) -> Result<Topology> {
    let mut others = Topology::default();
    for connector in connectors.iter().filter(|it| !own.contains(&it.name.as_str())) {
        others.users.push(TopicUser::connector(&connector.name, &settings_of(&connector.config)));
    }

    for stream in Client::new(api).streams().await? {
        others.users.push(TopicUser::stream(&stream.name, &stream.definition));
    }
    Ok(others)
}

/// Returns a sink's consumer group.
pub(crate) fn group_of(sink: &StoredConnector) -> String {
    let group = sink.group.clone();
    group.unwrap_or_else(|| sink_group(&sink.name, &sink.config))
}

/// Returns the reason why a sink's consumer group must outlive the sink, if there is one.
pub(crate) async fn reason_to_keep_group(
    context: Context<'_>,
    sink: &StoredConnector,
) -> Result<Option<String>> {
    let group = group_of(sink);
    let shares_group = |other: &StoredConnector| {
        !other.is_source && other.name != sink.name && group_of(other) == group
    };
    if let Some(other) = context.platform.connectors().into_iter().find(shares_group) {
        return Ok(Some(format!("connector {} uses it", other.name)));
    }

    // Another installation can have a sink of the same name, and so of the same group.
    let Some(log) = context.log else { return Ok(None) };
    let mut topics = BTreeSet::new();
    let read = log.group_reads(&group).await.map(|reads| topics = reads.topics());
    if let Some(cause) = refusal_of(read)? {
        return Ok(Some(format!("it cannot be checked ({cause})")));
    }

    let subscription = TopicUser::connector(&sink.name, &sink.config);
    let foreign =
        topics.iter().find(|it| !subscription.reads(it) && !sink.active_topics.contains(*it));
    Ok(foreign.map(|topic| format!("it also reads topic {topic}")))
}
