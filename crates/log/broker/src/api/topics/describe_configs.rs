//! DescribeConfigs: the settings of topics and of the broker.

use std::sync::Arc;

use highwater_protocol::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult,
    DescribeConfigsResponse, DescribeConfigsResult, DescribeConfigsSynonym, ErrorCode,
};
use highwater_storage::{ConfigEntry, ConfigKind, check_name};

use super::{broker_settings, config_source};
use crate::api_error::ApiError;
use crate::auth::topics::TOPIC_RESOURCE;
use crate::dedup_names::dedup_by_key;
use crate::node::Node;

/// Kafka's resource type code for a broker.
pub(crate) const BROKER: i8 = 4;

/// Kafka's type code for a string setting.
const STRING: i8 = 2;

pub(crate) fn answer(node: &Arc<Node>, request: DescribeConfigsRequest) -> DescribeConfigsResponse {
    let synonyms = request.include_synonyms;
    let mut resources = request.resources;
    dedup_by_key(&mut resources, |asked| (asked.resource_type, asked.resource_name.clone()));
    let results = resources.into_iter().map(|asked| describe_resource(node, asked, synonyms));
    DescribeConfigsResponse { results: results.collect(), ..Default::default() }
}

fn describe_resource(
    node: &Node,
    asked: DescribeConfigsResource,
    synonyms: bool,
) -> DescribeConfigsResult {
    let (error_code, error_message, mut configs) = match settings(node, &asked) {
        Ok(settings) => (ErrorCode::NONE, None, settings),
        Err(error) => (error.code, Some(error.text), Vec::new()),
    };
    if let Some(keys) = &asked.configuration_keys {
        configs.retain(|setting| keys.contains(&setting.name));
    }
    if !synonyms {
        configs.iter_mut().for_each(|setting| setting.synonyms.clear());
    }

    DescribeConfigsResult {
        error_code,
        error_message,
        resource_type: asked.resource_type,
        resource_name: asked.resource_name,
        configs,
    }
}

fn settings(
    node: &Node,
    asked: &DescribeConfigsResource,
) -> Result<Vec<DescribeConfigsResourceResult>, ApiError> {
    match asked.resource_type {
        TOPIC_RESOURCE => {
            let name = &asked.resource_name;
            let topic = node.log.topic(name).ok_or_else(|| unknown_topic(name))?;
            Ok(topic.config.entries().into_iter().map(describe_topic_setting).collect())
        }
        BROKER => {
            check_broker(node, &asked.resource_name)?;
            Ok(broker_settings::all(node).into_iter().map(describe_broker_setting).collect())
        }
        other => {
            let text = format!("resource type {other} has no settings on this broker");
            Err(ApiError::new(ErrorCode::INVALID_REQUEST, text))
        }
    }
}

/// Returns the error for a topic that does not exist. If the topic name is invalid, the error
/// reports the invalid name instead, as Kafka's configuration APIs do.
pub(crate) fn unknown_topic(name: &str) -> ApiError {
    check_name(name).map_or_else(ApiError::from, |()| ApiError::unknown_topic(name))
}

/// Checks that `name` identifies this broker. An empty name means the cluster-wide defaults, which
/// are this broker's settings.
fn check_broker(node: &Node, name: &str) -> Result<(), ApiError> {
    if name.is_empty() || name == node.config.node_id.to_string() {
        return Ok(());
    }
    let text = format!("broker {name} does not exist; the only broker is {}", node.config.node_id);
    Err(ApiError::new(ErrorCode::INVALID_REQUEST, text))
}

fn describe_topic_setting(entry: ConfigEntry) -> DescribeConfigsResourceResult {
    let synonym = |value: &str, source| DescribeConfigsSynonym {
        name: entry.name.clone(),
        value: Some(value.to_owned()),
        source,
    };
    // The synonyms are the setting's values in order of precedence: the override, then the default.
    let topic_override = entry.overridden.then(|| synonym(&entry.value, config_source::TOPIC));
    let default = entry.default.map(|value| synonym(value, config_source::DEFAULT));
    DescribeConfigsResourceResult {
        read_only: false,
        config_source: config_source::of_topic(&entry),
        is_sensitive: false,
        synonyms: topic_override.into_iter().chain(default).collect(),
        config_type: type_of(entry.kind),
        documentation: None,
        value: Some(entry.value),
        name: entry.name,
    }
}

fn describe_broker_setting(
    (name, value, source): (&str, String, i8),
) -> DescribeConfigsResourceResult {
    DescribeConfigsResourceResult {
        name: name.to_owned(),
        read_only: true,
        config_source: source,
        synonyms: vec![DescribeConfigsSynonym {
            name: name.to_owned(),
            value: Some(value.clone()),
            source,
        }],
        config_type: STRING,
        value: Some(value),
        ..Default::default()
    }
}

/// Returns Kafka's code for a setting's type.
fn type_of(kind: ConfigKind) -> i8 {
    match kind {
        ConfigKind::Boolean => 1,
        ConfigKind::String => STRING,
        ConfigKind::Int => 3,
        ConfigKind::Long => 5,
        ConfigKind::Double => 6,
        ConfigKind::List => 7,
    }
}
