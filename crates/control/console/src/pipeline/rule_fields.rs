//! Converts between the rules of a source or destination and the form fields that edit them. No
//! I/O.
//!
//! Each `where` and each `mask` has a row of fields, named like `where-0-table` and
//! `mask-0-column`. A rule that fits no row stays in the text area `rules`, as the lines of a
//! pipeline file.

use highwater_api::pipeline_edits::SelectableTables;
use highwater_cdc::rules::shape::{MaskSpec, ShapeSpec};
use highwater_connector::{name_part, name_parts};
use highwater_pipeline::{may_be_same_table, parse_rules, print_rules};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::text::is_hidden;
use serde::Serialize;

use super::form::{Fields, invalid};
use crate::visit::text;

/// The rules of one part, as its form shows them.
#[derive(Default, Serialize)]
pub(super) struct RuleFields {
    conditions: Vec<ConditionRow>,
    masks: Vec<MaskRow>,
    /// The rules that fit no row, for the text area.
    other: String,
}

#[derive(Serialize)]
struct ConditionRow {
    table: String,
    condition: String,
}

#[derive(Serialize)]
struct MaskRow {
    /// TABLE.COLUMN.
    column: String,
    /// The selected option: `hash`, `null`, `constant`, `template` or `shape`.
    kind: String,
    /// A constant, a template, or the number of characters that stay.
    value: String,
}

impl RuleFields {
    /// Distributes stored rules over the fields. Rules that cannot be parsed stay in the text area.
    pub(super) fn of_stored(rules: &str) -> Self {
        Self::split(rules).unwrap_or_else(|_| Self { other: rules.to_owned(), ..Self::default() })
    }

    fn split(rules: &str) -> Result<Self, CommandError> {
        let mut rest = parse_rules(rules)?;
        let mut fields = Self::default();

        for (table, of_table) in &mut rest.0 {
            if let Some(condition) = of_table.condition.take_if(|it| fits_input(it)) {
                fields.conditions.push(ConditionRow { table: table.clone(), condition });
            }
            for (column, mask) in std::mem::take(&mut of_table.mask) {
                match MaskRow::of(table, &column, &mask) {
                    Some(row) => fields.masks.push(row),
                    None => drop(of_table.mask.insert(column, mask)),
                }
            }
        }

        fields.other = print_rules(rest)?;
        Ok(fields)
    }

    /// Reads a submitted form, without its empty rows. Returns `None` if it has no rules.
    pub(super) fn of_form(form: &Fields) -> Option<Self> {
        let other = form.get("rules")?.as_str()?.replace("\r\n", "\n");
        let mut fields = Self { other, ..Self::default() };

        for row in row_names(form, "where", "table") {
            let table = text(form, &format!("{row}-table")).trim().to_owned();
            let condition = text(form, &format!("{row}-condition")).trim().to_owned();
            if !table.is_empty() || !condition.is_empty() {
                fields.conditions.push(ConditionRow { table, condition });
            }
        }
        for row in row_names(form, "mask", "column") {
            let column = text(form, &format!("{row}-column")).trim().to_owned();
            let kind = text(form, &format!("{row}-kind")).to_owned();
            let value = text(form, &format!("{row}-value")).to_owned();
            if !column.is_empty() || !value.is_empty() {
                fields.masks.push(MaskRow { column, kind, value });
            }
        }
        Some(fields)
    }

    /// Returns all rules as the lines of a pipeline file. An incomplete or repeated row is an error,
    /// because skipping it would send what it was meant to hide.
    pub(super) fn to_rules(&self) -> Result<String, CommandError> {
        if self.conditions.is_empty() && self.masks.is_empty() {
            return Ok(self.other.clone());
        }

        let mut spec = parse_rules(&self.other)?;
        for ConditionRow { table, condition } in &self.conditions {
            if table.is_empty() || condition.is_empty() {
                return Err(invalid("a filter lacks its table or its condition")
                    .remedy("fill in both; to remove the filter, clear both"));
            }
            let rules = spec.0.entry(table.clone()).or_default();
            if rules.condition.replace(condition.clone()).is_some() {
                return Err(invalid(&format!("{table} has two filters"))
                    .remedy("keep one, and join the conditions with and"));
            }
        }
        for row in &self.masks {
            row.add_to(&mut spec)?;
        }
        print_rules(spec)
    }
}

