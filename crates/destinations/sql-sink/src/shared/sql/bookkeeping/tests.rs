use proptest::prelude::*;
use proptest::sample::select;

use super::*;
use crate::shared::types::Engine;

/// The beginning of the SHA-256 digest of `abc`.
const ABC: &str = "ba7816bf8f01cfea414140de5dae2223";

fn table_name() -> impl Strategy<Value = TableName> {
    let part = "[a-c0-9é.\"#+=*!@^%' -]{0,6}";
    (proptest::option::of(part), part).prop_map(|(schema, table)| TableName { schema, table })
}

fn digest() -> impl Strategy<Value = IdDigest> {
    ".*".prop_map(|id| IdDigest::of(&id))
}

fn part() -> impl Strategy<Value = usize> {
    prop_oneof![0..3_usize, 0..10_000_000_usize]
}

fn note_key() -> impl Strategy<Value = RowKey> {
    prop_oneof![
        table_name().prop_map(|table| RowKey::state(&table)),
        table_name().prop_map(|table| RowKey::created(&table)),
        table_name().prop_map(|table| RowKey::Retained(table.to_string())),
        (digest(), part()).prop_map(|(table, part)| RowKey::Mapping { table, part }),
        digest().prop_map(|table| RowKey::Omission { table }),
        (digest(), part()).prop_map(|(partition, part)| RowKey::WaitingRows { partition, part }),
        digest().prop_map(|partition| RowKey::SnapshotTime { partition }),
        part().prop_map(|part| RowKey::Ledger { part }),
        (select(Document::ALL.to_vec()), part())
            .prop_map(|(document, part)| RowKey::Document { document, part }),
        table_name().prop_map(|table| RowKey::Offer(table.to_string())),
        table_name().prop_map(|table| RowKey::Merge(table.to_string())),
        any::<u32>().prop_map(|oid| RowKey::Emptied { oid: oid.to_string() }),
        select(SingleRow::ALL.to_vec()).prop_map(RowKey::Single),
    ]
}

fn any_contents() -> impl Strategy<Value = RowContents> {
    let table = prop_oneof![
        table_name().prop_map(|table| table.to_string()),
        note_key().prop_map(|key| key.to_string()),
    ];
    prop_oneof![
        1 => (table, ".*", ".+").prop_map(|(table, server, source)| {
            RowContents::Registration(Registration { table, server, source })
        }),
        4 => (note_key(), ".*").prop_map(|(key, text)| RowContents::Note(key, text)),
        1 => ("=later[a-z.]*", ".*").prop_map(|(name, text)| RowContents::Unknown { name, text }),
    ]
}

proptest! {
    #![proptest_config(highwater_testkit::config(2_000))]

    #[test]
    fn a_printed_row_is_parsed_as_itself(connector in ".*", contents in any_contents()) {
        let row = StoredRow { connector, contents };
        prop_assert_eq!(StoredRow::parse(row.columns()), row);
    }
}

/// Checks both directions between the contents and the last three columns of its row.
fn assert_stored_as(contents: RowContents, [name, text, source_table]: [&str; 3]) {
    let row = StoredRow { connector: "sink".to_owned(), contents };
    let stored = ["sink", name, text, source_table].map(str::to_owned);
    assert_eq!(row.columns(), stored);
    assert_eq!(StoredRow::parse(stored), row);
}

#[test]
fn a_registration_has_the_text_that_releases_have_stored() {
    let [table, server, source] = ["s.t", "shop", "db.s.t"].map(str::to_owned);
    let contents = RowContents::Registration(Registration { table, server, source });
    assert_stored_as(contents, ["s.t", "shop", "db.s.t"]);
}

#[test]
fn notes_have_the_text_that_releases_have_stored() {
    let abc = IdDigest::of("abc");
    let table = TableName { schema: Some("s".to_owned()), table: "t".to_owned() };
    for (key, name) in [
        (RowKey::state(&table), "#s.t"),
        (RowKey::created(&table), "+s.t"),
        (RowKey::Retained("s.t".to_owned()), "*s.t"),
        (RowKey::Mapping { table: abc.clone(), part: 1 }, ".ABC.001"),
        (RowKey::Omission { table: abc.clone() }, "-.ABC."),
        (RowKey::WaitingRows { partition: abc.clone(), part: 1 }, "!ABC.000001"),
        (RowKey::SnapshotTime { partition: abc }, "@ABC"),
        (RowKey::Ledger { part: 1 }, "+.001"),
        (RowKey::Document { document: Document::Extensions, part: 1 }, "=extensions.00001"),
        (RowKey::Document { document: Document::Grants, part: 1 }, "=grants.00001"),
        (RowKey::Document { document: Document::Names, part: 1 }, "=names.00001"),
        (RowKey::Document { document: Document::Standby, part: 1 }, "=standby.00001"),
        (RowKey::Document { document: Document::Triggers, part: 1 }, "=triggers.00001"),
        (RowKey::Emptied { oid: "7".to_owned() }, "=emptied.7"),
        (SingleRow::SchemaCopy.key(), "+"),
        (SingleRow::Narrowing.key(), "=narrowing"),
        (SingleRow::DroppedKey.key(), "^key"),
        (SingleRow::Lease.key(), "^lease"),
        (SingleRow::EarlierSinks.key(), "=earlier"),
        (SingleRow::Rules.key(), "=rules"),
        (SingleRow::Rehearsal.key(), "=rehearsal"),
        (SingleRow::Unlogged.key(), "=unlogged"),
        (SingleRow::Cutover.key(), "=cutover"),
        (SingleRow::Moved.key(), "=moved"),
        (SingleRow::Overwrite.key(), "=overwrite"),
        (SingleRow::Exempt.key(), "=exempt"),
        (SingleRow::Grant.key(), "=allowed"),
    ] {
        assert_stored_as(RowContents::note(key, "{}"), [&name.replace("ABC", ABC), "{}", ""]);
    }
}

#[test]
fn an_unknown_note_has_no_key_and_keeps_its_text() {
    for name in ["", "é", "orders", "=later", "=later.00000", "^later", ".short.000", "+.x"] {
        let contents = RowContents::Unknown { name: name.to_owned(), text: "{}".to_owned() };
        assert_eq!(contents.key(), None);
        assert_stored_as(contents, [name, "{}", ""]);
    }
}

#[test]
fn an_upsert_quotes_every_value() {
    let row = StoredRow::note("a'b", SingleRow::Rules.key(), "c'd");
    assert_eq!(
        row.upsert(Engine::MySql, TABLES, literal),
        "INSERT INTO highwater_tables (connector, target_table, source_name, source_table) \
         VALUES ('a''b', '=rules', 'c''d', '') ON DUPLICATE KEY UPDATE source_name = 'c''d'"
    );
}

#[test]
fn a_long_mapping_is_split_between_characters_and_joined_in_order() {
    let json = format!("a{}", "é".repeat(PART_BYTES));
    let table = IdDigest::of("abc");
    let mut rows = Vec::new();
    for (part, text) in split_into_parts(&json).into_iter().enumerate().rev() {
        assert!(text.len() <= PART_BYTES);
        let key = RowKey::Mapping { table: table.clone(), part };
        rows.push(StoredRow::note("sink", key, text));
    }

    assert_eq!(joined_mappings(&rows)[&table], json);
}
