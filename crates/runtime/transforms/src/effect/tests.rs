use std::collections::BTreeMap;

use highwater_connect_data::{Header, Schema, SchemaAndValue, Struct, Type, Value};
use serde_json::json;

use crate::{Chain, Record, Shape};

const CARD: &str = "4111-1111";
const MASK: &str = "MaskField$Value fields=card";
const REMOVE: &str = "ReplaceField$Value exclude=card";

/// Builds a chain with one transform for each line, such as `MaskField$Value fields=card`. The
/// option `topic=PATTERN` adds a predicate.
fn chain(lines: &[&str]) -> Chain {
    let mut config = BTreeMap::new();
    let mut set = |key: String, value: &str| config.insert(key, value.to_owned());
    let names: Vec<_> = (0..lines.len()).map(|number| format!("t{number}")).collect();
    set("transforms".into(), &names.join(","));
    for (name, line) in names.iter().zip(lines) {
        for option in format!("type={line}").split(' ') {
            let (key, value) = option.split_once('=').unwrap();
            if key == "topic" {
                set("predicates".into(), "p");
                set("predicates.p.type".into(), "TopicNameMatches");
                set("predicates.p.pattern".into(), value);
                set(format!("transforms.{name}.predicate"), "p");
            } else {
                set(format!("transforms.{name}.{key}"), value);
            }
        }
    }
    Chain::new(&config).unwrap()
}

fn value(json: &serde_json::Value) -> Value {
    match json {
        serde_json::Value::Object(map) => {
            Value::map(map.iter().map(|(key, it)| (Value::text(key.as_str()), value(it))))
        }
        serde_json::Value::Array(items) => Value::array(items.iter().map(value).collect()),
        serde_json::Value::String(text) => Value::text(text.as_str()),
        other => other.as_i64().map_or(Value::Null, Value::Int64),
    }
}

fn record(json: &serde_json::Value) -> Record {
    Record { value: SchemaAndValue::schemaless(value(json)), ..Record::new("shop") }
}

/// Builds an update event for `public.orders` that has `row` as both its old and its new row.
fn update(row: &serde_json::Value) -> Record {
    let source = json!({ "name": "shop", "db": "app", "schema": "public", "table": "orders" });
    record(&json!({ "before": row, "after": row, "source": source, "op": "u" }))
}

fn order() -> Record {
    update(&json!({ "id": 1, "card": CARD }))
}

#[test]
fn columns_of_a_change_event_without_a_schema_are_hidden_in_both_rows() {
    for (line, row) in [
        (MASK, json!({ "id": 1, "card": "" })),
        ("MaskField$Value fields=after.card replacement=x", json!({ "id": 1, "card": "x" })),
        ("MaskField$Value fields=card topic=shop.public.orders", json!({ "id": 1, "card": "" })),
        (REMOVE, json!({ "id": 1 })),
    ] {
        let chain = chain(&[line]);
        assert_eq!(chain.apply(order()), Ok(Some(update(&row))), "{line}");
        let other_table = update(&json!({ "id": 2 }));
        assert_eq!(chain.apply(other_table.clone()), Ok(Some(other_table)), "{line}");
        assert_eq!(chain.warnings(), [""; 0], "{line}");
    }
}

#[test]
fn columns_of_a_change_event_with_a_schema_are_hidden() {
    let event = |columns: &[(&str, &str)]| {
        let text = || Schema::new(Type::String);
        let row_schema = Schema::of_fields(columns.iter().map(|it| (it.0, text()))).optional(true);
        let mut row = Struct::new(&row_schema).unwrap();
        columns.iter().for_each(|(name, value)| row.put(name, Value::text(*value)).unwrap());
        let fields = [("before", row_schema.clone()), ("after", row_schema), ("op", text())];
        let schema = Schema::of_fields(fields).named(Some("shop.Envelope".into()));
        let mut event = Struct::new(&schema).unwrap();
        event.put("after", row.into()).unwrap();
        event.put("op", Value::text("c")).unwrap();
        Record { value: SchemaAndValue::of(schema, event.into()), ..Record::new("shop") }
    };
    let insert = event(&[("id", "1"), ("card", CARD)]);
    assert_eq!(chain(&[MASK]).apply(insert.clone()), Ok(Some(event(&[("id", "1"), ("card", "")]))));
    assert_eq!(chain(&[REMOVE]).apply(insert), Ok(Some(event(&[("id", "1")]))));
}

