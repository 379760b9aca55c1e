//! Classifies a connector's Kafka client overrides, such as `producer.override.linger.ms`, as
//! honoured, accepted without effect, or rejected.
//!
//! The same rules apply to all connectors. Highwater has no equivalent of Kafka Connect's
//! `connector.client.config.override.policy` (KIP-458).

use highwater_connector::{ConfigDef, ConfigKey, IGNORED, Problem, nearest};

use super::client_settings::{CLIENT_SETTINGS, Client, ClientSettings, OverrideHandling};
use super::converter_keys;
use super::keys::worker_keys;
use super::sink_keys::sink_keys;
use crate::plugins::Properties;

/// Separator between the client name and the setting name in a key.
const OVERRIDE: &str = ".override.";

/// Prefixes of client settings that may hold credentials.
const CREDENTIAL_PREFIXES: [&str; 3] = ["sasl.", "security.", "ssl."];

/// A configuration key that is accepted but has no effect.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct WithoutEffect {
    pub(crate) key: String,
    /// The explanation of what Highwater does instead.
    pub(crate) reason: &'static str,
}

impl std::fmt::Display for WithoutEffect {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} ({})", self.key, self.reason)
    }
}

/// Joins the keys and their reasons into one message.
pub(crate) fn listed(without_effect: &[WithoutEffect]) -> String {
    without_effect.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
}

/// The worker's decision about one Kafka client override in a connector's configuration.
enum OverrideOutcome {
    /// The override is honoured: the worker implements the setting, or already behaves as the value
    /// requests.
    Honoured,
    WithoutEffect(&'static str),
    Refused(String),
}

/// Splits an override key into its client and setting name. Returns `None` for any other key.
fn split_override_key(key: &str) -> Option<(Client, &str)> {
    Client::ALL.into_iter().find_map(|client| {
        let name = key.strip_prefix(client.name())?.strip_prefix(OVERRIDE)?;
        Some((client, name))
    })
}

/// Returns the client setting that an override key names.
pub(crate) fn setting(key: &str) -> Option<&str> {
    split_override_key(key).map(|(_, name)| name)
}

/// Returns true if the key overrides a client setting.
pub(crate) fn is_override(key: &str) -> bool {
    split_override_key(key).is_some()
}

/// Returns true if `key` configures the dead-letter queue. Every source connector accepts these
/// keys, as in Kafka Connect.
pub(crate) fn is_dead_letter_key(key: &str) -> bool {
    key.starts_with("errors.deadletterqueue.") && is_key(&sink_keys(), key)
}

/// Returns true if the value of a client override must be masked. Unknown settings count as secret,
/// because they may be misspelt credentials.
pub(crate) fn is_secret(key: &str) -> bool {
    let secret = |(client, name): (Client, &str)| {
        CREDENTIAL_PREFIXES.iter().any(|head| name.starts_with(head))
            || (group(client, name).is_none()
                && !is_key(&worker_keys(), key)
                && !is_key(&sink_keys(), key))
    };
    split_override_key(key).is_some_and(secret)
}

/// Returns the reason why a key has no effect, if its help is marked with one.
pub fn reason_to_ignore(documentation: &str) -> Option<&str> {
    documentation.strip_prefix(IGNORED)
}

/// Returns the keys in `given` that are accepted but have no effect, such as ignored client
/// overrides and unused converter options. `keys` are the keys that the worker defines for this
/// connector.
pub(crate) fn without_effect(given: &Properties, keys: &[ConfigKey]) -> Vec<WithoutEffect> {
    let ignored_override =
        |(key, value): (&String, &String)| match classify_override(key, value, keys)? {
            OverrideOutcome::WithoutEffect(reason) => {
                Some(WithoutEffect { key: key.clone(), reason })
            }
            OverrideOutcome::Honoured | OverrideOutcome::Refused(_) => None,
        };
    let options = converter_keys::idle(given).into_iter();
    let options = options.map(|(key, reason)| WithoutEffect { key, reason });
    let ignored = given.keys().filter_map(|name| {
        let reason = reason_to_ignore(keys.iter().find(|key| key.covers(name))?.documentation)?;
        Some(WithoutEffect { key: name.clone(), reason: reason.trim_end_matches('.') })
    });
    given.iter().filter_map(ignored_override).chain(options).chain(ignored).collect()
}

/// Returns a validation error for each Kafka client override in `given` that is not allowed. `keys`
/// are the keys that the worker defines for this connector.
pub(crate) fn problems(given: &Properties, keys: &[ConfigKey]) -> Vec<Problem> {
    let problem = |(key, value): (&String, &String)| match classify_override(key, value, keys)? {
        OverrideOutcome::Refused(message) => Some(Problem { key: key.clone(), message }),
        OverrideOutcome::Honoured | OverrideOutcome::WithoutEffect(_) => None,
    };
    given.iter().filter_map(problem).collect()
}

/// Returns the properties without client overrides, except those that the connector itself defines.
pub(crate) fn without_overrides(given: &Properties, own: &ConfigDef) -> Properties {
    let mut others = given.clone();
    others.retain(|key, _| !is_override(key) || is_key(own.keys(), key));
    others
}

fn classify_override(key: &str, value: &str, keys: &[ConfigKey]) -> Option<OverrideOutcome> {
    if is_dead_letter_key(key) && !is_key(keys, key) {
        return Some(OverrideOutcome::WithoutEffect(
            "this source does not use the dead-letter queue",
        ));
    }

    let (client, name) = split_override_key(key)?;
    Some(match group(client, name) {
        Some(group) if group.met.contains(&value.trim()) => OverrideOutcome::Honoured,
        Some(group) => match group.fate {
            OverrideHandling::WithoutEffect => OverrideOutcome::WithoutEffect(group.reason),
            OverrideHandling::Refused => {
                OverrideOutcome::Refused(format!("cannot be overridden: {}", group.reason))
            }
        },
        None if is_key(keys, key) => OverrideOutcome::Honoured,
        None if is_key(&sink_keys(), key) => {
            OverrideOutcome::WithoutEffect("a source has no consumer")
        }
        None => OverrideOutcome::Refused(unknown_setting_message(client, name)),
    })
}

fn group(client: Client, name: &str) -> Option<&'static ClientSettings> {
    CLIENT_SETTINGS.iter().find(|group| group.has(client, name))
}

