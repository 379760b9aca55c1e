//! The setting that nests the rows of some tables in those of others. Its JSON is a stored format. No I/O.
//!
//! A pipeline file may leave out schemas and `by`. The plan completes both, and the sink stores the result.
//!
//! A root is a table that gets one document for each row. A member is a field of a document with the rows of
//! another table, and can have members itself. An outline is the tree of all roots and members.

use std::collections::{BTreeMap, BTreeSet};

use highwater_cdc::rules::events::is_name_of;
use highwater_connector::{name_parts, qualified_name};
use serde::Deserialize;
use serde_json::{Map, Value, json};

/// The name of the setting, and of its key in a pipeline file.
pub const DOCUMENTS: &str = "documents";

/// The documents of one destination. The default has none.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DocumentOutline {
    /// The members of each root table.
    pub roots: BTreeMap<String, Vec<OutlineMember>>,
}

/// A field with the rows of another table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OutlineMember {
    /// The field's name.
    pub name: String,
    /// Whether its rows refer to the outer row. Otherwise the outer row refers to its one row.
    pub is_many: bool,
    /// The table's name in the source.
    pub table: String,
    /// The referring columns, after the destination's renames. Empty if a foreign key is to decide.
    pub by: Vec<String>,
    /// The column to which each of `by` refers. Empty for the other table's key. The sink derives these from
    /// the source's foreign keys, so only its state has them.
    pub to: Vec<String>,
    /// The members of each of its rows.
    pub members: Vec<Self>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct WrittenMember {
    one: Option<String>,
    many: Option<String>,
    #[serde(default)]
    by: Vec<String>,
    #[serde(default)]
    to: Vec<String>,
    #[serde(default)]
    with: Map<String, Value>,
}

impl DocumentOutline {
    /// Parses the setting, which may be empty.
    ///
    /// # Errors
    /// The first mistake, with the path of its member.
    pub fn parse(setting: &str) -> Result<Self, String> {
        if setting.trim().is_empty() {
            return Ok(Self::default());
        }
        let written: BTreeMap<String, Map<String, Value>> =
            serde_json::from_str(setting).map_err(|error| error.to_string())?;

        let mut roots = BTreeMap::new();
        for (table, members) in written {
            let members = parse_members(members, &table)?;
            roots.insert(table, members);
        }
        Ok(Self { roots })
    }

    /// Reads a sink's configuration. The sink itself reports an invalid setting.
    pub fn of_sink(config: &Value) -> Self {
        Self::parse(config[DOCUMENTS].as_str().unwrap_or_default()).unwrap_or_default()
    }

    /// Returns the setting's JSON.
    pub fn to_json(&self) -> String {
        let roots = self.roots.iter().map(|(table, members)| (table.clone(), to_value(members)));
        Value::Object(roots.collect()).to_string()
    }

    /// Returns the outline in which each table without a schema has this one.
    #[must_use]
    pub fn in_schema(self, schema: &str) -> Self {
        let mut roots = BTreeMap::<String, Vec<OutlineMember>>::new();
        for (mut table, mut members) in self.roots {
            qualify(&mut table, &mut members, schema);
            roots.entry(table).or_default().extend(members);
        }
        Self { roots }
    }

    /// Returns the roots and the nested tables.
    pub fn tables(&self) -> BTreeSet<&str> {
        self.roots.keys().map(String::as_str).chain(self.nested_tables()).collect()
    }

    /// Returns the tables of all members, on all levels.
    pub fn nested_tables(&self) -> BTreeSet<&str> {
        self.roots.values().flatten().flat_map(OutlineMember::tables).collect()
    }

    /// Returns true if a table is part of documents, and has none of its own.
    pub fn is_only_nested(&self, table: &str) -> bool {
        !self.roots.contains_key(table) && self.nested_tables().contains(table)
    }

    /// Returns true if this outline only adds what `written` leaves out.
    pub fn completes(&self, written: &Self) -> bool {
        let mut unmatched = Vec::from_iter(&self.roots);
        for (name, members) in &written.roots {
            let found = unmatched.iter().position(|(table, completed)| {
                names_table(name, table) && are_completions_of(completed, members)
            });
            let Some(at) = found else { return false };
            unmatched.swap_remove(at);
        }
        unmatched.is_empty()
    }
}

