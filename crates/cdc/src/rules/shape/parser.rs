//! Parses the subset of SQL that `where` accepts.

const MAX_BYTES: usize = 16_384;
/// The deepest nesting of parentheses and NOT. It bounds every recursion over a condition.
const MAX_DEPTH: usize = 32;

/// Words that a database would not read as a column's name.
const RESERVED: &str = "and or not in is null true false select case current_date current_time \
                        current_timestamp current_user";

/// A condition on the columns of one row.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RowCondition {
    /// All of these hold.
    And(Vec<Self>),
    /// One of these holds.
    Or(Vec<Self>),
    /// This is false, and not merely unknown.
    Not(Box<Self>),
    /// The column is NULL.
    IsNull(String),
    /// The column has this relation to the value.
    Compare(String, CompareOperator, SqlLiteral),
    /// The column equals one of the values.
    In(String, Vec<SqlLiteral>),
}

/// The operator of a comparison.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the variants are named as in `PartialOrd`")]
pub enum CompareOperator {
    Eq,
    Ne,
    Lt,
    Le,
    Gt,
    Ge,
}

impl CompareOperator {
    /// Returns the operator's symbol.
    pub const fn sql(self) -> &'static str {
        match self {
            Self::Eq => "=",
            Self::Ne => "<>",
            Self::Lt => "<",
            Self::Le => "<=",
            Self::Gt => ">",
            Self::Ge => ">=",
        }
    }
}

/// A value in a condition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SqlLiteral {
    /// Decimal digits, with an optional minus sign and fraction.
    Number(String),
    /// A string, without its quotes.
    Text(String),
    /// TRUE or FALSE.
    Boolean(bool),
}

impl RowCondition {
    /// Parses a condition.
    ///
    /// # Errors
    /// Returns what was expected, and where. The text quotes nothing of the condition.
    pub fn parse(text: &str) -> Result<Self, String> {
        if text.len() > MAX_BYTES {
            return Err(format!("the condition is longer than {MAX_BYTES} bytes"));
        }
        if text.contains('\0') {
            return Err("the condition has a NUL character".to_owned());
        }

        let mut parser = ConditionParser { text, rest: text.trim_start() };
        let condition = parser.disjunction(0)?;
        if !parser.rest.is_empty() {
            return Err(parser.expected("AND, OR or the end"));
        }
        Ok(condition)
    }

    /// Returns the names of the tested columns, sorted.
    pub fn columns(&self) -> Vec<&str> {
        let mut names = match self {
            Self::And(terms) | Self::Or(terms) => terms.iter().flat_map(Self::columns).collect(),
            Self::Not(term) => term.columns(),
            Self::IsNull(name) | Self::Compare(name, ..) | Self::In(name, _) => vec![name.as_str()],
        };
        names.sort_unstable();
        names.dedup();
        names
    }

    fn negated_if(self, is_negated: bool) -> Self {
        if is_negated { Self::Not(Box::new(self)) } else { self }
    }
}

struct ConditionParser<'a> {
    text: &'a str,
    /// The unread text, which never starts with white space.
    rest: &'a str,
}

impl<'a> ConditionParser<'a> {
    fn disjunction(&mut self, depth: usize) -> Result<RowCondition, String> {
        let mut terms = vec![self.conjunction(depth)?];
        while self.consume_keyword("or") {
            terms.push(self.conjunction(depth)?);
        }
        Ok(if terms.len() == 1 { terms.remove(0) } else { RowCondition::Or(terms) })
    }

    fn conjunction(&mut self, depth: usize) -> Result<RowCondition, String> {
        let mut terms = vec![self.term(depth)?];
        while self.consume_keyword("and") {
            terms.push(self.term(depth)?);
        }
        Ok(if terms.len() == 1 { terms.remove(0) } else { RowCondition::And(terms) })
    }

    fn term(&mut self, depth: usize) -> Result<RowCondition, String> {
        if depth > MAX_DEPTH {
            return Err(format!("the condition is nested more than {MAX_DEPTH} levels deep"));
        }
        if self.consume_keyword("not") {
            return Ok(RowCondition::Not(Box::new(self.term(depth + 1)?)));
        }

        if !self.consume_symbol("(") {
            return self.test();
        }

        let inner = self.disjunction(depth + 1)?;
        if self.consume_symbol(")") {
            Ok(inner)
        } else {
            Err(self.expected("a closing parenthesis"))
        }
    }

