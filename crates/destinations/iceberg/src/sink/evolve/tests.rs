use highwater_connector::{Dialect, TableDescription};

use super::*;

/// Plans each version in turn, and prints the last plan. A column is `ID NAME TYPE`, with `*`
/// before the id of a key column, or only the `ID` if it was dropped. `+` before a version sets a
/// default decimal type.
fn evolved(is_history: bool, versions: &[&str]) -> String {
    let mut choices = Choices::default();
    choices.decimals.insert("s.t.price".to_owned(), Type::Decimal { precision: 9, scale: 2 });
    let mut fields = Vec::new();
    let mut mapping = Mapping::default();
    let mut effect = "";
    for version in versions {
        let mut description = TableDescription { table: "s.t".to_owned(), ..Default::default() };
        choices.default_decimal =
            version.starts_with('+').then_some(Type::Decimal { precision: 38, scale: 9 });
        for column in version.trim_start_matches('+').split(", ") {
            match column.split(' ').collect::<Vec<_>>()[..] {
                [id, name, declared] => description.columns.push(Column {
                    id: Some(id.trim_start_matches('*').to_owned()),
                    key: id.starts_with('*'),
                    name: name.to_owned(),
                    source_type: declared.to_owned(),
                    ..Column::default()
                }),
                _ => description.identity.dropped_columns.push(column.to_owned()),
            }
        }

        let layout = &TableVersion::new(description, Some(Dialect::Postgres), false);
        let string_columns = &["s.t.raw".to_owned()];
        let plan = Planner {
            layout,
            fields: &fields,
            mapping: &mapping,
            string_columns,
            choices: &choices,
            lowers_names: false,
            is_history,
        }
        .plan();
        effect = if plan.loses_key {
            "; emptied"
        } else if plan.loses_values {
            "; unfilled"
        } else {
            ""
        };
        (fields, mapping) = (plan.schema.fields, plan.mapping);
    }

    let own =
        fields.iter().filter(|field| HISTORY_COLUMNS.iter().all(|(name, _)| field.name != *name));
    own.map(|field| format!("{} {} {}", field.id, field.name, field.kind))
        .collect::<Vec<_>>()
        .join(", ")
        + effect
}

#[test]
fn a_field_keeps_its_id_only_while_its_values_are_right() {
    for (versions, expected) in [
        (&["a x text, b y date", "a y text, b x date"][..], "1 y string, 2 x date"),
        (&["*a x integer", "*a x bigint", "*a x smallint"], "1 x long"),
        (&["a x text", "a, b x text"], "2 x string"),
        (&["a x text", "a y text, b x text"], "1 y string, 2 x string"),
        (&["a x text", "b x text", "b, a x text"], "1 x string"),
        (&["*a x bigint", "*a x numeric"], "2 x string"),
        (&["a x date", "a x text"], "2 x string; unfilled"),
        (&["a x text", "b y text", "a x text"], "3 x string; unfilled"),
        (&["*a x date", "*a x text"], "2 x string; emptied"),
        (&["a raw date", "a renamed date"], "1 renamed string"),
        (&["+a x numeric, b price money"], "1 x decimal(38, 9), 2 price decimal(9, 2)"),
        (&["a x numeric", "+a x numeric, b y numeric"], "1 x string, 2 y decimal(38, 9)"),
        (&["+a x numeric", "a x numeric"], "1 x decimal(38, 9)"),
        (&["a x numeric", "a price numeric"], "2 price decimal(9, 2); unfilled"),
        (&["+a x numeric", "a raw numeric"], "2 raw string; unfilled"),
        (&["a v text, b V text, c v_2 text"], "1 v string, 2 V_3 string, 3 v_2 string"),
        (&["a v text, b V text"], "1 v string, 2 V_2 string"),
    ] {
        assert_eq!(evolved(false, versions), expected, "{versions:?}");
    }
}

#[test]
fn a_history_table_keeps_every_field() {
    let versions = ["*a x integer, b __op text", "*a x text, b"];
    assert_eq!(evolved(true, &versions), "9 x string, 1 x_2 int, 2 __op_2 string");
}
