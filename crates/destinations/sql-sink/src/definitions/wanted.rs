//! Derives the definition that a target table should have from its source table, without I/O.

use std::collections::BTreeMap;

use highwater_database::conversion::ZeroDates;
use highwater_sink_task::selection::Selection;

use super::links::KeyLinks;
use super::model::{
    DefinedColumn, DefinedTable, DefinitionCatalog, Omission, Prerequisite, Reason,
};
use super::objects::SharedNames;
use super::prerequisites::SchemaRelocation;
use super::text::{mentions, short_name, words};
use super::{behaviour, defaults};
use crate::shared::record::TableName;
use crate::shared::settings::WriteMode;
use crate::shared::sql::SinkDialect as _;
use crate::shared::types::{ColumnType, Engine, SqlType, TEXTUAL_TIME, declare};

/// Derives the definitions of target tables from their source tables, using both catalogs and the
/// sink's settings.
pub(super) struct TableTranslator<'a> {
    pub(super) source: &'a DefinitionCatalog,
    pub(super) target: &'a DefinitionCatalog,
    /// The full name of the target table of each source table.
    pub(super) names: &'a BTreeMap<TableName, TableName>,
    pub(super) relocation: SchemaRelocation,
    pub(super) is_full: bool,
    pub(super) write_mode: WriteMode,
    /// Whether the source connector may exclude or mask columns. A generated column that is
    /// computed from such a column could reveal its values, or get wrong values.
    pub(super) has_column_rules: bool,
    /// The sink's own lists of tables and columns.
    pub(super) selection: Selection,
    /// The sink's rule for dates that PostgreSQL cannot store.
    pub(super) zero_dates: ZeroDates,
    /// The source columns that foreign keys connect. Empty unless the foreign keys are translated
    /// to another engine.
    pub(super) links: KeyLinks<'a>,
    pub(super) shared_names: SharedNames,
}

/// The definition that a target table should have.
#[derive(Default)]
pub(super) struct WantedDefinition {
    pub(super) table: DefinedTable,
    /// The PostgreSQL enum types and sequences to create for the table's MySQL `ENUM` and
    /// `AUTO_INCREMENT` columns.
    pub(super) prerequisites: Vec<Prerequisite>,
    pub(super) omissions: Vec<Omission>,
}

impl WantedDefinition {
    fn omit(&mut self, reason: Reason, kind: &str, name: String, definition: &str) {
        self.omissions.push(Omission {
            reason,
            kind: kind.to_owned(),
            name,
            definition: definition.to_owned(),
        });
    }
}

/// Returns a version of `column` with a built-in type and a collation that compares text exactly.
/// The new version accepts all values of the original.
pub(super) fn plain(target: &DefinitionCatalog, column: &DefinedColumn) -> DefinedColumn {
    let declared = match target.engine {
        _ if !column.is_custom => &column.declared,
        Engine::Postgres if column.base.is_empty() => "text",
        Engine::Postgres => &column.base,
        Engine::MySql if column.declared.starts_with("enum(") => "varchar(255)",
        Engine::MySql => "longtext",
    };

    let collation = if column.collation.is_empty() { "" } else { target.exact_collation() };
    DefinedColumn {
        name: column.name.clone(),
        declared: declared.to_owned(),
        collation: collation.to_owned(),
        is_nullable: column.is_nullable,
        generated: column.generated.clone(),
        ..DefinedColumn::default()
    }
}

