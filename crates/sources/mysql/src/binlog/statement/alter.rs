//! Reads the clauses of `ALTER TABLE` and the column list of `CREATE TABLE`.

use super::lexer::{Token, names_in};
use super::parser::Parser;
use super::{Effect, ForeignKey};
use crate::name::TableName;

/// The bits of `STRICT_TRANS_TABLES` and `STRICT_ALL_TABLES` in `sql_mode`.
const STRICT: u64 = 3 << 21;

/// The bit of MariaDB's `EMPTY_STRING_IS_NULL` in `sql_mode`.
const EMPTY_IS_NULL: u64 = 1 << 32;

/// The words that can follow a default without being part of it.
const AFTER_DEFAULT: [&str; 9] =
    ["NOT", "NULL", "COMMENT", "AFTER", "FIRST", "CHECK", "COLLATE", "UNIQUE", "INVISIBLE"];

/// The reserved words that begin an index or a constraint instead of a column.
const NOT_COLUMNS: &str = "INDEX KEY FULLTEXT SPATIAL FOREIGN CHECK PARTITION";

/// The changes that one statement makes to a table's columns and key.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Alteration {
    pub(crate) edits: Vec<ColumnEdit>,
    /// The columns of the new primary key, or `None` if the key is unchanged. An empty list means
    /// that the key is dropped.
    pub(crate) primary_key: Option<Vec<String>>,
    /// Whether the statement may add or drop a unique key. This matters because the server can use
    /// a unique key as the primary key.
    pub(crate) changes_unique_keys: bool,
    /// Whether all text columns get another character set.
    pub(crate) converts_text: bool,
    /// Whether the statement changes the table's columns in a way that the parsed clauses in
    /// `edits` do not describe.
    pub(crate) is_opaque: bool,
    /// Whether the statement changes existing rows only by adding columns with a default, which may be
    /// implicit.
    pub(crate) only_fills: bool,
    /// Whether the statement ran in strict mode. Otherwise values that do not fit are replaced.
    pub(crate) is_strict: bool,
    /// The table's new default character set, or `None` if it is unchanged. An empty string means
    /// that the statement changes the default without naming a character set.
    pub(crate) charset: Option<String>,
    /// `Some(true)` if the statement enables MariaDB's system versioning, and `Some(false)` if it
    /// disables it.
    pub(crate) versioning: Option<bool>,
    /// The foreign keys that the statement adds. Only keys whose `ON DELETE` or `ON UPDATE` action
    /// changes child rows are listed.
    pub(crate) added_keys: Vec<ForeignKey>,
    /// The names of the dropped constraints, which may be foreign keys.
    pub(crate) dropped_keys: Vec<String>,
    /// Whether a foreign key may be added or dropped.
    pub(crate) changes_foreign_keys: bool,
    /// The table whose columns `CREATE TABLE … LIKE` copies.
    pub(crate) template: Option<TableName>,
    /// The tables that hold the rows of a `MERGE` table.
    pub(crate) members: Vec<TableName>,
}

impl Alteration {
    /// Returns true if the statement leaves the columns and the primary key as they are.
    pub(crate) const fn is_empty(&self) -> bool {
        self.edits.is_empty()
            && self.primary_key.is_none()
            && !self.converts_text
            && !self.is_opaque
            && self.versioning.is_none()
    }

    /// Lists the columns that the statement renames, each with its old and its new name.
    pub(crate) fn renames(&self) -> impl Iterator<Item = (&String, &String)> {
        self.edits.iter().filter_map(|edit| match edit {
            ColumnEdit::Change { from, to, .. } if from != to => Some((from, to)),
            _ => None,
        })
    }
}

/// An `ALTER TABLE` clause that changes one column. `is_conditional` is true if the clause has
/// MariaDB's `IF [NOT] EXISTS`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum ColumnEdit {
    Add {
        name: String,
        spec: ColumnSpec,
        is_conditional: bool,
    },
    Drop {
        name: String,
        is_conditional: bool,
    },
    /// A `CHANGE`, `MODIFY` or `RENAME COLUMN` clause. `spec` is `None` for `RENAME COLUMN`.
    Change {
        from: String,
        to: String,
        spec: Option<ColumnSpec>,
        is_conditional: bool,
    },
}

