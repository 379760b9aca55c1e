//! Connector configuration: flat string maps, validated against definitions.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::{files, mask_connection_string, nearest};

/// Maximum number of unknown keys in one configuration that get a "did you mean" suggestion.
const MAX_SUGGESTIONS: usize = 100;

/// The importance of a key to a new user, in Kafka Connect's three levels.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Importance {
    /// The user should review this key and choose its value.
    High,
    /// Users often change this key.
    Medium,
    /// Users rarely change this key.
    Low,
}

/// The type of a key's value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeyType {
    /// Any text.
    String,
    /// A path on the server. A leading `~` is the home folder of the server's user.
    Path,
    /// Secret text that is never displayed.
    Password,
    /// An integer within inclusive bounds.
    Int {
        /// Minimum value.
        min: i64,
        /// Maximum value.
        max: i64,
    },
    /// `true` or `false`.
    Boolean,
    /// One of the listed values.
    Choice(&'static [&'static str]),
    /// A comma-separated list.
    List,
}

/// The definition of one configuration key.
#[derive(Clone, Debug)]
pub struct ConfigKey {
    /// Key name. A placeholder, as in `table.<alias>.name`, matches any non-empty text.
    pub name: &'static str,
    /// Type against which values are validated.
    pub key_type: KeyType,
    /// Default value; `None` if the key is required.
    pub default: Option<&'static str>,
    /// Importance shown to users.
    pub importance: Importance,
    /// User documentation: the key's effect, unit and limits.
    pub documentation: &'static str,
}

impl ConfigKey {
    /// Creates a key. The arguments follow the column order of the reference documentation.
    pub const fn new(
        name: &'static str,
        key_type: KeyType,
        default: Option<&'static str>,
        importance: Importance,
        documentation: &'static str,
    ) -> Self {
        Self { name, key_type, default, importance, documentation }
    }

    /// Returns the text before and after the placeholder, if the name has one.
    fn around_placeholder(&self) -> Option<(&str, &str)> {
        let (before, rest) = self.name.split_once('<')?;
        Some((before, rest.split_once('>')?.1))
    }

    /// Returns true if the name has a placeholder. Such a key is never required.
    pub fn has_placeholder(&self) -> bool {
        self.around_placeholder().is_some()
    }

    /// Returns true if `name` equals this key or matches its placeholder.
    ///
    /// ```
    /// use highwater_config::{ConfigKey, Importance, KeyType};
    ///
    /// let key = ConfigKey::new("topic.<topic>.table", KeyType::String, None, Importance::Low, "");
    /// assert!(key.covers("topic.shop.orders.table"));
    /// assert!(!key.covers("topic..table") && !key.covers("topic.table"));
    /// ```
    pub fn covers(&self, name: &str) -> bool {
        let Some((before, after)) = self.around_placeholder() else { return self.name == name };
        let filled = name.strip_prefix(before).and_then(|rest| rest.strip_suffix(after));
        filled.is_some_and(|filled| !filled.is_empty())
    }

    /// Returns the key with a different importance.
    #[must_use]
    pub const fn of_importance(self, importance: Importance) -> Self {
        Self { importance, ..self }
    }
}

/// A validation error for one configuration key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Problem {
    /// The offending key.
    pub key: String,
    /// Description of the error and of the expected value.
    pub message: String,
}

impl Problem {
    /// Creates a validation error for `key`.
    pub fn new(key: &str, message: impl Into<String>) -> Self {
        Self { key: key.to_owned(), message: message.into() }
    }
}

/// The keys that a connector accepts.
#[derive(Clone, Debug)]
pub struct ConfigDef {
    keys: Vec<ConfigKey>,
}

impl ConfigDef {
    /// Creates a definition from its keys.
    pub const fn new(keys: Vec<ConfigKey>) -> Self {
        Self { keys }
    }

    /// Returns the keys in documentation order.
    pub fn keys(&self) -> &[ConfigKey] {
        &self.keys
    }

