//! Parses the attributes of a resource and collects all problems in one pass.

use std::ops::RangeInclusive;

use serde_json::{Map, Value};

/// Maximum number of items in a list.
pub(crate) const MAX_LIST_ITEMS: usize = 1_024;

/// Returns the items of a JSON array, or None if it is not an array, is empty or is too long.
pub fn list(value: &Value) -> Option<&Vec<Value>> {
    value.as_array().filter(|items| (1..=MAX_LIST_ITEMS).contains(&items.len()))
}

/// The accepted names of an enumeration, with their values.
pub type Choices<T> = &'static [(&'static str, T)];

/// Returns the value that `choices` pairs with the name `text`. If there is none, the error lists
/// the accepted names.
pub fn choose<T: Copy>(choices: Choices<T>, text: &str) -> Result<T, String> {
    let found =
        choices.iter().find(|(name, _)| name.eq_ignore_ascii_case(text)).map(|(_, value)| *value);
    found.ok_or_else(|| choices.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", "))
}

/// Parses the value of the single attribute `name`. The error lists all problems.
pub(super) fn parse_attribute<T>(
    name: &str,
    value: &Value,
    parse: fn(&mut Fields<'_>) -> T,
) -> Result<T, String> {
    let object = serde_json::json!({name: value});
    let mut fields = Fields::of("", &object);
    let parsed = parse(&mut fields);
    let problems = fields.finish();
    if problems.is_empty() { Ok(parsed) } else { Err(Problem::summary(&problems)) }
}

/// A validation error in a configuration.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Problem {
    /// Path of the attribute, such as `encoding.json.model`.
    pub attribute: String,
    /// A description of the error and of the valid values.
    pub message: String,
    /// True if the setting is valid but not implemented yet.
    pub later: bool,
}

impl Problem {
    /// Joins problems into one message.
    pub fn summary(problems: &[Self]) -> String {
        let texts = problems.iter().map(|it| format!("{} {}", it.attribute, it.message));
        texts.collect::<Vec<_>>().join("; ")
    }
}

/// A reader for the attributes of one JSON object in a stream's configuration. It collects
/// validation errors instead of stopping at the first.
#[derive(Debug)]
pub struct Fields<'a> {
    path: String,
    values: Option<&'a Map<String, Value>>,
    /// The attributes that the parser has asked for. [`Self::finish`] reports any other as unknown.
    known: Vec<&'static str>,
    problems: Vec<Problem>,
}

impl<'a> Fields<'a> {
    /// Starts parsing `value`, and reports a problem if it is not an object.
    pub fn of(path: &str, value: &'a Value) -> Self {
        let mut fields = Self {
            path: path.to_owned(),
            values: value.as_object(),
            known: Vec::new(),
            problems: Vec::new(),
        };
        if fields.values.is_none() {
            fields.problems.push(Problem {
                attribute: if path.is_empty() { "the body" } else { path }.to_owned(),
                message: "must be a JSON object".to_owned(),
                later: false,
            });
        }
        fields
    }

