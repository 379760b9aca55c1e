//! Debezium's keys that change a column's schema: source type propagation and the built-in
//! `converters`.

use highwater_connector::{Config, ConfigKey, Importance, KeyType, Problem, keys, patterns};

use crate::filter::Patterns;
use crate::schema::{ColumnSchema, Conversion, DeclaredType, LogicalType, Mask};

const BY_COLUMN: &str = "column.propagate.source.type";
const BY_TYPE: &str = "datatype.propagate.source.type";
const CONVERTERS: &str = "converters";

/// The class names of Debezium's built-in type converters for MySQL and MariaDB. Each is listed
/// under its current and its former Java package.
pub const BINLOG_CONVERTERS: &[&str] = &[
    "io.debezium.connector.binlog.converters.TinyIntOneToBooleanConverter",
    "io.debezium.connector.binlog.converters.JdbcSinkDataTypesConverter",
    "io.debezium.connector.mysql.converters.TinyIntOneToBooleanConverter",
    "io.debezium.connector.mysql.converters.JdbcSinkDataTypesConverter",
];

/// The converter classes for Oracle.
pub const ORACLE_CONVERTERS: &[&str] =
    &["io.debezium.connector.oracle.converters.NumberOneToBooleanConverter"];

/// The prefixes of configuration keys that may end in `.type` but must not be mistaken for a
/// `<converter>.type` key.
const OTHER_KEYS: [&str; 12] = [
    "column.propagate.",
    "datatype.propagate.",
    "schema.history.",
    "database.history.",
    "signal.consumer.",
    "openlineage.",
    "topic.creation.",
    "producer.override.",
    "consumer.override.",
    "admin.override.",
    "snapshot.select.",
    "cdc.",
];

/// Returns the definitions of the `converters` setting and its options. `classes` lists the
/// converter classes that the source supports.
pub fn converter_keys(classes: &[&str]) -> Vec<ConfigKey> {
    use Importance::Low;
    use KeyType::{Boolean, List, String};
    let mut all = Vec::from(keys! {
        /// Names of Debezium's built-in converters, which change the types of columns. The first that fits a
        /// column applies. Requires Debezium's value formats.
        "converters": List, Some(""), Low;
        /// The class of a converter: TinyIntOneToBooleanConverter or JdbcSinkDataTypesConverter for MySQL and
        /// MariaDB, NumberOneToBooleanConverter for Oracle, each with its package.
        "<converter>.type": String, None, Low;
        /// The columns that a converter to booleans applies to, as regular expressions. Empty: all that fit.
        "<converter>.selector": List, None, Low;
    });
    if classes == BINLOG_CONVERTERS {
        all.extend(keys! {
            /// TinyIntOneToBooleanConverter: true, the default, converts only TINYINT(1). false converts every TINYINT.
            "<converter>.length.checker": Boolean, None, Low;
            /// JdbcSinkDataTypesConverter: integer columns that become int16: 1 for a positive value, otherwise 0.
            "<converter>.selector.boolean": List, None, Low;
            /// JdbcSinkDataTypesConverter: numeric columns that become floating-point numbers.
            "<converter>.selector.real": List, None, Low;
            /// JdbcSinkDataTypesConverter: text columns whose schemas name their character set.
            "<converter>.selector.string": List, None, Low;
            /// JdbcSinkDataTypesConverter: true, the default, makes those numbers float64. false makes them float32.
            "<converter>.treat.real.as.double": Boolean, None, Low;
        });
    }
    all
}

/// Validates the `converters` setting. Reports each converter whose class is not in `classes`, and
/// each option of a converter that is not listed.
pub fn converter_problems(classes: &[&str], config: &Config) -> Vec<Problem> {
    let names = config.list(CONVERTERS);
    let mut problems = Vec::new();
    for key in names.iter().map(|name| format!("{name}.type")) {
        if !classes.contains(&config.text(&key).trim()) {
            let known = classes.join(", ");
            let message = format!("must be one of {known}; other Java code cannot be loaded");
            problems.push(Problem::new(&key, message));
        }
    }

    let options = converter_keys(classes);
    for key in config.keys().filter(|key| !OTHER_KEYS.iter().any(|other| key.starts_with(other))) {
        let mut covering = options.iter().filter(|option| option.has_placeholder());
        let Some(option) = covering.find(|option| option.covers(key)) else { continue };
        let suffix = option.name.trim_start_matches("<converter>");
        let name = key.strip_suffix(suffix).unwrap_or(key);
        // `.selector` and `.length.checker` belong to the boolean converters, and the other options to the JDBC one.
        let is_jdbc = is_jdbc_sink(config.text(&format!("{name}.type")));
        if !names.contains(&name) {
            problems
                .push(Problem::new(key, format!("is not known; converters does not list {name}")));
        } else if suffix != ".type" && is_jdbc == matches!(suffix, ".selector" | ".length.checker")
        {
            problems.push(Problem::new(key, format!("is not an option of {name}.type")));
        }
    }
    problems
}

