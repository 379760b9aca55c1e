//! Plans everything that a new pipeline creates in its target, without I/O.

use highwater_connector::Generation;

use super::changes::{CreatedObjects, DdlChange, DefinitionComparison, TableEditor};
use super::dump::{DumpEntry, DumpPhase};
use super::model::{DefinedColumn, DefinedTable, ObjectKind, Omission, OtherObject, Reason};
use super::prerequisites::{claims, creations, new_labels};
use super::text::moved_definition;
use super::wanted::TableTranslator;
use crate::shared::record::TableName;
use crate::shared::settings::WriteMode;
use crate::shared::sql::{NewColumn, TableToCreate};
use crate::shared::types::Engine;

/// The statements of a new pipeline, in the order in which they run.
#[derive(Default)]
pub(super) struct Script {
    /// The statements that `highwater replicate` runs before it starts the pipeline.
    pub(super) before: Vec<DdlChange>,
    /// The target tables that are created before the pipeline starts, each with the name of its
    /// source table.
    pub(super) tables: Vec<CreatedObjects>,
    /// The statements that the sink is expected to run itself, for tables that are not created
    /// before the pipeline starts.
    pub(super) by_sink: Vec<DdlChange>,
    /// The statements that run after the initial snapshot.
    pub(super) after: Vec<DdlChange>,
    pub(super) at_cutover: Vec<DdlChange>,
    /// The keys under which the types and functions in `before` are recorded as created.
    pub(super) claims: Vec<String>,
    pub(super) omissions: Vec<Omission>,
}

impl Script {
    /// Plans the creation of the tables that the target lacks. If `adds_links_early` is true, foreign keys are
    /// created after the initial snapshot instead of at the cut-over.
    pub(super) fn of_tables(
        translator: &TableTranslator<'_>,
        others: &[OtherObject],
        adds_links_early: bool,
    ) -> Self {
        let target = translator.target;
        let mut script = Self::default();
        let mut tables = Vec::new();
        let mut all_wanted = Vec::new();
        let mut foreign_keys = Vec::new();

        let (sources, predicted) = missing_tables(translator);
        // The tables are still empty, so each group of connected columns takes its best choice.
        let choices = translator.type_choices(&predicted).into_iter();
        let retypings: Vec<_> = choices.filter_map(|it| it.into_iter().next()).flatten().collect();

        for (source, predicted) in sources.into_iter().zip(&predicted) {
            let name = &predicted.name;
            let is_created_early = is_created_early(translator, source, name);
            let mut table = predicted.retyped(&retypings);
            if gets_partitions(translator, source) {
                table.partitioning.clone_from(&source.partitioning);
            }

            script.after.extend(TableEditor { target, table: predicted }.retype(&retypings));
            let mut wanted = translator.wanted(source, &table);
            if is_created_early {
                table.columns = wanted
                    .table
                    .columns
                    .iter()
                    .map(|column| initial_definition(target.engine, source, column))
                    .collect();
            }

            let initial = if is_created_early { &table } else { predicted };
            let change = DdlChange::new(
                "table",
                &name.to_string(),
                creation(translator, source, initial, is_created_early),
            );
            let editor = TableEditor { target, table: &table };
            let created =
                CreatedObjects { source: source.name.clone(), ..CreatedObjects::default() };
            let comparison = DefinitionComparison {
                editor,
                wanted: &wanted.table,
                created: &created,
                delivered: &[],
            };
            let columns = comparison.columns();
            script.after.extend_from_slice(&columns);

            for object in comparison.missing_objects() {
                let addition = editor.add_object(object);
                // The index of an auto-increment column is already among the column changes.
                if columns.iter().any(|earlier| earlier.text == addition.text) {
                    continue;
                }
                let list = if object.kind == ObjectKind::ForeignKey {
                    &mut foreign_keys
                } else {
                    &mut script.after
                };
                list.push(addition);
            }

            if is_created_early {
                script.tables.push(comparison.claimed());
                tables.push(change);
            } else {
                script.by_sink.push(change);
            }

            script.omissions.append(&mut wanted.omissions);
            all_wanted.push(wanted);
        }

        if all_wanted.is_empty() {
            return script;
        }

        let needed = translator.relocation.needed(&all_wanted.iter().collect::<Vec<_>>());
        let schemas: Vec<_> =
            all_wanted.iter().filter_map(|wanted| wanted.table.name.schema.as_deref()).collect();
        script.claims = claims(target, &needed);
        script.before =
            [creations(target, &needed, &schemas), new_labels(target, &needed), tables].concat();
        if adds_links_early {
            script.after.append(&mut foreign_keys);
        } else {
            script.at_cutover.append(&mut foreign_keys);
        }
        let references: Vec<_> = needed.iter().flat_map(|own| own.references.clone()).collect();
        script.add_others(translator, others, &references);
        script
    }

