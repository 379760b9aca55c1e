//! The parsed form of a condition.
//!
//! It has fewer forms than SQL. The parser expresses `IS DISTINCT FROM` and the operators of lists
//! through the others.

use super::cast::CastType;
use super::like::LikePattern;

/// A condition on the columns of one row.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RowCondition {
    /// TRUE or FALSE, for every row.
    Constant(bool),
    /// All of these hold.
    And(Vec<Self>),
    /// One of these holds.
    Or(Vec<Self>),
    /// This is false, and not merely unknown.
    Not(Box<Self>),
    /// This has the given result, where `None` is UNKNOWN.
    Is(Box<Self>, Option<bool>),
    /// The value passes the check.
    Test(RowValue, ValueCheck),
}

/// The question that a condition asks about one value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ValueCheck {
    /// The value is NULL.
    IsNull,
    /// The value is a condition by itself.
    Truth,
    /// The value has this relation to the constant.
    Compare(CompareOperator, SqlLiteral),
    /// The value is at least the first constant, and at most the second.
    Between(SqlLiteral, SqlLiteral),
    /// The value equals one of the constants.
    In(Vec<SqlLiteral>),
    /// The text matches the pattern.
    Like(LikePattern),
    /// The JSON value has this key, as PostgreSQL's `?` tests it.
    HasKey(String),
    /// An element of the array equals the constant.
    HasElement {
        /// The constant.
        element: SqlLiteral,
        /// Whether a NULL element turns FALSE into UNKNOWN, as it does for `ANY` but not for `@>`.
        is_null_unknown: bool,
    },
}

/// A value that is computed from a row.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RowValue {
    /// A column, by its name.
    Column(String),
    /// A constant, which is tested only as an argument of `coalesce`.
    Literal(SqlLiteral),
    /// The first of these that is not NULL.
    Coalesce(Vec<Self>),
    /// The result of an operation on another value.
    Apply(Box<Self>, ValueOperation),
}

/// A function or an operator with one argument that is not constant.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ValueOperation {
    /// `lower`.
    Lower,
    /// `upper`.
    Upper,
    /// The remainder of a division by this number, which is not zero.
    Remainder(i64),
    /// A conversion to another type.
    Cast(CastType),
    /// The element of an array with this subscript.
    Element(i32),
    /// A member of a JSON value.
    Member(JsonStep, JsonResult),
    /// The member of a JSON document that these keys lead to, as MySQL's functions find it.
    Path(Vec<String>, JsonResult),
}

/// The way from a JSON value to one of its members.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum JsonStep {
    /// A key of an object. In MySQL it is a whole path.
    Key(String),
    /// An index of an array. A negative one counts from the end.
    Index(i32),
}

/// The form in which a JSON member is returned.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum JsonResult {
    /// JSON, as from `->` and `JSON_EXTRACT`.
    Json,
    /// Text, as from `->>` and `JSON_UNQUOTE`.
    Text,
    /// Text in which a JSON null is NULL, as from `JSON_VALUE`.
    Scalar,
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

    /// Returns true if the result depends on order, and not only on equality.
    pub(in crate::rules) const fn is_bound(self) -> bool {
        !matches!(self, Self::Eq | Self::Ne)
    }

    /// Returns the operator that gives the same result with its sides exchanged.
    pub(super) const fn mirrored(self) -> Self {
        match self {
            Self::Eq | Self::Ne => self,
            Self::Lt => Self::Gt,
            Self::Le => Self::Ge,
            Self::Gt => Self::Lt,
            Self::Ge => Self::Le,
        }
    }
}

/// A constant in a condition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SqlLiteral {
    /// Decimal digits, with an optional minus sign and fraction.
    Number(String),
    /// A string, without its quotes.
    Text(String),
    /// TRUE or FALSE.
    Boolean(bool),
    /// A number or a string with a cast that does not change it.
    Typed(Box<Self>, CastType),
}

impl SqlLiteral {
    /// Returns the constant without its cast.
    pub fn plain(&self) -> &Self {
        match self {
            Self::Typed(literal, _) => literal,
            _ => self,
        }
    }

    /// Returns the content of a string.
    pub fn as_text(&self) -> Option<&str> {
        match self.plain() {
            Self::Text(text) => Some(text),
            _ => None,
        }
    }
}

impl RowCondition {
    /// Returns the names of the tested columns, sorted.
    pub fn columns(&self) -> Vec<&str> {
        let mut names = match self {
            Self::Constant(_) => Vec::new(),
            Self::And(terms) | Self::Or(terms) => terms.iter().flat_map(Self::columns).collect(),
            Self::Not(term) | Self::Is(term, _) => term.columns(),
            Self::Test(value, _) => value.columns(),
        };
        names.sort_unstable();
        names.dedup();
        names
    }

    /// Returns each occurrence of a column's name.
    pub(in crate::rules::shape) fn columns_mut(&mut self) -> Vec<&mut String> {
        match self {
            Self::Constant(_) => Vec::new(),
            Self::And(terms) | Self::Or(terms) => {
                terms.iter_mut().flat_map(Self::columns_mut).collect()
            }
            Self::Not(term) | Self::Is(term, _) => term.columns_mut(),
            Self::Test(value, _) => value.columns_mut(),
        }
    }

    pub(super) fn negated_if(self, is_negated: bool) -> Self {
        if is_negated { Self::Not(Box::new(self)) } else { self }
    }
}

impl RowValue {
    pub(in crate::rules::shape) fn columns(&self) -> Vec<&str> {
        match self {
            Self::Column(name) => vec![name.as_str()],
            Self::Literal(_) => Vec::new(),
            Self::Coalesce(values) => values.iter().flat_map(Self::columns).collect(),
            Self::Apply(value, _) => value.columns(),
        }
    }

    fn columns_mut(&mut self) -> Vec<&mut String> {
        match self {
            Self::Column(name) => vec![name],
            Self::Literal(_) => Vec::new(),
            Self::Coalesce(values) => values.iter_mut().flat_map(Self::columns_mut).collect(),
            Self::Apply(value, _) => value.columns_mut(),
        }
    }

    pub(super) fn with(self, operation: ValueOperation) -> Self {
        Self::Apply(Box::new(self), operation)
    }
}
