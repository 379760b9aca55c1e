//! Chooses the target types of each group of connected columns, without I/O.

use super::KeyedColumnName;
use crate::definitions::changes::{DdlChange, TableEditor};
use crate::definitions::model::{DefinedColumn, DefinedTable};
use crate::definitions::objects::is_large;
use crate::definitions::wanted::{TableTranslator, mysql_counter};
use crate::shared::sql::{NARROWED, SinkDialect as _};
use crate::shared::types::{ColumnType, Engine, SqlType, declare};

/// The most digits of a MySQL decimal.
const MYSQL_DIGITS: u32 = 65;

/// A change of one target column's type.
pub(in crate::definitions) struct Retyping<'a> {
    pub(in crate::definitions) table: &'a DefinedTable,
    pub(in crate::definitions) old: &'a DefinedColumn,
    pub(in crate::definitions) new: DefinedColumn,
}

/// The changes that make one group's types compatible. It is empty if they are already.
type TypeChoice<'a> = Vec<Retyping<'a>>;

impl Retyping<'_> {
    pub(super) fn is_between_integers(&self, engine: Engine) -> bool {
        [self.old, &self.new].iter().all(|it| matches!(kind_of(engine, it), SqlType::Integer(_)))
    }

    /// Returns a query for a row that the change would alter, unless there can be none.
    pub(super) fn loss_query(&self, engine: Engine) -> Option<String> {
        let kind = kind_of(engine, &self.new);
        if can_store(kind, kind_of(engine, self.old)) {
            return None;
        }

        // Only MySQL's columns are narrowed. It rounds numbers even in strict mode.
        let name = engine.quoted(&self.old.name);
        let condition = match kind {
            SqlType::Text(Some(most)) | SqlType::Binary(Some(most)) => {
                format!("CHAR_LENGTH({name}) > {most}")
            }
            SqlType::Integer(_) => format!("{name} <> CAST({name} AS SIGNED)"),
            _ => format!("{name} <> CAST({name} AS {})", self.new.declared),
        };
        let table = engine.qualified(&self.table.name);
        Some(format!("SELECT 1 FROM {table} WHERE {condition} LIMIT 1"))
    }
}

impl DefinedTable {
    /// Returns the table as it is after those of the `changes` that concern it.
    pub(in crate::definitions) fn retyped(&self, changes: &[Retyping<'_>]) -> Self {
        let mut table = self.clone();
        for change in changes.iter().filter(|change| change.table.name == self.name) {
            if let Some(column) = table.columns.iter_mut().find(|it| it.name == change.old.name) {
                column.clone_from(&change.new);
            }
        }
        table
    }
}

impl TableEditor<'_> {
    /// Returns the SQL for those of the `changes` that concern this table.
    pub(in crate::definitions) fn retype(&self, changes: &[Retyping<'_>]) -> Option<DdlChange> {
        let mut preparation = String::new();
        let mut clauses = Vec::new();
        for change in changes.iter().filter(|change| change.table.name == self.table.name) {
            let mut old = change.old.clone();
            // PostgreSQL checks an identity's new type before it runs any clause of the statement.
            if self.target.engine == Engine::Postgres {
                old.identity.clone_from(&change.new.identity);
                preparation
                    .extend(self.alter_column(change.old, &old).iter().map(|it| it.sql() + "; "));
            }

            // The column keeps its sequence, so no statement needs to attach that again.
            let new = DefinedColumn { sequence: String::new(), ..change.new.clone() };
            clauses.extend(self.alter_column(&old, &new));
        }

        let text = clauses.iter().map(|it| it.text.as_str()).collect::<Vec<_>>().join(", ");
        let first = clauses.first()?;
        Some(DdlChange::new(
            "type of column",
            &first.name,
            format!("{preparation}{}{text}", first.start),
        ))
    }
}

/// Returns a narrowed column with the type that it had before, and `None` for any other column. The
/// column's comment records that type.
pub(in crate::definitions) fn unnarrowed(column: &DefinedColumn) -> Option<DefinedColumn> {
    let declared = column.other_clauses.strip_prefix(NARROWED)?.strip_suffix('\'')?;
    Some(DefinedColumn {
        name: column.name.clone(),
        declared: declared.to_owned(),
        collation: column.collation.clone(),
        is_nullable: column.is_nullable,
        ..DefinedColumn::default()
    })
}

fn kind_of(engine: Engine, column: &DefinedColumn) -> SqlType {
    ColumnType::parse(engine.into(), &column.declared).kind
}

/// Returns true if `wider` can store every value of `other`.
fn can_store(wider: SqlType, other: SqlType) -> bool {
    wider.union(other) == Some(wider)
}

/// A connected column's copy in the target.
struct LinkedColumn<'a> {
    table: &'a DefinedTable,
    actual: &'a DefinedColumn,
    /// The column before any narrowing.
    original: DefinedColumn,
    source_kind: SqlType,
    /// The number of columns in its widest foreign key, or 0 if it has none.
    key_width: usize,
    /// Whether MySQL is to number the table's new rows in this column.
    is_counter: bool,
}

