//! Searches for keys, one page at a time.

use std::collections::HashMap;

use highwater_keyed_sink::keyed::{IdFormat, IdPage};
use redis::Cmd;

use crate::connection::Connection;
use crate::error::Result;

/// The cursor that begins a search, and that the server returns at its end.
const START: &str = "0";

/// The keys that the server examines for one page, while its other clients wait.
const KEYS_PER_PAGE: usize = 2000;

/// Returns keys of any type that start with `prefix`.
pub(crate) async fn keys(
    connection: &mut Connection,
    prefix: &str,
    cursor: Option<&str>,
) -> Result<IdPage> {
    page(connection, &scan_command(prefix, cursor)).await
}

/// Returns keys that start with `prefix` and hold strings. The sink writes no other type.
pub(crate) async fn strings(
    connection: &mut Connection,
    prefix: &str,
    cursor: Option<&str>,
) -> Result<IdPage> {
    page(connection, scan_command(prefix, cursor).arg("TYPE").arg("string")).await
}

/// Returns members of a set.
pub(crate) async fn members(
    connection: &mut Connection,
    set: &str,
    cursor: Option<&str>,
) -> Result<IdPage> {
    let mut command = redis::cmd("SSCAN");
    command.arg(set).arg(cursor.unwrap_or(START)).arg("COUNT").arg(KEYS_PER_PAGE);
    page(connection, &command).await
}

/// Looks for a key of a given form. A stopped table repeats its search every few seconds, so each search
/// begins with the page that had the last match.
#[derive(Clone, Default)]
pub(crate) struct KeyFinder {
    /// The cursor of that page, by prefix.
    cursors: HashMap<String, String>,
}

impl KeyFinder {
    /// Returns a key of any type that has this form, if there is one.
    pub(crate) async fn first_match(
        &mut self,
        connection: &mut Connection,
        ids: &IdFormat,
    ) -> Result<Option<String>> {
        let prefix = ids.prefix();
        if let Some(cursor) = self.cursors.get(prefix) {
            let page = keys(connection, prefix, Some(cursor)).await?;
            if let Some(key) = page.ids.into_iter().find(|key| ids.matches(key)) {
                return Ok(Some(key));
            }
        }

        let mut cursor = START.to_owned();
        loop {
            let page = keys(connection, prefix, Some(&cursor)).await?;
            if let Some(key) = page.ids.into_iter().find(|key| ids.matches(key)) {
                self.cursors.insert(prefix.to_owned(), cursor);
                return Ok(Some(key));
            }
            let Some(next) = page.next else { return Ok(None) };
            cursor = next;
        }
    }
}

fn scan_command(prefix: &str, cursor: Option<&str>) -> Cmd {
    let mut command = redis::cmd("SCAN");
    command.arg(cursor.unwrap_or(START)).arg("MATCH").arg(prefix_pattern(prefix));
    command.arg("COUNT").arg(KEYS_PER_PAGE);
    command
}

async fn page(connection: &mut Connection, command: &Cmd) -> Result<IdPage> {
    let (cursor, keys): (String, Vec<Vec<u8>>) = connection.query(command).await?;
    // No template produces a key that is not UTF-8.
    let ids = keys.into_iter().filter_map(|key| String::from_utf8(key).ok()).collect();
    Ok(IdPage::new(ids, (cursor != START).then_some(cursor)))
}

/// Returns the glob pattern of all keys that start with `prefix`.
fn prefix_pattern(prefix: &str) -> String {
    let mut pattern = String::new();
    for character in prefix.chars() {
        if matches!(character, '*' | '?' | '[' | ']' | '\\') {
            pattern.push('\\');
        }
        pattern.push(character);
    }
    pattern + "*"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_is_matched_literally() {
        assert_eq!(prefix_pattern(r"a[1]*?\:"), r"a\[1\]\*\?\\:*");
    }
}
