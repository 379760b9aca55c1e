//! Compares the columns of records with those of the target's table, and writes the DDL that
//! creates or extends the table.

use std::sync::Arc;

use highwater_connector::advice;
use highwater_connector::remedy::Action;
use highwater_connector::text::row_data;
use memchr::memchr;
use serde::{Deserialize, Serialize};

use super::{NewColumn, Reordering, TableToCreate, ValueList, join, literal};
use crate::error::{Cause, Result, SinkError, bad_record, code, stop};
use crate::shared::record::{Cell, Row, Shape, TableName};
use crate::shared::settings::{CopyLevel, EvolutionMode, Settings};
use crate::shared::sql::SinkDialect as _;
use crate::shared::types::{
    ColumnType, Conversions, Destination, Engine, Limit, Origin, SqlType, Unconverted, Unfit,
    convert, declare, fit, fit_items, fits_until_widened, is_number, passes_unchanged, reads_back,
};

const KEY_DIGITS: &str = "a key must keep all its fractional digits, so it needs a text column";

/// The prefix of the word in a comment with which the sink marks the tables that it claims in MySQL.
pub(crate) const MARKER: &str = "highwater:";

/// The start of the comment on a MySQL column that was narrowed for a foreign key or a counter. Its
/// earlier type follows. The sink widens such a column only when a value does not fit.
pub(crate) const NARROWED: &str = "COMMENT 'highwater:narrowed_from=";

/// A value that identifies a target table. It stays the same when the table is renamed, and differs
/// for a new table with the same name.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Marker {
    /// In PostgreSQL, the OID of the sink's bookkeeping table `highwater_tables`. If this OID
    /// changes, the database was restored, and older table OIDs are meaningless.
    pub(crate) scope: String,
    /// The value that identifies the table: its OID in PostgreSQL, or in MySQL the table comment
    /// that the sink wrote.
    pub(crate) table: String,
}

impl Marker {
    /// Splits a MySQL table's comment into its owner's text and the marker, which is the last word.
    pub(crate) fn split_comment(comment: &str) -> (&str, &str) {
        if comment.starts_with(MARKER) {
            return ("", comment);
        }

        let is_marker = |word: &str| word.strip_prefix(MARKER).is_some_and(|it| !it.is_empty());
        comment.rsplit_once(' ').filter(|(_, word)| is_marker(word)).unwrap_or((comment, ""))
    }

    /// Returns whether `self` and `other` identify the same target table, or `None` if that cannot
    /// be determined.
    pub(crate) fn is_same(&self, other: &Self) -> Option<bool> {
        if !self.table.is_empty() && self.scope == other.scope {
            Some(self.table == other.table)
        } else {
            None
        }
    }
}

/// A column as the target's catalog describes it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Column {
    pub(crate) name: String,
    pub(crate) kind: SqlType,
    /// The column's SQL type with its length or precision, such as `varchar(20)`. For a domain,
    /// this is the base type.
    pub(crate) declared: String,
    /// Engine-specific details of the column's definition.
    ///
    /// In PostgreSQL, this is the type without its length or precision, because a cast to
    /// `varchar(5)` truncates. In MySQL, it is the rest of the definition, which `MODIFY COLUMN`
    /// must repeat.
    pub(crate) detail: String,
    pub(crate) is_nullable: bool,
    pub(crate) is_generated: bool,
    /// Whether the column is GENERATED ALWAYS AS IDENTITY, which no update may set.
    pub(crate) is_identity: bool,
    pub(crate) can_widen: bool,
    /// Whether an insert that omits the column gives it a value.
    pub(crate) has_default: bool,
    /// PostgreSQL's column number, which a rename keeps. In MySQL, the column's position.
    pub(crate) number: u32,
}

impl Column {
    /// Returns true for MariaDB's JSON, which is `longtext` with a constraint.
    pub(crate) fn checks_json(&self) -> bool {
        self.detail.contains("json_valid(")
    }

