use highwater_keyed_sink::keyed::{Field, FieldType};
use highwater_keyed_sink::kind::{PlannedTable, Reference};
use highwater_pipeline_traits::kind::DocumentOutline;

use super::resolver::resolve;

/// A column is an integer, unless it is called `note`. A key's name ends with `!`.
fn table(name: &str, columns: &str, references: &[(&str, &[(&str, &str)])]) -> PlannedTable {
    let mut table =
        PlannedTable { source: name.to_owned(), name: name.to_owned(), ..PlannedTable::default() };
    for column in columns.split(' ') {
        let name = column.trim_end_matches('!');
        let mut field =
            Field::new(name, if name == "note" { FieldType::Text } else { FieldType::Integer });
        field.is_key = column.ends_with('!');
        table.fields.push(field);
        table.field_names.insert(name.to_owned(), name.to_owned());
    }

    for (parent, pairs) in references {
        let referring = pairs.iter().map(|(by, key)| (key.to_string(), by.to_string())).collect();
        table.references.push(Reference { parent: parent.to_string(), referring });
    }
    table
}

fn shop() -> Vec<PlannedTable> {
    let mut orders = table(
        "s.orders",
        "id! buyer payer secret note card spare",
        &[
            ("s.people", &[("buyer", "id")]),
            ("s.people", &[("payer", "id")]),
            ("s.shops", &[("shop", "id")]),
            ("s.cards", &[("card", "number")]),
            ("s.cards", &[("spare", "code")]),
        ],
    );
    orders.masked_fields.insert("secret".to_owned());
    let mut cards = table("s.cards", "id! number", &[]);
    cards.masked_fields.insert("number".to_owned());
    vec![
        orders,
        cards,
        table("s.staff", "id! badge chief", &[("s.staff", &[("chief", "badge")])]),
        table("s.people", "id! boss", &[("s.people", &[("boss", "id")])]),
        table("s.shops", "id!", &[]),
        table("s.lines", "order_id! no!", &[("s.orders", &[("order_id", "id")])]),
        table("s.parts", "id! n o", &[("s.lines", &[("n", "no"), ("o", "order_id")])]),
        table("s.log", "order_id", &[]),
        table("t.shops", "id!", &[]),
    ]
}

#[test]
fn schemas_and_foreign_keys_complete_a_file() {
    let written = r#"{"orders":{"lines":{"many":"lines","with":{"parts":{"many":"parts"}}}}}"#;
    let written = DocumentOutline::parse(written).unwrap();
    let stored = resolve(&written, &shop()).ok().unwrap().outline.to_json();

    let parts = r#"{"parts":{"many":"s.parts","by":["o","n"]}}"#;
    let lines = format!(r#"{{"many":"s.lines","by":["order_id"],"with":{parts}}}"#);
    assert_eq!(stored, format!(r#"{{"s.orders":{{"lines":{lines}}}}}"#));
    assert!(DocumentOutline::parse(&stored).unwrap().completes(&written));
}

#[test]
fn a_join_leads_to_the_columns_that_its_foreign_key_names() {
    for (written, condition) in [
        (r#"{"staff":{"x":{"one":"staff"}}}"#, "s.staff.chief = s.staff.badge"),
        (r#"{"staff":{"x":{"many":"staff","by":["chief"]}}}"#, "s.staff.chief = s.staff.badge"),
        (r#"{"parts":{"x":{"one":"lines","by":["n","o"]}}}"#, "s.parts.n = s.lines.no and"),
    ] {
        let joins = resolve(&DocumentOutline::parse(written).unwrap(), &shop()).ok().unwrap().joins;
        assert!(joins[0].contains(condition), "{joins:?}");
    }
}

#[test]
fn a_mistake_names_its_field_and_its_cause() {
    let boss = r#""with":{"b":{"one":"people""#;
    let deep =
        format!(r#""x":{{"one":"people","by":["buyer"],{boss},{boss},{boss}{}}}"#, "}}".repeat(3));
    for (member, path, expected) in [
        (r#""x":{"one":"peple"}"#, "x", "did you mean people"),
        (r#""x":{"one":"shops"}"#, "x", "can be s.shops or t.shops"),
        (r#""x":{"many":"log"}"#, "x", "s.log has no key"),
        (r#""x":{"one":"people"}"#, "x", "by: [buyer] or by: [payer]"),
        (r#""x":{"one":"lines"}"#, "x", "has no foreign key"),
        (r#""x":{"one":"s.shops"}"#, "x", "does not receive the join column shop"),
        (r#""x":{"one":"people","by":["secret"]}"#, "x", "is masked"),
        (r#""x":{"one":"people","by":["note"]}"#, "x", "cannot be joined"),
        (r#""x":{"one":"lines","by":["id"]}"#, "x", "is (order_id, no)"),
        (r#""buyer":{"one":"people","by":["buyer"]}"#, "buyer", "already has a column"),
        (r#""x":{"one":"cards","by":["card"]}"#, "x", "join column number of s.cards is masked"),
        (
            r#""x":{"one":"cards","by":["spare"]}"#,
            "x",
            "not receive the join column code of s.cards",
        ),
        (r#""x":{"one":"cards"}"#, "x", "by: [card] or by: [spare]"),
        (
            r#""x":{"many":"lines","with":{"l":{"one":"lines","by":["no","order_id"]}}}"#,
            "x.l",
            "by: [order_id, no]",
        ),
        (deep.as_str(), "x.b.b.b", "more than 3 levels"),
    ] {
        let written = DocumentOutline::parse(&format!(r#"{{"orders":{{{member}}}}}"#)).unwrap();
        let error = resolve(&written, &shop()).err().unwrap();

        let text = format!("{}; {}", error.what, error.remedy);
        assert!(text.contains(expected), "{text}");
        assert!(error.is_about(&format!("documents.orders.{path}")), "{text}");
    }
}
