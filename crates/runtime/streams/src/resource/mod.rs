//! Parses and validates a stream's configuration, without I/O.
//!
//! Among the crate's module folders, this module may import only from `source`.

pub(crate) mod contract;
pub(crate) mod edits;
pub(crate) mod encoding;
pub(crate) mod metafields;
pub(crate) mod qos;

use std::collections::BTreeSet;

use highwater_cdc::rules::events::{WHEN, When};
use highwater_cdc::rules::fields::{Fields, Problem};
use highwater_cdc::rules::shape::{DestinationShape, ShapeSpec};
use highwater_cdc::rules::{Masks, Rules};
use serde::Serialize;
use serde_json::{Value, json};

use crate::source::log::TopicPartition;
use contract::ContractHash;
use edits::Edits;
use encoding::Encoding;
use qos::QualityOfService;

/// The URL path of the stream resources.
pub(crate) const BASE: &str = "/services/v2/stream";

/// The form of a consumer's name, for messages.
pub(crate) const CONSUMER_NAME: &str = "1 to 64 letters, digits and - _ .";

/// A validated stream configuration, with all defaults filled in.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Resource {
    #[serde(rename = "$schema")]
    schema: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    description: Option<String>,
    source: Source,
    pub(crate) quality_of_service: QualityOfService,
    /// The size limit of a WebSocket message in bytes. A message that reaches this size is sent
    /// even if more records are available.
    pub(crate) buffer_size: u64,
    /// The number of seconds after which a client is disconnected if it neither answers a ping nor
    /// reads data.
    ///
    /// Pings are sent at a third of this interval, or every [`crate::Limits::ping_every`] if that
    /// is shorter.
    pub(crate) tcp_keep_alive_timeout: u64,
    pub(crate) cloud_events_format: bool,
    #[serde(skip_serializing_if = "Rules::is_empty")]
    pub(crate) rules: Rules,
    #[serde(skip_serializing_if = "When::is_empty")]
    pub(crate) when: When,
    /// True if a reader receives only the tables and columns that it has been granted.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) require_grants: bool,
    #[serde(skip_serializing_if = "Masks::is_empty")]
    pub(crate) masks: Masks,
    #[serde(skip_serializing_if = "ShapeSpec::is_empty")]
    pub(crate) shape: ShapeSpec,
    /// The reference to the key of the shape's hashes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) mask_key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) async_api: Option<Edits>,
    /// The consumers whose positions retention spares.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) consumers: BTreeSet<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) keep: Option<KeepConsumers>,
    encoding: EncodingAttribute,
}

/// How long the positions of the listed consumers are kept.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum KeepConsumers {
    /// Until that endangers a source database.
    Auto,
    Always,
}

/// The topic that a stream reads.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(untagged)]
enum Source {
    /// A trail: a single-partition topic that contains all of one connector's changes in commit
    /// order (rule R2 in `internals/invariants.md`).
    Trail {
        trail: String,
        /// The directory of a GoldenGate trail file. It is accepted for compatibility with
        /// GoldenGate configurations, but is unused.
        #[serde(skip_serializing_if = "Option::is_none")]
        path: Option<String>,
    },
    /// One partition of a topic that contains a single table's changes. `partition` may be omitted
    /// only if the topic has one partition.
    Topic {
        topic: String,
        #[serde(skip_serializing_if = "Option::is_none")]
        partition: Option<i32>,
    },
}

#[derive(Clone, PartialEq, Debug, Serialize)]
struct EncodingAttribute {
    json: Encoding,
}

