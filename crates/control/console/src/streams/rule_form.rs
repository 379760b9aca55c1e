//! Converts between a stream's rules and masks and their form fields. No I/O.
//!
//! A rule is edited as JSON, because the order of its members and the text of its numbers must
//! survive an edit.

use std::collections::BTreeSet;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use highwater_pipeline_traits::text::{items, plain};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::values::Kind::{Name, Operand};
use crate::visit::text;

/// The operations that every rule offers. A stored rule may have others, such as `DML`.
const OPERATIONS: [&str; 5] = ["INSERT", "UPDATE", "DELETE", "TRUNCATE", "DDL"];

/// The form's name for the test `"isNull": false`.
const NOT_NULL: &str = "notNull";

/// The error for a mask that does not name exactly one table and one column.
const SEVERAL_NAMES: &str =
    "name one table and one column, or use * in a name; add a mask for each further column";

/// Reads the numbered groups of fields `PREFIX.0.`, `PREFIX.1.` and so on, each of which has the
/// field `required`.
pub(super) fn groups<T>(
    fields: &Map<String, Value>,
    prefix: &str,
    required: &str,
    read: impl Fn(&str) -> T,
) -> Vec<T> {
    let prefixes = (0..fields.len()).map(|index| format!("{prefix}.{index}."));
    let present = prefixes.take_while(|prefix| fields.contains_key(&format!("{prefix}{required}")));
    present.map(|prefix| read(&prefix)).collect()
}

/// Sets a member of an object. Null and an empty list or object remove the member.
pub(super) fn set(object: &mut Value, name: &str, value: Value) {
    if !value.is_null() && value != json!([]) && value != json!({}) {
        object[name] = value;
    } else if let Some(members) = object.as_object_mut() {
        members.shift_remove(name);
    }
}

/// One test of a rule's `where`.
#[derive(Default, Serialize)]
pub(super) struct TestForm {
    column: String,
    operator: String,
    value: String,
}

impl TestForm {
    fn of(column: &str, operator: &str, operand: &Value) -> Self {
        let (operator, value) = match operator {
            "isNull" if *operand == false => (NOT_NULL, String::new()),
            "isNull" => (operator, String::new()),
            _ => (operator, Operand.write(operand)),
        };
        Self { column: Name.write(&column.into()), operator: operator.to_owned(), value }
    }

    fn add_to(&self, conditions: &mut Value) -> Result<(), String> {
        let column = self.column.trim();
        let value = self.value.trim();
        if column.is_empty() {
            return if value.is_empty() {
                Ok(())
            } else {
                Err(format!("the value {value} has no column"))
            };
        }

        let (operator, operand) = match self.operator.as_str() {
            "isNull" | NOT_NULL if !value.is_empty() => {
                return Err(format!("the test of {column} for NULL takes no value"));
            }
            "isNull" | NOT_NULL => ("isNull", json!(self.operator != NOT_NULL)),
            _ if value.is_empty() => {
                return Err(format!(
                    "the test of {column} needs a value; write \"\" for an empty text"
                ));
            }
            operator @ ("in" | "notIn") => (operator, Operand.parse_list(value)?.into()),
            operator => (operator, Operand.parse(value)?),
        };

        let stored_operand = &mut conditions[plain(&Name.parse(column)?)][operator];
        if !stored_operand.is_null() {
            return Err(format!(
                "{column} has the same comparison twice; list the values in one test"
            ));
        }
        *stored_operand = operand;
        Ok(())
    }
}

#[derive(Serialize)]
struct Choice {
    name: String,
    is_chosen: bool,
}

/// The fields of one rule.
#[derive(Serialize)]
pub(super) struct RuleForm {
    action: String,
    tables: String,
    operations: Vec<Choice>,
    pub(super) tests: Vec<TestForm>,
    changed: String,
    /// The rule as it was stored, in Base64. It supplies the members that have no field.
    original: String,
    /// The members that have no field, as JSON.
    kept: Option<String>,
}

impl RuleForm {
    /// Returns the fields of a stored rule, or empty ones for null.
    pub(super) fn of(rule: &Value) -> Self {
        let filter = &rule["filter"];
        let stored: Vec<_> = items(&filter["operationTypes"]).iter().map(plain).collect();
        let others = stored.iter().map(String::as_str).filter(|name| !OPERATIONS.contains(name));
        let choice = |name: &str| Choice {
            name: name.to_owned(),
            is_chosen: stored.iter().any(|it| it == name),
        };

        let mut tests = Vec::new();
        for (column, condition) in filter["where"].as_object().into_iter().flatten() {
            let operands = condition.as_object().into_iter().flatten();
            tests.extend(
                operands.map(|(operator, operand)| TestForm::of(column, operator, operand)),
            );
        }

        if tests.is_empty() {
            tests.push(TestForm::default());
        }

        let mut kept = Value::Null;
        set(&mut kept, "name", rule["name"].clone());
        set(&mut kept, "columnValues", filter["columnValues"].clone());
        Self {
            action: rule["action"].as_str().unwrap_or("include").to_owned(),
            tables: Name.write(&filter["objectNames"]),
            operations: OPERATIONS
                .into_iter()
                .chain(BTreeSet::from_iter(others))
                .map(choice)
                .collect(),
            tests,
            changed: Name.write(&filter["changedColumns"]),
            original: BASE64_URL_SAFE_NO_PAD.encode(rule.to_string()),
            kept: (!kept.is_null()).then(|| kept.to_string()),
        }
    }

