//! Builds the SQL that replays a foreign key action, such as `ON DELETE CASCADE`, on a child table
//! in the target.

use super::key_list::{KeyList, KeyListColumn};
use super::spelling::{CharacterKinds, may_equal};
use super::whole_row::NamedValues;
use super::{Column, Table, join, literal, typed_literal};
use crate::shared::record::DELETED;
use crate::shared::types::{Engine, SqlType};

/// The values of a foreign key's columns in one row, as text in the target's syntax.
pub(crate) type KeyValues = Vec<String>;

/// A child table in the target, with the foreign key columns by which its rows refer to a parent
/// table.
pub(crate) struct ChildRows<'a> {
    pub(crate) engine: Engine,
    pub(crate) table: &'a Table,
    pub(crate) columns: Vec<&'a Column>,
    /// Whether deleted rows stay in the table, marked in the column [`DELETED`].
    pub(crate) is_soft: bool,
}

/// A parent table in the target, with the columns that a child table's foreign key references.
pub(crate) struct ParentRows<'a> {
    pub(crate) table: &'a Table,
    pub(crate) columns: Vec<&'a Column>,
}

impl ParentRows<'_> {
    /// Returns true if a unique index rules out two rows with the same referenced values.
    fn is_unique(&self) -> bool {
        let is_referenced = |name: &String| self.columns.iter().any(|column| column.name == *name);
        self.table.keys.iter().any(|key| key.iter().all(is_referenced))
    }
}

