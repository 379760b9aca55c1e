//! The setting `when`, which selects the operations and changed columns that a destination or a
//! stream receives of each table. Its syntax is that of SQL's `CREATE TRIGGER`.
//!
//! It compares names and values as [`Rules`](crate::rules::Rules) do. Like them, it delivers a
//! record that lacks the data for a decision.
//!
//! A *trigger* is the setting's text for one table, such as `insert, update of status`. A table's
//! [`Aliases`] have the other names of the table and of its columns, so that a trigger survives a
//! rename.

use std::collections::BTreeMap;

use highwater_connector::{
    Config, ConfigKey, Importance, KeyType, Problem, keys, name_part, name_parts, nearest,
};
use serde::{Serialize, Serializer};

use crate::decode::{ChangeEvent, Operation};
use crate::rules::comparison::FilterMatch;
use crate::rules::lineage::{Aliases, DescribedTable, newest};
use crate::rules::names::{is_name_of, is_same_name};
use crate::rules::row_values::RowValues;

/// The name of the sink setting and of the stream attribute.
pub const WHEN: &str = "when";

/// The definition of the setting.
pub const WHEN_KEYS: &[ConfigKey] = {
    use Importance::Medium;
    use KeyType::String;
    &keys! {
        /// The operations of each table that are sent as events, as a JSON object such as
        /// {"orders": "insert, update of status"}. Other tables send everything.
        WHEN: String, Some(""), Medium;
    }
};

const OPERATIONS: [(&str, Operation); 4] = [
    ("insert", Operation::Insert),
    ("update", Operation::Update),
    ("delete", Operation::Delete),
    ("truncate", Operation::Truncate),
];

/// The triggers of a destination. The default selects everything.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct When(Vec<Trigger>);

/// The selected changes of one table.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Trigger {
    /// The table, as it was written. It appears in messages and in the stored setting.
    table: String,
    /// The operations, as they were written.
    text: String,
    /// `table` with the quotes that records use. It is compared with their names.
    name: String,
    operations: Vec<Operation>,
    /// The columns of `update of`. Without any, every update is selected.
    columns: Vec<String>,
}

/// The kinds of problem of a trigger.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WhenProblem {
    /// No table has the name.
    UnknownTable,
    /// The table lacks a column of `update of`, or the source hides it.
    UnknownColumn,
    /// `update of` needs old values that the source does not log for this qualified table.
    NoOldValues(String),
}

/// A problem of one table's trigger.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WhenFinding {
    /// The table, as `when` names it.
    pub table: String,
    /// The kind of problem.
    pub problem: WhenProblem,
    /// The cause and its effect.
    pub what: String,
}

impl When {
    /// Reads the setting in [`WHEN_KEYS`].
    ///
    /// # Errors
    /// If it is invalid.
    pub fn read(config: &Config) -> Result<Self, Problem> {
        Self::parse(config.text(WHEN)).map_err(|why| Problem::new(WHEN, why))
    }

    /// Parses the value of [`WHEN`], which may be empty.
    ///
    /// # Errors
    /// Continues a sentence about the setting.
    pub fn parse(json: &str) -> Result<Self, String> {
        let mut when = Self::default();
        if json.trim().is_empty() {
            return Ok(when);
        }

        let entries: BTreeMap<String, String> = serde_json::from_str(json).map_err(|_| {
            r#"must be an object such as {"orders": "insert, update of status"}"#.to_owned()
        })?;
        for (table, text) in &entries {
            when.add(table, text).map_err(|why| format!("is invalid for {table}: {why}"))?;
        }
        Ok(when)
    }

    /// Adds the trigger of one table.
    ///
    /// # Errors
    /// If the name or the text is invalid, or the table already has a trigger.
    pub fn add(&mut self, table: &str, text: &str) -> Result<(), String> {
        let trigger = Trigger::parse(table, text)?;
        if let Some(other) = self.0.iter().find(|other| other.overlaps(&trigger)) {
            return Err(format!("{} can be the same table", other.table));
        }

        self.0.push(trigger);
        self.0.sort_by(|one, other| one.table.cmp(&other.table));
        Ok(())
    }

