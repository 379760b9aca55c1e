//! Field names and paths to nested fields.

use highwater_config::{Config, ConfigKey, Importance, KeyType};
use highwater_connect_data::{DataError, Field, Map, Schema, Struct, Value};

use crate::options::{Problems, optional, wrong};
use crate::record_part::{map_of, name, struct_of};

const SYNTAX: &str = "field.syntax.version";

/// Returns the definition of the `field.syntax.version` key.
pub(crate) const fn syntax() -> ConfigKey {
    optional(
        SYNTAX,
        KeyType::String,
        "V1",
        "V1: the field name is used literally. V2: a dot-separated path refers to a nested field; enclose a \
         name that contains a dot in backticks.",
    )
    .of_importance(Importance::High)
}

/// A path to a field, with at least one step.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct FieldPath {
    steps: Vec<String>,
}

impl FieldPath {
    /// Parses `path` in the configured syntax. `key` is the option to blame for an invalid path.
    pub(crate) fn new(config: &Config, key: &str, path: &str) -> Result<Self, Problems> {
        let syntax = config.text(SYNTAX);
        if syntax.eq_ignore_ascii_case("V1") {
            Ok(Self { steps: vec![path.to_owned()] })
        } else if syntax.eq_ignore_ascii_case("V2") {
            let steps = steps(path).ok_or_else(|| wrong(key, "has an unmatched backtick"))?;
            Ok(Self { steps })
        } else {
            Err(wrong(SYNTAX, "must be V1 or V2"))
        }
    }

    /// Returns the field at this path in `schema`.
    pub(crate) fn field<'a>(&self, schema: &'a Schema) -> Option<&'a Field> {
        let (last, parents) = self.steps.split_last()?;
        let mut current = schema;
        for step in parents {
            current = &current.fields()?.get(step)?.schema;
        }
        current.fields()?.get(last)
    }

    /// Returns the value at this path in a struct, or null if the path does not exist.
    pub(crate) fn in_struct(&self, row: &Struct, replace_null: bool) -> Result<Value, DataError> {
        let mut current = row;
        let Some((last, parents)) = self.steps.split_last() else { return Ok(Value::Null) };
        for step in parents {
            match current.read(step, replace_null) {
                None | Some(Value::Null) => return Ok(Value::Null),
                Some(value) => current = struct_of(value)?,
            }
        }
        Ok(current.read(last, replace_null).cloned().unwrap_or_default())
    }

    /// Returns the value at this path in a map, or null if the path does not exist.
    pub(crate) fn in_map(&self, map: &Map) -> Result<Value, DataError> {
        let mut current = map;
        let Some((last, parents)) = self.steps.split_last() else { return Ok(Value::Null) };
        for step in parents {
            match current.get(&name(step)) {
                None | Some(Value::Null) => return Ok(Value::Null),
                Some(value) => current = map_of(value)?,
            }
        }
        Ok(current.get(&name(last)).cloned().unwrap_or_default())
    }
}

/// Splits a path at the dots outside backticks. A backtick closes a name only before a dot or at
/// the end of the path, and not after a backslash.
fn steps(path: &str) -> Option<Vec<String>> {
    let mut steps = Vec::new();
    let mut rest = path;
    loop {
        let after_dot = match rest.strip_prefix('`') {
            None => match rest.split_once('.') {
                None => {
                    steps.push(rest.to_owned());
                    return Some(steps);
                }
                Some((step, after_dot)) => {
                    steps.push(step.to_owned());
                    Some(after_dot)
                }
            },
            Some(quoted) => {
                let (step, after_dot) = quoted_step(quoted)?;
                steps.push(step);
                after_dot
            }
        };
        match after_dot {
            None => return Some(steps),
            Some(after_dot) => rest = after_dot,
        }
    }
}

/// Parses a quoted name up to its closing backtick. Returns the name and the text after the
/// following dot.
fn quoted_step(text: &str) -> Option<(String, Option<&str>)> {
    let mut step = String::new();
    let mut rest = text;
    loop {
        let (before, after) = rest.split_once('`')?;
        let escaped = before.ends_with('\\');
        match after.strip_prefix('.') {
            _ if after.is_empty() => {
                step.push_str(before);
                return (!escaped).then_some((step, None));
            }
            Some(after_dot) if !escaped => {
                step.push_str(before);
                return Some((step, Some(after_dot)));
            }
            Some(_) => {
                step.push_str(before.strip_suffix('\\').unwrap_or(before));
                step.push('`');
            }
            None => {
                step.push_str(before);
                step.push('`');
            }
        }
        rest = after;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_split_at_dots_outside_backticks() {
        for (path, wanted) in [
            ("a", Some(vec!["a"])),
            ("", Some(vec![""])),
            ("a.b", Some(vec!["a", "b"])),
            ("a.", Some(vec!["a", ""])),
            ("`a.b`.c", Some(vec!["a.b", "c"])),
            ("`a`b`", Some(vec!["a`b"])),
            ("`a\\`.b`", Some(vec!["a`.b"])),
            ("`a", None),
            ("`a\\`", None),
        ] {
            let wanted = wanted.map(|steps| steps.iter().map(ToString::to_string).collect());
            assert_eq!(steps(path), wanted, "{path}");
        }
    }
}
