//! The `masks` attribute: columns whose values are hidden from all readers.

use std::collections::BTreeSet;

use serde::Serialize;
use serde_json::Value;
use serde_json::value::RawValue;

use crate::decode::ChangeEvent;
use crate::rules::fields::{Fields, parse_attribute};
use crate::rules::lineage::{Aliases, DescribedTable, present};
use crate::rules::names::{fits, is_other_form};
use crate::rules::shape::text_of;
use crate::rules::warning::Warning;
use crate::schema::SchemaAction;

/// The closing words of the warning that a column mask or filter rule matches no table or column.
pub(super) const DELIVERED_SO_FAR: &str = "that the source has delivered so far";

/// Maximum number of table names listed in a warning.
const MAX_NAMES_IN_WARNING: usize = 5;

/// The mask of a column that is generated from a masked one. Its last characters can be any part
/// of the masked value, so it keeps none.
static FULL_MASK: Mask = Mask {
    table: String::new(),
    column: String::new(),
    keep_last: 0,
    remove: false,
    optional: false,
};

/// Lists the first few of some names for a warning. Returns `None` if there are none.
pub(super) fn list_first_names<'a>(names: impl Iterator<Item = &'a str>) -> Option<String> {
    let names = Vec::from_iter(BTreeSet::from_iter(names));
    let more = if names.len() > MAX_NAMES_IN_WARNING { " and others" } else { "" };
    Some(names.chunks(MAX_NAMES_IN_WARNING).next()?.join(", ") + more)
}

/// The masks of a stream or webhook.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Masks(Vec<Mask>);

impl Masks {
    /// Parses a list of masks.
    ///
    /// # Errors
    /// Returns all problems in one message.
    pub fn from_json(list: &Value) -> Result<Self, String> {
        parse_attribute("masks", list, Self::parse)
    }

    /// Parses the `masks` attribute of a configuration.
    pub fn parse(fields: &mut Fields<'_>) -> Self {
        Self(fields.objects("masks", Mask::parse))
    }

    /// Returns true if there are no masks.
    #[inline]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the masks without `optional`, which changes only their warnings.
    #[must_use]
    pub fn as_required(&self) -> Self {
        Self(self.0.iter().map(|mask| Mask { optional: false, ..mask.clone() }).collect())
    }

    /// Returns true if a mask may apply to a column of the table.
    #[inline]
    pub fn cover_table(&self, table: Option<&str>, aliases: Option<&Aliases>) -> bool {
        self.0.iter().any(|mask| mask.covers_table(table, aliases))
    }

    pub(super) fn unmatched(&self, tables: &[DescribedTable]) -> Vec<String> {
        let masks = self.0.iter().filter(|mask| !self.has_matching_form(mask, tables));
        masks.filter_map(|mask| mask.unmatched(tables)).collect()
    }

    /// Returns true if a mask for the same column matches under the other form of its table's name.
    fn has_matching_form(&self, mask: &Mask, tables: &[DescribedTable]) -> bool {
        self.0.iter().any(|other| {
            other.column == mask.column
                && is_other_form(&mask.table, &other.table)
                && other.unmatched(tables).is_none()
        })
    }

    /// Returns the mask that hides a column's values, if any. If several masks match, returns the
    /// one that leaves the fewest characters visible.
    pub fn find(
        &self,
        table: Option<&str>,
        aliases: Option<&Aliases>,
        column: &str,
    ) -> Option<&Mask> {
        let masks = self.0.iter().filter(|mask| mask.covers(table, aliases, column));
        let strictest = masks.clone().min_by_key(|mask| mask.keep_last)?;
        if !aliases.is_some_and(|aliases| aliases.is_generated(column)) {
            return Some(strictest);
        }

        // A generated column is hidden entirely, unless a mask matches its own name.
        let own = masks.filter(|mask| mask.covers_column(table, column));
        Some(own.min_by_key(|mask| mask.keep_last).unwrap_or(&FULL_MASK))
    }

