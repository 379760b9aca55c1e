//! Finds a password in libpq's password file, `~/.pgpass`.

/// Returns the password of the first line that matches the host, port, database and user in
/// `wanted`.
///
/// A line is `HOST:PORT:DATABASE:USER:PASSWORD`. A `*` matches anything, and a backslash escapes the
/// next character.
pub(crate) fn find(text: &str, wanted: [&str; 4]) -> Option<String> {
    text.split(['\n', '\r']).filter(|line| !line.starts_with('#')).find_map(|mut line| {
        for part in wanted {
            let (value, rest) = field(line);
            if value != part && !line.starts_with("*:") {
                return None;
            }
            line = rest?;
        }
        Some(field(line).0)
    })
}

/// Returns the first field, and the text after its colon if it ends with one.
fn field(line: &str) -> (String, Option<&str>) {
    let mut value = String::new();
    let mut letters = line.chars();
    while let Some(letter) = letters.next() {
        match letter {
            ':' => return (value, Some(letters.as_str())),
            '\\' => value.push(letters.next().unwrap_or(letter)),
            _ => value.push(letter),
        }
    }
    (value, None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_matching_line_counts() {
        let text =
            "#*:*:*:*:no\r\ndb:1:*:u\r\n\\*:*:*:*:no\n\\:\\:1:1:*:u:a\\:b\\\\ :x\r\n*:*:*:u:last";
        assert_eq!(find(text, ["::1", "1", "d", "u"]).unwrap(), r"a:b\ ");
        assert_eq!(find(text, ["db", "1", "d", "u"]).unwrap(), "last");
        assert_eq!(find(text, ["db", "1", "d", "other"]), None);
    }
}
