//! The configured names of the connector's internal topics.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_connector::{Config, Problem};

use crate::delivery::OwnTopics;

/// Returns the internal topics of a connector with this configuration.
pub(crate) fn own_topics(config: &Config) -> OwnTopics {
    let mut own = OwnTopics::of(config.text("cdc.topic.prefix"));
    for (key, topic) in keyed(&mut own) {
        if !config.text(key).is_empty() {
            *topic = config.text(key).into();
        }
    }
    own
}

/// Returns the configurable internal topics, each with the configuration key that names it.
fn keyed(own: &mut OwnTopics) -> [(&'static str, &mut Arc<str>); 5] {
    [
        ("cdc.ops.topic", &mut own.ops),
        ("cdc.heartbeat.topic", &mut own.heartbeat),
        ("cdc.dlq.topic", &mut own.dead_letters),
        ("cdc.txjournal.topic", &mut own.journal),
        ("cdc.signals.topic", &mut own.signals),
    ]
}

/// Returns a problem if a topic name is invalid or is used for two kinds of records.
pub(super) fn problem(config: &Config) -> Option<Problem> {
    let prefix = config.text("cdc.topic.prefix");
    let mut own = own_topics(config);
    let mut taken = BTreeMap::from([
        (Arc::from(prefix), "the trail"),
        (Arc::clone(&own.schema), "table schemas"),
    ]);
    keyed(&mut own).into_iter().find_map(|(key, name)| {
        let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        // An invalid default name is reported under the prefix's key.
        let is_given = !config.text(key).is_empty();
        if is_given && (name.len() > 249 || !name.bytes().all(fits)) {
            return Some(Problem::new(
                key,
                format!("is {name:?}, which is not a valid topic name"),
            ));
        }
        let earlier_use = taken.insert(Arc::clone(name), key)?;
        Some(Problem::new(
            key,
            format!("is {name:?}, which is already the topic for {earlier_use}"),
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::sample::config;

    #[test]
    fn topic_has_its_configured_name_or_the_default() {
        let dead_letters = "dead".into();
        let expected = OwnTopics { dead_letters, ..OwnTopics::of("shop") };
        assert_eq!(own_topics(&config(&[("cdc.dlq.topic", "dead")])), expected);
        assert_eq!(&*expected.ops, "shop.cdc.ops");
    }

    #[test]
    fn two_kinds_of_records_never_share_a_topic() {
        for (key, name) in [
            ("cdc.ops.topic", "shop"),
            ("cdc.ops.topic", "shop.schema"),
            ("cdc.dlq.topic", "shop.cdc.ops"),
            ("cdc.txjournal.topic", "shop.cdc.dlq"),
            ("cdc.dlq.topic", "a b"),
        ] {
            assert_eq!(problem(&config(&[(key, name)])).unwrap().key, key, "{name}");
        }
        assert_eq!(problem(&config(&[])), None);
    }
}
