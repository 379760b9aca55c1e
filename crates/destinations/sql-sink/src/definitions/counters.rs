//! Writes the SQL that makes a target's sequences and identities continue after those of a source
//! whose connector reads its definitions. An operator runs that SQL at a cut-over by hand.

use std::collections::BTreeMap;

use highwater_connector::definitions::{Counter, Definitions, Name, Sequence, Table};
use highwater_connector::name_parts;
use highwater_database::Address;

use super::foreign::clamped;
use super::foreign_defaults::sequence_of;
use super::model::DefinitionCatalog;
use super::read_only;
use super::reader::CatalogSession;
use crate::error::Result;
use crate::shared::record::{TableName, source_table};
use crate::shared::sql::SinkDialect as _;
use crate::shared::types::Engine;

/// A table that a sink has written.
pub(crate) struct WrittenTable {
    /// The full name of its source table.
    pub(crate) source: String,
    /// Its name, in which the schema may be left out.
    pub(crate) target: String,
}

/// Returns the statements, and a comment for each counter that the target lacks. Changes nothing.
pub(crate) async fn statements(
    address: &Address,
    source: &Definitions,
    written: &[WrittenTable],
) -> Result<Vec<String>> {
    let copy_of = |table: &Table| {
        let Name { container, schema, name, .. } = &table.name;
        let database = container.as_ref().unwrap_or(&source.database);
        let is_copy = |own: &&WrittenTable| match &name_parts(&own.source)[..] {
            [.., own_database, own_schema, own_name] => {
                own_database.eq_ignore_ascii_case(database)
                    && own_schema == schema
                    && own_name == name
            }
            _ => false,
        };
        Some((table.name.clone(), source_table(&written.iter().find(is_copy)?.target)))
    };

    let names: BTreeMap<_, _> = source.tables.iter().filter_map(copy_of).collect();
    let mut session = read_only(address, "target").await?;
    let mut reader = CatalogSession::Separate(&mut session);
    let mut target = reader.empty_catalog().await?;
    reader.fill(&mut target, &names.values().cloned().collect::<Vec<_>>()).await?;
    Ok(CounterPlanner { source, target: &target, names: &names }.statements())
}

/// Finds the item named `name`, or else named as it in lower case.
fn find_by_name<'a, T>(
    items: impl Iterator<Item = &'a T> + Clone,
    name: &str,
    name_of: impl Fn(&T) -> &String,
) -> Option<&'a T> {
    let find = |name: String| items.clone().find(|item| *name_of(item) == name);
    find(name.to_owned()).or_else(|| find(name.to_lowercase()))
}

/// Returns `text` as an SQL comment. A line break in a name would end the comment.
fn comment(text: &str) -> String {
    format!("-- {}", text.replace(['\n', '\r'], " "))
}

fn missing_counter_comment(what: &str, counter: Counter) -> String {
    let next = counter.next.map_or("unknown".to_owned(), |next| next.to_string());
    comment(&format!("The target lacks {what}. Its next value is {next}."))
}

/// Returns the statement that makes a target's sequence continue after the source's `sequence`, or a
/// comment that says why there is none. `copy` is the target's name for it, if the target has it.
fn sequence_statement(sequence: &Sequence, copy: Option<&str>) -> String {
    let what = format!("sequence {}", sequence.name.dotted());
    let Some(copy) = copy else { return missing_counter_comment(&what, sequence.counter) };
    let Some(next) = sequence.counter.next else {
        return comment(&format!(
            "The source's value of {what} is unknown. Set the target's sequence by hand."
        ));
    };

    // A sequence beyond its last value is exhausted, or starts again if it cycles.
    let [minimum, maximum] = [sequence.minimum, sequence.maximum].map(clamped);
    let value = next.max(minimum).min(maximum);
    let is_used = value != next;
    format!("SELECT setval({}, {value}, {is_used});", Engine::Postgres.literal(copy))
}

struct CounterPlanner<'a> {
    source: &'a Definitions,
    target: &'a DefinitionCatalog,
    /// The target table of each source table.
    names: &'a BTreeMap<Name, TableName>,
}