/// The type and attributes of a column in a DDL statement, such as `INT NOT NULL`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct ColumnSpec {
    /// The first word of the type, in lower case.
    pub(crate) type_name: String,
    /// The numbers or labels in parentheses after the type's name.
    pub(crate) arguments: Vec<String>,
    pub(crate) is_unsigned: bool,
    /// Whether the column is declared nullable. `None` if the statement has neither `NULL` nor `NOT
    /// NULL`.
    pub(crate) is_nullable: Option<bool>,
    pub(crate) is_auto_increment: bool,
    pub(crate) placement: Option<Placement>,
    /// The identifiers in a generated column's expression, which include the columns that it reads.
    pub(crate) inputs: Vec<String>,
    /// The character set that the declaration names.
    pub(crate) charset: Option<String>,
    /// Whether the `ENUM` or `SET` labels in `arguments` may differ from the stored ones.
    pub(crate) has_inexact_labels: bool,
    /// Whether the column is declared `AS ROW END`, for system versioning.
    pub(crate) is_row_end: bool,
    /// The `DEFAULT` clause, unless it is missing or NULL.
    pub(crate) default: Option<DefaultClause>,
    is_generated: bool,
}

/// The value in a column's `DEFAULT` clause.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum DefaultClause {
    /// A decimal number without an exponent. `TRUE` and `FALSE` are 1 and 0.
    Number(String),
    Text(String),
    /// The digits of a literal such as `b'01'`.
    Bits(String),
    /// An expression, or a literal whose exact value the text does not prove.
    Other,
}

/// The column position that a `FIRST` or `AFTER` clause specifies.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Placement {
    First,
    After(String),
}

/// The table changes collected from the DDL clauses that have been parsed so far.
#[derive(Default)]
struct ParsedClauses {
    alteration: Alteration,
    /// Whether a clause adds, removes or changes rows without row events.
    replaces_rows: bool,
    /// Whether a new column has a default or is `NOT NULL`.
    fills_rows: bool,
    new_name: Option<TableName>,
}

/// Returns the text of a word, a quoted name or a string.
fn text_of(token: Token<'_>) -> String {
    match token {
        Token::Word(word) => word.to_owned(),
        Token::Quoted(text) | Token::Literal(text) => text,
        Token::Symbol(_) => String::new(),
    }
}

impl<'a> Parser<'a> {
    pub(super) fn alter(&mut self) -> Option<()> {
        self.eat("ONLINE");
        let ignores = self.eat("IGNORE");
        self.eat("ONLINE");
        self.eat("TABLE").then_some(())?;
        self.skip("IF EXISTS");
        let table = self.table()?;
        if !self.eat("NOWAIT") && self.eat("WAIT") {
            self.lexer.next();
        }

        // `ALTER IGNORE` deletes the rows that violate a new unique key.
        let mut clauses = ParsedClauses { replaces_rows: ignores, ..ParsedClauses::default() };
        clauses.alteration.is_strict = self.lexer.sql_mode & STRICT != 0;
        loop {
            clauses.alteration.is_opaque |= self.clause(&mut clauses).is_none();
            if !self.seek(",") {
                break;
            }
        }

        let ParsedClauses { mut alteration, replaces_rows, fills_rows, new_name } = clauses;
        alteration.only_fills = fills_rows && !replaces_rows && !alteration.is_opaque;
        let replaces_rows = replaces_rows || fills_rows;
        self.effects.push((table.clone(), Effect::Alter(alteration)));
        self.effects.extend(replaces_rows.then(|| (table.clone(), Effect::ReplaceRows)));
        let new_name = new_name.filter(|name| *name != table);
        self.effects.extend(new_name.map(|name| (table, Effect::RenameTo(name))));
        Some(())
    }

