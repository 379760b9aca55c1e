//! Turns an operator's request for a snapshot into a record of the signals topic.

use highwater_connector::remedy::Advice;
use highwater_connector::{
    ActionWrite, ConnectorError, ErrorKind, Generation, OperatorAction, Outcome,
};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::settings::signals_topic;

/// The arguments of the operator action `snapshot`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Arguments {
    /// The tables, as the operator named them.
    pub tables: Vec<String>,
    /// The SQL condition that rows must meet to be included in the snapshot.
    #[serde(rename = "where")]
    pub condition: Option<String>,
}

impl Arguments {
    /// Parses the arguments. `check` validates the SQL condition under the database's quoting
    /// rules.
    ///
    /// # Errors
    ///
    /// If they name no table, or the condition could escape its parentheses.
    pub fn read(
        action: &OperatorAction,
        check: fn(&str) -> Result<(), &'static str>,
    ) -> Result<Self, ConnectorError> {
        let arguments = Self::deserialize(&action.arguments).map_err(|error| {
            invalid(
                format!("the request is invalid: {error}"),
                r#"send {"tables": ["public.orders"]}"#,
            )
        })?;
        if arguments.tables.is_empty() {
            return Err(invalid(
                "the request specifies no table",
                "specify a table, such as public.orders",
            ));
        }

        let checked = arguments.condition.as_deref().map_or(Ok(()), check);
        checked
            .map_err(|fault| invalid(format!("the condition {fault}"), "correct the condition"))?;
        Ok(arguments)
    }

    /// Returns the result of the `snapshot` action, which writes a snapshot request for `tables` to
    /// the signals topic. The table names must be fully qualified.
    pub fn outcome(&self, prefix: &str, tables: &[String]) -> Outcome {
        let data = json!({ "tables": tables, "predicate": self.condition });
        signal(prefix, json!({ "type": "snapshot", "data": data }), json!({ "tables": tables }))
    }
}

/// Returns the result of the `snapshot-cancel` action, which writes a request to stop snapshots to
/// the signals topic.
pub fn cancellation(prefix: &str) -> Outcome {
    signal(prefix, json!({ "type": "snapshot-stop" }), json!({}))
}

fn signal(prefix: &str, mut signal: Value, mut answer: Value) -> Outcome {
    let id = Generation::mint().to_string();
    signal["id"] = id.as_str().into();
    answer["request"] = id.as_str().into();

    let topic = signals_topic(prefix);
    let key = prefix.to_owned().into();
    let value = signal.to_string().into();
    Outcome { writes: vec![ActionWrite::Record { topic, key, value }], answer }
}

/// Finds the table that an operator named in `asked`.
///
/// `names` returns a table's exact name, its unquoted name, and its name without the schema. The
/// unquoted and schemaless names are matched case-insensitively.
///
/// # Errors
/// If no table or several tables match.
pub fn table_named<T>(
    asked: &str,
    tables: impl Iterator<Item = T>,
    names: impl Fn(&T) -> [String; 3],
) -> Result<T, ConnectorError> {
    // Yields the rank of the match (0 is the most exact), the exact name and the table.
    let rank = |table: T| {
        let [exact, plain, short] = names(&table);
        let matches =
            [exact == asked, plain.eq_ignore_ascii_case(asked), short.eq_ignore_ascii_case(asked)];
        Some((matches.iter().position(|it| *it)?, exact, table))
    };

    // Only the tables with the most exact kind of match count.
    let mut found: Vec<_> = tables.filter_map(rank).collect();
    let best = found.iter().map(|it| it.0).min();
    found.retain(|it| Some(it.0) == best);
    if found.len() > 1 {
        let names = found.iter().map(|it| it.1.as_str()).collect::<Vec<_>>().join(", ");
        return Err(invalid(
            format!("{asked} is ambiguous: it matches {names}"),
            "specify the schema and use the exact case",
        ));
    }

    let missing = || {
        invalid(
            format!("no captured table is named {asked}"),
            "specify a table that the connector captures",
        )
    };
    found.pop().map(|it| it.2).ok_or_else(missing)
}

/// Returns the error for an invalid request.
pub fn invalid(what: impl Into<String>, remedy: impl Into<Advice>) -> ConnectorError {
    ConnectorError::stop("REQUEST_INVALID", ErrorKind::Configuration, what, remedy)
}
