//! Relations (the rows of a view or table) and query evaluation.

use std::cmp::Ordering;

use jiff::civil::DateTime;

use super::Select;
use super::expression::{Expression, Scope, compare};
use super::parser::ColumnName;
use crate::{Column, ColumnType, Ora, Reply, Value};

/// Evaluates the functions that depend on session or database state.
pub(crate) trait Environment {
    fn call(&self, name: &str, arguments: &[Value]) -> Result<Value, Ora>;
}

/// A view or a table.
pub(crate) struct Relation {
    /// Column names, each with its type if the values do not determine it, as for a LOB.
    pub(crate) columns: Vec<(String, Option<ColumnType>)>,
    pub(crate) rows: Vec<Vec<Value>>,
    /// An error to return after the last row.
    pub(crate) failure: Option<Ora>,
}

/// Builds the values of a view row.
macro_rules! row {
    ($($value:expr),* $(,)?) => { vec![$($crate::Value::from($value)),*] };
}
pub(crate) use row;

impl Relation {
    /// Creates a view. `names` lists the column names, separated by spaces.
    pub(crate) fn of(names: &str, rows: impl IntoIterator<Item = Vec<Value>>) -> Self {
        let columns = names.split_whitespace().map(|name| (name.to_owned(), None)).collect();
        Self { columns, rows: rows.into_iter().collect(), failure: None }
    }

    /// Returns the cross product.
    fn join(self, other: Self) -> Self {
        let with_each =
            |row: &Vec<Value>| Vec::from_iter(other.rows.iter().map(|it| [&row[..], it].concat()));
        let rows = self.rows.iter().flat_map(with_each).collect();
        Self {
            columns: [self.columns, other.columns].concat(),
            rows,
            failure: self.failure.or(other.failure),
        }
    }

    /// Finds a column. `qualifiers` has one entry for each column.
    fn place(&self, name: &ColumnName, qualifiers: &[&String]) -> Result<usize, Ora> {
        let mut places = (0..self.columns.len()).filter(|at| {
            self.columns[*at].0 == name.column
                && name.qualifier.as_ref().is_none_or(|it| it == qualifiers[*at])
        });
        match (places.next(), places.next()) {
            (None, _) => Err(Ora::new(904, format!("\"{}\": invalid identifier", name.column))),
            (_, Some(_)) => Err(Ora::new(918, "column ambiguously defined")),
            (Some(at), _)
                if name.is_compared && self.columns[at].1.is_some_and(ColumnType::is_lob) =>
            {
                Err(Ora::new(932, "inconsistent datatypes: expected - got LOB"))
            }
            (Some(at), _) => Ok(at),
        }
    }

    fn answer(
        self,
        select: &Select,
        qualifiers: &[&String],
        environment: &dyn Environment,
    ) -> Result<Reply, Ora> {
        let places = select.names.iter().map(|name| self.place(name, qualifiers));
        let places = places.collect::<Result<Vec<_>, _>>()?;
        let rows = self.selected(select, &places, environment)?;
        let described = select.columns.iter().enumerate().map(|(nth, expression)| {
            let named = column_of(expression).map(|named| &self.columns[places[named]]);
            let kind = named
                .and_then(|(_, kind)| *kind)
                .or(is_clob(expression).then_some(ColumnType::Clob))
                .or_else(|| rows.iter().find_map(|row| kind_of(&row[nth])));
            let name = named.map_or_else(|| format!("C{nth}"), |(name, _)| name.clone());
            Column { name, kind: kind.unwrap_or(ColumnType::Varchar) }
        });
        let columns = described.collect();
        Ok(Reply::Rows(columns, Box::new(rows.into_iter().map(Ok).chain(self.failure.map(Err)))))
    }

    fn selected(
        &self,
        select: &Select,
        places: &[usize],
        environment: &dyn Environment,
    ) -> Result<Vec<Vec<Value>>, Ora> {
        let mut selected = Vec::new();
        for row in &self.rows {
            let scope = Scope { row, places, environment };
            let values = |list: &[Expression]| {
                list.iter().map(|it| it.value(scope)).collect::<Result<Vec<_>, _>>()
            };
            if select.condition.truth(scope)? == Some(true) {
                selected.push((values(&select.order)?, values(&select.columns)?));
            }
        }
        selected.sort_by(|(one, _), (other, _)| {
            let orders =
                one.iter().zip(other).filter_map(|(one, other)| compare(one, other).ok()?);
            orders.fold(Ordering::Equal, Ordering::then)
        });
        Ok(selected.into_iter().map(|(_, row)| row).collect())
    }
}

/// Runs a query on the relations of its sources.
pub(crate) fn answer(
    select: &Select,
    relations: Vec<Relation>,
    environment: &dyn Environment,
) -> Result<Reply, Ora> {
    let sources = select.sources.iter().zip(&relations);
    let qualifiers: Vec<_> = sources
        .flat_map(|(source, it)| std::iter::repeat_n(&source.qualifier, it.columns.len()))
        .collect();
    let joined = relations.into_iter().reduce(Relation::join);
    joined.ok_or_else(|| Ora::new(903, "invalid table name"))?.answer(
        select,
        &qualifiers,
        environment,
    )
}

