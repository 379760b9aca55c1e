//! Plans the statements that bring a target table to its wanted definition, without I/O.

mod printed;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use self::printed::PrintedObject;
use super::model::{
    DefinedColumn, DefinedTable, DefinitionCatalog, IndexOrConstraint, ObjectKind, Omission, Reason,
};
use super::wanted::plain;
use crate::shared::evolve::PreparedTable;
use crate::shared::record::TableName;
use crate::shared::sql::SinkDialect as _;
use crate::shared::types::Engine;

/// A stored record of the indexes, constraints, defaults and generated columns that Highwater
/// created or adopted in one target table. Highwater never removes anything that is not listed here.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct CreatedObjects {
    /// The name of the source table. It is used only until the sink has stored a `Mapping` for the
    /// table.
    pub(super) source: TableName,
    /// The name of the target table. It is used only until the sink has stored a `Mapping` for the
    /// table.
    pub(super) target: TableName,
    /// The definition of each index and constraint, by [`IndexOrConstraint::key`].
    pub(super) objects: BTreeMap<String, String>,
    /// The same objects as the target last printed them, which reveals one that the operator has replaced.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) printed: BTreeMap<String, PrintedObject>,
    /// The default expressions that Highwater has set, by column name.
    pub(super) defaults: BTreeMap<String, String>,
    pub(super) generated: BTreeMap<String, Expression>,
    /// The quoted names of the partitions.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) partitions: BTreeSet<String>,
    /// Whether columns may get other types for foreign keys and counters. The records of earlier
    /// releases lack it, so an upgrade rewrites no table.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) may_retype: bool,
    /// The columns that an adopted table had. They replace its `Mapping` until the first record.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) adopted_columns: Vec<String>,
    /// The source table from which a copy was created before the pipeline started.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) prepared: Option<PreparedTable>,
}

/// The expression of a generated column, as the source's catalog prints it and as the target's
/// catalog prints it. The two texts can differ.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Expression {
    pub(super) source: String,
    /// The expression as the target's catalog prints it. Empty until that catalog has been read.
    pub(super) target: String,
}

/// A column default or generation expression to record in [`CreatedObjects`] once its DDL statement has
/// succeeded.
#[derive(Clone, Debug)]
pub(super) enum CreatedEffect {
    Default { column: String, default: String },
    Generated { column: String, expression: String },
}

/// A planned DDL statement for the target database.
#[derive(Clone, Debug, Default)]
pub(super) struct DdlChange {
    /// The kind of database object that the statement changes, such as `foreign key`. It is
    /// reported if the statement fails.
    pub(super) kind: String,
    pub(super) name: String,
    /// The prefix `ALTER TABLE NAME `. It is set if `text` is a clause that can share one statement
    /// with other clauses.
    pub(super) start: String,
    pub(super) text: String,
    pub(super) effect: Option<CreatedEffect>,
    /// A fallback statement to run if this statement fails, so that the table does not get wrong
    /// values.
    pub(super) otherwise: Option<String>,
    /// The column that the statement retypes or drops. Views that use the column can block the
    /// statement.
    pub(super) column: Option<String>,
    /// The column that the statement makes NOT NULL.
    pub(super) required_column: Option<String>,
    /// The `sql_mode` under which MySQL must create a routine or a trigger.
    pub(super) sql_mode: Option<String>,
}

impl DdlChange {
    pub(super) fn new(kind: &str, name: &str, text: String) -> Self {
        Self { kind: kind.to_owned(), name: name.to_owned(), text, ..Self::default() }
    }

    pub(super) fn sql(&self) -> String {
        format!("{}{}", self.start, self.text)
    }

    pub(super) fn omitted(self, reason: Reason) -> Omission {
        Omission { reason, definition: self.sql(), kind: self.kind, name: self.name }
    }
}

/// Builds the DDL statements that alter one existing target table.
#[derive(Clone, Copy)]
pub(super) struct TableEditor<'a> {
    pub(super) target: &'a DefinitionCatalog,
    pub(super) table: &'a DefinedTable,
}

