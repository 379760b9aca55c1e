//! The `rules` attribute, which selects the records that a stream or webhook delivers.
//!
//! A record is not delivered if an exclude rule matches it. If there are include rules, at least
//! one of them must match.
//!
//! A record may lack the data that a rule tests. For example, an update may omit its unchanged
//! columns. Such a rule does not keep the record from being delivered.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::Value;

use super::condition::{ColumnCondition, Conditions, ListedValues, TestedRecord};
use crate::decode::{ChangeEvent, JournalField, Operation};
use crate::rules::comparison::FilterMatch;
use crate::rules::fields::{Fields, MAX_LIST_ITEMS, list, parse_attribute};
use crate::rules::lineage::{Aliases, DescribedTable, Lineage, existing};
use crate::rules::names::{fits, is_other_form};
use crate::rules::row_values::RowValues;
use crate::schema::SchemaAction;

const OPERATION_TYPES: [&str; 7] =
    ["DML", "INSERT", "UPDATE", "DELETE", "UPSERT", "TRUNCATE", "DDL"];

/// A stream's include and exclude rules. Clients' resume tokens depend on a hash of the serialized
/// rules.
#[derive(Clone, PartialEq, Debug, Default, Serialize)]
pub struct Rules(Vec<FilterRule>);

#[derive(Clone, PartialEq, Debug, Serialize)]
struct FilterRule {
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    action: RuleAction,
    filter: RuleFilter,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
enum RuleAction {
    Include,
    Exclude,
}

/// The conditions of an include or exclude rule. A record matches if it meets every condition that
/// is set. A condition that is a list is met if any item matches.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct RuleFilter {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    object_names: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    operation_types: Vec<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) column_values: BTreeMap<String, ListedValues>,
    #[serde(rename = "where", skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) conditions: Conditions,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    changed_columns: Vec<String>,
}

impl Rules {
    /// Parses a list of rules.
    ///
    /// # Errors
    /// Returns all problems in one message.
    pub fn from_json(list: &Value) -> Result<Self, String> {
        parse_attribute("rules", list, Self::parse)
    }

    /// Parses the `rules` attribute of a configuration.
    pub fn parse(fields: &mut Fields<'_>) -> Self {
        Self(fields.objects("rules", FilterRule::parse))
    }

    /// Returns true if there are no rules.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns true if a rule tests column values.
    pub fn tests_columns(&self) -> bool {
        self.0.iter().any(|rule| rule.filter.tests_columns())
    }

    /// Returns true if a rule selects rows by their values.
    pub fn filters_values(&self) -> bool {
        self.0.iter().any(|FilterRule { filter, .. }| {
            !filter.column_values.is_empty() || !filter.conditions.is_empty()
        })
    }

    /// Returns true if a rule selects changes by their kind or by the columns that they change.
    pub fn filters_changes(&self) -> bool {
        self.0.iter().any(|FilterRule { filter, .. }| {
            !filter.operation_types.is_empty() || !filter.changed_columns.is_empty()
        })
    }

    /// Returns the filters, each with its rule's number.
    pub(super) fn filters(&self) -> impl Iterator<Item = (usize, &RuleFilter)> {
        (1..).zip(self.0.iter().map(|rule| &rule.filter))
    }

    /// Returns false if the table's name alone makes the rules drop all of its records.
    pub(super) fn may_deliver(&self, table: &DescribedTable) -> bool {
        let filters = |action| {
            self.0.iter().filter(move |rule| rule.action == action).map(|rule| &rule.filter)
        };
        let covers_all_rows =
            |it: &&RuleFilter| !it.tests_columns() && it.operation_types.is_empty();
        // `max` is `None` without include rules, and `Some(false)` if none of them applies.
        filters(RuleAction::Include).map(|filter| filter.applies_to(table)).max() != Some(false)
            && !filters(RuleAction::Exclude)
                .filter(covers_all_rows)
                .any(|filter| filter.applies_to(table))
    }

