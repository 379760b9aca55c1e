//! Reads a query.

use std::cmp::Ordering::{self, Equal, Greater, Less};

use super::expression::{Condition, Expression};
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

/// Items of a list (ORA-01795).
const LONGEST_LIST: usize = 1_000;

/// Parentheses inside each other.
const DEEPEST: usize = 50;

/// A query, with the values of its binds in their places.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Select {
    /// Name of the view, or owner and name of the table.
    pub(crate) from: Vec<String>,
    /// `AS OF SCN`.
    pub(crate) as_of: Option<u64>,
    /// The table's alias.
    pub(super) alias: Option<String>,
    /// The columns that it names.
    pub(super) names: Vec<String>,
    pub(super) columns: Vec<Expression>,
    pub(super) condition: Condition,
    pub(super) order: Vec<Expression>,
}

pub(crate) fn parse(sql: &str, binds: &[Value]) -> Result<Select, Ora> {
    let mut tokens = tokens(sql)?;
    tokens.reverse();
    let mut parser = Parser { tokens, binds: binds.iter(), names: Vec::new(), depth: 0 };
    let select = parser.select().filter(|_| parser.tokens.is_empty() && parser.binds.len() == 0);
    let select = select.ok_or_else(|| {
        Ora::new(900, format!("the double cannot read {sql:.200} at {:?}", parser.tokens.last()))
    })?;
    if select.order.iter().any(|key| select.is_ambiguous(key)) {
        return Err(Ora::new(960, "ambiguous column naming in select list"));
    }
    Ok(select)
}

impl Select {
    /// Removes the table's alias from a column name.
    pub(super) fn unqualified<'a>(&self, name: &'a str) -> &'a str {
        let column = |alias: &String| name.strip_prefix(alias.as_str())?.strip_prefix('.');
        self.alias.as_ref().and_then(column).unwrap_or(name)
    }

    /// Oracle looks up a bare ORDER BY name in the select list first, and rejects one that matches several
    /// items, even if they are the same column (Database Error Messages, ORA-00960).
    fn is_ambiguous(&self, key: &Expression) -> bool {
        let Expression::Column(key) = key else { return false };
        let matches = |item: &&Expression| match item {
            Expression::Column(item) => self.unqualified(&self.names[*item]) == self.names[*key],
            _ => false,
        };
        self.columns.iter().filter(matches).count() > 1
    }
}

struct Parser<'a> {
    /// The next one last.
    tokens: Vec<Token>,
    binds: std::slice::Iter<'a, Value>,
    names: Vec<String>,
    depth: usize,
}

impl Parser<'_> {
    /// Takes a keyword or a sign, if it is next.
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
        let from = self.list(".", Self::name)?;
        let as_of = if self.takes("AS") { Some(self.as_of()?) } else { None };
        let alias = if as_of.is_some() { Some(self.name()?) } else { None };
        let condition = if self.takes("WHERE") { self.any()? } else { Condition::All(Vec::new()) };
        let is_ordered = self.expect("ORDER BY").is_some();
        let order = if is_ordered { self.list(",", Self::expression)? } else { Vec::new() };
        let order = order.into_iter().map(|column| self.sort_key(&column)(column)).collect();
        Some(Select {
            from,
            as_of,
            alias,
            names: std::mem::take(&mut self.names),
            columns,
            condition,
            order,
        })
    }

    fn as_of(&mut self) -> Option<u64> {
        self.expect("OF SCN")?;
        let Expression::Constant(Value::Number(scn)) = self.expression()? else { return None };
        scn.parse().ok()
    }

    /// Returns the conversion for values that are compared with `column`. Oracle orders ROWIDs by their
    /// numbers, and their base-64 digits are not in ASCII order.
    fn sort_key(&self, column: &Expression) -> fn(Expression) -> Expression {
        match column {
            Expression::Column(at) if self.names[*at] == "ROWID" => {
                |value| Expression::Call("CHARTOROWID".to_owned(), vec![value])
            }
            _ => |value| value,
        }
    }

    fn name(&mut self) -> Option<String> {
        match self.tokens.pop()? {
            Token::Word(name) | Token::Quoted(name) => Some(name),
            _ => None,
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

    /// Of the patterns only those that say how a text begins.
    fn like(&mut self, left: Expression) -> Option<Condition> {
        let Token::Text(pattern) = self.tokens.pop()? else { return None };
        let start = pattern.strip_suffix('%').filter(|start| !start.contains(['%', '_']))?;
        Some(Condition::BeginsWith(left, start.to_owned()))
    }

    fn is_in(&mut self, left: &Expression) -> Option<Condition> {
        self.expect("IN (")?;
        let items = self.list(",", Self::expression).filter(|items| items.len() <= LONGEST_LIST)?;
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
            Some(Token::Text(text)) => Some(Expression::Constant(Value::Text(text))),
            Some(Token::Number(digits)) => Some(Expression::Constant(Value::Number(digits))),
            Some(_) => self.binds.next().cloned().map(Expression::Constant),
            None => self.column_or_call(),
        }
    }

    fn column_or_call(&mut self) -> Option<Expression> {
        let name = self.list(".", Self::name)?.join(".");
        if BARE.contains(&&*name) {
            return Some(Expression::Call(name, Vec::new()));
        }
        if !self.takes("(") {
            self.names.push(name);
            return Some(Expression::Column(self.names.len() - 1));
        }
        let arguments = self.list(",", Self::expression)?;
        if name == "CAST" {
            self.expect("AS VARCHAR2 (").and(self.expression()).and(self.expect(")"))?;
        }
        self.expect(")").map(|()| Expression::Call(name, arguments))
    }
}

fn negated(is_negated: bool, condition: Condition) -> Condition {
    if is_negated { Condition::Not(Box::new(condition)) } else { condition }
}