#[test]
fn a_record_fails_if_a_hidden_field_would_pass() {
    let text = json!({ "card": CARD }).to_string();
    let cases = [
        (vec![MASK], record(&json!({ "payment": { "card": CARD } }))),
        (vec![REMOVE], record(&json!({ "payments": [{ "card": CARD }] }))),
        (vec![MASK], record(&json!({ "schema": null, "payload": { "card": CARD } }))),
        (vec![MASK], record(&json!({ "CARD": CARD }))),
        (vec![MASK], update(&json!({ "CARD": CARD }))),
        (vec!["MaskField$Value fields=orders.card"], order()),
        (vec!["MaskField$Value fields=a.card"], record(&json!({ "a": { "card": CARD } }))),
        (vec!["Flatten$Value", MASK], order()),
        (vec!["Flatten$Value delimiter=_", REMOVE], order()),
        (vec!["HoistField$Value field=line", MASK], record(&json!(text))),
    ];
    for (lines, record) in cases {
        let chain = chain(&lines);
        let error = chain.apply(record).unwrap_err().to_string();
        assert!(error.contains("cannot hide") && !error.contains(CARD), "{lines:?}: {error}");
        assert_eq!(chain.leaks().len(), 1, "{lines:?}");
    }
}

#[test]
fn a_row_must_be_masked_before_it_is_renamed_or_copied() {
    for line in [
        "ReplaceField$Value renames=after:row",
        "ValueToKey fields=after",
        "HeaderFrom$Value fields=op,before headers=op,row operation=copy",
    ] {
        let error = chain(&[line, MASK]).apply(order()).unwrap_err().to_string();
        assert!(error.contains("list this transform before"), "{line}: {error}");
        let masked = chain(&[MASK, line]).apply(order()).unwrap();
        assert!(!format!("{masked:?}").contains(CARD), "{line}");
    }
    let renamed = ["ReplaceField$Value renames=after:row", "ReplaceField$Value exclude=row,card"];
    assert!(!format!("{:?}", chain(&renamed).apply(order()).unwrap()).contains(CARD));
}

#[test]
fn members_of_decimals_geometries_and_schema_changes_are_not_hidden_fields() {
    let chain = chain(&["ReplaceField$Value exclude=value,x,name"]);
    for json in [
        json!({ "price": { "scale": 1, "value": "Dw==" } }),
        json!({ "place": { "x": 1, "y": 2, "wkb": "AQ==", "srid": null } }),
        json!({ "source": { "name": "shop" }, "ddl": "DROP TABLE t", "tableChanges": [] }),
    ] {
        assert_eq!(chain.apply(record(&json)), Ok(Some(record(&json))));
    }
    assert!(chain.apply(record(&json!({ "price": { "value": CARD } }))).is_err());
}

#[test]
fn hiding_only_the_new_value_of_a_flattened_event_warns() {
    for (lines, count) in [
        (["Flatten$Value", "MaskField$Value fields=after.card"], 1),
        (["Flatten$Value delimiter=_", "ReplaceField$Value exclude=after_card"], 1),
        (["Flatten$Value", "MaskField$Value fields=after.card,before.card"], 0),
    ] {
        let chain = chain(&lines);
        chain.apply(order()).unwrap();
        assert_eq!(chain.warnings().len(), count, "{lines:?}: {:?}", chain.warnings());
    }
}

#[test]
fn a_filter_that_drops_the_table_it_should_keep_warns() {
    for (pattern, count) in [("shop.public.orders", 1), ("other", 0)] {
        let chain = chain(&[&format!("Filter negate=true topic={pattern}")]);
        assert_eq!(chain.apply(order()), Ok(None));
        assert_eq!(chain.warnings().len(), count, "{:?}", chain.warnings());
    }
}

#[test]
fn a_field_at_the_top_level_is_hidden_only_there() {
    let nested = record(&json!({ "card": CARD, "gift_card": "a", "b": { "card": "c" } }));
    let expected = record(&json!({ "gift_card": "a", "b": { "card": "c" } }));
    assert_eq!(chain(&[REMOVE]).apply(nested), Ok(Some(expected)));
    let similar = record(&json!({ "gift_card": "a" }));
    assert_eq!(chain(&[REMOVE]).apply(similar.clone()), Ok(Some(similar)));
}