    /// Validates a connector's configuration and fills in default values. The keys listed in `also`
    /// are handled by the Connect worker, so they are accepted without validation.
    ///
    /// # Errors
    /// Returns all problems: missing keys, invalid values, and unknown keys with a suggested name.
    pub fn parse(
        &self,
        values: &BTreeMap<String, String>,
        also: &[ConfigKey],
    ) -> Result<Config, Vec<Problem>> {
        let mut problems: Vec<Problem> = values
            .keys()
            .filter(|name| !self.keys.iter().chain(also).any(|key| key.covers(name)))
            .enumerate()
            .map(|(index, name)| self.unknown_key(name, also, index < MAX_SUGGESTIONS))
            .collect();
        let mut config = BTreeMap::new();
        for key in &self.keys {
            let given = values.iter().filter(|(name, _)| key.covers(name));
            let given = given.map(|(name, value)| (name.as_str(), value.as_str()));
            let mut entries: Vec<_> = given.collect();
            if !values.contains_key(key.name) {
                entries.extend(key.default.map(|default| (key.name, default)));
            }
            if entries.is_empty() && !key.has_placeholder() {
                problems.push(Problem::new(key.name, "is required and has no default"));
            }
            for (name, value) in entries {
                match key.key_type.check(value) {
                    Ok(()) => drop(config.insert(name.to_owned(), key.key_type.canonical(value))),
                    Err(message) => problems.push(Problem::new(name, message)),
                }
            }
        }

        let [connector, class] =
            ["name", "connector.class"].map(|key| values.get(key).cloned().unwrap_or_default());
        if problems.is_empty() {
            Ok(Config { values: config, connector, class })
        } else {
            Err(problems)
        }
    }

    /// Validates the defined keys and fills in default values. Unlike [`Self::parse`], it ignores
    /// any key whose name is not literally in the definition.
    ///
    /// # Errors
    /// All missing keys and invalid values.
    pub fn parse_known(&self, values: &BTreeMap<String, String>) -> Result<Config, Vec<Problem>> {
        let mut known = values.clone();
        known.retain(|name, _| self.keys.iter().any(|key| key.name == name));
        self.parse(&known, &[])
    }

    fn unknown_key(&self, name: &str, also: &[ConfigKey], with_suggestion: bool) -> Problem {
        let known = self.keys.iter().chain(also).map(|key| key.name);
        match with_suggestion.then(|| nearest(name, known)).flatten() {
            Some(suggestion) => {
                Problem::new(name, format!("is not known; did you mean {suggestion}?"))
            }
            None => Problem::new(name, "is not known"),
        }
    }
}

impl KeyType {
    /// Normalizes a configuration value. Expands `~` in a path, and converts a choice or boolean to
    /// its defined spelling, such as `TRUE` to `true`.
    fn canonical(&self, value: &str) -> String {
        let choices = match self {
            Self::Path => return files::expand_home(value).to_string_lossy().into_owned(),
            Self::Boolean => &["true", "false"],
            Self::Choice(choices) if !choices.contains(&value) => *choices,
            _ => &[],
        };
        let choice = choices.iter().find(|choice| choice.eq_ignore_ascii_case(value.trim()));
        choice.map_or(value, |choice| choice).to_owned()
    }

    /// Validates one value.
    ///
    /// # Errors
    /// The message shows the value and describes the expected form.
    pub fn check(&self, value: &str) -> Result<(), String> {
        let value = &*self.canonical(value);
        let wanted = match self {
            Self::String | Self::Path | Self::Password | Self::List => return Ok(()),
            Self::Int { min, max } => match value.trim().parse::<i64>() {
                Ok(number) if (*min..=*max).contains(&number) => return Ok(()),
                _ if *max == i64::MAX => format!("a whole number of {min} or more"),
                _ => format!("a whole number from {min} to {max}"),
            },
            Self::Boolean if matches!(value, "true" | "false") => return Ok(()),
            Self::Boolean => "true or false".to_owned(),
            Self::Choice(choices) if choices.contains(&value) => return Ok(()),
            Self::Choice(["", choices @ ..]) => format!("empty or one of {}", choices.join(", ")),
            Self::Choice(choices) => format!("one of {}", choices.join(", ")),
        };
        Err(format!("is {}; it must be {wanted}", format_rejected_value(value)))
    }
}

