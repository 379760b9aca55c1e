//! Applies a source's present exclusions and masks to the records that it wrote before it had them
//! (rule R10). No I/O.
//!
//! Sinks, streams and replays of dead letters all read the trail through a [`HiddenBacklog`]. A column
//! counts under its newest name, as it does in the source.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use highwater_connector::{Column, HiddenColumn, TableDescription, TableKey, name_parts};

use super::dropped::excluded_column;
use super::{ColumnRedaction, ColumnRules, Mask};
use crate::decode::{ChangeEvent, Image, JournalField};
use crate::filter::{NameFilter, Patterns};
use crate::generated::Inputs;
use crate::schema::described_types::DescribedTypes;
use crate::schema::{ColumnSchema, LogicalType};

/// The effect of a [`HiddenBacklog`] on one record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Concealment {
    /// The record has nothing that the source hides.
    Unchanged,
    /// Columns were removed or masked.
    Edited,
    /// The record must not be delivered.
    LeftOut,
}

/// The parts of one table version that its records have, and that the source hides.
#[derive(Clone, PartialEq, Debug, Default)]
struct HiddenParts {
    is_left_out: bool,
    excluded: Vec<String>,
    masks: Vec<(String, Mask)>,
}

/// The values in a trail that its source has since begun to hide.
#[derive(Debug)]
pub struct HiddenBacklog {
    columns: ColumnRules,
    tables: NameFilter,
    /// The offset from which the source has written under its present rules.
    until: i64,
    versions: HashMap<TableKey, HiddenParts>,
}

impl HiddenBacklog {
    /// Decides about the `described` table versions, for the records before the offset `until`.
    pub fn new(
        columns: ColumnRules,
        excluded_tables: Patterns,
        described: &[TableDescription],
        until: i64,
    ) -> Self {
        let mut newest_by_id = HashMap::<&String, &TableDescription>::new();
        let mut newest_by_name = HashMap::<&String, &TableDescription>::new();
        for table in described {
            let holder = newest_by_name.entry(&table.table).or_insert(table);
            if holder.version < table.version {
                *holder = table;
            }

            let Some(id) = &table.identity.id else { continue };
            let newest = newest_by_id.entry(id).or_insert(table);
            if newest.identity.revision < table.identity.revision {
                *newest = table;
            }
        }

        let tables = NameFilter { exclude: excluded_tables, ..NameFilter::default() };
        let mut backlog = Self { columns, tables, until, versions: HashMap::new() };
        for table in described {
            let id = table.identity.id.as_ref();
            let newest = id.and_then(|id| newest_by_id.get(id)).copied().unwrap_or(table);
            // To exclude the table that a migration has set aside must not drop the changes that it
            // had under its former name.
            let is_replaced = newest_by_name[&table.table].identity.id.as_ref() != id;
            let parts = HiddenParts {
                is_left_out: backlog.excludes(if is_replaced { table } else { newest }),
                ..backlog.hidden_columns(table, newest)
            };
            backlog.versions.insert(table.key(), parts);
        }
        backlog
    }

    /// Returns true if both hide the same parts of the same table versions. `None` hides nothing.
    pub fn hide_the_same(one: Option<&Self>, other: Option<&Self>) -> bool {
        let [one, other] = [one, other].map(|backlog| {
            let versions = backlog.into_iter().flat_map(|backlog| &backlog.versions);
            let hidden = versions.filter(|(_, parts)| **parts != HiddenParts::default());
            BTreeMap::from_iter(hidden.map(|(key, parts)| ((&key.table, key.version), parts)))
        });
        one == other
    }

    /// Hides values in the record at `offset`.
    pub fn conceal(
        &self,
        offset: i64,
        key: Option<&[u8]>,
        value: &mut Option<Bytes>,
        headers: &mut Vec<(String, Bytes)>,
    ) -> Concealment {
        let Some(original) = value.as_deref().filter(|_| offset < self.until) else {
            return Concealment::Unchanged;
        };
        let Ok(event) = ChangeEvent::decode(offset, key, Some(original), headers) else {
            return Concealment::Unchanged;
        };
        let change = event.schema_change().ok().flatten();
        let table = change.as_ref().map(|it| it.table.as_str()).or(event.qualified_table());
        let Some(table) = table.map(str::to_owned) else { return Concealment::Unchanged };

        let version = change.as_ref().map(|it| it.version).or(event.hw.table_version);
        let table = TableKey { table, version: version.unwrap_or_default() };
        let described = self.versions.get(&table);
        let guessed;
        let parts = if let Some(parts) = described {
            parts
        } else {
            guessed = self.undescribed(&table.table, &event);
            &guessed
        };

        let field = JournalField::of(&event);
        let excluded_columns = &self.columns.filter.exclude;
        if parts.is_left_out || field.is_some_and(|it| !it.passes(&self.tables, excluded_columns)) {
            return Concealment::LeftOut;
        }
        // A statement can quote the values of a table that has no description yet.
        if *parts == HiddenParts::default() && (described.is_some() || event.envelope.ddl.is_none())
        {
            return Concealment::Unchanged;
        }

        let excludes = |name: &str| parts.excluded.iter().any(|excluded| excluded == name);
        let redaction = ColumnRedaction { excludes: &excludes, masks: &parts.masks };
        let Some((new_value, new_headers)) = redaction.apply(original, headers, &event, change)
        else {
            return Concealment::LeftOut;
        };
        *value = Some(new_value);
        *headers = new_headers;
        Concealment::Edited
    }

