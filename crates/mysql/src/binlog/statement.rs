//! Finds the verb and the table names of a logged statement.
//!
//! This is not a grammar. Columns come from table maps and the dictionary, so text that is not
//! understood cannot stop the stream.

use std::borrow::Cow;
use std::collections::HashSet;

use super::event::{Event, kind};
use super::inflate;
use crate::name::TableName;
use crate::reader::{Parsed, Reader, lossy};

const ANSI_QUOTES: u64 = 1 << 2;
const NO_BACKSLASH_ESCAPES: u64 = 1 << 20;
const STRICT: u64 = 3 << 21;

/// A query event.
#[derive(Debug, Default)]
pub(crate) struct Query<'a> {
    pub(crate) thread: u64,
    pub(crate) database: String,
    sql_mode: u64,
    /// The collation of the text.
    pub(crate) collation: u64,
    pub(crate) text: Cow<'a, [u8]>,
}

impl<'a> Query<'a> {
    /// Returns `None` for another type of event.
    pub(crate) fn read(event: &'a Event) -> Parsed<Option<Self>> {
        if !matches!(event.kind, kind::QUERY | kind::COMPRESSED_QUERY | kind::LOAD_QUERY) {
            return Ok(None);
        }
        let mut reader = Reader(&event.body);
        let (thread, _seconds, database, _error) =
            (reader.le(4)?, reader.le(4)?, reader.byte()?, reader.le(2)?);
        let status = reader.le(2)? as usize;
        reader.take(if event.kind == kind::LOAD_QUERY { 13 } else { 0 })?;
        let mut status = Reader(reader.take(status)?);
        let (database, _) = (lossy(reader.take(database.into())?), reader.byte()?);
        let text = if event.kind == kind::COMPRESSED_QUERY {
            inflate(reader.0)?.into()
        } else {
            reader.0.into()
        };
        let mut query = Self { thread, database, text, ..Self::default() };
        // Status variables have no lengths, but the two that matter come early.
        loop {
            match status.byte() {
                Ok(0 | 3) => drop(status.take(4)?),
                Ok(1) => query.sql_mode = status.le(8)?,
                Ok(6) => drop(status.prefixed(1)?),
                Ok(4) => query.collation = status.le(6)? & 0xFFFF,
                _ => return Ok(Some(query)),
            }
        }
    }

    /// Returns what the statement does to its transaction.
    pub(crate) fn control(&self) -> Option<Control> {
        // The server writes these itself, in this spelling.
        let after = |verb: &str| {
            self.text.strip_prefix(verb.as_bytes()).map(|rest| lossy(rest).trim().to_lowercase())
        };
        let savepoint = |name: String| name.trim_matches(['`', '"']).to_owned();
        match &*self.text {
            b"BEGIN" => Some(Control::Begin),
            b"COMMIT" => Some(Control::Commit),
            b"ROLLBACK" => Some(Control::Rollback),
            _ => after("XA START ")
                .map(|_| Control::Begin)
                .or_else(|| after("XA END ").map(|_| Control::XaEnd))
                .or_else(|| after("XA COMMIT ").map(Control::XaCommit))
                .or_else(|| after("XA ROLLBACK ").map(Control::XaRollback))
                .or_else(|| after("SAVEPOINT ").map(savepoint).map(Control::Savepoint))
                .or_else(|| after("ROLLBACK TO ").map(savepoint).map(Control::RollbackTo)),
        }
    }

    /// Returns what the statement does to tables. `text` is its decoded text.
    pub(crate) fn effects(&self, text: &str, folds_case: bool) -> Vec<(TableName, Effect)> {
        let lexer = Lexer { rest: text, sql_mode: self.sql_mode };
        let mut parser =
            Parser { lexer, database: &self.database, folds_case, effects: Vec::new() };
        parser.statement();
        parser.effects
    }
}

/// A statement that controls a transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Control {
    Begin,
    Commit,
    Rollback,
    Savepoint(String),
    RollbackTo(String),
    XaEnd,
    XaCommit(String),
    XaRollback(String),
}

