//! Reads and writes one mask.

use highwater_cdc::rules::shape::MaskSpec;

use super::fields::UnreadMembers;
use super::shape::literal;
use super::tree::{YamlContent, YamlNode};
use super::write::quoted;
use super::{Mistake, Text};

pub(super) const EXAMPLE: &str =
    "write mask: {TABLE.COLUMN: hash}; a mask is hash, null or a constant";

/// Words that are more likely the name of a mask than a constant.
const LIKELY_MASK_NAMES: [&str; 14] = [
    "hashed", "hsah", "hahs", "has", "hmac", "md5", "sha", "sha256", "sha-256", "nul", "nil",
    "random", "fake", "constant",
];

/// Words with which other tools generate a value.
const KINDS_OF_VALUES: [&str; 3] = ["email", "phone", "name"];

type Result<T> = std::result::Result<T, Mistake>;

/// Reads a mask, and adds a constant that may be meant as the name of a mask to `doubtful`.
pub(super) fn mask_of(node: YamlNode, doubtful: &mut Vec<Text>) -> Result<MaskSpec> {
    let line = node.line;
    let is_plain = matches!(node.content, YamlContent::Text { is_plain: true, .. });
    match node.content {
        YamlContent::Null => return Ok(MaskSpec::Null),
        YamlContent::Map(_) => {
            let constant = UnreadMembers::of(node, "a mask", &["constant"])?.take("constant");
            let constant =
                constant.ok_or_else(|| Mistake::new(line, "the mask is empty", EXAMPLE))?;
            return Ok(MaskSpec::Constant(literal(constant, "the constant")?.value));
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
        word if is_plain && KINDS_OF_VALUES.contains(&word) => {
            doubtful.push(Text { value: value.clone(), line });
            Ok(MaskSpec::Constant(value))
        }
        _ => Ok(MaskSpec::Constant(value)),
    }
}

pub(super) fn mask_text(mask: &MaskSpec) -> String {
    match mask {
        MaskSpec::Null => "null".to_owned(),
        MaskSpec::Hash => "hash".to_owned(),
        MaskSpec::Constant(text) => match text.trim().to_lowercase().as_str() {
            "hash" | "null" => format!("{{constant: {}}}", quoted(text)),
            _ => quoted(text),
        },
    }
}