impl Resource {
    /// Parses and validates a configuration.
    ///
    /// # Errors
    /// Returns all problems found.
    pub(crate) fn parse(value: &Value) -> Result<Self, Vec<Problem>> {
        let mut fields = Fields::of("", value);
        fields.constant("$schema", "ogg:dataStream");
        let cloud_events = fields.flag("cloudEventsFormat", false);
        let resource = Self {
            schema: "ogg:dataStream",
            description: fields.text("description", 0..=4_096),
            source: source(&mut fields),
            quality_of_service: fields
                .choice("qualityOfService", QualityOfService::CHOICES)
                .unwrap_or(QualityOfService::ExactlyOnce),
            buffer_size: fields.integer("bufferSize", 131_072..=10_485_760, 1_048_576),
            tcp_keep_alive_timeout: fields.integer("tcpKeepAliveTimeout", 1..=10_800, 120),
            cloud_events_format: fields.flag("cloudEventFormat", cloud_events),
            rules: Rules::parse(&mut fields),
            when: when(&mut fields),
            require_grants: fields.flag("requireGrants", false),
            masks: Masks::parse(&mut fields),
            shape: shape(&mut fields),
            mask_key: fields.text("maskKey", 1..=4_096),
            async_api: fields.nested("asyncApi", Edits::parse),
            consumers: consumers(&mut fields),
            keep: fields.choice(
                "keep",
                &[("auto", KeepConsumers::Auto), ("always", KeepConsumers::Always)],
            ),
            encoding: EncodingAttribute { json: Encoding::parse(&mut fields) },
        };
        if !resource.consumers.is_empty() && !resource.reads_trail() {
            fields.wrong("consumers", "requires source.trail");
        }
        if resource.keep.is_some() && resource.consumers.is_empty() {
            fields.wrong("keep", "requires consumers, which names those whose positions are kept");
        }
        if resource.require_grants && !resource.reads_trail() {
            fields.wrong(
                "requireGrants",
                "requires source.trail: a tombstone does not identify its table",
            );
        }
        if !resource.when.is_empty() && !resource.reads_trail() {
            fields.wrong(WHEN, "requires source.trail, where a change of a key is one update");
        }
        if resource.when.needs_old_values() && resource.require_grants {
            let why = "cannot have update of with requireGrants, because it would show readers that \
                       a column which they cannot read has changed";
            fields.wrong(WHEN, why);
        }
        resource.check_shape(&mut fields);

        let problems = fields.finish();
        if problems.is_empty() { Ok(resource) } else { Err(problems) }
    }

    fn check_shape(&self, fields: &mut Fields<'_>) {
        if !self.shape.is_empty() && (self.require_grants || !self.reads_trail()) {
            fields
                .wrong("shape", "requires source.trail, and cannot be combined with requireGrants");
        }
        if let Err(error) = self.trial_shape() {
            fields.wrong("shape", &format!("is invalid: {error}"));
        }

        let is_reference = |key: &String| key.starts_with("${") && key.ends_with('}');
        if !self.mask_key.as_ref().map_or(!self.shape.has_hashes(), is_reference) {
            let why = "must be a reference such as ${env:MASK_KEY}, because a hash needs a key that \
                       the readers of the stream's definition cannot see";
            fields.wrong("maskKey", why);
        }
    }

    /// Returns the shape with a key that is no secret, for checks and previews.
    pub(crate) fn trial_shape(&self) -> Result<DestinationShape, String> {
        DestinationShape::new(self.shape.clone(), Some("the key of a preview"))
            .map_err(|it| it.to_string())
    }

    /// Returns the topic and partition that the stream reads.
    pub(crate) fn source(&self) -> TopicPartition {
        match &self.source {
            Source::Trail { trail, .. } => TopicPartition::first(trail),
            Source::Topic { topic, partition } => {
                TopicPartition { topic: topic.clone(), partition: partition.unwrap_or(0) }
            }
        }
    }

    /// Returns true if the stream reads a trail: a topic with all of a connector's changes, and
    /// therefore with complete transactions.
    pub(crate) const fn reads_trail(&self) -> bool {
        matches!(self.source, Source::Trail { .. })
    }

    /// Returns true if the partition is specified explicitly.
    pub(crate) const fn names_partition(&self) -> bool {
        matches!(self.source, Source::Topic { partition: Some(_), .. })
    }

    pub(crate) const fn encoding(&self) -> &Encoding {
        &self.encoding.json
    }

    /// Returns the hash of the settings that affect the content of records. Rules and restrictions are
    /// hashed only if the stream has them. `StreamContext::shaped_by` adds the shape.
    pub(crate) fn contract(&self) -> ContractHash {
        let plain = ContractHash::of(self.encoding());
        let is_plain = self.rules.is_empty() && !self.cloud_events_format;
        let with_rules =
            if is_plain { plain } else { plain.and(&(&self.rules, self.cloud_events_format)) };
        let with_rules = if self.when.is_empty() { with_rules } else { with_rules.and(&self.when) };
        if self.is_restricted() {
            with_rules.and(&(self.masks.as_required(), self.require_grants))
        } else {
            with_rules
        }
    }

    /// Returns true if grants, masks or a shape can hide values from readers.
    pub(crate) fn is_restricted(&self) -> bool {
        self.require_grants || !self.masks.is_empty() || !self.shape.is_empty()
    }

