//! Masks the values at given paths of a JSON document. Whatever a path cannot follow becomes null.
//!
//! A *path* is a list of member names, joined by dots, and is matched in any case. It enters every
//! item of an array. Where it expects an object and finds a scalar, the scalar becomes null, and so
//! does a text that is not JSON.
//!
//! Documents are often flattened, so the path `a.b` matches both `{"a": {"b": 1}}` and
//! `{"a.b": 1}`. A name with dots therefore has several *readings*, each of which uses up another
//! part of the path. The search follows all of them, and masks a member if any one reaches the
//! path's end.

use std::collections::{BTreeMap, BTreeSet};

use aws_lc_rs::hmac;
use serde_json::{Number, Value};

use super::TextHash;
use super::spec::{MaskError, MaskSpec};

/// The part of a path that matches every member of an object.
const ANY_MEMBER: &str = "*";

/// Validates the paths and the masks of `fields`.
pub(super) fn check(fields: &BTreeMap<String, MaskSpec>) -> Result<(), MaskError> {
    if fields.is_empty() {
        return Err(MaskError::new("fields names no path", "write fields: {PATH: MASK}"));
    }

    for (path, mask) in fields {
        // A path in another tool's notation would match nothing, and so hide nothing.
        if path.starts_with("$.") || !path.split('.').all(is_member_name) {
            return Err(MaskError::new(
                format!("{:.60} is not a path of member names", path.escape_debug().to_string()),
                "join the names with dots, as in phones.number; a path enters every item of an \
                 array by itself, and * stands for every member",
            ));
        }
        if matches!(mask, MaskSpec::Fields(_)) {
            return Err(MaskError::new("fields is nested", "write a path, as in address.street"));
        }
        mask.check()?;
    }
    Ok(())
}

/// Returns true for `*`, and for a name without the syntax of another tool's paths.
fn is_member_name(part: &str) -> bool {
    let is_plain =
        part != "#" && !is_index(part) && !part.contains(is_path_syntax) && !part.contains("->");
    part == ANY_MEMBER || is_plain && part.trim() == part
}

/// Returns true for a character that has a meaning in the paths of other tools, or cannot be shown.
fn is_path_syntax(letter: char) -> bool {
    matches!(letter, '[' | ']' | '*' | '"' | '\\') || letter.is_control()
}

/// Returns true for the position of an array's item, and for an empty name.
fn is_index(part: &str) -> bool {
    part.bytes().all(|it| it.is_ascii_digit())
}

#[derive(Clone, Debug)]
enum FieldReplacement {
    Null,
    Constant(String),
    Hash(TextHash),
}

impl FieldReplacement {
    /// Replaces a value, or each item of an array. A value that cannot be hashed becomes null.
    fn replace(&self, value: &mut Value) {
        match (self, &mut *value) {
            (_, Value::Null) => {}
            (Self::Constant(_) | Self::Hash(_), Value::Array(items)) => {
                for item in items {
                    self.replace(item);
                }
            }
            (Self::Constant(text), original) => *original = constant_like(text, original),
            (Self::Hash(hash), Value::String(text)) => *text = hash.apply(text),
            // Only an integer has the same digits in the log and in a query.
            (Self::Hash(hash), Value::Number(number)) if number.is_i64() => {
                let text = hash.apply(number.as_str());
                *value = match hash {
                    TextHash::Shape(_) => text.parse::<Number>().map_or(Value::Null, Value::Number),
                    TextHash::Template(..) => Value::String(text),
                };
            }
            _ => *value = Value::Null,
        }
    }
}

/// Returns a constant as a number or a boolean if the original is one too, and otherwise as a
/// string.
fn constant_like(text: &str, original: &Value) -> Value {
    let typed = match original {
        Value::Number(_) => text.parse().ok().map(Value::Number),
        Value::Bool(_) => text.parse().ok().map(Value::Bool),
        _ => None,
    };
    typed.unwrap_or_else(|| text.into())
}

#[derive(Clone, Debug)]
struct FieldMask {
    /// The path as the user wrote it, for messages.
    written: String,
    /// The path in lower case.
    path: String,
    replacement: FieldReplacement,
}

/// The part of a path that one reading has not matched yet. It is empty at the value to mask.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Remainder<'a> {
    path: &'a str,
    /// Whether a scalar at this place becomes null. False for a reading that only guesses that a
    /// name is flattened or an index, because a scalar there is an unrelated value.
    expects_object: bool,
}