fn is_key(keys: &[ConfigKey], key: &str) -> bool {
    keys.iter().any(|own| own.name == key)
}

/// Returns the error message for an unknown Kafka client setting. The message suggests the most
/// similar valid name. Unknown settings are rejected so that a typo is not silently ignored.
fn unknown_setting_message(client: Client, name: &str) -> String {
    let keys = [worker_keys(), sink_keys()].concat();
    let honoured = keys.iter().filter_map(|key| split_override_key(key.name));
    let may_be_set =
        |group: &&ClientSettings| group.fate != OverrideHandling::Refused || !group.met.is_empty();
    let groups = CLIENT_SETTINGS.iter().filter(|group| group.clients.contains(&client));
    let groups = groups.filter(may_be_set);
    let names = groups.flat_map(|group| group.names).copied();
    let honoured = honoured.filter(|(of, _)| *of == client).map(|(_, name)| name);
    let client_title = client.title();
    let prefix = client.name();
    match nearest(name, names.chain(honoured)) {
        Some(suggestion) => {
            format!(
                "is not a Kafka {client_title} setting; did you mean {prefix}{OVERRIDE}{suggestion}?"
            )
        }
        None => format!("is not a Kafka {client_title} setting"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::properties;

    fn keys_of_sinks() -> Vec<ConfigKey> {
        worker_keys().into_iter().chain(sink_keys()).collect()
    }

    fn refused(key: &str, value: &str, keys: &[ConfigKey]) -> Option<String> {
        problems(&properties(&[(key, value)]), keys).pop().map(|problem| problem.message)
    }

    #[test]
    fn each_override_is_honoured_ignored_or_rejected() {
        let all = properties(&[
            ("producer.override.acks", "1"),
            ("producer.override.linger.ms", "50"),
            ("producer.override.bootstrap.servers", "other:9092"),
            ("consumer.override.max.poll.records", "7"),
            ("consumer.override.isolation.level", "read_uncommitted"),
            ("admin.override.metrics.context.team", "shop"),
            ("topics", "a"),
        ]);
        let keys = keys_of_sinks();
        let without = without_effect(&all, &keys);
        let without: Vec<_> = without.iter().map(|each| each.key.as_str()).collect();
        assert_eq!(
            without,
            [
                "admin.override.metrics.context.team",
                "consumer.override.isolation.level",
                "producer.override.acks"
            ]
        );
        let problems = problems(&all, &keys);
        assert_eq!(problems.len(), 1);
        assert_eq!(problems[0].key, "producer.override.bootstrap.servers");
        assert!(problems[0].message.starts_with("cannot be overridden: records and offsets"));
        assert_eq!(
            without_overrides(&all, &ConfigDef::new(vec![])),
            properties(&[("topics", "a")])
        );
    }

    #[test]
    fn override_that_matches_the_behaviour_is_not_reported() {
        let met = properties(&[
            ("producer.override.acks", "all"),
            ("producer.override.enable.idempotence", "true"),
            ("consumer.override.isolation.level", "read_committed"),
            (
                "producer.override.key.serializer",
                "org.apache.kafka.common.serialization.ByteArraySerializer",
            ),
            ("consumer.override.interceptor.classes", " "),
        ]);
        let keys = keys_of_sinks();
        assert_eq!((without_effect(&met, &keys), problems(&met, &keys)), (vec![], vec![]));
    }

    #[test]
    fn source_ignores_consumer_overrides_but_rejects_forbidden_ones() {
        let keys = worker_keys();
        let group = properties(&[("consumer.override.group.id", "g")]);
        assert_eq!(without_effect(&group, &keys)[0].reason, "a source has no consumer");
        assert!(refused("consumer.override.sasl.mechanism", "PLAIN", &keys).is_some());
    }

    #[test]
    fn dead_letter_keys_apply_to_sinks_and_not_to_sources() {
        let dead = properties(&[("errors.deadletterqueue.topic.name", "dead")]);
        assert_eq!(
            without_effect(&dead, &worker_keys())[0].reason,
            "this source does not use the dead-letter queue"
        );
        assert_eq!(without_effect(&dead, &keys_of_sinks()), []);
        assert!(!is_dead_letter_key("errors.deadletterqueue.topic"), "it is misspelt");
    }

    #[test]
    fn misspelt_override_is_rejected_with_a_suggestion() {
        let keys = keys_of_sinks();
        let message = |key| refused(key, "x", &keys).unwrap();
        assert_eq!(
            message("consumer.override.auto.offset.rest"),
            "is not a Kafka consumer setting; did you mean consumer.override.auto.offset.reset?"
        );
        assert_eq!(
            message("producer.override.linger"),
            "is not a Kafka producer setting; did you mean producer.override.linger.ms?"
        );
        let refused_itself = message("consumer.override.bootstrap.serverz");
        assert!(!refused_itself.contains("bootstrap.servers"), "{refused_itself}");
        assert_eq!(message("admin.override.zzz"), "is not a Kafka admin client setting");
        assert_eq!(message("admin.override."), "is not a Kafka admin client setting");
        // A consumer setting is not valid for the producer.
        assert!(refused("producer.override.max.poll.records", "1", &keys).is_some());
    }

    #[test]
    fn credentials_and_unknown_overrides_are_secret() {
        for key in [
            "producer.override.sasl.jaas.config",
            "admin.override.ssl.key.pasword",
            "consumer.override.jaas",
        ] {
            assert!(is_secret(key), "{key}");
        }
        for key in ["producer.override.acks", "consumer.override.group.id", "sasl.jaas.config"] {
            assert!(!is_secret(key), "{key}");
        }
    }
}
