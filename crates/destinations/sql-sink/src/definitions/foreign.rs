//! Converts the definitions that a source connector has read into a catalog, without I/O.
//!
//! Types and defaults keep the source's spelling. Columns, indexes and sequences get the names that
//! they have in the target, and sequences are written in PostgreSQL's syntax.

use highwater_connector::definitions::{
    self, Definitions, Delivery, ForeignKey, Index, Name, Sequence,
};

use super::foreign_defaults::{ROW_VERSION, is_null, sequence_of};
use super::model::{
    DefinedColumn, DefinedTable, DefinitionCatalog, IndexOrConstraint, ObjectKind, OtherObject,
    Prerequisite, SourceObjects,
};
use crate::shared::record::TableName;
use crate::shared::types::Engine;

pub(super) fn table_name(name: &Name) -> TableName {
    TableName { schema: Some(name.schema.clone()), table: name.name.clone() }
}

/// Limits a sequence's number to the range of PostgreSQL's sequences.
pub(super) fn clamped(number: i128) -> i128 {
    number.clamp(i64::MIN.into(), i64::MAX.into())
}

/// The choices of a sink that affect the conversion.
#[derive(Clone, Copy)]
pub(super) struct DefinitionConverter<'a> {
    pub(super) definitions: &'a Definitions,
    pub(super) target: Engine,
    pub(super) keeps_case: bool,
}

