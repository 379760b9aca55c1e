//! The user's templates for keys and index names, such as `order:{id}` and `shop_{table}`. No I/O.
//!
//! For ids, a template is bound to one table and becomes a `KeyPattern`. That has a literal *prefix*, and a
//! *slot* for each key column. The literal text after a slot is its *suffix*.

use highwater_connector::name_parts;

use super::pattern::{KeyPattern, Shape, Slot};
use super::{Field, IdFormat};

#[derive(Clone, PartialEq, Eq, Debug)]
enum Token {
    Text(String),
    Schema,
    Table,
    /// All columns of the key, separated by colons.
    Key,
    Column(String),
}

/// A text with the placeholders `{schema}`, `{table}`, `{key}` and `{COLUMN}`. `{{` and `}}` are braces.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Template {
    text: String,
    tokens: Vec<Token>,
}

impl Template {
    /// Parses a template.
    ///
    /// # Errors
    /// If it is empty, or a brace has no partner.
    pub fn parse(text: &str) -> Result<Self, String> {
        if text.is_empty() {
            return Err("the template is empty".to_owned());
        }

        let mut tokens = Vec::new();
        let mut rest = text;
        while !rest.is_empty() {
            let Some((token, length)) = first_token(rest) else {
                return Err(format!(
                    "the template {text:?} has a brace that encloses no name; write {{{{ or }}}} for \
                     a brace"
                ));
            };
            tokens.push(token);
            rest = &rest[length..];
        }
        Ok(Self { text: text.to_owned(), tokens })
    }

    /// Returns the name of a container for a table, given its qualified name.
    ///
    /// # Errors
    /// If the template names a column.
    pub fn name(&self, table: &str) -> Result<String, String> {
        let name: Option<String> = self.tokens.iter().map(|it| literal(it, table)).collect();
        name.ok_or_else(|| self.error("may use only {schema} and {table}"))
    }

    /// Shows a table's ids to people: the literal text as it is in an id, and placeholders for the columns.
    pub fn outline(&self, table: &str) -> String {
        let parts = self.tokens.iter().map(|token| match token {
            Token::Key => "{key}".to_owned(),
            Token::Column(name) => format!("{{{name}}}"),
            _ => literal(token, table).unwrap_or_default(),
        });
        parts.collect()
    }

    /// Returns the form of a table's ids, for a store in which all tables share one set of them.
    ///
    /// # Errors
    /// Unless the template has a prefix, and each column of the key once, with punctuation after it.
    pub fn ids(&self, table: &str, fields: &[Field]) -> Result<IdFormat, String> {
        let key: Vec<_> = fields.iter().filter(|field| field.is_key).collect();
        let mut pattern = KeyPattern::default();
        for token in &self.tokens {
            match token {
                Token::Key => {
                    for (column, field) in key.iter().enumerate() {
                        pattern.push_text(if column > 0 { ":" } else { "" });
                        pattern.slots.push(slot(column, field));
                    }
                }
                Token::Column(name) => {
                    let Some(column) = key.iter().position(|field| field.name == *name) else {
                        return Err(self.wrong_columns(table, &key));
                    };
                    pattern.slots.push(slot(column, key[column]));
                }
                _ => pattern.push_text(&literal(token, table).unwrap_or_default()),
            }
        }

        // Each column of the key must have exactly one slot.
        let mut columns: Vec<_> = pattern.slots.iter().map(|slot| slot.column).collect();
        columns.sort_unstable();
        if key.is_empty() || !columns.into_iter().eq(0..key.len()) {
            return Err(self.wrong_columns(table, &key));
        }
        if pattern.prefix.is_empty() {
            return Err(self.error("must start with a text, such as {table}:"));
        }

        if !has_separators(&pattern.slots) {
            return Err(self.error("needs punctuation other than % after each column, such as :"));
        }
        Ok(IdFormat::of_pattern(pattern))
    }

    fn wrong_columns(&self, table: &str, key: &[&Field]) -> String {
        let names: Vec<_> = key.iter().map(|field| format!("{{{}}}", field.name)).collect();
        self.error(&format!("must use exactly the key of {table}: {}", names.join(", ")))
    }

    fn error(&self, problem: &str) -> String {
        format!("the template {:?} {problem}", self.text)
    }
}

/// Returns the token at the start of a text, with its length.
fn first_token(text: &str) -> Option<(Token, usize)> {
    if text.starts_with("{{") || text.starts_with("}}") {
        return Some((Token::Text(text[..1].to_owned()), 2));
    }
    let length = text.find(['{', '}']).unwrap_or(text.len());
    if length > 0 {
        return Some((Token::Text(text[..length].to_owned()), length));
    }

    let (name, _) = text.strip_prefix('{')?.split_once('}')?;
    let token = match name {
        "schema" => Token::Schema,
        "table" => Token::Table,
        "key" => Token::Key,
        _ if name.is_empty() || name.contains('{') => return None,
        _ => Token::Column(name.to_owned()),
    };
    Some((token, name.len() + 2))
}

/// Returns the text of a token that is the same for all rows of a table.
fn literal(token: &Token, table: &str) -> Option<String> {
    match token {
        Token::Text(text) => Some(text.clone()),
        Token::Table => name_parts(table).pop(),
        Token::Schema => Some(name_parts(table).into_iter().rev().nth(1).unwrap_or_default()),
        Token::Key | Token::Column(_) => None,
    }
}

fn slot(column: usize, field: &Field) -> Slot {
    let shape = if field.is_array { Shape::Text } else { Shape::of(field.kind) };
    Slot { column, shape, suffix: String::new() }
}

/// Returns true if the end of each value can be found in an id. Only the last one may end with the id.
fn has_separators(slots: &[Slot]) -> bool {
    let Some((last, earlier)) = slots.split_last() else { return false };
    earlier.iter().all(|slot| starts_with_separator(&slot.suffix))
        && (last.suffix.is_empty() || starts_with_separator(&last.suffix))
}

/// `%` cannot separate values, because it begins an escape sequence.
fn starts_with_separator(suffix: &str) -> bool {
    suffix.starts_with(|it: char| it.is_ascii_punctuation() && it != '%')
}
