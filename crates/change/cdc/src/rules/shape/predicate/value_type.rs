//! The type of a tested value, and the constants and patterns for which a test of it gives the
//! source's answer. An error's text tells the user what to write instead.
//!
//! A type's *kind* says how its values are compared. `Exact` is an integer or a decimal,
//! `PaddedText` is `char(n)`, `CaselessText` is `citext`, and `Opaque` is a type of which only the
//! text is known. Its *family* is the database, where `Collated` stands for MySQL, SQL Server and
//! ServiceNow, whose usual collations ignore case. An operator is a *bound* if it tests order, as
//! `<` does.
//!
//! `described.database` is the source's database, if the description names it. `described.dialect`
//! is always known, because it is otherwise inferred from the column's type.
//!
//! The `check_` functions run when a condition is compiled, and not for each row. Those that need
//! the catalog's `facts` pass if the catalog was not read.

use highwater_connector::{Column, Dialect};

use crate::rules::SourceColumn;
use crate::rules::comparison::{ComparisonKind, DatabaseFamily};
use crate::rules::shape::parser::{CastType, CompareOperator, JsonResult, LikePattern, SqlLiteral};
use crate::schema::described_types::DescribedType;
use crate::types::{DataType, element_name};

/// The length to which SQL Server truncates a string in a cast to `varchar`.
const DEFAULT_CAST_LENGTH: usize = 30;
/// The digits of MySQL's `decimal` in a cast. A longer number becomes the greatest one that fits.
const MYSQL_CAST_DIGITS: usize = 10;

/// The type of a column, or of a value that is computed from one.
#[derive(Clone, Debug)]
pub(in crate::rules::shape) struct ValueType {
    /// The column, with the type of the computed value.
    pub(in crate::rules::shape) column: Column,
    pub(in crate::rules::shape) described: DescribedType,
    /// The catalog's entry, if it was read. Its `has_own_` flags say that the column's collation or
    /// locale differs from plain code points in order, equality or case.
    pub(in crate::rules::shape) facts: Option<SourceColumn>,
    /// The case of all letters, if a function has changed it.
    pub(super) case: Option<LetterCase>,
    /// The form of the JSON member that the value is or comes from.
    pub(super) member: Option<JsonResult>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::rules::shape) enum LetterCase {
    Lower,
    Upper,
}

/// Fails with `remedy` unless the condition holds.
pub(super) fn require(holds: bool, remedy: &str) -> Result<(), String> {
    if holds { Ok(()) } else { Err(remedy.to_owned()) }
}

impl ValueType {
    pub(super) fn new(
        column: &Column,
        described: DescribedType,
        facts: Option<&SourceColumn>,
    ) -> Self {
        Self { column: column.clone(), described, facts: facts.cloned(), case: None, member: None }
    }

    /// Returns the type `name` of the same database, with the same collation. It is the type of a
    /// computed value, which is always text in memory.
    pub(super) fn retyped(mut self, name: &str) -> Self {
        self.described = self.described.named(name);
        name.clone_into(&mut self.column.source_type);
        "string".clone_into(&mut self.column.json_type);
        if let Some(facts) = &mut self.facts {
            facts.base_type = None;
            facts.has_null_like_values = false;
        }
        self
    }

    pub(in crate::rules::shape) fn kind(&self) -> ComparisonKind {
        ComparisonKind::of(&self.column, &self.described)
    }

    pub(in crate::rules::shape) fn family(&self) -> DatabaseFamily {
        DatabaseFamily::of(&self.column, &self.described)
    }

    pub(super) fn is_postgres(&self) -> bool {
        self.family() == DatabaseFamily::Postgres
    }

    /// Returns true for MySQL and MariaDB, whose earlier descriptions do not name the database.
    pub(super) fn is_mysql(&self) -> bool {
        self.family() == DatabaseFamily::Collated && self.described.dialect == Dialect::MySql
    }

    pub(super) fn is_text(&self) -> bool {
        self.kind().is_textual() && self.kind() != ComparisonKind::Opaque
    }

