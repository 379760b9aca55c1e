//! Derives the definition that a target table should have from its source table, without I/O.

use std::collections::BTreeMap;

use super::defaults;
use super::model::{Catalog, Column, Object, ObjectKind, Omission, Prerequisite, Reason, Table};
use super::prerequisites::Relocation;
use super::text::{mentions, short_name};
use crate::record::TableName;
use crate::settings::WriteMode;
use crate::sql::Dialect as _;
use crate::types::{ColumnType, Engine, SqlType, declare};

/// The number of utf8mb4 characters that fit into an InnoDB index.
const INDEX_CHARACTERS: u32 = 768;

/// Derives the definitions of target tables from their source tables, using both catalogs and the
/// sink's settings.
pub(super) struct Translator<'a> {
    pub(super) source: &'a Catalog,
    pub(super) target: &'a Catalog,
    /// The full name of the target table of each source table.
    pub(super) names: &'a BTreeMap<TableName, TableName>,
    pub(super) relocation: Relocation,
    pub(super) is_full: bool,
    pub(super) write_mode: WriteMode,
    /// Whether columns may be excluded or masked. A generated column could then reveal or distort
    /// their values.
    pub(super) has_column_rules: bool,
}

/// The definition that a target table should have.
#[derive(Default)]
pub(super) struct Wanted {
    pub(super) table: Table,
    /// The PostgreSQL enum types and sequences to create for the table's MySQL `ENUM` and
    /// `AUTO_INCREMENT` columns.
    pub(super) prerequisites: Vec<Prerequisite>,
    pub(super) omissions: Vec<Omission>,
}

impl Wanted {
    fn omit(&mut self, reason: Reason, kind: &str, name: String, definition: &str) {
        self.omissions.push(Omission {
            reason,
            kind: kind.to_owned(),
            name,
            definition: definition.to_owned(),
        });
    }
}

/// Returns a version of `column` that accepts all its values but uses only a built-in type and a
/// collation that compares exactly.
pub(super) fn plain(target: &Catalog, column: &Column) -> Column {
    let declared = match target.engine {
        _ if !column.is_custom => &column.declared,
        Engine::Postgres if column.base.is_empty() => "text",
        Engine::Postgres => &column.base,
        Engine::MySql if column.declared.starts_with("enum(") => "varchar(255)",
        Engine::MySql => "longtext",
    };
    let collation = if column.collation.is_empty() { "" } else { target.exact_collation() };
    Column {
        name: column.name.clone(),
        declared: declared.to_owned(),
        collation: collation.to_owned(),
        is_nullable: column.is_nullable,
        generated: column.generated.clone(),
        ..Column::default()
    }
}

fn quoted_list(engine: Engine, names: &[String]) -> String {
    names.iter().map(|name| engine.quoted(name)).collect::<Vec<_>>().join(", ")
}

