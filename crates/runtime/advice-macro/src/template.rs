//! Splits the source text of a format string into text, placeholders and tags.

/// The tags that mark a step. Each is also the name of a constructor of `Advice`.
const TAGS: [&str; 2] = ["command", "sql"];

pub(crate) enum Segment<'a> {
    /// Text as it is written in a string literal, with its escapes.
    Text(String),
    /// `{name:format}`. Both parts can be empty.
    Placeholder {
        name: &'a str,
        format: &'a str,
    },
    Open(&'static str),
    Close(&'static str),
}

pub(crate) fn segments(mut source: &str) -> Result<Vec<Segment<'_>>, &'static str> {
    let mut segments = Vec::new();
    let mut text = String::new();
    while !source.is_empty() {
        let (segment, rest) = next_segment(source)?;
        source = rest;
        match segment {
            Segment::Text(more) => text += &more,
            other => segments.extend([Segment::Text(std::mem::take(&mut text)), other]),
        }
    }

    segments.push(Segment::Text(text));
    segments.retain(|segment| !matches!(segment, Segment::Text(text) if text.is_empty()));
    Ok(segments)
}

/// Returns the placeholder, tag or character with which `source` starts, and the rest.
fn next_segment(source: &str) -> Result<(Segment<'_>, &str), &'static str> {
    for (doubled, brace) in [("{{", "{"), ("}}", "}")] {
        if let Some(rest) = source.strip_prefix(doubled) {
            return Ok((Segment::Text(brace.to_owned()), rest));
        }
    }
    for tag in TAGS {
        if let Some(rest) = source.strip_prefix(&format!("<{tag}>")) {
            return Ok((Segment::Open(tag), rest));
        }
        if let Some(rest) = source.strip_prefix(&format!("</{tag}>")) {
            return Ok((Segment::Close(tag), rest));
        }
    }
    if source.starts_with(r"\u{") {
        return Err("advice! needs the character itself instead of a Unicode escape");
    }
    if let Some(opened) = source.strip_prefix('{') {
        let (inner, rest) = opened.split_once('}').ok_or("advice! has an unmatched brace")?;
        let (name, format) = inner.split_once(':').unwrap_or((inner, ""));
        return Ok((Segment::Placeholder { name, format }, rest));
    }

    let (character, rest) = source.split_at(source.ceil_char_boundary(1));
    Ok((Segment::Text(character.to_owned()), rest))
}
