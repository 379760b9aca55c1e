use highwater_connector::{Bounds, Column, Config, Parent, TableDescription};

use super::*;
use crate::schema::tests::{dropping, seen};
use crate::schema::{
    LogicalType, ObservedColumns, RemovalReason, Resolved, SchemaAction, SchemaHistory,
};

/// A fake source that rebuilds its schema history from the stored descriptions before every step,
/// as if it had restarted.
#[derive(Default)]
struct Source {
    rules: ColumnRules,
    stored: Vec<TableDescription>,
    position: u32,
    may_be: Vec<String>,
    /// The value of `ColumnName::later_names` for the test column `secret`.
    later_names: Vec<String>,
    /// The ids of the columns that the test column `generated` is computed from.
    computed_from: Vec<String>,
    last: Option<(Followed, Resolved)>,
}

impl Source {
    fn with(key: &str, patterns: &str) -> Self {
        let mut source = Self { position: 100, ..Self::default() };
        source.configure(key, patterns);
        source
    }

    fn configure(&mut self, key: &str, patterns: &str) {
        self.rules = ColumnRules::read(&Config::default().with(key, patterns)).unwrap();
    }

    /// Applies the column rules to the next version of a table, and returns the names of the
    /// delivered columns. A masked column's name ends in `*`.
    fn observe(&mut self, table: &str, observed: ObservedColumns) -> String {
        self.position += 1;
        let shown = self.describe(table, observed.clone());
        let stored = self.stored.len();
        let first = self.last.clone();
        // Neither a replay nor a later look at the same table may produce another version.
        assert_eq!(self.describe(table, observed.clone()), shown);
        self.position += 1;
        assert_eq!(self.describe(table, observed), shown);
        assert_eq!(self.stored.len(), stored);
        self.last = first;
        shown
    }

    fn describe(&mut self, table: &str, mut observed: ObservedColumns) -> String {
        let mut history = SchemaHistory::new(self.stored.clone());
        let position = format!("{:04}", self.position);
        let listed = |column: &Column| ColumnName {
            id: column.id.clone(),
            name: column.name.clone(),
            later_names: if column.name == "secret" { self.later_names.clone() } else { vec![] },
            may_be: self.may_be.clone(),
            computed_from: if column.name == "generated" {
                self.computed_from.clone()
            } else {
                vec![]
            },
        };
        let columns: Vec<_> = observed.columns.iter().map(listed).collect();
        let parents = observed.identity.parents.iter().map(|parent| parent.table.clone());
        let names: Vec<_> = [table.to_owned()].into_iter().chain(parents).collect();
        let identity = &observed.identity;
        let source =
            SourceTable { table, names: &names, related: &[], identity, columns: &columns };
        let followed = self.rules.follow(&history, &source, (&position, 0));
        let mut shown = Vec::new();
        observed.columns.retain(|column| {
            let mut schema = ColumnSchema::new(&column.name, LogicalType::Text, true);
            followed.rules.apply_any(&names, &[], &mut schema, None);
            let mark = if schema.mask.is_some() { "*" } else { "" };
            shown.extend((!schema.is_excluded).then(|| format!("{}{mark}", column.name)));
            !schema.is_excluded
        });
        observed.identity.hidden.clone_from(&followed.hidden);
        let resolved = history.resolve(table, observed, (&position, 0));
        if resolved.fresh {
            let json = serde_json::to_vec(&*resolved.description).unwrap();
            self.stored.push(serde_json::from_slice(&json).unwrap());
        }
        self.last = Some((followed, resolved));
        shown.join(" ")
    }

    fn followed(&self) -> &Followed {
        &self.last.as_ref().unwrap().0
    }
}

const EXCLUDE: &str = "column.exclude.list";

fn excluding_ssn() -> Source {
    let mut source = Source::with(EXCLUDE, "s.t.ssn");
    assert_eq!(source.observe("s.t", seen("T", "1=id 2=a 3=ssn")), "id a");
    source
}

