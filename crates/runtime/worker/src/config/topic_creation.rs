//! The `topic.creation.*` settings, with which the worker creates a source's missing topics as
//! Kafka Connect does (KIP-158).
//!
//! The settings are organized in named groups. A topic uses the first group whose patterns match
//! its name, or else the group `default`. A group's topic options override the worker's defaults.
//! No group inherits topic options from `default`.

use std::collections::{BTreeMap, BTreeSet};

use highwater_connector::{Config, KeyType, Problem};
use regex::{RegexSet, RegexSetBuilder};

use super::size_limits::{MAX_REQUEST_BYTES, exceeds_request};
use super::topic_options;
use super::worker_config::REQUEST_OVERHEAD;
use crate::plugins::Properties;

/// Key that lists the group names.
pub(crate) const GROUPS: &str = "topic.creation.groups";
const PREFIX: &str = "topic.creation.";
const DEFAULT: &str = "default";
const PARTITIONS: &str = "partitions";
const REPLICATION: &str = "replication.factor";
const INCLUDE: &str = "include";
const EXCLUDE: &str = "exclude";
/// The options of a `topic.creation.` group that are not Kafka topic settings.
const GROUP_OPTIONS: [&str; 4] = [PARTITIONS, REPLICATION, INCLUDE, EXCLUDE];

/// Maximum number of groups per connector.
const MAX_GROUPS: usize = 64;
/// Size limit of the compiled patterns of one key, in bytes.
const MAX_PATTERN_BYTES: usize = 1 << 20;

/// The default settings of a topic that the worker creates.
///
/// Retention is measured from the time a record is appended. Otherwise a snapshot of ten-year-old
/// rows would be deleted at once.
const DEFAULT_TOPIC_CONFIGS: [(&str, &str); 4] = [
    ("cleanup.policy", "delete"),
    ("message.timestamp.type", "LogAppendTime"),
    ("retention.ms", "604800000"),
    ("retention.bytes", "-1"),
];

/// Settings for creating a topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct TopicSettings {
    /// Number of partitions; -1 for the cluster default.
    pub(crate) partitions: i32,
    /// Replication factor; -1 for the cluster default.
    pub(crate) replication: i16,
    /// The configuration key that set the replication factor.
    pub(crate) replication_key: String,
    /// Topic configuration, such as `cleanup.policy`.
    pub(crate) configs: BTreeMap<String, String>,
}

/// A connector's topic groups and their creation settings.
#[derive(Clone, Debug)]
pub(crate) struct TopicCreation {
    /// Whether the worker creates topics at all.
    enabled: bool,
    groups: Vec<TopicGroup>,
    default: TopicSettings,
}

#[derive(Clone, Debug)]
struct TopicGroup {
    include: RegexSet,
    exclude: RegexSet,
    settings: TopicSettings,
}

impl TopicGroup {
    fn matches(&self, topic: &str) -> bool {
        self.include.is_match(topic) && !self.exclude.is_match(topic)
    }
}

impl TopicCreation {
    /// Reads the topic groups from `properties`. `config` holds the already parsed worker keys.
    ///
    /// # Errors
    /// Returns all problems found.
    pub(crate) fn read(
        properties: &Properties,
        config: &Config,
        max_record_bytes: usize,
        enabled: bool,
    ) -> Result<Self, Vec<Problem>> {
        let mut names = config.list(GROUPS);
        let mut problems = group_name_problems(&names);
        names.truncate(MAX_GROUPS);
        let options = options(properties, &names, &mut problems);
        let built_in = TopicSettings {
            partitions: 1,
            replication: -1,
            replication_key: key(DEFAULT, REPLICATION),
            configs: default_configs(max_record_bytes),
        };
        let mut reader = GroupParser { options: &options, problems };
        let default = reader.settings(DEFAULT, &built_in);
        // Other groups inherit the default group's partitions and replication, but not its topic options.
        let inherited = TopicSettings { configs: built_in.configs, ..default.clone() };
        let others = names.iter().filter(|name| **name != DEFAULT);
        let groups = others.map(|name| reader.group(name, &inherited)).collect();
        if reader.problems.is_empty() {
            Ok(Self { enabled, groups, default })
        } else {
            Err(reader.problems)
        }
    }

