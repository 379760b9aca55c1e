//! Applies a sink's conversion rules to a source column, so that it is compared as the sink stores it.
//!
//! A rule acts only on values that the target column cannot hold.

use highwater_database::conversion::{Infinities, LongDecimals, Rules, ZeroDates};

use crate::Engine;
use crate::column::{Column, Digits, Kind};
use crate::form::Form;

/// Returns an SQL expression that converts the `source` column's value as the sink does when it
/// writes the `target` column. Returns `None` if no conversion rule applies.
pub(crate) fn converted(
    rules: Rules,
    form: Form,
    source: &Column,
    target: &Column,
) -> Option<String> {
    let engine = source.engine;
    if rules.tinyint_as_boolean && source.kind == Kind::Integer && target.kind == Kind::Boolean {
        let column = source.sql();
        return Some(format!("CASE WHEN {column} = 0 THEN '0' WHEN {column} <> 0 THEN '1' END"));
    }

    if [engine, target.engine] == [Engine::MySql, Engine::Postgres]
        && matches!(form, Form::Text | Form::Padded(_))
        && let Some(replacement) = rules.nul.replacement()
    {
        let [nul, replacement] = ["\0", replacement].map(|text| engine.literal(text));
        return Some(format!("REPLACE({}, {nul}, {replacement})", form.text(source)));
    }

    // The remaining rules become the `WHEN` clauses of one `CASE` expression.
    let mut cases = Vec::from_iter(zero_date(rules.zero_dates, source, target));
    cases.extend(infinities(rules.infinities, source, target));
    let mut compared = source.clone();
    if let Some(Digits { precision, scale }) = target.digits
        && matches!(source.kind, Kind::Decimal { .. } | Kind::Integer | Kind::Money)
        && rules.long_decimals != LongDecimals::Error
    {
        let cast = if engine == Engine::Postgres { "::numeric" } else { "" };
        // MySQL and MariaDB differ in the zeros that rounding to more digits adds.
        if engine == Engine::Postgres
            || source.digits.is_some_and(|source_digits| source_digits.scale > scale)
        {
            compared.expression = Some(format!("ROUND({}{cast}, {scale})", source.sql()));
            compared.kind = Kind::Decimal { has_fraction: scale > 0 };
        }

        if rules.long_decimals == LongDecimals::RoundOrNull {
            let value = compared.sql();
            let largest = largest(Digits { precision, scale });
            // PostgreSQL orders NaN after all numbers, and a numeric column can hold it.
            let is_number = if engine == Engine::Postgres {
                format!(" AND {value} <> 'NaN'")
            } else {
                String::new()
            };
            cases.push(format!("WHEN ABS({value}) > {largest}{is_number} THEN NULL"));
        }
    }

    match cases.is_empty() {
        true => compared.expression.is_some().then(|| form.text(&compared)),
        false => Some(format!("CASE {} ELSE {} END", cases.join(" "), form.text(&compared))),
    }
}

/// Returns the SQL `WHEN` clause that converts an invalid MySQL date, such as `0000-00-00`, as the
/// sink does for a PostgreSQL target.
fn zero_date(rule: ZeroDates, source: &Column, target: &Column) -> Option<String> {
    if [source.engine, target.engine] != [Engine::MySql, Engine::Postgres]
        || !matches!(source.kind, Kind::Temporal { .. })
    {
        return None;
    }

    let epoch = match target.type_name.as_str() {
        "date" => "'1970-01-01'",
        "timestamp" | "timestamptz" => "'1970-01-01 00:00:00'",
        _ => return None,
    };
    let value = match rule {
        ZeroDates::Error => return None,
        ZeroDates::Null => "NULL",
        ZeroDates::NullOrEpoch if target.is_nullable => "NULL",
        ZeroDates::Epoch | ZeroDates::NullOrEpoch => epoch,
    };
    // A date is invalid if its year, month or day is zero, or its day is past the end of the month.
    let text = source.text();
    Some(format!(
        "WHEN LEFT({text}, 4) = '0000' OR MID({text}, 6, 2) = '00' OR MID({text}, 9, 2) = '00' \
         OR MID({text}, 9, 2) > DAYOFMONTH(LAST_DAY(CONCAT(LEFT({text}, 8), '01'))) THEN {value}"
    ))
}

/// Returns the SQL `WHEN` clauses that convert PostgreSQL's NaN and infinities as the sink does for
/// a MySQL target.
fn infinities(rule: Infinities, source: &Column, target: &Column) -> Option<String> {
    if [source.engine, target.engine] != [Engine::Postgres, Engine::MySql]
        || rule == Infinities::Error
        || !matches!(
            source.kind,
            Kind::Float { .. } | Kind::Decimal { .. } | Kind::Temporal { .. } | Kind::Zoned
        )
    {
        return None;
    }

    let signed = |high: String| [format!("-{high}"), high];
    let bounds = match target.type_name.as_str() {
        "date" => ["1000-01-01", "9999-12-31"].map(str::to_owned),
        "datetime" | "timestamp" => {
            ["1000-01-01 00:00:00", "9999-12-31 23:59:59"].map(str::to_owned)
        }
        "float" => signed(format!("{:e}", f64::from(f32::MAX))),
        "double" => signed(format!("{:e}", f64::MAX)),
        "decimal" => signed(largest(target.digits?)),
        _ => return None,
    };
    let [low, high] = bounds.map(|bound| match rule {
        Infinities::Clamp => format!("'{bound}'"),
        _ => "NULL".to_owned(),
    });
    let text = format!("lower({}::text)", source.sql());
    Some(format!(
        "WHEN {text} = 'nan' THEN NULL WHEN {text} = '-infinity' THEN {low} WHEN {text} = 'infinity' THEN {high}"
    ))
}

/// Returns the largest number of a decimal type.
pub(crate) fn largest(Digits { precision, scale }: Digits) -> String {
    let whole = if precision > scale { "9".repeat(precision - scale) } else { "0".to_owned() };
    if scale == 0 { whole } else { format!("{whole}.{}", "9".repeat(scale)) }
}
