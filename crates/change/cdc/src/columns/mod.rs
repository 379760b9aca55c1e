//! Debezium's settings that select, mask and truncate columns, and that choose the columns of the
//! record key.

mod backlog;
pub(crate) mod copies;
pub(crate) mod dropped;
mod follow;
#[cfg(test)]
mod follow_tests;
mod redact;
pub mod type_rules;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use highwater_connector::{Config, HiddenColumn, Problem, name_pattern, patterns};

use crate::filter::{NameFilter, Patterns};
use crate::schema::ColumnSchema;
pub use crate::schema::{Hash, Mask};
pub use backlog::{Concealment, HiddenBacklog};
pub use follow::{ColumnName, Followed, SourceTable};
pub use redact::ColumnRedaction;
use type_rules::TypeRules;

const KEY_COLUMNS: &str = "message.key.columns";
const REVIEWED_COLUMNS: &str = "column.reviewed.list";

/// A connector's settings for excluding, masking and truncating columns, and for choosing key
/// columns. Patterns match `schema.table.column`, ignoring case.
#[derive(Clone, Debug, Default)]
pub struct ColumnRules {
    filter: NameFilter,
    /// The configured masks and truncations, each with its column patterns. Masks sort before
    /// truncations, so a column that matches both is masked.
    masks: Vec<(Patterns, Mask)>,
    keys: Vec<Patterns>,
    /// The columns that are delivered although they may be copies of hidden ones.
    reviewed: Patterns,
    is_for_destination: bool,
    /// The rules that change or report the types of columns.
    pub types: TypeRules,
    /// The excluded and masked columns of one table, with their former names. Only the rules that
    /// `follow` returns have entries here.
    remembered: Vec<HiddenColumn>,
    /// For each table id, the current and former column names that an exclusion or mask has
    /// matched.
    ///
    /// All clones share the map, so that the background check for unused patterns sees these
    /// matches.
    matches: Arc<Mutex<BTreeMap<String, Vec<String>>>>,
}

impl ColumnRules {
    /// Reads the column exclusions, masks, key columns and type rules from a connector's
    /// configuration.
    ///
    /// # Errors
    /// When a setting is invalid.
    pub fn read(config: &Config) -> Result<Self, Problem> {
        let compile = |key: &str, items: &[String]| {
            Patterns::new(items, false).map_err(|error| {
                Problem::new(key, format!("contains an invalid regular expression: {error}"))
            })
        };
        let list = |key: &str| compile(key, &patterns(config.text(key)));
        let include = list("column.include.list")?;
        let exclude = list("column.exclude.list")?;
        if !include.is_empty() && !exclude.is_empty() {
            let message = "cannot be combined with column.include.list";
            return Err(Problem::new("column.exclude.list", message));
        }

        let mut masks = Vec::new();
        for key in config.keys().filter(|key| config.given(key).is_some()) {
            if let Some(mask) = Mask::of_key(key) {
                masks.push((list(key)?, mask.map_err(|message| Problem::new(key, message))?));
            }
        }

        masks.sort_by_key(|(_, mask)| !mask.hides());

        let mut keys = Vec::new();
        for item in config.text(KEY_COLUMNS).split(';').filter(|it| !it.trim().is_empty()) {
            let parts = item.rsplit_once(':').filter(|(_, columns)| !columns.trim().is_empty());
            let (table, columns) = parts.ok_or_else(|| {
                Problem::new(KEY_COLUMNS, "must have the form schema.table:column,column;...")
            })?;
            for column in columns.split(',') {
                let pattern = format!(r"(?:{})\.(?:{})", table.trim(), column.trim());
                keys.push(compile(KEY_COLUMNS, &[pattern])?);
            }
        }

        let filter = NameFilter { include, exclude };
        let types = TypeRules::read(config)?;
        let reviewed = list(REVIEWED_COLUMNS)?;
        Ok(Self { filter, masks, keys, reviewed, types, ..Self::default() })
    }