impl TableTranslator<'_> {
    pub(super) fn is_same_engine(&self) -> bool {
        self.source.dialect() == self.target.dialect()
    }

    /// Returns true if `full` creates all sequences of an Oracle or SQL Server source as they are.
    pub(super) fn keeps_sequences(&self) -> bool {
        self.source.foreign.is_some() && self.target.engine == Engine::Postgres && self.is_mirror()
    }

    pub(super) fn is_mirror(&self) -> bool {
        self.write_mode == WriteMode::Mirror
    }

    /// Predicts the definition of the target table that the sink will create from the change
    /// records of `source`.
    pub(super) fn predicted(&self, source: &DefinedTable, name: &TableName) -> DefinedTable {
        let from = self.source.engine;
        let to = self.target.engine;
        let names = [source.name.to_string()];
        let is_delivered = |column: &&DefinedColumn| {
            (from == Engine::MySql || column.generated.is_empty())
                && !self.selection.excludes_column(&names, &column.name)
        };
        let textual_times = self.links.textual_times(self.source, &source.name);
        let column = |column: &DefinedColumn| {
            let is_key = source.key.contains(&column.name);
            let mut parsed = ColumnType::parse(self.source.dialect(), &column.declared);
            // MySQL's `time` is a duration.
            if let (Engine::MySql, SqlType::Time(digits)) = (from, parsed.kind) {
                parsed.kind = SqlType::Interval(digits);
            }

            let declared = if textual_times.contains(&column.name) {
                TEXTUAL_TIME.to_owned()
            } else {
                declare(to, &parsed, if is_key { source.key.len() } else { 0 })
            };
            let is_text = matches!(ColumnType::parse(to.into(), &declared).kind, SqlType::Text(_));
            let collation = if is_text { self.target.exact_collation() } else { "" }.to_owned();
            DefinedColumn {
                name: column.name.clone(),
                declared,
                collation,
                is_nullable: !is_key,
                ..DefinedColumn::default()
            }
        };
        let columns = source.columns.iter().filter(is_delivered).map(column).collect();
        DefinedTable {
            name: name.clone(),
            columns,
            key: source.key.clone(),
            ..DefinedTable::default()
        }
    }

    /// Returns the definition that the existing target table `actual` should get.
    pub(super) fn wanted(&self, source: &DefinedTable, actual: &DefinedTable) -> WantedDefinition {
        let table = DefinedTable {
            name: actual.name.clone(),
            key: source.key.clone(),
            ..DefinedTable::default()
        };
        let mut wanted = WantedDefinition { table, ..WantedDefinition::default() };
        for column in &source.columns {
            let column = self.column(source, column, actual, &mut wanted);
            wanted.table.columns.extend(column);
        }

        for object in &source.objects {
            let name = format!("{} of {}", object.name, source.name);
            match self.object(source, object, &wanted.table) {
                Ok(translated) => {
                    wanted.table.objects.push(translated);
                    if !self.is_same_engine() && object.definition.contains("NULLS NOT DISTINCT") {
                        let kind = "NULLS NOT DISTINCT of unique index";
                        wanted.omit(Reason::Unsupported, kind, name, &object.definition);
                    }
                }
                Err(reason) => wanted.omit(reason, object.kind.noun(), name, &object.definition),
            }
        }

        let supporting = self.supporting_indexes(source, &wanted.table);
        wanted.table.objects.extend(supporting);
        wanted.table.objects.extend(self.caseless_indexes(source, &wanted.table));
        self.adapt_clauses(&mut wanted.table);
        if actual.partitioning.is_empty() && !source.partitioning.is_empty() {
            let is_dumped = self.is_same_engine() && self.source.engine == Engine::Postgres;
            let reason =
                if is_dumped && !self.is_full { Reason::NeedsFull } else { Reason::Unsupported };
            wanted.omit(reason, "partitioning", source.name.to_string(), &source.partitioning);
        } else {
            wanted.table.partitions.clone_from(&source.partitions);
        }
        wanted
    }

    /// Returns the wanted definition of one column, and records the parts that it leaves out. Returns `None`
    /// for a column that the target lacks, unless it can be generated there.
    fn column(
        &self,
        table: &DefinedTable,
        source: &DefinedColumn,
        actual: &DefinedTable,
        wanted: &mut WantedDefinition,
    ) -> Option<DefinedColumn> {
        let name = format!("{}.{}", table.name, source.name);
        let existing = actual.column(&source.name);
        let is_generated_already = existing.is_some_and(|column| !column.generated.is_empty());
        // A column becomes generated only if no rule can hide its inputs, and it is no existing key column.
        let may_generate = self.is_same_engine()
            && self.write_mode != WriteMode::History
            && (is_generated_already
                || (!self.has_column_rules || source.is_regenerated)
                    && (existing.is_none() || !table.key.contains(&source.name)));
        if !source.generated.is_empty() && !may_generate {
            let kind =
                if existing.is_some() { "generation expression" } else { "generated column" };
            wanted.omit(Reason::Unsupported, kind, name.clone(), &source.generated);
        }

        let generated =
            if may_generate { self.relocation.apply(&source.generated) } else { String::new() };
        if existing.is_none() && generated.is_empty() {
            return None;
        }

        let mut column = match existing {
            Some(existing) if !self.is_same_engine() => {
                self.translated_type(table, source, existing, wanted)
            }
            _ => self.copied_type(source),
        };
        column.generated = generated;

        // A history table has rows that contain only a key.
        column.is_nullable = source.is_nullable || self.write_mode == WriteMode::History;
        let has_zero_default = !self.is_same_engine() && defaults::is_zero_date_default(source);

        // Such a column is meant to contain zero dates, and the sink stores NULL for them.
        if has_zero_default && matches!(self.zero_dates, ZeroDates::Null | ZeroDates::NullOrEpoch) {
            if !column.is_nullable {
                let definition = format!("NOT NULL DEFAULT {}", source.default);
                wanted.omit(Reason::Unsupported, "NOT NULL of column", name, &definition);
            }
            return Some(DefinedColumn { is_nullable: true, ..column });
        }

        let has_counter = source.has_counter();
        let kind = if has_counter { "sequence" } else { "default" };
        let is_identity = has_counter && source.default.is_empty();
        let definition = if is_identity { &source.identity } else { &source.default };
        let has_default = !definition.is_empty() && !definition.starts_with("NULL::");

        // Only a full mirror gets defaults and counters: copied within one engine, and else translated.
        if !self.is_full || !self.is_mirror() {
            if has_default {
                let reason = if self.is_mirror() { Reason::NeedsFull } else { Reason::Unsupported };
                wanted.omit(reason, kind, name, definition);
            }
        } else if self.is_same_engine() {
            column.default = self.relocation.apply(&source.default);
            column.sequence = self.relocation.apply(&source.sequence);
            column.identity.clone_from(&source.identity);
            column.other_clauses.clone_from(&source.other_clauses);
        } else {
            let is_translated = if has_counter && self.keeps_sequences() && !is_identity {
                column.default = self.relocation.apply(&source.default);
                true
            } else if has_counter {
                self.add_counter(table, &mut column, wanted)
            } else if has_zero_default && self.zero_dates == ZeroDates::Epoch {
                "'epoch'".clone_into(&mut column.default);
                true
            } else if let Some(default) = defaults::translate(
                self.source.dialect(),
                source,
                self.target.engine,
                &column.declared,
            ) {
                column.default = default;
                true
            } else {
                false
            };
            if has_default && !is_translated {
                wanted.omit(Reason::Unsupported, kind, name.clone(), definition);
            }

            if words(&source.other_clauses).contains(&"CHECK")
                || behaviour::is_set_on_update(source) && !self.stamps_by_trigger()
            {
                wanted.omit(Reason::Unsupported, "column clause", name, &source.other_clauses);
            }
        }
        Some(column)
    }

    /// Returns a target column with the same name and type as `source`. Used when the source and
    /// the target have the same engine.
    fn copied_type(&self, source: &DefinedColumn) -> DefinedColumn {
        let is_known = |name: &str| self.target.collations.iter().any(|known| known == name);
        let collation = match source.collation.strip_prefix(" COLLATE ") {
            Some(name) if self.target.engine == Engine::MySql && !is_known(name) => {
                self.collation_for(name)
            }
            _ => self.relocation.apply(&source.collation),
        };

        DefinedColumn {
            name: source.name.clone(),
            declared: self.relocation.apply(&source.declared),
            collation,
            is_custom: source.is_custom,
            base: source.base.clone(),
            labels: source.labels.clone(),
            ..DefinedColumn::default()
        }
    }

    /// Returns the target column for a source column of another engine. It keeps the type that the
    /// sink chose, unless the source column is an enum.
    fn translated_type(
        &self,
        table: &DefinedTable,
        source: &DefinedColumn,
        actual: &DefinedColumn,
        wanted: &mut WantedDefinition,
    ) -> DefinedColumn {
        let engine = self.target.engine;
        let mut column = plain(self.target, actual);
        if !actual.is_custom {
            column.collation.clone_from(&actual.collation);
        }

        self.keep_citext(table, source, &mut column);
        if let Some(domain) = self.constrained_domain(source) {
            wanted.omit(Reason::Unsupported, "domain", source.declared.clone(), &domain.sql);
        }

        // Each column gets its own enum type in PostgreSQL, and a foreign key cannot join two types.
        let needs_text =
            engine == Engine::Postgres && self.links.connects(&table.name, &source.name);

        // MySQL trims its labels, and PostgreSQL limits them to 63 bytes.
        let fits =
            |label: &String| !label.ends_with(' ') && !label.contains('\0') && label.len() <= 63;
        if source.labels.is_empty()
            || needs_text
            || source.declared.starts_with("set(")
            || !source.labels.iter().all(fits)
        {
            if source.is_custom && source.base.is_empty() {
                let name = format!("{}.{}", wanted.table.name, source.name);
                wanted.omit(Reason::Unsupported, "type of column", name, &source.declared);
            }
            return column;
        }

        let labels = source.labels.iter().map(|label| match engine {
            Engine::Postgres => engine.literal(label),
            // This is the spelling of SHOW CREATE TABLE.
            Engine::MySql => engine.literal(label).replace('\n', r"\n").replace('\r', r"\r"),
        });
        let labels = labels.collect::<Vec<_>>().join(",");
        column.is_custom = true;
        column.labels = source.labels.clone();
        if engine == Engine::MySql {
            column.declared = format!("enum({labels})");
            self.target.exact_collation().clone_into(&mut column.collation);
            return column;
        }

        // The type keeps its name when its table or column is renamed.
        let is_used = |known: &&Prerequisite| {
            known.kind == "type" && known.references.contains(&actual.declared)
        };
        let mut enum_type = match self.target.prerequisites.iter().find(is_used) {
            Some(known) => known.clone(),
            None => helper_object(&wanted.table.name, "type", &format!("{}_enum", source.name)),
        };
        column.declared = enum_type.references.concat();
        enum_type.sql = format!("CREATE TYPE {} AS ENUM ({labels})", column.declared);
        enum_type.labels.clone_from(&source.labels);
        wanted.prerequisites.push(enum_type);
        column
    }

    /// Returns the domain type of a PostgreSQL column, if the domain has a constraint or a default.
    fn constrained_domain(&self, column: &DefinedColumn) -> Option<&Prerequisite> {
        self.source.prerequisites.iter().find(|known| {
            known.sql.starts_with("CREATE DOMAIN")
                && known.references.contains(&column.declared)
                && ["CHECK", "DEFAULT", "NOT NULL"].iter().any(|part| mentions(&known.sql, part))
        })
    }

    /// Makes `column` auto-incrementing, with `AUTO_INCREMENT`, an identity clause or a sequence.
    /// Returns false if the target's engine does not allow that for this column.
    fn add_counter(
        &self,
        source: &DefinedTable,
        column: &mut DefinedColumn,
        wanted: &mut WantedDefinition,
    ) -> bool {
        let engine = self.target.engine;
        let kind = ColumnType::parse(engine.into(), &column.declared).kind;
        let step = source.column(&column.name).and_then(|own| own.increment);
        let increment = step.map(|step| step_options(step, kind));

        match (engine, kind) {
            (Engine::MySql, SqlType::Integer(_))
                if mysql_counter(source).is_some_and(|own| own.name == column.name) =>
            {
                "AUTO_INCREMENT".clone_into(&mut column.identity);
                if let Some(step) = step {
                    let name = format!("{}.{}", source.name, column.name);
                    wanted.omit(Reason::Unsupported, "step of counter", name, &step.to_string());
                }
            }
            (Engine::MySql, _) => return false,
            (Engine::Postgres, SqlType::Integer(_)) => {
                "GENERATED BY DEFAULT AS IDENTITY".clone_into(&mut column.identity);
                column.identity.extend(increment.map(|option| format!(" ({option})")));
            }
            // An unsigned bigint has become numeric, which cannot be an identity.
            (Engine::Postgres, _) => {
                let mut sequence =
                    helper_object(&wanted.table.name, "sequence", &format!("{}_seq", column.name));
                column.sequence = sequence.references.concat();
                column.default = format!("nextval({})", engine.literal(&column.sequence));
                sequence.sql = format!("CREATE SEQUENCE {}", column.sequence);
                sequence.sql.extend(increment.map(|option| format!(" {option}")));
                wanted.prerequisites.push(sequence);
            }
        }
        true
    }
}