    /// Returns the filters that apply to a table, each with its rule's number.
    pub(super) fn filters_of<'a>(
        &'a self,
        table: &'a str,
        aliases: &'a Aliases,
    ) -> impl Iterator<Item = (usize, &'a RuleFilter)> {
        self.filters().filter(move |(_, filter)| {
            filter.match_table(Some(table), Some(aliases)) == FilterMatch::Yes
        })
    }

    /// Returns the columns of a table that a rule tests. Without a description, it may have any.
    pub fn compared_columns<'a>(
        &'a self,
        table: &'a str,
        aliases: &'a Aliases,
    ) -> impl Iterator<Item = &'a str> {
        let names = self.filters_of(table, aliases).flat_map(|(_, filter)| filter.columns());
        names
            .map(|name| aliases.current_name(name))
            .filter(|name| aliases.description.is_none() || aliases.column(name).is_some())
    }

    /// Returns true if the rules can let snapshot rows of this table through.
    pub fn selects_table(&self, table: &str, aliases: Option<&Aliases>) -> bool {
        let matches = |filter: &RuleFilter| {
            let row = if filter.tests_columns() { FilterMatch::Perhaps } else { FilterMatch::Yes };
            filter
                .match_table(Some(table), aliases)
                .min(filter.has_type(Operation::SnapshotRow))
                .min(row)
        };
        let best_match = |action| {
            let rules = self.0.iter().filter(|rule| rule.action == action);
            rules.map(|rule| matches(&rule.filter)).max()
        };
        best_match(RuleAction::Include) != Some(FilterMatch::No)
            && best_match(RuleAction::Exclude) != Some(FilterMatch::Yes)
    }

    /// Returns a warning for each table name, column name or operation in a filter rule that
    /// matches nothing in `tables`.
    pub(super) fn unmatched(&self, tables: &[DescribedTable]) -> Vec<String> {
        let mut warnings = Vec::new();
        for (number, FilterRule { filter, action, .. }) in (1..).zip(&self.0) {
            let has_name = |pattern: &str, table: &DescribedTable| {
                filter
                    .table_names(&table.description.table, Some(&table.aliases))
                    .any(|name| fits(pattern, name))
            };
            let is_unknown = |name: &&String| !tables.iter().any(|table| has_name(name, table));
            let has_known_form = |name: &&String| {
                let mut others = filter.object_names.iter();
                others.any(|other| is_other_form(name, other) && !is_unknown(&other))
            };
            let names = filter.object_names.iter().filter(is_unknown);
            let names = names.filter(|name| !has_known_form(name));
            warnings.extend(names.map(|name| format!("{name} in rule {number} matches no table")));
            for pattern in filter.object_names.iter().filter(|pattern| !pattern.contains('*')) {
                warnings.extend(filter.lost_table(pattern, *action, tables).map(|table| {
                    format!(
                        "{pattern} in rule {number} no longer applies to {table}, which was detached \
                         or took another table's name, according to the records"
                    )
                }));
            }

            let selected_tables = || tables.iter().filter(|table| filter.applies_to(table));
            let is_unknown = |name: &&String| {
                !selected_tables()
                    .flat_map(|table| &table.description.columns)
                    .any(|column| column.name == **name)
            };

            let columns = filter.columns().filter(is_unknown);
            warnings
                .extend(columns.map(|name| format!("{name} in rule {number} matches no column")));
            if filter.operation_types == ["UPSERT"] {
                warnings.push(format!("UPSERT in rule {number} matches no operation"));
            }
        }
        warnings
    }

    /// Returns a warning for each included name that a rename has outdated.
    pub(super) fn outdated(&self, tables: &[DescribedTable]) -> Vec<String> {
        let mut warnings = Vec::new();
        for (number, rule) in (1..).zip(&self.0).filter(|(_, it)| it.action == RuleAction::Include)
        {
            for pattern in rule.filter.object_names.iter().filter(|it| !it.ends_with('*')) {
                warnings.extend(renamed_table(pattern, tables).map(|table| {
                    format!(
                        "rule {number} selects {table} by the former name {pattern}; update the name in \
                         the pipeline file, or in the rule"
                    )
                }));
            }
        }
        warnings
    }

    /// Returns a warning for each table that is included only by a former name, which another table
    /// has now. Whoever writes the rule after such a swap means only the other table.
    pub(super) fn ambiguous(&self, tables: &[DescribedTable]) -> Vec<String> {
        let rules = |action| (1..).zip(&self.0).filter(move |(_, rule)| rule.action == action);
        let has_name = |pattern: &str, table: &DescribedTable| {
            let parents = table.description.identity.parents.iter().map(|parent| &parent.table);
            parents.chain([&table.description.table]).any(|name| fits(pattern, name))
        };

        let included: Vec<(usize, _, _)> = rules(RuleAction::Include)
            .flat_map(|(number, FilterRule { filter, .. })| {
                filter.object_names.iter().map(move |pattern| (number, filter, pattern))
            })
            .collect();

        // An include rule without names includes every table anyway.
        if rules(RuleAction::Include).any(|(_, rule)| rule.filter.object_names.is_empty()) {
            return Vec::new();
        }

        let tables = existing(tables);
        let warning = |table: &&DescribedTable| {
            let name = table.description.table.as_str();
            let aliases = Some(&table.aliases);
            let is_excluded = rules(RuleAction::Exclude).any(|(_, FilterRule { filter, .. })| {
                !filter.object_names.is_empty()
                    && filter.match_table(Some(name), aliases) == FilterMatch::Yes
            });
            if is_excluded || included.iter().any(|(.., pattern)| has_name(pattern, table)) {
                return None;
            }

            let (number, _, pattern) = included.iter().find(|(_, filter, pattern)| {
                filter.table_names(name, aliases).any(|former| fits(pattern, former))
                    && tables.iter().any(|other| has_name(pattern, other))
            })?;
            Some(format!(
                "{pattern} in rule {number} also includes {name}, which once had that name; \
                 exclude or include {name} by name"
            ))
        };
        tables.iter().filter_map(warning).collect()
    }

    /// Returns false if the rules leave out the table to which a journal entry belongs.
    fn selects_journal_field(&self, field: &JournalField) -> bool {
        let names_table = |filter: &RuleFilter| {
            field
                .tables
                .iter()
                .any(|table| filter.match_table(Some(table), None) == FilterMatch::Yes)
        };
        let filters = |action| {
            self.0.iter().filter(move |rule| rule.action == action).map(|rule| &rule.filter)
        };
        let covers_all_rows = |it: &&RuleFilter| {
            !it.tests_columns() && it.has_type(Operation::Insert) == FilterMatch::Yes
        };
        // `max` is `None` without include rules, and `Some(false)` if none of them names the table.
        filters(RuleAction::Include).map(names_table).max() != Some(false)
            && !filters(RuleAction::Exclude).filter(covers_all_rows).any(names_table)
    }

    /// Returns true if the filter rules let a record through. `aliases` contains the other names of
    /// the record's table and columns, such as names before a rename.
    pub fn show(&self, change: &ChangeEvent<'_>, aliases: Option<&Aliases>) -> bool {
        if self.is_empty() {
            return true;
        }
        if JournalField::of(change).is_some_and(|field| !self.selects_journal_field(&field)) {
            return false;
        }

        let best_match = |action| {
            let aliases_for_ddl = ddl_aliases(change, aliases, action);
            let rules = self.0.iter().filter(|rule| rule.action == action);
            rules
                .map(|rule| rule.filter.matches(change, aliases_for_ddl.as_ref().or(aliases)))
                .max()
        };
        best_match(RuleAction::Include) != Some(FilterMatch::No)
            && best_match(RuleAction::Exclude) != Some(FilterMatch::Yes)
    }
}