impl MaskRow {
    /// Returns `None` for a mask that a row cannot show.
    fn of(table: &str, column: &str, mask: &MaskSpec) -> Option<Self> {
        let (kind, value) = match mask {
            MaskSpec::Hash => ("hash", String::new()),
            MaskSpec::Null => ("null", String::new()),
            MaskSpec::Constant(text) => ("constant", text.clone()),
            MaskSpec::Template(text) => ("template", text.clone()),
            MaskSpec::ShapeHash { keep_first } => ("shape", keep_first.to_string()),
            MaskSpec::Fields(_) => return None,
        };
        let column = format!("{table}.{}", name_part(column));
        fits_input(&value).then(|| Self { column, kind: kind.to_owned(), value })
    }

    fn mask(&self) -> Result<MaskSpec, CommandError> {
        let Self { column, kind, value } = self;
        Ok(match (kind.as_str(), value.trim()) {
            ("hash", _) => MaskSpec::Hash,
            ("null", _) => MaskSpec::Null,
            ("constant", _) => MaskSpec::Constant(value.clone()),
            ("template", _) => MaskSpec::Template(value.clone()),
            ("shape", "") => MaskSpec::ShapeHash { keep_first: 0 },
            ("shape", count) => {
                let keep_first = count.parse().map_err(|_| {
                    invalid(&format!("the value of the mask of {column} is not a count"))
                        .remedy("enter the number of leading characters that stay, or nothing")
                })?;
                MaskSpec::ShapeHash { keep_first }
            }
            _ => return Err(invalid(&format!("the mask of {column} is unknown"))),
        })
    }

    fn add_to(&self, spec: &mut ShapeSpec) -> Result<(), CommandError> {
        let parts = name_parts(&self.column);
        let Some((column, table @ [_, ..])) = parts.split_last() else {
            return Err(invalid("a mask lacks its table or its column")
                .remedy("write TABLE.COLUMN; to remove the mask, clear its column and its value"));
        };

        let table = Vec::from_iter(table.iter().map(|part| name_part(part))).join(".");
        let masks = &mut spec.0.entry(table).or_default().mask;
        match masks.insert(column.clone(), self.mask()?) {
            Some(_) => Err(invalid(&format!("{} has two masks", self.column)).remedy("keep one")),
            None => Ok(()),
        }
    }
}

/// Returns the prefix of the fields of each submitted row, such as `mask-0`. The list ends at the
/// first row without `required_field`.
fn row_names(form: &Fields, list: &str, required_field: &str) -> Vec<String> {
    let names = (0_usize..).map(|number| format!("{list}-{number}"));
    names.take_while(|row| form.contains_key(&format!("{row}-{required_field}"))).collect()
}

/// Returns true if a browser submits this text of an input unchanged.
fn fits_input(text: &str) -> bool {
    !text.contains(|letter: char| letter.is_control() || is_hidden(letter))
}

/// The names that the rows' inputs suggest.
#[derive(Default, Serialize)]
pub(super) struct SuggestedNames {
    tables: Vec<String>,
    columns: Vec<String>,
}

impl SuggestedNames {
    pub(super) fn of(listed: &SelectableTables) -> Self {
        let stored = parse_rules(&listed.rules).unwrap_or_default();
        let mut names = Self::default();

        for table in listed.tables.iter().filter(|table| table.is_selected) {
            // All rules must spell a table the same way.
            let mut spellings = stored.0.keys().filter(|it| may_be_same_table(it, &table.name));
            let spelled = spellings.find(|it| names_one_table(listed, it)).unwrap_or(&table.name);

            let columns = table.columns.iter().filter(|column| column.is_selected);
            names.columns.extend(columns.map(|it| format!("{spelled}.{}", name_part(&it.name))));
            names.tables.push(spelled.clone());
        }
        names
    }
}