    /// Returns the settings for creating `topic`, or `None` if topic creation is disabled.
    pub(crate) fn of(&self, topic: &str) -> Option<&TopicSettings> {
        let group = self.groups.iter().find(|group| group.matches(topic));
        let settings = group.map_or(&self.default, |group| &group.settings);
        self.enabled.then_some(settings)
    }
}

/// Returns the configuration key of a group's option.
fn key(group: &str, option: &str) -> String {
    format!("{PREFIX}{group}.{option}")
}

/// Returns true if the key is an option of a topic group. Such keys contain a user-defined group
/// name.
pub(crate) fn is_group_option(key: &str) -> bool {
    key.starts_with(PREFIX) && key != GROUPS
}

fn default_configs(max_record_bytes: usize) -> BTreeMap<String, String> {
    let max_bytes = max_record_bytes.saturating_add(REQUEST_OVERHEAD).to_string();
    let configs =
        DEFAULT_TOPIC_CONFIGS.into_iter().chain([("max.message.bytes", max_bytes.as_str())]);
    configs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

fn group_name_problems(names: &[&str]) -> Vec<Problem> {
    let mut seen = BTreeSet::new();
    let twice = names.iter().filter(|name| !seen.insert(**name));
    let mut problems: Vec<_> =
        twice.map(|name| Problem::new(GROUPS, format!("names {name} twice"))).collect();
    if names.len() > MAX_GROUPS {
        problems.push(Problem::new(GROUPS, format!("names more than {MAX_GROUPS} groups")));
    }
    problems
}

/// Option values by group name and option name.
type Options<'a> = BTreeMap<&'a str, BTreeMap<&'a str, &'a str>>;

fn options<'a>(
    properties: &'a Properties,
    names: &[&'a str],
    problems: &mut Vec<Problem>,
) -> Options<'a> {
    let mut options = Options::new();
    for (key, value) in properties.iter().filter(|(key, _)| is_group_option(key)) {
        match split(key, names) {
            Some((group, option)) => {
                options.entry(group).or_default().insert(option, value.trim());
            }
            None => {
                let message = format!("belongs to a group that is not listed in {GROUPS}");
                problems.push(Problem::new(key, message));
            }
        }
    }
    options
}

/// Splits a key into its group and option. Group names may contain dots, so the longest matching
/// name wins.
fn split<'a>(key: &'a str, names: &[&'a str]) -> Option<(&'a str, &'a str)> {
    let rest = key.strip_prefix(PREFIX)?;
    let option = |name: &&'a str| {
        let option = rest.strip_prefix(*name)?.strip_prefix('.')?;
        (!option.is_empty()).then_some((*name, option))
    };
    let found = names.iter().chain([&DEFAULT]).filter_map(option);
    found.max_by_key(|(name, _)| name.len())
}

/// Parses topic groups and collects their problems.
struct GroupParser<'a> {
    options: &'a Options<'a>,
    problems: Vec<Problem>,
}

