use super::*;

fn read(text: &str) -> Result<Declaration, String> {
    Declaration::read(Path::new("-"), text, "stem")
}

#[test]
fn each_form_defines_the_same_connector() {
    let expected =
        [("name", "shop"), ("connector.class", "Fake"), ("a.on", "true"), ("a.list", r"x\.1,007")];
    let properties = expected.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    let expected = Declaration {
        name: "shop".into(),
        properties,
        ambiguities: vec![],
        target: TargetState::Started,
    };
    for text in [
        r#"{"name":"shop","config":{"connector.class":"Fake","a.on":true,"a.list":"x\\.1,007"}}"#,
        r#"{"name":"shop","connector.class":"Fake","a":{"on":True,"list":["x\\.1","007"]}}"#,
        r#"{"name":"shop","config":{"name":"shop","connector.class":"Fake","a.on":"true",
            "a.list":"x\\.1,007"},"tasks":[{"connector":"shop","task":0}],"type":"source"}"#,
        "# the shop\nname=shop \nconnector.class = Fake\na.on: true\na.list=x\\\\.1,\\\n  007\na.on=true",
        "---\nname: shop\nconfig:\n  connector.class: Fake # why\n  a.on: true\n  a.list: [x\\.1, 007]\n---\n",
        "name: shop\nconnector.class: Fake\na:\n  on: true\n  list:\n  - 'x\\.1'\n  - 007\n",
    ] {
        for text in [text.to_owned(), text.replace('\n', "\r\n")] {
            assert_eq!(read(&text).as_ref(), Ok(&expected), "{text}");
        }
    }
}

#[test]
fn the_name_and_the_state_are_optional() {
    assert_eq!(read("connector.class=Fake").unwrap().name, "stem");
    let paused =
        read(r#"{"name":null,"initial_state":"paused","config":{"connector.class":"Fake"}}"#);
    assert_eq!(paused.unwrap().target, TargetState::Paused);
}

#[test]
fn an_error_names_the_line_the_key_and_the_cause_but_no_value() {
    for (text, expected) in [
        ("", "ends before"),
        (r#"["s3cret"]"#, "one JSON object"),
        ("{\"config\":{\n\"k\":\"s3cret\",\n}}", "line 3, after key k: remove the trailing comma"),
        ("{\"k\":[\"s3cret\",]}", "line 1, after key k: remove the trailing comma"),
        ("{\"config\":{\n\"k\":\"s3cret\\.\"}}", "line 2, after key k: a single backslash"),
        ("{\"k\":\"s3cret\"\n\"l\":1}", "line 2, after key k: a comma is missing"),
        ("{\n// s3cret\n}", "line 2: JSON has no comments"),
        ("{\"k\":“s3cret”}", "straight double quotes"),
        ("{\"config\":{\n\"k\":null}}", "line 2: k is null"),
        (r#"{"k":[["s3cret"]]}"#, "k must be a string or a list"),
        (r#"{"name":"a"}"#, "no connector.class"),
        (r#"{"name":"a","config":{"name":"b"}}"#, "but b inside config"),
        (r#"{"initial_state":"odd","config":{"k":1}}"#, "initial_state must be"),
        (r#"{"more":"s3cret","config":{"k":1}}"#, "more must be inside config"),
        ("k=s3cret\\uzz", "line 1"),
        ("a: 1\nk: \"s3cret\\.\"", "line 2, key k"),
        ("a: 1\nk:\n", "line 2: k is null"),
        ("k: !s3cret x", "line 1, key k: YAML reads a value that begins with ! as a tag"),
        ("k: &s3cret x", "line 1: k begins with &"),
        ("a: {k: x,s3cret}", "line 1, key a: a comma ends a value"),
        ("k: *s3cret", "line 1, key k"),
        ("a: 1\n---\na: 2", "line 3: a second document"),
        (&format!("{}1{}", "{\"a\":".repeat(9), "}".repeat(9)), "more than 8 levels"),
    ] {
        let error = read(text).unwrap_err();
        assert!(error.contains(expected) && !error.contains("s3cret"), "{text}: {error}");
    }
}

#[test]
fn an_ambiguity_is_named_and_read_as_kafka_connect_reads_it() {
    for (text, expected) in [
        (
            "{\"connector.class\":1,\"k\":\"a\",\n\"k\":\"d\"}",
            "line 2: k is repeated, with another value than in line 1",
        ),
        ("connector.class: a\nk: a\nk: d", "line 3: k is repeated"),
        ("connector.class=a\nk=a\nk=d", "line 3: k is repeated"),
        ("connector.class=a\nk=\\d", "line 2: k has a single backslash"),
    ] {
        let Declaration { ambiguities, properties, .. } = read(text).unwrap();
        assert!(ambiguities.len() == 1 && ambiguities[0].starts_with(expected), "{ambiguities:?}");
        assert_eq!(properties["k"], "d");
    }
}