    pub(super) fn read(fields: &Map<String, Value>, prefix: &str) -> Self {
        let field = |prefix: &str, name: &str| text(fields, &format!("{prefix}{name}")).to_owned();
        let test = |prefix: &str| TestForm {
            column: field(prefix, "column"),
            operator: field(prefix, "operator"),
            value: field(prefix, "value"),
        };
        let mut rule = Self {
            action: field(prefix, "action"),
            tables: field(prefix, "tables"),
            tests: groups(fields, &format!("{prefix}test"), "column", test),
            changed: field(prefix, "changed"),
            ..Self::of(&decoded(&field(prefix, "original")))
        };
        for choice in &mut rule.operations {
            choice.is_chosen = !field(prefix, &choice.name).is_empty();
        }
        rule
    }

    /// Returns the rule, or `None` if all fields are empty.
    pub(super) fn rule(&self) -> Result<Option<Value>, String> {
        let mut rule = decoded(&self.original);
        let mut conditions = Value::Null;
        for test in &self.tests {
            test.add_to(&mut conditions)?;
        }

        let filter = &mut rule["filter"];
        set(filter, "objectNames", Name.parse_list(&self.tables)?.into());
        set(filter, "where", conditions);
        set(filter, "changedColumns", Name.parse_list(&self.changed)?.into());
        // Another order of the same operations would invalidate the clients' positions.
        let chosen = self.operations.iter().filter(|it| it.is_chosen).map(|it| it.name.clone());
        let chosen: BTreeSet<_> = chosen.collect();
        if chosen != items(&filter["operationTypes"]).iter().map(plain).collect::<BTreeSet<_>>() {
            set(filter, "operationTypes", json!(chosen));
        }

        let is_empty = filter.as_object().is_none_or(Map::is_empty);
        rule["action"] = self.action.as_str().into();
        Ok((!is_empty).then_some(rule))
    }
}

/// Decodes a stored rule. Returns null for anything else.
fn decoded(original: &str) -> Value {
    let bytes = BASE64_URL_SAFE_NO_PAD.decode(original).unwrap_or_default();
    let rule: Value = serde_json::from_slice(&bytes).unwrap_or_default();
    if rule["filter"].is_object() { rule } else { Value::Null }
}

/// A mask in a stream's configuration. The server validates the values that were entered.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ConfiguredMask {
    table: Value,
    column: Value,
    keep_last: Value,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    remove: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    optional: bool,
}

/// The fields of one mask.
#[derive(Default, Serialize)]
pub(super) struct MaskForm {
    table: String,
    column: String,
    keep_last: String,
    remove: bool,
    optional: bool,
}

impl MaskForm {
    /// Returns the fields of a stored mask, or empty ones for null.
    pub(super) fn of(mask: &Value) -> Self {
        let mask = ConfiguredMask::deserialize(mask).unwrap_or_default();
        Self {
            table: Name.write(&mask.table),
            column: Name.write(&mask.column),
            keep_last: Name.write(&mask.keep_last),
            remove: mask.remove,
            optional: mask.optional,
        }
    }

    pub(super) fn read(fields: &Map<String, Value>, prefix: &str) -> Self {
        let field = |name: &str| text(fields, &format!("{prefix}{name}")).to_owned();
        Self {
            table: field("table"),
            column: field("column"),
            keep_last: field("keep_last"),
            remove: !field("remove").is_empty(),
            optional: !field("optional").is_empty(),
        }
    }

    /// Returns the mask, or `None` if all fields are empty.
    pub(super) fn mask(&self) -> Result<Option<Value>, String> {
        let [table, column, keep_last] =
            [&self.table, &self.column, &self.keep_last].map(|it| it.trim());
        if table.is_empty() && column.is_empty() && keep_last.is_empty() {
            return Ok(None);
        }

        // A list would be one pattern that matches nothing, and so would hide nothing.
        let one = |text: &str| match Name.parse_list(text)?.as_slice() {
            [name] => Ok(name.clone()),
            _ => Err(SEVERAL_NAMES.to_owned()),
        };

        let mask = ConfiguredMask {
            table: one(if table.is_empty() { "*" } else { table })?,
            column: one(column)?,
            keep_last: Operand.parse(if keep_last.is_empty() { "0" } else { keep_last })?,
            remove: self.remove,
            optional: self.optional,
        };
        Ok(Some(json!(mask)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unedited_rule_is_unchanged() {
        let rule = json!({ "name": "n", "action": "exclude", "filter": {
            "objectNames": ["a.b,c", "*"],
            "operationTypes": ["UPDATE", "DML", "DDL"],
            "columnValues": { "x": [1] },
            "where": { "y z": { "gt": "1", "in": [1, "a, b"], "isNull": false } },
            "changedColumns": ["7"],
        } });
        assert_eq!(RuleForm::of(&rule).rule(), Ok(Some(rule)));
        assert_eq!(RuleForm::of(&Value::Null).rule(), Ok(None));
    }

    #[test]
    fn a_repeated_test_is_rejected_instead_of_replaced() {
        let mut form = RuleForm::of(&Value::Null);
        form.tests = ["a", "b"].map(|value| TestForm::of("x", "ne", &value.into())).into();
        assert!(form.rule().unwrap_err().contains("twice"));
    }

    #[test]
    fn an_unedited_mask_is_unchanged() {
        let stored = r#"{"table":"s.t","column":"c","keepLast":2,"remove":true,"optional":true}"#;
        let form = MaskForm::of(&serde_json::from_str(stored).unwrap());
        assert_eq!(form.mask().unwrap().unwrap().to_string(), stored);
    }

    #[test]
    fn a_mask_names_one_column() {
        let mask =
            |column: &str| MaskForm { column: column.to_owned(), ..MaskForm::default() }.mask();
        assert_eq!(
            mask("card"),
            Ok(Some(json!({ "table": "*", "column": "card", "keepLast": 0 })))
        );
        assert!(mask("card, pin").is_err());
    }
}