    /// Returns the clause of ALTER TABLE that lets the column be NULL.
    pub(crate) fn nullable_clause(&self, engine: Engine) -> String {
        match (engine, engine.quoted(&self.name)) {
            (Engine::Postgres, name) => format!("ALTER {name} DROP NOT NULL"),
            (Engine::MySql, name) => {
                let detail =
                    self.detail.replace(" NOT NULL", " NULL").replace(" AUTO_INCREMENT", "");
                format!("MODIFY {name} {}{detail}", self.declared)
            }
        }
    }
}

/// A table as the target's catalog describes it.
#[derive(Clone, Debug)]
pub(crate) struct Table {
    pub(crate) name: TableName,
    pub(crate) columns: Vec<Column>,
    /// The columns of each unique index that identifies a row, the primary key first.
    pub(crate) keys: Vec<Vec<String>>,
    /// The number of unique indexes and exclusion constraints of any kind.
    pub(crate) unique_count: usize,
    /// Whether foreign keys or triggers link the table to other tables.
    pub(crate) is_linked: bool,
    /// The clause of ALTER TABLE that drops the primary key, and the key's columns.
    pub(crate) primary_key: Option<(String, Vec<String>)>,
    /// Whether other PostgreSQL tables inherit from this table. Statements must then use `ONLY` to
    /// exclude the rows of those tables.
    pub(crate) is_inherited: bool,
    pub(crate) marker: Marker,
    pub(crate) reordering: Reordering,
}

impl Table {
    /// Returns the table reference for `UPDATE`, `DELETE` and `SELECT`. It has `ONLY` if other
    /// tables inherit from the table.
    pub(crate) fn rows(&self, engine: Engine) -> String {
        let name = engine.qualified(&self.name);
        if self.is_inherited { format!("ONLY {name}") } else { name }
    }

    /// Finds a column by name. For MySQL, case is ignored if there is no exact match.
    pub(crate) fn column(&self, engine: Engine, name: &str) -> Option<&Column> {
        let folded =
            || self.columns.iter().find(|it| it.name.to_lowercase() == name.to_lowercase());
        let exact = self.columns.iter().find(|it| it.name == name);
        if engine == Engine::MySql { exact.or_else(folded) } else { exact }
    }
}

/// The mapping from a record's columns (its `Shape`) to the columns of an existing target table.
#[derive(Debug)]
pub(crate) struct Binding {
    pub(crate) shape: Arc<Shape>,
    pub(crate) table: Arc<Table>,
    /// The table's name, quoted.
    pub(crate) name: String,
    /// The table's quoted name for use in `UPDATE`, `DELETE` and `SELECT`. It starts with `ONLY` if
    /// other tables inherit from the table.
    pub(crate) rows: String,
    /// The target column and its quoted name for each of the shape's columns. `None` for a column
    /// that is not written.
    columns: Vec<Option<(String, Column)>>,
    /// For each column, a limit of the target type that a source value could exceed, such as the
    /// number of decimal places. `None` if there is no such limit.
    limits: Vec<Option<Limit>>,
    /// For each column, whether the target takes any text without a NUL character as it is.
    is_verbatim: Vec<bool>,
    /// Whether the target table has a unique index on exactly the key columns of the records.
    pub(crate) has_unique_key: bool,
    /// The stored list of partition key values that belong to the records' source partition. Each
    /// write adds the values of its rows to the list.
    ///
    /// Set only if the target cannot evaluate the partition's bounds.
    pub(crate) list: Option<ValueList>,
}

