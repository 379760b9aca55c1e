//! Tests which rules cover a table, and which tables and columns wait.

use std::sync::Arc;

use highwater_connector::{Column, Dialect, HiddenColumn, TableDescription};
use serde_json::{Value, json};

use crate::decode::JournalField;
use crate::generated::Inputs;
use crate::rules::reviewed::ReviewedTable;
use crate::rules::shape::{DestinationShape, ShapeRule, ShapeSpec};
use crate::rules::{Lineage, Masks, Rules};
use crate::schema::described_types::DescribedTypes;

/// Describes a version of the table `id` in the schema `s`. A column is `NAME` or `ID:NAME`, and the first is the key.
fn table(id: &str, name: &str, version: u32, columns: &str) -> TableDescription {
    let mut table = TableDescription { table: format!("s.{name}"), version, ..Default::default() };
    table.identity.id = Some(id.into());
    table.identity.revision = version;
    for (at, column) in columns.split(' ').enumerate() {
        let (column_id, name) = column.split_once(':').unwrap_or((column, column));
        table.columns.push(Column {
            id: Some(column_id.into()),
            name: name.into(),
            source_type: "text".into(),
            type_id: "25:-1".into(),
            key: at == 0,
            ..Column::default()
        });
    }
    DescribedTypes::new(Dialect::Postgres).reviewable().store_in(&mut table);
    table
}

fn users() -> TableDescription {
    table("1", "users", 1, "id email region")
}

/// Returns rules that filter and mask `users`. `general` is the entry for every table.
fn rules(general: &Value) -> DestinationShape {
    let users = json!({ "where": "region = 'eu'", "mask": { "email": { "constant": "x" } } });
    let spec = ShapeSpec::parse(&json!({ "users": users, "*": general }).to_string()).unwrap();
    DestinationShape::new(spec, None).unwrap()
}

fn reviewed(new: Option<&str>, condition: Option<&str>) -> DestinationShape {
    let names = json!({ "s.users": ["id", "email", "region"] });
    rules(&json!({ "new": new, "where": condition, "reviewed": names }))
}

fn lineage(versions: &[TableDescription]) -> Lineage {
    let mut lineage = Lineage::default();
    for version in versions {
        lineage.add(Arc::new(version.clone()));
    }
    lineage
}

/// Describes the last version as the destination gets it. `*` marks a masked column, and `?` one with a warning.
fn sent(shape: &DestinationShape, versions: &[TableDescription]) -> String {
    let bound = match shape.bind(&lineage(versions), versions.last().unwrap(), &[]) {
        Ok(Some(bound)) => bound,
        Ok(None) => return "whole".to_owned(),
        Err(error) if error.rule == ShapeRule::New => return "waits".to_owned(),
        Err(_) => return "stopped".to_owned(),
    };

    let mut parts = Vec::new();
    for column in bound.columns() {
        let Some(name) = &column.target else { continue };
        let is_unreviewed = bound.unreviewed_columns().keys().any(|it| it.ends_with(name));
        parts.push(match (&column.mask, is_unreviewed) {
            (Some(_), _) => format!("{name}*"),
            (None, true) => format!("{name}?"),
            (None, false) => name.clone(),
        });
    }
    parts.extend(bound.tested_columns().iter().map(|name| format!("({name})")));
    parts.join(" ")
}

#[test]
fn a_rule_covers_the_work_and_backup_tables_that_have_its_columns() {
    let shape = reviewed(Some("send"), None);
    for name in ["users_new", "tmp_users", "_users_old", "users_bak_2026_01", "_users_gho"] {
        let relative = table("2", name, 1, "id email region");
        assert_eq!(sent(&shape, &[users(), relative]), "id email* region (region)", "{name}");
    }

    for (name, columns, expected) in [
        ("users_old", "id path size", "whole"),
        ("users_news", "id email region", "whole"),
        ("users_new", "id address region", "id region (region)"),
        ("users_new", "id email", "stopped"),
    ] {
        let other = table("2", name, 1, columns);
        assert_eq!(sent(&shape, &[users(), other]), expected, "{name} {columns}");
    }
}

#[test]
fn a_list_of_key_columns_covers_a_backup_that_precedes_its_original() {
    let spec = ShapeSpec::parse(&json!({ "users": { "columns": ["id"] } }).to_string()).unwrap();
    let shape = DestinationShape::new(spec, None).unwrap();
    let wider = table("1", "users", 2, "id email region a b c d");

    for (columns, is_covered) in [("id email region", true), ("id path size", false)] {
        let backup = table("2", "old_users", 1, columns);
        let known = lineage(&[backup.clone(), users(), wider.clone()]);
        assert_eq!(shape.bind(&known, &backup, &[]).unwrap().is_some(), is_covered, "{columns}");
    }
}

