//! Sends several tables to one topic, as Debezium's `ByLogicalTableRouter` does. No I/O.
//!
//! The sink keeps one state for each table. So a routed table's topic is known as `TOPIC/ORIGIN`, where the
//! origin is the name before the route. No topic's name has a slash.

use highwater_connector::{Config, Problem};
use highwater_kafka_client::{TOPIC_NAME_RULE, is_topic_name};
use regex::Regex;

use super::keys::{ROUTE_REGEX, ROUTE_REPLACEMENT};
use crate::error::{Result, unusable_topic};

pub(super) const SEPARATOR: char = '/';

/// Returns the topic's name in the cluster.
pub(crate) fn target_of(topic: &str) -> &str {
    topic.split_once(SEPARATOR).map_or(topic, |(target, _)| target)
}

/// Returns the name that tells a routed table from the others in its topic.
pub(crate) fn origin_of(topic: &str) -> Option<&str> {
    topic.split_once(SEPARATOR).map(|(_, origin)| origin)
}

pub(crate) struct TopicRoute {
    pattern: Regex,
    replacement: String,
}

impl TopicRoute {
    pub(crate) fn read(config: &Config) -> Result<Option<Self>, Problem> {
        match (config.given(ROUTE_REGEX), config.given(ROUTE_REPLACEMENT)) {
            (None, None) => Ok(None),
            (Some(_), None) => Err(Problem::new(ROUTE_REGEX, format!("needs {ROUTE_REPLACEMENT}"))),
            (None, Some(_)) => Err(Problem::new(ROUTE_REPLACEMENT, format!("needs {ROUTE_REGEX}"))),
            (Some(pattern), Some(replacement)) => Self::parse(pattern, replacement).map(Some),
        }
    }

    fn parse(pattern: &str, written: &str) -> Result<Self, Problem> {
        let pattern = Regex::new(&format!("^(?:{pattern})$")).map_err(|error| {
            Problem::new(ROUTE_REGEX, format!("is an invalid regular expression: {error}"))
        })?;

        // Java reads `$1_x` as a group and a text. Without braces, this engine would read one name.
        let mut pieces = written.split('$');
        let mut replacement = pieces.next().unwrap_or_default().to_owned();
        for piece in pieces {
            let group = piece.get(..1).and_then(|digit| digit.parse::<usize>().ok());
            if group.is_none_or(|group| group >= pattern.captures_len()) {
                let message = format!("has a $ that names no group of {ROUTE_REGEX}");
                return Err(Problem::new(ROUTE_REPLACEMENT, message));
            }
            replacement.extend(["${", &piece[..1], "}", &piece[1..]]);
        }
        Ok(Self { pattern, replacement })
    }

    /// Returns `TOPIC/ORIGIN` for a topic that the route matches, and any other topic as it is.
    pub(crate) fn apply(&self, topic: String) -> Result<String> {
        if !self.pattern.is_match(&topic) {
            return Ok(topic);
        }

        let target = self.pattern.replace(&topic, self.replacement.as_str());
        if !is_topic_name(&target) {
            let what = format!("topic {topic} is routed to an invalid name; {TOPIC_NAME_RULE}");
            return Err(unusable_topic(what, &format!("correct {ROUTE_REPLACEMENT}")));
        }
        Ok(format!("{target}{SEPARATOR}{topic}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_route_has_javas_groups_and_matches_whole_names() {
        let route = TopicRoute::parse(r"(.*)\.shard_\d+", "$1_all").unwrap();
        let routed = route.apply("shop.shard_1".to_owned()).unwrap();
        assert_eq!((target_of(&routed), origin_of(&routed)), ("shop_all", Some("shop.shard_1")));
        assert_eq!(route.apply("shop.shard_1x".to_owned()).unwrap(), "shop.shard_1x");
        assert!(TopicRoute::parse("(a)", "$2").is_err());
    }
}