    /// Adds the source's views, routines and triggers to the script. `created` names the objects
    /// that the script already creates as dependencies of tables.
    pub(super) fn add_others(
        &mut self,
        translator: &TableTranslator<'_>,
        others: &[OtherObject],
        created: &[String],
    ) {
        let TableTranslator { source, target, names, .. } = translator;
        self.at_cutover.extend(translator.stamping_triggers());
        self.at_cutover.extend(translator.row_version_triggers());
        let keeps_name = |(from, to): (&TableName, &TableName)| {
            from.table == to.table
                && (source.engine == Engine::MySql || from.schema == to.schema)
                && (source.engine == Engine::Postgres
                    || to.schema.as_ref() == Some(&target.default_schema))
        };

        let is_copyable = translator.is_same_engine()
            && translator.write_mode == WriteMode::Mirror
            && !translator.has_column_rules
            && names.iter().all(keeps_name);

        // A sequence that numbers one column is translated, or reported, with that column.
        let is_counter = |other: &OtherObject| {
            let call = format!("nextval('{}'::regclass)", other.name.replace('\'', "''"));
            let columns = source.tables.iter().flat_map(|table| &table.columns);
            other.kind == "sequence" && columns.filter(|column| column.default == call).count() == 1
        };
        let is_wanted = |other: &&OtherObject| {
            other.table.as_ref().is_none_or(|table| names.contains_key(table))
                && !is_counter(other)
                && !created.contains(&translator.relocation.apply(&other.name))
        };

        for OtherObject { kind, name, definition, sql_mode, .. } in others.iter().filter(is_wanted)
        {
            let sql = moved_definition(definition, &source.default_schema, &target.default_schema);
            // The definition would still refer to the source's database.
            let refers_to_source = sql.is_none();
            let sql = sql.unwrap_or_default();
            let change =
                DdlChange { sql_mode: sql_mode.clone(), ..DdlChange::new(kind, name, sql) };
            let reason = match kind.as_str() {
                "sequence" if translator.keeps_sequences() && translator.is_full => continue,
                "sequence" if translator.keeps_sequences() => Reason::NeedsFull,
                _ if !is_copyable || kind.starts_with("event") => Reason::Unsupported,
                _ if !translator.is_full => Reason::NeedsFull,
                _ if source.engine == Engine::Postgres
                    || refers_to_source
                    || definition.is_empty() =>
                {
                    Reason::Unsupported
                }
                "trigger" => {
                    self.at_cutover.push(change);
                    continue;
                }
                _ => {
                    self.after.push(change);
                    continue;
                }
            };

            self.omissions.push(Omission {
                reason,
                kind: kind.clone(),
                name: name.clone(),
                definition: definition.clone(),
            });
        }
    }

    /// Adds the statements and omissions of the objects that follow the tables.
    pub(super) fn append(&mut self, objects: Self) {
        self.after.extend(objects.after);
        self.at_cutover.extend(objects.at_cutover);
        self.omissions.extend(objects.omissions);
    }

    /// Builds the script from the objects in the output of `pg_dump`.
    pub(super) fn of_dump(entries: &[DumpEntry], adds_links_early: bool) -> Self {
        let mut script = Self::default();
        for entry in entries {
            match entry.phase {
                DumpPhase::BeforeCopy => script.before.push(entry.change()),
                DumpPhase::AfterCopy => script.after.push(entry.change()),
                DumpPhase::Linking if adds_links_early => script.after.push(entry.change()),
                DumpPhase::Linking | DumpPhase::Cutover => script.at_cutover.push(entry.change()),
                DumpPhase::Never if entry.kind == "COMMENT" => {}
                // A user mapping has a password.
                DumpPhase::Never => script.omissions.push(
                    DdlChange { text: String::new(), ..entry.change() }
                        .omitted(Reason::Unsupported),
                ),
            }
        }
        script
    }

    /// Returns the source objects that are not created in the target, including those that are
    /// postponed until the cut-over.
    pub(super) fn all_omissions(&self) -> Vec<Omission> {
        let postponed = self.at_cutover.iter().filter(|change| change.kind != "comment");
        postponed
            .map(|change| change.clone().omitted(Reason::AtCutover))
            .chain(self.omissions.clone())
            .collect()
    }

