//! Fuzz targets (rule T5), one function per parser, run by `testing/fuzz`. Each accepts arbitrary
//! bytes. A panic or disproportionate memory use is a bug.

use std::collections::BTreeMap;

use serde_json::value::RawValue;

use crate::{
    ColumnStates, ConfigDef, ConfigKey, GenerationMark, Hw, Importance, JsonScanner, KeyType,
    SourceOffset, TableDescription, Tail,
};

/// A fuzz target's name and function.
pub type FuzzEntry = (&'static str, fn(&[u8]));

/// All fuzz targets of this crate.
pub const ENTRIES: &[FuzzEntry] = &[
    ("hw-header", hw),
    ("states-header", states),
    ("tail-header", tail),
    ("generation-header", generation),
    ("source-offset", offset),
    ("table-description", table),
    ("connector-config", config),
    ("json-scanner", json),
];

fn hw(input: &[u8]) {
    let Ok(hw) = Hw::decode(input) else { return };
    assert!(matches!(Hw::decode(&hw.encode()), Ok(again) if again == hw), "{hw:?}");
    let _ = hw.record_id().to_string();
}

/// Checks that the scanner accepts the same values as `serde_json`, and reads them alike.
fn json(input: &[u8]) {
    let Ok(text) = str::from_utf8(input.trim_ascii()) else { return };
    let mut scanner = JsonScanner(text);
    let string = scanner.string::<String, String>().filter(|_| scanner.0.is_empty());
    assert_eq!(string, serde_json::from_str::<String>(text).ok());

    let is_valid = serde_json::from_str::<&RawValue>(text).is_ok();
    assert_eq!(JsonScanner(text).literal() == Some(text), is_valid);

    let mut scanner = JsonScanner(text);
    if let Some(number) = scanner.number::<u64>()
        && scanner.0.is_empty()
    {
        assert_eq!(Some(number), serde_json::from_str::<u64>(text).ok());
    }

    json_object(text, is_valid);
}

/// Checks that the scanner splits an object into the same members as `serde_json`.
fn json_object(text: &str, is_valid: bool) {
    let mut scanner = JsonScanner(text);
    let mut members = BTreeMap::new();
    let outcome = scanner.object(|value, name| {
        members.insert(name, value.literal()?);
        Some(())
    });
    if outcome.is_none() {
        assert_eq!(scanner.0, text);
        return;
    }

    assert_eq!(scanner.0.is_empty(), is_valid);
    if is_valid {
        let parsed = serde_json::from_str::<BTreeMap<&str, &RawValue>>(text).unwrap_or_default();
        let expected: BTreeMap<&str, &str> =
            parsed.into_iter().map(|(name, value)| (name, value.get())).collect();
        assert_eq!(members, expected);
    }
}

fn states(input: &[u8]) {
    let Ok(states) = ColumnStates::decode(input) else { return };
    assert!(matches!(ColumnStates::decode(&states.encode()), Ok(again) if again == states));
}

fn tail(input: &[u8]) {
    let Ok(tail) = Tail::decode(input) else { return };
    assert!(matches!(Tail::decode(&tail.encode()), Ok(again) if again == tail));
}

fn generation(input: &[u8]) {
    let Some(mark) = GenerationMark::decode(input) else { return };
    assert_eq!(GenerationMark::decode(&mark.encode()), Some(mark));
}

fn offset(input: &[u8]) {
    let Ok(offset) = serde_json::from_slice::<SourceOffset>(input) else { return };
    let text = serde_json::to_vec(&offset).unwrap_or_default();
    assert!(matches!(serde_json::from_slice::<SourceOffset>(&text), Ok(again) if again == offset));
    let _ = (offset.text("lsn"), offset.number("event_index"));
}

fn table(input: &[u8]) {
    let Ok(table) = serde_json::from_slice::<TableDescription>(input) else { return };
    let text = serde_json::to_vec(&table).unwrap_or_default();
    let again = serde_json::from_slice::<TableDescription>(&text);
    assert!(matches!(again, Ok(again) if again == table));
    let _ = table.key_columns().count();
}

/// Validates a configuration against a definition with one key of each type.
fn config(input: &[u8]) {
    let Ok(values) = serde_json::from_slice::<BTreeMap<String, String>>(input) else { return };
    let types = [
        ("text", KeyType::String),
        ("secret", KeyType::Password),
        ("int", KeyType::Int { min: 1, max: 100 }),
        ("flag", KeyType::Boolean),
        ("list", KeyType::List),
        ("choice", KeyType::Choice(&["", "one", "two"])),
    ];
    let key = |(name, kind): (&'static str, _)| {
        let default = if name == "int" {
            "1"
        } else if name == "flag" {
            "true"
        } else {
            ""
        };
        ConfigKey::new(name, kind, Some(default), Importance::Low, "")
    };
    match ConfigDef::new(types.map(key).to_vec()).parse(&values, &[]) {
        Ok(config) => {
            assert!((1..=100).contains(&config.int("int")));
            let _ = (config.text("text"), config.flag("flag"), config.list("list"));
        }
        Err(problems) => assert!(!problems.is_empty()),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    /// A string with valid and invalid escapes, and halves of surrogate pairs.
    const STRING: &str = r#""([aé\n]|\\["\\/bfnrtx]|\\u(d83d|DE00|00e9|0000|\+123|12)){0,4}"?"#;
    /// A number that may be malformed or too large.
    const NUMBER: &str = r"-?([0-9]{0,2}|[0-9]{19,21})(\.[0-9]?)?([eE][-+]?[0-9]?)?";

    proptest! {
        #![proptest_config(highwater_testkit::config(2_000))]

        #[test]
        fn the_scanner_agrees_with_the_parser(
            value in prop_oneof![STRING, NUMBER, r"true|false|null|nul|\[1,?\]"],
        ) {
            super::json(value.as_bytes());
            super::json(format!(r#"{{"a":{value},"b":1}}"#).as_bytes());
        }
    }
}
