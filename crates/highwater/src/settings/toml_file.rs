//! Reads the server's TOML file into flat keys, such as `kafka.listen`.

use super::Values;

/// Parses TOML text into flat keys and values. An error message never quotes a value from the file.
pub(super) fn read(text: &str) -> Result<Values, String> {
    let text: Vec<String> = text.lines().map(with_lower_case_boolean).collect();
    let text = text.join("\n");
    let table = text.parse().map_err(|error| syntax_error(&text, &error))?;
    let mut values = Values::new();
    flatten("", table, &mut values)?;
    Ok(values)
}

/// Lowercases a boolean value in a line. TOML accepts only `true` and `false`, but `True` and
/// `FALSE` cannot mean anything else.
fn with_lower_case_boolean(line: &str) -> String {
    let Some((key, rest)) = line.split_once('=') else { return line.to_owned() };
    let value = rest.split('#').next().unwrap_or_default().trim().to_ascii_lowercase();
    if value == "true" || value == "false" { format!("{key}= {value}") } else { line.to_owned() }
}

fn syntax_error(text: &str, error: &toml::de::Error) -> String {
    let before = text.get(..error.span().map_or(0, |span| span.start)).unwrap_or_default();
    let number = before.matches('\n').count();
    let line = text.lines().nth(number).unwrap_or_default();
    let key = line.split_once('=').map(|(key, _)| format!(", key {}", key.trim()));
    let hint = match line.contains('\\') {
        true => r"; write a backslash as \\, or put the value in single quotes",
        false => "",
    };
    format!("line {}{}: {}{hint}", number + 1, key.unwrap_or_default(), error.message())
}

fn flatten(prefix: &str, table: toml::Table, values: &mut Values) -> Result<(), String> {
    for (name, value) in table {
        let key = format!("{prefix}{name}");
        if let toml::Value::Table(inner) = value {
            flatten(&format!("{key}."), inner, values)?;
            continue;
        }
        let text =
            text(&value).ok_or_else(|| format!("{key} must be one value or a list of strings"))?;
        if values.insert(key.clone(), text.clone()).is_some_and(|earlier| earlier != text) {
            return Err(format!("{key} is repeated with another value; keep only one"));
        }
    }
    Ok(())
}

fn text(value: &toml::Value) -> Option<String> {
    match value {
        toml::Value::String(text) => Some(text.clone()),
        toml::Value::Array(items) => {
            let items: Option<Vec<&str>> = items.iter().map(toml::Value::as_str).collect();
            items.map(|items| items.join(","))
        }
        other => Some(other.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn booleans_have_any_case_and_lines_any_ending() {
        let values =
            read("a = True # why\r\n[b]\r\nc = \"True\"\r\nd = [\"x\", \"y\"]\r\n").unwrap();
        assert_eq!([&values["a"], &values["b.c"], &values["b.d"]], ["true", "True", "x,y"]);
    }

    #[test]
    fn an_error_names_the_line_the_key_and_the_cause() {
        for (text, expected) in [
            ("a = 1\na = 2", ["line 2, key a", "duplicate"]),
            ("\ndata_dir = \"C:\\s3cret\"", ["line 2, key data_dir", "backslash"]),
            ("\"a.b\" = 1\n[a]\nb = 2", ["a.b", "repeated"]),
        ] {
            let error = read(text).unwrap_err();
            assert!(expected.iter().all(|it| error.contains(it)), "{error}");
            assert!(!error.contains("s3cret"), "{error}");
        }
    }
}
