//! Detects rows that the online catalog cannot decode because a later DDL changed their table.

use super::objects::is_of_table;
use crate::model::row::{Operation, RedoRow};

/// `STATUS` of a row whose SQL is not executable.
const NOT_EXECUTABLE: u32 = 2;

/// Returns true if a redo row's SQL names columns by position, as in `"COL 1"`. LogMiner does that
/// when the table's current layout differs from the layout in the redo.
///
/// Undo rows are ignored, because they are not conclusive. Large object rows are checked, because
/// they may be a mining step's only rows for their table.
pub(crate) fn is_lagging(row: &RedoRow) -> bool {
    let sql = row.sql_redo.as_deref().unwrap_or_default();
    let is_generic = || match row.operation {
        Operation::Unsupported | Operation::XmlWrite | Operation::StringWrite => false,
        // The statement is inside a literal, with its quotes doubled.
        Operation::StringBegin => sql
            .split_once('\'')
            .is_some_and(|(_, update)| has_positional_names(&update.replace("''", "'"))),
        operation => is_of_table(operation) && has_positional_names(sql),
    };
    !row.is_undo && row.status == NOT_EXECUTABLE && is_generic()
}

/// Returns true if redo SQL contains a generic column name such as `"COL 1"` outside its string
/// literals.
fn has_positional_names(sql: &str) -> bool {
    // Every second part is inside a literal and is skipped. A doubled quote only closes and reopens
    // the literal.
    sql.split('\'').step_by(2).any(|part| part.split("\"COL ").skip(1).any(begins_with_position))
}

fn begins_with_position(rest: &str) -> bool {
    let digits = rest.len() - rest.trim_start_matches(|letter: char| letter.is_ascii_digit()).len();
    digits > 0 && rest.get(digits..).is_some_and(|rest| rest.starts_with('"'))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mining::fake::{row, transaction};

    fn with(status: u32, sql: &str) -> RedoRow {
        let row = row(1, 10, 1, Operation::Update, transaction(1));
        RedoRow { status, sql_redo: Some(sql.to_owned()), ..row }
    }

    const GENERIC: &str = "update \"HR\".\"EMP\" set \"COL 2\" = HEXTORAW('78') where \"COL 1\" = \
                           HEXTORAW('c102')";

    #[test]
    fn positional_column_names_are_detected() {
        assert!(is_lagging(&with(2, GENERIC)));
        let string = with(2, &format!("BEGIN Stmt := '{}';", GENERIC.replace('\'', "''")));
        assert!(is_lagging(&RedoRow { operation: Operation::StringBegin, ..string }));
        assert!(is_lagging(&RedoRow { operation: Operation::LobWrite, ..with(2, GENERIC) }));
        assert!(is_lagging(&with(
            2,
            "delete from \"A\".\"B\" where \"NAME\" = 'it''s' and \"COL 12\" \
                                     IS NULL"
        )));
    }

    #[test]
    fn other_rows_are_not_considered_lagging() {
        assert!(!is_lagging(&with(0, GENERIC)));
        assert!(!is_lagging(&with(3, GENERIC)));
        assert!(!is_lagging(&with(2, "update \"A\".\"B\" set \"COL A\" = '1'")));
        assert!(!is_lagging(&with(2, "update \"A\".\"B\" set \"COL \" = '1'")));
        assert!(!is_lagging(&with(2, "update \"A\".\"B\" set \"N\" = 'it''s \"COL 1\" here'")));
        assert!(!is_lagging(&RedoRow { is_undo: true, ..with(2, GENERIC) }));
        assert!(!is_lagging(&RedoRow { operation: Operation::Ddl, ..with(2, GENERIC) }));
        assert!(!is_lagging(&RedoRow { sql_redo: None, ..with(2, GENERIC) }));
    }
}