#[test]
fn a_rule_follows_renames_until_it_is_removed() {
    let mut source = excluding_ssn();
    assert_eq!(source.observe("s.t", seen("T", "1=id 2=a 3=tax")), "id a");
    assert_eq!(source.observe("s.u", seen("T", "1=id 2=a 3=tax")), "id a");
    assert!(source.followed().warnings[0].contains("s.u.tax stays hidden, because it was s.t.ssn"));
    assert_eq!(source.observe("s.u", seen("T", "1=id 2=tax 3=a")), "id tax");
    source.configure(EXCLUDE, "");
    assert_eq!(source.observe("s.u", seen("T", "1=id 2=tax 3=a")), "id tax a");
    assert_eq!(source.followed().revealed, ["a"]);
}

#[test]
fn a_dropped_column_stays_excluded_in_a_replay_without_its_rule() {
    let mut source = Source::with(EXCLUDE, "");
    let original = || seen("T", "1=id 2=ssn 3=a");
    assert_eq!(source.observe("s.t", original()), "id ssn a");
    source.configure(EXCLUDE, "s.t.ssn");
    assert_eq!(source.observe("s.t", original()), "id a");
    let before_drop = source.position;
    assert_eq!(source.observe("s.t", dropping(seen("T", "1=id 3=a"), "2")), "id a");

    source.configure(EXCLUDE, "");
    assert_eq!(source.observe("s.t", dropping(seen("T", "1=id 3=a 4=ssn"), "2")), "id a ssn");
    let stored = source.stored.len();
    source.position = before_drop;
    assert_eq!(source.describe("s.t", original()), "id a");
    assert!(source.followed().revealed.is_empty() && source.followed().warnings.is_empty());
    assert_eq!(source.stored.len(), stored);

    // An operator moves the offset to a time when the column was still delivered.
    source.position = 102;
    assert_eq!(source.describe("s.t", original()), "id a");
}

#[test]
fn an_exclusion_ends_only_with_a_proved_drop() {
    let entry = Patterns::new(&["s.t.ssn".to_owned()], false).unwrap();
    for (later, has_ended) in [
        (dropping(seen("T", "1=id 2=a"), "3"), true),
        (dropping(seen("T", "1=id 2=a 4=other"), "3"), true),
        (dropping(seen("T", "1=id 2=a 4=ssn"), "3"), false),
        (seen("T", "1=id 2=a 3=renamed"), false),
        (seen("T", "1=id 2=a 4=suspect"), false),
        (seen("T", "1=id 2=a"), false),
        (seen("successor", "1=id 2=a 3=other"), false),
    ] {
        let mut source = excluding_ssn();
        source.observe("s.t", later.clone());
        let drops = dropped::DescribedDrops::new(&source.stored);
        assert_eq!(drops.have_ended(&entry), has_ended, "{later:?}");
    }
    assert!(!dropped::DescribedDrops::new(&[]).have_ended(&entry));
}

#[test]
fn an_optional_column_is_hidden_if_it_is_added_after_a_rename_of_its_table() {
    let pattern = crate::filter::optional_column("s.t", "pin");
    let mut source = Source::with(EXCLUDE, &pattern);
    assert_eq!(source.observe("s.t", seen("T", "1=id")), "id");
    assert_eq!(source.observe("s.u", seen("T", "1=id")), "id");
    assert_eq!(source.observe("s.u", seen("T", "1=id 2=pin 3=a")), "id a");
}

#[test]
fn a_mask_follows_a_rename_and_its_salt_is_not_stored() {
    let mut source = Source::with("column.mask.hash.SHA-256.with.salt.pepper", "s.t.ssn");
    source.observe("s.t", seen("T", "1=id 2=ssn"));
    assert_eq!(source.observe("s.u", seen("T", "1=id 2=tax")), "id tax*");
    assert!(!serde_json::to_string(&source.stored).unwrap().contains("pepper"));
    let column = ColumnSchema::new("tax", LogicalType::Text, true);
    assert!(source.followed().rules.hides("s.u", &column));
}

