//! Decides whether a rule's comparison gives the same result as the database would for every value of a column.
//!
//! A *test* compares a column with a constant, its *operand*. The operand is a *bound* if the test depends on order,
//! and not only on equality. `facts` is the column's entry in the source's catalog.

use highwater_connector::Column;
use serde_json::Value;
use uuid::Uuid;

use super::catalog::SourceColumn;
use super::comparison::{ComparisonKind, DatabaseFamily, Operand, text};
use super::times::{NANOS_PER_DAY, instant, is_in_calendar, time_of_day, utc_offset};
use crate::schema::LogicalType;
use crate::schema::described_types::DescribedType;
use crate::types::DataType;

/// The lowest OID of a PostgreSQL type that is not built in.
const FIRST_USER_OID: u32 = 16_384;

/// The reason why a test can differ from the database's.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum AgreementDoubt {
    /// The operand is not a value of the type. The field describes a valid one.
    Operand(&'static str),
    /// Only the database knows the order of the type's values.
    Order,
    /// Only the database knows which values of the type are equal.
    Equality,
    /// The column's collation may find different texts equal.
    Collation,
    /// The database may round the operand or the column's value differently.
    Rounding,
}

impl AgreementDoubt {
    /// Returns true unless the test differs only for values that are nearly equal to the operand.
    pub(super) const fn is_mistake(self) -> bool {
        !matches!(self, Self::Collation | Self::Rounding)
    }

    /// Describes the effect and the remedy. Viewers may not read the operand, so it is left out.
    pub(super) fn explanation(self) -> String {
        const EXACT: &str = "to match the exact text in rows, use columnValues";
        match self {
            Self::Operand(valid) => format!("the test can pass or drop any row; write {valid}"),
            Self::Order => "only the database knows the order of its values; list the wanted \
                            values, or test another column"
                .to_owned(),
            Self::Equality => format!("only the database knows which values are equal; {EXACT}"),
            Self::Collation => format!(
                "the rule tells case, accents and trailing spaces apart, which the column's \
                 collation may not; {EXACT}"
            ),
            Self::Rounding => "the database may round a value that is shown as the operand to \
                               either side of it; use an operand that is exact in binary, such as 0.25"
                .to_owned(),
        }
    }
}

const LABEL: AgreementDoubt =
    AgreementDoubt::Operand("one of the type's labels as a string, in its own case");
const STRING: AgreementDoubt = AgreementDoubt::Operand("a string, in double quotes");
const NUMBER: AgreementDoubt = AgreementDoubt::Operand("a number, without quotes");
const BOOLEAN: AgreementDoubt = AgreementDoubt::Operand("true or false");

fn require(holds: bool, doubt: AgreementDoubt) -> Result<(), AgreementDoubt> {
    if holds { Ok(()) } else { Err(doubt) }
}

/// Returns true if only the catalog shows how the database compares the column.
pub(super) fn needs_catalog(column: &Column, described: &DescribedType) -> bool {
    DatabaseFamily::of(column, described) == DatabaseFamily::Postgres
        && (ComparisonKind::of(column, described).is_textual() || is_user_defined(column))
}

/// Returns true for a PostgreSQL type that is not built in. Its `type_id` starts with the OID and a colon.
pub(super) fn is_user_defined(column: &Column) -> bool {
    let oid = column.type_id.split_once(':').and_then(|(oid, _)| oid.parse().ok());
    oid >= Some(FIRST_USER_OID)
}

/// Checks that a value of `columnValues` is one that the column can have.
pub(super) fn check_listed(
    column: &Column,
    described: &DescribedType,
    facts: Option<&SourceColumn>,
    value: &Value,
) -> Result<(), AgreementDoubt> {
    let Some(text) = text(value) else { return Ok(()) };
    let test = |value| {
        OperandTest { column, described, facts, operand: Operand { value, is_bound: false } }
            .check()
    };

    let quoted = Value::from(text);
    let checked = match (ComparisonKind::of(column, described), column.json_type.as_str()) {
        (ComparisonKind::Exact | ComparisonKind::Float, _) => test(value),
        (_, "number") => require(text.parse::<f64>().is_ok(), NUMBER),
        (_, "boolean") => require(text.parse::<bool>().is_ok(), BOOLEAN),
        (ComparisonKind::Bits, _) => require(
            text.bytes().all(|digit| matches!(digit, b'0' | b'1'))
                && u32::try_from(text.len()).is_ok_and(|it| described.kind == DataType::Bits(it)),
            AgreementDoubt::Operand("all of its binary digits, in double quotes"),
        ),
        // A number matches its own text.
        _ => test(value).or_else(|_| test(&quoted)),
    };

    match checked {
        // The list asks for the exact text, where the database may find more values equal.
        Err(AgreementDoubt::Equality | AgreementDoubt::Collation | AgreementDoubt::Rounding) => {
            Ok(())
        }
        checked => checked,
    }
}

