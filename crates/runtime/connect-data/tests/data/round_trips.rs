//! Property tests that values survive serialization and deserialization unchanged.

use std::collections::BTreeMap;

use highwater_connect_data::{
    AvroSchema, DateFormat, Decimal, DecimalFormat, JsonConverter, JsonOptions, Logical,
    PlainConverter, Schema, SchemaAndValue, Struct, Type, Value, infer, text,
};
use proptest::prelude::*;

fn scalar() -> impl Strategy<Value = SchemaAndValue> {
    prop_oneof![
        any::<bool>().prop_map(|value| SchemaAndValue::of(Type::Boolean, Value::Boolean(value))),
        any::<i8>().prop_map(|value| SchemaAndValue::of(Type::Int8, Value::Int8(value))),
        any::<i16>().prop_map(|value| SchemaAndValue::of(Type::Int16, Value::Int16(value))),
        any::<i32>().prop_map(|value| SchemaAndValue::of(Type::Int32, Value::Int32(value))),
        any::<i64>().prop_map(|value| SchemaAndValue::of(Type::Int64, Value::Int64(value))),
        any::<u32>().prop_map(|bits| SchemaAndValue::of(
            Type::Float32,
            Value::Float32(f32::from_bits(bits))
        )),
        any::<u64>().prop_map(|bits| SchemaAndValue::of(
            Type::Float64,
            Value::Float64(f64::from_bits(bits))
        )),
        any::<String>().prop_map(|value| SchemaAndValue::of(Type::String, Value::text(value))),
        any::<Vec<u8>>()
            .prop_map(|value| SchemaAndValue::of(Type::Bytes, Value::Bytes(value.into()))),
        (any::<i128>(), -20..40).prop_map(|(unscaled, scale)| {
            let decimal = Decimal { unscaled: unscaled.into(), scale };
            SchemaAndValue::of(Logical::decimal(scale), decimal.into())
        }),
        any::<i64>()
            .prop_map(|ms| SchemaAndValue::of(Logical::Timestamp.schema(), Value::Moment(ms))),
        any::<i32>().prop_map(|days| {
            SchemaAndValue::of(Logical::Date.schema(), Value::Moment(i64::from(days) * 86_400_000))
        }),
    ]
}

fn any_value() -> impl Strategy<Value = SchemaAndValue> {
    scalar().prop_recursive(4, 32, 5, |inner| {
        prop_oneof![
            prop::collection::vec(("[a-z]{1,4}", inner.clone(), any::<bool>()), 0..5).prop_map(row),
            (inner.clone(), 0..4_usize).prop_map(|(item, count)| {
                let SchemaAndValue { schema, value } = item;
                SchemaAndValue::of(Type::Array(schema), Value::array(vec![value; count]))
            }),
            (scalar(), inner).prop_map(|(key, value)| {
                let kind = Type::Map(key.schema, value.schema);
                SchemaAndValue::of(kind, Value::map([(key.value, value.value)]))
            }),
        ]
    })
}

/// Builds a struct. Fields whose flag is set are optional and null.
fn row(fields: Vec<(String, SchemaAndValue, bool)>) -> SchemaAndValue {
    let fields: BTreeMap<_, _> =
        fields.into_iter().map(|(name, value, null)| (name, (value, null))).collect();
    let schema = Schema::of_fields(fields.iter().map(|(name, (value, null))| {
        (name.as_str(), value.schema.clone().unwrap().optional(*null))
    }));
    let mut row = Struct::new(&schema).unwrap();
    for (name, (value, null)) in fields {
        if !null {
            row.put(&name, value.value).unwrap();
        }
    }
    SchemaAndValue::of(schema, row.into())
}

