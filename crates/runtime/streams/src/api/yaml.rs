//! Converts JSON to block-style YAML.
//!
//! Scalar values are written in JSON syntax, which is also valid YAML 1.2. Keys are quoted as in
//! JSON unless they are plain words.

use serde_json::Value;

/// Renders a JSON object as a YAML document.
pub(crate) fn document(value: &Value) -> String {
    let mut text = "---".to_owned();
    write(&mut text, value, 0);
    // JSON allows these characters unescaped in a string. YAML rejects them or reads them as line
    // breaks.
    let escaped = |c| match c {
        '\u{7f}'..='\u{9f}' | '\u{fffe}' | '\u{ffff}' => format!("\\u{:04x}", u32::from(c)),
        _ => c.to_string(),
    };
    (text + "\n").chars().map(escaped).collect()
}

fn write(text: &mut String, value: &Value, depth: usize) {
    let members: Vec<(String, &Value)> = match value {
        Value::Object(members) if !members.is_empty() => {
            members.iter().map(|(name, value)| (key(name) + ":", value)).collect()
        }
        Value::Array(items) if items.iter().any(Value::is_object) => {
            items.iter().map(|item| ("-".to_owned(), item)).collect()
        }
        plain => return text.push_str(&format!(" {plain}")),
    };
    for (head, value) in members {
        text.push_str(&format!("\n{}{head}", "  ".repeat(depth)));
        write(text, value, depth + 1);
    }
}

fn key(name: &str) -> String {
    // Without quotes, a YAML parser can read these as null or as a boolean.
    const RESERVED_WORDS: [&str; 10] =
        ["", "null", "true", "false", "yes", "no", "on", "off", "y", "n"];
    let is_word = name.bytes().all(|byte| byte.is_ascii_alphabetic() || b"_$".contains(&byte));
    let is_plain = is_word && !RESERVED_WORDS.contains(&name.to_lowercase().as_str());
    if is_plain { name.to_owned() } else { Value::from(name).to_string() }
}