/// Returns a table that `pattern` matches by a former name, unless some table has that name now.
fn renamed_table<'a>(pattern: &str, tables: &'a [DescribedTable]) -> Option<&'a str> {
    let mut renamed = None;
    for DescribedTable { description, aliases } in existing(tables) {
        let parents = description.identity.parents.iter().map(|parent| &parent.table);
        if parents.chain([&description.table]).any(|name| fits(pattern, name)) {
            return None;
        }
        if aliases.parents.iter().any(|name| fits(pattern, name)) {
            renamed = Some(description.table.as_str());
        }
    }
    renamed
}

/// Lets a list of tables that was updated after a rename select the unread records from before it.
///
/// Streams cannot do this, because their resume tokens require that a record is always judged alike.
pub fn add_later_names(rules: &Rules, lineage: &Lineage, aliases: &mut Aliases) {
    let Some(table) = aliases.description.clone() else { return };
    let patterns = |action| {
        let rules = rules.0.iter().filter(move |rule| rule.action == action);
        rules.flat_map(|rule| &rule.filter.object_names)
    };

    for name in lineage.later_names(&table) {
        let is_listed = patterns(RuleAction::Include)
            .any(|it| !it.ends_with('*') && fits(it, &name))
            && !patterns(RuleAction::Exclude).any(|pattern| fits(pattern, &name));
        if is_listed && name != table.table && !aliases.parents.contains(&name) {
            aliases.parents.push(name);
        }
    }
}