    /// Reads the columns and keys of `CREATE TABLE`. Returns `None` if they are not listed.
    pub(super) fn column_list(&mut self) -> Option<Alteration> {
        let mut clauses = ParsedClauses::default();
        if self.eat("LIKE") || self.eat_phrase("( LIKE") {
            return Some(Alteration { template: Some(self.table()?), ..Alteration::default() });
        }

        // A column can also have this clause, which then applies to the table.
        let before = self.lexer.clone();
        while self.lexer.next().is_some() {
            if self.eat_phrase("WITH SYSTEM VERSIONING") {
                clauses.alteration.versioning = Some(true);
            }
        }

        self.lexer = before;
        self.eat("(").then_some(())?;
        self.elements(&mut clauses, false)?;
        self.table_options(&mut clauses);
        while self.eat(",") {
            self.table_options(&mut clauses);
        }
        Some(clauses.alteration)
    }

    /// Parses one `ALTER TABLE` clause into `clauses`. Returns `None` if the clause affects columns
    /// but cannot be parsed.
    fn clause(&mut self, clauses: &mut ParsedClauses) -> Option<()> {
        if self.eat("ADD") {
            self.eat("COLUMN");
            let is_conditional = self.eat_phrase("IF NOT EXISTS");
            match self.eat("(") {
                true => self.elements(clauses, is_conditional)?,
                false => self.element(clauses, is_conditional)?,
            }
        } else if self.eat("DROP") {
            self.drop_clause(clauses)?;
        } else if self.eat("CHANGE") {
            let (from, is_conditional) = self.existing_column()?;
            let to = self.identifier()?;
            self.change(clauses, from, to, is_conditional)?;
        } else if self.eat("MODIFY") {
            let (name, is_conditional) = self.existing_column()?;
            self.change(clauses, name.clone(), name, is_conditional)?;
        } else if self.eat_phrase("RENAME COLUMN") {
            let (from, is_conditional) = self.existing_column()?;
            let to = self.eat("TO").then(|| self.identifier())??;
            let edit = ColumnEdit::Change { from, to, spec: None, is_conditional };
            clauses.alteration.edits.push(edit);
        } else if self.eat("RENAME") {
            if !self.eat("INDEX KEY") {
                self.eat("TO AS");
                clauses.new_name = self.table();
            }
        } else if self.eat("ALTER") {
            // The default of a column that the same statement adds fills the existing rows.
            let (altered, _) = self.existing_column()?;
            clauses.replaces_rows |= clauses.alteration.edits.iter().any(|edit| {
                matches!(edit, ColumnEdit::Add { name, .. } if name.eq_ignore_ascii_case(&altered))
            });
        } else if self.eat_phrase("CONVERT TO") {
            clauses.alteration.converts_text = true;
            self.table_options(clauses);
        } else {
            self.storage_clause(clauses)?;
        }
        Some(())
    }

    fn drop_clause(&mut self, clauses: &mut ParsedClauses) -> Option<()> {
        if self.eat("PARTITION") {
            clauses.replaces_rows = true;
        } else if self.eat("PRIMARY") {
            clauses.alteration.primary_key.get_or_insert_default();
        } else if self.eat_phrase("SYSTEM VERSIONING") {
            clauses.alteration.versioning = Some(false);
        } else if self.eat_phrase("PERIOD FOR") {
            clauses.alteration.is_opaque |= !self.eat("SYSTEM_TIME");
        } else if self.is_next("FOREIGN CONSTRAINT") {
            clauses.alteration.changes_unique_keys |= self.eat("CONSTRAINT");
            clauses.alteration.changes_foreign_keys = true;
            self.eat_phrase("FOREIGN KEY");
            self.eat_phrase("IF EXISTS");
            clauses.alteration.dropped_keys.extend(self.identifier());
        } else if self.eat("INDEX KEY") {
            clauses.alteration.changes_unique_keys = true;
        } else if !self.eat(NOT_COLUMNS) {
            let (name, is_conditional) = self.existing_column()?;
            clauses.alteration.edits.push(ColumnEdit::Drop { name, is_conditional });
        }
        Some(())
    }