    /// Returns an attribute's value. `null` counts as absent, so it selects the default.
    pub fn get(&mut self, name: &'static str) -> Option<&'a Value> {
        self.get_nullable(name).filter(|value| !value.is_null())
    }

    pub(super) fn get_nullable(&mut self, name: &'static str) -> Option<&'a Value> {
        self.known.push(name);
        self.values?.get(name)
    }

    /// Reads an optional boolean.
    pub fn flag(&mut self, name: &'static str, default: bool) -> bool {
        match self.get(name) {
            None => default,
            Some(Value::Bool(flag)) => *flag,
            Some(_) => {
                self.wrong(name, "must be true or false");
                default
            }
        }
    }

    /// Reads an integer within `range`, or returns the default.
    pub fn integer(&mut self, name: &'static str, range: RangeInclusive<u64>, default: u64) -> u64 {
        self.optional_integer(name, range).unwrap_or(default)
    }

    /// Reads an optional integer within `range`.
    pub fn optional_integer(
        &mut self,
        name: &'static str,
        range: RangeInclusive<u64>,
    ) -> Option<u64> {
        let number = self.get(name)?.as_u64().filter(|number| range.contains(number));
        number.or_else(|| {
            let (least, greatest) = range.into_inner();
            self.wrong(name, &format!("must be an integer from {least} to {greatest}"));
            Some(least)
        })
    }

    /// Reads an optional string whose character count is within `length`.
    pub fn text(&mut self, name: &'static str, length: RangeInclusive<usize>) -> Option<String> {
        let value = self.get(name)?;
        let text = value.as_str().filter(|text| length.contains(&text.chars().count()));
        if text.is_none() {
            let (least, greatest) = length.into_inner();
            self.wrong(name, &format!("must be a string of {least} to {greatest} characters"));
        }
        text.map(str::to_owned)
    }

    /// Reads an attribute that must be one of the names in `choices`.
    pub fn choice<T: Copy>(&mut self, name: &'static str, choices: Choices<T>) -> Option<T> {
        let chosen = choose(choices, self.get(name)?.as_str().unwrap_or_default());
        chosen.inspect_err(|names| self.wrong(name, &format!("must be one of {names}"))).ok()
    }

    /// Reads an optional attribute that is an object.
    pub fn nested<T>(&mut self, name: &'static str, parse: fn(&mut Fields<'_>) -> T) -> Option<T> {
        self.get(name).map(|value| self.object(name, value, parse))
    }

    /// Parses `value` as a nested object and collects its problems.
    pub fn object<T>(&mut self, name: &str, value: &Value, parse: fn(&mut Fields<'_>) -> T) -> T {
        let mut nested = Fields::of(&self.path_of(name), value);
        let parsed = parse(&mut nested);
        self.problems.extend(nested.finish());
        parsed
    }

    /// Reads an optional attribute that is a list of objects.
    pub fn objects<T>(&mut self, name: &'static str, parse: fn(&mut Fields<'_>) -> T) -> Vec<T> {
        let Some(value) = self.get(name) else { return Vec::new() };
        let Some(items) = list(value) else {
            self.wrong(name, &format!("must be a list of 1 to {MAX_LIST_ITEMS} {name}"));
            return Vec::new();
        };
        items
            .iter()
            .enumerate()
            .map(|(at, item)| self.object(&format!("{name}[{at}]"), item, parse))
            .collect()
    }

    /// Reports a validation error if the attribute `name` is present with any value other than
    /// `text`.
    pub fn constant(&mut self, name: &'static str, text: &str) {
        if self.get(name).is_some_and(|value| value != text) {
            self.wrong(name, &format!("must be {text} or omitted"));
        }
    }

    /// Reports a validation error if an attribute that is not implemented yet has a value other
    /// than its default. This keeps the setting from being silently ignored.
    pub fn later(&mut self, name: &'static str, default: &Value, instead: &str) {
        if self.get(name).is_some_and(|value| value != default) {
            self.not_yet(name, instead);
        }
    }

    /// Reports a problem of the attribute `name`.
    pub fn wrong(&mut self, name: &str, message: &str) {
        self.problem(name, message, false);
    }

    fn not_yet(&mut self, name: &str, instead: &str) {
        self.problem(name, &format!("is not available in this release; {instead}"), true);
    }

    fn problem(&mut self, name: &str, message: &str, later: bool) {
        let attribute = self.path_of(name);
        self.problems.push(Problem { attribute, message: message.to_owned(), later });
    }

    /// Returns the full path of an attribute of this object.
    fn path_of(&self, name: &str) -> String {
        if self.path.is_empty() { name.to_owned() } else { format!("{}.{name}", self.path) }
    }

    /// Returns all problems, including one for each unknown attribute.
    pub fn finish(mut self) -> Vec<Problem> {
        let names = self.values.into_iter().flat_map(Map::keys);
        let unknown: Vec<&String> =
            names.filter(|name| !self.known.contains(&name.as_str())).collect();
        let known = self.known.join(", ");
        for name in unknown {
            self.wrong(name, &format!("is not a known attribute; valid attributes are {known}"));
        }
        self.problems
    }
}
