//! Tests that `ValuesEncoder` and `JsonEncoder` produce equivalent records for every change.

use bytes::Bytes;
use highwater_cdc::encode::{
    BinaryMode, DecimalMode, Encoder, Format, IntervalMode, JsonEncoder, TimeMode, ValueModes,
    ValuesEncoder,
};
use highwater_cdc::route::Route;
use highwater_cdc::schema::{ColumnSchema, Key, LogicalType as T, TableSchema};
use highwater_cdc::{
    Cell, Change, FieldWriter, Op, Origin, SnapshotMark, SourceFields, ValueError,
};
use highwater_connect_data::{JsonConverter, JsonOptions, SchemaAndValue, Type};
use proptest::prelude::*;
use proptest::sample::select;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use serde_json::Value;

#[derive(Clone, Copy, Debug)]
struct Source;

impl SourceFields for Source {
    fn write(&self, out: &mut impl FieldWriter) {
        out.integer("lsn", Some(42));
        out.text("user", Some("a\"b"));
    }
}

fn format(modes: Option<ValueModes>) -> Format {
    let source_fields = &[("lsn", Type::Int64), ("user", Type::String)];
    let placeholder = Some("__unavailable".to_owned());
    Format { connector: "test", server: "shop".to_owned(), source_fields, placeholder, modes }
}

fn modes() -> impl Strategy<Value = ValueModes> {
    use TimeMode::{Adaptive, AdaptiveMicros, Connect, Iso, Micros, Nanos};
    (
        select(&[DecimalMode::Precise, DecimalMode::Text, DecimalMode::Double]),
        select(&[Adaptive, AdaptiveMicros, Connect, Iso, Micros, Nanos]),
        select(&[BinaryMode::Bytes, BinaryMode::Base64, BinaryMode::Base64Url, BinaryMode::Hex]),
        select(&[IntervalMode::Micros, IntervalMode::Iso]),
        any::<(bool, bool)>(),
    )
        .prop_map(|(decimal, time, binary, interval, (key_schema, value_schema))| ValueModes {
            decimal,
            time,
            binary,
            interval,
            key_schema,
            value_schema,
            ..ValueModes::default()
        })
}

/// Each logical type, with a pattern for its values.
fn kinds() -> Vec<(T, String)> {
    let date = "(19|20)[0-9]{2}-0[1-9]-1[0-9]";
    let time = r"1[0-9]:[0-5][0-9]:[0-5][0-9](\.[0-9]{1,6})?";
    let float = r"-?[1-9]\.[0-9]{1,6}(e-?[1-2][0-9])?|NaN|-?Infinity";
    let mut kinds: Vec<_> = [
        (T::Boolean, "[tf]"),
        (T::Bit, "[01]"),
        (T::Bits(20), "[01]{20}"),
        (T::Int16, "-?[1-9][0-9]{0,3}"),
        (T::Int32, "0|-?[1-9][0-9]{0,8}"),
        (T::Int64, "-?[1-9][0-9]{0,17}"),
        (T::Float32, float),
        (T::Float64, float),
        (T::Decimal { precision: 32, scale: 2 }, r"-?[1-9][0-9]{0,29}\.[0-9]{2}"),
        (T::Decimal { precision: 4, scale: -2 }, "[1-9][0-9]00"),
        (T::VariableDecimal, r"-?(0|[1-9][0-9]{0,20})(\.[0-9]{1,20})?"),
        (T::Money, r"-?\$[1-9],[0-9]{3}\.[0-9]{2}"),
        (T::Date, date),
        (T::ZonedTime, &format!(r"{time}[-+]0[0-9](:30)?")),
        (T::Interval, &format!("-?[1-9] years [1-9] mons -?[1-9] days {time}")),
        (T::Text, "(?s).{0,12}"),
        (T::Uuid, "[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}"),
        (T::Json, r#"\{"a":[1-9]\}"#),
        (T::Xml, "<a>[a-z]*</a>"),
        (T::Enum(vec!["a".to_owned(), "b".to_owned()]), "[ab]"),
        (T::Other, r"\{[0-9],[0-9]\}"),
        (T::Binary, "[a-z]{0,200}"),
    ]
    .map(|(kind, pattern)| (kind, pattern.to_owned()))
    .into();
    for precision in [3, 6] {
        kinds.push((T::Time { precision }, time.to_owned()));
        kinds.push((T::Timestamp { precision }, format!("{date} {time}")));
        kinds.push((T::ZonedTimestamp { precision }, format!(r"{date} {time}\+05:30")));
    }
    kinds
}

/// A randomly generated column, with its value before and after a change. Each value has a text,
/// and a number that chooses between that text, NULL, absent and unchanged.
type Column = (ColumnSchema, [(String, u8); 2]);

fn column() -> impl Strategy<Value = Column> {
    select(kinds()).prop_flat_map(|(kind, pattern)| {
        let text = || proptest::string::string_regex(&pattern).unwrap();
        let flags = (any::<bool>(), prop::bool::weighted(0.1));
        (flags, prop::option::of(text()), [(text(), 0..8_u8), (text(), 0..8_u8)]).prop_map(
            move |((is_optional, is_excluded), default, cells)| {
                let default = default.filter(|_| kind != T::Binary);
                let column = ColumnSchema::new("", kind.clone(), is_optional);
                (ColumnSchema { default, is_excluded, ..column }, cells)
            },
        )
    })
}

fn row(columns: &[Column], image: usize, has_schema: bool) -> Vec<Cell<'_>> {
    let cells = columns.iter().enumerate().map(|(index, (column, cells))| {
        let (text, choice) = &cells[image];
        match choice {
            // The first column is the key.
            _ if index == 0 && column.logical_type != T::Binary => Cell::Text(text),
            0 if column.is_optional => Cell::Null,
            // Without a schema the direct path may omit a required column, and a struct may not.
            1 if index > 0 && (column.is_optional || has_schema) => Cell::Absent,
            2 if index > 0 && can_be_unchanged(&column.logical_type, has_schema) => Cell::Unchanged,
            _ if column.logical_type == T::Binary => Cell::Bytes(text.as_bytes()),
            _ => Cell::Text(text),
        }
    });
    cells.collect()
}

