//! Converts MySQL's binary JSON format to the text that `SELECT` returns, and applies partial JSON
//! updates.
//!
//! Each value has a type code: 0 and 1 are objects, 2 and 3 arrays, 4 is null, true or false, 5 to 10
//! are integers, 11 is a double, 12 a string, and 15 an opaque SQL value.

use std::borrow::Cow;
use std::fmt::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_database::mysql::reader::{Malformed, Parsed, Reader};

use super::value;

const INVALID: Malformed = Malformed("it is not valid binary JSON");
const PATH_MISMATCH: Malformed = Malformed("a partial JSON update does not fit the old document");

/// Maximum nesting depth of a JSON document. The server's own limit is 100.
const MAX_DEPTH: usize = 110;

/// A value in a binary JSON document. An object or array is parsed into its members only if a
/// partial update changes something inside it.
#[derive(Clone, Debug)]
enum Node<'a> {
    /// An unparsed JSON value: its type code and its binary encoding.
    Stored(u8, &'a [u8]),
    /// A parsed JSON object or array, with its members as key-value pairs. The flag is true for an
    /// object. Array members have empty keys.
    Opened(bool, Vec<(Cow<'a, [u8]>, Self)>),
}

impl<'a> Node<'a> {
    /// Returns the root node of a binary JSON document. An empty document is null, as on the
    /// server.
    fn of(document: &'a [u8]) -> Self {
        document
            .split_first()
            .map_or(Self::Stored(4, &[0]), |(kind, data)| Self::Stored(*kind, data))
    }

    fn open(&mut self) -> Parsed<()> {
        if let Self::Stored(kind @ 0..=3, data) = *self {
            let members =
                members(kind, data)?.map(|read| read.map(|(key, node)| (key.into(), node)));
            *self = Self::Opened(kind < 2, members.collect::<Parsed<_>>()?);
        }
        Ok(())
    }
}

/// Lists the members of an object (type 0 or 1) or an array (2 or 3). The odd types have wide offsets.
fn members(kind: u8, data: &[u8]) -> Parsed<impl Iterator<Item = Parsed<(&[u8], Node<'_>)>>> {
    // Counts, sizes and offsets have 2 or 4 bytes.
    let width = 2 << (kind & 1);
    let mut values = Reader(data);
    let count = values.le(width)? as usize;
    let _size = values.le(width)?;
    // Only an object has key entries. Each is an offset and a length of 2 bytes.
    let mut keys = Reader(values.take(if kind < 2 { count * (width + 2) } else { 0 })?);
    let data_at = move |offset: u64| data.get(offset as usize..).ok_or(INVALID);
    Ok((0..count).map(move |_| {
        let key = if kind < 2 {
            Reader(data_at(keys.le(width)?)?).take(keys.le(2)? as usize)?
        } else {
            &[]
        };
        let member_kind = values.byte()?;
        let entry = values.take(width)?;
        // A literal or an integer that fits is stored in the entry itself, in place of an offset.
        let is_inline = matches!(member_kind, 4..=6) || width == 4 && matches!(member_kind, 7 | 8);
        Ok((
            key,
            Node::Stored(
                member_kind,
                if is_inline { entry } else { data_at(Reader(entry).le(width)?)? },
            ),
        ))
    }))
}

struct Writer<'o> {
    out: &'o mut String,
    /// The maximum length of `out`, in bytes. Without a limit, offsets that point to the same bytes
    /// could produce any amount of text.
    limit: usize,
}

impl Writer<'_> {
    fn node(&mut self, node: &Node<'_>, depth: usize) -> Parsed<()> {
        if depth > MAX_DEPTH || self.out.len() > self.limit {
            return Err(INVALID);
        }

        let is_object = match node {
            Node::Stored(kind @ 4.., data) => return self.scalar(*kind, Reader(data)),
            Node::Stored(kind, _) => *kind < 2,
            Node::Opened(is_object, _) => *is_object,
        };
        self.out.push(if is_object { '{' } else { '[' });
        let start = self.out.len();
        let mut member = |key: &[u8], node: &Node<'_>| {
            self.out.push_str(if self.out.len() > start { ", " } else { "" });
            if is_object {
                self.string(key)?;
                self.out.push_str(": ");
            }
            self.node(node, depth + 1)
        };
        match node {
            Node::Stored(kind, data) => members(*kind, data)?
                .try_for_each(|read| read.and_then(|(key, node)| member(key, &node)))?,
            Node::Opened(_, members) => {
                members.iter().try_for_each(|(key, node)| member(key, node))?
            }
        }
        self.out.push(if is_object { '}' } else { ']' });
        Ok(())
    }

    fn scalar(&mut self, kind: u8, mut data: Reader<'_>) -> Parsed<()> {
        match kind {
            4 => self
                .out
                .push_str(["null", "true", "false"].get(usize::from(data.byte()?)).ok_or(INVALID)?),
            // Integers of 2, 4 and 8 bytes. In each pair of codes, the even one is unsigned.
            5..=10 => {
                value::integer(data.take(2 << ((kind - 5) / 2))?, kind.is_multiple_of(2), self.out)
            }
            11 => double(f64::from_le_bytes(data.array()?), self.out),
            12 => self.string(length_prefixed(&mut data)?)?,
            15 => self.opaque(data.byte()?, Reader(length_prefixed(&mut data)?))?,
            _ => return Err(INVALID),
        }
        Ok(())
    }

    /// Writes an opaque JSON value: an SQL value, such as a date or a decimal, stored inside the
    /// document.
    fn opaque(&mut self, column_type: u8, mut data: Reader<'_>) -> Parsed<()> {
        match column_type {
            // DECIMAL
            246 => {
                let [precision, scale] = data.array()?;
                return value::decimal(data.0, precision, scale, self.out);
            }
            // VAR_STRING
            253 => return self.string(data.0),
            _ => self.out.push('"'),
        }

        match column_type {
            // 10 is DATE, 11 TIME, 7 TIMESTAMP and 12 DATETIME.
            10 => value::date(self.out, value::packed_date(data.le(8)?)),
            11 => value::packed_time(data.le(8)?.cast_signed(), 6, self.out),
            7 | 12 => value::packed_date_time(data.le(8)?, 6, self.out),
            _ => {
                // The server breaks the text into lines.
                let lines: Vec<_> = data.0.chunks(57).map(|line| STANDARD.encode(line)).collect();
                let _ = write!(self.out, "base64:type{column_type}:{}", lines.join(r"\n"));
            }
        }
        self.out.push('"');
        Ok(())
    }

    fn string(&mut self, bytes: &[u8]) -> Parsed<()> {
        let text = str::from_utf8(bytes).map_err(|_| INVALID)?;
        match bytes.iter().any(|byte| matches!(byte, ..0x20 | b'"' | b'\\')) {
            true => self.out.push_str(&serde_json::to_string(text).map_err(|_| INVALID)?),
            false => self.out.extend(["\"", text, "\""]),
        }
        Ok(())
    }
}

