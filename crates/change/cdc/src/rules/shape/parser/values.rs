//! Parses columns, constants, and the functions and operators that compute a value from them.
//!
//! A value is a *primary* (a column, a constant, a function call or a value in parentheses),
//! followed by any number of operators. `depth` is the present nesting. A copy of the parser saves
//! a position: `start` for an error's message, and `ahead` to look ahead without consuming.

use super::array::ArrayText;
use super::cast::CastType;
use super::scanner::{ConditionParser, Parsed, deeper, is_listed};
use super::syntax::{JsonResult, JsonStep, RowValue, SqlLiteral, ValueOperation};

/// Words that a database would not read as a column's name.
const RESERVED: &str = "and or not in is null true false select case current_date current_time \
                        current_timestamp current_user";

/// The functions and keywords that read the clock.
const CLOCKS: &str = "now current_date current_time current_timestamp localtime localtimestamp \
                      clock_timestamp statement_timestamp transaction_timestamp curdate curtime \
                      utc_date utc_time utc_timestamp unix_timestamp sysdate systimestamp getdate \
                      getutcdate sysdatetime sysutcdatetime";

const CLOCK_REASON: &str = "the current time cannot be tested, because a row would start or stop \
                            matching without a change that the source logs; write a fixed time";

impl ConditionParser<'_> {
    pub(super) fn value(&mut self, depth: usize) -> Parsed<RowValue> {
        let first = self.primary(depth)?;
        self.operations(first, depth)
    }

    fn primary(&mut self, depth: usize) -> Parsed<RowValue> {
        if self.consume_symbol("(") {
            let inner = self.value(deeper(depth)?)?;
            self.require_symbol(")")?;
            return Ok(inner);
        }
        if let Some(literal) = self.literal()? {
            return Ok(RowValue::Literal(literal));
        }

        let start = *self;
        let word = self.peek_word();
        // Without parentheses, only a reserved word reads the clock. `now` can be a column.
        if is_listed(word, CLOCKS) && is_listed(word, RESERVED) {
            return Err(self.unsupported(CLOCK_REASON));
        }
        if is_listed(word, "select") {
            return Err(
                self.unsupported("a subquery cannot be tested, because a change has one row")
            );
        }
        if word.is_empty() || !self.consume_opening(word, "(") {
            return self.name("a column's name or a constant").map(RowValue::Column);
        }

        let Some(result) = self.arguments(&word.to_ascii_lowercase(), deeper(depth)?)? else {
            return Err(start.unsupported(if is_listed(word, CLOCKS) {
                CLOCK_REASON
            } else {
                "only the source can evaluate this function; the supported ones are lower, upper, \
                 coalesce, mod, cast and those that read a JSON member"
            }));
        };
        self.require_symbol(")")?;
        Ok(result)
    }

    /// Reads the arguments of a function. Returns `None` if the function is not supported.
    fn arguments(&mut self, function: &str, depth: usize) -> Parsed<Option<RowValue>> {
        Ok(Some(match function {
            "lower" | "lcase" => self.value(depth)?.with(ValueOperation::Lower),
            "upper" | "ucase" => self.value(depth)?.with(ValueOperation::Upper),
            "coalesce" | "ifnull" | "nvl" => {
                let mut values = vec![self.value(depth)?];
                while self.consume_symbol(",") {
                    values.push(self.value(depth)?);
                }
                RowValue::Coalesce(values)
            }
            "mod" => self.first_argument(depth)?.with(self.remainder()?),
            "cast" => {
                let value = self.value(depth)?;
                if !self.consume_keyword("as") {
                    return Err(self.expected("AS"));
                }
                self.cast(value)?
            }
            "json_extract" => self.first_argument(depth)?.with(self.path(JsonResult::Json)?),
            "json_value" => self.first_argument(depth)?.with(self.path(JsonResult::Scalar)?),
            "json_unquote" => self.json_unquote_argument(depth)?,
            _ => return Ok(None),
        }))
    }

    fn first_argument(&mut self, depth: usize) -> Parsed<RowValue> {
        let value = self.value(depth)?;
        self.require_symbol(",")?;
        Ok(value)
    }

    /// Reads an access to a JSON member, and changes its result from JSON to text.
    fn json_unquote_argument(&mut self, depth: usize) -> Parsed<RowValue> {
        let start = *self;
        let mut value = self.value(depth)?;
        match &mut value {
            RowValue::Apply(
                _,
                ValueOperation::Member(_, result @ JsonResult::Json)
                | ValueOperation::Path(_, result @ JsonResult::Json),
            ) => *result = JsonResult::Text,
            _ => return Err(start.expected("a call of json_extract")),
        }
        Ok(value)
    }

    fn path(&mut self, result: JsonResult) -> Parsed<ValueOperation> {
        let start = *self;
        let keys = path_keys(&self.string()?);
        let keys =
            keys.ok_or_else(|| start.expected("a path of keys, such as '$.address.city',"))?;
        Ok(ValueOperation::Path(keys, result))
    }

    /// Reads the operators that follow a value.
    pub(super) fn operations(&mut self, mut value: RowValue, mut depth: usize) -> Parsed<RowValue> {
        loop {
            value = if self.consume_symbol("::") {
                self.cast(value)?
            } else if self.consume_symbol("%") || self.consume_keyword("mod") {
                value.with(self.remainder()?)
            } else if self.consume_symbol("[") {
                let subscript = self.integer()?;
                self.require_symbol("]")?;
                value.with(ValueOperation::Element(subscript))
            } else if let Some(result) = self.arrow("->") {
                value.with(ValueOperation::Member(self.json_step()?, result))
            } else if let Some(result) = self.arrow("#>") {
                // `#>> '{a,b}'` becomes `-> 'a' ->> 'b'`, so only the last step can return text.
                let mut keys = self.key_list()?.into_iter().peekable();
                while let Some(key) = keys.next() {
                    depth = deeper(depth)?;
                    let result = if keys.peek().is_some() { JsonResult::Json } else { result };
                    value = value.with(ValueOperation::Member(JsonStep::Key(key), result));
                }
                value
            } else if self.rest.starts_with(['+', '-', '*', '/', '|']) {
                let reason = "only the source can evaluate this operator; % is the only arithmetic";
                return Err(self.unsupported(reason));
            } else {
                return Ok(value);
            };
            depth = deeper(depth)?;
        }
    }

    /// Consumes a JSON operator, whose text form has one more `>`.
    fn arrow(&mut self, symbol: &str) -> Option<JsonResult> {
        if self.consume_symbol(&format!("{symbol}>")) {
            return Some(JsonResult::Text);
        }
        self.consume_symbol(symbol).then_some(JsonResult::Json)
    }

    fn json_step(&mut self) -> Parsed<JsonStep> {
        let step = if self.rest.starts_with('\'') {
            JsonStep::Key(self.string()?)
        } else {
            JsonStep::Index(self.integer()?)
        };
        self.skip_key_cast()?;
        Ok(step)
    }

    /// Reads the path of `#>`, such as `'{address,city}'`.
    fn key_list(&mut self) -> Parsed<Vec<String>> {
        let start = *self;
        let keys = array_strings(&self.string()?);
        let keys = keys.ok_or_else(|| start.expected("a path such as '{address,city}'"))?;
        // Such a step is a key or an index, depending on the row.
        if keys.iter().any(|key| key.trim().parse::<i32>().is_ok()) {
            return Err(
                start.unsupported("a number in a path is ambiguous; write the steps with ->")
            );
        }
        self.skip_key_cast()?;
        Ok(keys)
    }

    /// Skips the cast with which PostgreSQL prints a key. A cast there never applies to the member.
    fn skip_key_cast(&mut self) -> Parsed<()> {
        let start = *self;
        if self.consume_symbol("::") && self.cast_type()? != CastType::Text {
            return Err(
                start.unsupported("the cast applies to the key; put the member in parentheses")
            );
        }
        // The path of `#>` is printed with `::text[]`.
        self.consume_symbol("[]");
        Ok(())
    }

    fn remainder(&mut self) -> Parsed<ValueOperation> {
        let start = *self;
        match self.integer()? {
            0 => Err(start.unsupported("the divisor is zero")),
            divisor => Ok(ValueOperation::Remainder(divisor)),
        }
    }

    fn cast(&mut self, value: RowValue) -> Parsed<RowValue> {
        let start = *self;
        let to = self.cast_type()?;
        match value {
            RowValue::Literal(literal) => start.cast_literal(&literal, to).map(RowValue::Literal),
            value => Ok(value.with(ValueOperation::Cast(to))),
        }
    }

    pub(super) fn name(&mut self, expected: &str) -> Parsed<String> {
        if self.rest.starts_with(['"', '`']) {
            return self.quoted();
        }

        let word = self.peek_word();
        let is_name = word.starts_with(|first: char| first.is_alphabetic() || first == '_');
        if !is_name || is_listed(word, RESERVED) {
            return Err(self.expected(expected));
        }

        self.advance(word.len());
        // PostgreSQL folds a bare name, which decides between columns that differ only in case.
        Ok(word.to_ascii_lowercase())
    }

    /// Reads a constant, if one comes next.
    fn literal(&mut self) -> Parsed<Option<SqlLiteral>> {
        // SQL Server marks a Unicode string with an N.
        if self.rest.starts_with("N'") {
            self.advance(1);
        }
        if self.rest.starts_with('\'') {
            return Ok(Some(SqlLiteral::Text(self.string()?)));
        }

        for (word, value) in [("true", true), ("false", false)] {
            if self.consume_keyword(word) {
                return Ok(Some(SqlLiteral::Boolean(value)));
            }
        }
        if is_listed(self.peek_word(), "null") {
            return Err(self.expected("a value") + ": NULL equals nothing, so write IS NULL");
        }

        // A type before a string is a cast, as in `DATE '2026-07-13'`.
        let mut ahead = *self;
        if let Some(to) = ahead.builtin_type()
            && ahead.rest.starts_with('\'')
        {
            let typed = self.cast_literal(&SqlLiteral::Text(ahead.string()?), to)?;
            *self = ahead;
            return Ok(Some(typed));
        }
        Ok(self.number().map(|digits| SqlLiteral::Number(digits.to_owned())))
    }

    /// Reads a value that must not depend on the row.
    pub(super) fn constant(&mut self, depth: usize) -> Parsed<SqlLiteral> {
        let start = *self;
        match self.value(depth) {
            Ok(RowValue::Literal(literal)) => Ok(literal),
            // No column can be here, so a word such as `sysdate` means the clock.
            _ if is_listed(start.peek_word(), CLOCKS) => Err(start.unsupported(CLOCK_REASON)),
            Ok(_) => Err(start.expected("a number, a string in single quotes, TRUE or FALSE")),
            Err(error) => Err(error),
        }
    }

    pub(super) fn text_constant(&mut self, depth: usize) -> Parsed<String> {
        let start = *self;
        match self.constant(depth)? {
            SqlLiteral::Text(text) => Ok(text),
            SqlLiteral::Typed(literal, CastType::Text) => {
                Ok(literal.as_text().unwrap_or_default().to_owned())
            }
            _ => Err(start.expected("a string in single quotes")),
        }
    }

    /// Reads constants that are separated by commas, and the symbol that ends them.
    pub(super) fn constants(&mut self, end: &str, depth: usize) -> Parsed<Vec<SqlLiteral>> {
        let mut values = vec![self.constant(depth)?];
        while self.consume_symbol(",") {
            values.push(self.constant(depth)?);
        }
        self.require_symbol(end)?;
        Ok(values)
    }

    /// Reads a constant array, such as `ARRAY[1, 2]` or `'{a,b}'::text[]`.
    pub(super) fn array(&mut self, depth: usize) -> Parsed<Vec<SqlLiteral>> {
        let start = *self;
        let elements = if self.consume_symbol("(") {
            let inner = self.array(deeper(depth)?)?;
            self.require_symbol(")")?;
            inner
        } else if self.consume_opening("array", "[") {
            self.constants("]", depth)?.into_iter().map(as_element).collect()
        } else {
            let strings = self.string().ok().and_then(|text| array_strings(&text));
            let strings = strings.ok_or_else(|| start.expected("an array such as ARRAY[1, 2]"))?;
            strings.into_iter().map(SqlLiteral::Text).collect()
        };

        if !self.consume_symbol("::") {
            return Ok(elements);
        }
        let to = self.cast_type()?;
        self.require_symbol("[]")?;
        elements.iter().map(|element| start.cast_literal(element, to.clone())).collect()
    }
}

