//! Parses the subset of SQL that `where` accepts.
//!
//! This file reads the logic and the tests, and `values` reads what they test. The parser knows no
//! types and no database; `predicate` decides whether a test suits its column.
//!
//! It is a recursive descent: `disjunction` reads OR, `conjunction` AND, and `term` NOT,
//! parentheses and single tests. `depth` is the present nesting. A copy of the parser saves a
//! position: `start` for an error's message, and `ahead` to look ahead without consuming.

mod array;
mod cast;
mod like;
mod scanner;
mod syntax;
mod values;

pub(super) use array::ArrayText;
pub use cast::CastType;
pub(super) use cast::{has_offset, parse_boolean};
pub use like::LikePattern;
use scanner::{ConditionParser, Parsed, deeper, is_listed};
pub use syntax::{
    CompareOperator, JsonResult, JsonStep, RowCondition, RowValue, SqlLiteral, ValueCheck,
    ValueOperation,
};
pub(super) use values::path_keys;

const MAX_BYTES: usize = 16_384;
/// `@>` and `&&` repeat their left side for each element. This limits the SQL of all repetitions.
const MAX_REPEATED_BYTES: usize = 4 * MAX_BYTES;

/// The form of a test that can have a NOT, such as `IS [NOT] NULL`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Polarity {
    Plain,
    Negated,
}

impl Polarity {
    fn apply(self, test: RowCondition) -> RowCondition {
        test.negated_if(self == Self::Negated)
    }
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

        let mut parser = ConditionParser::new(text);
        let condition = parser.disjunction(0)?;
        if !parser.rest.is_empty() {
            return Err(parser.expected("a comparison, AND, OR or the end"));
        }
        Ok(condition)
    }
}

