use std::collections::BTreeSet;

use highwater_cdc::source::Warnings;

use super::{database_with, layouts_with, update};
use crate::engine::defaults::{DictionaryDefaults, TransactionNulls};
use crate::engine::state::tests::settings;
use crate::mining::fake::{Fake, error, transaction};
use crate::schema::sample;
use crate::{ColumnDefaults, ColumnLayout, Committed, ErrorClass, Scn};

/// A table whose NOT NULL column `KIND` was added with the default 7.
struct AddedColumn {
    defaults: DictionaryDefaults,
    database: Fake,
}

impl AddedColumn {
    fn new() -> Self {
        let mut database = database_with("7");
        database.defaults = Some(ColumnDefaults {
            columns: vec!["ID".to_owned(), "KIND".to_owned()],
            defaulted: BTreeSet::from(["KIND".to_owned()]),
            ..ColumnDefaults::default()
        });
        Self { defaults: DictionaryDefaults::new(settings(&[]).output.quoting), database }
    }

    /// Resolves an update of an old row that commits at SCN 200. Returns its SQL.
    fn resolve(&mut self) -> String {
        let layouts = layouts_with(ColumnLayout { is_nullable: false, ..sample::column("KIND") });
        let mut change = update(r#""KIND" = '8' where "ID" = '1' and "KIND" IS NULL"#);
        let committed = Committed {
            key: transaction(1),
            commit: sample::point(1, 200, 3),
            first: change.at,
            time_us: 0,
            user: None,
            count: 1,
            changes: Box::new(std::iter::empty()),
        };
        let mut nulls = TransactionNulls::new(&committed, 0, BTreeSet::new());
        let mut warnings = Warnings::default();

        let stale_cause = self.defaults.supply(
            &mut self.database,
            &layouts,
            &mut warnings,
            &mut change,
            false,
            &mut nulls,
        );
        assert_eq!(stale_cause, Ok(None));
        change.sql.to_string()
    }
}

#[test]
fn a_default_is_read_once_until_the_table_is_altered() {
    let mut table = AddedColumn::new();
    assert!(table.resolve().contains("'7'"));
    assert!(table.resolve().contains("'7'"));
    assert_eq!(table.database.table_reads, [Scn(199)]);

    table.defaults.forget(&sample::table());
    table.resolve();
    assert_eq!(table.database.table_reads.len(), 2);
}

#[test]
fn a_refused_read_omits_the_old_value_and_is_not_repeated() {
    let mut table = AddedColumn::new();
    table.database.table = Err(error(1031, ErrorClass::Privilege));

    assert!(!table.resolve().contains("NULL"));
    assert!(!table.resolve().contains("NULL"));
    assert_eq!(table.database.table_reads.len(), 1);
}