    /// Marks the hidden columns in a description, so that it matches the concealed records.
    pub fn describe(&self, table: &mut TableDescription) {
        let Some(parts) = self.versions.get(&table.key()) else { return };
        for (position, column) in table.columns.iter().enumerate() {
            let is_excluded = parts.excluded.contains(&column.name);
            if is_excluded || parts.masks.iter().any(|(name, _)| *name == column.name) {
                let hidden = &mut table.identity.hidden;
                hidden.retain(|other| other.position.is_none() || other.name != column.name);
                hidden.push(HiddenColumn { is_excluded, ..excluded_column(position, column) });
            }
        }
    }

    fn excludes(&self, table: &TableDescription) -> bool {
        rule_names(table).iter().any(|name| self.tables.exclude.matches(name))
    }

    /// Decides by the names in a record whose table version has no description.
    fn undescribed(&self, name: &str, event: &ChangeEvent<'_>) -> HiddenParts {
        let mut table = TableDescription { table: name.to_owned(), ..TableDescription::default() };
        let images = [event.envelope.before, event.envelope.after].into_iter().flatten();
        for (name, _) in images.filter_map(Image::parse).flat_map(|image| image.0) {
            table.columns.push(Column { name: name.into_owned(), ..Column::default() });
        }
        HiddenParts { is_left_out: self.excludes(&table), ..self.hidden_columns(&table, &table) }
    }

    /// Returns the columns that the present rules hide further than the version `table` does.
    fn hidden_columns(&self, table: &TableDescription, newest: &TableDescription) -> HiddenParts {
        let names = [rule_names(table), rule_names(newest)].concat();
        let types = DescribedTypes::of(table);
        // Only the former names of a hidden column count, because its rule may be gone.
        let remembered = newest.identity.hidden.iter().cloned();
        let remembered = remembered.map(|it| HiddenColumn { is_excluded: false, ..it }).collect();
        let rules = ColumnRules { remembered, ..self.columns.clone() };

        let mut parts = HiddenParts::default();
        let mut hidden_ids: Vec<&String> = Vec::new();
        let mut visible: Vec<&Column> = Vec::new();
        for column in table.columns.iter().filter(|column| !column.key) {
            let earlier = table.identity.hidden.iter().find(|it| it.name == column.name);
            if earlier.is_some_and(|it| it.is_excluded) {
                continue;
            }

            let described = types.column(column);
            let is_binary = matches!(described.logical, LogicalType::Binary | LogicalType::Opaque);
            let mut schema =
                ColumnSchema::new(newest_name(column, newest), described.logical, true);
            rules.apply_any(&names, &[], &mut schema, described.length);
            // Without an id, a description does not show whether the source has applied a mask.
            let is_clear = earlier.is_none() && table.identity.id.is_some();
            match schema.mask.filter(|_| is_clear) {
                Some(mask) if !is_binary => parts.masks.push((column.name.clone(), mask)),
                None if !schema.is_excluded => {
                    visible.push(column);
                    continue;
                }
                _ => parts.excluded.push(column.name.clone()),
            }
            hidden_ids.extend(&column.id);
        }

        // A generated column reveals the values that it reads.
        if !hidden_ids.is_empty() {
            visible.retain(|it| {
                Inputs::of_column(table, it).iter().any(|id| hidden_ids.contains(&id))
            });
            parts.excluded.extend(visible.into_iter().map(|column| column.name.clone()));
        }
        parts
    }
}

/// Returns a column's name in the newest version of its table, or its own if it was dropped.
fn newest_name<'a>(column: &'a Column, newest: &'a TableDescription) -> &'a str {
    let hidden = newest.identity.hidden.iter().map(|it| (&it.id, &it.name));
    let mut later = newest.columns.iter().map(|it| (&it.id, &it.name)).chain(hidden);
    later.find(|(id, _)| id.is_some() && **id == column.id).map_or(&column.name, |(_, name)| name)
}

