//! Tests which rules cover a table, and which tables and columns wait.

use std::sync::Arc;

use highwater_connector::{Column, Dialect, HiddenColumn, Parent, TableDescription};
use serde_json::{Value, json};

use crate::decode::JournalField;
use crate::generated::Inputs;
use crate::rules::reviewed::ReviewedTable;
use crate::rules::shape::{DestinationShape, ShapeRule, ShapeSpec};
use crate::rules::{Lineage, Masks, Rules};
use crate::schema::described_types::DescribedTypes;

/// Describes a version of the table `id` in the schema `s`. A column is `NAME` or `ID:NAME`, and the first is the key.
pub(super) fn table(id: &str, name: &str, version: u32, columns: &str) -> TableDescription {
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
    DescribedTypes::new(Dialect::Postgres).reviewable().labelled().store_in(&mut table);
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
    rules(&json!({ "new": new, "where": condition, "reviewed": names, "labelled": true }))
}

/// Returns rules that test two columns of `users`, and have no mask that would cause a hold.
fn filtered(general: &Value) -> DestinationShape {
    let users = json!({ "where": "region = 'eu' and email is not null" });
    let spec = ShapeSpec::parse(&json!({ "users": users, "*": general }).to_string()).unwrap();
    DestinationShape::new(spec, None).unwrap()
}

fn only_filtered() -> DestinationShape {
    filtered(&json!({ "reviewed": { "s.users": ["email", "region"] } }))
}

/// Returns the same rules, whose file lists these items as `reviewed`.
pub(super) fn listing(shape: &DestinationShape, items: &[&str]) -> DestinationShape {
    let mut spec = shape.spec().clone();
    spec.0.entry("*".to_owned()).or_default().released.extend(items.iter().map(|it| (*it).into()));
    DestinationShape::new(spec, None).unwrap()
}

/// Describes a table as the last release without labels did.
fn early(mut table: TableDescription) -> TableDescription {
    table.notes = None;
    DescribedTypes::new(Dialect::Postgres).reviewable().store_in(&mut table);
    table
}

fn lineage(versions: &[TableDescription]) -> Lineage {
    let mut lineage = Lineage::default();
    for version in versions {
        lineage.add(Arc::new(version.clone()));
    }
    lineage
}

/// Describes the last version as the destination gets it. `*` marks a column that is masked or waits.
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
        parts.push(if column.mask.is_some() { format!("{name}*") } else { name.clone() });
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
        (None, None, "id body", "waits"),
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
fn without_a_mask_a_later_table_waits_only_for_a_tested_column() {
    for (columns, expected) in [
        ("id body", "whole"),
        ("id EMAIL", "waits"),
        ("id region", "waits"),
        ("region body", "whole"),
    ] {
        let versions = [users(), table("2", "notes", 1, columns)];
        assert_eq!(sent(&only_filtered(), &versions), expected, "{columns}");
    }
}

#[test]
fn a_renamed_column_does_not_release_its_table() {
    let versions =
        [users(), table("2", "leads", 1, "id email"), table("2", "leads", 2, "id email:contact")];
    assert_eq!(sent(&only_filtered(), &versions), "waits");
}

#[test]
fn a_later_table_waits_for_the_new_name_of_a_ruled_column() {
    let renamed = table("1", "users", 2, "id email:mail region:zone");
    for (columns, expected) in [("id mail", "waits"), ("id zone", "waits"), ("id body", "whole")] {
        let versions = [users(), renamed.clone(), table("2", "leads", 1, columns)];
        assert_eq!(sent(&only_filtered(), &versions), expected, "{columns}");
    }
}

#[test]
fn a_table_that_is_created_again_with_a_ruled_column_waits_until_its_review() {
    let shape = filtered(&json!({ "reviewed": { "s.notes": [] } }));
    for (id, columns, expected) in [
        ("3", "id email", "waits"),
        ("3", "id region", "waits"),
        ("3", "id title", "whole"),
        ("2", "id body email", "whole"),
    ] {
        let versions = [users(), table("2", "notes", 1, "id body"), table(id, "notes", 2, columns)];
        assert_eq!(sent(&shape, &versions), expected, "{id} {columns}");

        let released = listing(&shape, &["notes#2"]);
        assert_eq!(sent(&released, &versions), "whole", "{id} {columns}");
    }
}