impl TableEditor<'_> {
    fn quoted(&self) -> String {
        self.target.engine.qualified(&self.table.name)
    }

    fn clause(&self, kind: &str, name: &str, text: String) -> DdlChange {
        let start = format!("ALTER TABLE {} ", self.quoted());
        DdlChange { start, ..DdlChange::new(kind, &format!("{name} of {}", self.table.name), text) }
    }

    pub(super) fn drop_column(&self, column: &DefinedColumn) -> DdlChange {
        let text = format!("DROP COLUMN {}", self.target.engine.quoted(&column.name));
        DdlChange { column: Some(column.name.clone()), ..self.clause("column", &column.name, text) }
    }

    /// Returns the statement that makes a generated column an ordinary one with the same values.
    pub(super) fn stop_generating(&self, column: &DefinedColumn) -> DdlChange {
        let engine = self.target.engine;
        let text = match engine {
            _ if column.generated.ends_with("VIRTUAL") => return self.drop_column(column),
            Engine::Postgres => format!("ALTER {} DROP EXPRESSION", engine.quoted(&column.name)),
            Engine::MySql => format!(
                "MODIFY {}",
                DefinedColumn { generated: String::new(), ..column.clone() }.definition(engine)
            ),
        };
        self.clause("column", &column.name, text)
    }

    /// Returns the statements that change a column's type, NOT NULL, default and identity.
    pub(super) fn alter_column(&self, old: &DefinedColumn, new: &DefinedColumn) -> Vec<DdlChange> {
        let engine = self.target.engine;
        let mut effect = None;
        if old.default != new.default {
            effect = Some(CreatedEffect::Default {
                column: new.name.clone(),
                default: new.default.clone(),
            });
        }
        let clause = |kind: &str, text: String| self.clause(kind, &old.name, text);
        if engine == Engine::MySql {
            let text = new.definition(engine);
            let change =
                DdlChange { effect, ..clause("definition of column", format!("MODIFY {text}")) };
            return if text == old.definition(engine) { Vec::new() } else { vec![change] };
        }

        let name = engine.quoted(&old.name);
        let mut changes = Vec::new();
        let alter = |kind: &str, text: &str| clause(kind, format!("ALTER {name} {text}"));
        let is_retyped = !new.has_type_of(old);
        if !old.identity.is_empty() && new.identity.is_empty() {
            changes.push(alter("identity of column", "DROP IDENTITY"));
        }

        if !old.default.is_empty() && (new.default.is_empty() || is_retyped) {
            changes.push(DdlChange {
                effect: if new.default.is_empty() { effect.clone() } else { None },
                ..alter("default of column", "DROP DEFAULT")
            });
        }

        if is_retyped {
            let DefinedColumn { declared, collation, .. } = new;
            let using = if old.generated.is_empty() {
                format!(" USING {name}::text::{declared}")
            } else {
                String::new()
            };
            let text = format!("TYPE {declared}{collation}{using}");
            changes.push(DdlChange {
                column: Some(old.name.clone()),
                ..alter("type of column", &text)
            });
        }

        if old.is_nullable != new.is_nullable {
            let kind = "NOT NULL of column";
            changes.push(if new.is_nullable {
                alter(kind, "DROP NOT NULL")
            } else {
                DdlChange { required_column: Some(old.name.clone()), ..alter(kind, "SET NOT NULL") }
            });
        }

        if !new.default.is_empty() && (effect.is_some() || is_retyped) {
            changes.push(DdlChange {
                effect,
                ..alter("default of column", &format!("SET DEFAULT {}", new.default))
            });
            if !new.sequence.is_empty() {
                let sql =
                    format!("ALTER SEQUENCE {} OWNED BY {}.{name}", new.sequence, self.quoted());
                changes.push(DdlChange::new("owner of sequence", &new.sequence, sql));
            }
        }

        if old.identity.is_empty() && !new.identity.is_empty() {
            changes.push(alter("identity of column", &format!("ADD {}", new.identity)));
        }
        changes
    }

    /// Returns the statement that adds a generated column, or replaces a column with it.
    fn generate(&self, column: &DefinedColumn) -> DdlChange {
        let engine = self.target.engine;
        let mut text = format!("ADD COLUMN {}", column.definition(engine));
        let mut otherwise = None;
        if let Some(at) = self.table.columns.iter().position(|own| own.name == column.name) {
            let old = &self.table.columns[at];
            let is_virtual = |column: &DefinedColumn| column.generated.ends_with("VIRTUAL");
            // MySQL can modify a column unless it changes between virtual and stored. Otherwise the column is
            // dropped, and in MySQL added again at its position.
            text = match (engine, at.checked_sub(1)) {
                (Engine::MySql, _) if is_virtual(old) == is_virtual(column) => {
                    format!("MODIFY {}", column.definition(engine))
                }
                (Engine::MySql, None) => format!("{}, {text} FIRST", self.drop_column(old).text),
                (Engine::MySql, Some(previous)) => {
                    let previous = engine.quoted(&self.table.columns[previous].name);
                    format!("{}, {text} AFTER {previous}", self.drop_column(old).text)
                }
                (Engine::Postgres, _) => format!("{}, {text}", self.drop_column(old).text),
            };
            if !old.generated.is_empty() {
                otherwise = Some(self.drop_column(old).sql());
            }
        }

        let effect = CreatedEffect::Generated {
            column: column.name.clone(),
            expression: column.generated.clone(),
        };
        let change = self.clause("generated column", &column.name, text);

        // The statement stays apart from others, which may still refer to the replaced column.
        DdlChange {
            text: change.sql(),
            start: String::new(),
            effect: Some(effect),
            otherwise,
            column: Some(column.name.clone()),
            ..change
        }
    }

    pub(super) fn add_object(&self, object: &IndexOrConstraint) -> DdlChange {
        let IndexOrConstraint { kind, name, definition, .. } = object;
        let engine = self.target.engine;
        let noun = kind.noun();
        let quoted = engine.quoted(name);
        match engine {
            Engine::MySql => self.clause(noun, name, format!("ADD {definition}")),
            Engine::Postgres if object.is_constraint => {
                let ending = if object.is_unvalidated { " NOT VALID" } else { "" };
                self.clause(noun, name, format!("ADD CONSTRAINT {quoted} {definition}{ending}"))
            }
            Engine::Postgres => {
                let unique = if *kind == ObjectKind::Unique { "UNIQUE " } else { "" };
                let sql =
                    format!("CREATE {unique}INDEX {quoted} ON {} {definition}", self.quoted());
                DdlChange { start: String::new(), ..self.clause(noun, name, sql) }
            }
        }
    }

    pub(super) fn drop_object(&self, object: &IndexOrConstraint) -> DdlChange {
        let engine = self.target.engine;
        let IndexOrConstraint { kind, name, .. } = object;
        let what = match (engine, kind) {
            (Engine::Postgres, _) if !object.is_constraint => {
                let index = TableName { table: name.clone(), ..self.table.name.clone() };
                return DdlChange::new(
                    "removal of index",
                    name,
                    format!("DROP INDEX {}", engine.qualified(&index)),
                );
            }
            (Engine::MySql, ObjectKind::Index | ObjectKind::Unique) => "INDEX",
            (Engine::MySql, ObjectKind::ForeignKey) => "FOREIGN KEY",
            _ => "CONSTRAINT",
        };

        self.clause(
            &format!("removal of {}", kind.noun()),
            name,
            format!("DROP {what} {}", engine.quoted(name)),
        )
    }
}

