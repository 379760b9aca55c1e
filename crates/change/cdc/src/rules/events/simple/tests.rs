use bytes::Bytes;
use highwater_connector::{Column, Dialect, STATES_HEADER, TableDescription};
use serde_json::{Value, json};

use super::*;
use crate::rules::{Aliases, Masks};
use crate::schema::described_types::DescribedTypes;

const ORDERS: [(&str, &str); 3] = [("id", "bigint"), ("status", "text"), ("body", "text")];

/// A record of the table `s.t`.
pub(crate) struct TestRecord {
    key: Option<String>,
    value: String,
    headers: Vec<(String, Bytes)>,
}

impl TestRecord {
    pub(crate) fn new(operation: &str, before: &Value, after: &Value) -> Self {
        let value = json!({
            "before": before, "after": after, "source": {"schema": "s", "table": "t"},
            "op": operation, "code": "SKIPPED", "what": "too large",
        });
        let hw = r#"{"v":1,"g":"07","lane":"pg","pos":"1","i":0,"ct":1500000,"tv":1,"xid":"771"}"#;
        Self { key: None, value: value.to_string(), headers: vec![("hw".to_owned(), hw.into())] }
    }

    fn with_states(mut self, states: &Value) -> Self {
        self.headers.push((STATES_HEADER.to_owned(), states.to_string().into()));
        self
    }

    pub(crate) fn change(&self) -> ChangeEvent<'_> {
        let key = self.key.as_deref().map(str::as_bytes);
        ChangeEvent::decode(0, key, Some(self.value.as_bytes()), &self.headers).unwrap()
    }

    fn event(&self, table: &SimpleTable) -> Value {
        let change = self.change();
        serde_json::from_str(&table.write(&SimpleEvent::new("e1", &change)).unwrap()).unwrap()
    }
}

fn described_in(dialect: Dialect, columns: &[(&str, &str)]) -> TableDescription {
    let columns = columns.iter().enumerate().map(|(at, (name, declared))| Column {
        name: (*name).to_owned(),
        source_type: (*declared).to_owned(),
        key: at == 0,
        id: Some(format!("1.{at}")),
        ..Column::default()
    });
    let mut table = TableDescription {
        table: "s.t".to_owned(),
        version: 1,
        columns: columns.collect(),
        ..TableDescription::default()
    };
    table.identity.id = Some("1".to_owned());
    DescribedTypes::new(dialect).store_in(&mut table);
    table
}

/// Describes `s.t` in PostgreSQL. The first column is the key.
pub(crate) fn description(columns: &[(&str, &str)]) -> TableDescription {
    described_in(Dialect::Postgres, columns)
}

fn orders() -> SimpleTable {
    SimpleTable::new("s.t", &description(&ORDERS))
}

#[test]
fn an_update_has_the_published_shape() {
    let old = json!({"id": 1, "status": "new", "body": null});
    let new = json!({"id": 1, "status": "paid", "body": null});
    let expected = json!({
        "version": 1, "id": "e1", "operation": "update", "schema": "s", "table": "t",
        "key": {"id": "1"},
        "row": {"id": "1", "status": "paid", "body": null},
        "old": {"id": "1", "status": "new", "body": null},
        "changed": ["status"], "omitted": [], "old_omitted": [],
        "committed_at": "1970-01-01T00:00:01.500000Z", "transaction": "771",
    });
    assert_eq!(TestRecord::new("u", &old, &new).event(&orders()), expected);
}

