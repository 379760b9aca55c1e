//! Finds what a destination needs from the database to which a cut-over moves its source. No I/O.

use highwater_api::cutover::StayingDestination;
use highwater_cdc::rules::shape::{self, ShapeSpec};
use highwater_connector::TableDescription;
use highwater_pipeline_traits::kind::{Settings, setting};
use highwater_pipeline_traits::selection::Narrowing;

use super::selection::{Lists, STREAM_KEYS, WEBHOOK_KEYS, is_opaque};
use crate::source::plan::EXCLUDED_COLUMNS;

/// Returns at least the tables and columns that a sink or a stream with these `settings` needs.
pub(crate) fn needs_of(settings: &Settings, versions: &[TableDescription]) -> Narrowing {
    let lists = Lists::of(settings, None);
    let mut config = lists.table_settings();
    let mut spec = ShapeSpec::parse(setting(settings, shape::SETTING)).unwrap_or_default();

    // A condition can test a column that is not delivered, so with conditions all columns are needed.
    let has_rules = [WEBHOOK_KEYS, STREAM_KEYS].iter().any(|[rules, _]| is_opaque(settings, rules));
    if !has_rules && !spec.has_filters() {
        spec.0.values_mut().for_each(|table| table.mask.clear());
        config[shape::SETTING] = spec.to_setting().into();
        config[EXCLUDED_COLUMNS] = lists.columns.join(",").into();
    }
    Narrowing::new(&config, versions).unwrap_or_default()
}

/// Returns true if a sink that has stayed behind no longer `needs` what the new database lacks.
pub(crate) fn can_continue(staying: &StayingDestination, needs: &Narrowing) -> bool {
    let is_left_out = |(table, columns): (&String, &Vec<String>)| {
        let is_excluded = |column: &String| {
            needs.selection().excludes_column(std::slice::from_ref(table), column)
        };
        // An empty list of columns means that the whole table is lacking.
        !needs.selects(table) || !columns.is_empty() && columns.iter().all(is_excluded)
    };
    !staying.lacking.is_empty() && staying.lacking.iter().all(is_left_out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sink_continues_once_it_selects_nothing_that_is_lacking() {
        let mut staying = StayingDestination::default();
        assert!(!can_continue(&staying, &Narrowing::default()));

        staying.lacking.insert("s.whole".to_owned(), Vec::new());
        staying.lacking.insert("s.t".to_owned(), vec!["a".to_owned(), "b".to_owned()]);
        for (tables, columns, expected) in [
            ("", "s.t.a,s.t.b,s.whole.a", false),
            ("s.t", "s.t.a", false),
            ("s.t", "s.t.a,s.t.b", true),
            ("s.other", "", true),
        ] {
            let settings = Settings::from([
                ("table.include.list".to_owned(), tables.to_owned()),
                (EXCLUDED_COLUMNS.to_owned(), columns.to_owned()),
            ]);
            let needs = needs_of(&settings, &[]);
            assert_eq!(can_continue(&staying, &needs), expected, "{tables} {columns}");
        }
    }
}