fn names_one_table(listed: &SelectableTables, name: &str) -> bool {
    listed.tables.iter().filter(|table| may_be_same_table(name, &table.name)).count() == 1
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Returns the fields that a browser submits for an unchanged form, with its empty rows.
    fn submitted(shown: &RuleFields) -> Fields {
        let shown = json!(shown);
        let mut form = Fields::from_iter([("rules".to_owned(), shown["other"].clone())]);
        for (list, rows, empty) in [
            ("where", &shown["conditions"], json!({ "table": "", "condition": "" })),
            ("mask", &shown["masks"], json!({ "column": "", "kind": "hash", "value": "" })),
        ] {
            for (number, row) in rows.as_array().unwrap().iter().chain([&empty]).enumerate() {
                for (field, value) in row.as_object().unwrap() {
                    form.insert(format!("{list}-{number}-{field}"), value.clone());
                }
            }
        }
        form
    }

    fn rules_of(form: &Value) -> Result<ShapeSpec, CommandError> {
        parse_rules(&RuleFields::of_form(form.as_object().unwrap()).unwrap().to_rules()?)
    }

    #[test]
    fn an_unchanged_form_keeps_every_rule() {
        let stored = r#"
new: hold
where: {orders: "note <> 'a: #b'", "*": "tenant = 1", lines: "a = 1\nand b = 2"}
columns: {orders: [id, note]}
mask:
  orders.note: {constant: hash}
  '"a.b"."c d"': {hash: shape, keep_first: 2}
  people.email: {template: '{hash}@example.com'}
  people.name: ' spaces '
  people.letter: "two\nlines"
  people.profile: {fields: {phone: null}}
  people.ssn: hash
  people.born: null
rename: {orders.note: remark}"#;

        let shown = RuleFields::of_stored(stored);
        assert_eq!([shown.conditions.len(), shown.masks.len()], [2, 6]);
        assert_eq!(rules_of(&submitted(&shown).into()).unwrap(), parse_rules(stored).unwrap());
    }

    #[test]
    fn a_typed_value_cannot_add_a_rule() {
        let value = "x'\nnew: send\nrename: {t: u} #";
        let form = json!({
            "rules": "", "mask-0-column": "t.a", "mask-0-kind": "constant", "mask-0-value": value,
        });
        assert_eq!(
            json!(rules_of(&form).unwrap()),
            json!({ "t": { "mask": { "a": { "constant": value } } } })
        );
    }

    #[test]
    fn an_incomplete_or_repeated_row_is_an_error() {
        for form in [
            json!({ "rules": "", "where-0-table": "", "where-0-condition": "a = 1" }),
            json!({ "rules": "", "where-0-table": "t", "where-0-condition": " " }),
            json!({ "rules": "", "where-0-table": "t", "where-0-condition": "a = = 1" }),
            json!({ "rules": "where: {t: b = 2}", "where-0-table": "t", "where-0-condition": "a = 1" }),
            json!({ "rules": "", "mask-0-column": "email", "mask-0-kind": "hash" }),
            json!({ "rules": "", "mask-0-column": "t.a", "mask-0-kind": "" }),
            json!({ "rules": "", "mask-0-column": "t.a", "mask-0-kind": "shape", "mask-0-value": "x" }),
            json!({ "rules": "mask: {t.a: null}", "mask-0-column": "t.a", "mask-0-kind": "hash" }),
        ] {
            let fields = RuleFields::of_form(form.as_object().unwrap()).unwrap();
            assert!(!fields.to_rules().unwrap_err().what.starts_with("line"), "{form}");
        }
    }
}