#[test]
fn a_table_that_is_created_again_waits_when_it_gains_a_ruled_column() {
    let shape = filtered(&json!({ "reviewed": { "s.notes": [] } }));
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
        assert_eq!(only_filtered().waits_with_table(&lineage, &parsed), waits, "{field}");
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
fn a_later_column_waits_but_a_renamed_one_does_not() {
    let versions = [users(), table("1", "users", 2, "id:key email region phone")];
    for (new, expected) in [(None, "phone*"), (Some("hold"), "phone*"), (Some("send"), "phone")] {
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

    let wider = table("2", "leads", 2, "id email x");
    assert_eq!(sent(&shape, &[earlier.clone(), early(wider.clone())]), "whole");
    assert_eq!(sent(&shape, &[earlier.clone(), wider]), "id email x*");
    assert_eq!(sent(&shape, &[earlier, later.clone()]), "waits");
    assert_eq!(sent(&shape, &[users(), later]), "whole");
}

#[test]
fn a_stored_mask_holds_only_what_its_release_has_not_sent() {
    let shape =
        rules(&json!({ "reviewed": { "s.users": ["id", "email", "region"], "s.tags": [] } }));
    let wider = early(table("1", "users", 2, "id email region phone"));
    for (later, expected) in [
        (vec![wider.clone()], "id email* region phone (region)"),
        (
            vec![wider, table("1", "users", 3, "id email region phone x")],
            "id email* region phone x* (region)",
        ),
        (vec![table("2", "tags", 1, "id name")], "whole"),
        (vec![table("2", "tags", 1, "id name"), table("2", "tags", 2, "id name x")], "id name x*"),
        (vec![early(table("3", "notes", 1, "id body"))], "whole"),
        (vec![early(table("3", "leads", 1, "id email"))], "waits"),
        (vec![table("3", "notes", 1, "id body")], "waits"),
    ] {
        let versions = [vec![early(users())], later].concat();
        assert_eq!(sent(&shape, &versions), expected);

        let description = versions.last().unwrap().clone();
        let tables = [ReviewedTable { description, was_selected: true }];
        let review = shape.review(&shape, &lineage(&versions), &tables);
        assert_eq!(sent(&shape.with_reviewed(review.reviewed), &versions), expected);
    }
}

#[test]
fn removing_a_stored_hold_beside_a_mask_releases_nothing() {
    let names = json!({ "s.users": ["id", "email", "region"] });
    let earlier = rules(&json!({ "new": "hold", "reviewed": names }));
    let description = early(table("1", "users", 1, "id email region phone"));
    let known = lineage(std::slice::from_ref(&description));

    let tables = [ReviewedTable { description, was_selected: true }];
    let review = rules(&json!({ "reviewed": names })).review(&earlier, &known, &tables);
    assert_eq!(review.released, [""; 0]);
    assert_eq!(Some(&review.reviewed), earlier.spec().reviewed());
}

#[test]
fn a_partition_and_a_rebuild_have_the_review_of_their_model() {
    let partition = |id: &str, columns: &str| {
        let mut partition = table(id, &format!("visits_{id}"), 1, columns);
        let root = Parent { id: Some("9".into()), table: "s.visits".into(), ..Parent::default() };
        partition.identity.parents.push(root);
        partition
    };
    let names = json!({ "s.visits": ["id", "page"], "s.notes": ["id", "body"] });
    let shape = rules(&json!({ "reviewed": names, "labelled": true }));
    let notes = table("4", "notes", 1, "id body");

    for (versions, expected) in [
        ([partition("2", "id page"), partition("3", "a:id b:page")], "whole"),
        ([notes.clone(), table("5", "notes_new", 1, "a:id b:body c:x")], "id body x*"),
        ([notes.clone(), table("5", "notes", 2, "a:id b:body")], "whole"),
        ([notes, table("5", "notes", 2, "a:id b:token")], "waits"),
    ] {
        assert_eq!(sent(&shape, &versions), expected);
    }
}

#[test]
fn a_review_releases_only_what_the_file_lists_and_keeps_the_digest() {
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

    let kept = shape.review(&shape, &lineage(&versions), &tables);
    assert_eq!(kept.released, [""; 0]);
    assert_eq!(Some(&kept.reviewed), shape.spec().reviewed());

    let listed = listing(&shape, &["USERS.phone", "notes"]);
    assert_eq!(listed.digest(), shape.digest());
    let review = listed.review(&shape, &lineage(&versions), &tables);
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
    assert_eq!(sent(&only_filtered(), &[users(), leads]), "waits");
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
        (None, false, "id email* region secret* (region)"),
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

    let review = shape.review(&shape, &lineage(&versions[..1]), &tables);
    let stored = shape.with_reviewed(review.reviewed);
    assert_eq!(sent(&stored, &versions), "id email* region secret* (region)");
}

#[test]
fn a_later_column_still_waits_when_its_table_gets_or_loses_a_rule() {
    let newest = table("2", "notes", 2, "id tenant body");
    let versions = [users(), table("2", "notes", 1, "id tenant"), newest.clone()];
    let tables = [ReviewedTable { description: newest, was_selected: true }];
    let plain = reviewed(Some("hold"), None);
    let general = reviewed(Some("hold"), Some("tenant = 'a'"));

    for (earlier, shape, released, expected) in [
        (&plain, &general, "s.notes", "id tenant body* (tenant)"),
        (&general, &plain, "", "id tenant body*"),
    ] {
        let review = shape.review(earlier, &lineage(&versions), &tables);
        assert_eq!(review.released.join(" "), released);
        let spec = shape.spec().clone().with_reviewed(Some(review.reviewed));
        assert_eq!(sent(&DestinationShape::new(spec, None).unwrap(), &versions), expected);
    }
}

#[test]
fn a_column_that_a_webhook_or_stream_leaves_out_causes_no_warning() {
    let lineage = lineage(&[users(), table("1", "users", 2, "id email region phone")]);
    let all = Rules::default();
    let held = reviewed(Some("hold"), None);

    for (column, expected) in [("region", 1), ("phone", 0)] {
        let masks = Masks::from_json(&json!([{ "column": column, "remove": true }])).unwrap();
        assert_eq!(held.warnings(&lineage, &all, &masks).len(), expected);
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