    /// Returns the value of [`WHEN`].
    pub fn to_setting(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Returns true if everything is selected.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns true if a trigger has `update of`, which compares old values with new ones.
    pub fn needs_old_values(&self) -> bool {
        self.0.iter().any(|trigger| !trigger.columns.is_empty())
    }

    /// Returns true if a trigger tells an insert from an update, or one update from another. A
    /// source that polls sees only a row's present version, and can do neither.
    pub fn needs_every_write(&self) -> bool {
        self.needs_old_values()
            || self.0.iter().any(|Trigger { operations, .. }| {
                operations.contains(&Operation::Insert) != operations.contains(&Operation::Update)
            })
    }

    /// Returns each table as it was written, with the columns of its `update of`.
    pub fn tables(&self) -> impl Iterator<Item = (&str, &[String])> {
        self.0.iter().map(|trigger| (trigger.table.as_str(), trigger.columns.as_slice()))
    }

    /// Returns false for a change that its table's trigger leaves out. `change` is the source's
    /// record, before any shape. Schema changes, gaps and the rows of a snapshot always pass.
    pub fn show(&self, change: &ChangeEvent<'_>, aliases: Option<&Aliases>) -> bool {
        let Some(table) = change.qualified_table() else { return true };
        if OPERATIONS.iter().all(|(_, operation)| *operation != change.operation) {
            return true;
        }
        self.trigger_of(table, aliases).is_none_or(|trigger| trigger.fires(change, aliases))
    }

    /// Returns the warning for an update that passes because it lacks an old value.
    pub fn undecided(&self, change: &ChangeEvent<'_>, aliases: &Aliases) -> Option<String> {
        let table = change.qualified_table()?;
        if change.operation != Operation::Update {
            return None;
        }

        let trigger = self.trigger_of(table, Some(aliases))?;
        let column = trigger.first_non_key_column(aliases)?;
        (trigger.changes_listed_column(change, Some(aliases)) == FilterMatch::Perhaps)
            .then(|| no_old_values_warning(table, column))
    }

    /// Checks the triggers against the described tables. `lacks_old_rows` tells whether the source
    /// logs only the key of a qualified table's old rows.
    pub fn findings(
        &self,
        tables: &[DescribedTable],
        lacks_old_rows: &dyn Fn(&str) -> bool,
    ) -> Vec<WhenFinding> {
        let tables = newest(tables);
        let mut findings = Vec::new();
        for trigger in &self.0 {
            let mut is_known = false;
            for DescribedTable { description, aliases } in tables.iter().copied() {
                let table = description.table.as_str();
                if description.identity.is_dropped || !trigger.applies_to(table, Some(aliases)) {
                    continue;
                }

                is_known = true;
                findings.extend(trigger.unknown_column(table, aliases));
                if lacks_old_rows(table)
                    && let Some(column) = trigger.first_non_key_column(aliases)
                {
                    let problem = WhenProblem::NoOldValues(table.to_owned());
                    findings.push(trigger.finding(problem, no_old_values_warning(table, column)));
                }
            }

            if !is_known {
                let what = format!("`when` names {}, which matches no table", trigger.table);
                findings.push(trigger.finding(WhenProblem::UnknownTable, what));
            }
        }
        findings
    }

    /// Returns the trigger that has the table's present name, or else a parent's or a former one.
    fn trigger_of(&self, table: &str, aliases: Option<&Aliases>) -> Option<&Trigger> {
        let own = self.0.iter().find(|trigger| trigger.has_name(table));
        own.or_else(|| self.0.iter().find(|trigger| trigger.applies_to(table, aliases)))
    }
}

/// Writes the triggers as they were written. A stream's resume tokens depend on this form.
impl Serialize for When {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|trigger| (&trigger.table, &trigger.text)))
    }
}

fn no_old_values_warning(table: &str, column: &str) -> String {
    format!(
        "`when` has update of {column}, but the source does not log the old rows of {table}, so \
         updates that leave {column} alone are sent too; make the source log whole rows (on \
         PostgreSQL, with REPLICA IDENTITY FULL)"
    )
}

impl Trigger {
    fn parse(table: &str, text: &str) -> Result<Self, String> {
        let parts = name_parts(&table.trim().replace('`', "\""));
        // A `*` looks like a wildcard, and the worker would take `${` for a reference to a secret.
        if table.contains('*') || table.contains("${") || text.contains("${") {
            return Err("it cannot have a wildcard or a reference".to_owned());
        }
        if table.contains(char::is_control)
            || parts.is_empty()
            || parts.iter().any(String::is_empty)
        {
            return Err("the name is empty, or has a control character".to_owned());
        }

        let name = parts.iter().map(|part| name_part(part)).collect::<Vec<_>>().join(".");
        let mut trigger = Self {
            table: table.to_owned(),
            text: text.trim().to_owned(),
            name,
            operations: Vec::new(),
            columns: Vec::new(),
        };

        // An item is an operation, or `update of COLUMN`. After the latter, an item that is no
        // operation is another column.
        let mut is_in_columns = false;
        for item in items(text)? {
            match (item.first().and_then(|word| operation_named(word)), item.as_slice()) {
                (Some(Operation::Update), [_, of, column]) if of.eq_ignore_ascii_case("of") => {
                    trigger.add_operation(Operation::Update)?;
                    trigger.columns.push(unquoted(column));
                    is_in_columns = true;
                }
                (Some(operation), [_]) => {
                    trigger.add_operation(operation)?;
                    is_in_columns = false;
                }
                (None, [column]) if is_in_columns => trigger.columns.push(unquoted(column)),
                (_, []) => return Err("an operation is missing".to_owned()),
                _ => return Err(format!("{:.60} is not an operation", item.join(" "))),
            }
        }
        Ok(trigger)
    }

    fn add_operation(&mut self, operation: Operation) -> Result<(), String> {
        if self.operations.contains(&operation) {
            return Err("an operation is repeated".to_owned());
        }
        self.operations.push(operation);
        Ok(())
    }

