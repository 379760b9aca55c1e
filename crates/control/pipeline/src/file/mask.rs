//! Reads and writes the YAML of one mask, which replaces the values of a column or of a JSON field.
//!
//! Any text other than `hash` and `null` is a constant, so a misspelled mask would silently give
//! every row that text. An unquoted (plain) word is therefore rejected if it is in
//! `LIKELY_MASK_NAMES`. It is doubtful if it is in `GENERATOR_NAMES`, as is any text that looks
//! like a template. The plan warns of a doubtful constant.

use std::collections::BTreeMap;

use highwater_cdc::rules::shape::MaskSpec;

use super::fields::{UnreadMembers, mapping};
use super::shape::literal;
use super::tree::{YamlContent, YamlNode};
use super::write::{quoted, scalar};
use super::{Mistake, Text};

pub(super) const EXAMPLE: &str = "write mask: {TABLE.COLUMN: MASK}; a mask is hash, null, a constant, \
                                  {template: TEXT}, {hash: shape} or {fields: {PATH: MASK}}";

const MEMBERS: [&str; 5] = ["constant", "template", "hash", "keep_first", "fields"];

/// Words that are more likely the name of a mask than a constant.
const LIKELY_MASK_NAMES: [&str; 14] = [
    "hashed", "hsah", "hahs", "has", "hmac", "md5", "sha", "sha256", "sha-256", "nul", "nil",
    "random", "fake", "constant",
];

/// Words with which other tools generate or alter a value. Here they are constants.
const GENERATOR_NAMES: [&str; 26] = [
    "email",
    "mail",
    "phone",
    "phone_number",
    "name",
    "first_name",
    "last_name",
    "full_name",
    "username",
    "address",
    "credit_card",
    "ssn",
    "iban",
    "uuid",
    "mask",
    "redact",
    "anonymize",
    "anonymise",
    "scramble",
    "shuffle",
    "encrypt",
    "partial",
    "shape",
    "digits",
    "template",
    "fields",
];

type Result<T> = std::result::Result<T, Mistake>;

/// Reads a mask, and adds a constant that may be meant as another mask to `doubtful`.
pub(super) fn mask_of(node: YamlNode, doubtful: &mut Vec<Text>) -> Result<MaskSpec> {
    let line = node.line;
    let is_plain = matches!(node.content, YamlContent::Text { is_plain: true, .. });
    match node.content {
        YamlContent::Null => return Ok(MaskSpec::Null),
        YamlContent::Map(_) => {
            let mask = mask_of_members(node, doubtful)?;
            mask.check().map_err(|error| Mistake::new(line, error.what, error.remedy))?;
            return Ok(mask);
        }
        _ => {}
    }

    let value = literal(node, "the mask")?.value;
    match value.trim().to_lowercase().as_str() {
        "hash" => Ok(MaskSpec::Hash),
        "null" => Ok(MaskSpec::Null),
        word if is_plain && LIKELY_MASK_NAMES.contains(&word) => Err(Mistake::new(
            line,
            format!("there is no mask {word}"),
            "write hash or null, or put a constant in quotes",
        )),
        word => {
            if is_plain && GENERATOR_NAMES.contains(&word) || looks_like_template(word) {
                doubtful.push(Text { value: value.clone(), line });
            }
            Ok(MaskSpec::Constant(value))
        }
    }
}

fn looks_like_template(text: &str) -> bool {
    text.contains("{hash")
}

fn mask_of_members(node: YamlNode, doubtful: &mut Vec<Text>) -> Result<MaskSpec> {
    let line = node.line;
    let mut members = UnreadMembers::of(node, "a mask", &MEMBERS)?;

    match MEMBERS.map(|member| members.take(member)) {
        [Some(constant), None, None, None, None] => {
            Ok(MaskSpec::Constant(literal(constant, "the constant")?.value))
        }
        [None, Some(template), None, None, None] => {
            Ok(MaskSpec::Template(literal(template, "the template")?.value))
        }
        [None, None, Some(hash), keep_first, None] => shape_hash(hash, keep_first),
        [None, None, None, None, Some(fields)] => {
            let mut masks = BTreeMap::new();
            for (path, node) in mapping(fields, "fields")? {
                masks.insert(path, mask_of(node, doubtful)?);
            }
            Ok(MaskSpec::Fields(masks))
        }
        [None, None, None, None, None] => Err(Mistake::new(line, "the mask is empty", EXAMPLE)),
        _ => Err(Mistake::new(line, "these keys do not form one mask", EXAMPLE)),
    }
}