    /// Reads a clause about partitions, tablespaces or table options.
    fn storage_clause(&mut self, clauses: &mut ParsedClauses) -> Option<()> {
        if self.eat("TRUNCATE DISCARD IMPORT REPAIR") {
            clauses.replaces_rows = true;
        } else if self.eat("REORGANIZE") {
            // Rows whose value is in none of the new lists are deleted without an error.
            clauses.replaces_rows |= self.mentions("IN");
        } else if self.eat_phrase("CONVERT TABLE") {
            clauses.replaces_rows = true;
            self.affect(Effect::Drop);
        } else if self.eat("EXCHANGE CONVERT") && self.seek("TABLE") {
            clauses.replaces_rows = true;
            self.affect(Effect::ReplaceRows);
        } else {
            self.table_options(clauses);
        }
        Some(())
    }

    /// Parses table options, such as `ENGINE=InnoDB CHARSET=latin1`, up to the next comma.
    fn table_options(&mut self, clauses: &mut ParsedClauses) {
        loop {
            if let Some(charset) = self.charset() {
                clauses.alteration.charset = Some(charset);
            } else if self.eat_phrase("WITH SYSTEM VERSIONING") {
                clauses.alteration.versioning = Some(true);
            } else if self.eat_phrase("UNION = (") || self.eat_phrase("UNION (") {
                while !self.eat(")")
                    && let Some(member) = self.table()
                {
                    clauses.alteration.members.push(member);
                    self.eat(",");
                }
            } else if let Some(token) = self.next_element_token() {
                clauses.replaces_rows |= text_of(token).eq_ignore_ascii_case("BLACKHOLE");
            } else {
                return;
            }
        }
    }

    /// Reads a `CHARACTER SET` or `COLLATE` clause if one comes next. Returns the character set that
    /// it selects, which is empty for `DEFAULT`.
    fn charset(&mut self) -> Option<String> {
        let is_collation = self.eat("COLLATE");
        let is_clause = is_collation
            || self.eat("CHARSET")
            || self.eat_phrase("CHARACTER SET")
            || self.eat_phrase("CHAR SET");
        is_clause.then(|| self.eat("="))?;
        let name = text_of(self.lexer.next()?).to_ascii_lowercase();
        match name.split('_').next()? {
            // MariaDB's newer collations apply to whichever character set is in effect.
            "default" | "uca1400" if is_collation => self.charset(),
            "default" => Some(String::new()),
            "utf8" => Some("utf8mb3".to_owned()),
            charset => Some(charset.to_owned()),
        }
    }

    /// Reads the name of a column, and whether `IF EXISTS` precedes it.
    fn existing_column(&mut self) -> Option<(String, bool)> {
        self.eat("COLUMN");
        let is_conditional = self.eat_phrase("IF EXISTS");
        Some((self.identifier()?, is_conditional))
    }

    fn change(
        &mut self,
        clauses: &mut ParsedClauses,
        from: String,
        to: String,
        is_conditional: bool,
    ) -> Option<()> {
        let spec = self.column_spec(&to, &mut clauses.alteration)?;
        clauses.replaces_rows |= spec.is_generated;
        let edit = ColumnEdit::Change { from, to, spec: Some(spec), is_conditional };
        clauses.alteration.edits.push(edit);
        Some(())
    }

    /// Parses a comma-separated list of column and key definitions, including its closing
    /// parenthesis.
    fn elements(&mut self, clauses: &mut ParsedClauses, is_conditional: bool) -> Option<()> {
        loop {
            self.element(clauses, is_conditional)?;
            if !self.seek(",") {
                return Some(());
            }
        }
    }

