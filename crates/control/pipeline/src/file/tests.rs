use std::collections::BTreeSet;
use std::path::PathBuf;

use serde_json::json;

use super::fields::{DESTINATION_KEYS, PIPELINE_KEYS, SOURCE_KEYS};
use super::*;

const SHOP: &str = r#"name: shop
source:
  url: postgres://app@db1/shop?sslrootcert=ca.pem
  password: ${env:SHOP_PASSWORD}
  tables: [orders, customers]
  exclude_columns: [customers.card]
destinations:
  replica: {url: "postgres://app@db2/shop", schema: full, password: "${file:secrets/db2}"}
  lake: {url: "iceberg:./lake"}
  billing: {url: "https://billing.example/hook", mode: events, tables: [orders]}
  app: {stream: {}}
"#;

fn read(text: &str) -> Result<PipelineSpec, CommandError> {
    PipelineSpec::read(text, "/etc/shop.yaml")
}

#[test]
fn files_as_people_save_them_mean_the_same() {
    let expected = read(SHOP).unwrap().to_yaml();
    for text in [
        SHOP.replace('\n', "\r\n"),
        format!("\u{feff}---\n# The shop\n{SHOP}---\n"),
        SHOP.replace("  ", "\u{a0}\u{a0}"),
        SHOP.replace("[orders, customers]", "orders, customers,"),
        SHOP.replace(
            "[orders, customers]",
            "\n    - &first orders # the main one\n    - 'customers'",
        )
        .replace("[orders]", "[*first]"),
        SHOP.replace("{stream: {}}", "\n    stream:"),
        SHOP.replace("mode: events", "<<: {mode: Events}"),
        expected.clone(),
    ] {
        assert_eq!(read(&text).unwrap().to_yaml(), expected, "{text}");
    }
    let json = "{\n\t\"name\": \"shop\",\n\t\"source\": {\"url\":\"mysql://u@h/d\"}\n}";
    assert_eq!(read(json).unwrap().name(), "shop");
}

#[test]
fn a_mistake_has_its_line_and_a_suggestion_but_no_secret() {
    for (old, new, line, suggestion) in [
        ("exclude_columns", "exclude_colums", 6, "did you mean exclude_columns?"),
        ("destinations", "sinks", 7, "did you mean destinations?"),
        ("[orders, customers]", "[]", 5, "name a table"),
        ("[orders, customers]", "# none", 5, "name a table"),
        ("  tables: [orders, c", "\ttables: [orders, c", 5, "not with tabs"),
        ("${env:SHOP_PASSWORD}", "*s3cret", 4, "quotes"),
        ("${env:SHOP_PASSWORD}", "!s3cret x", 4, "quotes"),
        ("${env:SHOP_PASSWORD}", "#s3cret", 4, "quotes"),
        ("${env:SHOP_PASSWORD}", "“s3cret”", 4, "use \""),
        ("app@db1", "app:s3cret@db1", 4, "remove it from the url"),
        ("schema: full", "password:s3cret", 8, "space after"),
        ("schema: full", "secret: ab,s3cret", 8, "quotes"),
        ("schema: full", "schema: ful", 8, "full"),
        ("\"${file:secrets/db2}\"", "${file:db2}", 8, "in quotes"),
        ("  lake:", "  replica:", 9, "keep only one"),
        ("mode: events", "http.body: row", 10, "below settings"),
        ("tables: [orders]", "tables: [a], exclude_tables: [b]", 10, "keep one"),
        ("{stream: {}}", "{}", 11, "add url"),
        ("{stream: {}}", "{stream: {}}\n---\nname: other", 13, "one pipeline"),
    ] {
        let error = read(&SHOP.replacen(old, new, 1)).err().expect(new);
        assert!(error.what.starts_with(&format!("/etc/shop.yaml, line {line}: ")), "{error:?}");
        assert!(error.remedy.contains(suggestion), "{error:?}");
        assert!(!error.text().contains("s3cret"), "{error:?}");
    }
}

#[test]
fn aliases_cannot_exhaust_the_memory() {
    let level = |at: usize| format!("a{}: &a{0} [{}]\n", at + 1, format!("*a{at},").repeat(20));
    let text = "a0: &a0 x\n".to_owned() + &(0..12).map(level).collect::<String>();
    assert!(read(&text).err().unwrap().what.contains("too many values"));
}