#[test]
fn the_type_of_a_column_decides_the_json_of_its_values() {
    use Dialect::{MySql, Oracle, Postgres, SqlServer};

    for (dialect, declared, trail, expected) in [
        (Postgres, "integer", "-7", "-7"),
        (Postgres, "bigint", "9007199254740993", r#""9007199254740993""#),
        (Postgres, "bigint", "null", "null"),
        (Postgres, "numeric(8,2)", r#""7.50""#, r#""7.50""#),
        (Postgres, "double precision", "1.5", "1.5"),
        (Postgres, "double precision", r#""NaN""#, r#""NaN""#),
        (Postgres, "boolean", "true", "true"),
        (Postgres, "jsonb", r#""{\"a\": [1]}""#, r#"{"a": [1]}"#),
        (Postgres, "jsonb", r#""****""#, r#""****""#),
        (Postgres, "integer[]", r#""{1,NULL}""#, "[1,null]"),
        (Postgres, "bigint[]", r#""{1,2}""#, r#"["1","2"]"#),
        (Postgres, "box[]", r#""{(1,1),(0,0)}""#, r#""{(1,1),(0,0)}""#),
        (Postgres, "bytea", r#""\\x00ff""#, r#""AP8=""#),
        (Postgres, "date", r#""2024-02-29""#, r#""2024-02-29""#),
        (
            Postgres,
            "timestamp with time zone",
            r#""2024-02-29 13:14:15+00""#,
            r#""2024-02-29T13:14:15Z""#,
        ),
        (Postgres, "timestamp with time zone", r#""infinity""#, r#""infinity""#),
        (MySql, "int unsigned", "4294967295", "4294967295"),
        (MySql, "bigint unsigned", "18446744073709551615", r#""18446744073709551615""#),
        (MySql, "datetime(3)", r#""2024-01-02 03:04:05.500""#, r#""2024-01-02T03:04:05.500""#),
        (
            SqlServer,
            "datetimeoffset",
            r#""2024-02-29 13:14:15.1234567+05:30""#,
            r#""2024-02-29T13:14:15.1234567+05:30""#,
        ),
        (Oracle, "NUMBER(9,0)", "12", "12"),
        (Oracle, "NUMBER(18,0)", "12", r#""12""#),
        (Oracle, "DATE", r#""2024-05-06 07:08:09""#, r#""2024-05-06T07:08:09""#),
        (Oracle, "BLOB", r#""AP8=""#, r#""AP8=""#),
    ] {
        let table = described_in(dialect, &[("v", declared)]);
        let mut written = String::new();
        let column = &table.columns[0];
        JsonForm::of(&DescribedTypes::of(&table).column(column), column).write(trail, &mut written);
        assert_eq!(written, expected, "{declared}");
    }
}

/// The notes of descriptions and the states of sinks store these names.
#[test]
fn a_type_keeps_its_stored_names() {
    use Dialect::{MySql, Oracle, Postgres, SqlServer};

    for (dialect, declared, noted, field, is_reversible) in [
        (Postgres, "oid", json!("int64"), "integer", true),
        (Postgres, "bigint", json!("int64"), "big_integer", true),
        (Postgres, "real", json!("float32"), "float", true),
        (Postgres, "numeric", json!("variable_decimal"), "decimal", true),
        (Postgres, "money", json!("money"), "text", true),
        (Postgres, "date", json!("date"), "date", true),
        (Postgres, "time with time zone", json!("zoned_time"), "text", false),
        (Postgres, "jsonb", json!("json"), "json", true),
        (Postgres, "public.vector(3)", json!("other"), "text", true),
        (Postgres, "boolean[]", json!("other"), "boolean", true),
        (Postgres, "bigint[]", json!("other"), "text", true),
        (Postgres, "bytea[]", json!("other"), "text", true),
        (Postgres, "money[]", json!("other"), "decimal", true),
        (Postgres, "jsonb[]", json!("other"), "json", false),
        (MySql, "year", json!("int16"), "integer", true),
        (MySql, "uuid", json!("uuid"), "uuid", true),
        (MySql, "enum('a')", json!({"enum": []}), "text", true),
        (MySql, "point", json!({"spatial": {"is_point": true}}), "text", true),
        (
            SqlServer,
            "datetimeoffset",
            json!({"zoned_timestamp": {"precision": 7}}),
            "timestamp",
            false,
        ),
        (Oracle, "BLOB", json!("binary"), "binary", true),
    ] {
        let table = described_in(dialect, &[("v", declared)]);
        let column = &table.columns[0];
        let described = DescribedTypes::of(&table).column(column);
        let form = JsonForm::of(&described, column);

        assert_eq!(json!(described.logical), noted, "{declared}");
        assert_eq!(json!(form.kind), field, "{declared}");
        assert_eq!(form.is_array, declared.ends_with("[]"), "{declared}");
        assert_eq!(form.is_reversible, is_reversible, "{declared}");
    }
}

#[test]
fn an_omitted_value_is_absent_and_listed() {
    let unchanged = json!({"unchanged": ["body"]});
    let new = json!({"id": 1, "status": "paid", "body": "__debezium_unavailable_value"});

    let event = TestRecord::new("u", &Value::Null, &new).with_states(&unchanged).event(&orders());
    assert_eq!(event["row"], json!({"id": "1", "status": "paid"}));
    assert_eq!(event["omitted"], json!(["body"]));
    assert_eq!(event["changed"], Value::Null);

    let old = json!({"id": 1, "status": "new", "body": "long"});
    let event = TestRecord::new("u", &old, &new).with_states(&unchanged).event(&orders());
    assert_eq!(event["row"]["body"], "long");
    assert_eq!(event["omitted"], json!([]));
    assert_eq!(event["changed"], json!(["status"]));

    // Without the header, the text is the application's own.
    let event = TestRecord::new("c", &Value::Null, &new).event(&orders());
    assert_eq!(event["row"]["body"], new["body"]);
}

#[test]
fn an_old_row_with_only_its_key_does_not_tell_what_changed() {
    let key = json!({"id": 1});
    let new = json!({"id": 2, "status": "new", "body": null});

    let update = TestRecord::new("u", &key, &new).event(&orders());
    assert_eq!(update["key"], json!({"id": "2"}));
    assert_eq!(update["changed"], Value::Null);

    let delete = TestRecord::new("d", &key, &Value::Null).event(&orders());
    assert_eq!(delete["key"], json!({"id": "1"}));
    assert_eq!(delete["row"], Value::Null);
    assert_eq!(delete["old_omitted"], json!(["status", "body"]));
}

#[test]
fn a_hidden_value_is_nowhere_and_its_change_is_not_listed() {
    let masks = json!([{"column": "status"}, {"column": "body", "remove": true}]);
    let masks = Masks::from_json(&masks).unwrap();
    let aliases = Aliases { description: Some(description(&ORDERS).into()), ..Aliases::default() };
    let table = orders().with_masks(&masks, Some("s.t"), &aliases);
    let old = json!({"id": 1, "status": "secret1", "body": "secret2", "undescribed": "secret3"});
    let new = json!({"id": 1, "status": "secret4", "body": "secret5"});

    let event = TestRecord::new("u", &old, &new).event(&table);
    assert_eq!(event["changed"], json!([]));
    let text = event.to_string();
    assert!(!text.contains("secret") && !text.contains("body"), "{text}");
}

#[test]
fn events_without_a_change_of_a_row_have_the_same_members() {
    let none = Value::Null;
    let read = TestRecord::new("r", &none, &json!({"id": 1})).event(&orders());
    assert_eq!(read["operation"], "read");
    assert_eq!(read["committed_at"], none);

    let truncate = TestRecord::new("t", &none, &none).event(&orders());
    assert_eq!(truncate["operation"], "truncate");
    assert_eq!(truncate["key"], none);

    let mut skipped = TestRecord::new("gap", &none, &none);
    skipped.key = Some(r#"{"id":5}"#.to_owned());
    let gap = skipped.event(&orders());
    assert_eq!(gap["key"], json!({"id": "5"}));
    assert_eq!(gap["gap"], json!({"code": "SKIPPED", "message": "too large"}));

    let lost = SimpleTable::undescribed(None).write_gap("e2", "SINK_MOVED", "retention");
    let lost: Value = serde_json::from_str(&lost).unwrap();
    assert!(lost.as_object().unwrap().keys().eq(gap.as_object().unwrap().keys()));
}

#[test]
fn a_row_without_a_description_is_rejected() {
    let record = TestRecord::new("c", &Value::Null, &json!({"id": 1}));
    let change = record.change();
    let written = SimpleTable::undescribed(Some("s.t")).write(&SimpleEvent::new("e1", &change));
    assert_eq!(written, Err(SimpleError::Undescribed));
}