#[test]
fn a_relative_has_the_former_names_of_its_original() {
    let renamed = table("1", "people", 2, "id email:mail region");
    let copy = table("2", "people_new", 1, "id mail region");
    let mut child = table("3", "staff", 1, "id mail region desk");
    let mut inputs = Inputs::default();
    inputs.inherit_from(["s.people".to_owned()]);
    child.notes = inputs.notes();

    let shape = reviewed(Some("send"), None);
    assert_eq!(sent(&shape, &[users(), renamed.clone(), copy]), "id mail* region (region)");
    assert_eq!(sent(&shape, &[users(), renamed, child]), "id mail* region desk (region)");
}

#[test]
fn a_swap_keeps_the_fingerprint() {
    let versions = [
        users(),
        table("2", "users_new", 1, "id email region"),
        table("2", "users", 2, "id email region"),
    ];
    let shape = reviewed(Some("hold"), None);

    let before = shape.bind(&lineage(&versions[..2]), &versions[1], &[]).unwrap().unwrap();
    let after = shape.bind(&lineage(&versions), &versions[2], &[]).unwrap().unwrap();
    assert_eq!(before.fingerprint(), after.fingerprint());
}

#[test]
fn a_later_table_waits_by_its_columns_and_the_policy() {
    let tenant = Some("tenant = 'a'");
    for (new, condition, columns, expected) in [
        (None, None, "id body", "whole"),
        (None, None, "id EMAIL", "waits"),
        (None, None, "id region", "waits"),
        (None, None, "region body", "whole"),
        (Some("send"), None, "id email", "whole"),
        (Some("hold"), None, "id body", "waits"),
        (Some("hold"), tenant, "id tenant region", "id tenant region (tenant)"),
        (Some("hold"), tenant, "id tenant email", "waits"),
        (None, tenant, "id body", "waits"),
        (Some("send"), tenant, "id body", "stopped"),
    ] {
        let versions = [users(), table("2", "notes", 1, columns)];
        let shape = reviewed(new, condition);
        assert_eq!(sent(&shape, &versions), expected, "{new:?} {condition:?} {columns}");
    }
}

#[test]
fn a_renamed_column_does_not_release_its_table() {
    let versions =
        [users(), table("2", "leads", 1, "id email"), table("2", "leads", 2, "id email:contact")];
    assert_eq!(sent(&reviewed(None, None), &versions), "waits");
}

#[test]
fn a_later_table_waits_for_the_new_name_of_a_ruled_column() {
    let renamed = table("1", "users", 2, "id email:mail region:zone");
    for (columns, expected) in [("id mail", "waits"), ("id zone", "waits"), ("id body", "whole")] {
        let versions = [users(), renamed.clone(), table("2", "leads", 1, columns)];
        assert_eq!(sent(&reviewed(None, None), &versions), expected, "{columns}");
    }
}

#[test]
fn a_table_that_is_created_again_with_a_ruled_column_waits_until_its_review() {
    let shape = rules(&json!({ "reviewed": { "s.notes": [] } }));
    for (id, columns, expected) in [
        ("3", "id email", "waits"),
        ("3", "id region", "waits"),
        ("3", "id title", "whole"),
        ("2", "id body email", "whole"),
    ] {
        let newest = table(id, "notes", 2, columns);
        let versions = [users(), table("2", "notes", 1, "id body"), newest.clone()];
        assert_eq!(sent(&shape, &versions), expected, "{id} {columns}");

        let tables = [ReviewedTable { description: newest, was_selected: true }];
        let review = shape.review(&shape, &lineage(&versions), &tables, true);
        let released = rules(&json!({ "reviewed": review.reviewed }));
        assert_eq!(sent(&released, &versions), "whole", "{id} {columns}");
    }
}

#[test]
fn a_table_that_is_created_again_waits_when_it_gains_a_ruled_column() {
    let shape = rules(&json!({ "reviewed": { "s.notes": [] } }));
    for (columns, expected) in [("id body email", "waits"), ("id body title", "whole")] {
        let versions = [
            users(),
            table("2", "notes", 1, "id body"),
            table("3", "notes", 2, "id body"),
            table("3", "notes", 3, columns),
        ];
        assert_eq!(sent(&shape, &versions), expected, "{columns}");
    }
}

#[test]
fn a_hold_keeps_back_the_journal_entries_of_an_unreviewed_field() {
    for (new, field, expected) in [
        ("hold", "comments,s.incident,s.task", false),
        ("hold", "u_notes,s.incident,s.task", true),
        ("hold", "comments,s.problem", true),
        ("send", "u_notes,s.incident", false),
    ] {
        let shape = rules(&json!({ "new": new, "reviewed": { "s.incident": ["comments"] } }));
        assert_eq!(
            shape.withholds(&JournalField::parse(field).unwrap()),
            expected,
            "{new} {field}"
        );
    }
}

