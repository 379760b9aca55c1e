//! The query parser.

use std::cmp::Ordering::{self, Equal, Greater, Less};

use super::expression::{Condition, Expression};
use super::function;
use super::token::{Token, tokens};
use crate::{Ora, Value};

/// Functions without parentheses.
const BARE: [&str; 3] = ["SYSDATE", "SYSTIMESTAMP", "DBTIMEZONE"];

const COMPARISONS: [(&str, &[Ordering]); 6] = [
    ("=", &[Equal]),
    ("<>", &[Less, Greater]),
    ("<", &[Less]),
    ("<=", &[Less, Equal]),
    (">", &[Greater]),
    (">=", &[Greater, Equal]),
];

/// Maximum number of items in an IN list (ORA-01795).
const LONGEST_LIST: usize = 1_000;

/// Maximum nesting depth.
const DEEPEST: usize = 50;

/// A parsed query with its bind values substituted.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Select {
    pub(crate) sources: Vec<Source>,
    /// The columns that the query refers to.
    pub(super) names: Vec<ColumnName>,
    pub(super) columns: Vec<Expression>,
    pub(super) condition: Condition,
    pub(super) order: Vec<Expression>,
}

/// A view or table in the FROM clause.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Source {
    /// Name of the view, or owner and name of the table.
    pub(crate) name: Vec<String>,
    /// `AS OF SCN`.
    pub(crate) as_of: Option<u64>,
    /// The alias if there is one, otherwise the name. An alias hides the name.
    pub(super) qualifier: String,
}

#[derive(Clone, PartialEq, Debug)]
pub(super) struct ColumnName {
    pub(super) qualifier: Option<String>,
    pub(super) column: String,
    /// True if the column is used in a comparison or as a sort key.
    pub(super) is_compared: bool,
}

pub(crate) fn parse(sql: &str, binds: &[Value]) -> Result<Select, Ora> {
    let mut tokens = tokens(sql)?;
    check_binds(tokens.iter().filter(|token| **token == Token::Bind).count(), binds)?;
    tokens.reverse();
    let mut parser =
        Parser { tokens, binds: binds.iter(), names: Vec::new(), depth: 0, error: None };
    let select = parser.select().filter(|_| parser.tokens.is_empty());
    let select = select.ok_or_else(|| {
        let at = parser.tokens.last();
        parser.error.unwrap_or_else(|| {
            Ora::new(900, format!("the double cannot read {sql:.200} at {at:?}"))
        })
    })?;
    if select.order.iter().any(|key| select.is_ambiguous(key)) {
        return Err(Ora::new(960, "ambiguous column naming in select list"));
    }
    Ok(select)
}

pub(crate) fn check_binds(placeholders: usize, binds: &[Value]) -> Result<(), Ora> {
    match binds.len().cmp(&placeholders) {
        Less => Err(Ora::new(1008, "not all variables bound")),
        Equal => Ok(()),
        Greater => Err(Ora::new(1006, "bind variable does not exist")),
    }
}

/// Reads the `NAME = 'value'` pairs of ALTER SESSION, whose names must be among the `known` ones.
pub(crate) fn parse_settings(text: &str, known: &[&str]) -> Result<Vec<(String, String)>, Ora> {
    let setting = |tokens: &[Token]| match tokens {
        [Token::Word(name), Token::Sign("="), Token::Text(value)] if known.contains(&&**name) => {
            Ok((name.clone(), value.clone()))
        }
        _ => Err(Ora::new(2248, "invalid option for ALTER SESSION")),
    };
    tokens(text)?.chunks(3).map(setting).collect()
}

impl Select {
    /// Oracle looks up a bare ORDER BY name in the select list first, and rejects one that matches several
    /// items, even if they are the same column (Database Error Messages, ORA-00960).
    fn is_ambiguous(&self, key: &Expression) -> bool {
        let Expression::Column(key) = key else { return false };
        let key = &self.names[*key];
        let matches = |item: &&Expression| matches!(item, Expression::Column(item) if self.names[*item].column == key.column);
        key.qualifier.is_none() && self.columns.iter().filter(matches).count() > 1
    }
}

