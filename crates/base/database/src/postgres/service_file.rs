//! Finds a service in libpq's connection service file, `~/.pg_service.conf`.

/// Returns the parameters of the first section named `service`, or `None` if there is no such
/// section. Quotes and `#` are part of a value.
///
/// # Errors
/// Names the line that is not `NAME=VALUE`, without quoting it.
pub(crate) fn find(text: &str, service: &str) -> Result<Option<Vec<(String, String)>>, String> {
    let lines = text.lines().flat_map(|line| line.split('\r')).map(str::trim).zip(1_usize..);
    let mut lines = lines.filter(|(line, _)| !line.is_empty() && !line.starts_with('#'));
    let header = format!("[{service}]");
    if !lines.any(|(line, _)| line.starts_with(&header)) {
        return Ok(None);
    }

    let parameter = |(line, number): (&str, usize)| match line.split_once('=') {
        Some((name, value)) if !name.starts_with("ldap") => {
            // libpq rejects a space before the = sign, and keeps one after it.
            let value = if name.ends_with(' ') { value.trim_start() } else { value };
            Ok((name.trim_end().to_owned(), value.to_owned()))
        }
        _ => Err(format!("line {number} is not NAME=VALUE")),
    };
    let section = lines.take_while(|(line, _)| !line.starts_with('['));
    section.map(parameter).collect::<Result<_, _>>().map(Some)
}