fn shape_hash(hash: YamlNode, keep_first: Option<YamlNode>) -> Result<MaskSpec> {
    if !matches!(&hash.content, YamlContent::Text { text, .. } if text == "shape") {
        let suggestion = "write {hash: shape}, or hash without braces; put a template in quotes";
        return Err(Mistake::new(hash.line, "hash has an unknown value", suggestion));
    }

    let Some(node) = keep_first else { return Ok(MaskSpec::ShapeHash { keep_first: 0 }) };
    let Text { value, line } = literal(node, "keep_first")?;
    let keep_first = value.parse().map_err(|_| {
        Mistake::new(line, "keep_first is not a count", "write the number of characters that stay")
    })?;
    Ok(MaskSpec::ShapeHash { keep_first })
}

/// Formats a mask so that [`mask_of`] reads the same mask, without a doubtful constant.
pub(super) fn mask_text(mask: &MaskSpec) -> String {
    match mask {
        MaskSpec::Null => "null".to_owned(),
        MaskSpec::Hash => "hash".to_owned(),
        MaskSpec::Constant(text) => {
            let word = text.trim().to_lowercase();
            if matches!(word.as_str(), "hash" | "null") || looks_like_template(&word) {
                format!("{{constant: {}}}", quoted(text))
            } else {
                quoted(text)
            }
        }
        MaskSpec::Template(text) => format!("{{template: {}}}", quoted(text)),
        MaskSpec::ShapeHash { keep_first: 0 } => "{hash: shape}".to_owned(),
        MaskSpec::ShapeHash { keep_first } => format!("{{hash: shape, keep_first: {keep_first}}}"),
        MaskSpec::Fields(fields) => {
            let fields =
                fields.iter().map(|(path, it)| format!("{}: {}", scalar(path), mask_text(it)));
            format!("{{fields: {{{}}}}}", fields.collect::<Vec<_>>().join(", "))
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::tree;
    use super::*;

    /// Returns a mask and the number of its doubtful constants, or `None` for a mistake.
    fn read(text: &str) -> Option<(MaskSpec, usize)> {
        let mut doubtful = Vec::new();
        let mask = mask_of(tree::parse(text).ok()?, &mut doubtful).ok()?;
        Some((mask, doubtful.len()))
    }

    #[test]
    fn a_mask_is_stored_and_exported_without_a_change() {
        for (text, stored, doubts) in [
            ("{template: '{hash}@example.com'}", json!({"template": "{hash}@example.com"}), 0),
            ("{hash: shape}", json!({"shape_hash": {"keep_first": 0}}), 0),
            ("{hash: shape, keep_first: 3}", json!({"shape_hash": {"keep_first": 3}}), 0),
            (
                "{fields: {'*.a': null, b.c: hash, d: phone}}",
                json!({"fields": {"*.a": "null", "b.c": "hash", "d": {"constant": "phone"}}}),
                1,
            ),
            ("email", json!({"constant": "email"}), 1),
            ("'email'", json!({"constant": "email"}), 0),
            ("'{hash}@example.com'", json!({"constant": "{hash}@example.com"}), 1),
        ] {
            let (mask, found) = read(text).unwrap();
            assert_eq!((json!(mask), found), (stored, doubts), "{text}");
            assert_eq!(read(&mask_text(&mask)), Some((mask, 0)), "{text}");
        }
    }

    #[test]
    fn a_mask_that_could_hide_less_than_intended_is_a_mistake() {
        for text in [
            "{template: nobody@example.com}",
            "{template: '{hash}@{domain}'}",
            "{template: '{hash:33}'}",
            "{template: '{hash}', keep_first: 1}",
            "{hash}",
            "{hash: shape, keep_first: -1}",
            "{fields: {}}",
            "{fields: {$.phone: null}}",
            "{fields: {'phones[0]': null}}",
            "{fields: {phones.0: null}}",
            "{fields: {'phones.#.number': null}}",
            "{fields: {a..b: null}}",
            "{fields: {address: {street: hash}}}",
            "{fields: {address: {fields: {street: hash}}}}",
        ] {
            assert_eq!(read(text), None, "{text}");
        }
    }
}
