//! The setting that describes the documents. Its JSON is a stored format. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use highwater_connector::{Config, ConfigKey, Importance, KeyType, Problem};
use serde::Deserialize;
use serde_json::{Map, Value, json};

/// The name of the setting.
pub const SETTING: &str = "documents";

/// The definition of the setting.
pub const KEY: ConfigKey = ConfigKey::new(
    SETTING,
    KeyType::String,
    Some(""),
    Importance::Medium,
    "The rows of other tables that each table's documents contain, as JSON. Empty: plain rows.",
);

/// The most levels below a document's root.
pub const MAX_DEPTH: usize = 3;
/// The most members of one root, on all levels.
pub const MAX_MEMBERS: usize = 64;
/// The size of the largest document. A larger one is deleted and reported.
pub const MAX_DOCUMENT_BYTES: usize = 4 << 20;

/// The number of rows in a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cardinality {
    /// The row whose key is in the outer row, or null.
    One,
    /// The rows that have the outer row's key.
    Many,
}

/// A field with the rows of another table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Member {
    /// The field's name.
    pub name: String,
    /// The number of its rows.
    pub cardinality: Cardinality,
    /// The table's qualified name in the source.
    pub table: String,
    /// The referring columns, in the order of the key's columns in their table.
    pub by: Vec<String>,
    /// The members of each of its rows.
    pub members: Vec<Self>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct StoredMember {
    one: Option<String>,
    many: Option<String>,
    by: Vec<String>,
    #[serde(default)]
    with: Map<String, Value>,
}

/// The documents of a destination.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Specification {
    /// The members of each root table, by its qualified name in the source.
    pub roots: BTreeMap<String, Vec<Member>>,
}

impl Specification {
    /// Reads the setting. Returns `None` if it has no documents.
    ///
    /// # Errors
    /// If the setting is invalid.
    pub fn read(config: &Config) -> Result<Option<Self>, Problem> {
        let text = config.text(SETTING).trim();
        if text.is_empty() {
            return Ok(None);
        }
        let parsed = Self::parse(text)
            .map_err(|cause| Problem::new(SETTING, format!("is invalid: {cause}")))?;
        Ok((!parsed.roots.is_empty()).then_some(parsed))
    }

    /// Parses the setting's JSON.
    ///
    /// # Errors
    /// The first mistake, with the path of its member.
    pub fn parse(json: &str) -> Result<Self, String> {
        let stored: BTreeMap<String, Map<String, Value>> =
            serde_json::from_str(json).map_err(|error| error.to_string())?;

        let mut roots = BTreeMap::new();
        for (table, members) in stored {
            let members = parse_members(members, &table, 1)?;
            if descendants(&members).len() > MAX_MEMBERS {
                return Err(format!("{table} has more than {MAX_MEMBERS} members"));
            }
            roots.insert(table, members);
        }
        Ok(Self { roots })
    }

    /// Returns the setting's JSON.
    pub fn to_json(&self) -> String {
        let roots = self.roots.iter().map(|(table, members)| (table.clone(), to_value(members)));
        Value::Object(roots.collect()).to_string()
    }

    /// Returns the roots and the nested tables.
    pub fn tables(&self) -> BTreeSet<&str> {
        let nested = self.roots.values().flat_map(|members| descendants(members));
        nested.map(|member| &member.table).chain(self.roots.keys()).map(String::as_str).collect()
    }

    /// Returns true if a table is part of documents, and has none of its own.
    pub fn is_only_nested(&self, table: &str) -> bool {
        !self.roots.contains_key(table) && self.tables().contains(table)
    }
}

fn parse_members(
    stored: Map<String, Value>,
    outer_path: &str,
    depth: usize,
) -> Result<Vec<Member>, String> {
    let mut members = Vec::new();
    for (name, value) in stored {
        let path = format!("{outer_path}.{name}");
        if depth > MAX_DEPTH {
            return Err(format!("{path} is nested more than {MAX_DEPTH} levels deep"));
        }
        if name.is_empty() {
            return Err(format!("a member of {outer_path} has no name"));
        }

        let StoredMember { one, many, by, with } =
            serde_json::from_value(value).map_err(|error| format!("{path}: {error}"))?;
        let (cardinality, table) = match (one, many) {
            (Some(table), None) => (Cardinality::One, table),
            (None, Some(table)) => (Cardinality::Many, table),
            _ => return Err(format!("{path} needs either `one` or `many`")),
        };
        if by.is_empty() {
            return Err(format!("{path} needs a column in `by`"));
        }

        let nested = parse_members(with, &path, depth + 1)?;
        members.push(Member { name, cardinality, table, by, members: nested });
    }
    Ok(members)
}

fn to_value(members: &[Member]) -> Value {
    let mut all = Map::new();
    for Member { name, cardinality, table, by, members } in members {
        let mut value = match cardinality {
            Cardinality::One => json!({ "one": table, "by": by }),
            Cardinality::Many => json!({ "many": table, "by": by }),
        };
        if !members.is_empty() {
            value["with"] = to_value(members);
        }
        all.insert(name.clone(), value);
    }
    Value::Object(all)
}

/// Returns the members of all levels.
pub(crate) fn descendants(members: &[Member]) -> Vec<&Member> {
    let mut all = Vec::new();
    for member in members {
        all.push(member);
        all.extend(descendants(&member.members));
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nested(depth: usize) -> String {
        let open = r#"{"m":{"one":"s.t","by":["a"],"with":"#.repeat(depth);
        format!(r#"{{"s.t":{open}{{}}{}}}"#, "}}".repeat(depth))
    }

    #[test]
    fn the_stored_form_keeps_the_order_of_members() {
        let json = r#"{"s.o":{"z":{"many":"s.l","by":["o"],"with":{"p":{"one":"s.p","by":["p"]}}},"a":{"one":"s.o","by":["a"]}}}"#;
        let specification = Specification::parse(json).unwrap();

        assert_eq!(specification.to_json(), json);
        assert!(specification.is_only_nested("s.p"));
        assert!(!specification.is_only_nested("s.o"));
    }

    #[test]
    fn a_mistake_is_named() {
        assert!(Specification::parse(&nested(MAX_DEPTH)).is_ok());
        for (json, cause) in [
            (nested(MAX_DEPTH + 1).as_str(), "s.t.m.m.m.m is nested more than 3 levels"),
            (r#"{"t":{"m":{"by":["a"]}}}"#, "t.m needs either"),
            (r#"{"t":{"m":{"one":"u","by":[]}}}"#, "t.m needs a column"),
            (r#"{"t":{"m":{"one":"u","by":["a"],"on":1}}}"#, "t.m: unknown field `on`"),
        ] {
            let error = Specification::parse(json).unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
    }
}