/// What a statement does to a table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Effect {
    /// With `IF NOT EXISTS`, the table may exist already.
    Create {
        may_exist: bool,
    },
    CreateSequence,
    Drop,
    /// Only the database of the name counts.
    DropDatabase,
    RenameTo(TableName),
    Truncate,
    /// The columns that are added, or `None` if existing columns may change.
    Alter(Option<Vec<String>>),
    /// Columns get new types. Outside strict mode, values that do not fit are replaced.
    Retype {
        is_strict: bool,
    },
    /// Rows come, go or get other values without row events.
    ReplaceRows,
    /// Rows are written by a statement that is logged as text.
    Write,
    /// The same, by a stored function in the name's database.
    Call,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum Token<'a> {
    Word(&'a str),
    Quoted(String),
    Literal,
    Symbol(char),
}

#[derive(Clone)]
struct Lexer<'a> {
    rest: &'a str,
    sql_mode: u64,
}

impl<'a> Iterator for Lexer<'a> {
    type Item = Token<'a>;

    fn next(&mut self) -> Option<Token<'a>> {
        self.skip_comments();
        let is_word =
            |it: char| it.is_ascii_alphanumeric() || matches!(it, '_' | '$') || !it.is_ascii();
        let first = self.rest.chars().next()?;
        if is_word(first) {
            let (word, rest) =
                self.rest.split_at(self.rest.find(|it| !is_word(it)).unwrap_or(self.rest.len()));
            self.rest = rest;
            return Some(Token::Word(word));
        }
        self.rest = &self.rest[1..];
        Some(match first {
            '`' => Token::Quoted(self.quoted('`', false)),
            '"' if self.sql_mode & ANSI_QUOTES != 0 => Token::Quoted(self.quoted('"', false)),
            '"' | '\'' => {
                self.quoted(first, self.sql_mode & NO_BACKSLASH_ESCAPES == 0);
                Token::Literal
            }
            _ => Token::Symbol(first),
        })
    }
}

impl Lexer<'_> {
    /// The contents of `/*!50100 … */` are code. The server removes the `!` from those that it skipped.
    fn skip_comments(&mut self) {
        loop {
            let rest =
                self.rest.trim_start_matches(|it: char| it.is_ascii_whitespace() || it == '\x0B');
            let after = |end: &str| rest[1..].split_once(end).map_or("", |it| it.1);
            self.rest = match rest.as_bytes() {
                [b'/', b'*', b'!', ..] | [b'/', b'*', b'M', b'!', ..] => {
                    after("!").trim_start_matches(|it: char| it.is_ascii_digit())
                }
                [b'*', b'/', ..] => &rest[2..],
                [b'/', b'*', ..] => rest[2..].split_once("*/").map_or("", |it| it.1),
                [b'#', ..] | [b'-', b'-', ..=b' ', ..] => after("\n"),
                _ => break self.rest = rest,
            };
        }
    }

    fn quoted(&mut self, quote: char, has_escapes: bool) -> String {
        let (mut letters, mut text) = (self.rest.chars(), String::new());
        while let Some(letter) = letters.next() {
            if letter == quote && !letters.as_str().starts_with(quote) {
                break;
            }
            let is_escape = letter == quote || has_escapes && letter == '\\';
            text.extend(if is_escape { letters.next() } else { Some(letter) });
        }
        self.rest = letters.as_str();
        text
    }
}

struct Parser<'a> {
    lexer: Lexer<'a>,
    database: &'a str,
    /// Whether `lower_case_table_names` is set.
    folds_case: bool,
    effects: Vec<(TableName, Effect)>,
}