#[test]
fn settings_keep_their_text_and_may_be_nested() {
    let text = "name: a\nsource:\n  url: x\n  settings:\n    slot: {name: 007}\n    list: [a, b]\n    rules: [{n: 1}]";
    let settings = read(text).unwrap().source.settings;
    let settings: BTreeMap<_, _> = settings.iter().map(|(key, it)| (key, &it.value)).collect();
    assert_eq!(
        json!(settings),
        json!({ "list": "a,b", "rules": r#"[{"n":1}]"#, "slot.name": "007" })
    );
}

#[test]
fn paths_are_relative_to_the_file_and_exactly_they_are_needed() {
    let spec = read(SHOP).unwrap();
    assert_eq!(spec.destinations[1].part.url.as_ref().unwrap().value, "iceberg:/etc/lake");
    let mut found = spec.references();
    spec.add_places(&mut found, &crate::source::tests::kinds(), &|url| Some(url.to_owned()));
    assert_eq!(Vec::from_iter(found.variables), ["SHOP_PASSWORD"]);
    assert_eq!(Vec::from_iter(found.paths), ["/etc/ca.pem", "/etc/secrets/db2"].map(PathBuf::from));
    assert_eq!(Vec::from_iter(found.urls), ["https://billing.example/hook"]);
}

#[test]
fn the_json_schema_has_exactly_the_keys_that_are_read() {
    let schema: Value = serde_json::from_str(JSON_SCHEMA).unwrap();
    let destination_keys = [SOURCE_KEYS, DESTINATION_KEYS].concat();
    for (pointer, read) in [
        ("", PIPELINE_KEYS),
        ("/properties/source", SOURCE_KEYS),
        ("/properties/acknowledge/items", acknowledge::ENTRY_KEYS),
        ("/properties/destinations/additionalProperties", &destination_keys[..]),
    ] {
        let object = schema.pointer(pointer).unwrap();
        assert_eq!(object["additionalProperties"], json!(false), "{pointer}");
        let described = object["properties"].as_object().unwrap().keys();
        let described: BTreeSet<&str> = described.map(String::as_str).collect();
        assert_eq!(described, read.iter().copied().collect::<BTreeSet<_>>(), "{pointer}");
    }
}

#[test]
fn the_json_schema_is_current() {
    let derived = schema::derive();
    if std::env::var_os("HIGHWATER_WRITE_DOCS").is_some() {
        std::fs::write("src/file/schema.json", derived).unwrap();
    } else {
        assert!(derived == JSON_SCHEMA, "run this test with HIGHWATER_WRITE_DOCS=1");
    }
}

#[test]
fn acknowledgements_are_exported_and_need_a_listed_code_and_a_subject() {
    let list = "acknowledge:\n  - {code: PG_TABLE_NOT_PUBLISHED, subject: 'public.a b'}\n  \
                - {code: CHANGES_REPLACED, subject: public.t, destination: billing}\n";
    let spec = read(&format!("{SHOP}{list}")).unwrap();
    let parts: Vec<_> = spec.acknowledged.iter().map(|it| it.part.as_str()).collect();
    assert_eq!(parts, ["shop", "shop-billing"]);
    assert!(spec.to_yaml().ends_with(list));

    for (old, new, cause) in [
        ("CHANGES_REPLACED", "TABLE_STALE", "cannot be acknowledged"),
        (", subject: public.t", "", "has no subject"),
        ("public.t", "''", "has no subject"),
        ("billing}", "absent}", "no destination absent"),
    ] {
        let error = read(&format!("{SHOP}{}", list.replace(old, new))).err().unwrap();
        assert!(error.what.contains("line 14") && error.what.contains(cause), "{}", error.what);
    }
}

const SHAPED: &str = r#"name: shop
source: {url: "postgres://app@db1/shop", columns: {t: [id, a, b]}}
destinations:
  app:
    stream: {}
    where: {t: "a = 'it''s'"}
    mask: {t.a: hash, t.b: null, t.c: 007, t.d: {constant: hash}}
    rename: {t: s.u, t.a: x, s.v: s.w}
"#;

#[test]
fn rules_keep_their_meaning_in_an_export() {
    let expected = json!({
        "s.v": { "name": "s.w" },
        "t": {
            "where": "a = 'it''s'",
            "mask": { "a": "hash", "b": "null", "c": { "constant": "007" }, "d": { "constant": "hash" } },
            "name": "s.u",
            "rename": { "a": "x" },
        },
    });

    for text in [SHAPED.to_owned(), read(SHAPED).unwrap().to_yaml()] {
        assert_eq!(json!(read(&text).unwrap().destinations[0].part.shape.spec), expected, "{text}");
    }
}

#[test]
fn new_and_the_condition_for_every_table_survive_an_export() {
    let text = "new: hold\nwhere: {'*': tenant = 7, countries: true}";
    let expected = json!({
        "*": { "where": "tenant = 7", "new": "hold" },
        "countries": { "where": "true" },
    });

    let shape = WrittenShape::parse(text).unwrap();
    let again = WrittenShape::parse(&shape.to_lines().join("\n")).unwrap();
    assert_eq!([json!(shape.spec), json!(again.spec)], [expected.clone(), expected]);

    for mistaken in ["new: wait", "new: {t: hold}", "columns: {'*': [a]}", "where: {'s.*': a = 1}"]
    {
        assert!(WrittenShape::parse(mistaken).is_err(), "{mistaken}");
    }
}

#[test]
fn a_mistaken_rule_has_its_line() {
    for (old, new, line, suggestion) in [
        ("columns", "mask", 2, "below a destination"),
        ("[id, a, b]", "[]", 2, "list its key"),
        ("a = ", "reverse(a) = ", 6, "compare columns"),
        ("it''s", "${env:A}", 6, "the value itself"),
        ("where: ", "where: # ", 6, "TABLE"),
        ("t.a: hash", "a: hash", 7, "TABLE.COLUMN"),
        ("t.a: hash", "t.a: sha256", 7, "hash or null"),
        ("t.a: hash", "t.*: hash", 7, "name each"),
        ("t.b", "t.A", 7, "only one"),
        ("t.a: x", "public.t.a: x", 8, "the same way"),
    ] {
        let error = read(&SHAPED.replacen(old, new, 1)).err().expect(new);
        assert!(error.what.contains(&format!("line {line}: ")), "{error:?}");
        assert!(error.remedy.contains(suggestion), "{error:?}");
    }
}

#[test]
fn keep_becomes_a_setting_or_an_attribute_and_is_exported_as_a_member() {
    let text =
        "name: shop\nsource:\n  url: x\ndestinations:\n  hook:\n    url: x\n    keep: always\n";
    let spec = PipelineSpec::read(text, "").unwrap();
    assert_eq!(spec.destinations[0].part.settings["keep"].value, "always");
    assert_eq!(spec.to_yaml(), text);

    let of_stream = text.replace("    url: x", "    stream: {consumers: [billing]}");
    let spec = PipelineSpec::read(&of_stream, "").unwrap();
    assert_eq!(spec.destinations[0].stream.as_ref().unwrap()["keep"], "always");
}