/// Returns the additional table names against which filter rules match a DDL record, such as the
/// partitioned parent table.
///
/// For include rules, the result also has the table's name before a rename, and the former parent
/// of a detached partition. A client that includes those names then still receives the DDL record.
fn ddl_aliases(
    change: &ChangeEvent<'_>,
    aliases: Option<&Aliases>,
    action: RuleAction,
) -> Option<Aliases> {
    let change = change.schema_change().ok()??;
    let mut parents: Vec<String> = change.parents.into_iter().map(|parent| parent.table).collect();
    parents.extend(aliases.into_iter().flat_map(|aliases| &aliases.parents).cloned());

    if action == RuleAction::Include {
        // Oracle's record of a rename carries the old name.
        parents.push(change.table);
        for step in change.actions {
            match step {
                SchemaAction::TableRenamed { from } | SchemaAction::ParentRenamed { from, .. } => {
                    parents.push(from)
                }
                SchemaAction::PartitionDetached { parents: former_parents } => {
                    parents.extend(former_parents.into_iter().map(|parent| parent.table));
                }
                _ => {}
            }
        }
    }
    Some(Aliases { parents, ..Aliases::default() })
}

impl FilterRule {
    fn parse(fields: &mut Fields<'_>) -> Self {
        let action = match fields.get("action").and_then(Value::as_str) {
            Some("exclude") => RuleAction::Exclude,
            Some("include") => RuleAction::Include,
            _ => {
                fields.wrong("action", "must be include or exclude");
                RuleAction::Include
            }
        };
        let filter = fields.get("filter").unwrap_or(&Value::Null);
        let filter = fields.object("filter", filter, RuleFilter::parse);
        Self { name: fields.text("name", 1..=64), action, filter }
    }
}

impl RuleFilter {
    fn parse(fields: &mut Fields<'_>) -> Self {
        let object_names = parse_string_list(fields, "objectNames");
        let operation_types = parse_string_list(fields, "operationTypes");
        let column_values = ListedValues::parse_all(fields);
        if !operation_types.iter().all(|name| OPERATION_TYPES.contains(&name.as_str())) {
            fields.wrong(
                "operationTypes",
                &format!("may contain only {}", OPERATION_TYPES.join(", ")),
            );
        }

        let conditions = ColumnCondition::parse_all(fields);
        let changed_columns = parse_string_list(fields, "changedColumns");
        let filter =
            Self { object_names, operation_types, column_values, conditions, changed_columns };
        if filter.object_names.is_empty()
            && filter.operation_types.is_empty()
            && !filter.tests_columns()
        {
            fields.wrong(
                "objectNames",
                "or operationTypes, columnValues, where or changedColumns must be specified",
            );
        }
        filter
    }

    /// Returns the columns by whose values the filter selects rows.
    pub(super) fn value_columns(&self) -> impl Iterator<Item = &String> {
        self.column_values.keys().chain(self.conditions.keys())
    }

    pub(super) fn columns(&self) -> impl Iterator<Item = &String> {
        self.value_columns().chain(&self.changed_columns)
    }

    fn tests_columns(&self) -> bool {
        self.columns().next().is_some()
    }