/// One comparison of a `where` member.
#[derive(Clone, Copy)]
pub(super) struct OperandTest<'a> {
    pub(super) column: &'a Column,
    pub(super) described: &'a DescribedType,
    /// `None` if the catalog was not read. Checks that need it then pass.
    pub(super) facts: Option<&'a SourceColumn>,
    pub(super) operand: Operand<'a>,
}

impl OperandTest<'_> {
    pub(super) fn check(self) -> Result<(), AgreementDoubt> {
        let Some(base) = self.facts.and_then(|facts| facts.base_type.as_deref()) else {
            return self.check_type();
        };

        let base = self.described.named(base);
        OperandTest { described: &base, ..self }.check_type()?;
        if ComparisonKind::of(self.column, self.described) != ComparisonKind::Opaque {
            return Ok(());
        }

        // A description names only the domain, so its values are compared as text or as numbers.
        let is_canonical =
            || Uuid::try_parse(self.text()).is_ok_and(|it| it.to_string() == self.text());
        match ComparisonKind::of(self.column, &base) {
            ComparisonKind::Exact => require(self.operand.value.is_number(), NUMBER),
            _ if self.operand.is_bound => Err(AgreementDoubt::Order),
            ComparisonKind::Text | ComparisonKind::Opaque => Ok(()),
            ComparisonKind::Uuid if is_canonical() => Ok(()),
            _ => Err(AgreementDoubt::Equality),
        }
    }

    fn text(&self) -> &str {
        text(self.operand.value).unwrap_or_default()
    }

    fn is_in_family(&self, family: DatabaseFamily) -> bool {
        DatabaseFamily::of(self.column, self.described) == family
    }

    fn is_year(&self) -> bool {
        self.is_in_family(DatabaseFamily::Collated) && self.described.kind == DataType::Year
    }

    fn check_type(self) -> Result<(), AgreementDoubt> {
        let kind = ComparisonKind::of(self.column, self.described);
        let value = self.operand.value;
        // A comparison with any value, here 0, shows whether the operand can be parsed.
        let is_comparable = || kind.order("0", value).is_some();
        match kind {
            ComparisonKind::Boolean
                if value.is_number() && self.is_in_family(DatabaseFamily::Postgres) =>
            {
                Err(BOOLEAN)
            }
            ComparisonKind::Boolean => require(is_comparable(), BOOLEAN),
            ComparisonKind::Exact | ComparisonKind::Float | ComparisonKind::Bits => {
                require(is_comparable(), NUMBER).and_then(|()| self.check_number(kind))
            }
            ComparisonKind::Timestamp => self.check_timestamp(),
            ComparisonKind::Time => {
                let valid = AgreementDoubt::Operand("a time such as 09:30:00");
                self.check_clock(time_of_day(self.text()).ok_or(valid)?.0)
            }
            ComparisonKind::Uuid => {
                // Only PostgreSQL accepts forms longer than 36 characters, such as a UUID in braces.
                let is_bare =
                    self.is_in_family(DatabaseFamily::Postgres) || self.text().len() <= 36;
                require(
                    is_bare && Uuid::try_parse(self.text()).is_ok(),
                    AgreementDoubt::Operand("a UUID"),
                )?;
                // MariaDB and SQL Server sort by the last group first.
                require(
                    !(self.operand.is_bound && self.is_in_family(DatabaseFamily::Collated)),
                    AgreementDoubt::Order,
                )
            }
            ComparisonKind::Text | ComparisonKind::PaddedText | ComparisonKind::CaselessText => {
                self.check_text(kind)
            }
            ComparisonKind::Opaque => self.check_opaque(),
        }
    }

    fn check_number(self, kind: ComparisonKind) -> Result<(), AgreementDoubt> {
        let value = self.operand.value;
        if value.is_boolean() {
            return require(self.is_in_family(DatabaseFamily::Collated) && !self.is_year(), NUMBER);
        }

        let is_money = self.described.has_name(&["money"]);
        let digits = self.text().replace(|letter| is_money && matches!(letter, '$' | ','), "");
        let number: f64 = digits.parse().map_err(|_| NUMBER)?;
        if !number.is_finite() {
            // MySQL reads NaN as zero.
            return require(!self.is_in_family(DatabaseFamily::Collated), NUMBER);
        }

        if self.is_year() {
            let is_year = number >= 100.0 && number.fract() == 0.0 || *value == 0;
            return require(is_year, AgreementDoubt::Operand("a year of four digits"));
        }

        // PostgreSQL rounds an amount to cents, and MySQL compares FLOAT(M,D) within its scale.
        let scale = match self.described.base.split_once(',') {
            Some((_, rest)) if kind == ComparisonKind::Float => {
                rest.split(')').next().and_then(|digits| digits.parse::<u8>().ok())
            }
            _ => (is_money && self.is_in_family(DatabaseFamily::Postgres)).then_some(2),
        };

        let fits = |scale: u8| format!("{number:.*}", usize::from(scale)).parse() == Ok(number);
        require(
            scale.is_none_or(fits),
            AgreementDoubt::Operand("no more decimals than the type has"),
        )?;

        let is_double = scale.is_none() && self.described.kind == DataType::Float64;
        if kind != ComparisonKind::Float || is_double {
            return Ok(());
        }

        // The database widens the column, so 0.1 differs from the value that is shown as 0.1. Only
        // PostgreSQL instead narrows an operand in quotes.
        let single = number as f32;
        let is_narrowed = value.is_string() && self.is_in_family(DatabaseFamily::Postgres);
        let is_exact = is_narrowed || f64::from(single).to_bits() == number.to_bits();
        require(is_exact && single.to_string().parse() == Ok(number), AgreementDoubt::Rounding)
    }

    fn check_timestamp(self) -> Result<(), AgreementDoubt> {
        let valid =
            AgreementDoubt::Operand("a date or time such as 2026-07-13 or 2026-07-13 06:00:00");
        let text = self.text();
        let is_collated = self.is_in_family(DatabaseFamily::Collated);
        match text {
            "infinity" | "-infinity" => return require(!is_collated, valid),
            "0000-00-00" | "0000-00-00 00:00:00" => return require(is_collated, valid),
            _ => require(is_in_calendar(text) && !(is_collated && text.ends_with(" BC")), valid)?,
        }

        let nanos = instant(text).ok_or(valid)?;
        // PostgreSQL drops the time from an operand in quotes, but not from a timestamp.
        let is_date =
            self.is_in_family(DatabaseFamily::Postgres) && self.described.kind == DataType::Date;
        require(
            !is_date || nanos % NANOS_PER_DAY == 0,
            AgreementDoubt::Operand("a date without a time"),
        )?;
        self.check_clock(nanos)
    }

    /// Rejects the parts of a time that one database ignores, and another converts or rounds.
    fn check_clock(self, nanos: i128) -> Result<(), AgreementDoubt> {
        use DataType as T;

        let kind = &self.described.kind;
        let has_zone = matches!(kind, T::ZonedTimestamp(_) | T::ZonedTime);
        require(
            has_zone || utc_offset(self.text()) == 0,
            AgreementDoubt::Operand("no UTC offset, because the type has no time zone"),
        )?;
        let has_nanos = matches!(kind, T::Time(7..) | T::Timestamp(7..) | T::ZonedTimestamp(7..));
        require(has_nanos || nanos % 1_000 == 0, AgreementDoubt::Operand("at most six decimals"))
    }

    fn check_text(self, kind: ComparisonKind) -> Result<(), AgreementDoubt> {
        require(self.operand.value.is_string(), STRING)?;
        let is_caseless = kind == ComparisonKind::CaselessText;
        let is_collated = self.is_in_family(DatabaseFamily::Collated);
        if self.operand.is_bound {
            let has_own_order = self.facts.is_some_and(|facts| facts.has_own_order);
            return require(!(is_collated || is_caseless || has_own_order), AgreementDoubt::Order);
        }

        // The case of letters outside ASCII depends on the database's locale.
        let has_own_equality = self.facts.is_some_and(|facts| facts.has_own_equality)
            || is_caseless && !self.text().is_ascii();
        require(!(is_collated || has_own_equality), AgreementDoubt::Collation)
    }

    /// Checks a type whose comparison Highwater does not know. Only equality with a declared label is certain.
    fn check_opaque(self) -> Result<(), AgreementDoubt> {
        let Operand { value, is_bound } = self.operand;
        // Without the catalog, a user-defined type may be an enumeration or a domain, so only a bound that is not a
        // number is doubted.
        let is_unknown =
            matches!(self.described.logical, LogicalType::Other | LogicalType::Enum(_));
        if self.facts.is_none() && is_unknown && is_user_defined(self.column) {
            return require(!is_bound || value.is_number(), AgreementDoubt::Order);
        }

        require(!is_bound, AgreementDoubt::Order)?;

        let declared = &self.described.base;
        // MySQL has the labels in the type's text, as in `enum('a','b')`.
        let is_declared = |label: &str| {
            let literal = label.replace('\\', r"\\").replace('\'', "''");
            ['(', ','].iter().any(|before| declared.contains(&format!("{before}'{literal}'")))
        };

        let text = self.text();
        let labels = self.facts.map_or(&[][..], |facts| &facts.labels);
        let is_label = match declared.split_once('(').map(|(name, _)| name) {
            Some("enum") => is_declared(text),
            Some("set") => text.is_empty() || text.split(',').all(is_declared),
            _ if !labels.is_empty() => labels.iter().any(|label| label == text),
            _ => return Err(AgreementDoubt::Equality),
        };
        require(value.is_string() && is_label, LABEL)
    }
}
