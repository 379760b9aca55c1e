//! Validates a connector's topic names. Detects two connectors that would write the same topic or
//! use the same source resource, such as a replication slot.

use highwater_connector::{Claim, Problem, Routing, Topics};
use highwater_kafka_client::{TOPIC_NAME_RULE, is_topic_name};

use super::keys;

/// Prefix of the server's internal topics.
pub(crate) const RESERVED: &str = "highwater.";

/// Returns true if the topic is internal, so that only the server and administrators may use it.
pub(crate) fn is_internal(topic: &str) -> bool {
    topic.starts_with(RESERVED) || matches!(topic, "__consumer_offsets" | "__transaction_state")
}

/// Returns the reason why a connector may not use this topic. The text is meant to follow the key's
/// name in a message.
pub(crate) fn misnamed(topic: &str) -> Option<String> {
    if is_internal(topic) {
        return Some(format!("names {topic}, which is an internal topic"));
    }
    invalid_name_reason(topic)
}

/// Returns the reason why `topic` is not a valid topic name. The text is meant to follow the key's
/// name in a message.
fn invalid_name_reason(topic: &str) -> Option<String> {
    (!is_topic_name(topic)).then(|| {
        format!("results in {topic:?}, which is not a valid topic name: {TOPIC_NAME_RULE}")
    })
}

/// Returns the first of a connector's topics that has the reserved prefix.
pub(crate) fn internal(topics: &Topics) -> Option<&str> {
    written(topics).find(|topic| topic.starts_with(RESERVED)).map(String::as_str)
}

/// Returns a problem if one of a connector's topic names is internal or begins with a hyphen, which
/// the command line reads as an option.
pub(crate) fn unusable(topics: &Topics) -> Option<Problem> {
    let topic = written(topics).find(|topic| topic.starts_with('-') || is_internal(topic))?;
    let rule = "a connector's topics must not begin with a hyphen or be internal";
    Some(Problem::new(key(topics), format!("results in topic {topic}; {rule}")))
}

/// Returns an error message for the first of a connector's topics that has an invalid name.
pub(crate) fn impossible(topics: &Topics) -> Option<String> {
    // Per-table topics are not checked: invalid characters in their names are replaced.
    topics
        .routing
        .named()
        .iter()
        .chain(auxiliary_topics(topics))
        .find_map(|topic| invalid_name_reason(topic))
}

/// Returns true if `topic` is one of the topics that `topics` names explicitly. Topics that only
/// match the per-table prefix do not count.
pub(crate) fn is_written(topics: &Topics, topic: &str) -> bool {
    topics.routing.named().iter().chain(auxiliary_topics(topics)).any(|own| own == topic)
}

/// Returns the names of the connector's topics, including the prefix of its per-table topics.
fn written(topics: &Topics) -> impl Iterator<Item = &String> {
    let prefix = if let Routing::Tables(prefix) = &topics.routing { Some(prefix) } else { None };
    prefix.into_iter().chain(topics.routing.named()).chain(auxiliary_topics(topics))
}

/// Returns the names of a source's auxiliary topics: its schema topic and the topics in
/// `topics.side`.
fn auxiliary_topics(topics: &Topics) -> impl Iterator<Item = &String> {
    topics.schema.iter().chain(topics.side.iter().map(|side| &side.name))
}

/// Returns the configuration key that determines these topic names.
pub(crate) const fn key(topics: &Topics) -> &'static str {
    match topics.routing {
        Routing::Trail(_) | Routing::Tables(_) => "topic.prefix",
        Routing::Shared(_) => "topic",
    }
}

/// Finds a connector in `others` that already owns one of the topics in `wanted`. Returns the
/// connector's name and the conflicting topic.
pub(crate) fn owner<'a>(
    wanted: &Topics,
    mut others: impl Iterator<Item = (&'a str, &'a Topics)>,
) -> Option<(&'a str, String)> {
    others.find_map(|(name, theirs)| {
        let taken = common_topic(wanted, theirs).or_else(|| common_topic(theirs, wanted));
        taken.map(|topic| (name, topic))
    })
}