/// Returns the names that rules match: those of the table and its parents, without quotes, and with
/// and without an Oracle container.
fn rule_names(table: &TableDescription) -> Vec<String> {
    let parents = table.identity.parents.iter().map(|parent| &parent.table);
    let mut names = Vec::new();
    for name in [&table.table].into_iter().chain(parents) {
        let parts = name_parts(name);
        names.push(parts.join("."));
        if let [_, schema, table] = &parts[..] {
            names.push(format!("{schema}.{table}"));
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use highwater_connector::Config;
    use serde_json::{Value, json};

    use super::*;

    const UNTIL: i64 = 10;

    /// Describes a table with the id 1, whose columns have their positions as ids.
    fn table(name: &str, version: u32, columns: [&str; 3]) -> TableDescription {
        let column = |(at, name): (usize, &str)| Column {
            name: name.to_owned(),
            source_type: "text".to_owned(),
            key: at == 0,
            id: Some(at.to_string()),
            ..Column::default()
        };
        let columns = columns.into_iter().enumerate().map(column).collect();
        let mut table =
            TableDescription { table: name.to_owned(), version, columns, ..Default::default() };
        table.identity.id = Some("1".to_owned());
        table.identity.revision = version;
        table
    }

    fn backlog(settings: (&str, &str), tables: &str, all: &[TableDescription]) -> HiddenBacklog {
        let rules = ColumnRules::read(&Config::default().with(settings.0, settings.1)).unwrap();
        HiddenBacklog::new(rules, Patterns::new(&[tables.to_owned()], false).unwrap(), all, UNTIL)
    }

    /// Returns the row that a reader gets for an insert into version 1 of `s.t`.
    fn row(backlog: &HiddenBacklog, offset: i64) -> Option<Value> {
        let after = json!({ "id": "1", "card": "4111", "note": "a" });
        let record =
            json!({ "op": "c", "after": after, "source": { "schema": "s", "table": "t" } });
        let mut value = Some(Bytes::from(record.to_string()));
        let hw = Bytes::from(r#"{"v":1,"g":"07","pos":"1","i":0,"tv":1}"#);
        let mut headers = vec![("hw".to_owned(), hw)];

        let concealment = backlog.conceal(offset, None, &mut value, &mut headers);
        let record: Value = serde_json::from_slice(&value.unwrap()).unwrap();
        (concealment != Concealment::LeftOut).then(|| record["after"].clone())
    }

    #[test]
    fn older_records_follow_the_present_rules() {
        let first = table("s.t", 1, ["id", "card", "note"]);
        let all = [first, table("s.t", 2, ["id", "pan", "note"])];
        let without_card = json!({ "id": "1", "note": "a" });
        let with_card = |card: &str| json!({ "id": "1", "card": card, "note": "a" });
        for (settings, expected) in [
            (("column.exclude.list", "s.t.pan"), without_card.clone()),
            (("column.include.list", "s.t.note"), without_card),
            (("column.include.list", "s.t.note,s.t.pan"), with_card("4111")),
            (("column.mask.with.3.chars", "s.t.pan"), with_card("***")),
            (("column.truncate.to.2.chars", "s.t.pan"), with_card("41")),
        ] {
            let backlog = backlog(settings, "s.other", &all);
            assert_eq!(row(&backlog, UNTIL - 1), Some(expected), "{settings:?}");
            assert_eq!(row(&backlog, UNTIL), Some(with_card("4111")), "{settings:?}");
        }
    }

    #[test]
    fn a_value_that_the_source_has_masked_is_not_masked_again() {
        let mut described = table("s.t", 1, ["id", "card", "note"]);
        let settings = ("column.mask.hash.SHA-256.with.salt.x", "s.t.card");
        let first = backlog(settings, "s.other", std::slice::from_ref(&described));
        assert!(!HiddenBacklog::hide_the_same(Some(&first), None));

        first.describe(&mut described);
        assert!(HiddenBacklog::hide_the_same(
            Some(&backlog(settings, "s.other", &[described])),
            None
        ));
    }

    #[test]
    fn a_record_without_a_description_loses_an_excluded_column() {
        let backlog = backlog(("column.exclude.list", "s.t.card"), "s.other", &[]);
        assert_eq!(row(&backlog, 0), Some(json!({ "id": "1", "note": "a" })));
    }

    #[test]
    fn an_excluded_table_is_left_out_unless_a_migration_has_replaced_it() {
        let columns = ["id", "card", "note"];
        let no_rules = ("column.exclude.list", "");
        let mut all = vec![table("s.t", 1, columns), table("s.t_old", 2, columns)];
        assert_eq!(row(&backlog(no_rules, "s.t_old", &all), 0), None);

        all.push(table("s.t", 2, columns));
        all[2].identity.id = Some("2".to_owned());
        assert!(row(&backlog(no_rules, "s.t_old", &all), 0).is_some());
        assert_eq!(row(&backlog(no_rules, "s.t", &all), 0), None);
    }
}
