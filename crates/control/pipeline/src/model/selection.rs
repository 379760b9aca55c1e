//! Reads and writes the tables and columns that a connector or a stream selects. No I/O.
//!
//! Sources and copies have lists of regular expressions. Webhooks and streams have rules and masks.

use std::collections::BTreeSet;

use highwater_cdc::filter::{ColumnList, as_required, optional_column};
use highwater_connector::{UrlForm, patterns, wildcard_pattern};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{Settings, setting};
use highwater_pipeline_traits::selection::selected;
use highwater_verify::{Listed, TableName};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::file::{Selection, Text};
use crate::lenient::{decode_members, or_default};
use crate::source::plan::{EXCLUDED_COLUMNS, EXCLUDED_TABLES, TABLES, tables_of};
use crate::source::spelling::{Spelling, is_optional, split_column};

/// The keys of a webhook's rules and masks, and those of a stream's.
pub(crate) const WEBHOOK_KEYS: [&str; 2] = ["http.rules", "http.masks"];
pub(crate) const STREAM_KEYS: [&str; 2] = ["rules", "masks"];

/// Returns the keys of the three lists, in the order of [`Selection::lists`].
pub(crate) fn list_keys(form: Option<&dyn UrlForm>) -> [&'static str; 3] {
    [TABLES, EXCLUDED_TABLES, EXCLUDED_COLUMNS].map(|key| form.map_or(key, |form| form.key(key)))
}

/// A selection as regular expressions over `SCHEMA.TABLE` and `SCHEMA.TABLE.COLUMN`.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Lists {
    /// Empty means all.
    pub(crate) tables: Vec<String>,
    pub(crate) exclude_tables: Vec<String>,
    pub(crate) columns: Vec<String>,
}

impl Lists {
    /// Reads a configuration. `form` is given for a source. Rules that do more than name tables or
    /// remove columns count as empty; see [`is_opaque`].
    pub(crate) fn of(config: &Settings, form: Option<&dyn UrlForm>) -> Self {
        let [mut tables, mut exclude_tables, mut columns] =
            list_keys(form).map(|key| patterns(setting(config, key)));
        for [rules, masks] in [WEBHOOK_KEYS, STREAM_KEYS] {
            let [included, excluded] = named_tables(setting(config, rules)).unwrap_or_default();
            tables.extend(included.iter().map(|name| wildcard_pattern(name)));
            exclude_tables.extend(excluded.iter().map(|name| wildcard_pattern(name)));
            let removed = removed_columns(setting(config, masks)).unwrap_or_default();
            columns.extend(removed.iter().map(RemovedColumn::pattern));
        }
        if tables.iter().any(|pattern| pattern == ".*") {
            tables.clear();
        }
        Self { tables, exclude_tables, columns }
    }

    /// Returns the two lists of tables as a connector's settings.
    pub(crate) fn table_settings(&self) -> Value {
        json!({ TABLES: self.tables.join(","), EXCLUDED_TABLES: self.exclude_tables.join(",") })
    }

    /// Returns the tables among `all` that the lists select.
    pub(crate) fn choose(&self, all: &[Listed]) -> Result<BTreeSet<TableName>, CommandError> {
        Ok(selected(&self.table_settings(), all)?.into_iter().map(|table| table.name).collect())
    }
}

/// Returns true if a setting is a list of rules or masks that [`Lists`] cannot express.
pub(crate) fn is_opaque(config: &Settings, key: &str) -> bool {
    let text = setting(config, key);
    match key {
        "http.rules" | "rules" => named_tables(text).is_none(),
        "http.masks" | "masks" => removed_columns(text).is_none(),
        _ => false,
    }
}

/// Returns the patterns of `list` that `other` lacks. Connectors ignore case, and an optional column
/// hides the same values as a required one.
pub(crate) fn missing_from(other: &[String], list: &[String]) -> Vec<String> {
    let required: Vec<_> = other.iter().map(|pattern| as_required(pattern)).collect();
    unconfirmed(&required, list)
}

/// Does what [`missing_from`] does, but also returns a required column that was optional in `earlier`,
/// because nothing has shown that it exists.
pub(crate) fn unconfirmed(earlier: &[String], list: &[String]) -> Vec<String> {
    let known: BTreeSet<_> = earlier.iter().map(|pattern| pattern.to_lowercase()).collect();
    let is_known =
        |pattern: String| known.contains(&pattern) || known.contains(&as_required(&pattern));
    list.iter().filter(|pattern| !is_known(pattern.to_lowercase())).cloned().collect()
}

pub(crate) fn names_of(patterns: &[String]) -> Vec<String> {
    let name = |pattern: &String| match ColumnList::parse(pattern) {
        Some(list) => format!("{}.* (except {})", tables_of(&list.table), list.columns.join(", ")),
        None => tables_of(pattern),
    };
    patterns.iter().map(name).collect()
}