/// Returns the column that becomes `AUTO_INCREMENT`. MySQL allows one, which cannot be NULL.
pub(super) fn mysql_counter(source: &DefinedTable) -> Option<&DefinedColumn> {
    let counters = source.columns.iter().filter(|own| own.has_counter() && !own.is_nullable);
    // Prefer the first column of the primary key.
    counters.min_by_key(|own| source.key.first() != Some(&own.name))
}

/// Returns the options of a PostgreSQL sequence that numbers a column of type `kind`.
fn step_options(step: i128, kind: SqlType) -> String {
    if step > 0 {
        return format!("INCREMENT BY {step}");
    }

    // By default a descending sequence has only negative values, but the source's can start anywhere.
    let maximum = match kind {
        SqlType::Integer(..=16) => i16::MAX.into(),
        SqlType::Integer(..=32) => i32::MAX.into(),
        _ => i64::MAX,
    };
    format!("INCREMENT BY {step} MAXVALUE {maximum} START WITH -1")
}

/// Returns a PostgreSQL helper object for `table`, such as a sequence. It is in the table's schema,
/// and its name is the table's name followed by `_` and `suffix`.
fn helper_object(table: &TableName, kind: &str, suffix: &str) -> Prerequisite {
    let name =
        TableName { table: short_name(&format!("{}_{suffix}", table.table)), ..table.clone() };
    Prerequisite {
        kind: kind.to_owned(),
        references: vec![Engine::Postgres.qualified(&name)],
        schema: name.schema.unwrap_or_default(),
        name: name.table,
        ..Prerequisite::default()
    }
}