    /// Formats the statements as an SQL script that `psql` or `mysql` can run.
    pub(super) fn text(&self, engine: Engine) -> String {
        let mut text = String::new();
        let parts = [
            ("Before the first copy", &self.before),
            ("By the sink, with each table's first record", &self.by_sink),
            ("After the first copy", &self.after),
            ("At the cut-over", &self.at_cutover),
        ];

        for (title, changes) in parts.into_iter().filter(|(_, changes)| !changes.is_empty()) {
            if text.is_empty() && engine == Engine::Postgres {
                text += "SET check_function_bodies = off;\n";
            }
            text += &format!("\n-- {title}\n");
            text.extend(changes.iter().map(|change| match change.sql_mode {
                Some(_) => format!("DELIMITER ;;\n{} ;;\nDELIMITER ;\n", change.sql()),
                None => format!("{};\n", change.sql()),
            }));
        }
        text
    }
}

/// Returns the source tables that the target lacks, and their copies as the sink would create them.
fn missing_tables<'a>(
    translator: &TableTranslator<'a>,
) -> (Vec<&'a DefinedTable>, Vec<DefinedTable>) {
    let pair = |source: &'a DefinedTable| {
        let name = translator.names.get(&source.name)?;
        if translator.target.table(name).is_some() {
            return None;
        }
        Some((source, translator.predicted(source, name)))
    };
    translator.source.tables.iter().filter_map(pair).unzip()
}

/// Returns true if the target table can be created before the pipeline starts, from the source's
/// catalog alone.
///
/// Otherwise its columns or key depend on the change records, and the sink must create it.
fn is_created_early(
    translator: &TableTranslator<'_>,
    source: &DefinedTable,
    name: &TableName,
) -> bool {
    let is_stored =
        |name: &String| source.column(name).is_some_and(|column| column.generated.is_empty());
    translator.is_same_engine()
        && translator.write_mode == WriteMode::Mirror
        && !translator.has_column_rules
        && source.is_simple
        && source.key.iter().all(is_stored)
        && name.table.len() <= 63
}

/// Returns true if a MySQL clause only partitions a table, and fits an InnoDB table on any server.
pub(super) fn is_portable_partitioning(clause: &str) -> bool {
    let first = clause.split_whitespace().find(|word| !word.starts_with("/*!"));
    first == Some("PARTITION")
        && !["DIRECTORY", "TABLESPACE"].iter().any(|word| clause.contains(word))
        && clause.split("ENGINE = ").skip(1).all(|rest| rest.starts_with("InnoDB"))
}

/// Returns true if a new table is expected to get the partitions of `source`. The end of the first
/// copy reports if it has not.
fn gets_partitions(translator: &TableTranslator<'_>, source: &DefinedTable) -> bool {
    let is_shaped = !translator.selection.shape().is_empty();
    let is_possible = match translator.target.engine {
        Engine::MySql => !is_shaped && is_portable_partitioning(&source.partitioning),
        Engine::Postgres => translator.has_column_rules || is_shaped,
    };
    is_possible
        && translator.is_same_engine()
        && translator.is_full
        && translator.is_mirror()
        && !source.has_hidden_bounds
}

/// Returns the column definition to use in the initial `CREATE TABLE`.
///
/// It omits default and identity clauses that could make the whole statement fail. Those are added
/// after the initial snapshot.
fn initial_definition(
    engine: Engine,
    source: &DefinedTable,
    wanted: &DefinedColumn,
) -> DefinedColumn {
    let mut column = wanted.clone();
    if engine == Engine::Postgres {
        column.default.clear();
    }
    // MySQL's auto-increment column must begin an index.
    if engine == Engine::Postgres || source.key.first() != Some(&column.name) {
        column.identity.clear();
    }
    column
}

/// Returns the `CREATE TABLE` statement. A full MySQL copy keeps the source's own lines where they apply.
fn creation(
    translator: &TableTranslator<'_>,
    source: &DefinedTable,
    table: &DefinedTable,
    is_created_early: bool,
) -> String {
    let TableTranslator { source: catalog, target, is_full, .. } = translator;
    let engine = target.engine;
    let is_verbatim = engine == Engine::MySql
        && is_created_early
        && *is_full
        && catalog.is_mariadb == target.is_mariadb;
    let definition = |column: &DefinedColumn| match source.column(&column.name) {
        Some(own)
            if is_verbatim
                && own.identity == column.identity
                && own.collation == column.collation =>
        {
            own.line.clone()
        }
        _ => column.definition(engine),
    };

    let column =
        |own: &DefinedColumn| NewColumn { name: own.name.clone(), definition: definition(own) };
    let new = TableToCreate {
        name: table.name.clone(),
        columns: table.columns.iter().map(column).collect(),
        key: table.key.clone(),
        options: if is_verbatim {
            format!("{} {}", source.options, table.partitioning)
        } else {
            TableToCreate::marker(&Generation::mint().to_string())
        },
    };
    new.script(engine)
}