    /// Reads a new column, index or constraint.
    fn element(&mut self, clauses: &mut ParsedClauses, is_conditional: bool) -> Option<()> {
        let alteration = &mut clauses.alteration;
        let is_constraint = self.eat("CONSTRAINT");
        let mut constraint = None;
        if is_constraint {
            self.eat_phrase("IF NOT EXISTS");
            if !self.is_next("PRIMARY UNIQUE FOREIGN CHECK") {
                constraint = self.identifier();
            }
        }

        if self.eat("PRIMARY") {
            alteration.primary_key = Some(self.key_columns()?);
        } else if self.eat("UNIQUE") {
            alteration.changes_unique_keys = true;
        } else if self.eat("FOREIGN") {
            alteration.changes_foreign_keys = true;
            alteration
                .added_keys
                .extend(self.foreign_key(constraint).filter(ForeignKey::has_action));
        } else if self.eat_phrase("SYSTEM VERSIONING") {
            alteration.versioning = Some(true);
        } else if self.eat_phrase("PERIOD FOR") {
            // The columns of an application's period become NOT NULL.
            alteration.is_opaque |= !self.eat("SYSTEM_TIME");
        } else if !is_constraint
            && !self.eat(NOT_COLUMNS)
            && !self.eat_phrase("VECTOR INDEX")
            && !self.eat_phrase("VECTOR KEY")
        {
            let name = self.identifier()?;
            let spec = self.column_spec(&name, alteration)?;
            clauses.replaces_rows |= spec.is_generated || spec.is_auto_increment;
            clauses.fills_rows |= spec.default.is_some() || spec.is_nullable == Some(false);
            alteration.edits.push(ColumnEdit::Add { name, spec, is_conditional });
        }
        Some(())
    }

    /// Reads a list of column names in parentheses.
    pub(super) fn key_columns(&mut self) -> Option<Vec<String>> {
        self.seek("(").then_some(())?;
        let mut names = vec![self.identifier()?];
        while self.seek(",") {
            names.push(self.identifier()?);
        }
        Some(names)
    }

    /// Reads the type and the attributes of the column `name`. Its keys are added to `alteration`.
    fn column_spec(&mut self, name: &str, alteration: &mut Alteration) -> Option<ColumnSpec> {
        let type_name = self.identifier()?.to_ascii_lowercase();
        let mut spec = ColumnSpec { type_name, ..ColumnSpec::default() };
        self.eat("PRECISION");
        if self.eat("(") {
            self.type_arguments(&mut spec)?;
        }

        let mut is_serial = spec.type_name == "serial";
        loop {
            while let Some(charset) = self.charset() {
                spec.charset = Some(charset);
            }

            let Some(token) = self.next_element_token() else { break };
            let Token::Word(word) = token else { continue };
            match word.to_ascii_lowercase().as_str() {
                "unsigned" | "zerofill" => spec.is_unsigned = true,
                "not" if self.eat("NULL") => spec.is_nullable = Some(false),
                "null" => spec.is_nullable = Some(true),
                "default" if spec.default.is_some() => spec.default = Some(DefaultClause::Other),
                "default" if self.eat("NULL") => {}
                "default" => spec.default = Some(self.constant().unwrap_or(DefaultClause::Other)),
                "ascii" => spec.charset = Some("latin1".to_owned()),
                "unicode" => spec.charset = Some("ucs2".to_owned()),
                "byte" => spec.charset = Some("binary".to_owned()),
                // A generated column. `next_element_token` skips its expression in parentheses.
                "as" => {
                    let text = self.lexer.rest();
                    self.next_element_token();
                    spec.inputs = names_in(&text[..text.len() - self.lexer.rest().len()]);
                    spec.is_generated = true;
                    // The period columns of system versioning are never NULL.
                    if self.is_next("START END") {
                        spec.is_nullable = Some(false);
                    }
                    spec.is_row_end = self.eat("END");
                }
                "auto_increment" => spec.is_auto_increment = true,
                "serial" => is_serial = true,
                "unique" => {
                    self.eat("KEY");
                    alteration.changes_unique_keys = true;
                }
                "key" => {
                    spec.is_nullable = Some(false);
                    alteration.primary_key = Some(vec![name.to_owned()]);
                }
                "first" => spec.placement = Some(Placement::First),
                "after" => spec.placement = Some(Placement::After(self.identifier()?)),
                // MySQL 8 ignores a key in this form, so only the dictionary can confirm it.
                "references" => alteration.changes_foreign_keys |= self.table().is_some(),
                // The action of a foreign key.
                "set" => drop(self.lexer.next()),
                "partition" => break,
                _ => {}
            }
        }

        spec.is_auto_increment |= is_serial;
        alteration.changes_unique_keys |= is_serial;
        Some(spec)
    }