impl Parser<'_> {
    /// Consumes the next token if it is one of these keywords, separated by spaces, or this symbol.
    fn eat(&mut self, choices: &str) -> bool {
        let mut ahead = self.lexer.clone();
        let is_match = match ahead.next() {
            Some(Token::Word(word)) => choices.split(' ').any(|it| it.eq_ignore_ascii_case(word)),
            Some(Token::Symbol(symbol)) => choices.chars().eq([symbol]),
            _ => false,
        };
        if is_match {
            self.lexer = ahead;
        }
        is_match
    }

    /// Consumes such keywords while there are any, and returns true if there was one.
    fn skip(&mut self, choices: &str) -> bool {
        std::iter::from_fn(|| self.eat(choices).then_some(())).count() > 0
    }

    /// Consumes tokens up to and including such a keyword outside parentheses. Stops without
    /// success at the end of the text or of the enclosing parentheses.
    fn seek(&mut self, choices: &str) -> bool {
        let mut depth = 0_usize;
        while depth > 0 || !self.eat(choices) {
            match self.lexer.next() {
                Some(Token::Symbol('(')) => depth += 1,
                Some(Token::Symbol(')')) if depth > 0 => depth -= 1,
                Some(Token::Symbol(')')) | None => return false,
                _ => {}
            }
        }
        true
    }

    fn identifier(&mut self) -> Option<String> {
        match self.lexer.next()? {
            Token::Word(word) => Some(word.to_owned()),
            Token::Quoted(name) => Some(name),
            _ => None,
        }
    }

    fn named(&self, database: &str, table: &str) -> TableName {
        TableName::new(database, table).folded(self.folds_case)
    }

    fn table(&mut self) -> Option<TableName> {
        let first = self.identifier()?;
        if !self.eat(".") {
            return Some(self.named(self.database, &first));
        }
        Some(match self.identifier() {
            Some(table) => self.named(&first, &table),
            // `DELETE t.* FROM`
            None => self.named(self.database, &first),
        })
    }

    /// Reads a table name and records an effect on it.
    fn affect(&mut self, effect: Effect) -> Option<TableName> {
        let table = self.table()?;
        self.effects.push((table.clone(), effect));
        Some(table)
    }

    fn statement(&mut self) -> Option<()> {
        if self.eat("SET") && !(self.eat("STATEMENT") && self.seek("FOR")) {
            return None;
        }
        if self.eat("WITH") {
            self.writes("SET WHERE");
        } else if self.eat("CREATE") {
            self.create()?;
        } else if self.eat("ALTER") {
            self.alter()?;
        } else if self.eat("DROP") {
            self.drop()?;
        } else if self.eat("RENAME") && self.eat("TABLE TABLES") {
            self.skip("IF EXISTS");
            loop {
                let from = self.table().filter(|_| self.seek("TO"))?;
                let to = self.table()?;
                self.effects.push((from, Effect::RenameTo(to)));
                self.eat(",").then_some(())?;
            }
        } else if self.eat("TRUNCATE") {
            self.eat("TABLE");
            self.affect(Effect::Truncate);
        } else if self.eat("INSERT REPLACE") {
            self.skip("LOW_PRIORITY DELAYED HIGH_PRIORITY IGNORE INTO");
            self.affect(Effect::Write);
        } else if self.eat("LOAD") && self.seek("TABLE") {
            self.affect(Effect::Write);
        } else if self.eat("UPDATE") {
            self.writes("SET");
        } else if self.eat("DELETE") {
            self.writes("WHERE ORDER LIMIT RETURNING");
        } else if self.eat("SELECT DO CALL") {
            self.affect(Effect::Call);
        }
        Some(())
    }

    /// Takes every name before the keyword `end` for a table that is written.
    fn writes(&mut self, end: &str) {
        const KEYWORDS: &str = "UPDATE DELETE FROM USING LOW_PRIORITY QUICK IGNORE JOIN INNER LEFT RIGHT CROSS \
                                OUTER ON AS AND OR PARTITION SELECT";
        let mut depth = 0_usize;
        while self.lexer.clone().next().is_some() && (depth > 0 || !self.eat(end)) {
            if self.eat("(") {
                depth += 1;
            } else if self.eat(")") {
                depth = depth.saturating_sub(1);
            } else if !self.eat(KEYWORDS) {
                self.affect(Effect::Write);
            }
        }
    }

    fn create(&mut self) -> Option<()> {
        let replaces = self.skip("OR REPLACE");
        if self.eat("DATABASE SCHEMA") && replaces {
            return self.drop_database();
        }
        if self.seek_index() {
            return Some(());
        }
        let is_sequence = self.eat("SEQUENCE");
        (is_sequence || self.eat("TABLE")).then_some(())?;
        let may_exist = self.skip("IF NOT EXISTS");
        let table = self.affect(if is_sequence {
            Effect::CreateSequence
        } else {
            Effect::Create { may_exist }
        })?;
        // In row format the server logs the definition without the SELECT.
        if self
            .lexer
            .any(|token| matches!(token, Token::Word(word) if word.eq_ignore_ascii_case("SELECT")))
        {
            self.effects.push((table, Effect::Write));
        }
        Some(())
    }

    /// Handles `CREATE INDEX` and `DROP INDEX`, which can change the key of a table without a primary key.
    fn seek_index(&mut self) -> bool {
        self.skip("ONLINE OFFLINE UNIQUE FULLTEXT SPATIAL VECTOR");
        self.eat("INDEX")
            && self.seek("ON")
            && self.affect(Effect::Alter(Some(Vec::new()))).is_some()
    }

    fn drop_database(&mut self) -> Option<()> {
        self.skip("IF EXISTS");
        let database = self.identifier()?;
        self.effects.push((self.named(&database, ""), Effect::DropDatabase));
        Some(())
    }

    fn drop(&mut self) -> Option<()> {
        if self.eat("DATABASE SCHEMA") {
            return self.drop_database();
        }
        (!self.seek_index() && self.eat("TABLE TABLES SEQUENCE")).then_some(())?;
        self.skip("IF EXISTS");
        while self.affect(Effect::Drop).is_some() && self.eat(",") {}
        Some(())
    }

    fn alter(&mut self) -> Option<()> {
        self.eat("ONLINE");
        let ignores = self.eat("IGNORE");
        self.eat("ONLINE");
        self.eat("TABLE").then_some(())?;
        self.skip("IF EXISTS");
        let table = self.table()?;
        if !self.eat("NOWAIT") && self.eat("WAIT") {
            self.lexer.next();
        }
        let mut change =
            Alteration { added: Some(Vec::new()), replaces_rows: ignores, ..Alteration::default() };
        loop {
            self.clause(&mut change);
            if !self.seek(",") {
                break;
            }
        }
        self.effects.push((table.clone(), Effect::Alter(change.added)));
        let is_strict = self.lexer.sql_mode & STRICT != 0;
        self.effects.extend(change.retypes.then(|| (table.clone(), Effect::Retype { is_strict })));
        // A name that comes to mean another column has other values.
        let is_reused = change.new_columns.iter().any(|name| change.old_columns.contains(name));
        self.effects.extend(
            (change.replaces_rows || is_reused).then(|| (table.clone(), Effect::ReplaceRows)),
        );
        self.effects.extend(
            change.new_name.filter(|it| *it != table).map(|it| (table, Effect::RenameTo(it))),
        );
        Some(())
    }

    fn clause(&mut self, change: &mut Alteration) {
        const NOT_COLUMNS: &str = "INDEX KEY UNIQUE FULLTEXT SPATIAL FOREIGN CHECK CONSTRAINT";
        if self.eat("ADD") {
            if !self.eat(NOT_COLUMNS) && !self.eat("PARTITION") {
                let added = self.added(change);
                change.added = added.zip(change.added.take()).map(|(new, old)| [old, new].concat());
            }
        } else if self.eat("DROP") {
            if self.eat("PARTITION") {
                change.replaces_rows = true;
            } else if !self.eat(NOT_COLUMNS) {
                change.added = None;
                change.old_columns.extend(self.column());
            }
        } else if self.eat("RENAME") {
            if self.eat("COLUMN") {
                change.rename(self.column(), self.eat("TO").then(|| self.column()).flatten());
            } else if !self.eat("INDEX KEY") {
                self.eat("TO AS");
                change.new_name = self.table();
            }
        } else if self.eat("TRUNCATE DISCARD IMPORT") {
            change.replaces_rows = true;
        } else if self.eat("CHANGE") {
            change.rename(self.column(), self.column());
            (change.retypes, change.replaces_rows) =
                (true, change.replaces_rows || self.defines("AS"));
        } else if self.eat("MODIFY") {
            change.added = None;
            (change.retypes, change.replaces_rows) =
                (true, change.replaces_rows || self.defines("AS"));
        } else if self.eat("EXCHANGE CONVERT") {
            if self.eat("TO") {
                (change.added, change.retypes) = (None, true);
            } else if self.seek("TABLE") {
                change.replaces_rows = true;
                self.affect(Effect::ReplaceRows);
            }
        }
    }

    /// Reads a column's name, in lower case.
    fn column(&mut self) -> Option<String> {
        self.skip("COLUMN IF NOT EXISTS");
        self.identifier().map(|name| name.to_lowercase())
    }

    /// Returns true if the rest of a column's definition has one of these keywords. `DEFAULT NULL` does not count.
    fn defines(&self, keywords: &str) -> bool {
        let mut ahead = Parser { lexer: self.lexer.clone(), effects: Vec::new(), ..*self };
        while !ahead.eat(",") && !ahead.eat(")") {
            if ahead.eat("DEFAULT") {
                if keywords.contains("DEFAULT") && !ahead.eat("NULL") {
                    return true;
                }
            } else if ahead.eat(keywords) {
                return true;
            } else if ahead.eat("(") {
                ahead.seek(")");
            } else if ahead.lexer.next().is_none() {
                break;
            }
        }
        false
    }

    /// Returns the columns of an `ADD`, or `None` if it is unclear which are new.
    fn added(&mut self, change: &mut Alteration) -> Option<Vec<String>> {
        if !self.eat("COLUMN") && self.eat("PRIMARY SYSTEM PERIOD VECTOR") {
            return None;
        }
        let (may_exist, is_list, mut names) =
            (self.skip("IF NOT EXISTS"), self.eat("("), Vec::new());
        while names.is_empty() || is_list && self.seek(",") {
            names.push(self.column()?);
            change.replaces_rows |= self.defines("DEFAULT NOT AS AUTO_INCREMENT SERIAL PRIMARY");
        }
        change.new_columns.extend(names.clone());
        (!may_exist).then_some(names)
    }
}