fn is_jdbc_sink(class: &str) -> bool {
    class.trim().ends_with(".JdbcSinkDataTypesConverter")
}

/// The change that a converter makes to the columns that it selects.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ConverterEffect {
    TinyIntToBoolean {
        checks_length: bool,
    },
    NumberToBoolean,
    /// Converts an integer to 1 if it is positive, and otherwise to 0.
    Flag,
    Real {
        is_double: bool,
    },
    Charset,
}

impl ConverterEffect {
    /// Returns the column's new type and the conversion of its values, or `None` if the converter
    /// does not apply to a column of this type.
    fn convert_type(
        self,
        kind: &LogicalType,
        declared: &DeclaredType,
    ) -> Option<(LogicalType, Conversion)> {
        use LogicalType as T;
        let is_integer = matches!(kind, T::Int16 | T::Int32 | T::Int64 | T::PreciseInteger { .. });
        let is_number = is_integer || matches!(kind, T::Float32 | T::Float64 | T::Decimal { .. });
        let name = declared.name.as_str();
        let has_length_one = declared.length == Some(1);
        match self {
            Self::TinyIntToBoolean { checks_length } => {
                let fits = matches!(name, "TINYINT" | "TINYINT UNSIGNED");
                (fits && (has_length_one || !checks_length))
                    .then_some((T::Boolean, Conversion::IsNonZero))
            }
            Self::NumberToBoolean => {
                let fits = name == "NUMBER" && has_length_one && declared.scale == Some(0);
                fits.then_some((T::Boolean, Conversion::IsPositive))
            }
            Self::Flag => (is_integer || *kind == T::Bit).then_some((T::Int16, Conversion::Flag)),
            Self::Real { is_double: true } if *kind == T::Float32 => {
                Some((T::Float64, Conversion::Widened))
            }
            Self::Real { is_double: true } => is_number.then_some((T::Float64, Conversion::Double)),
            Self::Real { is_double: false } => {
                is_number.then_some((T::Float32, Conversion::Single))
            }
            Self::Charset => {
                if *kind != T::Text {
                    return None;
                }
                Some((T::Text, Conversion::Charset(declared.charset.clone()?)))
            }
        }
    }
}

/// A connector's settings that convert column types (`converters`) or add the database's type names
/// to schemas (`*.propagate.source.type`).
#[derive(Clone, Debug, Default)]
pub struct TypeRules {
    /// The configured converters, in order, each with the patterns of the columns that it applies
    /// to. No patterns means all columns.
    converters: Vec<(Patterns, ConverterEffect)>,
    by_column: Patterns,
    by_type: Patterns,
}

impl TypeRules {
    pub(super) fn read(config: &Config) -> Result<Self, Problem> {
        let list = |key: &str| {
            Patterns::new(&patterns(config.text(key)), false).map_err(|error| {
                Problem::new(key, format!("contains an invalid regular expression: {error}"))
            })
        };

        let mut converters = Vec::new();
        for name in config.list(CONVERTERS) {
            let option = |option: &str| format!("{name}.{option}");
            let is_on = |name: &str| config.text(&option(name)) != "false";
            let class = config.text(&option("type")).trim();
            if is_jdbc_sink(class) {
                let real = ConverterEffect::Real { is_double: is_on("treat.real.as.double") };
                for (kind, effect) in [
                    ("boolean", ConverterEffect::Flag),
                    ("real", real),
                    ("string", ConverterEffect::Charset),
                ] {
                    let columns = list(&option(&format!("selector.{kind}")))?;
                    if !columns.is_empty() {
                        converters.push((columns, effect));
                    }
                }
            } else if class.ends_with(".TinyIntOneToBooleanConverter") {
                let effect =
                    ConverterEffect::TinyIntToBoolean { checks_length: is_on("length.checker") };
                converters.push((list(&option("selector"))?, effect));
            } else if ORACLE_CONVERTERS.contains(&class) {
                converters.push((list(&option("selector"))?, ConverterEffect::NumberToBoolean));
            }
        }
        Ok(Self { converters, by_column: list(BY_COLUMN)?, by_type: list(BY_TYPE)? })
    }