/// Formats a rejected value as one short line, with URL passwords masked. Values of type
/// [`KeyType::Password`] are never rejected, so they never reach this function.
fn format_rejected_value(value: &str) -> String {
    const LONGEST: usize = 40;
    if value.is_empty() {
        return "empty".to_owned();
    }
    let value = mask_connection_string(value);
    let head: String = value.chars().take(LONGEST).collect();
    let dots = if head.len() < value.len() { "…" } else { "" };
    format!("{head:?}{dots}")
}

/// A validated configuration: every defined key has a valid value.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Config {
    values: BTreeMap<String, String>,
    connector: String,
    class: String,
}

/// Prints only the keys, because the values include passwords.
impl std::fmt::Debug for Config {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.values.keys()).finish()
    }
}

impl Config {
    /// Returns the connector's `name`, or an empty string if it was not set.
    pub fn connector(&self) -> &str {
        &self.connector
    }

    /// Returns `connector.class` as it was written, or an empty string if it was not set.
    pub fn class(&self) -> &str {
        &self.class
    }

    /// Returns the entries whose keys start with `prefix`, with the prefix removed.
    pub fn below(&self, prefix: &str) -> Self {
        let rest = |(key, value): (&String, &String)| {
            Some((key.strip_prefix(prefix)?.to_owned(), value.clone()))
        };
        Self { values: self.values.iter().filter_map(rest).collect(), ..Self::default() }
    }

    /// Adds the entries of `defaults` for keys that have no value.
    ///
    /// The default of a key with a placeholder is stored under the literal name, such as
    /// `table.<alias>.name`.
    #[must_use]
    pub fn or(self, mut defaults: Self) -> Self {
        defaults.values.extend(self.values);
        Self { values: defaults.values, ..self }
    }

    /// Returns the configuration with `key` set to `value`. The value is not validated.
    #[must_use]
    pub fn with(mut self, key: &str, value: &str) -> Self {
        self.values.insert(key.to_owned(), value.to_owned());
        self
    }

    /// Returns the keys that have a value.
    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.values.keys().map(String::as_str)
    }

    /// Returns a key's value, or an empty string for an undefined key.
    pub fn text(&self, key: &str) -> &str {
        self.values.get(key).map_or("", String::as_str)
    }

    /// Returns a key's value, or `None` if the value is empty or the key is undefined.
    pub fn given(&self, key: &str) -> Option<&str> {
        Some(self.text(key)).filter(|text| !text.is_empty())
    }

    /// Returns the value of a [`KeyType::Int`] key, or 0 for an undefined key.
    pub fn int(&self, key: &str) -> i64 {
        self.text(key).trim().parse().unwrap_or(0)
    }

    /// Returns the value of a non-negative millisecond key as a duration.
    pub fn millis(&self, key: &str) -> Duration {
        Duration::from_millis(self.int(key).unsigned_abs())
    }

    /// Returns the value of a [`KeyType::Boolean`] key.
    pub fn flag(&self, key: &str) -> bool {
        self.text(key) == "true"
    }

    /// Returns the trimmed, non-empty items of a [`KeyType::List`] key.
    pub fn list(&self, key: &str) -> Vec<&str> {
        self.text(key).split(',').map(str::trim).filter(|item| !item.is_empty()).collect()
    }
}