impl DefinitionConverter<'_> {
    pub(super) fn convert(self) -> SourceObjects {
        let Definitions { dialect, tables, sequences, others, .. } = self.definitions;
        let other = |own: &definitions::Other| OtherObject {
            kind: own.kind.clone(),
            name: own.name.clone(),
            table: own.table.as_ref().map(table_name),
            definition: own.definition.clone(),
            sql_mode: None,
        };

        let mut others: Vec<_> = others.iter().map(other).collect();
        let mut converted = Vec::new();
        let captured = || tables.iter().filter(|table| table.is_captured);
        for table in captured() {
            // The sink's records do not tell apart two tables of one name in different containers (Oracle's
            // pluggable databases, or SQL Server's databases). The search finds `table` itself too.
            let has_same_name = |own: &&definitions::Table| {
                own.name.name == table.name.name && own.name.schema == table.name.schema
            };
            match captured().filter(has_same_name).nth(1) {
                None => converted.push(self.table(table, &mut others)),
                Some(_) => others.push(OtherObject {
                    kind: "indexes and constraints of table".to_owned(),
                    name: table.name.dotted(),
                    definition: "another container has a table of the same name".to_owned(),
                    ..OtherObject::default()
                }),
            }
        }

        let prerequisites: Vec<_> = sequences.iter().map(|own| self.sequence(own)).collect();
        others.extend(sequences.iter().map(|own| OtherObject {
            kind: "sequence".to_owned(),
            name: own.name.dotted(),
            definition: sequence_options(own),
            ..OtherObject::default()
        }));

        let catalog = DefinitionCatalog {
            engine: Engine::Postgres,
            foreign: Some(*dialect),
            is_mariadb: false,
            default_schema: String::new(),
            tables: converted,
            prerequisites,
            collations: Vec::new(),
            unread: self.definitions.unread.clone(),
            has_unread_constraints: self.definitions.has_unread_constraints,
        };
        SourceObjects { catalog, others }
    }

    fn folded(self, name: &str) -> String {
        if self.keeps_case { name.to_owned() } else { name.to_lowercase() }
    }

    fn folded_list(self, names: &[String]) -> Vec<String> {
        names.iter().map(|name| self.folded(name)).collect()
    }

    fn sequence(self, sequence: &Sequence) -> Prerequisite {
        let Name { schema, name, .. } = &sequence.name;
        // A schema that has tables is renamed together with them.
        let mut tables = self.definitions.tables.iter();
        let has_tables = tables.any(|table| table.is_captured && table.name.schema == *schema);
        let schema = if has_tables { schema.clone() } else { self.folded(schema) };
        let name = self.folded(name);
        let reference = [&schema, &name].map(|part| Engine::Postgres.quoted(part)).join(".");
        Prerequisite {
            kind: "sequence".to_owned(),
            sql: format!("CREATE SEQUENCE {reference} {}", sequence_options(sequence)),
            references: vec![reference],
            schema,
            name,
            ..Prerequisite::default()
        }
    }

    fn table(self, source: &definitions::Table, others: &mut Vec<OtherObject>) -> DefinedTable {
        let name = table_name(&source.name);
        let mut columns = Vec::new();
        for column in &source.columns {
            match column.delivery {
                Delivery::Values | Delivery::Masked => columns.push(self.column(source, column)),
                Delivery::Uncaptured => others.push(OtherObject {
                    kind: "column without captured values".to_owned(),
                    name: format!("{name}.{}", column.name),
                    table: Some(name.clone()),
                    definition: match column.computed.as_str() {
                        "" => column.declared.clone(),
                        computed => format!("{} AS {computed}", column.declared),
                    },
                    sql_mode: None,
                }),
                _ => {}
            }
        }

        let indexes = source.indexes.iter().map(|index| self.index(source, index));
        let keys = source.foreign_keys.iter().map(|key| self.foreign_key(source, key));
        let objects = indexes.chain(keys).collect();
        DefinedTable {
            name,
            columns,
            key: self.folded_list(&source.key),
            objects,
            ..DefinedTable::default()
        }
    }

    fn column(self, table: &definitions::Table, source: &definitions::Column) -> DefinedColumn {
        let mut column = DefinedColumn {
            name: self.folded(&source.name),
            declared: source.declared.clone(),
            is_nullable: source.is_nullable,
            ..DefinedColumn::default()
        };
        let sequence = sequence_of(&source.default, &table.name, &self.definitions.sequences);
        if let Some(counter) = source.identity {
            column.identity = format!("IDENTITY INCREMENT BY {}", counter.increment);
        } else if column.is_row_version() {
            ROW_VERSION.clone_into(&mut column.default);
        } else if let Some(sequence) = sequence {
            let reference = self.sequence(sequence).references.concat();
            column.default = format!("nextval('{}')", reference.replace('\'', "''"));
        } else if !is_null(self.definitions.dialect, &source.default) {
            column.default.clone_from(&source.default);
        }

        let counter = source.identity.or(sequence.map(|own| own.counter));
        column.increment = counter.map(|own| own.increment).filter(|step| *step != 1);
        column
    }

    fn index(self, table: &definitions::Table, index: &Index) -> IndexOrConstraint {
        // Masked values can be equal where the source's differ. An index without columns is reported, not created.
        let is_copied = !(index.is_unique && has_masked(table, &index.columns));
        IndexOrConstraint {
            kind: if index.is_unique { ObjectKind::Unique } else { ObjectKind::Index },
            name: self.folded(&index.name),
            definition: index.definition.clone(),
            columns: if is_copied { self.folded_list(&index.columns) } else { Vec::new() },
            ..IndexOrConstraint::default()
        }
    }

    fn foreign_key(self, table: &definitions::Table, key: &ForeignKey) -> IndexOrConstraint {
        let timing = match (key.is_deferrable, key.is_deferred) {
            (_, true) => " DEFERRABLE INITIALLY DEFERRED",
            (true, false) => " DEFERRABLE",
            (false, false) => "",
        };
        let parent = self.definitions.tables.iter().find(|own| own.name == key.parent);

        // MySQL checks each row at once, and would reject transactions that the source accepts.
        let is_copied = (timing.is_empty() || self.target == Engine::Postgres)
            && !has_masked(table, &key.columns)
            && !parent.is_some_and(|parent| has_masked(parent, &key.parent_columns));
        let actions = format!("{}{timing}", key.actions);
        IndexOrConstraint {
            kind: ObjectKind::ForeignKey,
            name: self.folded(&key.name),
            definition: format!(
                "FOREIGN KEY ({}) REFERENCES {} ({}){actions}",
                key.columns.join(", "),
                key.parent.dotted(),
                key.parent_columns.join(", ")
            ),
            columns: if is_copied { self.folded_list(&key.columns) } else { Vec::new() },
            parent: table_name(&key.parent),
            parent_columns: self.folded_list(&key.parent_columns),
            actions,
            is_unvalidated: key.is_unvalidated,
            ..IndexOrConstraint::default()
        }
    }
}

fn has_masked(table: &definitions::Table, names: &[String]) -> bool {
    table.columns.iter().any(|own| own.delivery == Delivery::Masked && names.contains(&own.name))
}