impl ConditionParser<'_> {
    fn disjunction(&mut self, depth: usize) -> Parsed<RowCondition> {
        let mut terms = vec![self.conjunction(depth)?];
        while self.consume_keyword("or") {
            terms.push(self.conjunction(depth)?);
        }
        Ok(if terms.len() == 1 { terms.remove(0) } else { RowCondition::Or(terms) })
    }

    fn conjunction(&mut self, depth: usize) -> Parsed<RowCondition> {
        let mut terms = vec![self.term(depth)?];
        while self.consume_keyword("and") {
            terms.push(self.term(depth)?);
        }
        Ok(if terms.len() == 1 { terms.remove(0) } else { RowCondition::And(terms) })
    }

    fn term(&mut self, depth: usize) -> Parsed<RowCondition> {
        if self.consume_keyword("not") {
            return Ok(RowCondition::Not(Box::new(self.term(deeper(depth)?)?)));
        }

        let start = *self;
        let test = if self.consume_symbol("(") {
            let inner = self.disjunction(deeper(depth)?)?;
            self.require_symbol(")")?;
            match inner {
                // The parentheses enclosed only a value, as in `(id % 2) = 0`.
                RowCondition::Test(value, ValueCheck::Truth) => {
                    let value = self.operations(value, depth)?;
                    self.test(value, start, depth)?
                }
                inner => inner,
            }
        } else {
            let value = self.value(depth)?;
            self.test(value, start, depth)?
        };
        Ok(self.truth_test(test))
    }

    /// Reads `IS [NOT] TRUE`, `FALSE` or `UNKNOWN`, if it follows a test.
    fn truth_test(&mut self, test: RowCondition) -> RowCondition {
        for (word, result) in [("true", Some(true)), ("false", Some(false)), ("unknown", None)] {
            if let Some(polarity) = self.consume_is(word) {
                return polarity.apply(RowCondition::Is(Box::new(test), result));
            }
        }
        test
    }

    /// Consumes `IS [NOT]` and the words after it.
    fn consume_is(&mut self, words: &str) -> Option<Polarity> {
        let mut ahead = *self;
        if !ahead.consume_keyword("is") {
            return None;
        }

        let polarity =
            if ahead.consume_keyword("not") { Polarity::Negated } else { Polarity::Plain };
        if !ahead.consume_keyword(words) {
            return None;
        }
        *self = ahead;
        Some(polarity)
    }

    /// Reads the test of a value that began at `start`.
    fn test(&mut self, value: RowValue, start: Self, depth: usize) -> Parsed<RowCondition> {
        if let RowValue::Literal(literal) = value {
            return self.test_after_constant(literal, depth);
        }
        if value.columns().is_empty() {
            return Err(start.expected("a column's name"));
        }

        if let Some(polarity) = self.null_test() {
            return Ok(polarity.apply(RowCondition::Test(value, ValueCheck::IsNull)));
        }
        if let Some(polarity) = self.consume_is("distinct from") {
            let equality = self.null_safe_equality(value, depth)?;
            // IS DISTINCT FROM is the negation of the equality.
            return Ok(equality.negated_if(polarity == Polarity::Plain));
        }
        if self.consume_symbol("<=>") {
            return self.null_safe_equality(value, depth);
        }
        if let Some(operator) = self.operator() {
            return self.comparison(value, operator, depth);
        }
        if self.consume_symbol("?") {
            return Ok(RowCondition::Test(value, ValueCheck::HasKey(self.text_constant(depth)?)));
        }

        let value_bytes = start.rest.len() - self.rest.len();
        if self.consume_symbol("@>") {
            return self.element_tests(&value, value_bytes, depth).map(RowCondition::And);
        }
        if self.consume_symbol("&&") {
            return self.element_tests(&value, value_bytes, depth).map(RowCondition::Or);
        }
        self.keyword_test(value, depth)
    }

    /// Reads `IN`, `LIKE` or `BETWEEN`. Without one of them, the value is a condition by itself.
    fn keyword_test(&mut self, value: RowValue, depth: usize) -> Parsed<RowCondition> {
        let is_negated = self.consume_keyword("not");
        let is_regex = is_listed(self.peek_word(), "similar regexp rlike");
        if is_regex || self.rest.starts_with('~') || self.rest.starts_with("!~") {
            return Err(
                self.unsupported("regular expressions differ between databases; write LIKE")
            );
        }

        let test = if self.consume_keyword("in") {
            self.require_symbol("(")?;
            RowCondition::Test(value, ValueCheck::In(self.constants(")", depth)?))
        } else if self.consume_keyword("like") {
            RowCondition::Test(value, ValueCheck::Like(self.pattern(false, depth)?))
        } else if self.consume_keyword("ilike") {
            RowCondition::Test(value, ValueCheck::Like(self.pattern(true, depth)?))
        } else if self.consume_keyword("between") {
            RowCondition::Test(value, self.range(depth)?)
        } else if is_negated {
            return Err(self.expected("IN, LIKE, ILIKE or BETWEEN"));
        } else {
            RowCondition::Test(value, ValueCheck::Truth)
        };
        Ok(test.negated_if(is_negated))
    }

    /// Consumes `ISNULL`, `NOTNULL` or `IS [NOT] NULL`.
    fn null_test(&mut self) -> Option<Polarity> {
        if self.consume_keyword("isnull") {
            return Some(Polarity::Plain);
        }
        if self.consume_keyword("notnull") {
            return Some(Polarity::Negated);
        }
        self.consume_is("null")
    }

    fn operator(&mut self) -> Option<CompareOperator> {
        use CompareOperator::{Eq, Ge, Gt, Le, Lt, Ne};

        if self.consume_symbol("!=") {
            return Some(Ne);
        }
        // The symbols of two characters come first, so that `<=` is not read as `<`.
        [Ne, Le, Ge, Lt, Gt, Eq].into_iter().find(|operator| self.consume_symbol(operator.sql()))
    }

    /// Consumes the `ANY (` of `= ANY`, or the `ALL (` of `<> ALL`.
    fn consume_quantifier(&mut self, operator: CompareOperator) -> bool {
        match operator {
            CompareOperator::Eq => self.consume_opening("any", "("),
            CompareOperator::Ne => self.consume_opening("all", "("),
            _ => false,
        }
    }

    fn comparison(
        &mut self,
        value: RowValue,
        operator: CompareOperator,
        depth: usize,
    ) -> Parsed<RowCondition> {
        if !self.consume_quantifier(operator) {
            return Ok(compared(value, operator, self.constant(depth)?));
        }

        let list = ValueCheck::In(self.array(depth)?);
        self.require_symbol(")")?;
        Ok(RowCondition::Test(value, list).negated_if(operator == CompareOperator::Ne))
    }

    /// Reads the rest of `7 = tenant`, `'new' = ANY (tags)`, `1 = 1` or `TRUE`.
    fn test_after_constant(&mut self, literal: SqlLiteral, depth: usize) -> Parsed<RowCondition> {
        let Some(operator) = self.operator() else {
            return match literal {
                SqlLiteral::Boolean(result) => Ok(RowCondition::Constant(result)),
                _ => Err(self.expected("a comparison with a column")),
            };
        };

        let is_negated = operator == CompareOperator::Ne;
        let is_quantified = self.consume_quantifier(operator);
        let start = *self;
        match (self.value(depth)?, &literal) {
            // Two constants must be integers with `=` or `<>` between them, as in `1 = 1`.
            (RowValue::Literal(SqlLiteral::Number(right)), SqlLiteral::Number(left))
                if !is_quantified && !operator.is_bound() =>
            {
                let integers = left.parse::<i64>().ok().zip(right.parse::<i64>().ok());
                let (left, right) = integers.ok_or_else(|| start.expected("a column's name"))?;
                Ok(RowCondition::Constant((left == right) != is_negated))
            }
            (value, _) if value.columns().is_empty() => Err(start.expected("a column's name")),
            (value, _) if is_quantified => {
                self.require_symbol(")")?;
                let check = ValueCheck::HasElement { element: literal, is_null_unknown: true };
                Ok(RowCondition::Test(value, check).negated_if(is_negated))
            }
            (value, _) => Ok(compared(value, operator.mirrored(), literal)),
        }
    }

    /// Reads the right side of `IS NOT DISTINCT FROM`, for which NULL is a value like any other.
    fn null_safe_equality(&mut self, value: RowValue, depth: usize) -> Parsed<RowCondition> {
        if self.consume_keyword("null") {
            return Ok(RowCondition::Test(value, ValueCheck::IsNull));
        }
        let equality = compared(value, CompareOperator::Eq, self.constant(depth)?);
        Ok(RowCondition::Is(Box::new(equality), Some(true)))
    }

    fn range(&mut self, depth: usize) -> Parsed<ValueCheck> {
        let low = self.constant(depth)?;
        if !self.consume_keyword("and") {
            return Err(self.expected("AND"));
        }
        Ok(ValueCheck::Between(low, self.constant(depth)?))
    }

    /// Reads the array after `@>` or `&&`, and returns a test for each of its elements.
    /// `value_bytes` is the length of `value` as it was written.
    fn element_tests(
        &mut self,
        value: &RowValue,
        value_bytes: usize,
        depth: usize,
    ) -> Parsed<Vec<RowCondition>> {
        let start = *self;
        let mut ahead = start;
        // `@>` also tests JSON for containment, which gets an error of its own.
        let text = ahead.string().unwrap_or_default();
        if ArrayText::parse(&text).is_none() && text.starts_with(['{', '[']) {
            return Err(self.unsupported("JSON cannot be compared; test one member, with ->> or ?"));
        }

        let elements = self.array(depth)?;
        if elements.len() * value_bytes > MAX_REPEATED_BYTES {
            return Err(start.unsupported("the array has too many elements"));
        }

        let checks = elements
            .into_iter()
            .map(|element| ValueCheck::HasElement { element, is_null_unknown: false });
        Ok(checks.map(|check| RowCondition::Test(value.clone(), check)).collect())
    }
}

const fn compared(value: RowValue, operator: CompareOperator, literal: SqlLiteral) -> RowCondition {
    RowCondition::Test(value, ValueCheck::Compare(operator, literal))
}