impl OutlineMember {
    /// Returns the table that has the columns `by`, and the one to which they refer. `outer` has the member.
    pub fn sides<'a>(&'a self, outer: &'a str) -> (&'a str, &'a str) {
        if self.is_many { (&self.table, outer) } else { (outer, &self.table) }
    }

    /// Returns its table, and those of its members on all levels.
    pub fn tables(&self) -> Vec<&str> {
        let mut tables = vec![self.table.as_str()];
        tables.extend(self.members.iter().flat_map(Self::tables));
        tables
    }
}

/// Returns the column to which each of `by` refers, or `None` if no foreign key has just those columns. They
/// then refer to `key`, the key of the other table. Each of `foreign_keys` leads to that table, and has the
/// referring column for each referenced one. All names are the source's.
///
/// # Errors
/// The cause and its remedy, if the foreign keys contradict each other or a join to `key`.
pub fn referenced_columns<'a>(
    by: &[&str],
    key: &[&str],
    foreign_keys: &[&'a BTreeMap<String, String>],
) -> Result<Option<Vec<&'a str>>, (String, String)> {
    let referenced = |pairs: &'a BTreeMap<String, String>, column: &str| {
        pairs.iter().find(|(_, referring)| *referring == column).map(|(it, _)| it.as_str())
    };

    let is_whole = |pairs: &BTreeMap<String, String>| {
        pairs.len() == by.len() && pairs.values().all(|it| by.contains(&it.as_str()))
    };
    let whole = foreign_keys.iter().copied().filter(|pairs| is_whole(pairs));
    let mut choices: BTreeSet<Vec<_>> =
        whole.filter_map(|pairs| by.iter().map(|it| referenced(pairs, it)).collect()).collect();
    if choices.iter().any(|columns| columns == key) {
        choices.retain(|columns| columns == key);
    }
    if choices.len() > 1 {
        let what = format!("several foreign keys give {} different meanings", by.join(", "));
        return Err((what, "join by other columns".to_owned()));
    }
    if let Some(columns) = choices.pop_first() {
        return Ok(Some(columns));
    }

    // A foreign key with more or fewer columns still shows what a column's values mean.
    for (column, key_column) in by.iter().zip(key) {
        let meanings = foreign_keys.iter().filter_map(|it| Some((*it, referenced(it, column)?)));
        let meanings: Vec<_> = meanings.collect();
        if let Some((pairs, other)) = meanings.first()
            && meanings.iter().all(|(_, it)| it != key_column)
        {
            let whole_key: Vec<_> = pairs.values().map(String::as_str).collect();
            let what = format!("{column} refers to {other}, and not to {key_column}");
            return Err((what, format!("write by: [{}]", whole_key.join(", "))));
        }
    }
    Ok(None)
}

/// Returns true if `written` has the last parts of a table's qualified name, in any case.
pub fn names_table(written: &str, table: &str) -> bool {
    !name_parts(written).is_empty() && is_name_of(written, table)
}

/// Returns the key with which an error points to a root in a pipeline file. [`member_key`] extends it.
pub fn root_key(table: &str) -> String {
    member_key(DOCUMENTS, &name_parts(table).pop().unwrap_or_default())
}

/// Returns the key with which an error points to the member `name` of a root or of another member.
pub fn member_key(outer_key: &str, name: &str) -> String {
    format!("{outer_key}.{name}")
}

fn parse_members(
    written: Map<String, Value>,
    outer_path: &str,
) -> Result<Vec<OutlineMember>, String> {
    let mut members = Vec::new();
    for (name, value) in written {
        let path = member_key(outer_path, &name);
        let WrittenMember { one, many, by, to, with } =
            serde_json::from_value(value).map_err(|error| format!("{path}: {error}"))?;

        let is_many = many.is_some();
        let table = one.xor(many).ok_or_else(|| format!("{path} needs either `one` or `many`"))?;
        let nested = parse_members(with, &path)?;
        members.push(OutlineMember { name, is_many, table, by, to, members: nested });
    }
    Ok(members)
}