/// Reads a length-prefixed byte string. The length is a variable-length integer with seven bits in
/// each byte.
fn length_prefixed<'a>(data: &mut Reader<'a>) -> Parsed<&'a [u8]> {
    let mut length = 0;
    for shift in [0, 7, 14, 21, 28] {
        let byte = data.byte()?;
        length |= usize::from(byte & 0x7F) << shift;
        if byte < 0x80 {
            return data.take(length);
        }
    }
    Err(INVALID)
}

/// Appends a double as the server formats it. An exponent is used for magnitudes below 1e-15, and
/// for whole numbers of at least 1e15.
fn double(number: f64, out: &mut String) {
    let size = number.abs();
    let _ = match (number.fract() == 0.0, size != 0.0 && size < 1e-15) {
        (true, _) if size < 1e15 => write!(out, "{number:.1}"),
        (true, _) | (_, true) => write!(out, "{number:e}"),
        _ => out.write_str(&shortest_with_tie_to_even(number)),
    };
}

/// Returns the shortest decimal text that reads back as `number`.
///
/// A number such as 765294306500695.25 lies halfway between two such texts. The server then ends with the
/// even digit. Rust does so only if it is given the number of decimal places.
fn shortest_with_tie_to_even(number: f64) -> String {
    let shortest = number.to_string();
    let places = shortest.split_once('.').map_or(0, |(_, fraction)| fraction.len());
    let nearest = format!("{number:.places$}");
    // Below a power of two, doubles are closer together, so the nearest text can belong to another one.
    if nearest.parse() == Ok(number) { nearest } else { shortest }
}

fn write_node(node: &Node<'_>, stored: usize, out: &mut String) -> Parsed<()> {
    // `stored` is the size of the binary input.
    let limit = out.len() + 16 * stored + 64;
    Writer { out, limit }.node(node, 0)
}

/// Appends a document as text.
pub(crate) fn write(document: &[u8], out: &mut String) -> Parsed<()> {
    write_node(&Node::of(document), document.len(), out)
}