impl FieldMask {
    /// Masks the values at the path. Returns true if there was a member at its end.
    fn apply(&self, document: &mut Value) -> bool {
        let whole = Remainder { path: &self.path, expects_object: true };
        self.apply_below(&BTreeSet::from([whole]), document)
    }

    /// Follows all readings at once, so that no value is hashed twice.
    fn apply_below(&self, remainders: &BTreeSet<Remainder<'_>>, value: &mut Value) -> bool {
        let mut is_found = false;
        match value {
            Value::Array(items) => {
                for item in items {
                    is_found |= self.apply_below(remainders, item);
                }
            }
            Value::Object(members) => {
                for (name, member) in members {
                    let below = self.after_name(remainders.clone(), &name.to_lowercase());
                    if below.iter().any(|it| it.path.is_empty()) {
                        self.replacement.replace(member);
                        is_found = true;
                    } else if !below.is_empty() {
                        is_found |= self.apply_below(&below, member);
                    }
                }
            }
            // A text in place of an object may have the hidden value, as a whole address has the
            // street.
            _ if remainders.iter().any(|it| it.expects_object) => *value = Value::Null,
            _ => {}
        }
        is_found
    }

    /// Returns the remainders after a member's name. The set is empty if the member is not on the
    /// path. A name such as `a.b` or `a[0].b` counts as several members.
    fn after_name<'a>(
        &self,
        mut remainders: BTreeSet<Remainder<'a>>,
        name: &str,
    ) -> BTreeSet<Remainder<'a>> {
        // `remainders` has the readings that continue with the name's next part. `below` has those
        // in which a wildcard has taken the rest of the name.
        let mut below = BTreeSet::new();
        for part in name.split(['.', '[', ']']) {
            for Remainder { path, expects_object } in std::mem::take(&mut remainders) {
                let (first, rest) = path.split_once('.').unwrap_or((path, ""));
                if first == ANY_MEMBER {
                    // The name may be one key with dots, such as an address, so the wildcard takes
                    // either all that is left of it, or only this part.
                    below.insert(Remainder { path: rest, expects_object });
                    remainders.insert(Remainder { path: rest, expects_object: false });
                } else if first == part || path.is_empty() {
                    // If the path has ended, the member lies inside the masked value.
                    remainders.insert(Remainder { path: rest, expects_object: true });
                }

                // A path skips the `0` of `a[0].b`, and the empty part after its bracket. It also
                // skips a whole name, because PHP writes an array with gaps as an object with the
                // indexes.
                if is_index(part) {
                    // The index may also be an ordinary name that the wildcard has taken, or belong
                    // to a member of which the path has matched nothing.
                    let expects_object = expects_object && first != ANY_MEMBER && path != self.path;
                    remainders.insert(Remainder { path, expects_object });
                }
            }
        }
        below.extend(remainders);
        below
    }
}

/// The masks of a document's fields.
#[derive(Clone, Debug)]
pub(super) struct DocumentMask(Vec<FieldMask>);

impl DocumentMask {
    /// Returns `None` if a hash lacks the key, or the fields fail [`check`].
    pub(super) fn new(
        fields: &BTreeMap<String, MaskSpec>,
        key: Option<&hmac::Key>,
    ) -> Option<Self> {
        let mut masks = Vec::new();
        for (path, spec) in fields {
            let replacement = match spec {
                MaskSpec::Null => FieldReplacement::Null,
                MaskSpec::Constant(text) => FieldReplacement::Constant(text.clone()),
                _ => FieldReplacement::Hash(TextHash::new(spec, key?)?),
            };
            masks.push(FieldMask { written: path.clone(), path: path.to_lowercase(), replacement });
        }
        Some(Self(masks))
    }

    /// Returns the masked JSON of a document. An empty text stays empty.
    pub(super) fn apply(&self, text: &str) -> String {
        if text.is_empty() {
            return String::new();
        }

        let mut document = serde_json::from_str(text).unwrap_or(Value::Null);
        for field in &self.0 {
            field.apply(&mut document);
        }
        document.to_string()
    }

    /// Returns the paths that none of these documents has.
    pub(super) fn absent_paths(&self, texts: &[&str]) -> Vec<&str> {
        let documents: Vec<Value> =
            texts.iter().filter_map(|text| serde_json::from_str(text).ok()).collect();
        let absent =
            self.0.iter().filter(|field| !documents.iter().any(|it| field.apply(&mut it.clone())));
        absent.map(|field| field.written.as_str()).collect()
    }
}