#[test]
fn a_rule_follows_a_swap_of_tables() {
    let mut source = excluding_ssn();
    source.observe("s.t", seen("T", "1=id 2=a 3=tax"));
    assert_eq!(source.observe("s.t", seen("COPY", "1=id 2=a 3=tax 4=b")), "id a b");
    // The next copy renames the hidden column.
    assert_eq!(source.observe("s.t", seen("NEXT", "1=id 2=a 3=code 4=b")), "id a b");
    assert!(source.followed().warnings[0].contains("s.t.code is withheld"));

    source.configure(EXCLUDE, "s.t.ssn,s.t.code");
    assert_eq!(source.observe("s.t", seen("NEXT", "1=id 2=a 3=code 4=b")), "id a b");
    assert_eq!(source.followed().warnings, [""; 0]);
}

#[test]
fn a_rule_survives_an_offset_reset() {
    for (id, columns) in [("T", "1=id 2=a 3=tax"), ("NEW", "7=id 8=a 9=tax")] {
        let mut source = excluding_ssn();
        source.observe("s.t", seen("T", "1=id 2=a 3=tax"));
        source.position = 0;
        assert_eq!(source.observe("s.t", seen(id, columns)), "id a");
    }
}

#[test]
fn an_unproven_column_is_withheld_until_the_hidden_one_is_found() {
    let mut source = excluding_ssn();
    assert_eq!(source.observe("s.t", seen("T", "1=id 2=a x=tax y=b")), "id a");
    assert_eq!(source.followed().warnings.len(), 2);
    assert_eq!(source.observe("s.t", seen("T", "1=id 2=a 3=tax y=b")), "id a b");
    assert_eq!(source.followed().revealed, ["b"]);
}

#[test]
fn an_unproven_swap_of_names_withholds_both_columns() {
    assert_eq!(excluding_ssn().observe("s.t", seen("T", "x=id y=ssn z=a")), "id");
    assert_eq!(excluding_ssn().observe("s.t", seen("T", "x=id y=a z=ssn")), "id a");
}

#[test]
fn a_proved_drop_withholds_nothing() {
    let mut source = excluding_ssn();
    assert_eq!(source.observe("s.t", dropping(seen("T", "1=id 2=a 4=b"), "3")), "id a b");
    assert!(source.followed().warnings.is_empty());
}

#[test]
fn a_hidden_column_that_returns_is_still_hidden() {
    let mut source = excluding_ssn();
    source.observe("s.t", seen("T", "1=id 2=a"));
    assert_eq!(source.observe("s.t", seen("T", "1=id 2=a 3=tax 4=b")), "id a b");
}

#[test]
fn an_unlisted_column_cannot_take_a_listed_name() {
    let mut source = Source::with("column.include.list", "s.t.(id|a)");
    source.observe("s.t", seen("T", "1=id 2=a 3=ssn"));
    assert_eq!(source.observe("s.t", dropping(seen("T", "1=id 3=a"), "2")), "id");
    source.configure("column.include.list", "s.t.(id|a|ssn)");
    assert_eq!(source.observe("s.t", seen("T", "1=id 3=a")), "id a");
}

#[test]
fn a_copy_that_an_include_list_omits_is_delivered_under_the_listed_name() {
    let mut source = Source::with("column.include.list", "s.t.(id|a)");
    assert_eq!(source.observe("s.copy", seen("C", "1=id 2=a 3=ssn")), "");
    assert_eq!(source.observe("s.t", seen("C", "1=id 2=a 3=ssn")), "id a");
}

#[test]
fn a_new_exclusion_is_no_drop() {
    let mut source = Source::with(EXCLUDE, "");
    source.observe("s.t", seen("T", "1=id 2=ssn"));
    source.configure(EXCLUDE, "s.t.ssn");
    source.observe("s.t", seen("T", "1=id 2=ssn"));
    let actions = source.last.unwrap().1.change.unwrap().actions;
    assert!(matches!(
        actions[..],
        [SchemaAction::ColumnRemoved { reason: RemovalReason::Excluded, .. }]
    ));
}