/// Gives a string the type that `ARRAY[...]` gives it, whichever column it is compared with.
fn as_element(literal: SqlLiteral) -> SqlLiteral {
    match literal {
        SqlLiteral::Text(_) => SqlLiteral::Typed(Box::new(literal), CastType::Text),
        _ => literal,
    }
}

/// Returns the elements of an array's text, unless it is empty or has a NULL.
fn array_strings(text: &str) -> Option<Vec<String>> {
    let elements = ArrayText::parse(text)?.elements;
    if elements.is_empty() {
        return None;
    }
    elements.into_iter().map(|element| element.map(String::from)).collect()
}

/// Returns the keys of one of MySQL's paths, such as `$.address."post code"`.
pub(in crate::rules::shape) fn path_keys(path: &str) -> Option<Vec<String>> {
    path.strip_prefix("$.")?.split('.').map(path_key).collect()
}

fn path_key(step: &str) -> Option<String> {
    let quoted = step.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    let key = quoted.unwrap_or(step);
    // A document can have other characters as escape sequences, which MariaDB does not decode in a key.
    let others = if quoted.is_some() { "_- " } else { "_" };
    let is_plain = key.chars().all(|it| it.is_ascii_alphanumeric() || others.contains(it));
    (is_plain && !key.is_empty()).then(|| key.to_owned())
}
