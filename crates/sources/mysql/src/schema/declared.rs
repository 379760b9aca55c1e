//! Reports a column's declared type as Debezium's MySQL connector does.

use highwater_cdc::schema::DeclaredType;

use super::{Column, Kind};

impl Column {
    /// Returns the name, length, scale and character set of the column's type.
    pub(crate) fn declared_type(&self) -> DeclaredType {
        let text = self.sql_type.as_str();
        let (base, rest) = text.split_at(text.find(['(', ' ']).unwrap_or(text.len()));
        let parts = rest.strip_prefix('(').and_then(|inner| inner.rsplit_once(')'));
        let (arguments, attributes) = parts.unwrap_or(("", rest));
        let mut numbers = arguments.split(',').map(|digits| digits.parse::<i64>().ok());
        let (length, scale) = match &self.kind {
            Kind::Enum(_) => (Some(1), None),
            // Debezium counts one character for each label and each comma.
            Kind::Set(labels) => (i64::try_from(2 * labels.len()).ok().map(|size| size - 1), None),
            _ => (numbers.next().flatten(), numbers.next().flatten()),
        };
        let signs = attributes.split(' ').filter(|word| matches!(*word, "unsigned" | "zerofill"));
        let name: Vec<&str> = std::iter::once(base).chain(signs).collect();
        let charset = Some(self.charset.clone()).filter(|charset| !charset.is_empty());
        DeclaredType { charset, ..DeclaredType::new(&name.join(" "), length, scale) }
    }
}
