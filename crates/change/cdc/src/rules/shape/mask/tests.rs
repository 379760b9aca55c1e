//! Tests masks on values. The pinned results are stored in users' copies, so they must never change.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::*;

/// The start of the result for `Hi There` in the first test case of RFC 4231, whose key these tests use.
const HASH: &str = "b0344c61d8db38535ca8afceaf0bf12b";

fn bind(spec: &Value, declared: &str) -> Option<ColumnMask> {
    let column =
        Column { source_type: declared.into(), type_id: "25:-1".into(), ..Column::default() };
    let described = DescribedType::of(&highwater_connector::TableDescription::default(), &column);
    let key = hmac::Key::new(hmac::HMAC_SHA256, &[0x0b; 20]);
    ColumnMask::new(&serde_json::from_value(spec.clone()).unwrap(), &column, described, Some(&key))
        .ok()
}

fn masked(spec: &Value, declared: &str, value: &str) -> Option<String> {
    let mask = bind(spec, declared)?;
    let result = mask.apply(Some(value));

    let mut written = Vec::new();
    mask.write(&json!(value).to_string(), &mut written);
    assert_eq!(serde_json::from_slice::<Value>(&written).unwrap(), json!(result));
    result
}

fn shape(value: &str) -> String {
    masked(&json!({"shape_hash": {}}), "text", value).unwrap()
}

#[test]
fn a_template_has_the_hash_and_must_fit() {
    for (template, declared, expected) in [
        ("{hash}@example.com", "character varying(44)", Some(format!("{HASH}@example.com"))),
        ("{hash}@example.com", "character varying(43)", None),
        ("é-{hash:4}", "character(7)", Some("é-b034 ".to_owned())),
        ("{hash}", "uuid", None),
        ("{hash}{hash}", "text", None),
        ("{hash:0}", "text", None),
    ] {
        assert_eq!(
            masked(&json!({ "template": template }), declared, "Hi There"),
            expected,
            "{template}"
        );
    }

    assert!(bind(&json!({"template": "{hash}@example.com"}), "text").unwrap().keeps_distinct());
    assert!(!bind(&json!({"template": "{hash:31}@example.com"}), "text").unwrap().keeps_distinct());
}

#[test]
fn the_hashes_of_shapes_are_pinned() {
    for (value, expected) in [
        ("+1 (555) 010-9999", "+1 (967) 664-3898"),
        ("030 901820", "002 464462"),
        ("AB-12cd", "DZ-14of"),
        ("DE89 3704 0044 0532 0130 00", "CO75 4039 8188 2428 8745 88"),
        ("Müller-Wałęsa", "Jæeyzv-CyŤłqj"),
        ("Иванов", "Лщнкяэ"),
        ("山田太郎", "茲塲傄歳"),
        ("7", "3"),
        ("--", "--"),
        ("", ""),
    ] {
        assert_eq!(shape(value), expected);
    }

    let prefixed = masked(&json!({"shape_hash": {"keep_first": 3}}), "text", "+49 30 901820");
    assert_eq!(prefixed.unwrap(), "+49 04 009840");
}

#[test]
fn a_shape_hash_cannot_keep_a_whole_column() {
    let spec = json!({"shape_hash": {"keep_first": 3}});

    assert!(bind(&spec, "character varying(3)").is_none());
    assert!(bind(&spec, "character varying(4)").is_some());
}

#[test]
fn different_values_have_different_shape_hashes_in_any_case() {
    let numbers = (0..10).map(|it| it.to_string()).chain((0..1000).map(|it| format!("{it:03}")));
    let codes = ('a'..='z').flat_map(|letter| (0..10).map(move |it| format!("{letter}-{it}")));
    for values in [numbers.collect::<BTreeSet<_>>(), codes.collect()] {
        assert_eq!(values.iter().map(|it| shape(it)).collect::<BTreeSet<_>>(), values);
    }

    let letters: BTreeSet<_> = ('\0'..='\u{67f}').map(String::from).collect();
    assert_eq!(letters.iter().map(|it| shape(it)).collect::<BTreeSet<_>>(), letters);

    assert_eq!(shape("AB-ÉЖ12  "), shape("ab-éж12").to_uppercase() + "  ");
}