impl ChildRows<'_> {
    /// Returns the statement that deletes the child rows of the parent rows `parents`.
    pub(crate) fn delete(&self, parents: &[KeyValues]) -> String {
        let rows = self.table.rows(self.engine);
        let condition = self.excluding_deleted(&self.refers_to_condition(parents));
        if self.is_soft {
            format!(
                "UPDATE {rows} SET {} = TRUE{} WHERE {condition}",
                self.engine.quoted(DELETED),
                self.timestamp_assignments()
            )
        } else {
            format!("DELETE FROM {rows} WHERE {condition}")
        }
    }

    /// Returns the `UPDATE` that sets the foreign key columns to `values` in the child rows of
    /// `parents`. A value of `None` means NULL.
    pub(crate) fn set(&self, parents: &[KeyValues], values: &[Option<String>]) -> String {
        let assignments = join(self.columns.iter().zip(values), ", ", |(column, value)| {
            let value = value.as_ref().map(|text| typed_literal(self.engine, column, text));
            format!("{} = {}", self.quoted(column), value.as_deref().unwrap_or("NULL"))
        });
        let rows = self.table.rows(self.engine);
        let condition = self.excluding_deleted(&self.refers_to_condition(parents));
        format!("UPDATE {rows} SET {assignments}{} WHERE {condition}", self.timestamp_assignments())
    }

    /// Returns the assignments that stop MySQL from updating `ON UPDATE CURRENT_TIMESTAMP` columns,
    /// each with a leading comma. A foreign key action leaves such columns unchanged.
    fn timestamp_assignments(&self) -> String {
        let is_automatic = |column: &&Column| {
            self.engine == Engine::MySql
                && !column.is_generated
                && column.detail.contains(" ON UPDATE ")
                && !self.columns.contains(column)
        };
        let automatic = self.table.columns.iter().filter(is_automatic);
        join(automatic, "", |column| format!(", {0} = {0}", self.quoted(column)))
    }

    /// Returns true if the child `row` may reference one of the parent rows `parents`.
    ///
    /// Only a NULL or a different integer rules out a match. Values of other types can be equal
    /// although their texts differ.
    pub(crate) fn may_refer(&self, row: &NamedValues, parents: &[KeyValues]) -> bool {
        let may_equal = |(column, wanted): (&&Column, &String)| match row.get(&column.name) {
            Some(Some(value)) => value == wanted || !matches!(column.kind, SqlType::Integer(_)),
            Some(None) => false,
            None => true,
        };
        parents.iter().any(|parent| self.columns.iter().zip(parent).all(may_equal))
    }

    /// Returns a query for the distinct values of the `wanted` columns in the child rows of
    /// `parents`.
    ///
    /// The query returns at most `limit` rows, and skips rows with a NULL in those columns.
    pub(crate) fn select(&self, parents: &[KeyValues], wanted: &[&Column], limit: usize) -> String {
        format!("SELECT DISTINCT {} LIMIT {limit}", self.selection(parents, wanted))
    }

    /// Like [`Self::select`], for several lists of parents at once. Each result row starts with the
    /// index of its list.
    pub(crate) fn select_each(
        &self,
        lists: &[&[KeyValues]],
        wanted: &[&Column],
        limit: usize,
    ) -> String {
        let queries = join(lists.iter().enumerate(), " UNION ALL ", |(at, parents)| {
            format!("SELECT DISTINCT {at}, {}", self.selection(parents, wanted))
        });
        format!("{queries} LIMIT {limit}")
    }

    /// Returns the columns, the table and the condition of a query for child rows.
    fn selection(&self, parents: &[KeyValues], wanted: &[&Column]) -> String {
        let list = join(wanted, ", ", |column| match (self.engine, column.kind) {
            (Engine::MySql, SqlType::Binary(_)) => {
                format!("CONCAT('\\x', HEX({}))", self.quoted(column))
            }
            (Engine::MySql, SqlType::Bits(_)) => format!("BIN({})", self.quoted(column)),
            _ => self.quoted(column),
        });

        let present =
            join(wanted, "", |column| format!(" AND {} IS NOT NULL", self.quoted(column)));
        let rows = self.table.rows(self.engine);
        let condition = self.excluding_deleted(&self.refers_to_condition(parents));
        format!("{list} FROM {rows} WHERE {condition}{present}")
    }

    /// Returns the child table's foreign key columns that have a collation, each with its position
    /// in the foreign key.
    pub(crate) fn text_columns(&self) -> Vec<(usize, &Column)> {
        self.columns.iter().copied().enumerate().filter(|(_, column)| is_text(column)).collect()
    }

    /// Returns a query that finds which kinds of characters occur in `column`. Its result has a 0
    /// or 1 for each field of [`CharacterKinds`].
    pub(crate) fn spelling(&self, column: &Column) -> String {
        let flags = join(CharacterKinds::PATTERNS, ", ", |pattern| {
            format!("MAX(CASE WHEN {} THEN 1 ELSE 0 END)", self.contains(column, pattern))
        });
        let ignores_case = match self.engine {
            Engine::Postgres => "0".to_owned(),
            Engine::MySql => format!("RIGHT(COLLATION(MAX({})), 3) = '_ci'", self.quoted(column)),
        };
        format!("SELECT {flags}, {ignores_case} FROM {}", self.table.rows(self.engine))
    }

    /// Returns a query for up to `limit` foreign key values of orphaned child rows that might equal
    /// one of `parents` under another collation.
    ///
    /// A value is orphaned if the target finds it neither in `exact` nor in the parent table.
    ///
    /// The parent table is searched only if it has a unique index. Otherwise the source's collation
    /// may treat two of its rows as equal.
    pub(crate) fn orphans(
        &self,
        parents: &[KeyValues],
        exact: &[KeyValues],
        referenced: Option<&ParentRows<'_>>,
        limit: usize,
    ) -> String {
        let resembles = join(self.columns.iter().enumerate(), " AND ", |(at, column)| {
            let texts: Vec<_> = parents.iter().filter_map(|parent| parent.get(at)).collect();
            self.may_resemble(column, &texts)
        });
        let mut condition = self
            .excluding_deleted(&format!("{resembles} AND NOT {}", self.refers_to_condition(exact)));
        if let Some(parent) = referenced.filter(|parent| parent.is_unique()) {
            let equal = join(self.columns.iter().zip(&parent.columns), " AND ", |(own, other)| {
                let [left, right] = [("c", own), ("p", other)].map(|(alias, column)| {
                    let name = format!("{alias}.{}", self.quoted(column));
                    // The two columns can have different types and collations.
                    if self.engine == Engine::Postgres { self.exact_text(&name) } else { name }
                });
                format!("{left} = {right}")
            });

            let rows = parent.table.rows(self.engine);
            let equal = self.excluding_deleted(&equal);
            condition =
                format!("{condition} AND NOT EXISTS (SELECT 1 FROM {rows} p WHERE {equal})");
        }

        let list = join(&self.columns, ", ", |column| self.quoted(column));
        let rows = self.table.rows(self.engine);
        format!("SELECT DISTINCT {list} FROM {rows} c WHERE {condition} LIMIT {limit}")
    }

    /// Returns true if the foreign key values `orphan` may equal one of `parents` under some
    /// collation. `orphan` is a result row of [`Self::orphans`].
    pub(crate) fn resembles(&self, orphan: &[String], parents: &[KeyValues]) -> bool {
        let is_alike = |((column, own), wanted): ((&&Column, &String), &String)| {
            !is_text(column) || may_equal(own, wanted)
        };
        parents.iter().any(|parent| self.columns.iter().zip(orphan).zip(parent).all(is_alike))
    }

    /// Returns an SQL condition that matches every value of `column` that may equal one of `texts`
    /// under some collation. It can match other values too.
    fn may_resemble(&self, column: &Column, texts: &[&String]) -> String {
        let name = self.quoted(column);
        if !is_text(column) {
            let list = join(texts, ", ", |text| typed_literal(self.engine, column, text));
            return format!("{name} IN ({list})");
        }

        if texts.iter().any(|text| CharacterKinds::of(text).has_other) {
            return format!("{name} IS NOT NULL");
        }
        let list = join(texts, ", ", |text| literal(&text.to_ascii_lowercase()));
        let is_other = self.contains(column, CharacterKinds::OTHER);
        format!("(lower({}) IN ({list}) OR {is_other})", self.exact_text(&name))
    }

    /// Returns the condition that a regular expression matches a part of a column's value.
    fn contains(&self, column: &Column, pattern: &str) -> String {
        let operator = if self.engine == Engine::Postgres { "~" } else { "REGEXP" };
        format!("{} {operator} '{pattern}'", self.exact_text(&self.quoted(column)))
    }

    /// Wraps an SQL expression so that its value is compared as text with a binary collation.
    fn exact_text(&self, sql: &str) -> String {
        match self.engine {
            Engine::Postgres => format!("({sql}::text COLLATE \"C\")"),
            Engine::MySql => format!("(CONVERT({sql} USING utf8mb4) COLLATE utf8mb4_bin)"),
        }
    }

    /// Returns the SQL condition that a child row's foreign key columns equal one of `parents`.
    fn refers_to_condition(&self, parents: &[KeyValues]) -> String {
        let engine = self.engine;
        let column =
            |column: &&Column| KeyListColumn::new(engine, self.quoted(column), Some(*column));
        let literals = |values: &KeyValues| {
            let pairs = self.columns.iter().zip(values);
            pairs.map(|(column, text)| typed_literal(engine, column, text)).collect()
        };

        // The sink creates no index on the columns of a foreign key.
        let columns = self.columns.iter().map(column).collect();
        let list = KeyList { engine, columns, is_indexed: false };
        list.condition(&parents.iter().map(literals).collect::<Vec<_>>())
    }

    /// Restricts a condition to the rows that are not marked as deleted.
    fn excluding_deleted(&self, condition: &str) -> String {
        if self.is_soft {
            format!("{condition} AND {} IS NOT TRUE", self.engine.quoted(DELETED))
        } else {
            condition.to_owned()
        }
    }

    fn quoted(&self, column: &Column) -> String {
        self.engine.quoted(&column.name)
    }
}

fn is_text(column: &Column) -> bool {
    matches!(column.kind, SqlType::Text(_)) || column.declared.ends_with("citext")
}