/// Returns true if the connector writes to this topic.
pub(crate) fn writes(topics: &Topics, topic: &str) -> bool {
    let other =
        Topics { routing: Routing::Trail(topic.to_owned()), schema: None, side: Vec::new() };
    common_topic(topics, &other).is_some()
}

/// Returns a topic that two connectors would both write, given the topics of each. Per-table topics
/// are matched by the prefix in `mine`.
fn common_topic(mine: &Topics, theirs: &Topics) -> Option<String> {
    if matches!((&mine.routing, &theirs.routing), (Routing::Shared(_), Routing::Shared(_))) {
        // Shared topics have no owner.
        return None;
    }
    let is_also_mine = |topic: &&String| match &mine.routing {
        Routing::Trail(_) | Routing::Shared(_) => written(mine).any(|own| own == *topic),
        Routing::Tables(prefix) => {
            let below = topic.strip_prefix(prefix.as_str());
            below.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
        }
    };
    written(theirs).find(is_also_mine).cloned()
}

/// Finds a connector in `others` that already uses one of the exclusive source resources in
/// `wanted`. Returns the connector's name and the conflicting resource.
pub(crate) fn claimed<'a>(
    wanted: &[Claim],
    mut others: impl Iterator<Item = (&'a str, &'a [Claim])>,
) -> Option<(&'a str, Claim)> {
    others.find_map(|(name, theirs)| {
        let taken = wanted.iter().find(|claim| theirs.iter().any(|other| other.what == claim.what));
        taken.map(|claim| (name, claim.clone()))
    })
}