/// Compares an existing target table with the definition that it should have.
pub(super) struct DefinitionComparison<'a> {
    pub(super) editor: TableEditor<'a>,
    pub(super) wanted: &'a DefinedTable,
    pub(super) created: &'a CreatedObjects,
    /// The names of the columns that appear in change records. Renaming and dropping these columns
    /// is left to the sink's schema evolution.
    pub(super) delivered: &'a [String],
}

impl DefinitionComparison<'_> {
    /// Returns the DDL statements that relax the target table, so that it accepts every row that
    /// the source accepts. They also make its generated columns compute the source's values.
    pub(super) fn loosening(&self) -> Vec<DdlChange> {
        let Self { editor, wanted, created, .. } = self;
        let TableEditor { target, table } = editor;
        let mut changes = Vec::new();

        // A foreign key can depend on an index.
        let (keys, others): (Vec<_>, Vec<_>) =
            table.objects.iter().partition(|object| object.kind == ObjectKind::ForeignKey);
        let outdated = keys.into_iter().chain(others).filter(|object| self.is_outdated(object));
        changes.extend(outdated.map(|object| editor.drop_object(object)));

        for old in &table.columns {
            let is_generated =
                !old.generated.is_empty() && created.generated.contains_key(&old.name);
            match wanted.column(&old.name) {
                None if is_generated && !self.delivered.contains(&old.name) => {
                    changes.push(editor.drop_column(old))
                }
                None => {}
                Some(new) if is_generated && new.generated.is_empty() => {
                    changes.push(editor.stop_generating(old))
                }
                Some(new) if is_generated && !self.is_current(old, new) => {
                    changes.push(editor.generate(new))
                }
                // An ordinary column loses a custom type or a collation that could reject the source's values. A
                // MySQL enum or set that has only gained labels gets the new list instead.
                Some(new) => {
                    let is_mysql = target.engine == Engine::MySql;
                    let has_other_collation = is_mysql
                        && !new.collation.is_empty()
                        && !["", target.exact_collation(), &new.collation]
                            .contains(&&*old.collation);
                    let is_stricter =
                        old.is_custom && old.declared != new.declared || has_other_collation;
                    let has_more_labels = is_mysql
                        && old.is_custom
                        && new.is_custom
                        && old.labels.iter().all(|label| new.labels.contains(label));

                    let mut column = if !is_stricter {
                        old.clone()
                    } else if has_more_labels {
                        DefinedColumn {
                            declared: new.declared.clone(),
                            collation: new.collation.clone(),
                            ..old.clone()
                        }
                    } else {
                        plain(target, old)
                    };

                    column.is_nullable |= new.is_nullable && !table.key.contains(&old.name);
                    if is_mysql && (column.is_nullable || self.loses_counter_index(old)) {
                        column.identity.clear();
                    }
                    changes.extend(editor.alter_column(old, &column));
                }
            }
        }
        changes
    }

    /// Returns true if Highwater created this index or constraint in the target, and the source has
    /// since dropped or changed it.
    fn is_outdated(&self, object: &IndexOrConstraint) -> bool {
        let Some(applied) = self.created.objects.get(&object.key()) else { return false };
        let is_changed = |new: &IndexOrConstraint| {
            *applied != new.definition && object.definition != new.definition
        };
        self.owns(object) && self.wanted.object(&object.key()).is_none_or(is_changed)
    }

    /// Returns true if an index or constraint of the target is the one that Highwater created.
    fn owns(&self, object: &IndexOrConstraint) -> bool {
        let Self { editor: TableEditor { table, .. }, wanted, created, .. } = self;
        let key = object.key();
        // A name is claimed before its object is created, so the operator may have come first.
        let has_other_columns = |new: &IndexOrConstraint| {
            let is_plain = |it: &IndexOrConstraint| {
                !it.columns.is_empty() && it.columns.iter().all(|name| table.column(name).is_some())
            };
            created.objects.get(&key) == Some(&new.definition)
                && is_plain(object)
                && is_plain(new)
                && object.columns != new.columns
        };
        created.owns(table, object)
            && (created.printed.contains_key(&key)
                || !wanted.object(&key).is_some_and(has_other_columns))
    }

    /// Returns true if an index that MySQL may need for an auto-incrementing `column` is about to be
    /// dropped. [`Self::columns`] restores the counter with a new index, if the source still has it.
    fn loses_counter_index(&self, column: &DefinedColumn) -> bool {
        let table = self.editor.table;
        let is_its_index = |object: &&IndexOrConstraint| {
            matches!(object.kind, ObjectKind::Index | ObjectKind::Unique)
                && object.columns.first() == Some(&column.name)
        };
        table.key.first() != Some(&column.name)
            && table.objects.iter().filter(is_its_index).any(|object| self.is_outdated(object))
    }

    /// Returns true if a generated column has the source's expression.
    fn is_current(&self, old: &DefinedColumn, new: &DefinedColumn) -> bool {
        let is_applied = |applied: &Expression| {
            applied.source == new.generated
                && (applied.target.is_empty() || applied.target == old.generated)
        };
        old.generated == new.generated
            || self.created.generated.get(&old.name).is_some_and(is_applied)
    }

    /// Returns the statement that puts the primary key's columns into the source's order. It differs
    /// after a change of the key, and in a table that was created without the source's catalog.
    pub(super) fn key_order(&self) -> Option<DdlChange> {
        let TableEditor { target, table } = self.editor;
        let key = &self.wanted.key;
        if table.key == *key || BTreeSet::from_iter(&table.key) != BTreeSet::from_iter(key) {
            return None;
        }

        let columns: Vec<_> = key.iter().map(|name| target.engine.quoted(name)).collect();
        let start = match target.engine {
            Engine::MySql => "DROP PRIMARY KEY, ADD".to_owned(),
            engine => {
                format!("DROP CONSTRAINT {0}, ADD CONSTRAINT {0}", engine.quoted(&table.key_name))
            }
        };
        let text = format!("{start} PRIMARY KEY ({})", columns.join(", "));
        Some(self.editor.clause("order of", "primary key", text))
    }

    /// Returns the DDL statements that give the target's columns their final types, NOT NULL
    /// constraints, defaults and generation expressions.
    pub(super) fn columns(&self) -> Vec<DdlChange> {
        let Self { editor, wanted, created, .. } = self;
        let mut changes = Vec::new();
        let mut generated = Vec::new();
        for new in &wanted.columns {
            let old = editor.table.column(&new.name);
            // A column that is missing, or that must become generated, is added or replaced last.
            let Some(old) = old.filter(|old| new.generated.is_empty() || !old.generated.is_empty())
            else {
                generated.push(editor.generate(new));
                continue;
            };

            let mut column = old.clone();

            // Only refinements are made here: from the sink's general type to the source's custom one, and of a
            // collation. The sink itself follows changes between other types.
            let is_refined = match editor.target.engine {
                Engine::Postgres => {
                    new.is_custom
                        && ["text", "numeric", "boolean", &new.base].contains(&&*old.declared)
                        || new.declared == old.declared
                }
                Engine::MySql => !old.collation.is_empty() && !new.collation.is_empty(),
            };
            if is_refined {
                column.declared = new.declared.clone();
                column.collation = new.collation.clone();
            }

            column.is_nullable &= new.is_nullable;
            let is_changed =
                created.defaults.get(&new.name).is_some_and(|applied| *applied != new.default);
            if old.default.is_empty() || is_changed {
                column.default = new.default.clone();
                column.sequence = new.sequence.clone();
            }

            if old.identity.is_empty() {
                column.identity.clone_from(&new.identity);
            }
            if old.other_clauses.is_empty() {
                column.other_clauses.clone_from(&new.other_clauses);
            }
            changes.extend(editor.alter_column(old, &column));
        }

        changes.extend(self.counter_indexes().into_iter().map(|index| editor.add_object(index)));
        changes.extend(generated);
        changes
    }

    /// Returns the missing indexes to create in the statement that makes a MySQL column
    /// `AUTO_INCREMENT`.
    ///
    /// MySQL requires an index that begins with that column. The missing indexes that precede this
    /// index are returned too, so that the indexes keep their order.
    fn counter_indexes(&self) -> Vec<&IndexOrConstraint> {
        let TableEditor { target, table } = self.editor;
        let is_new_counter = |new: &&DefinedColumn| {
            target.engine == Engine::MySql
                && !new.identity.is_empty()
                && table.key.first() != Some(&new.name)
                && table.column(&new.name).is_some_and(|old| old.identity.is_empty())
        };

        let Some(counter) = self.wanted.columns.iter().find(is_new_counter) else {
            return Vec::new();
        };

        let is_index =
            |own: &&IndexOrConstraint| matches!(own.kind, ObjectKind::Index | ObjectKind::Unique);
        let mut indexes: Vec<_> = self.missing_objects().filter(is_index).collect();
        let needed = indexes.iter().position(|own| own.columns.first() == Some(&counter.name));
        indexes.truncate(needed.map_or(0, |at| at + 1));
        indexes
    }

    /// Returns the wanted indexes and constraints that the table lacks.
    pub(super) fn missing_objects(&self) -> impl Iterator<Item = &IndexOrConstraint> {
        self.wanted
            .objects
            .iter()
            .filter(|object| self.editor.table.object(&object.key()).is_none())
    }

    /// Returns the record of objects that Highwater created, extended with those that it is about
    /// to create.
    ///
    /// The caller stores this record before it runs the DDL. Otherwise, after a crash, the new
    /// objects would look as if the user had created them.
    pub(super) fn claimed(&self) -> CreatedObjects {
        let table = self.editor.table;
        let mut created = self.created.clone();
        created.objects.retain(|key, _| table.object(key).is_some_and(|old| self.owns(old)));
        created.defaults.retain(|name, _| table.column(name).is_some());
        created.generated.retain(|name, _| {
            table.column(name).is_some_and(|column| !column.generated.is_empty())
        });
        created.partitions.retain(|name| table.partitions.iter().any(|own| own.name == *name));
        created.partitions.extend(self.wanted.partitions.iter().map(|own| own.name.clone()));

        for object in &self.wanted.objects {
            // The operator's object is taken over only if it is the same as the source's.
            let is_copy = |old: &IndexOrConstraint| {
                old.definition == object.definition || self.owns(old) && !self.is_outdated(old)
            };
            if table.object(&object.key()).is_none_or(is_copy) {
                created.objects.insert(object.key(), object.definition.clone());
            }
        }

        let own = table.objects.iter().filter(|old| created.objects.contains_key(&old.key()));
        created.printed = own.map(|old| (old.key(), PrintedObject::of(table, old))).collect();

        for new in &self.wanted.columns {
            let old = table.column(&new.name);
            if !new.default.is_empty() {
                created.defaults.entry(new.name.clone()).or_insert_with(|| new.default.clone());
            }

            // An outdated expression is claimed, but keeps its record until its statement has succeeded.
            let target = match old.filter(|old| !old.generated.is_empty()) {
                _ if new.generated.is_empty() => continue,
                Some(old) if self.is_current(old, new) => old.generated.clone(),
                Some(_) => {
                    created.generated.entry(new.name.clone()).or_default();
                    continue;
                }
                None => String::new(),
            };
            created
                .generated
                .insert(new.name.clone(), Expression { source: new.generated.clone(), target });
        }
        created
    }
}

