//! Decides in which columns a NULL in the redo may stand for a default, and remembers what queries
//! have shown about them.
//!
//! A row from before `ADD ... DEFAULT` *stores* NULL, which is what the redo has, but a query
//! *shows* the default. The *guard column* is the hidden column whose bits tell which added
//! nullable columns a row stores. So rows with equal guard values show the same value for a stored
//! NULL.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::delivery::Form;
use crate::statement::{Columns, Literal};
use crate::{ColumnDefaults, ColumnLayout};

/// Limit on the values of a guard column that are remembered for one column.
const MAX_GUARD_VALUES: usize = 256;

/// The time for which a table is not queried after the database has refused a query.
const REFUSAL_PAUSE: Duration = Duration::from_secs(600);

/// The reason why a column's NULL is not taken as it is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Doubt {
    /// The column is NOT NULL and has a default. All rows that store NULL show the same value.
    Required,
    /// The column is NOT NULL without a default, so it was probably nullable when the row changed.
    /// A version is read from the dictionary, which can be ahead of the redo.
    RequiredLater,
    /// The column is nullable, and each row may show either NULL or the default.
    EachRow,
    /// The column is nullable and has a default, but its table has no guard column. It may have
    /// been added as NOT NULL. Oracle then shows `NVL(column, default)` for all rows (Ilmar Kerm,
    /// "12c metadata only default values for NULL columns"), so one row that shows NULL ends the
    /// doubt.
    Unguarded,
}

/// The value of a row's guard column, as far as the redo shows it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Guard {
    /// The row image does not list the guard column.
    Unknown,
    /// The row has never stored a guarded column.
    Null,
    Bits(String),
}

/// A column whose NULL in the redo may stand for a default.
#[derive(Debug)]
pub(super) struct DoubtfulColumn {
    pub(super) layout: ColumnLayout,
    pub(super) doubt: Doubt,
    /// The value with which the column was added, once a row has shown it.
    pub(super) default: Option<Literal<'static>>,
    /// The values that a stored NULL has turned out to show. A required column has one, under
    /// [`Guard::Unknown`].
    shown: BTreeMap<Guard, Literal<'static>>,
}

impl DoubtfulColumn {
    /// Returns the value that a stored NULL shows, if an earlier query proves it.
    pub(super) fn known(&self, guard: &Guard) -> Option<&Literal<'static>> {
        self.shown.get(self.shown_key(guard)?)
    }

    fn learn(&mut self, guard: &Guard, value: &Literal<'static>) {
        if *value != Literal::Null {
            self.default = Some(value.clone());
        }

        if self.doubt == Doubt::Unguarded {
            // The row has shown a default. It is not documented whether an assigned NULL shows
            // it too, so this row proves nothing about others.
            self.doubt = Doubt::EachRow;
        } else if let Some(guard) = self.shown_key(guard)
            && self.shown.len() < MAX_GUARD_VALUES
        {
            self.shown.insert(guard.clone(), value.clone());
        }
    }

    /// Returns the key in `shown` for a row with this guard, or `None` if no other row proves its
    /// value.
    fn shown_key<'a>(&self, guard: &'a Guard) -> Option<&'a Guard> {
        match self.doubt {
            Doubt::Required | Doubt::RequiredLater => Some(&Guard::Unknown),
            Doubt::EachRow if *guard != Guard::Unknown => Some(guard),
            Doubt::EachRow | Doubt::Unguarded => None,
        }
    }
}

/// The columns of one table version whose NULLs need proof.
#[derive(Debug)]
pub(super) struct DoubtfulColumns {
    pub(super) columns: BTreeMap<String, DoubtfulColumn>,
    /// The name of the table's guard column, if it is known.
    guard: Option<String>,
    /// The time at which a query of the table last failed for lack of a privilege.
    refused_at: Option<Instant>,
}