    /// The configuration as JSON.
    pub(crate) fn to_json(&self) -> Value {
        // Serializing strings, numbers and booleans cannot fail.
        serde_json::to_value(self).unwrap_or_default()
    }
}

/// Validates a stream's definition, and returns it as it would be stored, with all defaults.
///
/// # Errors
/// Returns all problems in one message.
pub fn complete_definition(definition: &Value) -> Result<Value, String> {
    Resource::parse(definition).map(|it| it.to_json()).map_err(|all| Problem::summary(&all))
}

fn when(fields: &mut Fields<'_>) -> When {
    let Some(value) = fields.get(WHEN) else { return When::default() };
    When::parse(&value.to_string()).inspect_err(|why| fields.wrong(WHEN, why)).unwrap_or_default()
}

fn consumers(fields: &mut Fields<'_>) -> BTreeSet<String> {
    let Some(value) = fields.get("consumers") else { return BTreeSet::new() };
    match serde_json::from_value::<BTreeSet<String>>(value.clone()) {
        Ok(names) if names.iter().all(|name| is_consumer_name(name)) => names,
        _ => {
            fields.wrong("consumers", &format!("must be a list of names of {CONSUMER_NAME}"));
            BTreeSet::new()
        }
    }
}

fn shape(fields: &mut Fields<'_>) -> ShapeSpec {
    let Some(value) = fields.get("shape") else { return ShapeSpec::default() };
    ShapeSpec::parse(&value.to_string())
        .inspect_err(|why| fields.wrong("shape", why))
        .unwrap_or_default()
}

fn source(fields: &mut Fields<'_>) -> Source {
    // Returned after a problem has been reported, so it is never used.
    const PLACEHOLDER: Source = Source::Trail { trail: String::new(), path: None };
    let Some(value) = fields.get("source") else {
        let example = "is required, for example {\"trail\": \"NAME OF THE TOPIC\"}";
        fields.wrong("source", example);
        return PLACEHOLDER;
    };

    fields.object("source", value, |source| {
        let partition = source.optional_integer("partition", 0..=i32::MAX as u64);
        let partition = partition.and_then(|partition| i32::try_from(partition).ok());
        match (topic(source, "trail"), topic(source, "topic")) {
            (Some(trail), None) => {
                if partition.is_some() {
                    source.wrong(
                        "partition",
                        "requires source.topic: a trail has only one partition",
                    );
                }
                Source::Trail { trail, path: source.text("path", 1..=4_096) }
            }
            (None, Some(topic)) => Source::Topic { topic, partition },
            (Some(_), Some(_)) => {
                source.wrong(
                    "topic",
                    "cannot be combined with source.trail; specify only one of them",
                );
                PLACEHOLDER
            }
            (None, None) => {
                source.wrong("trail", "must name a topic: letters, digits and _ # $ / - .");
                PLACEHOLDER
            }
        }
    })
}

/// Reads an optional attribute that names a topic.
fn topic(source: &mut Fields<'_>, attribute: &'static str) -> Option<String> {
    let name = source.text(attribute, 1..=512)?;
    if !name.chars().all(allowed_in_trail) {
        source.wrong(attribute, "must name a topic: letters, digits and _ # $ / - .");
    }
    Some(name)
}

/// Returns true if `c` may appear in the name of a trail topic. The allowed characters are those of
/// GoldenGate trail names, plus the dot, which is common in topic names.
fn allowed_in_trail(c: char) -> bool {
    c.is_ascii_alphanumeric() || "_#$/-.".contains(c)
}

/// Returns true if `name` is a valid stream name.
pub(crate) fn is_stream_name(name: &str) -> bool {
    (1..=32).contains(&name.len())
        && name.starts_with(|c: char| c.is_ascii_alphabetic())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
}

pub(crate) fn is_consumer_name(name: &str) -> bool {
    (1..=64).contains(&name.len())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
}

/// Applies a JSON Merge Patch (RFC 7396). A `null` removes the attribute, which restores its
/// default.
pub(crate) fn merge(target: &mut Value, patch: &Value) {
    let Value::Object(patch) = patch else {
        *target = patch.clone();
        return;
    };
    if !target.is_object() {
        *target = json!({});
    }
    let Value::Object(target) = target else { return };
    for (name, value) in patch {
        if value.is_null() {
            target.shift_remove(name);
        } else {
            merge(target.entry(name.clone()).or_insert(Value::Null), value);
        }
    }
}
