//! Finds the verb of a statement and the tables that it names.

use super::lexer::{Lexer, Token};
use super::{Alteration, Effect};
use crate::name::TableName;

fn is_among(word: &str, choices: &str) -> bool {
    choices.split(' ').any(|choice| choice.eq_ignore_ascii_case(word))
}

pub(super) struct Parser<'a> {
    pub(super) lexer: Lexer<'a>,
    pub(super) database: &'a str,
    /// Whether `lower_case_table_names` is set.
    pub(super) folds_case: bool,
    pub(super) effects: Vec<(TableName, Effect)>,
}

impl Parser<'_> {
    /// Consumes the next token if it matches `choices`, which is either a space-separated list of
    /// keywords or one symbol.
    pub(super) fn eat(&mut self, choices: &str) -> bool {
        let mut ahead = self.lexer.clone();
        let is_match = match ahead.next() {
            Some(Token::Word(word)) => is_among(word, choices),
            Some(Token::Symbol(symbol)) => choices.chars().eq([symbol]),
            _ => false,
        };
        if is_match {
            self.lexer = ahead;
        }
        is_match
    }

    /// Returns true if [`Self::eat`] would consume the next token.
    pub(super) fn is_next(&mut self, choices: &str) -> bool {
        let before = self.lexer.clone();
        let is_match = self.eat(choices);
        self.lexer = before;
        is_match
    }

    /// Consumes these keywords if all of them come next, in this order.
    pub(super) fn eat_phrase(&mut self, phrase: &str) -> bool {
        let before = self.lexer.clone();
        let is_match = phrase.split(' ').all(|word| self.eat(word));
        if !is_match {
            self.lexer = before;
        }
        is_match
    }

    /// Returns true if the rest of the statement has one of these keywords.
    pub(super) fn mentions(&self, choices: &str) -> bool {
        self.lexer
            .clone()
            .any(|token| matches!(token, Token::Word(word) if is_among(word, choices)))
    }

    /// Consumes consecutive keywords from `choices`. Returns true if there was at least one.
    pub(super) fn skip(&mut self, choices: &str) -> bool {
        std::iter::from_fn(|| self.eat(choices).then_some(())).count() > 0
    }

    /// Consumes tokens up to and including a keyword from `choices` outside parentheses. Returns
    /// false at the end of the text or of the enclosing parentheses.
    pub(super) fn seek(&mut self, choices: &str) -> bool {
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

    pub(super) fn identifier(&mut self) -> Option<String> {
        match self.lexer.next()? {
            Token::Word(word) => Some(word.to_owned()),
            Token::Quoted(name) => Some(name),
            _ => None,
        }
    }

    fn named(&self, database: &str, table: &str) -> TableName {
        TableName::new(database, table).folded(self.folds_case)
    }

    pub(super) fn table(&mut self) -> Option<TableName> {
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

    /// Parses a table name, and records that the statement has `effect` on that table.
    pub(super) fn affect(&mut self, effect: Effect) -> Option<TableName> {
        let table = self.table()?;
        self.effects.push((table.clone(), effect));
        Some(table)
    }

    /// Parses the statement into `effects`. Here and in the other methods, `None` only ends the parsing:
    /// the effects that were found so far remain.
    pub(super) fn statement(&mut self) -> Option<()> {
        // MariaDB's `SET STATEMENT … FOR` precedes another statement.
        if self.eat("SET") && !(self.eat("STATEMENT") && self.seek("FOR")) {
            return None;
        }
        if self.eat("WITH") {
            self.skip_with()?;
        }

        if self.eat("CREATE") {
            self.create()?;
        } else if self.eat_phrase("ALTER DATABASE") || self.eat_phrase("ALTER SCHEMA") {
            // The database's name is optional, so the next word may be a keyword.
            for database in [Some(self.database.to_owned()), self.identifier()].iter().flatten() {
                self.effects.push((self.named(database, ""), Effect::AlterDatabase));
            }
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
            self.update();
        } else if self.eat("DELETE") {
            self.delete();
        } else if self.eat("SELECT DO CALL") {
            self.affect(Effect::Call);
        }
        Some(())
    }

    fn create(&mut self) -> Option<()> {
        let replaces = self.skip("OR REPLACE");
        // `CREATE OR REPLACE DATABASE` drops the existing database.
        if self.eat("DATABASE SCHEMA") && replaces {
            return self.drop_database();
        }
        if self.index_statement(false) {
            return Some(());
        }
        if self.eat_phrase("TEMPORARY TABLE") {
            self.skip("IF NOT EXISTS");
            return self.affect(Effect::CreateTemporary).map(drop);
        }

        let is_sequence = self.eat("SEQUENCE");
        (is_sequence || self.eat("TABLE")).then_some(())?;
        let may_exist = self.skip("IF NOT EXISTS");
        let table = self.table()?;
        // In row format the server logs the definition without the SELECT.
        let selects = self.mentions("SELECT");
        let effect = match is_sequence {
            true => Effect::CreateSequence,
            false => Effect::Create { may_exist, columns: self.column_list().filter(|_| !selects) },
        };
        self.effects.push((table.clone(), effect));
        self.effects.extend(selects.then_some((table, Effect::Write)));
        Some(())
    }

    /// Parses `CREATE INDEX` or `DROP INDEX`. These statements matter because a unique index serves
    /// as the key of a table that has no primary key.
    fn index_statement(&mut self, is_drop: bool) -> bool {
        self.skip("ONLINE OFFLINE FULLTEXT SPATIAL VECTOR");
        let changes_unique_keys = self.eat("UNIQUE") || is_drop;
        let alteration = Alteration { changes_unique_keys, ..Alteration::default() };
        self.eat("INDEX") && self.seek("ON") && self.affect(Effect::Alter(alteration)).is_some()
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
        (!self.index_statement(true) && self.eat("TABLE TABLES SEQUENCE")).then_some(())?;
        self.skip("IF EXISTS");
        while self.affect(Effect::Drop).is_some() && self.eat(",") {}
        Some(())
    }
}