impl DoubtfulColumns {
    /// Judges a version's `columns` by the dictionary's present `defaults`. `was_required` tells
    /// whether another version has a column as NOT NULL.
    pub(super) fn new(
        columns: &[ColumnLayout],
        defaults: &ColumnDefaults,
        was_required: impl Fn(&str) -> bool,
    ) -> Self {
        // After a rename or a drop that is still to be mined, a name may be another column's. So
        // the names count only if the dictionary has all of them in the same order. Otherwise any
        // column may be the one with a default.
        let mut present = defaults.columns.iter();
        let has_same_names = columns.iter().all(|it| present.any(|name| *name == it.name));

        let mut doubtful = BTreeMap::new();
        for column in columns {
            let name = &column.name;
            let has_default = match has_same_names {
                true => defaults.defaulted.contains(name),
                false => !defaults.defaulted.is_empty(),
            };
            // The dictionary's views do not say which columns a guard covers. A column that was
            // NOT NULL may hide a default in some rows, even if another row shows a real NULL.
            let may_differ_by_row = defaults.has_guard || was_required(name);
            if let Some(doubt) = doubt(column, has_default, may_differ_by_row) {
                let layout = column.clone();
                let shown = BTreeMap::new();
                doubtful
                    .insert(name.clone(), DoubtfulColumn { layout, doubt, default: None, shown });
            }
        }
        Self { columns: doubtful, guard: defaults.guard.clone(), refused_at: None }
    }

    /// Notes the value that a query has shown for a NULL that a row stores in a column.
    pub(super) fn learn(&mut self, name: &str, guard: &Guard, value: &Literal<'static>) {
        let Some(column) = self.columns.get_mut(name) else { return };
        if column.doubt == Doubt::Unguarded && *value == Literal::Null {
            self.columns.remove(name);
        } else {
            column.learn(guard, value);
        }
    }

    /// Notes that the user may not read the table. An audited database records each such attempt.
    pub(super) fn note_refusal(&mut self) {
        self.refused_at = Some(Instant::now());
    }

    pub(super) fn is_refused(&self) -> bool {
        self.refused_at.is_some_and(|at| at.elapsed() < REFUSAL_PAUSE)
    }

    pub(super) fn has_nullable(&self) -> bool {
        self.columns.values().any(|column| column.layout.is_nullable)
    }

    /// Returns true if an UPDATE, a DELETE or a locator compares a doubtful column with NULL, or
    /// sets it to NULL. Most changes are checked, so nothing is parsed.
    pub(super) fn has_null_in(&self, sql: &str) -> bool {
        let mut nulls = memchr::memmem::find_iter(sql.as_bytes(), "NULL");
        nulls.any(|at| column_before(&sql[..at]).is_some_and(|it| self.columns.contains_key(it)))
    }

    /// Returns true if an INSERT may store a default's NULL, as when a row moves to another
    /// partition.
    pub(super) fn may_be_inserted(&self, sql: &str) -> bool {
        self.columns.values().any(|it| it.doubt == Doubt::Required)
            || self.guard.as_deref().is_some_and(|guard| sql.contains(guard))
    }

    /// Returns the value of the guard column in a row image.
    pub(super) fn guard_in(&self, image: &Columns<'_>) -> Guard {
        match image.iter().find(|(name, _)| Some(&**name) == self.guard.as_deref()) {
            Some((_, Literal::Null)) => Guard::Null,
            Some((_, Literal::Raw(bits))) => Guard::Bits(bits.to_string()),
            _ => Guard::Unknown,
        }
    }
}

/// Returns `None` if the column's NULL is taken as it is.
fn doubt(column: &ColumnLayout, has_default: bool, may_differ_by_row: bool) -> Option<Doubt> {
    let form = Form::of(column);
    if form.is_large() || form == Form::Unread {
        return None;
    }

    match (column.is_nullable, has_default) {
        (false, true) => Some(Doubt::Required),
        (false, false) => Some(Doubt::RequiredLater),
        (true, true) if may_differ_by_row => Some(Doubt::EachRow),
        (true, true) => Some(Doubt::Unguarded),
        (true, false) => None,
    }
}