impl Translator<'_> {
    pub(super) fn is_same_engine(&self) -> bool {
        self.source.engine == self.target.engine
    }

    fn is_mirror(&self) -> bool {
        self.write_mode == WriteMode::Mirror
    }

    /// Predicts the definition of the target table that the sink will create from the change
    /// records of `source`.
    pub(super) fn predicted(&self, source: &Table, name: &TableName) -> Table {
        let (from, to) = (self.source.engine, self.target.engine);
        let is_delivered = |column: &&Column| from == Engine::MySql || column.generated.is_empty();
        let column = |column: &Column| {
            let is_key = source.key.contains(&column.name);
            let mut parsed = ColumnType::parse(from.into(), &column.declared);
            if let (Engine::MySql, SqlType::Time(digits)) = (from, parsed.kind) {
                parsed.kind = SqlType::Interval(digits);
            }
            let declared = declare(to, &parsed, if is_key { source.key.len() } else { 0 });
            let is_text = matches!(ColumnType::parse(to.into(), &declared).kind, SqlType::Text(_));
            let collation = if is_text { self.target.exact_collation() } else { "" }.to_owned();
            Column {
                name: column.name.clone(),
                declared,
                collation,
                is_nullable: !is_key,
                ..Column::default()
            }
        };
        let columns = source.columns.iter().filter(is_delivered).map(column).collect();
        Table { name: name.clone(), columns, key: source.key.clone(), ..Table::default() }
    }

    /// Returns the definition that the existing target table `actual` should get.
    pub(super) fn wanted(&self, source: &Table, actual: &Table) -> Wanted {
        let table =
            Table { name: actual.name.clone(), key: source.key.clone(), ..Table::default() };
        let mut wanted = Wanted { table, ..Wanted::default() };
        for column in &source.columns {
            let column = self.column(source, column, actual, &mut wanted);
            wanted.table.columns.extend(column);
        }
        for object in &source.objects {
            match self.object(source, object, &wanted.table) {
                Ok(object) => wanted.table.objects.push(object),
                Err(reason) => {
                    let name = format!("{} of {}", object.name, source.name);
                    wanted.omit(reason, object.kind.noun(), name, &object.definition);
                }
            }
        }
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

    fn column(
        &self,
        table: &Table,
        source: &Column,
        actual: &Table,
        wanted: &mut Wanted,
    ) -> Option<Column> {
        let (name, existing) =
            (format!("{}.{}", table.name, source.name), actual.column(&source.name));
        let is_generated_already = existing.is_some_and(|column| !column.generated.is_empty());
        let may_generate = self.is_same_engine()
            && self.write_mode != WriteMode::History
            && (is_generated_already
                || !self.has_column_rules && !table.key.contains(&source.name));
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
                self.translated_type(source, existing, wanted)
            }
            _ => self.copied_type(source),
        };
        column.generated = generated;
        // A history table has rows that contain only a key.
        column.is_nullable = source.is_nullable || self.write_mode == WriteMode::History;
        let has_counter = !source.identity.is_empty() || source.default.starts_with("nextval(");
        let (kind, definition) = match has_counter {
            true if source.default.is_empty() => ("sequence", &source.identity),
            true => ("sequence", &source.default),
            false => ("default", &source.default),
        };
        let has_default = !definition.is_empty() && !definition.starts_with("NULL::");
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
            let is_translated = match has_counter {
                true => self.add_counter(&mut column, wanted),
                false => defaults::translate(definition, self.target.engine, &column.declared)
                    .map(|default| column.default = default)
                    .is_some(),
            };
            if has_default && !is_translated {
                wanted.omit(Reason::Unsupported, kind, name.clone(), definition);
            }
            if ["ON UPDATE", "CHECK"].iter().any(|clause| mentions(&source.other_clauses, clause)) {
                wanted.omit(Reason::Unsupported, "column clause", name, &source.other_clauses);
            }
        }
        Some(column)
    }

    /// Returns a target column with the same name and type as `source`. Used when the source and
    /// the target have the same engine.
    fn copied_type(&self, source: &Column) -> Column {
        let is_known = |name: &str| self.target.collations.iter().any(|known| known == name);
        let collation = match source.collation.strip_prefix(" COLLATE ") {
            Some(name) if self.target.engine == Engine::MySql && !is_known(name) => {
                self.target.exact_collation().to_owned()
            }
            _ => self.relocation.apply(&source.collation),
        };
        Column {
            name: source.name.clone(),
            declared: self.relocation.apply(&source.declared),
            collation,
            is_custom: source.is_custom,
            base: source.base.clone(),
            labels: source.labels.clone(),
            ..Column::default()
        }
    }

    /// Returns the target column for a source column of another engine. It keeps the type that the
    /// sink chose, unless the source column is an enum.
    fn translated_type(&self, source: &Column, actual: &Column, wanted: &mut Wanted) -> Column {
        let (engine, mut column) = (self.target.engine, plain(self.target, actual));
        if !actual.is_custom {
            column.collation.clone_from(&actual.collation);
        }
        // MySQL trims its labels, and PostgreSQL limits them to 63 bytes.
        let fits =
            |label: &String| !label.ends_with(' ') && !label.contains('\0') && label.len() <= 63;
        if source.labels.is_empty()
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
        (column.is_custom, column.labels) = (true, source.labels.clone());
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
            None => companion(&wanted.table.name, "type", &format!("{}_enum", source.name)),
        };
        column.declared = enum_type.references.concat();
        enum_type.sql = format!("CREATE TYPE {} AS ENUM ({labels})", column.declared);
        enum_type.labels.clone_from(&source.labels);
        wanted.prerequisites.push(enum_type);
        column
    }

    /// Makes `column` auto-incrementing, with `AUTO_INCREMENT`, an identity clause or a sequence.
    /// Returns false if the target's engine does not allow that for this column.
    fn add_counter(&self, column: &mut Column, wanted: &mut Wanted) -> bool {
        let engine = self.target.engine;
        match (engine, ColumnType::parse(engine.into(), &column.declared).kind) {
            (Engine::MySql, SqlType::Integer(_))
                if wanted.table.key.first() == Some(&column.name) =>
            {
                "AUTO_INCREMENT".clone_into(&mut column.identity);
            }
            (Engine::MySql, _) => return false,
            (Engine::Postgres, SqlType::Integer(_)) => {
                "GENERATED BY DEFAULT AS IDENTITY".clone_into(&mut column.identity);
            }
            // An unsigned bigint has become numeric, which cannot be an identity.
            (Engine::Postgres, _) => {
                let mut sequence =
                    companion(&wanted.table.name, "sequence", &format!("{}_seq", column.name));
                column.sequence = sequence.references.concat();
                column.default = format!("nextval({})", engine.literal(&column.sequence));
                sequence.sql = format!("CREATE SEQUENCE {}", column.sequence);
                wanted.prerequisites.push(sequence);
            }
        }
        true
    }

    fn object(&self, source: &Table, object: &Object, table: &Table) -> Result<Object, Reason> {
        let (engine, kind) = (self.target.engine, object.kind);
        let lacks = |name: &String| table.column(name).is_none();
        let is_suitable = (kind == ObjectKind::Index || self.is_mirror())
            && (self.is_same_engine() || !object.columns.is_empty())
            && !(self.has_column_rules && object.columns.iter().any(lacks));
        if !is_suitable {
            return Err(Reason::Unsupported);
        }
        if matches!(kind, ObjectKind::Check | ObjectKind::ForeignKey) && !self.is_full {
            return Err(Reason::NeedsFull);
        }
        let parent = match kind {
            ObjectKind::ForeignKey => {
                self.names.get(&object.parent).ok_or(Reason::Unsupported)?.clone()
            }
            _ => TableName::default(),
        };
        let mut wanted = Object { parent, ..object.clone() };
        let parent = engine.qualified(&wanted.parent);
        if self.is_same_engine() {
            wanted.definition = self.relocation.apply(&object.definition);
            if kind == ObjectKind::ForeignKey
                && (engine == Engine::MySql || wanted.parent != object.parent)
            {
                let old = format!(" REFERENCES {}", object.parent_reference);
                wanted.definition =
                    object.definition.replacen(&old, &format!(" REFERENCES {parent}"), 1);
            }
            return Ok(wanted);
        }
        // PostgreSQL's index names and MySQL's foreign key names must be unique within a schema.
        let is_shared = (engine == Engine::MySql) == (kind == ObjectKind::ForeignKey);
        if is_shared && !object.name.starts_with(&format!("{}_", table.name.table)) {
            wanted.name = short_name(&format!("{}_{}", table.name.table, object.name));
        }
        let (name, columns) = (engine.quoted(&wanted.name), quoted_list(engine, &object.columns));
        wanted.is_constraint = kind == ObjectKind::ForeignKey;
        wanted.definition = match (kind, engine) {
            // InnoDB has no SET DEFAULT.
            (ObjectKind::ForeignKey, _) if object.actions.contains("DEFAULT") => {
                return Err(Reason::Unsupported);
            }
            (ObjectKind::ForeignKey, _) => {
                let start = if engine == Engine::MySql {
                    format!("CONSTRAINT {name} ")
                } else {
                    String::new()
                };
                let parent_columns = quoted_list(engine, &object.parent_columns);
                format!(
                    "{start}FOREIGN KEY ({columns}) REFERENCES {parent} ({parent_columns}){}",
                    object.actions
                )
            }
            (_, Engine::Postgres) => format!("({columns})"),
            (_, Engine::MySql) => {
                let unique = if kind == ObjectKind::Unique { "UNIQUE " } else { "" };
                let part = |column: &String| self.index_part(source, object, table.column(column)?);
                let parts: Option<Vec<_>> = object.columns.iter().map(part).collect();
                format!("{unique}KEY {name} ({})", parts.ok_or(Reason::Unsupported)?.join(", "))
            }
        };
        Ok(wanted)
    }

    /// Returns the entry for `column` in the column list of a MySQL index.
    ///
    /// MySQL can index only a prefix of long text. A unique index on a prefix would reject values
    /// that the source accepts.
    fn index_part(&self, source: &Table, index: &Object, column: &Column) -> Option<String> {
        let name = Engine::MySql.quoted(&column.name);
        if !["text", "blob"].iter().any(|end| column.declared.ends_with(end)) {
            return Some(name);
        }
        let share = INDEX_CHARACTERS / u32::try_from(index.columns.len()).ok()?;
        let source_type =
            ColumnType::parse(self.source.engine.into(), &source.column(&column.name)?.declared);
        Some(match source_type.kind {
            SqlType::Text(Some(length)) if length <= share => format!("{name}({length})"),
            _ if index.kind == ObjectKind::Index => format!("{name}({})", share.min(191)),
            // MariaDB hashes long values by itself.
            _ if self.target.is_mariadb => name,
            _ => format!("(UNHEX(SHA2({name}, 256)))"),
        })
    }
}

/// Returns a PostgreSQL helper object for `table`, such as a sequence. It is in the table's schema,
/// and its name is the table's name followed by `_` and `suffix`.
fn companion(table: &TableName, kind: &str, suffix: &str) -> Prerequisite {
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