impl CounterPlanner<'_> {
    fn statements(&self) -> Vec<String> {
        let mut statements = Vec::new();
        for table in self.source.tables.iter().filter(|table| table.is_captured) {
            for column in &table.columns {
                // In PostgreSQL the column keeps using the sequence, which is set below.
                let sequence = match self.target.engine {
                    Engine::MySql => {
                        sequence_of(&column.default, &table.name, &self.source.sequences)
                    }
                    Engine::Postgres => None,
                };
                let Some(counter) = column.identity.or(sequence.map(|own| own.counter)) else {
                    continue;
                };

                let what = format!("the counter of {}.{}", table.name.dotted(), column.name);
                let statement = self.column_statement(&table.name, &column.name, counter);
                if statement.is_some() && counter.next.is_none() {
                    statements.push(comment(&format!(
                        "The source's value of {what} is unknown. The next statement can reuse the values of deleted rows."
                    )));
                }
                statements
                    .push(statement.unwrap_or_else(|| missing_counter_comment(&what, counter)));
            }
        }

        for sequence in &self.source.sequences {
            let copy = self.target_sequence(&sequence.name);
            statements.push(sequence_statement(sequence, copy.as_deref()));
        }
        statements
    }

    fn column_statement(&self, table: &Name, column: &str, counter: Counter) -> Option<String> {
        let engine = self.target.engine;
        let table = self.target.table(self.names.get(table)?)?;
        let column = find_by_name(table.columns.iter(), column, |own| &own.name)?;
        let name = engine.qualified(&table.name);
        let descends = counter.increment < 0 && engine == Engine::Postgres;
        let next =
            if descends { counter.next.unwrap_or(-1) } else { counter.next.unwrap_or(1).max(1) };
        // The counter continues at `next`, or after the column's last value if that is further along.
        let furthest = if descends { "LEAST" } else { "GREATEST" };
        let last = if descends { "min" } else { "max" };

        if !column.has_counter() {
            return None;
        }

        // A row can have a value beyond the counter, if an application has supplied one.
        Some(match engine {
            // MySQL raises this number above the column's highest value.
            Engine::MySql => format!("ALTER TABLE {name} AUTO_INCREMENT = {next};"),
            Engine::Postgres => format!(
                "SELECT setval(pg_get_serial_sequence({}, {}), {furthest}({next}, {last}({})::numeric + {})::bigint, false) FROM {name};",
                engine.literal(&name),
                engine.literal(&column.name),
                engine.quoted(&column.name),
                counter.increment,
            ),
        })
    }

    /// Returns the name by which SQL refers to the target's copy of the sequence `name`.
    fn target_sequence(&self, name: &Name) -> Option<String> {
        // A sequence is in the schema to which the tables of its own schema went.
        let copy = self.names.iter().find(|(table, _)| table.schema == name.schema);
        let schema = copy.and_then(|(_, copy)| self.target.full_name(copy).schema);
        let in_schema = self.target.prerequisites.iter().filter(|own| {
            let is_beside = |schema: &String| own.schema == *schema;
            let has_same_name =
                [name.schema.clone(), name.schema.to_lowercase()].contains(&own.schema);
            own.kind == "sequence" && schema.as_ref().map_or(has_same_name, is_beside)
        });

        Some(find_by_name(in_schema, &name.name, |own| &own.name)?.references.concat())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sequence(name: &str, next: Option<i128>) -> Sequence {
        let mut sequence = Sequence::default();
        sequence.name.schema = "shop".to_owned();
        sequence.name.name = name.to_owned();
        sequence.counter = Counter::new(1, next);
        sequence.maximum = 99;
        sequence
    }

    #[test]
    fn an_unknown_value_is_told_from_a_missing_sequence() {
        assert_eq!(
            sequence_statement(&sequence("ids", Some(7)), Some("ids")),
            format!("SELECT setval({}, 7, false);", Engine::Postgres.literal("ids"))
        );
        assert_eq!(
            sequence_statement(&sequence("ids", None), Some("ids")),
            "-- The source's value of sequence shop.ids is unknown. Set the target's sequence by hand."
        );
    }

    #[test]
    fn a_line_break_in_a_name_does_not_end_a_comment() {
        assert_eq!(
            sequence_statement(&sequence("a\nb\rc", Some(7)), None),
            "-- The target lacks sequence shop.a b c. Its next value is 7."
        );
    }
}
