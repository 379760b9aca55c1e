//! Decides whether a logged statement begins the restore of a dump (rule R13). No I/O.

use highwater_connector::{ConnectorError, ErrorKind};

use crate::binlog::statement::Effect;
use crate::error::{code, start_over};
use crate::name::TableName;
use crate::offset::Location;

/// Returns the sign of a restore in a statement with these `effects`. `delivered` are the tables of
/// which the copies may have rows, and `is_from_dump` says whether the session has a dump's settings.
pub(super) fn sign_of_restore<'a>(
    effects: &[(TableName, Effect)],
    is_from_dump: bool,
    delivered: impl Iterator<Item = &'a TableName> + Clone,
) -> Option<String> {
    effects.iter().find_map(|(name, effect)| {
        let mut tables = delivered.clone();
        let is_inside = |table: &TableName| table.database == name.database;

        match effect {
            Effect::Drop if is_from_dump && tables.any(|table| table == name) => {
                Some(format!("a session with the settings of a dump has dropped table {name}"))
            }
            Effect::DropDatabase
                if delivered.clone().any(is_inside) && (is_from_dump || tables.all(is_inside)) =>
            {
                Some(format!("database {} was dropped, as before a dump is loaded", name.database))
            }
            _ => None,
        }
    })
}

/// Returns the error for the `sign` in the statement at `place`.
pub(super) fn restore_error(sign: &str, place: &Location) -> ConnectorError {
    let what = format!("{sign}; the statement at {place} was not delivered");

    ConnectorError::stop(code::RESTORED, ErrorKind::Position, what, start_over())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_drop_is_a_restore_in_a_dump_or_with_the_only_database() {
        let tables = [TableName::new("a", "t"), TableName::new("b", "t")];

        for (database, table, effect, is_from_dump, count, expected) in [
            ("a", "t", Effect::Drop, true, 2, true),
            ("a", "t", Effect::Drop, false, 1, false),
            ("a", "other", Effect::Drop, true, 2, false),
            ("a", "t", Effect::Truncate, true, 2, false),
            ("a", "", Effect::DropDatabase, false, 1, true),
            ("a", "", Effect::DropDatabase, false, 2, false),
            ("a", "", Effect::DropDatabase, true, 2, true),
            ("a", "", Effect::DropDatabase, false, 0, false),
            ("c", "", Effect::DropDatabase, true, 2, false),
        ] {
            let effects = [(TableName::new(database, table), effect)];
            let sign = sign_of_restore(&effects, is_from_dump, tables[..count].iter());

            assert_eq!(sign.is_some(), expected, "{effects:?} {is_from_dump} {count}");
        }
    }
}
