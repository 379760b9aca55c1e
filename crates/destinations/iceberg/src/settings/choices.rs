//! The settings of single tables and columns.

use std::collections::BTreeMap;

use highwater_connector::Importance::Low;
use highwater_connector::KeyType::{List, String as Text};
use highwater_connector::{Config, ConfigKey, Problem, keys, name_parts};

use crate::format::{Properties, Transform, Type};
use crate::storage::Location;

pub(crate) const DEFAULT_DECIMAL: &str = "iceberg.decimal.type";
pub(crate) const PROPERTIES: &str = "iceberg.properties";
const TABLE: &str = "iceberg.table.";
const COLUMN: &str = "iceberg.column.";

pub(super) const KEYS: &[ConfigKey] = &keys! {
    /// Type of each new numeric column whose own type no Iceberg decimal covers, such as
    /// `decimal(38,9)`. A value with more digits is a bad record. Empty: `string`.
    DEFAULT_DECIMAL: Text, Some(""), Low;
    /// Decimal type of one such column, which is named as `SCHEMA.TABLE.COLUMN`. It also changes an
    /// existing column.
    "iceberg.column.<column>.type": Text, None, Low;
    /// Properties of every new table, each as `NAME=VALUE`.
    PROPERTIES: List, Some(""), Low;
    /// Further properties of one new table, which is named as `SCHEMA.TABLE`.
    "iceberg.table.<table>.properties": List, None, Low;
    /// Partitions of one new table: a list of `COLUMN`, `bucket(COUNT, COLUMN)`, or `year`, `month`,
    /// `day` or `hour` of a column, as in `day(created_at)`.
    "iceberg.table.<table>.partition.by": Text, None, Low;
    /// Sort order of one new table: a list of columns, each optionally with `asc` or `desc`.
    "iceberg.table.<table>.sort.by": Text, None, Low;
    /// Name of one table's copy within its namespace, if the mapped name is taken.
    "iceberg.table.<table>.name": Text, None, Low;
};

/// Returns the key of a table's setting, such as `sort.by`.
pub(crate) fn table_key(table: &str, setting: &str) -> String {
    format!("{TABLE}{table}.{setting}")
}

pub(crate) fn column_key(column: &str) -> String {
    format!("{COLUMN}{column}.type")
}

/// The table or column that a key names, by its qualified name in the source.
pub(crate) enum KeySubject<'a> {
    /// A table's partitions, sort order or properties.
    Design(&'a str),
    /// The name of a table's copy.
    Name(&'a str),
    Column(&'a str),
}

impl<'a> KeySubject<'a> {
    pub(crate) fn of(key: &'a str) -> Option<Self> {
        let between = |prefix: &str, suffix: &str| key.strip_prefix(prefix)?.strip_suffix(suffix);
        let design =
            [".partition.by", ".sort.by", ".properties"].iter().find_map(|it| between(TABLE, it));

        design
            .map(Self::Design)
            .or_else(|| between(TABLE, ".name").map(Self::Name))
            .or_else(|| between(COLUMN, ".type").map(Self::Column))
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct TableChoice {
    /// The source's columns, with their transforms.
    pub(crate) partition: Vec<(String, Transform)>,
    /// The source's columns, each with whether it descends.
    pub(crate) sort: Vec<(String, bool)>,
    pub(crate) properties: Properties,
    pub(crate) name: Option<String>,
    /// The text of the settings that apply only at creation.
    pub(crate) text: String,
}

/// The settings by the qualified names in the source.
#[derive(Debug, Default)]
pub(crate) struct Choices {
    pub(crate) tables: BTreeMap<String, TableChoice>,
    pub(crate) properties: Properties,
    pub(crate) decimals: BTreeMap<String, Type>,
    pub(crate) default_decimal: Option<Type>,
}

impl Choices {
    pub(crate) fn read(config: &Config) -> Result<Self, Problem> {
        let mut choices = Self::default();
        for (key, text) in config.keys().filter_map(|key| Some((key, config.given(key)?))) {
            choices.add(key, text).map_err(|why| Problem::new(key, why))?;
        }
        Ok(choices)
    }

    fn add(&mut self, key: &str, text: &str) -> Result<(), &'static str> {
        let between = |prefix, suffix| key.strip_prefix(prefix)?.strip_suffix(suffix);
        if key == DEFAULT_DECIMAL {
            self.default_decimal = Some(decimal(text)?);
        } else if key == PROPERTIES {
            self.properties = properties(text)?;
        } else if let Some(column) = between(COLUMN, ".type") {
            if name_parts(column).len() < 3 {
                return Err("must name the column as SCHEMA.TABLE.COLUMN");
            }
            self.decimals.insert(column.to_owned(), decimal(text)?);
        } else if let Some(table) = between(TABLE, ".name") {
            self.table(table, "")?.name = Some(text.to_owned());
        } else if let Some(table) = between(TABLE, ".properties") {
            self.table(table, text)?.properties = properties(text)?;
        } else if let Some(table) = between(TABLE, ".partition.by") {
            self.table(table, text)?.partition = partitions(text)?;
        } else if let Some(table) = between(TABLE, ".sort.by") {
            let order = items(text).map(sort_column).collect::<Option<_>>();
            self.table(table, text)?.sort =
                order.ok_or("must list columns, each optionally with asc or desc")?;
        }
        Ok(())
    }

    /// Returns a table's settings for modification, and appends `text` to the text of its creation settings.
    fn table(&mut self, name: &str, text: &str) -> Result<&mut TableChoice, &'static str> {
        if name_parts(name).len() < 2 {
            return Err("must name the table as SCHEMA.TABLE");
        }
        let choice = self.tables.entry(name.to_owned()).or_default();
        choice.text.extend(text.split_whitespace());
        Ok(choice)
    }
}

fn decimal(text: &str) -> Result<Type, &'static str> {
    let kind = Type::parse(&text.trim().to_ascii_lowercase());
    kind.filter(|kind| matches!(kind, Type::Decimal { .. }))
        .ok_or("must be decimal(PRECISION,SCALE), with at most 38 digits")
}

fn properties(text: &str) -> Result<Properties, &'static str> {
    let entry = |entry: &str| {
        let (name, value) = entry.split_once('=').ok_or("must have entries NAME=VALUE")?;
        let name = name.trim();
        if name.is_empty() || name == "format-version" || name.starts_with("highwater.") {
            return Err("cannot set format-version, highwater.* or a property without a name");
        }
        check_property(name, value.trim())?;
        Ok((name.to_owned(), value.trim().to_owned()))
    };
    text.split(',').map(entry).collect()
}

