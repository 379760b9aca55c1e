//! Reads the client options in a MySQL option file, such as `~/.my.cnf`.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use crate::settings::Client;

/// The groups that the `mysql` and `mariadb` clients read.
const GROUPS: [&str; 5] = ["client", "mysql", "client-server", "client-mariadb", "mariadb-client"];

/// The limit on the files that one option file includes, directly or indirectly.
const MAX_FILES: usize = 64;

/// A line of an option file that concerns a client.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Line {
    /// An option with its value. The value is `None` for an option without `=`.
    Option { name: String, value: Option<String> },
    /// An `!include` directive.
    File(PathBuf),
    /// An `!includedir` directive.
    Folder(PathBuf),
}

/// Parses a MySQL option file. Returns its include directives and the options in the client groups,
/// such as `[client]`.
pub(crate) fn parse(text: &str) -> Vec<Line> {
    let mut lines = Vec::new();
    let mut is_client = false;
    for line in text.split(['\n', '\r']).map(str::trim) {
        if let Some(folder) = line.strip_prefix("!includedir") {
            lines.push(Line::Folder(folder.trim().into()));
        } else if let Some(file) = line.strip_prefix("!include") {
            lines.push(Line::File(file.trim().into()));
        } else if let Some(header) = line.strip_prefix('[') {
            let group = header.split(']').next().unwrap_or_default().trim();
            is_client = GROUPS.iter().any(|known| known.eq_ignore_ascii_case(group));
        } else if is_client && !line.is_empty() && !line.starts_with(['#', ';']) {
            let line = without_comment(line);
            let name = line.split('=').next().unwrap_or_default().trim();
            let name = name.trim_start_matches("loose-").trim_start_matches("loose_").to_owned();
            let value = line.split_once('=').map(|(_, value)| unescaped(value.trim()));
            lines.push(Line::Option { name, value });
        }
    }
    lines
}

/// Removes the comment that a `#` outside quotes begins.
fn without_comment(line: &str) -> &str {
    let mut quote = None;
    let mut is_escaped = false;
    for (at, letter) in line.char_indices() {
        match letter {
            '#' if quote.is_none() => return &line[..at],
            '\'' | '"' if !is_escaped && quote.is_none() => quote = Some(letter),
            _ if !is_escaped && quote == Some(letter) => quote = None,
            _ => {}
        }
        is_escaped = quote.is_some() && letter == '\\' && !is_escaped;
    }
    line
}

/// Removes the quotes around a value, and replaces its escape sequences.
fn unescaped(value: &str) -> String {
    let inside = |quote: char| value.strip_prefix(quote)?.strip_suffix(quote);
    let mut letters = inside('"').or_else(|| inside('\'')).unwrap_or(value).chars();
    let mut text = String::new();
    while let Some(letter) = letters.next() {
        match (letter == '\\').then(|| letters.next()).flatten() {
            None => text.push(letter),
            Some('n') => text.push('\n'),
            Some('t') => text.push('\t'),
            Some('r') => text.push('\r'),
            Some('b') => text.push('\x08'),
            Some('s') => text.push(' '),
            Some(literal @ ('"' | '\'' | '\\')) => text.push(literal),
            Some(other) => text.extend([letter, other]),
        }
    }
    text
}

/// Returns the client options of a file and of the files that it includes, in order. A file that
/// cannot be used adds a sentence to `warnings`.
pub(super) fn read(
    client: Client<'_>,
    file: PathBuf,
    warnings: &mut Vec<String>,
) -> Vec<(String, Option<String>)> {
    // This is a stack, so lines are pushed in reverse order.
    let mut pending = vec![Line::File(file)];
    let mut options = Vec::new();
    let mut files = 0;
    while let Some(line) = pending.pop() {
        files += usize::from(!matches!(line, Line::Option { .. }));
        match line {
            Line::Option { name, value } => options.push((name, value)),
            _ if files > MAX_FILES => {}
            Line::File(file) => match read_text(client, &file) {
                Ok(text) => pending.extend(parse(&text).into_iter().rev()),
                Err(warning) => warnings.push(warning),
            },
            Line::Folder(folder) => {
                let entries = folder.read_dir().into_iter().flatten().flatten();
                let mut paths: Vec<_> = entries.map(|entry| entry.path()).collect();
                paths.retain(|path| path.extension().is_some_and(|ending| ending == "cnf"));
                paths.sort();
                pending.extend(paths.into_iter().rev().map(Line::File));
            }
        }
    }
    options
}

/// Reads an option file. A world-writable file is an error, and a missing one is empty.
fn read_text(client: Client<'_>, file: &Path) -> Result<String, String> {
    if file.metadata().is_ok_and(|found| found.is_file() && found.permissions().mode() & 0o002 != 0)
    {
        let file = file.display();
        return Err(format!(
            "{file} is ignored, because anyone can change it; run chmod 600 {file}"
        ));
    }
    Ok(client.read(file)?.unwrap_or_default())
}