    /// Returns true if the trigger names this qualified table, in any case.
    fn has_name(&self, table: &str) -> bool {
        is_name_of(&self.name, table)
    }

    /// Returns true if both triggers can name one table, as `orders` and `public.orders` do.
    fn overlaps(&self, other: &Self) -> bool {
        self.has_name(&other.name) || other.has_name(&self.name)
    }

    /// Returns true if the trigger names the table, a former name of it, or a partitioned parent.
    /// `Aliases::parents` has both kinds of other name.
    fn applies_to(&self, table: &str, aliases: Option<&Aliases>) -> bool {
        self.has_name(table)
            || aliases.is_some_and(|aliases| aliases.parents.iter().any(|it| self.has_name(it)))
    }

    /// Returns true if the change is sent. An update that cannot be decided is sent.
    fn fires(&self, change: &ChangeEvent<'_>, aliases: Option<&Aliases>) -> bool {
        self.operations.contains(&change.operation)
            && (change.operation != Operation::Update
                || self.changes_listed_column(change, aliases) != FilterMatch::No)
    }

    /// Tests whether an update changes a column of `update of`. The result is `Perhaps` if the
    /// record lacks a value that the comparison needs.
    fn changes_listed_column(
        &self,
        change: &ChangeEvent<'_>,
        aliases: Option<&Aliases>,
    ) -> FilterMatch {
        if self.columns.is_empty() {
            return FilterMatch::Yes;
        }

        let names = self
            .columns
            .iter()
            .map(|name| aliases.and_then(|aliases| present_name(aliases, name)).unwrap_or(name));
        RowValues::of(change, aliases).changes_any(names)
    }

    /// Returns a column of `update of` whose old value may be missing. The old value of a key
    /// column is always logged.
    fn first_non_key_column<'a>(&self, aliases: &'a Aliases) -> Option<&'a str> {
        let mut names = self.columns.iter().filter_map(|name| present_name(aliases, name));
        names.find(|name| aliases.column(name).is_some_and(|column| !column.key))
    }

    /// Reports the first column of `update of` that the table lacks, or that the source excludes.
    fn unknown_column(&self, table: &str, aliases: &Aliases) -> Option<WhenFinding> {
        let description = aliases.description.as_deref()?;
        // A partition that is published under its root's name is described without columns.
        if description.columns.is_empty() {
            return None;
        }

        let hidden = &description.identity.hidden;
        let column = self.columns.iter().find(|name| {
            present_name(aliases, name)
                .is_none_or(|name| hidden.iter().any(|it| it.is_excluded && it.name == name))
        })?;

        let names = description.columns.iter().map(|column| column.name.as_str());
        let intended = nearest(column, names).filter(|name| !is_same_name(name, column));
        let intended = intended.map(|name| format!("; did you mean {name}?")).unwrap_or_default();
        let what = format!(
            "`when` has update of {column}, but the source delivers no such column of {table}{intended}"
        );
        Some(self.finding(WhenProblem::UnknownColumn, what))
    }

    fn finding(&self, problem: WhenProblem, what: String) -> WhenFinding {
        WhenFinding { table: self.table.clone(), problem, what }
    }
}

/// Returns this version's name of a column, given in any case or as it was before a rename.
fn present_name<'a>(aliases: &'a Aliases, written: &str) -> Option<&'a str> {
    if let Some(column) = aliases.column(written) {
        return Some(column.name.as_str());
    }

    let mut names = aliases.description.as_deref()?.columns.iter().map(|it| it.name.as_str());
    names.find(|name| is_same_name(written, name)).or_else(|| {
        let (_, renamed) =
            aliases.renamed.iter().find(|(former, _)| is_same_name(written, former))?;
        aliases.column(renamed).map(|column| column.name.as_str())
    })
}

fn operation_named(word: &str) -> Option<Operation> {
    let known = OPERATIONS.iter().find(|(name, _)| name.eq_ignore_ascii_case(word));
    known.map(|(_, operation)| *operation)
}

fn unquoted(word: &str) -> String {
    match word.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        Some(name) => name.replace("\"\"", "\""),
        None => word.to_owned(),
    }
}

/// Splits a text into items at each comma and `or`, and each item into words. A word keeps its
/// quotes.
fn items(text: &str) -> Result<Vec<Vec<String>>, String> {
    let mut items = Vec::new();
    let mut item = Vec::new();
    let mut word = String::new();
    let mut is_quoted = false;

    // The added comma ends the last item.
    for letter in text.chars().chain([',']) {
        is_quoted ^= letter == '"';
        if is_quoted || letter != ',' && !letter.is_whitespace() {
            word.push(letter);
            continue;
        }

        let ended = std::mem::take(&mut word);
        if ended.eq_ignore_ascii_case("or") {
            items.push(std::mem::take(&mut item));
        } else if !ended.is_empty() {
            item.push(ended);
        }
        if letter == ',' {
            items.push(std::mem::take(&mut item));
        }
    }

    if is_quoted {
        return Err("a quote is not closed".to_owned());
    }
    if text.contains('*') {
        return Err("a column cannot have a wildcard".to_owned());
    }
    Ok(items)
}