    /// Warns about each key column that is masked only because it is generated from a masked one.
    /// That can begin without a change of the masks, so the positions of shards stay valid.
    pub fn generated_keys(&self, tables: &[DescribedTable]) -> Vec<Warning> {
        let mut warnings = Vec::new();
        for DescribedTable { description, aliases } in present(tables) {
            let table = description.table.as_str();
            for key in description.key_columns() {
                if self.find(Some(table), Some(aliases), key) == Some(&FULL_MASK) {
                    let what = format!(
                        "key column {key} of {table} is generated from a masked column, so it is \
                         masked too and no longer decides a row's shard; add a mask that names it, \
                         then start any shards again with begin=snapshot"
                    );
                    warnings.push(Warning::new(Warning::SHARD_KEY, what));
                }
            }
        }
        warnings
    }

    /// Returns true if a column is left out of rows. A key column is only masked, because a reader
    /// would take rows with the same remaining key for one row.
    pub fn removes(&self, table: Option<&str>, aliases: Option<&Aliases>, column: &str) -> bool {
        self.0.iter().any(|mask| mask.remove && mask.covers(table, aliases, column))
            && aliases.and_then(|aliases| aliases.column(column)).is_some_and(|column| !column.key)
    }

    /// Returns the JSON of a DDL record's statement. It is null if there are masks, because a
    /// statement can quote the values of any table.
    pub fn statement<'a>(&self, change: &ChangeEvent<'a>) -> &'a str {
        change.envelope.ddl.filter(|_| self.is_empty()).map_or("null", RawValue::get)
    }

    /// Returns the JSON of a DDL record's schema change. If there are masks, partition bounds are
    /// omitted, because they are column values.
    pub fn schema_change(&self, change: &ChangeEvent<'_>) -> Option<String> {
        if self.is_empty() {
            return change.envelope.schema_change.map(|json| json.get().to_owned());
        }

        let mut shown = change.schema_change().ok()??;
        let former_parents = shown.actions.iter_mut().filter_map(|action| match action {
            SchemaAction::PartitionDetached { parents } => Some(parents),
            _ => None,
        });
        for parent in former_parents.flatten().chain(&mut shown.parents) {
            parent.bounds = None;
        }
        serde_json::to_string(&shown).ok()
    }
}

/// One entry of a stream's `masks` attribute. Its table and column patterns select the values that
/// are replaced by `****`.
///
/// Resume tokens contain a hash of this struct's JSON. Renaming a field would therefore invalidate
/// the tokens that clients have saved.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Mask {
    table: String,
    column: String,
    /// The number of trailing characters that stay visible.
    keep_last: usize,
    /// Whether the column is left out instead.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    remove: bool,
    /// Whether the column need not exist yet.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    optional: bool,
}

impl Mask {
    fn parse(fields: &mut Fields<'_>) -> Self {
        let column = fields.text("column", 1..=512).unwrap_or_else(|| {
            fields.wrong("column", "must name the column to mask");
            String::new()
        });
        let table = fields.text("table", 1..=512).unwrap_or_else(|| "*".to_owned());
        if !table.contains(['.', '*']) {
            fields.wrong(
                "table",
                "must be qualified, such as public.customers; an unqualified name would mask nothing",
            );
        }

        let keep_last = fields.integer("keepLast", 0..=64, 0) as usize;
        let remove = fields.flag("remove", false);
        if remove && keep_last > 0 {
            fields.wrong("keepLast", "cannot be combined with remove");
        }
        Self { table, column, keep_last, remove, optional: fields.flag("optional", false) }
    }

    /// Returns true if the mask's table pattern matches the table's name or another of its names,
    /// such as one before a rename. A record without a table name matches every mask.
    fn covers_table(&self, table: Option<&str>, aliases: Option<&Aliases>) -> bool {
        table_names(table, aliases).any(|table| table.is_none_or(|table| fits(&self.table, table)))
    }