#[test]
fn a_transform_without_effect_warns_once_it_has_seen_a_row() {
    for (line, warning) in [
        ("ExtractNewRecordState", "has not changed"),
        ("TimezoneConverter converted.timezone=+01:00", "has not changed"),
        ("ExtractChangedRecordState header.changed.name=c", "has not changed"),
        ("RegexRouter regex=other replacement=x", "has not changed"),
        ("DropHeaders headers=absent", "has not changed"),
        ("MaskField$Value fields=crad", "has not found field crad"),
        ("Cast$Value spec=id:string", "below before and after"),
        ("ReplaceField$Value renames=id:key", "has not found field id"),
        ("ValueToKey fields=after.id", "has not found field after.id"),
        ("HeaderFrom$Value fields=id headers=id operation=move", "has not found field id"),
        ("TimestampConverter$Value field=id target.type=unix", "has not found field id"),
        ("Filter topic=other", "predicate p"),
        ("MaskField$Value fields=card topic=other", "predicate p"),
    ] {
        let chain = chain(&[line]);
        drop(chain.apply(record(&json!({ "source": {}, "op": "snapshot_begin" }))));
        assert_eq!(chain.warnings(), [""; 0], "{line}");
        chain.apply(order()).unwrap();
        let warnings = chain.warnings();
        assert!(warnings.len() == 1 && warnings[0].contains(warning), "{line}: {warnings:?}");
    }
}

#[test]
fn a_warning_ends_when_the_transform_has_an_effect() {
    let chain = chain(&[MASK, "ValueToKey fields=after.id field.syntax.version=V2"]);
    chain.apply(update(&json!({ "id": 1 }))).unwrap();
    assert_eq!(chain.warnings().len(), 1);
    chain.apply(order()).unwrap();
    assert_eq!(chain.warnings(), [""; 0]);
}

#[test]
fn a_hidden_column_that_is_also_the_key_warns() {
    let keyed = || Record { key: record(&json!({ "card": CARD })).value, ..order() };
    for (lines, count) in [(&[MASK][..], 1), (&[MASK, "MaskField$Key fields=card"], 0)] {
        let chain = chain(lines);
        chain.apply(keyed()).unwrap();
        assert_eq!(chain.warnings().len(), count, "{:?}", chain.warnings());
    }
}

#[test]
fn the_other_key_of_a_key_change_is_hidden_too() {
    let key = json!({ "card": CARD });
    for line in ["MaskField$Key fields=card", "ReplaceField$Key exclude=card"] {
        let headers = [
            Header { name: "__debezium.newkey".into(), value: record(&key).value },
            Header {
                name: "__debezium.oldkey".into(),
                value: record(&json!(key.to_string())).value,
            },
        ];
        let change =
            Record { key: record(&key).value, headers: headers.into(), ..Record::new("t") };
        let hidden = chain(&[line]).apply(change).unwrap().unwrap();
        assert!(!format!("{hidden:?}").contains(CARD), "{line}");
        assert_eq!(Vec::from_iter(hidden.headers.into_iter().map(|it| it.value)), [hidden.key]);
    }
}

#[test]
fn a_missing_key_or_value_has_nothing_to_mask() {
    let chain = chain(&[MASK, "MaskField$Key fields=card"]);
    assert_eq!(chain.apply(Record::new("shop")), Ok(Some(Record::new("shop"))));
}

#[test]
fn a_converter_can_rule_out_a_transform() {
    for (lines, shape, count) in [
        (&["ExtractNewRecordState"][..], Shape::Schemaless, 1),
        (&["ExtractNewRecordState"], Shape::Any, 0),
        (&[MASK], Shape::Scalar, 1),
        (&[MASK], Shape::Schemaless, 0),
        (&["HoistField$Value field=card", MASK], Shape::Scalar, 0),
        (&["MaskField$Key fields=card"], Shape::Scalar, 0),
    ] {
        let mut chain = chain(lines);
        chain.expect_shapes(Shape::Any, shape);
        assert_eq!((chain.mismatches().len(), chain.warnings().len()), (count, count), "{lines:?}");
    }
}