    /// Returns the name of the first type setting that is in use, such as `converters`. These
    /// settings work only with Debezium's value formats.
    pub(crate) fn key(&self) -> Option<&'static str> {
        let keys = [
            (CONVERTERS, self.converters.is_empty()),
            (BY_COLUMN, self.by_column.is_empty()),
            (BY_TYPE, self.by_type.is_empty()),
        ];
        keys.into_iter().find(|(_, is_empty)| !is_empty).map(|(key, _)| key)
    }

    /// Returns the lists of patterns that select columns by name.
    pub(super) fn column_patterns(&self) -> impl Iterator<Item = &Patterns> {
        self.converters.iter().map(|(columns, _)| columns).chain([&self.by_column])
    }

    /// Applies the configured type converters and source type propagation to `column`. Call it
    /// after the masks are applied.
    ///
    /// `names` are the qualified names of the column's table. `declared` returns the column's
    /// database type, and is called only if a type setting is in use.
    pub fn apply(
        &self,
        names: &[String],
        column: &mut ColumnSchema,
        declared: impl FnOnce() -> DeclaredType,
    ) {
        if self.key().is_none() {
            return;
        }

        let declared = declared();
        let matches = |patterns: &Patterns, last: &str| {
            names.iter().any(|table| patterns.matches(&format!("{table}.{last}")))
        };
        let converted = self.converters.iter().find_map(|(columns, effect)| {
            let is_selected = columns.is_empty() || matches(columns, &column.name);
            if is_selected { effect.convert_type(&column.logical_type, &declared) } else { None }
        });
        if let Some((kind, conversion)) = converted {
            column.logical_type = kind;
            column.conversion = Some(conversion);
        }

        // As in Debezium, the declared length of a shortened or replaced value is not reported.
        let is_replaced = matches!(column.mask, Some(Mask::Truncate(_) | Mask::Constant(_)));
        if !is_replaced
            && (matches(&self.by_column, &column.name) || matches(&self.by_type, &declared.name))
        {
            column.declared = Some(declared);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(pairs: &[(&str, &str)]) -> Config {
        pairs.iter().fold(Config::default(), |config, (key, value)| config.with(key, value))
    }

    #[test]
    fn a_converter_takes_only_its_own_options() {
        let wrong_keys = |more: &[(&str, &str)]| {
            let own = [(CONVERTERS, "b"), ("b.type", BINLOG_CONVERTERS[0])];
            let problems = converter_problems(BINLOG_CONVERTERS, &config(&[&own, more].concat()));
            problems.into_iter().map(|problem| problem.key).collect::<Vec<_>>()
        };
        let others = [(BY_COLUMN, ".*"), ("producer.override.compression.type", "zstd")];
        assert_eq!(wrong_keys(&others), [""; 0]);
        assert_eq!(wrong_keys(&[("b.selector", "a"), ("b.length.checker", "false")]), [""; 0]);
        for key in ["b.type", "b.selector.real", "c.selector", "database.ssl.truststore.type"] {
            assert_eq!(wrong_keys(&[(key, ORACLE_CONVERTERS[0])]), [key]);
        }
    }

    #[test]
    fn a_number_of_one_digit_becomes_a_boolean_and_keeps_its_declared_type() {
        let pairs = [(CONVERTERS, "b"), ("b.type", ORACLE_CONVERTERS[0]), (BY_TYPE, r".+\.number")];
        let rules = TypeRules::read(&config(&pairs)).unwrap();
        for (digits, expected) in [(1, LogicalType::Boolean), (2, LogicalType::Int8)] {
            let declared = DeclaredType::new("NUMBER", Some(digits), Some(0));
            let mut column = ColumnSchema::new("C", LogicalType::Int8, true);
            rules.apply(&["S.T".to_owned()], &mut column, || declared.clone());
            assert_eq!((column.logical_type, column.declared), (expected, Some(declared)));
        }
    }
}