/// Returns true if the test may mark a value of this type as unchanged.
///
/// Databases omit only long values, such as text. With Debezium's value formats (`has_modes`),
/// every type has a substitute and is allowed.
fn can_be_unchanged(kind: &T, has_modes: bool) -> bool {
    has_modes || matches!(kind, T::Text | T::Binary | T::Json | T::VariableDecimal)
}

fn converter(schemas_enable: bool) -> JsonConverter {
    let options =
        JsonOptions { schemas_enable, replace_null_with_default: false, ..Default::default() };
    JsonConverter::new(options).unwrap()
}

fn converted(values: &SchemaAndValue, has_schema: bool) -> Bytes {
    converter(has_schema).from_connect(values.schema.as_ref(), &values.value).unwrap().unwrap()
}

/// Returns the paths of a document's members that are not null.
fn members(json: &Value) -> Vec<String> {
    let members_of = |(name, value): (&String, &Value)| {
        let inner = members(value).into_iter().map(|inner| format!("{name}.{inner}"));
        inner.chain((!value.is_null()).then(|| name.clone())).collect::<Vec<_>>()
    };
    let mut all: Vec<_> = json.as_object().into_iter().flatten().flat_map(members_of).collect();
    all.sort();
    all
}

/// Asserts that the directly encoded JSON in `direct` decodes to `values` and has no extra members.
fn assert_same(direct: Option<&Bytes>, values: Option<&SchemaAndValue>, has_schema: bool) {
    assert_eq!(direct.is_some(), values.is_some());
    let (Some(direct), Some(values)) = (direct, values) else { return };
    let parse = |bytes: &[u8]| serde_json::from_slice::<Value>(bytes).unwrap();
    let (mut direct, expected) = (parse(direct), parse(&converted(values, true)));
    if !has_schema {
        direct = serde_json::json!({"schema": expected["schema"], "payload": direct});
    }
    assert_eq!(direct["schema"], expected["schema"]);
    assert_eq!(members(&direct["payload"]), members(&expected["payload"]));
    assert_eq!(&converter(true).to_connect(Some(direct.to_string().as_bytes())).unwrap(), values);
}

