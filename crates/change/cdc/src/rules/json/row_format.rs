//! Applies masks and typed values to a whole row.

use serde_json::Value;
use serde_json::value::RawValue;

use super::masks::Masks;
use crate::decode::Image;
use crate::rules::lineage::Aliases;
use crate::rules::typed::typed_column_value;

/// The settings with which the rows and keys of one table version are rewritten.
#[derive(Clone, Copy, Debug)]
pub struct RowFormat<'a> {
    /// The masks to apply.
    pub masks: &'a Masks,
    /// Whether values are converted with [`typed_value`](crate::rules::typed_value).
    pub typed_values: bool,
    /// The table's qualified name, if the record has one.
    pub table: Option<&'a str>,
    /// The other names and the description of the table version.
    pub aliases: Option<&'a Aliases>,
}

impl RowFormat<'_> {
    /// Rewrites a row image. A value that is not an object becomes an empty object.
    pub fn write(&self, row: &RawValue) -> String {
        self.write_kept(row, |column| !self.masks.removes(self.table, self.aliases, column))
    }

    /// Rewrites a key. It keeps a removed column with a masked value, because a reader would otherwise
    /// mistake the rest of the key for a whole key.
    pub fn write_key(&self, key: &RawValue) -> String {
        self.write_kept(key, |_| true)
    }

    fn write_kept(&self, row: &RawValue, is_kept: impl Fn(&str) -> bool) -> String {
        let columns = Image::parse(row).into_iter().flat_map(|image| image.0);
        let columns = columns.filter(|(column, _)| is_kept(column));
        let members = columns.map(|(column, json)| {
            let value = self.value(&column, json);
            format!("{}:{}", Value::from(column), value.as_deref().unwrap_or(json))
        });
        format!("{{{}}}", members.collect::<Vec<_>>().join(","))
    }

    /// Returns the JSON of the masked or typed value, or `None` if the value stays as it is.
    fn value(&self, column: &str, json: &str) -> Option<String> {
        if let Some(mask) = self.masks.find(self.table, self.aliases, column) {
            return Some(mask.apply(json).to_string());
        }
        if !self.typed_values {
            return None;
        }

        let aliases = self.aliases?;
        typed_column_value(aliases.description.as_ref()?, aliases.column(column)?, json)
    }
}