/// Returns a sequence's options. They leave out its present value, so that a catalog changes only
/// when a definition does.
fn sequence_options(
    Sequence { counter, start, minimum, maximum, cycles, .. }: &Sequence,
) -> String {
    // Oracle keeps no first value, and PostgreSQL would start at a minimum far below zero.
    let ascends_through_one = *minimum < 1 && *maximum >= 1 && counter.increment > 0;
    let start = start.filter(|start| (*minimum..=*maximum).contains(start));
    let start = if ascends_through_one { start.or(Some(1)) } else { start };
    let start = start.map(|it| format!(" START WITH {}", clamped(it)));
    format!(
        "INCREMENT BY {} MINVALUE {} MAXVALUE {}{}{}",
        counter.increment,
        clamped(*minimum),
        clamped(*maximum),
        if *cycles { " CYCLE" } else { "" },
        start.unwrap_or_default()
    )
}

#[cfg(test)]
mod tests {
    use highwater_connector::Dialect;

    use super::*;

    /// Returns a table with a masked and an excluded column, a unique index and a deferred key.
    fn definitions() -> Definitions {
        let column = |(name, delivery): (&str, Delivery)| {
            let mut column = definitions::Column::default();
            (column.name, column.delivery) = (name.to_owned(), delivery);
            column
        };
        let mut table = definitions::Table::default();
        (table.name, table.is_captured) = (Name::new(None, "SHOP", "T"), true);
        let columns =
            [("ID", Delivery::Values), ("CARD", Delivery::Masked), ("PIN", Delivery::Excluded)];
        table.columns = columns.map(column).into();
        let mut index = Index::default();
        let mut key = ForeignKey::default();
        (index.is_unique, index.columns) = (true, vec!["CARD".to_owned()]);
        (key.is_deferred, key.columns) = (true, vec!["ID".to_owned()]);
        (table.indexes, table.foreign_keys) = (vec![index], vec![key]);
        let mut definitions = Definitions::new(Dialect::Oracle, "ORCL");
        definitions.tables.push(table);
        definitions
    }

    #[test]
    fn a_sequence_starts_where_the_source_says() {
        for (start, increment, ending) in [
            (Some(500), 1, "MAXVALUE 900 START WITH 500"),
            (Some(-5), -1, "MAXVALUE 900 START WITH -5"),
            (None, 1, "MAXVALUE 900 START WITH 1"),
            (Some(901), -1, "MAXVALUE 900"),
        ] {
            let mut sequence = Sequence::default();
            (sequence.minimum, sequence.maximum) = (-900, 900);
            (sequence.start, sequence.counter.increment) = (start, increment);
            assert!(
                sequence_options(&sequence).ends_with(ending),
                "{}",
                sequence_options(&sequence)
            );
        }
    }

    #[test]
    fn an_object_that_would_reject_the_copys_rows_is_only_listed() {
        for (target, key_columns) in [(Engine::Postgres, &["id"][..]), (Engine::MySql, &[])] {
            let definitions = &definitions();
            let source = DefinitionConverter { definitions, target, keeps_case: false }.convert();
            let DefinedTable { columns, objects, .. } = &source.catalog.tables[0];
            assert_eq!(columns.iter().map(|it| &*it.name).collect::<Vec<_>>(), ["id", "card"]);
            assert!(objects[0].columns.is_empty());
            assert_eq!(objects[1].columns, key_columns);
        }
    }

    #[test]
    fn an_ascending_sequence_does_not_start_below_one() {
        let definitions = &definitions();
        let converter =
            DefinitionConverter { definitions, target: Engine::Postgres, keeps_case: true };
        for (increment, minimum, maximum, expected) in
            [(1, i128::MIN, 9, true), (1, 5, 9, false), (1, -9, -1, false), (-1, -9, 9, false)]
        {
            let mut sequence = Sequence::default();
            sequence.counter.increment = increment;
            (sequence.minimum, sequence.maximum) = (minimum, maximum);
            let sql = converter.sequence(&sequence).sql;
            assert_eq!(sql.ends_with(" START WITH 1"), expected, "{sql}");
        }
    }

    #[test]
    fn tables_of_one_name_in_two_containers_are_only_listed() {
        let mut definitions = definitions();
        definitions.tables.push(definitions.tables[0].clone());
        definitions.tables[1].name.container = Some("PDB2".to_owned());
        let definitions = &definitions;
        let target = Engine::Postgres;
        let source = DefinitionConverter { definitions, target, keeps_case: true }.convert();
        assert_eq!((source.catalog.tables.len(), source.others.len()), (0, 2));
    }
}