/// The clauses of one `ALTER TABLE`.
#[derive(Default)]
struct Alteration {
    added: Option<Vec<String>>,
    /// The column names that go, and those that come.
    old_columns: HashSet<String>,
    new_columns: Vec<String>,
    retypes: bool,
    replaces_rows: bool,
    new_name: Option<TableName>,
}

impl Alteration {
    fn rename(&mut self, old: Option<String>, new: Option<String>) {
        self.added = None;
        if old != new {
            self.old_columns.extend(old);
            self.new_columns.extend(new);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn effects(text: &str) -> String {
        let query = Query { database: "d".into(), ..Query::default() };
        let shown = |(name, effect): (TableName, Effect)| match effect {
            Effect::RenameTo(to) => format!("{name}>{to}"),
            Effect::Alter(Some(added)) => format!("{name}+{}", added.join("+")),
            Effect::Alter(None) => format!("{name}?"),
            Effect::Retype { .. } => "Retype".to_owned(),
            Effect::Create { .. } => format!("Create {name}"),
            other => format!("{other:?} {name}"),
        };
        query.effects(text, false).into_iter().map(shown).collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn statements_name_their_tables() {
        for (text, expected) in [
            (
                "/* app */ ALTER TABLE t ADD z INT DEFAULT NULL FIRST, ADD KEY (a, b), ADD (p INT, `q r` ENUM('a,b'))",
                "d.t+z+p+q r",
            ),
            ("alter table `a``b` . t comment='x;y''z, drop a', algorithm=instant", "a`b.t+"),
            ("ALTER TABLE t COMMENT 'a\\'', DROP a", "d.t?"),
            ("ALTER TABLE t /*!80000 MODIFY a BIGINT */", "d.t?, Retype"),
            ("ALTER TABLE t ADD a DECIMAL(5, 2) NOT NULL", "d.t+a, ReplaceRows d.t"),
            ("ALTER TABLE t ADD a INT, ALTER b SET DEFAULT 1", "d.t+a"),
            ("ALTER TABLE t DROP COLUMN a, ADD A INT", "d.t?, ReplaceRows d.t"),
            ("ALTER TABLE t RENAME COLUMN a TO b, RENAME COLUMN b TO a", "d.t?, ReplaceRows d.t"),
            ("ALTER TABLE t CHANGE a a INT NOT NULL DEFAULT 1", "d.t?, Retype"),
            ("ALTER TABLE t MODIFY g INT AS (a + 1)", "d.t?, Retype, ReplaceRows d.t"),
            ("ALTER TABLE t /* 99999 DROP a */ -- , DROP b\n FORCE # , DROP c", "d.t+"),
            (
                "SET STATEMENT max_statement_time=9 FOR ALTER ONLINE TABLE t WAIT 5 RENAME COLUMN IF EXISTS a TO b",
                "d.t?",
            ),
            ("ALTER TABLE t ADD COLUMN IF NOT EXISTS a INT", "d.t?"),
            ("ALTER TABLE t CONVERT TO CHARACTER SET utf8mb4", "d.t?, Retype"),
            ("ALTER TABLE t ADD SYSTEM VERSIONING", "d.t?"),
            ("ALTER TABLE t RENAME INDEX a TO b, RENAME e.u", "d.t+, d.t>e.u"),
            ("ALTER TABLE t TRUNCATE PARTITION p0, p1", "d.t+, ReplaceRows d.t"),
            (
                "ALTER TABLE t EXCHANGE PARTITION p WITH TABLE u",
                "ReplaceRows d.u, d.t+, ReplaceRows d.t",
            ),
            (
                "rename /* gh-ost */ table t to _t_del, _t_gho NOWAIT to t",
                "d.t>d._t_del, d._t_gho>d.t",
            ),
            ("DROP TABLE IF EXISTS `t`,e.u /* generated by server */", "Drop d.t, Drop e.u"),
            ("DROP /*!40005 TEMPORARY */ TABLE IF EXISTS t", ""),
            ("CREATE TEMPORARY TABLE t (a INT)", ""),
            ("CREATE OR REPLACE TABLE t (a INT COMMENT 'select')", "Create d.t"),
            ("CREATE TABLE t AS (SELECT 1)", "Create d.t, Write d.t"),
            ("CREATE UNIQUE INDEX i USING BTREE ON t (a)", "d.t+"),
            ("CREATE DEFINER=`a`@`%` TRIGGER g BEFORE INSERT ON t FOR EACH ROW DELETE FROM u", ""),
            ("DROP SCHEMA IF EXISTS e", "DropDatabase e.\"\""),
            ("TRUNCATE größe", "Truncate d.größe"),
            ("REPLACE INTO percona.sums SELECT * FROM t", "Write percona.sums"),
            ("UPDATE LOW_PRIORITY t SET a = (SELECT 1 FROM u)", "Write d.t"),
            ("DELETE FROM t WHERE a IN (SELECT a FROM u)", "Write d.t"),
            ("LOAD DATA LOCAL INFILE 'table' IGNORE INTO TABLE `t` (a)", "Write d.t"),
            ("SELECT `e`.`f`(1)", "Call e.f"),
            ("GRANT ALL ON t TO u", ""),
        ] {
            assert_eq!(effects(text), expected, "{text}");
        }
    }

    #[test]
    fn every_table_of_a_join_counts_as_written() {
        for text in [
            "UPDATE u AS x JOIN t ON t.a = x.a SET t.b = 1",
            "UPDATE u, (t) SET b = 1",
            "DELETE x FROM t x WHERE a",
            "DELETE FROM x.* USING u, d.t AS x",
            "WITH c AS (SELECT a FROM u WHERE a) UPDATE t SET a = 1",
        ] {
            assert!(effects(text).split(", ").any(|it| it == "Write d.t"), "{text}");
        }
    }
}