impl Binding {
    pub(crate) fn new(engine: Engine, shape: &Arc<Shape>, table: &Arc<Table>) -> Result<Self> {
        let mut columns = Vec::new();
        let mut limits = Vec::new();
        let mut is_verbatim = Vec::new();
        for (at, wanted) in shape.columns.iter().enumerate() {
            let found = table.column(engine, &wanted.name);
            let is_key = shape.key.contains(&at);
            if found.is_none() && (is_key || wanted.column_type.kind != SqlType::Unknown) {
                let what = format!("table {} has no column {}", table.name, wanted.name);
                let remedy =
                    advice!("add the column, or {}", Action::set("schema.evolution", "basic"));
                return Err(stop(code::TABLE, what, remedy));
            }

            let written = found.filter(|column| is_key || !column.is_generated);
            let native = wanted.column_type.native.as_ref();
            // A value can exceed a limit only if the column lacks the source's own type.
            let retyped = written.filter(|it| {
                native.is_none_or(|own| own.0 != engine.into() || own.1 != it.declared)
            });
            let limit = retyped.and_then(|column| Limit::of(engine, &column.declared));
            let is_unconverted =
                written.is_some_and(|it| takes_verbatim(engine, &wanted.column_type, it));
            limits.push(limit);
            is_verbatim.push(is_unconverted && limit.is_none() && !wanted.is_postponed);
            columns.push(written.map(|column| (engine.quoted(&column.name), column.clone())));
        }

        let is_key = |name: &String| {
            shape.key.iter().any(|at| columns[*at].as_ref().is_some_and(|it| it.1.name == *name))
        };
        let mut keys = table.keys.iter().filter(|it| !table.reordering.temporal_keys.contains(it));
        let has_unique_key = keys.any(|key| key.len() == shape.key.len() && key.iter().all(is_key));
        let shape = Arc::clone(shape);
        let table = Arc::clone(table);
        let name = engine.qualified(&table.name);
        let rows = table.rows(engine);
        Ok(Self {
            name,
            rows,
            shape,
            table,
            columns,
            limits,
            is_verbatim,
            has_unique_key,
            list: None,
        })
    }

    /// Checks that the target table can accept updates. Fails if the table's primary key conflicts
    /// with the source's key.
    pub(crate) fn check_updates(&self, engine: Engine) -> Result<()> {
        let key = &self.shape.key;
        let table = &self.table.name;
        let Some((drop, primary)) = &self.table.primary_key else { return Ok(()) };
        let is_primary = |at: &usize| self.column(*at).is_some_and(|it| primary.contains(&it.name));
        if self.has_unique_key || key.iter().all(is_primary) {
            return Ok(());
        }

        let columns = join(key, ", ", |at| self.quoted(*at).to_owned());
        let old = self.table.columns.iter().filter(|column| primary.contains(&column.name));
        let nullable = join(old, "", |column| format!(", {}", column.nullable_clause(engine)));
        let what =
            format!("the source's key is ({columns}), but table {table} has another primary key");
        let name = &self.name;
        let remedy = advice!(
            "if the source's key has changed, replace it: <sql>ALTER TABLE {name} {drop}{nullable}, ADD UNIQUE ({columns})</sql>; \
             or keep it: <sql>ALTER TABLE {name} ADD UNIQUE ({columns})</sql>"
        );
        Err(stop(code::TABLE, what, remedy))
    }

    /// Returns the quoted names of the columns that identify a target row. These are a unique key
    /// of the table if it has one, and otherwise the key columns of the records.
    pub(super) fn identity(&self, engine: Engine) -> Vec<String> {
        match self.table.keys.first() {
            Some(key) => key.iter().map(|column| engine.quoted(column)).collect(),
            None => self.shape.key.iter().map(|at| self.quoted(*at).to_owned()).collect(),
        }
    }

    /// Returns true if an update can change a row's key. That requires every key column to be
    /// written by the sink, and none to be an identity column.
    pub(crate) fn can_move_rows(&self) -> bool {
        self.shape.key.iter().all(|at| self.column(*at).is_some_and(|column| !column.is_identity))
    }

    /// Returns true if a column is GENERATED ALWAYS AS IDENTITY in the target.
    pub(super) fn is_identity(&self, at: usize) -> bool {
        self.column(at).is_some_and(|column| column.is_identity)
    }

    /// Returns true if two versions of a row differ in an identity column.
    pub(super) fn changes_identity(&self, old: &Row, new: &Row) -> bool {
        self.written()
            .any(|at| self.is_identity(at) && new[at] != Cell::Missing && old[at] != new[at])
    }