#[test]
fn a_new_partition_hides_what_its_siblings_hide_and_shows_no_bounds_of_it() {
    let partition = |id, column: &str| {
        let mut observed = seen(id, &format!("1=id 2={column}"));
        let bounds =
            Bounds::List { column: column.to_owned(), values: vec![Some("secret".to_owned())] };
        observed.identity.parents = vec![Parent {
            table: "s.t".to_owned(),
            id: Some("T".to_owned()),
            bounds: Some(bounds),
        }];
        observed
    };
    let mut source = Source::with(EXCLUDE, "s.t.ssn");
    source.observe("s.t1", partition("T1", "ssn"));
    source.observe("s.t1", partition("T1", "tax"));
    assert_eq!(source.observe("s.t2", partition("T2", "tax")), "id");
    assert!(!serde_json::to_string(&source.stored).unwrap().contains("secret"));
}

#[test]
fn a_column_that_may_be_the_hidden_one_is_withheld_although_the_names_are_unchanged() {
    let mut source = excluding_ssn();
    source.may_be = vec!["3".to_owned()];
    assert_eq!(source.observe("s.t", seen("T", "1=id y=a z=ssn")), "id");
}

#[test]
fn a_column_computed_from_a_hidden_one_is_withheld_even_after_its_expression_is_dropped() {
    let mut source = excluding_ssn();
    source.computed_from = vec!["3".to_owned()];
    assert_eq!(source.observe("s.t", seen("T", "1=id 3=ssn 4=generated")), "id");
    source.computed_from.clear();
    assert_eq!(source.observe("s.t", dropping(seen("T", "1=id 4=generated"), "3")), "id");
}

#[test]
fn a_rule_with_the_new_name_hides_a_backlog_that_has_the_old_one() {
    let mut source = Source::with(EXCLUDE, "s.t.secret");
    source.observe("s.t", seen("T", "1=id 2=secret"));
    source.configure(EXCLUDE, "s.t.ssn");
    source.later_names = vec!["ssn".to_owned()];
    assert_eq!(source.observe("s.t", seen("T", "1=id 2=secret")), "id");
}

#[test]
fn a_rule_with_the_new_name_hides_changes_that_are_read_again() {
    let mut source = excluding_ssn();
    let before_rename = source.position;
    source.position += 10;
    source.configure(EXCLUDE, "s.t.(ssn|tax)");
    source.observe("s.t", seen("T", "1=id 2=a 3=tax"));
    source.configure(EXCLUDE, "s.t.tax");
    source.position = before_rename;
    assert_eq!(source.observe("s.t", seen("T", "1=id 2=a 3=ssn")), "id a");
}

#[test]
fn a_rename_that_takes_a_column_off_the_include_list_is_reported() {
    let mut source = Source::with("column.include.list", "s.t.(id|a)");
    source.observe("s.t", seen("T", "1=id 2=a"));
    for _ in 0..2 {
        assert_eq!(source.observe("s.t", seen("T", "1=id 2=b")), "id");
        assert!(source.followed().warnings[0].contains("add s.t.b to column.include.list"));
    }
    source.configure("column.include.list", "s.t.(id|a|b)");
    assert_eq!(source.observe("s.t", seen("T", "1=id 2=b")), "id b");
}

#[test]
fn a_copy_that_is_named_after_a_table_never_delivers_its_hidden_column() {
    for name in ["s.t_new", "s.new_t", "s._t_tmp", "s._alembic_tmp_t", "s.T__COPY"] {
        let mut source = excluding_ssn();
        assert_eq!(source.observe(name, seen("COPY", "1=id 2=a 3=ssn")), "id a", "{name}");
        assert!(source.followed().warnings[0].contains("may be a copy of"), "{name}");
        assert_eq!(source.observe("s.t", seen("COPY", "1=id 2=a 3=ssn")), "id a");
        assert!(source.followed().warnings.is_empty());
    }
}