    fn test(&mut self) -> Result<RowCondition, String> {
        let column = self.column()?;
        if let Some(operator) = self.operator() {
            return Ok(RowCondition::Compare(column, operator, self.literal()?));
        }

        if self.consume_keyword("is") {
            let is_negated = self.consume_keyword("not");
            if !self.consume_keyword("null") {
                return Err(self.expected("NULL"));
            }
            return Ok(RowCondition::IsNull(column).negated_if(is_negated));
        }

        let is_negated = self.consume_keyword("not");
        if !self.consume_keyword("in") {
            return Err(self.expected("=, <>, <, <=, >, >=, IN or IS NULL"));
        }
        Ok(RowCondition::In(column, self.list()?).negated_if(is_negated))
    }

    fn operator(&mut self) -> Option<CompareOperator> {
        use CompareOperator::{Eq, Ge, Gt, Le, Lt, Ne};

        if self.consume_symbol("!=") {
            return Some(Ne);
        }
        // The symbols of two characters come first, so that `<=` is not read as `<`.
        [Ne, Le, Ge, Lt, Gt, Eq].into_iter().find(|operator| self.consume_symbol(operator.sql()))
    }

    fn list(&mut self) -> Result<Vec<SqlLiteral>, String> {
        if !self.consume_symbol("(") {
            return Err(self.expected("a list in parentheses"));
        }

        let mut values = vec![self.literal()?];
        while self.consume_symbol(",") {
            values.push(self.literal()?);
        }
        if self.consume_symbol(")") {
            Ok(values)
        } else {
            Err(self.expected("a closing parenthesis"))
        }
    }

    fn column(&mut self) -> Result<String, String> {
        if let Some(quote) = ['"', '`'].into_iter().find(|quote| self.rest.starts_with(*quote)) {
            return self.quoted(quote);
        }

        let word = self.peek_word();
        let is_name = word.starts_with(|first: char| first.is_alphabetic() || first == '_');
        if !is_name || RESERVED.split(' ').any(|reserved| reserved.eq_ignore_ascii_case(word)) {
            return Err(self.expected("a column's name"));
        }

        self.advance(word.len());
        // PostgreSQL folds a bare name, which decides between columns that differ only in case.
        Ok(word.to_ascii_lowercase())
    }

    fn literal(&mut self) -> Result<SqlLiteral, String> {
        if self.rest.starts_with('\'') {
            return self.quoted('\'').map(SqlLiteral::Text);
        }

        for (word, value) in [("true", true), ("false", false)] {
            if self.consume_keyword(word) {
                return Ok(SqlLiteral::Boolean(value));
            }
        }

        if self.peek_word().eq_ignore_ascii_case("null") {
            return Err(self.expected("a value") + ": NULL equals nothing, so write IS NULL");
        }

        let is_outside = |letter: char| !letter.is_alphanumeric() && !"-._".contains(letter);
        let number = self.rest.split(is_outside).next().unwrap_or_default();
        if number.contains(['e', 'E']) || number.parse::<serde_json::Number>().is_err() {
            return Err(self.expected("a number, a string in single quotes, TRUE or FALSE"));
        }
        self.advance(number.len());
        Ok(SqlLiteral::Number(number.to_owned()))
    }

    /// Reads the text between two quotes, in which a doubled quote stands for one.
    fn quoted(&mut self, quote: char) -> Result<String, String> {
        let mut content = String::new();
        let mut rest = &self.rest[1..];
        while let Some((part, after)) = rest.split_once(quote) {
            content.push_str(part);
            let Some(more) = after.strip_prefix(quote) else {
                self.rest = after.trim_start();
                return Ok(content);
            };
            content.push(quote);
            rest = more;
        }
        Err(self.expected("a closing quote for the one"))
    }

    /// Returns the next word without consuming it.
    fn peek_word(&self) -> &'a str {
        let is_outside = |letter: char| !letter.is_alphanumeric() && !"_$".contains(letter);
        self.rest.split(is_outside).next().unwrap_or_default()
    }

    fn consume_keyword(&mut self, keyword: &str) -> bool {
        let is_next = self.peek_word().eq_ignore_ascii_case(keyword);
        if is_next {
            self.advance(keyword.len());
        }
        is_next
    }

    fn consume_symbol(&mut self, symbol: &str) -> bool {
        let is_next = self.rest.starts_with(symbol);
        if is_next {
            self.advance(symbol.len());
        }
        is_next
    }

    fn advance(&mut self, bytes: usize) {
        self.rest = self.rest[bytes..].trim_start();
    }

    fn expected(&self, what: &str) -> String {
        let consumed = &self.text[..self.text.len() - self.rest.len()];
        format!("expected {what} at character {}", consumed.chars().count() + 1)
    }
}