    /// Returns the indexes of the record columns that the sink writes to the target table.
    pub(crate) fn written(&self) -> impl Iterator<Item = usize> {
        (0..self.columns.len()).filter(|at| self.columns[*at].is_some())
    }

    /// Returns true if all columns are generated, so that the table's rows are alike.
    pub(crate) fn needs_no_values(&self) -> bool {
        self.shape.is_described && self.written().next().is_none() && !self.has_own_columns()
    }

    /// Returns true if the table stores a column that the records do not have.
    pub(crate) fn has_own_columns(&self) -> bool {
        let is_written = |column| self.columns.iter().flatten().any(|(_, own)| own == column);
        self.table.columns.iter().any(|column| !column.is_generated && !is_written(column))
    }

    /// Returns the quoted target name of record column `at`, which must be a column that the sink
    /// writes.
    pub(super) fn quoted(&self, at: usize) -> &str {
        self.columns[at].as_ref().map_or("", |(quoted, _)| quoted)
    }

    pub(crate) fn column(&self, at: usize) -> Option<&Column> {
        self.columns[at].as_ref().map(|(_, column)| column)
    }

    /// Returns true if changes to rows with different keys can be reordered. Text keys never
    /// qualify, because a collation can treat two different strings as one key.
    pub(super) fn has_independent_rows(&self) -> bool {
        let is_exact = |at: &usize| {
            let kind = self.column(*at).map(|column| column.kind);
            matches!(kind, Some(SqlType::Integer(_) | SqlType::Uuid))
        };
        let Table { unique_count, is_linked, .. } = *self.table;
        self.has_unique_key
            && unique_count == 1
            && !is_linked
            && self.shape.key.iter().all(is_exact)
    }

    /// Converts a row's values to the types of their target columns. Returns the number of values
    /// that each `convert.*` setting changed.
    ///
    /// If the row is an old row image and the table has a key, only the key values are kept.
    pub(crate) fn fit(
        &self,
        settings: &Settings,
        row: &mut Row,
        is_old: bool,
    ) -> Result<Conversions> {
        let mut conversions = Conversions::default();
        let Shape { columns, key, .. } = &*self.shape;
        for (at, (cell, target)) in row.iter_mut().zip(&self.columns).enumerate() {
            let is_key = key.contains(&at);
            let is_needed = !is_old || is_key || key.is_empty();
            let target = if is_needed { target.as_ref() } else { None };
            let Some((_, target)) = target else {
                *cell = Cell::Missing;
                continue;
            };

            let mut source = columns[at].column_type.kind;
            if let Cell::Text(text) = cell {
                if self.is_verbatim[at] && memchr(0, text.as_bytes()).is_none() {
                    continue;
                }

                let pads =
                    || target.declared.starts_with("character(") || target.declared == "bpchar";
                if settings.rules.trims_padding && columns[at].column_type.is_padded && !pads() {
                    text.truncate(text.trim_end_matches(' ').len());
                }

                if columns[at].is_postponed && !fits_until_widened(text, source, target.kind) {
                    return Err(postponed_error(target));
                }

                let Column { kind, ref declared, is_nullable, .. } = *target;
                let engine = settings.engine();
                let column = Destination { engine, kind, declared, is_nullable, is_key };
                match convert(&settings.rules, text, source, column) {
                    Ok(None) => {}
                    Ok(Some(converted)) => {
                        conversions.count(converted.rule);
                        *cell = converted.value.map_or(Cell::Null, |text| Cell::Text(text.into()));
                        source = kind;
                    }
                    Err(unconverted) => return Err(unconverted_error(target, cell, unconverted)),
                }
            }

            let unfit = match cell {
                Cell::Text(text) if target.declared.ends_with("[]") => {
                    let item =
                        ColumnType::parse(Origin::Postgres, target.declared.trim_end_matches("[]"));
                    let is_same = columns[at]
                        .column_type
                        .native
                        .as_ref()
                        .is_some_and(|it| it.1 == target.declared);
                    if is_same { None } else { fit_items(text, item.kind, self.limits[at]).err() }
                }
                // MySQL reads a number as the position of a label.
                Cell::Text(text) if lacks_label(target, text) && is_number(text) => {
                    Some(Unfit::Other("it is not a label"))
                }
                Cell::Text(text) => {
                    let kinds = (source, target.kind);
                    let truncates = settings.truncates_times && !is_key;
                    let checked = reads_back(text, kinds, self.shape.is_described).and_then(|()| {
                        self.limits[at].map_or(Ok(()), |it| it.check(text, truncates))
                    });
                    match checked.and_then(|()| fit(text, kinds, settings.engine(), truncates)) {
                        Err(Unfit::FractionalSeconds) if is_key => Some(Unfit::Other(KEY_DIGITS)),
                        fitted => fitted.err(),
                    }
                }
                _ if is_key => Some(Unfit::Other("a key column needs a value")),
                // MySQL would replace the NULL in a timestamp or an auto-increment column.
                Cell::Null if !target.is_nullable && !is_old => Some(Unfit::Null),
                _ => None,
            };
            if let Some(unfit) = unfit {
                return Err(unfit_error(target, cell, unfit));
            }
        }
        Ok(conversions)
    }
}