/// Returns the column's name if `sql` ends with `"NAME" IS ` or `"NAME" = `.
fn column_before(sql: &str) -> Option<&str> {
    let sql = sql.trim_ascii_end();
    let operand = sql.strip_suffix("IS").or_else(|| sql.strip_suffix('='))?;
    let (_, name) = operand.trim_ascii_end().strip_suffix('"')?.rsplit_once('"')?;
    Some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    const GUARD: &str = "SYS_NC00003$";

    fn names<T: FromIterator<String>>(names: &str) -> T {
        names.split_whitespace().map(str::to_owned).collect()
    }

    /// Judges a version whose columns `ID` and `KIND` are NOT NULL.
    fn judged(present: &str, defaulted: &str, has_guard: bool) -> DoubtfulColumns {
        let columns = ["ID", "NOTE", "SIZE", "KIND", "STATE"].map(|name| ColumnLayout {
            name: name.to_owned(),
            type_name: "VARCHAR2".to_owned(),
            length: Some(9),
            precision: None,
            scale: None,
            is_nullable: !matches!(name, "ID" | "KIND"),
        });
        let defaults = ColumnDefaults {
            columns: names(present),
            defaulted: names(defaulted),
            has_guard,
            guard: has_guard.then(|| GUARD.to_owned()),
            ..ColumnDefaults::default()
        };
        DoubtfulColumns::new(&columns, &defaults, |_| false)
    }

    fn table() -> DoubtfulColumns {
        judged("ID NOTE SIZE KIND STATE LATER", "SIZE KIND STATE", true)
    }

    fn doubts(table: &DoubtfulColumns) -> Vec<(&str, Doubt)> {
        table.columns.iter().map(|(name, it)| (name.as_str(), it.doubt)).collect()
    }

    #[test]
    fn a_nullable_column_without_a_default_is_not_doubted() {
        let expected = [
            ("ID", Doubt::RequiredLater),
            ("KIND", Doubt::Required),
            ("SIZE", Doubt::EachRow),
            ("STATE", Doubt::EachRow),
        ];
        assert_eq!(doubts(&table()), expected);
    }

    #[test]
    fn names_prove_nothing_after_a_later_swap() {
        let swapped = "ID STATE SIZE KIND NOTE";
        assert_eq!(judged(swapped, "NOTE", true).columns["STATE"].doubt, Doubt::EachRow);
        assert!(!judged(swapped, "", false).columns.contains_key("STATE"));
    }

    #[test]
    fn only_the_nulls_of_doubtful_columns_are_found() {
        let table = table();
        for (rest, expected) in [
            (r#""NOTE" = NULL where "ID" = '1' and "NOTE" IS NULL"#, false),
            (r#""KIND" = 'NULL' where "ID" = '1'"#, false),
            (r#""NOTE" = 'é' where "KIND" IS NULL"#, true),
            (r#""STATE" = NULL where "STATE" = 'x'"#, true),
        ] {
            assert_eq!(table.has_null_in(&format!(r#"update "A"."B" set {rest}"#)), expected);
        }
    }

    #[test]
    fn a_value_is_reused_only_for_rows_that_must_show_it_too() {
        let mut table = table();
        let value = Literal::Text("NEW".into());
        let bits = table.guard_in(&vec![(GUARD.into(), Literal::Raw("01".into()))]);
        for column in table.columns.values_mut() {
            column.learn(&Guard::Unknown, &value);
        }
        assert_eq!(table.columns["KIND"].known(&bits), Some(&value));
        assert_eq!(table.columns["SIZE"].known(&Guard::Unknown), None);

        let state = table.columns.get_mut("STATE").unwrap();
        state.learn(&Guard::Null, &value);
        assert_eq!(state.known(&Guard::Null), Some(&value));
        assert_eq!(state.known(&bits), None);
        assert_eq!(state.known(&Guard::Unknown), None);
    }

    #[test]
    fn a_real_null_ends_the_doubt_only_in_a_table_without_a_guard() {
        for has_guard in [false, true] {
            let mut table = judged("ID NOTE SIZE KIND STATE", "SIZE STATE", has_guard);
            table.learn("SIZE", &Guard::Unknown, &Literal::Null);
            assert_eq!(table.columns.contains_key("SIZE"), has_guard);

            table.learn("STATE", &Guard::Unknown, &Literal::Text("old".into()));
            table.learn("STATE", &Guard::Unknown, &Literal::Null);
            assert_eq!(table.columns["STATE"].doubt, Doubt::EachRow);
        }
    }
}