    /// Returns the rules for a destination whose file lists these items as `reviewed`.
    #[must_use]
    pub fn for_destination<'a>(self, reviewed: impl Iterator<Item = &'a String>) -> Self {
        // An item without a dot names a table.
        let columns = reviewed.filter(|item| item.contains('.'));
        let items: Vec<_> = columns.map(|item| format!(r"(.*\.)?{}", name_pattern(item))).collect();
        let reviewed = Patterns::new(&items, false).unwrap_or_default();
        Self { reviewed, is_for_destination: true, ..self }
    }

    /// Returns true if `message.key.columns` is set.
    pub const fn has_keys(&self) -> bool {
        !self.keys.is_empty()
    }

    /// Returns true if the configuration has a column exclusion, mask or truncation, or sets
    /// `message.key.columns`.
    pub const fn names_columns(&self) -> bool {
        !self.masks.is_empty() || !self.filter.exclude.is_empty() || self.has_keys()
    }

    /// Returns true if any exclusion, mask, key or type rule is configured with a column pattern.
    /// [`Self::unmatched`] checks these patterns.
    pub fn has_patterns(&self) -> bool {
        self.names_columns() || self.types.column_patterns().any(|patterns| !patterns.is_empty())
    }

    /// Returns true if no rule can hide or shorten a value.
    pub const fn is_empty(&self) -> bool {
        self.masks.is_empty() && self.filter.exclude.is_empty() && self.filter.include.is_empty()
    }

    /// Returns true if the column is excluded or masked, and so must not be part of a record key.
    ///
    /// Omitting a column from `column.include.list` does not count. As in Debezium, such a column
    /// stays in the key.
    pub fn hides(&self, table: &str, column: &ColumnSchema) -> bool {
        let suspected =
            self.remembered_column(&column.name).into_iter().flat_map(|hidden| &hidden.suspected);
        let mut names = self.former_names(&column.name);
        names.extend(suspected.flat_map(|hidden| &hidden.matched).map(ToString::to_string));
        names.push(format!("{table}.{}", column.name));
        names.iter().any(|name| self.is_secret(name))
    }

    /// Returns true if the qualified column `name` matches an exclusion or a mask. Truncations do
    /// not count.
    fn is_secret(&self, name: &str) -> bool {
        self.filter.exclude.matches(name)
            || self.masks.iter().any(|(patterns, mask)| mask.hides() && patterns.matches(name))
    }

    /// Returns true if an exclusion, a mask or a truncation names one of these columns of `table`.
    pub fn restricts<'a>(&self, table: &str, mut columns: impl Iterator<Item = &'a str>) -> bool {
        !(self.masks.is_empty() && self.filter.exclude.is_empty())
            && columns.any(|column| {
                self.remembered_column(column).is_some()
                    || self.is_restricted(&format!("{table}.{column}"))
            })
    }

    /// Returns true if an exclusion, a mask or a truncation matches a qualified column name.
    fn is_restricted(&self, name: &str) -> bool {
        self.filter.exclude.matches(name)
            || self.masks.iter().any(|(patterns, _)| patterns.matches(name))
    }

    fn remembered_column(&self, column: &str) -> Option<&HiddenColumn> {
        self.remembered.iter().find(|hidden| hidden.name == column)
    }

    /// Returns the qualified names under which an exclusion or a mask has matched a column.
    fn former_names(&self, column: &str) -> Vec<String> {
        let matched = self.remembered_column(column).into_iter().flat_map(|hidden| &hidden.matched);
        matched.map(ToString::to_string).collect()
    }

    /// Marks `column` of `table` as excluded or masked if a configured rule matches it. `length` is
    /// the column's declared length, which limits the length of a hash.
    pub fn apply(&self, table: &str, column: &mut ColumnSchema, length: Option<usize>) {
        self.apply_any(&[table.to_owned()], &[], column, length);
    }

    /// Marks `column` as excluded or masked if a rule matches it under any of its table's `names`.
    /// For example, a partition also has its parents' names.
    ///
    /// Exclusions and masks for the `related` tables apply too. Their entries in
    /// `column.include.list` do not.
    pub fn apply_any(
        &self,
        names: &[String],
        related: &[String],
        column: &mut ColumnSchema,
        length: Option<usize>,
    ) {
        let mut qualified_names: Vec<String> =
            names.iter().chain(related).map(|table| format!("{table}.{}", column.name)).collect();
        qualified_names.extend(self.former_names(&column.name));
        column.is_excluded |=
            self.remembered_column(&column.name).is_some_and(|hidden| hidden.is_excluded);
        let Some(name) = qualified_names.first() else { return };

        let is_named =
            |patterns: &Patterns| qualified_names.iter().any(|name| patterns.matches(name));
        let NameFilter { include, exclude } = &self.filter;
        let is_included = include.is_empty()
            || qualified_names.iter().take(names.len()).any(|name| include.matches(name));
        column.is_excluded |= !is_included || is_named(exclude);
        if column.is_excluded {
            column.mask = None;
            return;
        }

        // The first match wins, and masks sort before truncations.
        let mask = self.masks.iter().find(|(patterns, _)| is_named(patterns));
        column.mask = match mask.map(|(_, mask)| mask) {
            Some(mask) if !mask.fits(&column.logical_type) => {
                if mask.hides() {
                    tracing::warn!("{name} is left out, because only text can be masked");
                    column.is_excluded = true;
                }
                None
            }
            Some(Mask::Truncate(limit)) if length.is_some_and(|it| it <= *limit) => None,
            Some(Mask::Hash(hash)) => Some(Mask::Hash(hash.limited_to(length))),
            mask => mask.cloned(),
        };
    }

    /// Returns the indexes of the columns that `message.key.columns` names, or `None` if it names none.
    pub fn key<'a>(
        &self,
        table: &str,
        columns: impl Iterator<Item = &'a str>,
    ) -> Option<Vec<usize>> {
        let names: Vec<String> = columns.map(|column| format!("{table}.{column}")).collect();
        let mut key = Vec::new();
        for patterns in &self.keys {
            let is_new_match = |at: &usize| patterns.matches(&names[*at]) && !key.contains(at);
            let found: Vec<usize> = (0..names.len()).filter(is_new_match).collect();
            key.extend(found);
        }
        Some(key).filter(|key| !key.is_empty())
    }

    /// Returns the patterns of `message.key.columns` that match none of these qualified column names.
    pub fn unmatched_keys(&self, names: &[String]) -> Vec<&str> {
        self.keys.iter().flat_map(|patterns| patterns.unmatched(names)).collect()
    }

    /// Remembers which column names of a table the rules matched, so that [`Self::unmatched`] does
    /// not report those rules as unused.
    ///
    /// `earlier` has the former names under which now hidden columns were delivered.
    fn record_matches(
        &self,
        table_id: &str,
        hidden: &[HiddenColumn],
        earlier: impl Iterator<Item = String>,
    ) {
        let present = hidden.iter().filter(|column| column.position.is_some());
        let causes = present.flat_map(|column| column.suspected.iter().chain([column]));
        let names: Vec<_> = causes
            .flat_map(|cause| &cause.matched)
            .map(ToString::to_string)
            .chain(earlier)
            .collect();

        let mut matches = self.matches.lock().unwrap_or_else(PoisonError::into_inner);
        if names.is_empty() {
            matches.remove(table_id);
        } else {
            matches.insert(table_id.to_owned(), names);
        }
    }

    /// Returns the configured column patterns that match none of the qualified column `names`.
    ///
    /// Exclusions, masks, key columns and type rules are checked. A pattern that still hides a
    /// renamed column by its former name is not returned.
    pub fn unmatched(&self, names: &[String]) -> Vec<&str> {
        let mut names = names.to_vec();
        names.extend(
            self.matches.lock().unwrap_or_else(PoisonError::into_inner).values().flatten().cloned(),
        );
        let lists = self
            .masks
            .iter()
            .map(|(patterns, _)| patterns)
            .chain([&self.filter.exclude])
            .chain(&self.keys)
            .chain(self.types.column_patterns());
        lists.flat_map(|patterns| patterns.unmatched(&names)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::LogicalType;

    fn rules(pairs: &[(&str, &str)]) -> Result<ColumnRules, Problem> {
        ColumnRules::read(&pairs.iter().fold(Config::default(), |it, (k, v)| it.with(k, v)))
    }

    #[test]
    fn a_mask_wins_over_a_truncation() {
        let rules = rules(&[
            ("column.truncate.to.2.chars", r"s\.t\..*"),
            ("column.mask.with.3.chars", "S.T.a"),
        ]);
        let mask = |name, kind| {
            let mut column = ColumnSchema::new(name, kind, true);
            rules.as_ref().unwrap().apply("s.t", &mut column, None);
            column.mask
        };
        assert_eq!(mask("a", LogicalType::Text), Some(Mask::Constant("***".to_owned())));
        assert_eq!(mask("b", LogicalType::Binary), Some(Mask::Truncate(2)));
        assert_eq!(mask("b", LogicalType::Int32), None);
        let mut number = ColumnSchema::new("a", LogicalType::Int64, true);
        rules.as_ref().unwrap().apply("s.t", &mut number, None);
        assert!(number.is_excluded);
    }

    #[test]
    fn a_related_table_restricts_a_column_but_does_not_include_it() {
        let is_excluded = |key: &str, names: &[&str], related: &[&str]| {
            let owned =
                |names: &[&str]| names.iter().map(|it| (*it).to_owned()).collect::<Vec<_>>();
            let mut column = ColumnSchema::new("a", LogicalType::Text, true);
            let rules = rules(&[(key, "s.parent.a")]).unwrap();
            rules.apply_any(&owned(names), &owned(related), &mut column, None);
            column.is_excluded
        };
        assert!(is_excluded("column.exclude.list", &["s.t", "s.parent"], &[]));
        assert!(is_excluded("column.exclude.list", &["s.t"], &["s.parent"]));
        assert!(!is_excluded("column.include.list", &["s.t", "s.parent"], &[]));
        assert!(is_excluded("column.include.list", &["s.t"], &["s.parent"]));
    }

    #[test]
    fn key_columns_keep_the_order_of_the_setting() {
        let rules = rules(&[(KEY_COLUMNS, "s.u:a; (.*).t: c, a,c")]).unwrap();
        assert_eq!(rules.key("s.t", ["a", "b", "c"].into_iter()), Some(vec![2, 0]));
        assert_eq!(rules.key("s.v", ["a"].into_iter()), None);
    }

    #[test]
    fn an_invalid_rule_is_named() {
        for key in [
            "column.mask.with.many.chars",
            "column.mask.with.99999999999.chars",
            "column.mask.hash.CRC.with.salt.x",
            KEY_COLUMNS,
        ] {
            assert_eq!(rules(&[(key, "s.t.a")]).unwrap_err().key, key);
        }
    }
}
