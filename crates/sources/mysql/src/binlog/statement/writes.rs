//! Finds the tables that an `UPDATE` or `DELETE` statement can change.

use super::Effect;
use super::parser::Parser;
use crate::name::TableName;

/// The keywords that end the list of tables of a `DELETE`.
const AFTER_TABLES: &str = "WHERE ORDER LIMIT RETURNING";

/// The keywords that can follow a table's name, and are not its alias.
const NOT_ALIASES: &str = "SET FROM WHERE ORDER LIMIT RETURNING JOIN INNER LEFT RIGHT CROSS NATURAL \
                           STRAIGHT_JOIN ON USING USE FORCE IGNORE FOR";

/// A table that a statement reads or writes.
struct TableReference {
    table: TableName,
    /// The name by which the rest of the statement refers to the table.
    alias: String,
}

impl Parser<'_> {
    /// Reads an `UPDATE` statement after its verb.
    pub(super) fn update(&mut self) -> Option<()> {
        self.skip("LOW_PRIORITY IGNORE");
        let tables = self.references("SET");
        if tables.len() < 2 || !self.eat("SET") {
            self.write_all(&tables, &Effect::Write);
            return Some(());
        }

        loop {
            // With several tables, only those whose columns are assigned are written.
            let mut qualifier = None;
            let mut column = self.identifier()?;
            while self.eat(".") {
                qualifier = Some(std::mem::replace(&mut column, self.identifier()?));
            }
            match qualifier {
                Some(qualifier) => self.write_named(&tables, &qualifier),
                None => self.write_all(&tables, &Effect::WriteColumn(column)),
            }
            self.seek(",").then_some(())?;
        }
    }

    /// Reads a `DELETE` statement after its verb.
    pub(super) fn delete(&mut self) {
        self.skip("LOW_PRIORITY QUICK IGNORE");
        let before = self.lexer.clone();
        // MariaDB's `DELETE HISTORY` removes no current row. `history` may also name a table.
        let is_history = |found: &TableReference| found.alias.eq_ignore_ascii_case("history");
        if self.eat_phrase("HISTORY FROM") && !self.references(AFTER_TABLES).iter().any(is_history)
        {
            return;
        }

        self.lexer = before;
        // The forms with several tables are `DELETE FROM targets USING tables` and `DELETE targets FROM tables`.
        let separator = if self.eat("FROM") { "USING" } else { "FROM" };
        let targets = self.references(&format!("{separator} {AFTER_TABLES}"));
        if !self.eat(separator) {
            return self.write_all(&targets, &Effect::Write);
        }

        let tables = self.references(AFTER_TABLES);
        for target in targets {
            self.write_named(&tables, &target.alias);
        }
    }

    /// Skips the common table expressions that follow `WITH`.
    pub(super) fn skip_with(&mut self) -> Option<()> {
        while !self.is_next("UPDATE DELETE") {
            if self.eat("(") {
                self.seek(")");
            } else {
                self.lexer.next()?;
            }
        }
        Some(())
    }

    fn write_all(&mut self, tables: &[TableReference], effect: &Effect) {
        self.effects.extend(tables.iter().map(|found| (found.table.clone(), effect.clone())));
    }

    /// Records that the statement writes to the table named `alias`. If no table in `tables` has
    /// that alias, all of them are assumed to be written.
    fn write_named(&mut self, tables: &[TableReference], alias: &str) {
        let is_named = |found: &&TableReference| found.alias.to_lowercase() == alias.to_lowercase();
        let count = self.effects.len();
        self.effects.extend(
            tables.iter().filter(is_named).map(|found| (found.table.clone(), Effect::Write)),
        );
        if self.effects.len() == count {
            self.write_all(tables, &Effect::Write);
        }
    }

    /// Reads a list of joined tables, up to one of the keywords in `end`. Derived tables are
    /// skipped, because they cannot be written.
    fn references(&mut self, end: &str) -> Vec<TableReference> {
        let mut found = Vec::new();
        let mut expects_table = true;
        while self.lexer.clone().next().is_some() && !self.is_next(end) {
            if self.eat("(") {
                if !expects_table || self.is_next("SELECT WITH VALUES TABLE") {
                    self.seek(")");
                    expects_table = false;
                }
            } else if self.eat(",") || self.eat("JOIN STRAIGHT_JOIN") {
                expects_table = true;
            } else if self.eat("{") {
                self.eat("OJ");
            } else if std::mem::take(&mut expects_table) {
                found.extend(self.reference());
            } else {
                // A keyword after these is a column's name, or part of an index hint.
                let _ = self.eat(".") || self.eat("FOR");
                self.lexer.next();
            }
        }
        found
    }

    /// Reads a table's name and alias. Returns `None` for a function, such as `JSON_TABLE`.
    fn reference(&mut self) -> Option<TableReference> {
        let table = self.table().filter(|_| !self.is_next("("))?;
        if self.eat_phrase("PARTITION (") {
            self.seek(")");
        }
        self.eat("AS");
        let before = self.lexer.clone();
        let alias = if self.is_next(NOT_ALIASES) { None } else { self.identifier() };
        if alias.is_none() {
            self.lexer = before;
        }
        Some(TableReference { alias: alias.unwrap_or_else(|| table.table.clone()), table })
    }
}