    /// Returns true if the mask applies to a column. Alternative names of the column and of its
    /// table, such as names before a rename, are matched too.
    fn covers(&self, table: Option<&str>, aliases: Option<&Aliases>, column: &str) -> bool {
        let others = aliases.and_then(|aliases| aliases.columns.get(column)).into_iter().flatten();
        let mut names = std::iter::once(column).chain(others.map(String::as_str));
        self.covers_table(table, aliases)
            && names.any(|name| {
                table_names(table, aliases).any(|table| self.covers_column(table, name))
            })
    }

    /// Returns true if the mask's column pattern matches `column`. The pattern may include a table
    /// name, such as `public.customers.card` or `customers.card`.
    fn covers_column(&self, table: Option<&str>, column: &str) -> bool {
        let is_qualified = |(qualifier, name): (&str, &str)| {
            let fits_table =
                |table| fits(qualifier, table) || fits(&format!("*.{qualifier}"), table);
            fits(name.trim_matches('"'), column) && table.is_none_or(fits_table)
        };

        // In a pipeline file, the question mark may have been meant as a part of the name.
        let is_marked =
            self.optional && column.strip_suffix('?').is_some_and(|name| fits(&self.column, name));
        is_marked
            || fits(&self.column, column)
            || self.column.rsplit_once('.').is_some_and(is_qualified)
    }

    /// Returns a warning if the mask covers no column of these tables. An optional one needs only
    /// its table.
    fn unmatched(&self, tables: &[DescribedTable]) -> Option<String> {
        let covers = |DescribedTable { description, aliases }: &DescribedTable| {
            let name = Some(description.table.as_str());
            self.optional && self.covers_table(name, Some(aliases))
                || description
                    .columns
                    .iter()
                    .any(|column| self.covers(name, Some(aliases), &column.name))
        };
        if tables.iter().any(covers) {
            return None;
        }

        let Self { table, column, .. } = self;
        let warning = format!(
            "the mask for column {column} of table {table} matches no column {DELIVERED_SO_FAR}"
        );
        let exposed = tables.iter().map(|table| &table.description).filter(|table| {
            table.columns.iter().any(|column| self.covers_column(None, &column.name))
        });
        let Some(names) = list_first_names(exposed.map(|table| table.table.as_str())) else {
            return Some(warning);
        };

        Some(format!(
            "{warning}; it does not hide that column in {names}; to hide it there, give the \
             mask only the column's name"
        ))
    }

    /// Replaces a JSON value with `****` followed by its last `keep_last` characters. If that would
    /// reveal more than half of the value, returns only `****`. Null stays null.
    pub fn apply(&self, json: &str) -> Value {
        let Some(text) = text_of(json) else { return Value::Null };
        let length = text.chars().count();
        let visible_length = if length >= 2 * self.keep_last { self.keep_last } else { 0 };
        "****".chars().chain(text.chars().skip(length - visible_length)).collect::<String>().into()
    }
}

/// Returns the table names that a mask is matched against: `table` itself, followed by its other
/// names, such as those before a rename.
fn table_names<'a>(
    table: Option<&'a str>,
    aliases: Option<&'a Aliases>,
) -> impl Iterator<Item = Option<&'a str>> {
    let others = aliases.into_iter().flat_map(|aliases| &aliases.tables).map(String::as_str);
    std::iter::once(table).chain(others.filter(move |name| Some(*name) != table).map(Some))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::json::tests::orders;

    #[test]
    fn an_unmatched_mask_names_the_tables_that_show_its_column() {
        let tables = [orders("numeric")];
        let warning = |table: &str, column: &str| {
            Mask {
                table: table.into(),
                column: column.into(),
                keep_last: 0,
                remove: false,
                optional: false,
            }
            .unmatched(&tables)
        };
        for (table, column) in [("public.parent", "total"), ("*", "public.parent.total")] {
            assert!(
                warning(table, column).unwrap().contains("not hide that column in public.orders")
            );
        }
        assert!(warning("public.parent", "card").unwrap().ends_with(DELIVERED_SO_FAR));
        assert_eq!(warning("*", "total"), None);
    }
}
