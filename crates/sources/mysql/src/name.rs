//! Qualified table names, and validation of user-supplied SQL conditions.

use std::fmt;

use highwater_cdc::snapshot::check_condition_in;
use highwater_cdc::source::{Name, QualifiedName};
use highwater_cdc::sql::Syntax;
use highwater_connector::qualified_name;
use highwater_database::Engine;
use serde::{Deserialize, Serialize};

/// A table name qualified by its database. `Display` gives the form used in table descriptions and
/// streams.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct TableName {
    pub(crate) database: String,
    pub(crate) table: String,
}

impl TableName {
    pub(crate) fn new(database: &str, table: &str) -> Self {
        Self { database: database.to_owned(), table: table.to_owned() }
    }

    /// Converts the name to lower case if `folds_case` is true, which reflects the server's
    /// `lower_case_table_names` setting.
    pub(crate) fn folded(self, folds_case: bool) -> Self {
        match folds_case {
            true => {
                Self { database: self.database.to_lowercase(), table: self.table.to_lowercase() }
            }
            false => self,
        }
    }

    pub(crate) fn sql(&self) -> String {
        format!("{}.{}", Engine::MySql.quoted(&self.database), Engine::MySql.quoted(&self.table))
    }
}

impl fmt::Display for TableName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&qualified_name(&self.database, &self.table))
    }
}

impl Name for TableName {
    fn parse(text: &str) -> Option<Self> {
        QualifiedName::parse(text).map(|name| Self { database: name.schema, table: name.table })
    }

    fn plain(&self) -> String {
        format!("{}.{}", self.database, self.table)
    }
}

/// Checks that a user-supplied SQL condition cannot break out of the parentheses that enclose it in
/// a query. Uses MySQL's quoting rules.
pub(crate) fn check_condition(condition: &str) -> Result<(), &'static str> {
    // The session's `sql_mode` decides whether a backslash escapes the quote after it.
    if condition.contains(['\0', '\\']) {
        return Err("contains a backslash or a NUL character");
    }
    check_condition_in(Syntax::MYSQL, condition)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_condition_cannot_leave_its_parentheses() {
        assert_eq!(check_condition("`order` > 1 AND b = '#)'"), Ok(()));
        for bad in [r"a = '\'') OR (''", "1 #", "`(` = 1) OR (`)`", "`'`) OR (`'`", "`a"] {
            assert!(check_condition(bad).is_err(), "{bad}");
        }
        assert_eq!(check_condition("`price (net)` > 1"), Ok(()));
        for bad in ["1 /*!50000 OR 1 */", "1 /*M! OR 1 */", "1 --\x7f", "1 --", "`;` = 1; DO 1"] {
            assert!(check_condition(bad).is_err(), "{bad}");
        }
    }
}