fn table(columns: Vec<ColumnSchema>, key: Key) -> TableSchema {
    TableSchema::new(["db", "s\u{1F600}", "t"], "shop.s.t".into(), 1, columns, key)
}

proptest! {
    #![proptest_config(highwater_testkit::config(400))]

    #[test]
    fn both_paths_encode_a_change_alike(
        mut columns in prop::collection::vec(column(), 1..8),
        modes in prop::option::weighted(0.8, modes()),
        key in select(vec![Key::Columns(vec![0]), Key::RowId, Key::None]),
        route in select(&[Route::Trail, Route::PerTable { tombstones: true }]),
        (op, time_us, table_order) in (0..9_usize, 0..1_i64 << 52, prop::option::of(1..9_u64)),
    ) {
        for (index, (column, _)) in columns.iter_mut().enumerate() {
            column.name = format!("c{index} \"é");
        }
        let key_schema = modes.is_some_and(|modes| modes.key_schema);
        let value_schema = modes.is_some_and(|modes| modes.value_schema);
        let (old, new) = (row(&columns, 0, value_schema), row(&columns, 1, value_schema));
        let (old, after) = (&old[..], &new[..]);
        let update = |before, key_changed| Op::Update { before, after, key_changed };
        let ops = [
            Op::Create(after),
            Op::Delete(old),
            update(None, false),
            update(Some(old), false),
            update(Some(old), true),
            Op::Truncate,
            // Only a trail has these, and a trail has no value modes.
            Op::Ddl { statement: "ALTER", is_inferred: time_us % 2 == 0, change: None },
            Op::Gap { code: "CODE", what: "a cause" },
            Op::SnapshotEnd("7"),
        ];
        let op = ops[if modes.is_some() { op % 6 } else { op }];
        let table = &table(columns.iter().map(|(column, _)| column.clone()).collect(), key);
        let origin = Origin {
            xid: Some("9"),
            time_us,
            table_order,
            sequence: table_order.map(|order| (order, 7)),
            snapshot: (time_us % 3 == 0).then_some(SnapshotMark::Last),
            ..Origin::default()
        };
        let (row_id, now_us) = (Some("AAA"), time_us + 1);
        let change = Change { op, table, row_id, origin, source: Source, now_us };

        let direct = route.messages(&mut JsonEncoder::new(format(modes)), &change).unwrap();
        let values = route.messages(&mut ValuesEncoder::new(format(modes)), &change).unwrap();
        for (direct, values) in direct.iter().zip(&values) {
            prop_assert_eq!(direct.is_some(), values.is_some());
            let (Some(direct), Some(values)) = (direct, values) else { continue };
            prop_assert_eq!(&direct.states, &values.states);
            assert_same(direct.value.as_ref(), values.value.as_ref(), value_schema);
            assert_same(direct.key.as_ref(), values.key.as_ref(), key_schema);
            assert_same(direct.other_key.as_ref(), values.other_key.as_ref(), key_schema);
            if modes.is_some() {
                // A key's bytes choose its partition.
                let key = values.key.as_ref().map(|key| converted(key, key_schema));
                prop_assert_eq!(&direct.key, &key);
            }
        }
    }
}

#[test]
fn the_values_path_rejects_a_value_that_does_not_fit_its_schema() {
    let table = table(vec![ColumnSchema::new("n", T::Int16, false)], Key::Columns(vec![0]));
    for cell in [Cell::Null, Cell::Text("70000")] {
        let key = ValuesEncoder::new(format(None)).key(&table, &[cell][..], None);
        assert_eq!(key, Err(ValueError::SchemaMismatch("n".to_owned())));
    }
}

#[test]
fn the_direct_path_keeps_the_released_bytes_of_a_column_name() {
    let modes = modes().new_tree(&mut TestRunner::deterministic()).unwrap().current();
    let format = format(Some(ValueModes { key_schema: false, ..modes }));
    let table = table(vec![ColumnSchema::new("k😀\u{8}", T::Text, false)], Key::Columns(vec![0]));
    let key = JsonEncoder::new(format).key(&table, &[Cell::Text("😀\u{8}")][..], None);
    assert_eq!(key.unwrap().unwrap(), r#"{"k😀\u0008":"\uD83D\uDE00\b"}"#);
}
