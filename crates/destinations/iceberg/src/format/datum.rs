//! Conversions between the fields of manifests and Avro values.

use std::collections::BTreeMap;

use highwater_connect_data::Value;

pub(super) trait Datum: Sized {
    fn to_value(&self) -> Value;
    fn from_value(value: &Value) -> Option<Self>;
}

impl Datum for i64 {
    fn to_value(&self) -> Value {
        Value::Int64(*self)
    }

    fn from_value(value: &Value) -> Option<Self> {
        match value {
            Value::Int32(number) => Some((*number).into()),
            Value::Int64(number) => Some(*number),
            _ => None,
        }
    }
}

impl Datum for i32 {
    fn to_value(&self) -> Value {
        Value::Int32(*self)
    }

    fn from_value(value: &Value) -> Option<Self> {
        i64::from_value(value)?.try_into().ok()
    }
}

impl Datum for String {
    fn to_value(&self) -> Value {
        Value::text(self.as_str())
    }

    fn from_value(value: &Value) -> Option<Self> {
        if let Value::String(text) = value { Some(text.to_string()) } else { None }
    }
}

impl Datum for Vec<u8> {
    fn to_value(&self) -> Value {
        Value::Bytes(self.clone().into())
    }

    fn from_value(value: &Value) -> Option<Self> {
        if let Value::Bytes(bytes) = value { Some(bytes.to_vec()) } else { None }
    }
}

impl<T: Datum> Datum for Option<T> {
    fn to_value(&self) -> Value {
        self.as_ref().map_or(Value::Null, T::to_value)
    }

    fn from_value(value: &Value) -> Option<Self> {
        if value.is_null() { Some(None) } else { T::from_value(value).map(Some) }
    }
}

impl<T: Datum> Datum for Vec<T> {
    fn to_value(&self) -> Value {
        optional_array(self.iter().map(T::to_value).collect())
    }

    fn from_value(value: &Value) -> Option<Self> {
        elements(value)?.iter().map(T::from_value).collect()
    }
}

/// Iceberg stores a map with integer keys as an array of records.
impl<T: Datum> Datum for BTreeMap<i32, T> {
    fn to_value(&self) -> Value {
        let entries = self.iter().map(|(key, value)| vec![key.to_value(), value.to_value()]);
        optional_array(entries.map(Value::array).collect())
    }

    fn from_value(value: &Value) -> Option<Self> {
        let entry = |element: &Value| {
            let Value::Struct(entry) = element else { return None };
            Some((i32::from_value(entry.get("key")?)?, T::from_value(entry.get("value")?)?))
        };
        elements(value)?.iter().map(entry).collect()
    }
}

fn optional_array(values: Vec<Value>) -> Value {
    if values.is_empty() { Value::Null } else { Value::array(values) }
}

fn elements(value: &Value) -> Option<&[Value]> {
    match value {
        Value::Null => Some(&[]),
        Value::Array(values) => Some(values),
        _ => None,
    }
}