#[test]
fn journal_entries_wait_with_their_table() {
    let later = [table("2", "leads", 1, "id email notes"), table("3", "tags", 1, "id notes")];
    let lineage = lineage(&[&[users()][..], &later[..]].concat());
    for (field, waits, is_held_for_good) in [
        ("notes,s.leads", true, false),
        ("notes,s.tags", false, false),
        ("notes,s.uncaptured", false, true),
        // The rule of this table leaves its entries out anyway.
        ("notes,s.users", false, false),
    ] {
        let parsed = JournalField::parse(field).unwrap();
        assert_eq!(reviewed(None, None).waits_with_table(&lineage, &parsed), waits, "{field}");
        let hold = reviewed(Some("hold"), None);
        assert_eq!(hold.holds_for_good(&lineage, &parsed), is_held_for_good, "{field}");
    }
}

#[test]
fn a_rule_is_unmatched_until_a_table_has_its_name_in_any_case() {
    let shape = reviewed(None, None);
    for (name, expected) in [("users", 0), ("USERS", 0), ("\"Users\"", 0), ("all_users", 1)] {
        let lineage = lineage(&[table("1", name, 1, "id email region")]);
        assert_eq!(shape.unmatched(&lineage).len(), expected, "{name}");
    }
}

#[test]
fn a_hold_without_reviewed_names_sends_only_the_tables_with_rules() {
    let shape = rules(&json!({ "new": "hold" }));
    assert_eq!(sent(&shape, &[users()]), "id email* region (region)");
    assert_eq!(sent(&shape, &[users(), table("2", "notes", 1, "id body")]), "waits");
}

#[test]
fn a_later_column_waits_or_warns_but_a_renamed_one_does_not() {
    let versions = [users(), table("1", "users", 2, "id:key email region phone")];
    for (new, expected) in [(None, "phone?"), (Some("hold"), "phone*"), (Some("send"), "phone")] {
        let expected = format!("key email* region {expected} (region)");
        assert_eq!(sent(&reviewed(new, None), &versions), expected);
    }

    let released = [table("2", "notes", 1, "id tenant"), table("2", "notes", 2, "id tenant body")];
    let shape = reviewed(Some("hold"), Some("tenant = 'a'"));
    assert_eq!(sent(&shape, &released), "id tenant body* (tenant)");
}

#[test]
fn rules_of_an_earlier_release_continue_with_the_tables_that_it_described() {
    let shape = rules(&json!({}));
    let earlier = TableDescription { notes: None, ..table("2", "leads", 1, "id email") };
    let later = table("3", "contacts", 1, "id email");

    assert_eq!(sent(&shape, &[earlier.clone(), table("2", "leads", 2, "id email x")]), "whole");
    assert_eq!(sent(&shape, &[earlier, later.clone()]), "waits");
    assert_eq!(sent(&shape, &[users(), later]), "whole");
}

#[test]
fn a_review_releases_only_on_request_and_keeps_the_digest() {
    let versions = [
        users(),
        table("1", "users", 2, "id email region phone"),
        table("2", "notes", 1, "id body"),
    ];
    let tables: Vec<_> = versions[1..]
        .iter()
        .map(|it| ReviewedTable { description: it.clone(), was_selected: true })
        .collect();
    let shape = reviewed(Some("hold"), None);

    let kept = shape.review(&shape, &lineage(&versions), &tables, false);
    assert_eq!(kept.released, [""; 0]);
    assert_eq!(Some(&kept.reviewed), shape.spec().reviewed());

    let review = shape.review(&shape, &lineage(&versions), &tables, true);
    assert_eq!(review.released, ["s.users.phone", "s.notes"]);

    let spec = shape.spec().clone().with_reviewed(Some(review.reviewed));
    let released = DestinationShape::new(spec, None).unwrap();
    assert_eq!(sent(&released, &versions), "whole");
    assert_eq!(sent(&released, &versions[..2]), "id email* region phone (region)");
    assert_eq!(released.digest(), shape.digest());
}

/// Lets the source exclude, or else mask, the table's last column.
fn hide_last(mut table: TableDescription, is_excluded: bool) -> TableDescription {
    let position = table.columns.len() - 1;
    table.identity.hidden.push(HiddenColumn {
        id: table.columns[position].id.clone(),
        name: table.columns[position].name.clone(),
        position: Some(position),
        is_excluded,
        ..HiddenColumn::default()
    });
    table
}

fn users_with_hidden_secret(is_excluded: bool) -> TableDescription {
    hide_last(table("1", "users", 1, "id email region secret"), is_excluded)
}

