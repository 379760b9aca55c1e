//! Reads the writer's output with PyIceberg.

use std::io::Write;
use std::process::{Command, Stdio};

use serde_json::json;

use super::lake::{Lake, commit, schema};
use crate::data::{Row, Value};
use crate::format::{Field, Type};

/// Returns the sorted keys of the rows that PyIceberg finds with each filter.
fn keys_where(lake: &Lake, filters: &[String]) -> Vec<Vec<i64>> {
    let reader = Command::new("python3")
        .args(["-m", "testing.support.iceberg_readers"])
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../.."))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    for filter in filters {
        let request = json!({"table": lake.table().metadata_location, "where": filter, "reader": "pyiceberg"});
        writeln!(reader.stdin.as_ref().unwrap(), "{request}").unwrap();
    }

    let output = reader.wait_with_output().unwrap();
    assert!(output.status.success());
    let keys = |line: &str| {
        let rows: Vec<serde_json::Value> = serde_json::from_str(line).expect(line);
        let mut keys: Vec<_> = rows.iter().map(|row| row["c1"].as_i64().unwrap()).collect();
        keys.sort_unstable();
        keys
    };
    String::from_utf8(output.stdout).unwrap().lines().map(keys).collect()
}

fn typed_row(id: i64) -> Row {
    let decimal = |digits| Value::Decimal(i128::from(id) * 10_i128.pow(digits));
    vec![
        Value::Integer(id),
        Value::Boolean(id < 0),
        Value::Float(id as f64 / 2.0),
        Value::Float(id as f64 / 4.0),
        decimal(2),
        decimal(17),
        decimal(37),
        Value::Integer(id),
        Value::Integer(id),
        Value::Integer(id),
        format!("{}{id}", "é".repeat(30)).into(),
        Value::Bytes(vec![id as u8; 50].into()),
    ]
}

#[test]
#[ignore = "installs PyIceberg"]
fn pyiceberg_finds_the_extremes_of_every_type_also_after_widening() {
    let decimal = |precision| Type::Decimal { precision, scale: 2 };
    let kinds = [
        Type::Int,
        Type::Boolean,
        Type::Float,
        Type::Double,
        decimal(9),
        decimal(18),
        decimal(38),
        Type::Date,
        Type::Timestamp,
        Type::Timestamptz,
        Type::String,
        Type::Binary,
    ];
    let lake = Lake::new(&schema(&kinds, &[1]));
    let mut nulls = vec![Value::Null; kinds.len()];
    nulls[0] = Value::Integer(0);
    let mut writer = lake.write([typed_row(-2), nulls.clone(), typed_row(1), typed_row(3)]);
    writer.delete(typed_row(1)).unwrap();
    let mut widened = writer.schema().clone();
    widened.fields[0].kind = Type::Long;
    widened.fields[2].kind = Type::Double;
    widened.fields[4] = Field::new(5, "renamed", decimal(20), false);
    writer.alter(widened, vec![1], &[]).unwrap();
    commit(&mut writer);

    let text = "é".repeat(30);
    let filters = [
        "c1 > -9".to_owned(),
        "c2 IS NULL AND c11 IS NULL".to_owned(),
        format!(
            "c1 = -2 AND c2 = true AND c3 = -1.0 AND c4 = -0.5 AND renamed = -2.00 \
             AND c6 = -2000000000000000.00 AND c7 < -1.00 AND c8 = '1969-12-30' \
             AND c9 = '1969-12-31T23:59:59.999998' AND c11 = '{text}-2'"
        ),
        format!(
            "c1 = 3 AND c2 = false AND c3 = 1.5 AND c4 = 0.75 AND renamed = 3.00 AND c7 > 1.00 \
             AND c10 = '1970-01-01T00:00:00.000003+00:00' AND c11 = '{text}3'"
        ),
    ];
    for delete_files in [1, 0] {
        assert_eq!(lake.summary("total-delete-files"), delete_files);
        assert_eq!(lake.rows(), [typed_row(-2), nulls.clone(), typed_row(3)]);
        assert_eq!(keys_where(&lake, &filters), [vec![-2, 0, 3], vec![0], vec![-2], vec![3]]);
        writer.contents.rewrite(&writer.contents.files.ids(), &[]).unwrap();
        commit(&mut writer);
    }
}