    /// Returns the table's columns that the filter can test only if the whole old row is logged.
    pub(super) fn old_values_needed<'a>(
        &'a self,
        aliases: &'a Aliases,
    ) -> impl Iterator<Item = &'a str> {
        let has_old_rows = [Operation::Update, Operation::Delete]
            .into_iter()
            .any(|operation| self.has_type(operation) == FilterMatch::Yes);
        self.columns().filter_map(move |name| {
            let column = aliases.column(aliases.current_name(name))?;
            (has_old_rows && !column.key).then_some(column.name.as_str())
        })
    }

    fn matches(&self, change: &ChangeEvent<'_>, aliases: Option<&Aliases>) -> FilterMatch {
        // A tombstone's aliases are those of all tables together, which only masks can use.
        let aliases = if change.operation == Operation::Tombstone { None } else { aliases };
        let result = self
            .match_table(change.qualified_table(), aliases)
            .min(self.has_type(change.operation));
        if result == FilterMatch::No || !self.tests_columns() {
            return result;
        }

        let rows = RowValues::of(change, aliases);
        let record = TestedRecord { rows, aliases, assumes_null: self.assumes_null(change) };
        result
            .min(record.passes(&self.conditions, ColumnCondition::test))
            .min(record.passes(&self.column_values, ListedValues::test))
            .min(record.changes_any(&self.changed_columns))
    }

    /// Returns the table names that the `objectNames` filter is compared with: the table's own name,
    /// the names of its partitioned parents, and their names before a rename.
    ///
    /// A filter that tests columns also keeps a table that has replaced another one or was detached.
    fn table_names<'a>(
        &self,
        table: &'a str,
        aliases: Option<&'a Aliases>,
    ) -> impl Iterator<Item = &'a str> + use<'a> {
        let parents = aliases.into_iter().flat_map(|aliases| &aliases.parents);
        let followed = if self.tests_columns() { aliases } else { None };
        let former = followed.into_iter().flat_map(|aliases| &aliases.former_tables);
        std::iter::once(table).chain(parents.chain(former).map(String::as_str))
    }

    /// Returns an existing table that `pattern` once matched and no longer does. For an include rule, returns `None`
    /// if the pattern still matches any table. For an exclude rule the loss matters anyway: the table is delivered.
    fn lost_table<'a>(
        &self,
        pattern: &str,
        action: RuleAction,
        tables: &'a [DescribedTable],
    ) -> Option<&'a str> {
        let mut lost = None;
        for DescribedTable { description, aliases } in existing(tables) {
            let table = description.table.as_str();
            if action == RuleAction::Include
                && self.table_names(table, Some(aliases)).any(|name| fits(pattern, name))
            {
                return None;
            }

            if aliases.former_tables.iter().any(|name| fits(pattern, name))
                && self.match_table(Some(table), Some(aliases)) == FilterMatch::No
            {
                lost = Some(table);
            }
        }
        lost
    }

    pub(super) fn applies_to(&self, table: &DescribedTable) -> bool {
        self.match_table(Some(&table.description.table), Some(&table.aliases)) == FilterMatch::Yes
    }

    /// Tests a table's names against `objectNames`. An unknown table is an uncertain match.
    fn match_table(&self, table: Option<&str>, aliases: Option<&Aliases>) -> FilterMatch {
        match table {
            _ if self.object_names.is_empty() => FilterMatch::Yes,
            Some(table) => self
                .table_names(table, aliases)
                .any(|name| self.object_names.iter().any(|pattern| fits(pattern, name)))
                .into(),
            None => FilterMatch::Perhaps,
        }
    }

    fn has_type(&self, operation: Operation) -> FilterMatch {
        let names: &[&str] = match operation {
            // Snapshot begin and end markers are filtered like snapshot rows.
            Operation::Insert
            | Operation::SnapshotRow
            | Operation::SnapshotBegin
            | Operation::SnapshotEnd => &["DML", "INSERT"],
            Operation::Update => &["DML", "UPDATE"],
            Operation::Delete | Operation::Tombstone => &["DML", "DELETE"],
            Operation::Truncate => &["DML", "TRUNCATE"],
            Operation::Ddl => &["DDL"],
            Operation::Gap => &["DML"],
        };

        let types = &self.operation_types;
        let has = |names: &[&str]| types.iter().any(|name| names.contains(&name.as_str()));
        if types.is_empty() || has(names) {
            FilterMatch::Yes
        } else if operation == Operation::Gap && has(&["INSERT", "UPDATE", "DELETE"]) {
            // A gap does not record which operation was skipped.
            FilterMatch::Perhaps
        } else {
            FilterMatch::No
        }
    }

    /// Returns true if a column that the table gets later counts as NULL in this record. A filter for
    /// any table may have passed earlier rows, and a delete may concern a row that has passed.
    pub(super) fn assumes_null(&self, change: &ChangeEvent<'_>) -> bool {
        change.operation == Operation::SnapshotRow
            || self.has_exact_names() && change.envelope.after.is_some()
    }

    pub(super) fn has_exact_names(&self) -> bool {
        !self.object_names.is_empty() && self.object_names.iter().all(|name| !name.contains('*'))
    }
}

fn parse_string_list(fields: &mut Fields<'_>, name: &'static str) -> Vec<String> {
    let Some(value) = fields.get(name) else { return Vec::new() };
    let texts = list(value)
        .and_then(|items| items.iter().map(|it| it.as_str().map(str::to_owned)).collect());
    texts.unwrap_or_else(|| {
        fields.wrong(name, &format!("must be a list of 1 to {MAX_LIST_ITEMS} strings"));
        Vec::new()
    })
}