fn to_value(members: &[OutlineMember]) -> Value {
    let mut all = Map::new();
    for OutlineMember { name, is_many, table, by, to, members } in members {
        let mut value = match *is_many {
            true => json!({ "many": table, "by": by }),
            false => json!({ "one": table, "by": by }),
        };
        if !to.is_empty() {
            value["to"] = json!(to);
        }
        if !members.is_empty() {
            value["with"] = to_value(members);
        }
        all.insert(name.clone(), value);
    }
    Value::Object(all)
}

/// Gives `schema` to `table` and to the tables of its members, unless they have one.
fn qualify(table: &mut String, members: &mut [OutlineMember], schema: &str) {
    if let [name] = name_parts(table).as_slice() {
        *table = qualified_name(schema, name);
    }
    for member in members {
        qualify(&mut member.table, &mut member.members, schema);
    }
}

fn are_completions_of(completed: &[OutlineMember], written: &[OutlineMember]) -> bool {
    completed.len() == written.len()
        && completed.iter().zip(written).all(|(completed, written)| {
            completed.name == written.name
                && completed.is_many == written.is_many
                && names_table(&written.table, &completed.table)
                && (written.by.is_empty() || written.by == completed.by)
                && are_completions_of(&completed.members, &written.members)
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_keeps_the_order_of_members_and_gains_schemas() {
        let json = r#"{"s.o":{"z":{"many":"t.l","by":["o"],"with":{"p":{"one":"s.p","by":["p"]}}},"a":{"one":"s.o","by":["a"]}}}"#;
        let outline = DocumentOutline::parse(&json.replace("s.", "")).unwrap().in_schema("s");

        assert_eq!(outline.to_json(), json);
        assert!(outline.is_only_nested("s.p"));
        assert!(!outline.is_only_nested("s.o"));
    }

    #[test]
    fn a_foreign_key_decides_what_columns_refer_to() {
        // A foreign key is written as pairs of a referring and a referenced column.
        for (by, key, written, expected) in [
            ("a", "id", &["a>no"][..], Ok(Some("no"))),
            ("a b", "x y", &["a>y b>x"], Ok(Some("y x"))),
            ("a", "id", &["a>no", "a>id"], Ok(Some("id"))),
            ("a", "id", &["b>no"], Ok(None)),
            ("a", "id", &["t>t a>id"], Ok(None)),
            ("a", "id", &["t>t a>no"], Err("write by: [a, t]")),
            ("t a", "t id", &["a>no"], Err("write by: [a]")),
            ("a", "id", &["a>no", "a>code"], Err("join by other columns")),
        ] {
            let parse = |text: &&str| -> BTreeMap<_, _> {
                let pairs = text.split(' ').filter_map(|pair| pair.split_once('>'));
                pairs.map(|(from, to)| (to.to_owned(), from.to_owned())).collect()
            };
            let foreign_keys: Vec<_> = written.iter().map(parse).collect();
            let [by, key] = [by, key].map(|names| Vec::from_iter(names.split(' ')));

            let found = referenced_columns(&by, &key, &Vec::from_iter(&foreign_keys));
            let found = found.map(|it| it.map(|names| names.join(" "))).map_err(|(_, it)| it);
            let expected = expected.map(|it| it.map(str::to_owned)).map_err(str::to_owned);
            assert_eq!(found, expected, "{written:?}");
        }
    }

    #[test]
    fn only_schemas_and_join_columns_count_as_completions() {
        let stored = DocumentOutline::parse(r#"{"s.o":{"c":{"one":"s.c","by":["x"]}}}"#).unwrap();
        for (written, is_completed) in [
            (r#"{"o":{"c":{"one":"c"}}}"#, true),
            (r#"{"s.o":{"c":{"one":"c","by":["x"]}}}"#, true),
            (r#"{"o":{"c":{"one":"c","by":["y"]}}}"#, false),
            (r#"{"o":{"c":{"many":"c"}}}"#, false),
            (r#"{"o":{"d":{"one":"c"}}}"#, false),
            (r#"{"o":{"c":{"one":"t.c"}}}"#, false),
            (r#"{"o":{"c":{"one":"c","with":{"d":{"one":"d"}}}}}"#, false),
            (r#"{"o":{"c":{"one":"c"}},"s.o":{"c":{"one":"c"}}}"#, false),
            ("", false),
        ] {
            let outline = DocumentOutline::parse(written).unwrap();
            assert_eq!(stored.completes(&outline), is_completed, "{written}");
        }
    }
}