struct Parser<'a> {
    /// The remaining tokens in reverse order.
    tokens: Vec<Token>,
    binds: std::slice::Iter<'a, Value>,
    names: Vec<ColumnName>,
    depth: usize,
    /// Oracle's error, if the statement is known to be invalid and not merely beyond this parser.
    error: Option<Ora>,
}

impl Parser<'_> {
    /// Consumes the next token if it is the keyword or symbol `wanted`.
    fn takes(&mut self, wanted: &str) -> bool {
        let is_it = |token: &mut Token| match token {
            Token::Word(word) => word == wanted,
            Token::Sign(sign) => *sign == wanted,
            _ => false,
        };
        self.tokens.pop_if(is_it).is_some()
    }

    fn expect(&mut self, wanted: &str) -> Option<()> {
        wanted.split(' ').all(|word| self.takes(word)).then_some(())
    }

    fn list<T>(&mut self, between: &str, item: fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        self.depth = Some(self.depth + 1).filter(|depth| *depth < DEEPEST)?;
        let mut items = vec![item(self)?];
        while self.takes(between) {
            items.push(item(self)?);
        }
        self.depth -= 1;
        Some(items)
    }

    fn select(&mut self) -> Option<Select> {
        self.expect("SELECT")?;
        let columns = self.list(",", Self::expression)?;
        self.expect("FROM")?;
        let sources = self.list(",", Self::source)?;
        let condition = if self.takes("WHERE") { self.any()? } else { Condition::All(Vec::new()) };
        let is_ordered = self.expect("ORDER BY").is_some();
        let order = if is_ordered { self.list(",", Self::expression)? } else { Vec::new() };
        let order = order.into_iter().map(|column| self.sort_key(&column)(column)).collect();
        Some(Select { sources, names: std::mem::take(&mut self.names), columns, condition, order })
    }

    fn reject<T>(&mut self, error: Ora) -> Option<T> {
        self.error = Some(error);
        None
    }

    fn source(&mut self) -> Option<Source> {
        let name = self.list(".", Self::name)?;
        let as_of = if self.takes("AS") { Some(self.as_of()?) } else { None };
        let has_alias = self.tokens.last().is_some_and(Token::is_name);
        let qualifier = if has_alias { self.name()? } else { name.last()?.clone() };
        Some(Source { name, as_of, qualifier })
    }

    fn as_of(&mut self) -> Option<u64> {
        self.expect("OF SCN")?;
        let Expression::Constant(Value::Number(scn)) = self.expression()? else { return None };
        scn.parse().ok()
    }

    /// Returns the conversion for values that are compared with `column`. Oracle orders ROWIDs by their
    /// numbers, and their base-64 digits are not in ASCII order.
    fn sort_key(&mut self, column: &Expression) -> fn(Expression) -> Expression {
        let Expression::Column(at) = column else { return |value| value };
        self.names[*at].is_compared = true;
        match &*self.names[*at].column {
            "ROWID" => |value| Expression::Call("CHARTOROWID".to_owned(), vec![value]),
            _ => |value| value,
        }
    }

    fn name(&mut self) -> Option<String> {
        match self.tokens.pop_if(|token| token.is_name()) {
            Some(Token::Word(name) | Token::Quoted(name)) => Some(name),
            _ => self
                .reject(Ora::new(936, format!("missing expression at {:?}", self.tokens.last()))),
        }
    }

    fn any(&mut self) -> Option<Condition> {
        self.list("OR", |parser| parser.list("AND", Self::factor).map(Condition::All))
            .map(Condition::Any)
    }

    fn factor(&mut self) -> Option<Condition> {
        let is_negated = self.takes("NOT");
        let condition = match self.takes("(") {
            true => self.any().filter(|_| self.takes(")"))?,
            false => self.predicate()?,
        };
        Some(negated(is_negated, condition))
    }

    fn predicate(&mut self) -> Option<Condition> {
        let left = self.expression()?;
        if let Some((_, wanted)) = COMPARISONS.iter().find(|(sign, _)| self.takes(sign)) {
            let (key, right) = (self.sort_key(&left), self.expression()?);
            return Some(Condition::Compare(key(left), wanted, key(right)));
        }
        let (is_null, is_negated) = (self.takes("IS"), self.takes("NOT"));
        let condition = match () {
            () if is_null => self.expect("NULL").map(|()| Condition::IsNull(left))?,
            () if self.takes("LIKE") => self.like(left)?,
            () => self.is_in(&left)?,
        };
        Some(negated(is_negated, condition))
    }

    /// Parses a LIKE pattern. Only prefix patterns are supported.
    fn like(&mut self, left: Expression) -> Option<Condition> {
        let Token::Text(pattern) = self.tokens.pop()? else { return None };
        let start = pattern.strip_suffix('%').filter(|start| !start.contains(['%', '_']))?;
        Some(Condition::BeginsWith(left, start.to_owned()))
    }

    fn is_in(&mut self, left: &Expression) -> Option<Condition> {
        self.expect("IN (")?;
        let items = self.list(",", Self::expression)?;
        if items.len() > LONGEST_LIST {
            return self.reject(Ora::new(1795, "maximum number of expressions in a list is 1000"));
        }
        self.expect(")")?;
        Some(Condition::Any(
            items
                .into_iter()
                .map(|item| Condition::Compare(left.clone(), &[Equal], item))
                .collect(),
        ))
    }

    fn expression(&mut self) -> Option<Expression> {
        if self.expect("CASE WHEN").is_some() {
            let (when, (), then) =
                (self.any()?, self.expect("THEN")?, self.list(",", Self::expression)?.pop()?);
            return self.expect("END").map(|()| Expression::Case(Box::new(when), Box::new(then)));
        }
        let is_constant =
            |token: &mut Token| matches!(token, Token::Text(_) | Token::Number(_) | Token::Bind);
        match self.tokens.pop_if(is_constant) {
            Some(Token::Text(text)) if text.is_empty() => Some(Expression::Constant(Value::Null)),
            Some(Token::Text(text)) => Some(Expression::Constant(Value::Text(text))),
            Some(Token::Number(digits)) => Some(Expression::Constant(Value::Number(digits))),
            Some(_) => self.binds.next().cloned().map(Expression::Constant),
            None => self.column_or_call(),
        }
    }

    fn column_or_call(&mut self) -> Option<Expression> {
        let mut parts = self.list(".", Self::name)?;
        let name = parts.join(".");
        if BARE.contains(&&*name) {
            return Some(Expression::Call(name, Vec::new()));
        }
        if !self.takes("(") {
            let (column, qualifier) = (parts.pop()?, parts.pop());
            self.names.push(ColumnName { qualifier, column, is_compared: false });
            return Some(Expression::Column(self.names.len() - 1));
        }
        if name == "XMLSERIALIZE" {
            self.expect("CONTENT")?;
        }
        let arguments = self.list(",", Self::expression)?;
        match &*name {
            "CAST" => self.expect("AS VARCHAR2 (").and(self.expression()).and(self.expect(")"))?,
            "XMLSERIALIZE" => self.expect("AS CLOB")?,
            _ => {}
        }
        if let Err(error) = function::check(&name, arguments.len()) {
            return self.reject(error);
        }
        self.expect(")").map(|()| Expression::Call(name, arguments))
    }
}

fn negated(is_negated: bool, condition: Condition) -> Condition {
    if is_negated { Condition::Not(Box::new(condition)) } else { condition }
}
