//! The JSON messages of the worker group: each worker reports its current work, and the leader
//! sends each its assignment. Unknown fields are ignored, so that different releases can share a
//! group.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use highwater_kafka_client::KafkaError;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::assignment::Work;

/// The group's protocol type. Kafka rejects members of another type, so Highwater and Kafka Connect
/// workers cannot join the same group.
pub(crate) const KIND: &str = "highwater";

/// The name of the assignment protocol. A message format that older releases cannot read needs a
/// new name.
pub(crate) const PROTOCOL: &str = "highwater-1";

/// A worker's identity and address.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Peer {
    /// The worker ID shown in statuses.
    pub(crate) id: String,
    /// The URL at which other workers reach this worker's REST API.
    pub(crate) url: String,
}

/// The metadata that a worker sends when it joins the group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Claim {
    pub(crate) worker: Peer,
    /// The work that the worker currently owns.
    #[serde(with = "works")]
    pub(crate) has: BTreeSet<Work>,
}

/// The assignment that the leader sends to one worker.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Share {
    pub(crate) leader: Peer,
    /// All workers in the group. Leaders of earlier releases omit this field.
    #[serde(default)]
    pub(crate) workers: Vec<Peer>,
    /// The work that the worker owns from now on.
    #[serde(with = "works")]
    pub(crate) has: BTreeSet<Work>,
}

/// Serializes a group message.
pub(crate) fn encode(message: &impl Serialize) -> Bytes {
    // Serialization cannot fail, because all map keys are strings.
    serde_json::to_vec(message).unwrap_or_default().into()
}

/// Parses a group message from another worker.
///
/// # Errors
/// `Malformed` if the message is invalid.
pub(crate) fn decode<T: DeserializeOwned>(text: &[u8]) -> Result<T, KafkaError> {
    serde_json::from_slice(text).map_err(|error| KafkaError::Malformed {
        what: "a group message from another worker".to_owned(),
        detail: error.to_string(),
    })
}

/// Serializes a set of work as `{"connectors": ["a"], "tasks": {"a": [0, 2]}}`.
mod works {
    use super::*;
    use serde::{Deserializer, Serializer};

    #[derive(Default, Serialize, Deserialize)]
    struct Text {
        #[serde(default)]
        connectors: BTreeSet<String>,
        #[serde(default)]
        tasks: BTreeMap<String, BTreeSet<u32>>,
    }

    pub(super) fn serialize<S: Serializer>(
        works: &BTreeSet<Work>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        let mut text = Text::default();
        for work in works {
            match work {
                Work::Connector(name) => drop(text.connectors.insert(name.clone())),
                Work::Task(name, id) => {
                    text.tasks.entry(name.clone()).or_default().insert(*id);
                }
            }
        }
        text.serialize(serializer)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<BTreeSet<Work>, D::Error> {
        let Text { connectors, tasks } = Text::deserialize(deserializer)?;
        let tasks_of = |(name, ids): (String, BTreeSet<u32>)| {
            ids.into_iter().map(move |id| Work::Task(name.clone(), id))
        };
        let tasks = tasks.into_iter().flat_map(tasks_of);
        Ok(connectors.into_iter().map(Work::Connector).chain(tasks).collect())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn peer() -> Peer {
        Peer { id: "a:8083".to_owned(), url: "http://a:8083".to_owned() }
    }

    #[test]
    fn wire_format_is_stable() {
        let has = [Work::Connector("shop".into()), Work::Task("shop".into(), 2)].into();
        let text = encode(&Claim { worker: peer(), has });
        let expected = r#"{"worker":{"id":"a:8083","url":"http://a:8083"},"has":{"connectors":["shop"],"tasks":{"shop":[2]}}}"#;
        assert_eq!(text, expected);
    }

    #[test]
    fn unknown_fields_are_ignored_and_missing_fields_are_rejected() {
        let later =
            r#"{"leader":{"id":"a","url":"u","zone":"x"},"has":{"tasks":{"s":[1]}},"more":1}"#;
        let share: Share = decode(later.as_bytes()).unwrap();
        assert_eq!(share.has, [Work::Task("s".into(), 1)].into());
        assert_eq!(share.workers, [], "as an earlier release says it");
        for wrong in ["", "{}", "[]", r#"{"leader":{"id":"a","url":"u"}}"#] {
            assert!(decode::<Share>(wrong.as_bytes()).is_err(), "{wrong}");
        }
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

        #[test]
        fn assignment_round_trips(names in prop::collection::btree_map(".{0,8}", prop::collection::btree_set(any::<u32>(), 0..4), 0..5)) {
            let has: BTreeSet<Work> = names
                .iter()
                .flat_map(|(name, ids)| {
                    let tasks = ids.iter().map(|id| Work::Task(name.clone(), *id));
                    std::iter::once(Work::Connector(name.clone())).chain(tasks)
                })
                .collect();
            let share = Share { leader: peer(), workers: vec![peer()], has };
            prop_assert_eq!(decode::<Share>(&encode(&share)).unwrap(), share);
        }
    }
}