/// Returns true if [`Binding::fit`] has nothing to trim, convert or check in a value without a NUL
/// character, apart from the column's [`Limit`].
fn takes_verbatim(engine: Engine, source: &ColumnType, target: &Column) -> bool {
    engine == Engine::Postgres
        && !source.is_padded
        && !target.declared.ends_with("[]")
        && passes_unchanged(source.kind, target.kind)
}

/// Returns true if the column is a MySQL `enum` or `set`, and `text` is not one of its labels.
fn lacks_label(column: &Column, text: &str) -> bool {
    let has_labels = column.declared.starts_with("enum(") || column.declared.starts_with("set(");
    has_labels && !column.declared.contains(&literal(text))
}

/// Returns the error for a value that needs a postponed type. The record is sound, so
/// `errors.tolerance` must not skip it.
fn postponed_error(column: &Column) -> SinkError {
    let what =
        format!("a value does not fit column {}, whose wider type is postponed", column.name);
    stop(code::TABLE, what, "drop the views that use the column in the target")
        .caused_by(Cause::PostponedType { column: column.name.clone() })
}

fn unconverted_error(column: &Column, cell: &Cell, unconverted: Unconverted) -> SinkError {
    let Unconverted { reason, setting, effect } = unconverted;
    let mut error = unfit_error(column, cell, Unfit::Other(reason));
    if let Some((key, value)) = setting {
        error.remedy = advice!("{effect}: {}; or {}", Action::set(key, value), error.remedy);
    }
    error
}

fn unfit_error(column: &Column, cell: &Cell, unfit: Unfit) -> SinkError {
    let shown = cell
        .text()
        .map(|text| row_data(format!("{:?}", text.chars().take(64).collect::<String>())));
    let value = shown.map_or("a value".to_owned(), |shown| format!("the value {shown}"));
    let what =
        |why| format!("{value} does not fit column {} ({}): {why}", column.name, column.declared);
    let cause = Cause::Unfit { column: column.name.clone() };
    match unfit {
        Unfit::Null => bad_record(what("it is NULL")).caused_by(Cause::NotNull),
        Unfit::Other(why) => bad_record(what(why)).caused_by(cause),
        Unfit::FractionalSeconds => {
            let mut error = bad_record(what("it has more fractional digits")).caused_by(cause);
            error.remedy = advice!(
                "allow the sink to cut them off: {}",
                Action::set("time.truncate.enabled", "true")
            );
            error
        }
    }
}

/// Returns true if a row could come close to MySQL's size limits: 65,535 bytes in total, and in
/// InnoDB 8,126 bytes for columns of up to 255 bytes.
fn exceeds_row_size(shape: &Shape) -> bool {
    // An estimate: four bytes for each character of a short text, and 20 bytes for any other column.
    let sizes = shape.columns.iter().map(|column| match column.column_type.kind {
        SqlType::Text(Some(length @ ..=255)) => length * 4,
        _ => 20,
    });
    // InnoDB can store a longer column outside the page, where it then takes at most 40 bytes.
    let in_page: u32 = sizes.clone().map(|size| if size > 255 { 40 } else { size }).sum();
    in_page > 7_000 || sizes.sum::<u32>() > 55_000
}