#[test]
fn fields_are_masked_wherever_a_path_leads() {
    let spec = json!({"fields": {"phone": "null", "address.street": "hash"}});
    for (document, expected) in [
        (json!({"phone": "1", "age": 3}), json!({"phone": null, "age": 3})),
        // An absent path is not created.
        (json!({"address": {"city": "x"}}), json!({"address": {"city": "x"}})),
        // Each item of an array gets its own hash.
        (
            json!([{"address": [{"street": "Hi There"}, [{"street": ["Hi There", null]}], {}]}]),
            json!([{"address": [{"street": HASH}, [{"street": [HASH, null]}], {}]}]),
        ),
        (
            json!({"Phone": [1], "address.street": "Hi There"}),
            json!({"Phone": null, "address.street": HASH}),
        ),
        (json!({"phone.home": "1", "phones": 2}), json!({"phone.home": null, "phones": 2})),
        // An array may be flattened, or written as an object.
        (
            json!({"address.0.street": "Hi There", "address[1][street]": "Hi There", "address[1].city": "x"}),
            json!({"address.0.street": HASH, "address[1][street]": HASH, "address[1].city": "x"}),
        ),
        (
            json!({"address": {"2": {"street": "Hi There"}}, "2026": 5}),
            json!({"address": {"2": {"street": HASH}}, "2026": 5}),
        ),
        (
            json!({"address": {"2": [{"street": "Hi There"}, {"3": [[{"street": "Hi There"}]]}]}}),
            json!({"address": {"2": [{"street": HASH}, {"3": [[{"street": HASH}]]}]}}),
        ),
        (
            json!({"address": {"2": "SECRET Street", "3": ["SECRET Street"], "4.street": "Hi There"}}),
            json!({"address": {"2": null, "3": [null], "4.street": HASH}}),
        ),
        (
            json!({"0.phone": "1", "[1].phone": "1", "2": [{"phone": "1"}, 5], "1.5": 5}),
            json!({"0.phone": null, "[1].phone": null, "2": [{"phone": null}, 5], "1.5": 5}),
        ),
        (json!({"address": "SECRET Street"}), json!({"address": null})),
        (json!({"address": {"street": {"SECRET": 1}}}), json!({"address": {"street": null}})),
        (json!({"address": {"street": 1.5}}), json!({"address": {"street": null}})),
        (json!(r#"{"phone": "SECRET"}"#), Value::Null),
    ] {
        assert_eq!(masked(&spec, "jsonb", &document.to_string()).unwrap(), expected.to_string());
    }

    for (text, expected) in [
        (r#"{"phone": "SECRET""#, "null"),
        (&"[".repeat(100_000), "null"),
        (
            r#"{"phone": "SECRET", "ph\u006fne": 2, "n": 0.10000000000000000001}"#,
            r#"{"phone":null,"n":0.10000000000000000001}"#,
        ),
    ] {
        assert_eq!(masked(&spec, "text", text).unwrap(), expected);
    }
    assert!(bind(&spec, "character varying(100)").is_none());
}

#[test]
fn a_wildcard_masks_each_reading_of_a_name_once() {
    let spec = json!({"fields": {"*.card.pin": "hash"}});
    for template in [
        r#"{"2":{"card":{"pin":"?"},"age":3}}"#,
        r#"{"2":{"home":{"card":{"pin":"?"}}}}"#,
        r#"{"2":[{"3":{"card":{"pin":"?"}}}]}"#,
        r#"{"home.card":{"pin":"?","kind":"visa"}}"#,
        r#"{"2.card.pin":"?"}"#,
    ] {
        let document = template.replace('?', "Hi There");
        assert_eq!(masked(&spec, "json", &document).unwrap(), template.replace('?', HASH));
    }
}

#[test]
fn a_field_keeps_its_type_where_the_mask_can() {
    let spec = json!({"fields": {"*.pin": {"shape_hash": {}}, "*.age": {"constant": "0"}, "*.none": "null"}});
    let document = r#"{"a.b":{"pin":4711,"age":36},"7":{"pin":"4711","age":"36"}}"#;
    let pin = shape("4711");
    let expected = format!(r#"{{"a.b":{{"pin":{pin},"age":0}},"7":{{"pin":"{pin}","age":"0"}}}}"#);

    assert_eq!(masked(&spec, "json", document).unwrap(), expected);
    assert_eq!(bind(&spec, "json").unwrap().absent_paths(&["{}", document]), ["*.none"]);
}