impl GroupParser<'_> {
    fn group(&mut self, name: &str, inherited: &TopicSettings) -> TopicGroup {
        let settings = self.settings(name, inherited);
        let include = self.patterns(name, INCLUDE);
        let exclude = self.patterns(name, EXCLUDE);
        if !self.has_option(name, INCLUDE) {
            self.refuse(name, INCLUDE, "is required and has no default".to_owned());
        }
        TopicGroup { include, exclude, settings }
    }

    fn settings(&mut self, name: &str, inherited: &TopicSettings) -> TopicSettings {
        let mut settings = inherited.clone();
        for (option, value) in self.options.get(name).into_iter().flatten() {
            match *option {
                PARTITIONS => {
                    settings.partitions = self.number(name, option, value, 10_000);
                }
                REPLICATION => {
                    settings.replication = self.number(name, option, value, 100);
                    settings.replication_key = key(name, option);
                }
                INCLUDE | EXCLUDE if name != DEFAULT => {}
                INCLUDE | EXCLUDE => {
                    let why =
                        "cannot be set for the default group, which matches all remaining topics";
                    self.refuse(name, option, why.to_owned());
                }
                "message.timestamp.type" if *value != "LogAppendTime" => {
                    let why = "must be LogAppendTime: otherwise retention would delete old rows immediately";
                    self.refuse(name, option, why.to_owned());
                }
                // Only a stored configuration can have such a value, and the log would reject it.
                "max.message.bytes" if exceeds_request(value) => {
                    settings.configs.insert((*option).to_owned(), MAX_REQUEST_BYTES.to_string());
                }
                option => match topic_options::misspelt(option, &GROUP_OPTIONS) {
                    Some(why) => self.refuse(name, option, why),
                    None => drop(settings.configs.insert(option.to_owned(), (*value).to_owned())),
                },
            }
        }
        settings
    }

    fn number<T: TryFrom<i64> + Default>(
        &mut self,
        name: &str,
        option: &str,
        value: &str,
        max: i64,
    ) -> T {
        let read = match value.parse::<i64>() {
            Ok(number) if number == -1 || (1..=max).contains(&number) => T::try_from(number).ok(),
            _ => None,
        };
        read.unwrap_or_else(|| {
            let why =
                format!("must be a whole number from 1 to {max}, or -1 for the cluster default");
            self.refuse(name, option, why);
            T::default()
        })
    }

    fn has_option(&self, name: &str, option: &str) -> bool {
        self.options.get(name).is_some_and(|options| options.contains_key(option))
    }

    fn patterns(&mut self, name: &str, option: &str) -> RegexSet {
        let text = self.options.get(name).and_then(|options| options.get(option)).copied();
        let items = text.unwrap_or_default().split(',').map(str::trim);
        compile_anchored(items.filter(|item| !item.is_empty())).unwrap_or_else(|error| {
            self.refuse(name, option, format!("contains an invalid regular expression: {error}"));
            RegexSet::empty()
        })
    }

    fn refuse(&mut self, name: &str, option: &str, message: String) {
        self.problems.push(Problem::new(&key(name, option), message));
    }
}

/// Compiles patterns into a set in which each must match an entire name.
fn compile_anchored<'a>(patterns: impl Iterator<Item = &'a str>) -> Result<RegexSet, regex::Error> {
    let anchored = patterns.map(|pattern| format!("\\A(?:{pattern})\\z"));
    RegexSetBuilder::new(anchored).size_limit(MAX_PATTERN_BYTES).build()
}

