//! Chooses the names of indexes, and of Highwater's own objects on a search server.

use highwater_connector::{Config, Problem};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use sha2::{Digest, Sha256};

use crate::keyed::Template;

/// The start of the names that Highwater chooses for itself.
pub const OWN_PREFIX: &str = "highwater-";

/// Leaves room for a prefix and a suffix within OpenSearch's 255 bytes.
const MAX_NAME_BYTES: usize = 200;

/// The template of a destination's index names.
#[derive(Clone, Debug)]
pub struct IndexNames {
    template: Template,
    adapt: fn(&str) -> String,
}

impl IndexNames {
    /// Reads the setting `key`. `adapt` turns any text into a name that the server allows, and `rule`
    /// describes such names.
    ///
    /// # Errors
    /// If the template's own text is not allowed. Only the names of tables are adapted.
    pub fn read(
        config: &Config,
        key: &str,
        adapt: fn(&str) -> String,
        rule: &str,
    ) -> Result<Self, Problem> {
        let template = Template::parse(config.text(key)).map_err(|why| Problem::new(key, why))?;
        let example = template.name("schema.table").map_err(|why| Problem::new(key, why))?;
        if adapt(&example) != example {
            return Err(Problem::new(key, format!("gives names such as {example:?}, but {rule}")));
        }
        Ok(Self { template, adapt })
    }

    /// Returns the index of a table.
    ///
    /// # Errors
    /// The reason why the table has no usable name.
    pub fn of(&self, table: &str) -> Result<String, String> {
        let name = (self.adapt)(&self.template.name(table)?);
        let problem = if name.is_empty() {
            "is empty".to_owned()
        } else if name.len() > MAX_NAME_BYTES {
            format!("is longer than {MAX_NAME_BYTES} bytes")
        } else if name.starts_with(OWN_PREFIX) {
            format!("begins with {OWN_PREFIX}, which is reserved")
        } else {
            return Ok(name);
        };
        Err(format!("the index name {name:?} {problem}; change `indexes`, or `rename` the table"))
    }
}

/// Returns 32 hexadecimal digits that stand for a list of texts. They are stored, so they never change.
pub fn digest(parts: &[&str]) -> String {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.len() as u64).to_be_bytes());
        hash.update(part.as_bytes());
    }
    base16ct::lower::encode_string(&hash.finalize()[..16])
}

/// Returns 16 random hexadecimal digits.
pub fn new_token() -> String {
    format!("{:016x}", rand::random::<u64>())
}

/// Encodes a name for the path of a URL.
pub fn path_segment(name: &str) -> String {
    const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
    utf8_percent_encode(name, ENCODED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(template: &str) -> Result<IndexNames, Problem> {
        let config = Config::default().with("indexes", template);
        IndexNames::read(&config, "indexes", str::to_lowercase, "names have no capitals")
    }

    #[test]
    fn the_name_of_a_table_is_adapted_but_a_template_is_not() {
        assert_eq!(names("shop_{table}").unwrap().of("public.Orders").unwrap(), "shop_orders");
        assert!(names("Shop_{table}").unwrap_err().message.contains("no capitals"));
        assert!(names("shop_{id}").is_err());
    }

    #[test]
    fn reserved_and_long_names_are_rejected() {
        assert!(names("highwater-{table}").unwrap().of("a.state").is_err());
        assert!(names("{table}").unwrap().of(&format!("a.{}", "b".repeat(201))).is_err());
    }

    #[test]
    fn a_digest_keeps_its_parts_apart() {
        assert_ne!(digest(&["ab", "c"]), digest(&["a", "bc"]));
        assert_eq!(digest(&[]), "e3b0c44298fc1c149afbf4c8996fb924");
    }
}