/// Checks a connector's separate offsets topic. It must not be one of the connector's record topics
/// or another internal topic.
pub(crate) fn offsets_topic_problem(
    named: Option<&str>,
    own: &str,
    written_to: &Topics,
) -> Option<Problem> {
    let named = named.filter(|named| *named != own)?;
    let is_written = match &written_to.routing {
        Routing::Trail(topic) => topic == named,
        Routing::Shared(topics) => topics.iter().any(|topic| topic == named),
        Routing::Tables(prefix) => {
            named.strip_prefix(prefix.as_str()).is_some_and(|rest| rest.starts_with('.'))
        }
    };
    if let Some(message) = invalid_name_reason(named) {
        return Some(Problem::new(keys::OFFSETS_TOPIC, message));
    }

    let message = if is_written || written_to.schema.as_deref() == Some(named) {
        "is a topic that the connector writes its records to"
    } else if named.starts_with(RESERVED) {
        "begins with highwater., which is reserved for internal topics"
    } else {
        return None;
    };
    Some(Problem { key: keys::OFFSETS_TOPIC.to_owned(), message: message.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn claims_are_compared_by_resource_not_by_key() {
        let claim = |key, what: &str| vec![Claim { key, what: what.to_owned() }];
        let x = claim("slot", "x at db");
        let y = claim("slot", "y at db");
        let others = || [("a", x.as_slice()), ("b", y.as_slice())].into_iter();
        let found = claimed(&claim("other.slot", "y at db"), others()).unwrap();
        assert_eq!((found.0, found.1.key), ("b", "other.slot"));
        assert_eq!(claimed(&claim("slot", "z at db"), others()), None);
    }

    fn topics(trail: &str) -> Topics {
        let schema = Some(format!("{trail}.schema"));
        Topics { routing: Routing::Trail(trail.to_owned()), schema, side: Vec::new() }
    }

    #[test]
    fn invalid_topic_names_are_rejected() {
        assert_eq!(impossible(&topics("shop")), None);
        assert!(impossible(&topics("not a topic")).unwrap().contains("\"not a topic\""));
        // The trail's name fits the length limit, but the schema topic's name does not.
        assert!(impossible(&topics(&"n".repeat(245))).unwrap().contains(".schema"));
        let lines = Topics {
            routing: Routing::Shared(vec!["a/b".to_owned()]),
            schema: None,
            side: Vec::new(),
        };
        assert!(impossible(&lines).is_some());
        let tables = Topics {
            routing: Routing::Tables("sh\u{f6}p".to_owned()),
            schema: None,
            side: Vec::new(),
        };
        assert_eq!(impossible(&tables), None);
    }

    #[test]
    fn trail_cannot_use_the_reserved_prefix() {
        assert_eq!(internal(&topics("highwater.configs")), Some("highwater.configs"));
        assert_eq!(internal(&topics("highwater")), Some("highwater.schema"));
        assert_eq!(internal(&topics("highwaters")), None);
    }

    #[test]
    fn topic_conflict_names_the_owning_connector() {
        let shop = topics("shop");
        let crm = topics("crm");
        let others = || [("a", &shop), ("b", &crm)].into_iter();
        assert_eq!(owner(&topics("crm"), others()), Some(("b", "crm".to_owned())));
        assert_eq!(owner(&topics("hr"), others()), None);
    }

    #[test]
    fn per_table_topics_are_owned_by_prefix() {
        let tables = |prefix: &str| Topics {
            routing: Routing::Tables(prefix.to_owned()),
            schema: Some(format!("{prefix}.schema")),
            side: Vec::new(),
        };
        let owned = |wanted: Topics, other: Topics| {
            owner(&wanted, [("a", &other)].into_iter()).map(|(_, topic)| topic)
        };
        assert_eq!(owned(tables("shop"), tables("shop")).as_deref(), Some("shop"));
        assert_eq!(owned(tables("shop"), tables("shop.public")).as_deref(), Some("shop.public"));
        assert_eq!(
            owned(topics("shop.public.t"), tables("shop")).as_deref(),
            Some("shop.public.t")
        );
        assert_eq!(
            owned(tables("shop"), topics("shop.public.t")).as_deref(),
            Some("shop.public.t")
        );
        assert_eq!(owned(tables("shop"), tables("shops")), None);
        assert_eq!(owned(tables("shop"), topics("crm")), None);
    }

    #[test]
    fn shared_topics_allow_several_writers_but_trails_do_not() {
        let topic = |name: &str| Topics {
            routing: Routing::Shared(vec![name.to_owned()]),
            schema: None,
            side: Vec::new(),
        };
        let shared = |wanted: &Topics, other: &Topics| {
            owner(wanted, [("a", other)].into_iter()).map(|(name, topic)| (name.to_owned(), topic))
        };
        assert_eq!(shared(&topic("t"), &topic("t")), None);
        for (wanted, other) in [(topic("shop"), topics("shop")), (topics("shop"), topic("shop"))] {
            assert_eq!(shared(&wanted, &other), Some(("a".to_owned(), "shop".to_owned())));
        }
        assert_eq!(shared(&topic("shop.schema"), &topics("shop")).unwrap().1, "shop.schema");
        assert_eq!((key(&topic("t")), key(&topics("t"))), ("topic", "topic.prefix"));
    }

    #[test]
    fn trail_conflicts_with_another_connectors_schema_topic() {
        let shop = topics("shop");
        let found = owner(&topics("shop.schema"), [("a", &shop)].into_iter());
        assert_eq!(found, Some(("a", "shop.schema".to_owned())));
    }

    #[test]
    fn offsets_topic_cannot_be_a_record_topic_or_internal() {
        let trail = Routing::Trail("shop".to_owned());
        let tables = Routing::Tables("shop".to_owned());
        let refused = |routing: &Routing, named| {
            let given = Topics {
                routing: routing.clone(),
                schema: Some("shop.schema".to_owned()),
                side: Vec::new(),
            };
            offsets_topic_problem(named, "highwater.offsets", &given).is_some()
        };
        assert!(refused(&trail, Some("shop")) && refused(&trail, Some("shop.schema")));
        assert!(refused(&tables, Some("shop.public.t")));
        assert!(refused(&trail, Some("highwater.configs")));
        assert!(refused(&trail, Some("a/b")) && refused(&trail, Some("")));
        for fine in [None, Some("highwater.offsets"), Some("shop.offsets")] {
            assert!(!refused(&trail, fine), "{fine:?}");
        }
    }
}