/// Converts a file's lists to the values of a connector's. A name with an empty part gives an empty
/// pattern, which matches nothing and is refused as a mistake.
pub(crate) fn to_lists(spelling: &Spelling, selection: &Selection) -> [String; 3] {
    let tables =
        |list: &[Text]| list.iter().map(|it| spelling.table(&it.value)).collect::<Vec<_>>();
    let columns = selection.exclude_columns.iter().filter_map(|it| spelling.column(&it.value));
    [tables(&selection.tables), tables(&selection.exclude_tables), columns.collect()]
        .map(|list| list.join(","))
}

/// Returns the names by which a rule selects a table that a file names.
fn rule_names(spelling: &Spelling, table: &str) -> Vec<String> {
    let names = names_of(&patterns(&spelling.table(table)));
    if spelling.form.kind().is_queryable() {
        return names;
    }
    // The records of other sources may name an owner or a container first.
    let forms =
        |name: String| [name.contains('.').then(|| name.clone()), Some(format!("*.{name}"))];
    names.into_iter().flat_map(forms).flatten().collect()
}

/// Converts a file's lists to rules and masks.
pub(crate) fn to_rules(spelling: &Spelling, selection: &Selection) -> [Vec<Value>; 2] {
    let rule = |(action, list): (&str, &Vec<Text>)| {
        let names: Vec<_> = list.iter().flat_map(|it| rule_names(spelling, &it.value)).collect();
        (!names.is_empty()).then(|| json!({ "action": action, "filter": { "objectNames": names } }))
    };
    let lists = [("include", &selection.tables), ("exclude", &selection.exclude_tables)];
    let masks = selection.exclude_columns.iter().flat_map(|entry| {
        let (table, column) = split_column(&entry.value);
        let tables = table.map_or_else(|| vec!["*".to_owned()], |it| rule_names(spelling, it));
        tables.into_iter().map(move |table| {
            let mut mask = json!({ "table": table, "column": column, "remove": true });
            if is_optional(&entry.value) {
                mask["optional"] = true.into();
            }
            mask
        })
    });
    [lists.into_iter().filter_map(rule).collect(), masks.collect()]
}

fn json_list(text: &str) -> Option<Vec<Value>> {
    if text.is_empty() { Some(Vec::new()) } else { serde_json::from_str(text).ok() }
}

/// Returns the included and the excluded tables, if the rules do nothing but name them.
pub(crate) fn named_tables(rules: &str) -> Option<[Vec<String>; 2]> {
    let mut lists = [Vec::new(), Vec::new()];
    for rule in json_list(rules)? {
        let filter = rule["filter"].as_object().filter(|filter| filter.len() == 1)?;
        let names: Vec<String> = serde_json::from_value(filter.get("objectNames")?.clone()).ok()?;
        // The included tables come first.
        lists[usize::from(rule["action"] == "exclude")].extend(names);
    }
    Some(lists)
}

/// A mask as a setting has it, which may be invalid.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct MaskEntry {
    #[serde(deserialize_with = "or_default")]
    pub(crate) table: Option<String>,
    #[serde(deserialize_with = "or_default")]
    pub(crate) column: Option<String>,
    #[serde(deserialize_with = "or_default")]
    pub(crate) remove: bool,
    #[serde(deserialize_with = "or_default")]
    optional: bool,
    #[serde(rename = "keepLast", deserialize_with = "or_default")]
    pub(crate) keep_last: u64,
}

impl MaskEntry {
    pub(crate) fn of(mask: &Value) -> Self {
        decode_members(mask)
    }
}

/// A mask that removes a column.
pub(crate) struct RemovedColumn {
    pub(crate) table: String,
    column: String,
    is_optional: bool,
}

impl RemovedColumn {
    fn pattern(&self) -> String {
        let [table, column] = [&self.table, &self.column].map(|name| wildcard_pattern(name));
        if self.is_optional {
            optional_column(&table, &column)
        } else {
            format!(r"{table}\.{column}")
        }
    }

    /// Returns the column as a file spells it, without its table.
    pub(crate) fn entry(&self) -> String {
        self.column.clone() + if self.is_optional { "?" } else { "" }
    }
}

/// Returns the table and the column of each mask, if the masks do nothing but remove columns.
pub(crate) fn removed_columns(masks: &str) -> Option<Vec<RemovedColumn>> {
    let removed = |mask: &Value| {
        let mask = MaskEntry::of(mask);
        if !mask.remove {
            return None;
        }

        Some(RemovedColumn {
            table: mask.table.unwrap_or_else(|| "*".to_owned()),
            column: mask.column?,
            is_optional: mask.optional,
        })
    };
    json_list(masks)?.iter().map(removed).collect()
}