    /// Returns true for an integer or a decimal, but not for an amount of money or a year.
    pub(super) fn is_plain_number(&self) -> bool {
        self.kind() == ComparisonKind::Exact
            && !self.described.has_name(&["money", "smallmoney", "year", "oid"])
    }

    /// Returns the type of an array's elements.
    pub(super) fn element(self) -> Result<Self, String> {
        let name = element_name(&self.described.base).map(str::to_owned);
        let name = name.ok_or("use this operator only on an array of PostgreSQL")?;

        let element = self.retyped(&name);
        let is_known = element.is_plain_number()
            || matches!(element.kind(), ComparisonKind::Text | ComparisonKind::Uuid);
        require(is_known, "test only the elements of an array of texts, numbers or UUIDs")?;
        element.check_exact_equality()?;
        Ok(element)
    }

    pub(super) fn check_exact_equality(&self) -> Result<(), String> {
        require(
            self.facts.as_ref().is_none_or(|facts| !facts.has_own_equality),
            "test another column, because this one has a nondeterministic collation",
        )
    }

    /// Fails if the database's locale gives a letter in ASCII a case of its own.
    pub(super) fn check_case_mapping(&self) -> Result<(), String> {
        require(
            self.facts.as_ref().is_none_or(|facts| !facts.has_own_case),
            "list each spelling, because the column's locale changes the case of I in its own way",
        )
    }

    /// Rejects a comparison that the source could answer differently because of the constant's
    /// cast, a `lower` or `upper`, or a JSON access.
    pub(super) fn check_constant(
        &self,
        operator: CompareOperator,
        literal: &SqlLiteral,
    ) -> Result<(), String> {
        if let SqlLiteral::Typed(plain, cast) = literal {
            require(self.suits_cast(plain, cast), "leave out the constant's cast")?;
        }

        if self.case.is_some() {
            require(!operator.is_bound(), "test the result of lower or upper only for equality")?;
            self.check_letters(literal.as_text().unwrap_or_default())?;
        }

        require(
            self.member != Some(JsonResult::Json),
            "compare the member as text, with ->> or JSON_UNQUOTE",
        )?;
        if self.member.is_some() && !self.is_postgres() {
            self.check_mysql_member(operator, literal.as_text().unwrap_or_default())?;
        }
        Ok(())
    }

    /// Returns true if the database compares as it would without the cast.
    fn suits_cast(&self, literal: &SqlLiteral, cast: &CastType) -> bool {
        use ComparisonKind as K;

        let (SqlLiteral::Text(text) | SqlLiteral::Number(text)) = literal else { return false };
        // Other databases give a decimal or a time no fraction, unless the cast states one.
        let keeps_fraction = self.is_postgres() || !text.contains('.');
        let has_zone = matches!(self.described.kind, DataType::ZonedTimestamp(_));
        match (cast, self.kind()) {
            (CastType::Text, K::Text | K::CaselessText) => {
                self.is_postgres() || text.chars().count() <= DEFAULT_CAST_LENGTH
            }
            (CastType::Text, K::PaddedText) => self.is_postgres() && !text.ends_with(' '),
            (CastType::Integer, K::Exact | K::Float)
            | (CastType::Double, K::Float)
            | (CastType::Date, K::Timestamp)
            | (CastType::Uuid, K::Uuid) => true,
            (CastType::Decimal, K::Exact | K::Float) => {
                let digits = text.chars().filter(char::is_ascii_digit).count();
                keeps_fraction && (!self.is_mysql() || digits <= MYSQL_CAST_DIGITS)
            }
            (CastType::Timestamp, K::Timestamp) | (CastType::Time, K::Time) => keeps_fraction,
            (CastType::ZonedTimestamp, K::Timestamp) => has_zone,
            (CastType::Named(name), K::PaddedText) => name == "bpchar",
            (CastType::Named(name), K::Opaque) => {
                let unqualified = self.described.base.rsplit('.').next().unwrap_or_default();
                unqualified.trim_matches('"') == name
            }
            _ => false,
        }
    }