impl<'a> LinkedColumn<'a> {
    fn retyped(&self, engine: Engine, declared: String) -> Option<Retyping<'a>> {
        let mut new = DefinedColumn { declared, ..self.actual.clone() };
        let kind = kind_of(engine, &new);
        if kind == kind_of(engine, self.actual) {
            return None;
        }

        if !matches!(kind, SqlType::Integer(_)) {
            new.identity.clear();
        }

        // Record the original type of a narrowed column, or remove that record if it is wide again.
        if !can_store(kind, kind_of(engine, &self.original)) {
            new.other_clauses = format!("{NARROWED}{}'", self.original.declared);
        } else if unnarrowed(self.actual).is_some() {
            new.other_clauses.clear();
        }
        Some(Retyping { table: self.table, old: self.actual, new })
    }

    /// Gives a text or blob column a length, without which MySQL allows no foreign key on it.
    fn bounded(&self) -> Option<Retyping<'a>> {
        if self.key_width == 0 || !is_large(&self.original) {
            return None;
        }
        let kind = match self.source_kind {
            SqlType::Text(_) | SqlType::Binary(_) => self.source_kind,
            _ => kind_of(Engine::MySql, &self.original),
        };
        self.retyped(Engine::MySql, declare(Engine::MySql, &kind.into(), self.key_width))
    }
}

impl TableTranslator<'_> {
    /// Returns the choices for each group of columns in the target's `tables`, the best one first.
    /// A later choice is for rows that do not fit an earlier one.
    pub(in crate::definitions) fn type_choices<'a>(
        &self,
        tables: &'a [DefinedTable],
    ) -> Vec<Vec<TypeChoice<'a>>> {
        let mut all = Vec::new();
        for group in &self.links.groups {
            let columns: Vec<_> =
                group.iter().filter_map(|name| self.linked_column(*name, tables)).collect();
            all.push(choices(self.target.engine, &columns));
        }
        all
    }

    fn linked_column<'a>(
        &self,
        name: KeyedColumnName<'_>,
        tables: &'a [DefinedTable],
    ) -> Option<LinkedColumn<'a>> {
        let source_table = self.source.table(name.table)?;
        // An enum gets its type from its labels.
        let source = source_table.column(name.column).filter(|own| own.labels.is_empty())?;
        let copy = self.names.get(name.table)?;
        let table = tables.iter().find(|table| table.name == *copy)?;
        let actual = table.column(name.column)?;

        Some(LinkedColumn {
            table,
            actual,
            original: unnarrowed(actual).unwrap_or_else(|| actual.clone()),
            source_kind: ColumnType::parse(self.source.dialect(), &source.declared).kind,
            key_width: self.links.key_widths.get(&name).copied().unwrap_or_default(),
            is_counter: mysql_counter(source_table).is_some_and(|own| own.name == source.name),
        })
    }
}

/// Returns the ways to give one group of columns compatible types, the best one first.
fn choices<'a>(engine: Engine, columns: &[LinkedColumn<'a>]) -> Vec<TypeChoice<'a>> {
    let kinds: Vec<_> = columns.iter().map(|it| kind_of(engine, &it.original)).collect();
    let union =
        kinds.first().and_then(|first| kinds.iter().copied().try_fold(*first, SqlType::union));
    let Some(union) = union else { return Vec::new() };
    let all_as = |kind: SqlType| -> TypeChoice<'a> {
        let declared = declare(engine, &kind.into(), 0);
        columns.iter().filter_map(|column| column.retyped(engine, declared.clone())).collect()
    };

    match (engine, union) {
        // PostgreSQL rejects a numeric that refers to an integer. In the other direction, it cannot
        // use an index to find a parent's rows. Other types of one family are compatible.
        (Engine::Postgres, SqlType::Decimal(_))
            if kinds.iter().any(|kind| matches!(kind, SqlType::Integer(_))) =>
        {
            vec![all_as(union)]
        }
        (Engine::Postgres, _) => Vec::new(),
        (Engine::MySql, SqlType::Text(_) | SqlType::Binary(_)) => {
            vec![columns.iter().filter_map(LinkedColumn::bounded).collect()]
        }
        (Engine::MySql, SqlType::Decimal(Some((digits, scale)))) => {
            // Keys need their leading digits more than a long fraction.
            let excess = digits.saturating_sub(MYSQL_DIGITS);
            let widest =
                all_as(SqlType::Decimal(Some((digits - excess, scale.saturating_sub(excess)))));
            if columns.iter().any(|column| column.is_counter) {
                // Only an integer can be AUTO_INCREMENT.
                vec![all_as(SqlType::Integer(64)), widest]
            } else {
                vec![widest]
            }
        }
        (Engine::MySql, _) if kinds.iter().any(|kind| *kind != union) => vec![all_as(union)],
        (Engine::MySql, _) => Vec::new(),
    }
}