proptest! {
    #![proptest_config(highwater_testkit::config(256))]

    #[test]
    fn values_round_trip_through_json_with_schema(value in any_value(), numeric in any::<bool>()) {
        let decimal_format = if numeric { DecimalFormat::Numeric } else { DecimalFormat::Base64 };
        let converter = JsonConverter::new(JsonOptions { decimal_format, ..Default::default() }).unwrap();
        let bytes = converter.from_connect(value.schema.as_ref(), &value.value).unwrap();
        let read = converter.to_connect(bytes.as_deref()).unwrap();
        // A numeric decimal loses zeros before an exponent. The comparison with Kafka Connect shows
        // the same behaviour there.
        if !numeric {
            prop_assert_eq!(&read, &value);
        }
        prop_assert_eq!(read.schema, value.schema);
    }

    #[test]
    fn values_round_trip_through_avro(value in any_value()) {
        // Unnamed structs all get the same name in Avro, so no Avro schema exists if two of them
        // have different fields.
        if let Ok(avro) = AvroSchema::of(value.schema.as_ref().unwrap()) {
            let bytes = avro.encode(&value.value).unwrap();
            let again = AvroSchema::parse(avro.text()).unwrap();
            prop_assert_eq!(again.decode(&bytes).unwrap(), value);
        }
    }

    #[test]
    fn avro_decoding_never_panics(bytes in any::<Vec<u8>>(), value in any_value()) {
        if let Ok(avro) = AvroSchema::of(value.schema.as_ref().unwrap()) {
            let _ = avro.decode(&bytes);
        }
    }

    #[test]
    fn decimals_round_trip_through_text(unscaled in any::<i128>(), scale in -40..40_i32) {
        let decimal = Decimal { unscaled: unscaled.into(), scale };
        prop_assert_eq!(decimal.to_string().parse(), Ok(decimal));
    }

    #[test]
    fn plain_converters_never_panic_on_arbitrary_bytes(bytes in any::<Vec<u8>>()) {
        for class in highwater_connect_data::PLAIN_CONVERTERS {
            let _ = PlainConverter::new(class, &BTreeMap::new()).unwrap().to_connect(Some(&bytes.clone().into()));
        }
    }

    #[test]
    fn integers_round_trip_through_header_inference(value in any::<i64>()) {
        let read = infer::parse(&value.to_string());
        prop_assert_eq!(text::of(&read.value).unwrap(), value.to_string());
    }

    #[test]
    fn timestamps_round_trip_through_date_formats(ms in -12_000_000_000_000..253_000_000_000_000_i64) {
        for pattern in ["yyyy-MM-dd'T'HH:mm:ss.SSSXXX", "yyyyMMddHHmmssSSS", "EEEE, d MMMM yyyy hh:mm:ss a.SSS z"] {
            let format = DateFormat::new(pattern).unwrap();
            let text = format.format(ms).unwrap();
            prop_assert_eq!(format.parse(&text), Some(ms), "{}: {}", pattern, text);
        }
    }
}

#[test]
fn nesting_depth_is_bounded() {
    let json =
        JsonConverter::new(JsonOptions { schemas_enable: false, ..Default::default() }).unwrap();
    let deep = "[".repeat(200_000);
    assert!(json.to_connect(Some(deep.as_bytes())).is_err());
    assert_eq!(infer::parse(&deep).value, Value::text(deep.as_str()));
    // Each level that turns out not to be a map is parsed again.
    let again = r#"{"a": "#.repeat(60);
    assert_eq!(infer::parse(&again).value, Value::text(again.as_str()));
    let deep = format!("{}1{}", "[".repeat(5000), "]".repeat(5000));
    assert_eq!(infer::parse(&deep).value, Value::text(deep));
}

#[test]
fn serde_json_private_keys_are_rejected() {
    let json =
        JsonConverter::new(JsonOptions { schemas_enable: false, ..Default::default() }).unwrap();
    assert!(json.to_connect(Some(br#"{"$serde_json::private::Number":"7"}"#)).is_err());
}

#[test]
fn decimals_are_formatted_as_in_java() {
    for (unscaled, scale, text) in [
        (1, 6, "0.000001"),
        (1, 7, "1E-7"),
        (-12, 8, "-1.2E-7"),
        (0, 0, "0"),
        (0, 7, "0E-7"),
        (7, -3, "7E+3"),
        (-1234, 2, "-12.34"),
    ] {
        assert_eq!(Decimal { unscaled: unscaled.into(), scale }.to_string(), text);
    }
}

#[test]
fn required_field_rejects_null_and_other_types() {
    let fields =
        [("id", Schema::from(Type::Int32)), ("name", Schema::new(Type::String).optional(true))];
    let mut row = Struct::new(&Schema::of_fields(fields)).unwrap();
    assert!(row.put("id", Value::Null).is_err());
    assert!(row.put("id", Value::Int64(1)).is_err());
    assert!(row.put("other", Value::Int32(1)).is_err());
    assert!(row.put("name", Value::Null).is_ok());
    assert!(row.validate().is_err());
    assert!(row.put("id", Value::Int32(1)).is_ok());
    assert!(row.validate().is_ok());
}