#[test]
fn a_later_table_waits_for_a_sensitive_column_that_the_source_excludes() {
    let leads = hide_last(table("2", "leads", 1, "id email"), true);
    assert_eq!(sent(&reviewed(None, None), &[users(), leads]), "waits");
}

#[test]
fn a_condition_does_not_release_a_column_that_the_source_excludes() {
    let versions = [
        users(),
        hide_last(table("2", "leads", 1, "id tenant secret"), true),
        table("2", "leads", 2, "id tenant secret"),
    ];
    let shape = reviewed(Some("hold"), Some("tenant = 'a'"));
    assert_eq!(sent(&shape, &versions), "id tenant secret* (tenant)");
}

#[test]
fn an_earlier_release_has_not_reviewed_a_column_that_the_source_excluded() {
    let earlier = TableDescription { notes: None, ..users_with_hidden_secret(true) };
    let versions = [earlier, table("1", "users", 2, "id email region secret")];
    assert_eq!(
        sent(&rules(&json!({ "new": "hold" })), &versions),
        "id email* region secret* (region)"
    );
}

#[test]
fn a_column_that_the_source_excludes_needs_no_review() {
    for (new, is_excluded, expected) in [
        (None, true, "id email* region secret (region)"),
        (None, false, "id email* region secret? (region)"),
        (Some("hold"), true, "id email* region secret (region)"),
        (Some("hold"), false, "id email* region secret* (region)"),
    ] {
        let versions = [users_with_hidden_secret(is_excluded)];
        assert_eq!(sent(&reviewed(new, None), &versions), expected, "{new:?} {is_excluded}");
    }
}

#[test]
fn a_column_waits_when_the_source_stops_excluding_it() {
    let versions =
        [users_with_hidden_secret(true), table("1", "users", 2, "id email region secret")];
    let tables = [ReviewedTable { description: versions[0].clone(), was_selected: true }];
    let shape = reviewed(Some("hold"), None);

    for releases_all in [false, true] {
        let review = shape.review(&shape, &lineage(&versions[..1]), &tables, releases_all);
        let stored = rules(&json!({ "new": "hold", "reviewed": review.reviewed }));
        assert_eq!(sent(&stored, &versions), "id email* region secret* (region)", "{releases_all}");
    }
}

#[test]
fn a_later_column_still_waits_when_its_table_gets_or_loses_a_rule() {
    let newest = table("2", "notes", 2, "id tenant body");
    let versions = [users(), table("2", "notes", 1, "id tenant"), newest.clone()];
    let tables = [ReviewedTable { description: newest, was_selected: true }];
    let plain = reviewed(Some("hold"), None);
    let filtered = reviewed(Some("hold"), Some("tenant = 'a'"));

    for (earlier, shape, released, expected) in [
        (&plain, &filtered, "s.notes", "id tenant body* (tenant)"),
        (&filtered, &plain, "", "id tenant body*"),
    ] {
        let review = shape.review(earlier, &lineage(&versions), &tables, false);
        assert_eq!(review.released.join(" "), released);
        let spec = shape.spec().clone().with_reviewed(Some(review.reviewed));
        assert_eq!(sent(&DestinationShape::new(spec, None).unwrap(), &versions), expected);

        let review = shape.review(earlier, &lineage(&versions), &tables, true);
        assert!(review.reviewed["s.notes"].contains("body"));
    }
}

#[test]
fn a_column_that_a_webhook_or_stream_leaves_out_causes_no_warning() {
    let lineage = lineage(&[users(), table("1", "users", 2, "id email region phone")]);
    let all = Rules::default();
    let held = reviewed(Some("hold"), None);
    let unreviewed = reviewed(None, None);

    for (column, expected) in [("region", 1), ("phone", 0)] {
        let masks = Masks::from_json(&json!([{ "column": column, "remove": true }])).unwrap();
        assert_eq!(held.warnings(&lineage, &all, &masks).len(), expected);
        assert_eq!(unreviewed.unreviewed_columns(&lineage, &all, &masks).len(), expected);
    }
}

#[test]
fn the_mask_of_a_dropped_column_causes_no_warning_after_a_rebuild() {
    let shape = reviewed(Some("send"), None);
    let all = Rules::default();
    let rebuilt = table("2", "users", 3, "id region");
    let mut narrowed = table("1", "users", 2, "id region");
    narrowed.identity.dropped_columns.extend(["email".to_owned()]);

    let proved = lineage(&[users(), narrowed, rebuilt.clone()]);
    assert_eq!(shape.warnings(&proved, &all, &Masks::default()), [""; 0]);
    let unproved = lineage(&[users(), rebuilt]);
    assert_ne!(shape.warnings(&unproved, &all, &Masks::default()), [""; 0]);
}