    /// Checks the text that a result of `lower` or `upper` is compared with.
    fn check_letters(&self, text: &str) -> Result<(), String> {
        check_ascii_case(text)?;
        let has_other_case = match self.case {
            Some(LetterCase::Upper) => text.contains(char::is_lowercase),
            _ => text.contains(char::is_uppercase),
        };
        // Such a test is never true, unless the collation ignores case.
        require(!has_other_case, "write the constant in the case that the function returns")
    }

    /// Rejects the tests of a JSON member that MySQL and MariaDB answer differently.
    fn check_mysql_member(&self, operator: CompareOperator, text: &str) -> Result<(), String> {
        // MySQL normalizes the text of an object or an array, and MariaDB keeps it as written.
        require(
            !operator.is_bound() && !text.starts_with(['{', '[']),
            "test a JSON member only for equality with a string or a number in quotes",
        )?;
        require(
            self.member != Some(JsonResult::Scalar) || !["true", "false", "0", "1"].contains(&text),
            "write JSON_UNQUOTE(JSON_EXTRACT(...)), because JSON_VALUE returns true as 1 in MariaDB",
        )
    }

    /// Rejects a `LIKE` that the source could answer differently because of padding, escapes, a
    /// collation or a locale.
    pub(super) fn check_pattern(&self, pattern: &LikePattern) -> Result<(), String> {
        require(self.is_text(), "use LIKE only on text")?;
        if self.member.is_some() && !self.is_postgres() {
            require(!pattern.has_wildcard(), "test a JSON member only without wildcards")?;
            self.check_constant(CompareOperator::Eq, &SqlLiteral::Text(pattern.letters()))?;
        }
        // MySQL removes the padding when it reads the column.
        let is_padded = self.kind() == ComparisonKind::PaddedText && !self.is_mysql();
        require(
            !is_padded || pattern.ignores_padding(),
            "end the pattern with a letter and %, because the column is padded with spaces",
        )?;
        self.check_exact_equality()?;
        self.check_escapes(pattern)?;

        // A collation can find even a digit equal to another character. Without BINARY, only a
        // MySQL pattern that consists of wildcards is safe.
        let letters = pattern.letters();
        require(
            self.family() != DatabaseFamily::Collated
                || pattern.is_binary
                || self.is_mysql() && letters.is_empty(),
            "write LIKE BINARY to match case, or lower(column) LIKE BINARY to ignore it, because \
             other patterns follow the column's collation",
        )?;

        if pattern.ignores_case {
            self.check_case_mapping()?;
            return check_ascii_case(&letters);
        }
        if self.case.is_some() {
            self.check_letters(&letters)?;
        }

        require(
            !pattern.is_binary || letters.is_ascii() && !pattern.counts_letters(),
            "write the pattern in ASCII, without _ or with _ escaped, because LIKE BINARY compares \
             bytes",
        )
    }

    /// Rejects the characters to which the database gives another meaning.
    fn check_escapes(&self, pattern: &LikePattern) -> Result<(), String> {
        let written = &pattern.written;
        let has_plain_backslash = !pattern.has_escape_clause && written.contains('\\');
        match self.described.database {
            Some(Dialect::Postgres) => Ok(()),
            Some(Dialect::Oracle) if written.is_empty() => {
                Err("write IS NULL, because Oracle has no empty string".to_owned())
            }
            Some(Dialect::SqlServer) if written.contains('[') => {
                Err("write a pattern without [, which begins a class in SQL Server".to_owned())
            }
            Some(Dialect::Oracle | Dialect::SqlServer) => require(
                !has_plain_backslash,
                "add an ESCAPE clause, because the source has no default escape character",
            ),
            // MySQL, or a description that names no database. MySQL's strings keep a backslash only
            // before a wildcard.
            _ => require(
                !pattern.letters().contains('\\'),
                "write a backslash only before % or _, because it also escapes the string",
            ),
        }
    }
}

fn has_case(letter: char) -> bool {
    letter.is_lowercase() || letter.is_uppercase()
}

fn check_ascii_case(text: &str) -> Result<(), String> {
    require(
        !text.contains(|letter: char| !letter.is_ascii() && has_case(letter)),
        "list each spelling, because the case of letters outside ASCII depends on the locale",
    )
}