/// Returns the key type of a partition count or replication factor. Its range includes 0, which is
/// rejected when the group is read.
pub(crate) const fn count(max: i64) -> KeyType {
    KeyType::Int { min: -1, max }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::task_settings::TaskSettings;
    use crate::config::worker_config::WorkerConfig;
    use crate::test_support::properties;

    fn read(pairs: &[(&str, &str)]) -> Result<TopicCreation, Vec<Problem>> {
        let worker = WorkerConfig::new("127.0.0.1:9092", "w");
        let properties = properties(&[&[("connector.class", "fake")], pairs].concat());
        TaskSettings::read(&properties, &worker).map(|settings| settings.creation)
    }

    fn keys_at_fault(pairs: &[(&str, &str)]) -> Vec<String> {
        read(pairs).unwrap_err().into_iter().map(|problem| problem.key).collect()
    }

    #[test]
    fn topics_default_to_log_append_time() {
        let creation = read(&[]).unwrap();
        let made = creation.of("t").unwrap();
        assert_eq!((made.partitions, made.replication), (1, -1));
        let value = |key: &str| made.configs.get(key).map(String::as_str);
        assert_eq!(value("message.timestamp.type"), Some("LogAppendTime"));
        assert_eq!(value("cleanup.policy"), Some("delete"));
        assert_eq!(value("retention.ms"), Some("604800000"));
        let largest: usize = value("max.message.bytes").unwrap().parse().unwrap();
        assert!(largest > 10_485_760, "{largest}");
    }

    #[test]
    fn first_matching_group_applies_and_default_is_the_fallback() {
        let creation = read(&[
            (GROUPS, "audit, wide"),
            ("topic.creation.default.partitions", "3"),
            ("topic.creation.default.compression.type", "zstd"),
            ("topic.creation.audit.include", "shop\\.audit.*, .*_log"),
            ("topic.creation.audit.exclude", ".*\\.audit_off"),
            ("topic.creation.audit.cleanup.policy", "compact"),
            ("topic.creation.audit.replication.factor", "2"),
            ("topic.creation.wide.include", "shop.*"),
            ("topic.creation.wide.partitions", "-1"),
        ])
        .unwrap();
        let partitions = |topic| creation.of(topic).unwrap().partitions;
        let policy = |topic| creation.of(topic).unwrap().configs["cleanup.policy"].as_str();
        assert_eq!((policy("shop.audit"), partitions("shop.audit")), ("compact", 3));
        assert_eq!(creation.of("shop.audit").unwrap().replication, 2);
        let key = "topic.creation.audit.replication.factor";
        assert_eq!(creation.of("shop.audit").unwrap().replication_key, key);
        assert_eq!((policy("shop.audit_off"), partitions("shop.audit_off")), ("delete", -1));
        assert_eq!((policy("crm"), partitions("crm")), ("delete", 3));
        assert_eq!(creation.of("crm").unwrap().configs["compression.type"], "zstd");
        // As in Kafka Connect, a pattern must match the entire name, and topic options are not
        // inherited.
        assert_eq!(policy("my.shop.audit"), "delete");
        assert!(!creation.of("shop.audit").unwrap().configs.contains_key("compression.type"));
    }

    #[test]
    fn key_belongs_to_the_longest_matching_group_name() {
        let creation = read(&[
            (GROUPS, "a,a.b"),
            ("topic.creation.a.include", "x"),
            ("topic.creation.a.b.include", "y"),
            ("topic.creation.a.b.partitions", "7"),
        ])
        .unwrap();
        let partitions = |topic| creation.of(topic).unwrap().partitions;
        assert_eq!((partitions("x"), partitions("y")), (1, 7));
    }

    #[test]
    fn each_error_is_reported_under_its_key() {
        let fault = |pairs: &[(&str, &str)], keys: &[&str]| {
            assert_eq!(keys_at_fault(pairs), keys, "{pairs:?}");
        };
        fault(&[(GROUPS, "g")], &["topic.creation.g.include"]);
        fault(&[("topic.creation.g.include", "x")], &["topic.creation.g.include"]);
        fault(&[("topic.creation.default.include", "x")], &["topic.creation.default.include"]);
        let include = ("topic.creation.g.include", "x");
        fault(&[(GROUPS, "g,g"), include], &[GROUPS]);
        for (key, value) in [
            ("topic.creation.g.partitions", "0"),
            ("topic.creation.g.partitions", "10001"),
            ("topic.creation.g.replication.factor", "many"),
            ("topic.creation.g.exclude", "("),
            ("topic.creation.g.exclude", "x,(?:(?:\\w{100}){100}){100}"),
            ("topic.creation.g.message.timestamp.type", "CreateTime"),
            ("topic.creation.g.partitons", "3"),
            ("topic.creation.g.retention.mss", "3"),
        ] {
            fault(&[(GROUPS, "g"), include, (key, value)], &[key]);
        }

        fault(
            &[("topic.creation.default.partitions", "0")],
            &["topic.creation.default.partitions"],
        );
    }
}