/// Returns the SQL type with which the sink creates the target column for record column `at`.
pub(crate) fn declared_type(engine: Engine, shape: &Shape, at: usize) -> String {
    let column = &shape.columns[at];
    let is_key = shape.key.contains(&at);
    match column.column_type.kind {
        SqlType::Text(_) if engine == Engine::MySql && !is_key && exceeds_row_size(shape) => {
            "longtext".to_owned()
        }
        _ => declare(engine, &column.column_type, if is_key { shape.key.len() } else { 0 }),
    }
}

/// Returns the SQL definition of a new target column. Only key columns are NOT NULL, because any
/// other column may later be dropped from the source table.
fn definition(
    engine: Engine,
    collation: &str,
    shape: &Shape,
    at: usize,
    is_new_table: bool,
) -> String {
    let column = &shape.columns[at];
    let is_key = shape.key.contains(&at);
    let declared = declared_type(engine, shape, at);
    let is_text = matches!(ColumnType::parse(engine.into(), &declared).kind, SqlType::Text(_));
    let collation = if is_text { collation } else { "" };
    let null = if is_key && is_new_table { "NOT NULL" } else { "NULL" };
    format!("{} {declared}{collation} {null}", engine.quoted(&column.name))
}

/// Returns the statement that adds one of a record's columns to the target table.
pub(crate) fn addition(
    engine: Engine,
    collation: &str,
    shape: &Shape,
    at: usize,
    table: &Table,
) -> String {
    let definition = definition(engine, collation, shape, at, false);
    format!("ALTER TABLE {} ADD COLUMN {definition}", engine.qualified(&table.name))
}

/// Returns the ending of `ADD COLUMN` that gives a column of a full MySQL copy its place in the source.
/// MySQL does that at once for a new column, but copies the table to move one.
pub(crate) fn position(settings: &Settings, shape: &Shape, at: usize, table: &Table) -> String {
    let engine = settings.engine();
    let (earlier, later) = shape.columns.split_at(at);
    let is_last = later.iter().all(|it| table.column(engine, &it.name).is_none());
    if engine != Engine::MySql || settings.schema_copy.level != CopyLevel::Full || is_last {
        return String::new();
    }

    match earlier.iter().rfind(|it| it.column_type.kind != SqlType::Unknown) {
        Some(previous) => format!(" AFTER {}", engine.quoted(&previous.name)),
        None => " FIRST".to_owned(),
    }
}

/// Returns the MySQL statement that resets a column to the definition that [`addition`] gives it.
pub(crate) fn redefinition(
    engine: Engine,
    collation: &str,
    shape: &Shape,
    at: usize,
    table: &Table,
) -> String {
    let definition = definition(engine, collation, shape, at, false);
    format!("ALTER TABLE {} MODIFY COLUMN {definition}", engine.qualified(&table.name))
}

/// Returns the definition of a new table for a shape. `collation` is the clause for text columns. In
/// MySQL, `token` goes into the table comment that identifies the table.
pub(crate) fn creation(
    engine: Engine,
    collation: &str,
    shape: &Shape,
    token: Option<&str>,
) -> TableToCreate {
    let is_typed = |at: &usize| shape.columns[*at].column_type.kind != SqlType::Unknown;
    let column = |at: usize| NewColumn {
        name: shape.columns[at].name.clone(),
        definition: definition(engine, collation, shape, at, true),
    };
    TableToCreate {
        name: shape.table.clone(),
        columns: (0..shape.columns.len()).filter(is_typed).map(column).collect(),
        key: shape.key.iter().map(|at| shape.columns[*at].name.clone()).collect(),
        options: token.map(TableToCreate::marker).unwrap_or_default(),
    }
}