impl CreatedObjects {
    /// Returns true if an index or constraint of `table` is recorded, and has not been replaced since.
    pub(super) fn owns(&self, table: &DefinedTable, object: &IndexOrConstraint) -> bool {
        let key = object.key();
        let Some(applied) = self.objects.get(&key) else { return false };
        *applied == object.definition
            || !self.printed.get(&key).is_some_and(|printed| printed.is_replaced_by(table, object))
    }

    /// Adds an adopted table's constraints to `wanted`, even if the sink's level creates none. They
    /// would otherwise look as if the source had dropped them.
    pub(super) fn keep_adopted(&self, source: &DefinedTable, wanted: &mut DefinedTable) {
        if self.adopted_columns.is_empty() {
            return;
        }

        for object in &source.objects {
            // A migration replaces a check in two steps, or under another name.
            let is_kept =
                object.kind == ObjectKind::Check || self.objects.contains_key(&object.key());
            if is_kept && wanted.object(&object.key()).is_none() {
                wanted.objects.push(object.clone());
            }
        }
    }

    pub(super) fn record(&mut self, effect: &CreatedEffect) {
        match effect {
            CreatedEffect::Default { column, default } => {
                self.defaults.insert(column.clone(), default.clone());
            }
            CreatedEffect::Generated { column, expression } => {
                self.generated.insert(
                    column.clone(),
                    Expression { source: expression.clone(), target: String::new() },
                );
            }
        }
    }
}