fn is_clob(expression: &Expression) -> bool {
    match expression {
        Expression::Call(name, _) => name == "TO_CLOB" || name == "XMLSERIALIZE",
        Expression::Case(_, then) => is_clob(then),
        Expression::Constant(_) | Expression::Column(_) => false,
    }
}

/// Returns the column that determines the type of an expression.
fn column_of(expression: &Expression) -> Option<usize> {
    match expression {
        Expression::Column(named) => Some(*named),
        Expression::Case(_, then) => column_of(then),
        Expression::Constant(_) | Expression::Call(..) => None,
    }
}

const fn kind_of(value: &Value) -> Option<ColumnType> {
    match value {
        Value::Null => None,
        Value::Number(_) => Some(ColumnType::Number),
        Value::Raw(_) => Some(ColumnType::Raw),
        Value::Time(_) => Some(ColumnType::Date),
        _ => Some(ColumnType::Varchar),
    }
}

macro_rules! values_from {
    ($($kind:ty => $make:expr),*) => {$(
        impl From<$kind> for Value {
            fn from(value: $kind) -> Self {
                $make(value)
            }
        }
    )*};
}

fn number(number: impl ToString) -> Value {
    Value::Number(number.to_string())
}

values_from!(u16 => number, u32 => number, u64 => number, usize => number, i32 => number);
values_from!(String => Value::Text, &str => |text: &str| Value::Text(text.to_owned()), DateTime => Value::Time);
values_from!(bool => |flag| Value::from(if flag { "YES" } else { "NO" }));

impl<T: Into<Self>> From<Option<T>> for Value {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, Into::into)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sql::parse;

    impl Environment for () {
        fn call(&self, name: &str, _: &[Value]) -> Result<Value, Ora> {
            Err(Ora::new(904, name))
        }
    }

    fn numbers(sql: &str) -> Result<String, u32> {
        let view = || Relation::of("N T", [row![10, "b"], row![9, None::<&str>], row![2, "it's"]]);
        let answer = parse(sql, &[]).and_then(|select| {
            answer(&select, select.sources.iter().map(|_| view()).collect(), &())
        });
        let Reply::Rows(_, rows) = answer.map_err(|error| error.number)? else { panic!() };
        Ok(rows
            .map(|row| format!("{:?}", row.unwrap()[0]))
            .collect::<String>()
            .replace(|it: char| !it.is_ascii_digit(), ""))
    }

    #[test]
    fn null_comparisons_are_unknown_and_and_binds_tighter_than_or() {
        assert_eq!(numbers("SELECT N FROM V WHERE T NOT IN ('b')"), Ok("2".into()));
        assert_eq!(
            numbers("SELECT N FROM V WHERE NOT (T = 'it''s') OR T IS NULL ORDER BY N"),
            Ok("910".into())
        );
        assert_eq!(
            numbers("SELECT N FROM V WHERE N = 2 OR N > 2 AND T LIKE 'b%'"),
            Ok("102".into())
        );
    }

    #[test]
    fn a_qualified_name_orders_by_a_column_that_is_selected_twice() {
        assert_eq!(numbers("SELECT N, N FROM V AS OF SCN 1 A ORDER BY A.N"), Ok("2910".into()));
    }

    #[test]
    fn row_ids_are_ordered_by_their_numbers() {
        let view =
            Relation::of("N ROWID", [row![3, "A+"], row![2, "A0"], row![1, "Az"], row![0, "AA"]]);
        let select = parse("SELECT N FROM V WHERE ROWID > 'AZ' ORDER BY ROWID", &[]).unwrap();
        let Ok(Reply::Rows(_, rows)) = answer(&select, vec![view], &()) else { panic!() };
        assert_eq!(rows.map(Result::unwrap).collect::<Vec<_>>(), [row![1], row![2], row![3]]);
    }

    #[test]
    fn invalid_and_unsupported_sql_is_rejected() {
        for (sql, number) in [
            ("SELECT M FROM V WHERE 1 = 0", 904),
            ("SELECT UPPER(T) FROM V", 904),
            ("SELECT N FROM V WHERE N = '2'", 932),
            ("SELECT N FROM V, W", 918),
            ("SELECT N FROM V WHERE N = :1", 1008),
            ("DELETE FROM V", 900),
            ("SELECT N, N FROM V ORDER BY N", 960),
            ("SELECT A.N, T, N FROM V AS OF SCN 1 A ORDER BY T, N", 960),
            ("SELECT N FROM V AS OF SCN 1 A ORDER BY B.N", 904),
        ] {
            assert_eq!(numbers(sql), Err(number), "{sql}");
        }
    }
}