/// Applies the `edits` of a partial JSON update to a binary JSON document, and returns the result
/// as text.
pub(crate) fn edited(document: &[u8], edits: &[u8]) -> Parsed<String> {
    const REMOVE: u8 = 2;
    let mut root = Node::of(document);
    let mut reader = Reader(edits);
    let mut text = String::new();
    while !reader.is_empty() {
        let operation = reader.byte()?;
        let path =
            str::from_utf8(reader.packed_bytes()?).ok().and_then(|path| path.strip_prefix('$'));
        let new = if operation == REMOVE { None } else { Some(Node::of(reader.packed_bytes()?)) };
        // Operation 0 replaces a value, and 1 inserts one.
        edit(&mut root, path.ok_or(PATH_MISMATCH)?, (operation == 1, new), 0)?;
    }
    write_node(&root, document.len() + edits.len(), &mut text).map(|()| text)
}

/// Inserts or replaces the JSON value at a path such as `.a[1]."b c"`. If no new value is given,
/// removes the value at that path.
fn edit<'a>(
    node: &mut Node<'a>,
    path: &str,
    (inserts, new): (bool, Option<Node<'a>>),
    depth: usize,
) -> Parsed<()> {
    if path.is_empty() || depth > MAX_DEPTH {
        return new.filter(|_| path.is_empty()).map(|new| *node = new).ok_or(PATH_MISMATCH);
    }

    node.open()?;
    // As with `binary_search`, `place` is `Ok` with the index of an existing member, or `Err` with the
    // index at which to insert a new one.
    let (key, place, rest) =
        match (&*node, path.strip_prefix('[').and_then(|rest| rest.split_once(']'))) {
            (Node::Opened(false, items), Some((index, rest))) => {
                let index = array_index(index, items.len()).ok_or(PATH_MISMATCH)?;
                let is_new = index >= items.len() || inserts && rest.is_empty();
                (Vec::new(), if is_new { Err(index.min(items.len())) } else { Ok(index) }, rest)
            }
            // A path treats any other value as an array of one.
            (_, Some((_, rest))) => return edit(node, rest, (inserts, new), depth + 1),
            (Node::Opened(true, members), None) => {
                let (key, rest) = member_name(path).ok_or(PATH_MISMATCH)?;
                // The server sorts keys by length first.
                let place = members.binary_search_by(|(it, _)| {
                    (it.len(), &**it).cmp(&(key.len(), key.as_bytes()))
                });
                (key.into_bytes(), place, rest)
            }
            _ => return Err(PATH_MISMATCH),
        };

    let Node::Opened(_, members) = node else { return Err(PATH_MISMATCH) };
    match (place, new) {
        (Ok(at), None) if rest.is_empty() => drop(members.remove(at)),
        (Ok(at), new) => edit(&mut members[at].1, rest, (inserts, new), depth + 1)?,
        (Err(at), Some(new)) if rest.is_empty() => members.insert(at, (key.into(), new)),
        _ => return Err(PATH_MISMATCH),
    }
    Ok(())
}

fn array_index(text: &str, length: usize) -> Option<usize> {
    match text.strip_prefix("last") {
        None => text.parse().ok(),
        Some("") => Some(length.saturating_sub(1)),
        Some(back) => {
            Some(length.saturating_sub(1).saturating_sub(back.strip_prefix('-')?.parse().ok()?))
        }
    }
}

fn member_name(path: &str) -> Option<(String, &str)> {
    let path = path.strip_prefix('.')?;
    if !path.starts_with('"') {
        let (name, rest) = path.split_at(path.find(['.', '[']).unwrap_or(path.len()));
        return Some((name.to_owned(), rest));
    }
    let mut strings = serde_json::Deserializer::from_str(path).into_iter::<String>();
    Some((strings.next()?.ok()?, path.get(strings.byte_offset()..)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spelling(text: &str) -> String {
        let mut out = String::new();
        double(text.parse().unwrap(), &mut out);
        out
    }

    #[test]
    fn a_double_halfway_between_two_spellings_ends_with_the_even_digit() {
        assert_eq!(spelling("765294306500695.25"), "765294306500695.2");
        assert_eq!(spelling("-765294306500695.25"), "-765294306500695.2");
        assert_eq!(spelling("765294306500695.75"), "765294306500695.8");
    }

    #[test]
    fn a_power_of_two_is_not_spelled_as_its_neighbour() {
        assert_eq!(spelling("0.000000059604644775390625"), "0.00000005960464477539063");
    }
}
