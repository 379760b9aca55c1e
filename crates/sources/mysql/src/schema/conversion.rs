//! Decides whether a schema change alters the values of a table's existing rows (rule R7).

use super::alter::applies_to;
use super::{Column, Definition, Kind};
use crate::binlog::statement::{Alteration, ColumnEdit};

impl Definition {
    /// Explains why rows already delivered to consumers are out of date after `alteration` changes
    /// this table definition to `new`. Returns `None` if the rows are still correct.
    pub(crate) fn invalidated_by(&self, new: &Self, alteration: &Alteration) -> Option<String> {
        for column in new.visible() {
            let name = &column.name;
            let Some(old) = self.by_id(column) else {
                if self.namesake(column).is_some_and(|old| self.is_suspect(old)) {
                    return Some(format!("the withheld column {name} was replaced or released"));
                }
                let may_be_filled =
                    column.is_uncertain && matches!(column.kind, Kind::Timestamp(_));
                if !column.is_nullable || may_be_filled {
                    return Some(format!("the new column {name} was filled with values"));
                }
                continue;
            };

            let respecifies = |edit: &ColumnEdit| {
                applies_to(edit, old) && matches!(edit, ColumnEdit::Change { spec: Some(_), .. })
            };
            if !old.is_uncertain && !column.is_uncertain {
                if !old.is_preserved_by(column, alteration.is_strict) {
                    return Some(format!("column {name} was converted to another type"));
                }
            } else if alteration.edits.iter().any(respecifies)
                || alteration.converts_text && old.has_text()
            {
                return Some(format!(
                    "column {name} was modified, and one of its types is unknown"
                ));
            }
        }
        let key = self.key.iter().map(|name| self.name_in(new, name));
        (!key.eq(new.key.iter().cloned().map(Some))).then(|| "its key changed".to_owned())
    }

    /// Returns true if a column in `new` has a name that previously belonged to a different column.
    /// Consumers that identify columns by name would confuse the two.
    pub(crate) fn has_name_reused_by(&self, new: &Self) -> bool {
        new.visible().any(|column| match self.position(&column.name) {
            Some(index) => self.columns[index].id != column.id,
            None => self.vacant_names.contains(&column.name.to_lowercase()),
        })
    }

    /// Returns true if this definition and `other` decode a row event to the same column names and
    /// values. Types that are marked as uncertain are not compared.
    pub(crate) fn decodes_like(&self, other: &Self) -> bool {
        let is_alike = |(own, other): (&Column, &Column)| {
            let is_text = matches!((&own.kind, &other.kind), (Kind::Text(_), Kind::Text(_)));
            own.is_uncertain
                || other.is_uncertain
                || own.charset == other.charset && (is_text || own.kind == other.kind)
        };
        self.has_names_of(other) && self.visible().zip(other.visible()).all(is_alike)
    }
}

impl Column {
    /// Returns true if altering this column to `new` preserves every stored value. `is_strict` is
    /// true in strict SQL mode. In other modes, the server replaces values that do not fit.
    fn is_preserved_by(&self, new: &Self, is_strict: bool) -> bool {
        let is_unsigned = |column: &Self| column.sql_type.contains("unsigned");
        let is_text_type = new.sql_type.ends_with("text");
        // `fits` is true if the new column can hold every old value. Strict mode guarantees that, because
        // the statement would have failed otherwise.
        let fits = (new.is_nullable || !self.is_nullable)
            // The limit of a TEXT type counts bytes, and a character can take four.
            && (self.charset == new.charset || new.charset == "utf8mb4" && !is_text_type)
            && (!is_text_type || self.sql_type.ends_with("text") || self.size() <= new.size() / 4)
            && (matches!(new.kind, Kind::Int { .. }) || is_unsigned(self) || !is_unsigned(new))
            && (new.kind != Kind::Binary(0) || self.size() <= new.size());

        // These replace values in every mode: CHAR drops trailing spaces, AUTO_INCREMENT numbers zero
        // and NULL, a TIMESTAMP gets the current time for NULL, and FLOAT(M,D) rounds.
        let is_char = |column: &Self| column.sql_type.starts_with("char");
        let rewrites = is_char(new) && !is_char(self)
            || new.is_auto_increment && !self.is_auto_increment
            || matches!(new.kind, Kind::Timestamp(_)) && self.is_nullable && !new.is_nullable
            || matches!(new.kind, Kind::Float | Kind::Double)
                && new.sql_type.contains('(')
                && new.sql_type != self.sql_type;
        self.kind.is_preserved_by(&new.kind) && (is_strict || fits) && !rewrites
    }

    /// Returns the greatest length of a text or binary column.
    fn size(&self) -> u64 {
        let declared = || self.sql_type.split(['(', ')']).nth(1)?.parse().ok();
        match (&self.kind, self.sql_type.as_str()) {
            (Kind::Text(Some(length)), _) => *length,
            (_, "tinyblob") => 0xFF,
            (_, "blob") => 0xFFFF,
            (_, "mediumblob") => 0xFF_FFFF,
            _ => declared().unwrap_or(u64::MAX),
        }
    }
}

impl Kind {
    /// Returns true if every value of this type reads the same after a change to `new`.
    fn is_preserved_by(&self, new: &Self) -> bool {
        match (self, new) {
            (Self::Int { bytes, is_unsigned }, Self::Int { bytes: wider, is_unsigned: stays }) => {
                (is_unsigned == stays && bytes <= wider) || (*is_unsigned && bytes < wider)
            }
            (
                Self::Decimal { precision, scale },
                Self::Decimal { precision: wider, scale: same },
            ) => precision <= wider && scale == same,
            (Self::Text(length), Self::Text(longer)) => length <= longer,
            (Self::Enum(labels), Self::Enum(more)) => labels.iter().all(|old| more.contains(old)),
            (Self::Set(labels), Self::Set(more)) => more.starts_with(labels),
            _ => self == new,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::alter::tests::{alteration, table};
    use super::*;

    #[test]
    fn a_type_change_that_can_replace_values_is_noticed() {
        // The types, and whether rows are stale in strict mode and outside it.
        for (old, new, expected) in [
            ("INT", "BIGINT", [false, false]),
            ("INT", "INT NOT NULL", [false, true]),
            ("TIMESTAMP NULL", "TIMESTAMP NOT NULL", [true, true]),
            ("DATETIME(6)", "DATETIME(3)", [true, true]),
            ("DOUBLE", "DOUBLE(5,1)", [true, true]),
            ("FLOAT(5,2)", "FLOAT(5,1)", [true, true]),
            ("DECIMAL(5,2)", "DECIMAL(6,2) UNSIGNED", [false, true]),
            ("VARBINARY(9)", "VARBINARY(2)", [false, true]),
            ("BLOB", "TINYBLOB", [false, true]),
            ("VARBINARY(9)", "BLOB", [false, false]),
            ("ENUM('a','b')", "ENUM('b','c','a')", [false, false]),
            ("ENUM('a','b')", "ENUM('a','B')", [true, true]),
            ("SET('a','b')", "SET('b','a')", [true, true]),
        ] {
            let [before, after] = [old, new].map(|sql_type| table(&format!("c {sql_type}")));
            let is_stale = |is_strict| {
                let statement = Alteration { is_strict, ..alteration("ALTER TABLE t FORCE") };
                before.invalidated_by(&after, &statement).is_some()
            };
            assert_eq!([true, false].map(is_stale), expected, "{old} to {new}");
        }
    }
}