/// Splits a list of regular expressions at unescaped commas outside brackets, braces and
/// parentheses. Items are trimmed, and empty ones are dropped.
pub fn patterns(list: &str) -> Vec<String> {
    let mut items = vec![String::new()];
    let mut depth = 0_u32;
    let mut escaped = false;
    for letter in list.chars() {
        match letter {
            ',' if depth == 0 && !escaped => {
                items.push(String::new());
                continue;
            }
            '(' | '[' | '{' if !escaped => depth = depth.saturating_add(1),
            ')' | ']' | '}' if !escaped => depth = depth.saturating_sub(1),
            _ => {}
        }
        escaped = letter == '\\' && !escaped;
        if let Some(item) = items.last_mut() {
            item.push(letter);
        }
    }
    items.iter().map(|item| item.trim().to_owned()).filter(|item| !item.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn def() -> ConfigDef {
        let key = |name, key_type, default| ConfigKey {
            name,
            key_type,
            default,
            importance: Importance::High,
            documentation: "",
        };
        ConfigDef::new(vec![
            key("topic.prefix", KeyType::String, None),
            key("port", KeyType::Int { min: 1, max: 65_535 }, Some("5432")),
            key("strict", KeyType::Boolean, Some("true")),
            key("mode", KeyType::Choice(&["always", "never"]), Some("always")),
            key("tables", KeyType::List, Some("")),
        ])
    }

    fn parse(pairs: &[(&str, &str)]) -> Result<Config, Vec<Problem>> {
        let values = pairs.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect();
        def().parse(&values, &[])
    }

    #[test]
    fn absent_keys_have_their_defaults() {
        let config = parse(&[("topic.prefix", "shop"), ("tables", " a, ,b ")]).unwrap();
        assert_eq!((config.text("topic.prefix"), config.int("port")), ("shop", 5432));
        assert!(config.flag("strict"));
        assert_eq!(config.list("tables"), ["a", "b"]);
    }

    #[test]
    fn commas_inside_an_expression_do_not_split_it() {
        assert_eq!(patterns(r"a{1,2}, (b,c) ,d\,e,,"), ["a{1,2}", "(b,c)", r"d\,e"]);
    }

    #[test]
    fn debug_output_omits_values() {
        let config = parse(&[("topic.prefix", "secret")]).unwrap();
        let printed = format!("{config:?}");
        assert!(printed.contains("topic.prefix") && !printed.contains("secret"), "{printed}");
    }

    #[test]
    fn all_problems_are_reported_together() {
        let problems =
            parse(&[("port", "70000"), ("strict", "yes"), ("mode", "often")]).unwrap_err();
        let keys: Vec<_> = problems.iter().map(|problem| problem.key.as_str()).collect();
        assert_eq!(keys, ["topic.prefix", "port", "strict", "mode"]);
        assert!(problems[1].message.contains("from 1 to 65535"));
        assert!(problems[3].message.contains("always, never"));
    }

    #[test]
    fn unknown_key_error_suggests_the_nearest_name() {
        let problems = parse(&[("topic.prefix", "a"), ("topic.prefx", "b")]).unwrap_err();
        assert_eq!(problems[0].message, "is not known; did you mean topic.prefix?");
    }

    #[test]
    fn only_the_first_unknown_keys_get_a_suggestion() {
        let keys: Vec<_> = (0..MAX_SUGGESTIONS).map(|index| format!("a{index}")).collect();
        let mut pairs: Vec<_> = keys.iter().map(|key| (key.as_str(), "")).collect();
        pairs.extend([("topic.prefix", "a"), ("topic.prefx", "b")]);
        assert_eq!(parse(&pairs).unwrap_err().pop().unwrap().message, "is not known");
    }

    #[test]
    fn booleans_and_choices_are_case_insensitive() {
        let config =
            parse(&[("topic.prefix", "A"), ("strict", "TRUE "), ("mode", " Never")]).unwrap();
        assert!(config.flag("strict"));
        assert_eq!([config.text("mode"), config.text("topic.prefix")], ["never", "A"]);
    }

    #[test]
    fn a_refused_value_is_shown_on_one_short_line() {
        let wrong = KeyType::Boolean.check(&"\n".repeat(1000)).unwrap_err();
        assert!(wrong.len() < 140 && !wrong.contains('\n'), "{wrong}");
        assert_eq!(
            KeyType::Int { min: 1, max: 9 }.check("ten").unwrap_err(),
            "is \"ten\"; it must be a whole number from 1 to 9"
        );
    }

    #[test]
    fn worker_keys_are_accepted_without_validation() {
        let worker = ConfigKey {
            name: "tasks.max",
            key_type: KeyType::Int { min: 1, max: 1 },
            default: None,
            importance: Importance::Low,
            documentation: "",
        };
        let values = [("topic.prefix", "a"), ("tasks.max", "x")];
        let values = values.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let config = def().parse(&values, &[worker]).unwrap();
        assert_eq!(config.text("tasks.max"), "");
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

        #[test]
        fn parse_never_panics(key in ".{0,20}", value in ".{0,20}") {
            let _ = def().parse(&[(key, value)].into(), &[]);
        }
    }
}