/// Returns the `ALTER TABLE` statement that adds and widens columns, or `None` if no change is
/// needed or allowed.
pub(crate) fn alterations(
    settings: &Settings,
    collation: &str,
    shape: &Shape,
    table: &Table,
) -> Option<String> {
    let engine = settings.engine();
    let mut clauses = Vec::new();
    for (at, wanted) in shape.columns.iter().enumerate() {
        let Some(column) = table.column(engine, &wanted.name) else {
            if wanted.column_type.kind != SqlType::Unknown {
                clauses.push(format!(
                    "ADD COLUMN {}{}",
                    definition(engine, collation, shape, at, false),
                    position(settings, shape, at, table)
                ));
            }
            continue;
        };

        let wider = needed_type(settings, shape, at, table, column);
        clauses.extend(wider.map(|wider| match (engine, engine.quoted(&column.name)) {
            (Engine::Postgres, name) => format!("ALTER COLUMN {name} TYPE {wider}"),
            (Engine::MySql, name) => format!("MODIFY COLUMN {name} {wider}{}", column.detail),
        }));
    }

    if clauses.is_empty() || !settings.adds_columns {
        return None;
    }

    Some(format!("ALTER TABLE {} {}", engine.qualified(&table.name), clauses.join(", ")))
}

/// Returns the name and the new type of each column that [`alterations`] widens.
pub(crate) fn widenings(
    settings: &Settings,
    shape: &Shape,
    table: &Table,
) -> Vec<(String, String)> {
    let mut found = Vec::new();
    for (at, wanted) in shape.columns.iter().enumerate() {
        if let Some(column) = table.column(settings.engine(), &wanted.name)
            && let Some(wider) = needed_type(settings, shape, at, table, column)
        {
            found.push((column.name.clone(), wider));
        }
    }
    found
}

/// Returns the type to which the target `column` must be widened for record column `at`, if the
/// settings allow that.
fn needed_type(
    settings: &Settings,
    shape: &Shape,
    at: usize,
    table: &Table,
    column: &Column,
) -> Option<String> {
    let wanted = &shape.columns[at];
    if settings.evolution < EvolutionMode::Widen || !shape.is_complete || wanted.is_postponed {
        return None;
    }

    let key_columns = if shape.key.contains(&at) { shape.key.len() } else { 0 };
    let unique_key = table.keys.iter().find(|key| key.contains(&column.name));
    wider(settings.engine(), column, &wanted.column_type, unique_key.map_or(key_columns, Vec::len))
}

/// Returns a wider type for the target `column` that also holds all values of the `source` type.
/// Returns `None` if the column is wide enough or cannot be widened.
fn wider(
    engine: Engine,
    column: &Column,
    source: &ColumnType,
    key_columns: usize,
) -> Option<String> {
    let kind_of = |declared: &str| ColumnType::parse(engine.into(), declared).kind;
    let can_store = |a: SqlType, b| a.union(b) == Some(a);
    let declared = declare(engine, source, key_columns);
    if let Some((old, new)) = column.declared.strip_suffix("[]").zip(declared.strip_suffix("[]")) {
        let item = Column { kind: kind_of(old), declared: old.to_owned(), ..column.clone() };
        return wider(engine, &item, &ColumnType::parse(engine.into(), new), 0)
            .map(|item| item + "[]");
    }

    let is_enough =
        can_store(column.kind, source.kind) || can_store(column.kind, kind_of(&declared));
    if is_enough || !column.can_widen || matches!(source.kind, SqlType::Unknown | SqlType::Other) {
        return None;
    }

    let union = column.kind.union(kind_of(&declared))?;
    let is_native = engine == Engine::MySql && kind_of(&declared) == union;
    let wider = if is_native { declared } else { declare(engine, &union.into(), key_columns) };
    // MySQL's unsigned types count one more bit, but hold no negative numbers.
    let loses_sign = wider.contains("unsigned") && !column.declared.contains("unsigned");
    let wider = if loses_sign { declare(engine, &union.into(), key_columns) } else { wider };
    let kind = kind_of(&wider);
    if kind != column.kind && can_store(kind, column.kind) { Some(wider) } else { None }
}