#[test]
fn a_copy_hides_a_column_that_the_original_has_renamed() {
    let mut source = excluding_ssn();
    source.observe("s.t", seen("T", "1=id 2=a 3=tax"));
    assert_eq!(source.observe("s.t_new", seen("COPY", "1=id 2=a 3=tax")), "id a");
}

#[test]
fn a_table_that_was_delivered_before_the_rule_keeps_its_columns() {
    let mut source = Source::with(EXCLUDE, "");
    source.observe("s.t_new", seen("OTHER", "1=id 2=ssn"));
    source.configure(EXCLUDE, "s.t.ssn");
    assert_eq!(source.observe("s.t_new", seen("OTHER", "1=id 2=ssn")), "id ssn");
}

#[test]
fn a_possible_copy_of_an_excluded_column_is_withheld_until_it_is_reviewed() {
    for (name, before) in [("s.t_20270109", None), ("s.other", Some("1=id 2=a"))] {
        let mut source = excluding_ssn();
        if let Some(columns) = before {
            source.observe(name, seen("COPY", columns));
        }
        assert_eq!(source.observe(name, seen("COPY", "1=id 2=a 3=ssn")), "id a", "{name}");
        assert_eq!(source.observe(name, seen("COPY", "1=id 2=a 3=tax")), "id a", "{name}");
        let remedy = format!("add {name}.tax to the source's setting {REVIEWED_COLUMNS}");
        assert!(source.followed().warnings[0].ends_with(&remedy), "{name}");

        let config = Config::default().with(EXCLUDE, "s.t.ssn");
        let config = config.with(REVIEWED_COLUMNS, format!("{name}.tax").as_str());
        source.rules = ColumnRules::read(&config).unwrap();
        assert_eq!(source.observe(name, seen("COPY", "1=id 2=a 3=tax")), "id a tax", "{name}");
        assert_eq!(source.followed().revealed, ["tax"]);
    }
}

#[test]
fn a_copy_gets_the_mask_of_its_original_when_it_takes_the_name() {
    let mut source = Source::with("column.mask.with.3.chars", "s.t.ssn");
    source.observe("s.t", seen("T", "1=id 2=ssn"));
    assert_eq!(source.observe("s.t_v2", seen("COPY", "1=id 2=ssn")), "id");
    assert_eq!(source.observe("s.t", seen("COPY", "1=id 2=ssn")), "id ssn*");
}

#[test]
fn a_column_that_was_delivered_is_reported_when_its_table_takes_a_hiding_name() {
    let mut source = excluding_ssn();
    assert_eq!(source.observe("s.t_unrelated", seen("OTHER", "1=id 3=ssn")), "id ssn");
    assert_eq!(source.observe("s.v2", seen("COPY", "1=id 2=a 3=ssn")), "id a ssn");
    assert_eq!(source.observe("s.t", seen("COPY", "1=id 2=a 3=ssn")), "id a");
    let (followed, resolved) = source.last.clone().unwrap();
    assert_eq!(resolved.change.unwrap().exposed_columns, ["3"]);
    assert!(followed.warnings[0].contains("was delivered as s.v2.ssn"));
    source.observe("s.t", seen("COPY", "1=id 2=a 3=ssn 4=b"));
    assert_eq!(source.followed().warnings, followed.warnings);
    source.configure(EXCLUDE, "s.t.ssn,s.v2.ssn");
    source.observe("s.t", seen("COPY", "1=id 2=a 3=ssn 4=b"));
    assert!(source.followed().warnings.is_empty());
    assert!(source.rules.unmatched(&[]).is_empty());
}

#[test]
fn a_rule_that_hides_a_renamed_column_is_not_unmatched() {
    let mut source = excluding_ssn();
    source.observe("s.t", seen("T", "1=id 2=a 3=tax"));
    assert!(source.rules.unmatched(&["s.t.tax".to_owned()]).is_empty());
    source.observe("s.t", dropping(seen("T", "1=id 2=a"), "3"));
    assert_eq!(source.rules.unmatched(&[]), ["s.t.ssn"]);
}