/// Checks the properties that the sink follows, because no setting can correct an existing table.
fn check_property(name: &str, value: &str) -> Result<(), &'static str> {
    match name {
        "write.data.path" | "write.metadata.path" if Location::parse(value).is_err() => Err(
            "must set write.data.path and write.metadata.path to an absolute path or an s3:// URL",
        ),
        "gc.enabled" if value.to_ascii_lowercase().parse::<bool>().is_err() => {
            Err("must set gc.enabled to true or false")
        }
        _ if name.starts_with("history.expire.") && value.parse::<u64>().is_err() => {
            Err("must set history.expire.* to whole numbers without a unit")
        }
        _ => Ok(()),
    }
}

/// Splits a list at the commas outside of parentheses and quotes.
fn items(list: &str) -> impl Iterator<Item = &str> {
    let mut is_quoted = false;
    let mut is_nested = false;
    let ends_item = move |letter| {
        match letter {
            '"' => is_quoted = !is_quoted,
            '(' | ')' if !is_quoted => is_nested = letter == '(',
            _ => {}
        }
        letter == ',' && !is_quoted && !is_nested
    };
    list.split(ends_item).map(str::trim)
}

fn column(text: &str) -> Option<String> {
    let text = text.trim();
    match text.strip_prefix('"') {
        Some(quoted) => Some(quoted.strip_suffix('"')?.replace("\"\"", "\"")),
        None => (!text.is_empty() && !text.contains(['(', ')', ',', ' '])).then(|| text.to_owned()),
    }
}

fn sort_column(text: &str) -> Option<(String, bool)> {
    match text.rsplit_once(' ') {
        Some((name, word)) if word.eq_ignore_ascii_case("desc") => Some((column(name)?, true)),
        Some((name, word)) if word.eq_ignore_ascii_case("asc") => Some((column(name)?, false)),
        _ => Some((column(text)?, false)),
    }
}

fn partition_field(text: &str) -> Option<(String, Transform)> {
    let Some(call) = text.strip_suffix(')') else {
        return Some((column(text)?, Transform::Identity));
    };
    let (function, arguments) = call.split_once('(')?;
    let function = function.trim().to_ascii_lowercase();
    match items(arguments).collect::<Vec<_>>()[..] {
        [name] => column(name).zip(function.try_into().ok()),
        // `bucket(16, id)` becomes Iceberg's notation `bucket[16]`.
        [count, name] => column(name).zip(format!("{function}[{count}]").try_into().ok()),
        _ => None,
    }
}

fn partitions(text: &str) -> Result<Vec<(String, Transform)>, &'static str> {
    let fields: Vec<_> = items(text).map(partition_field).collect::<Option<_>>().ok_or(
        "must list COLUMN, bucket(COUNT, COLUMN), year(COLUMN), month(COLUMN), day(COLUMN) or hour(COLUMN)",
    )?;
    let repeats = |at: usize| fields[..at].iter().any(|(earlier, _)| *earlier == fields[at].0);
    if (0..fields.len()).any(repeats) { Err("must name each column only once") } else { Ok(fields) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_have_calls_and_quoted_names() {
        let expected =
            [("at", Transform::Day), ("a,(b", Transform::Bucket(16)), ("x", Transform::Identity)];
        let parsed = partitions(r#"DAY(at), bucket(16, "a,(b"),x"#).unwrap();
        assert_eq!(parsed, expected.map(|(name, transform)| (name.to_owned(), transform)));
        assert_eq!(sort_column(r#""a b" DESC"#), Some(("a b".to_owned(), true)));
    }

    #[test]
    fn a_bad_choice_is_rejected() {
        for (key, texts) in [
            (
                "table.s.t.partition.by",
                &["bucket(0, a)", "bucket(a)", "week(a)", "day(a", "a,", "day(a), year(a)"][..],
            ),
            ("table.t.partition.by", &["a"]),
            ("table.s.t.sort.by", &["a up", "day(a)"]),
            ("properties", &["a", "format-version=3", "highwater.complete=true"]),
            (
                "properties",
                &["write.data.path=x", "gc.enabled=1", "history.expire.max-ref-age-ms=7d"],
            ),
            ("decimal.type", &["double", "decimal(39,0)", "decimal(2,3)"]),
            ("column.t.c.type", &["decimal(9,2)"]),
        ] {
            for text in texts {
                assert!(Choices::default().add(&format!("iceberg.{key}"), text).is_err(), "{text}");
            }
        }
    }
}