    /// Returns the literal that comes next, if it is a whole `DEFAULT` clause. Consumes nothing.
    fn constant(&self) -> Option<DefaultClause> {
        let mut ahead = self.lexer.clone();
        let start = ahead.rest().trim_start();
        let is_digits = |word: &str| word.bytes().all(|byte| byte.is_ascii_digit());
        let constant = match ahead.next()? {
            Token::Word(word) if word.eq_ignore_ascii_case("TRUE") => {
                DefaultClause::Number("1".to_owned())
            }
            Token::Word(word) if word.eq_ignore_ascii_case("FALSE") => {
                DefaultClause::Number("0".to_owned())
            }
            Token::Word("b" | "B") if ahead.rest().starts_with('\'') => {
                DefaultClause::Bits(text_of(ahead.next()?))
            }
            Token::Literal(text) if text.is_empty() && ahead.sql_mode & EMPTY_IS_NULL != 0 => {
                return None;
            }
            Token::Literal(text) => DefaultClause::Text(text),
            _ => {
                // The lexer splits a number at its sign and its point, so the text is read directly.
                let unsigned = start.strip_prefix('-').unwrap_or(start);
                let end = unsigned.find(|it: char| !it.is_alphanumeric() && it != '.');
                let (number, rest) = unsigned.split_at(end.unwrap_or(unsigned.len()));
                let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
                (!whole.is_empty() && is_digits(whole) && is_digits(fraction)).then_some(())?;
                while ahead.rest().len() > rest.len() {
                    ahead.next();
                }
                // A word such as `1_a` is a name.
                (ahead.rest().len() == rest.len()).then_some(())?;
                DefaultClause::Number(start[..start.len() - rest.len()].to_owned())
            }
        };
        // A value with an escape is left to the dictionary.
        let has_escapes = start[..start.len() - ahead.rest().len()].contains('\\');
        let is_whole = match ahead.next() {
            None | Some(Token::Symbol(',' | ')' | ';')) => true,
            Some(Token::Word(word)) => AFTER_DEFAULT.iter().any(|it| it.eq_ignore_ascii_case(word)),
            Some(_) => false,
        };
        (is_whole && !has_escapes).then_some(constant)
    }

    /// Reads the numbers or labels of a type, up to and including the closing parenthesis.
    fn type_arguments(&mut self, spec: &mut ColumnSpec) -> Option<()> {
        let text = self.lexer.rest();
        while !self.eat(")") {
            let token = self.lexer.next()?;
            // The server removes trailing spaces, and converts hexadecimal labels.
            spec.has_inexact_labels |= matches!(token, Token::Word(_))
                || matches!(&token, Token::Literal(label) if label.ends_with(' '));
            if !matches!(token, Token::Symbol(_)) {
                spec.arguments.push(text_of(token));
            }
        }
        // A value with an escape is left to the dictionary.
        spec.has_inexact_labels |= text[..text.len() - self.lexer.rest().len()].contains('\\');
        Some(())
    }

    /// Returns the next token of the current list item, skipping nested parentheses. Returns `None`
    /// on reaching the comma or parenthesis that ends the item.
    fn next_element_token(&mut self) -> Option<Token<'a>> {
        if matches!(self.lexer.clone().next()?, Token::Symbol(',' | ')')) {
            return None;
        }
        let token = self.lexer.next()?;
        if token == Token::Symbol('(') {
            self.seek(")");
        }
        Some(token)
    }
}
