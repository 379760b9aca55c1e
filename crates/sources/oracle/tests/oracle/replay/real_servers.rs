//! Row sequences that were recorded on real servers; docs/reference/oracle.md has their sources.

use std::time::Duration;

use highwater_connector::SourceRecord;
use highwater_oracle::delivery::LargeObjects;
use highwater_oracle::engine::{EngineSettings, EngineStart, Stopped};
use highwater_oracle::mining::table_filter::{ColumnFilter, TableFilter};
use highwater_oracle::settings::{Settings, definition};
use highwater_oracle::transaction::lob_assembler::LobMode;
use highwater_oracle::{Code, Operation, RedoRow, RedoThread, Session};
use highwater_oracle_sim::Piece::{
    Clob, End, Insert, String as Extended, Undo, Update, UpdateFirst, Xml,
};
use highwater_oracle_sim::{Dml, Piece, Script};
use serde_json::{Value, json};

use crate::replay::corpus::Watched;
use crate::replay::runs::{Journal, descriptions, journal};
use crate::replay::settings::UNAVAILABLE;
use crate::replay::watch::Watch;
use crate::replay::wire::{Served, Wire};

const NEW_ROW: Piece<'_> = Insert(r#"("ID","NAME","STORY") values ('1','a',EMPTY_CLOB())"#);
const DOCUMENT: Piece<'_> =
    Xml("DOC", &["XML_REDO := '<a>'\n amount: 3", "XML_REDO := '</a>'\n amount: 4"]);
const ESSAY: Piece<'_> = Extended("ESSAY", &["it's ", "long"]);
const RENAMED: Piece<'_> = Update(r#""NAME" = 'b'"#);
const UNDO: Piece<'_> = Undo(Operation::Update);

fn database() -> Script {
    let script = Script::without_dictionary(1);
    let columns = [
        ("NAME", "VARCHAR2", 30),
        ("STORY", "CLOB", 0),
        ("NOTE", "CLOB", 0),
        ("DOC", "XMLTYPE", 0),
        ("ESSAY", "VARCHAR2", 8_000),
    ];
    script.create_typed_table("T", &columns);
    script
}

/// Reads all redo by running a fixed number of iterations of the engine's loop. A scripted
/// database's SCN advances with every query, so the engine never becomes idle.
fn read(watch: &mut Watch) -> Result<(), Code> {
    (0..8).try_for_each(|_| match watch.engine.turn() {
        Err(Stopped::Failed(error)) => Err(error.code),
        _ => Ok(()),
    })
}

/// Returns the operation and the known values of each row change.
fn changes(watch: &Watch) -> Value {
    let known = |mut record: Value| {
        let mut after = record["after"].take();
        after.as_object_mut()?.retain(|name, value| name != "ID" && value != UNAVAILABLE);
        Some(json!([record["op"], after]))
    };
    watch.values("shop").into_iter().filter_map(known).collect()
}

fn run(
    pieces: &[Piece<'_>],
    session: impl FnOnce(&Script) -> Box<dyn Session>,
    change: impl FnOnce(&mut EngineSettings),
) -> Result<Value, Code> {
    let script = database();
    let mut watch = Watch::open(script.simulation(), session(&script), None, change)?;
    script.commit_pieces("T", pieces, || {});
    read(&mut watch).map(|()| changes(&watch))
}

fn rewritten(pieces: &[Piece<'_>], rewrite: fn(&mut RedoRow)) -> Result<Value, Code> {
    run(pieces, |it| Box::new(Watched::rewriting(it.simulation().session(), rewrite)), |_| {})
}

fn delivered(pieces: &[Piece<'_>]) -> Value {
    rewritten(pieces, |_| {}).unwrap()
}

/// Restarts an engine from the last of these records.
fn restart(
    script: &Script,
    log: &[SourceRecord],
    session: Watched,
    edit: impl FnOnce(&mut EngineStart, &mut Journal),
) -> Result<Watch, Code> {
    let offset = Some(log.last().unwrap().position.offset());
    let mut start = EngineStart { offset, tables: descriptions(log), last_signal: None };
    let mut journal = Journal(journal(log));
    edit(&mut start, &mut journal);
    Watch::resume(script.simulation(), Box::new(session), (start, journal), |_| {})
}

fn plain(script: &Script) -> Watched {
    Watched::rewriting(script.simulation().session(), |_| {})
}

fn insert(table: &str, columns: &[&str]) -> [Dml; 1] {
    let row = ["ID"].iter().chain(columns).map(|it| ((*it).to_owned(), Some("7".to_owned())));
    [Dml::Insert { table: table.to_owned(), row: row.collect() }]
}

#[test]
fn documents_and_extended_strings_arrive_through_the_driver() {
    let script = database();
    let served = Served::new(script.simulation(), &Wire::SOUND);
    let mut watch =
        Watch::open(script.simulation(), served.session().unwrap(), None, |_| {}).unwrap();
    let first = [NEW_ROW, Clob("STORY", "s"), ESSAY, DOCUMENT, End];
    let rest = [DOCUMENT, End, Extended("ESSAY", &["undone"]), End, UNDO, ESSAY, End];
    script.commit_pieces("T", &[&first[..], &rest].concat(), || {});
    // Moves the current SCN past that commit.
    script.commit(&[]);
    read(&mut watch).unwrap();
    let inserted = json!({ "NAME": "a", "STORY": "s", "DOC": "<a></a>", "ESSAY": "it's long" });
    let expected =
        json!([["c", inserted], ["u", { "DOC": "<a></a>" }], ["u", { "ESSAY": "it's long" }]]);
    assert_eq!(changes(&watch), expected);
}

#[test]
fn a_document_is_delivered_whole_or_not_at_all() {
    let hex = |digits| format!("XML_REDO := HEXTORAW('{digits}'):2");
    let (first, second, utf16, latin) = (hex("3cc3"), hex("a93e"), hex("003c"), hex("3ce9"));
    for (pieces, after) in [
        (&[&*first, &*second][..], json!({ "DOC": "<é>" })),
        (&["<a>", "</a>"], json!({ "DOC": "<a></a>" })),
        (&["XML_REDO := NULL"], json!({ "DOC": null })),
        (&[&*utf16], json!({})),
        (&[&*latin], json!({})),
    ] {
        assert_eq!(delivered(&[Xml("DOC", pieces), End]), json!([["u", after]]), "{pieces:?}");
    }
    let without_end = rewritten(&[DOCUMENT, End], |row| {
        if row.operation == Operation::XmlEnd {
            row.operation = Operation::Other(69);
        }
    });
    assert_eq!(without_end, Ok(json!([["u", {}]])));
    let without_begin = rewritten(&[ESSAY, End], |row| {
        if row.operation == Operation::StringBegin {
            row.operation = Operation::Other(69);
        }
    });
    assert_eq!(without_begin, Err(Code::Decode));
    assert_eq!(rewritten(&[Xml("DOC", &["XML_REDO := 1"]), End], |_| {}), Err(Code::Decode));
    let limited = run(&[DOCUMENT, End], |it| Box::new(plain(it)), |it| it.lobs.max_bytes = 6);
    assert_eq!(limited, Err(Code::LobTooLarge));
}

#[test]
fn an_extended_string_does_not_depend_on_the_lob_mode() {
    let skipping = |settings: &mut EngineSettings| {
        (settings.lobs.mode, settings.output.large) = (LobMode::Skip, LargeObjects::LeftOut);
    };
    let changes = run(&[ESSAY, DOCUMENT, End], |it| Box::new(plain(it)), skipping);
    assert_eq!(changes, Ok(json!([["u", { "ESSAY": "it's long" }]])));
}

#[test]
fn an_extended_string_is_hashed_like_a_short_one() {
    let keys = [
        ("cdc.database.url", "simulated"),
        ("cdc.database.user", "capture"),
        ("cdc.database.password", "hush"),
        ("cdc.tables.include", ".*"),
        ("cdc.topic.prefix", "shop"),
        ("column.mask.hash.v2.MD5.with.salt.s", r".*\.(ESSAY|NAME)"),
    ];
    let keys = keys.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    let columns = Settings::new(&definition().parse(&keys, &[]).unwrap()).unwrap().tables.columns;
    let hashing = |it: &mut EngineSettings| {
        (it.columns, it.output.debezium.columns) = (columns.clone(), columns);
    };
    let pieces = [ESSAY, End, Update(r#""NAME" = 'it''s long'"#)];
    let changes = run(&pieces, |it| Box::new(plain(it)), hashing).unwrap();
    let [long, short] =
        [&changes[0][1]["ESSAY"], &changes[1][1]["NAME"]].map(|it| it.as_str().unwrap());
    assert_eq!((long.len(), &long[..30]), (32, short));
}

#[test]
fn a_rollback_to_a_savepoint_removes_exactly_one_statement() {
    let (story, note) = (Clob("STORY", "s"), Update(r#""NOTE" = 'n'"#));
    let emptied = UpdateFirst(r#""NOTE" = EMPTY_CLOB()"#);
    let named = UpdateFirst(r#""NAME" = 'c'"#);
    for (statement, after) in [
        (&[emptied, note][..], json!({ "NOTE": "n" })),
        (&[story, End], json!({ "STORY": "s" })),
        (&[DOCUMENT, Update("")], json!({ "DOC": "<a></a>" })),
        (
            &[named, ESSAY, story, note],
            json!({ "NAME": "c", "ESSAY": "it's long", "STORY": "s", "NOTE": "n" }),
        ),
    ] {
        let kept = json!([["u", after]]);
        assert_eq!(delivered(&[statement, &[UNDO]].concat()), json!([]), "{statement:?}");
        assert_eq!(delivered(&[statement, statement, &[UNDO]].concat()), kept, "{statement:?}");
        assert_eq!(delivered(&[statement, &[note, UNDO]].concat()), kept, "{statement:?}");
    }
    // Without an INTERNAL row, these may be one statement or two.
    assert_eq!(delivered(&[story, note, UNDO]), json!([["u", {}]]));
    assert_eq!(delivered(&[NEW_ROW, ESSAY, End, Undo(Operation::Delete)]), json!([]));
}

#[test]
fn a_lob_write_that_is_marked_as_a_rollback_makes_the_value_unavailable() {
    let undone = |row: &mut RedoRow| {
        row.is_undo |= row.sql_redo.as_ref().is_some_and(|sql| sql.contains("'old'"));
    };
    assert_eq!(
        rewritten(&[Clob("STORY", "new"), Clob("STORY", "old")], undone),
        Ok(json!([["u", {}]]))
    );
    // The change that the write undoes is already complete, so its value would be delivered.
    let late = rewritten(&[Clob("STORY", "new"), RENAMED, Clob("STORY", "old")], undone);
    assert_eq!(late, Err(Code::Decode));
}

#[test]
fn a_row_without_a_statement_stops_unless_it_belongs_to_a_known_change() {
    assert_eq!(delivered(&[NEW_ROW, DOCUMENT, Update("")]).as_array().unwrap().len(), 1);
    assert_eq!(delivered(&[RENAMED, Update(""), UNDO]), json!([["u", { "NAME": "b" }]]));
    for pieces in [&[Update("")][..], &[RENAMED, Update("")]] {
        assert_eq!(rewritten(pieces, |_| {}), Err(Code::Decode), "{pieces:?}");
    }
    assert_eq!(rewritten(&[NEW_ROW], |row| row.sql_redo = None), Err(Code::Decode));
    let temporary = |row: &mut RedoRow| {
        row.sql_redo = Some("/* No SQL_REDO for temporary tables */".to_owned());
    };
    assert_eq!(rewritten(&[RENAMED], temporary), Err(Code::Decode));
}

#[test]
fn only_hidden_columns_of_oracle_are_ignored() {
    let hidden = Update(r#""NAME" = -1.5E+3, "SYS_NC00009$" = HEXTORAW('01')"#);
    assert_eq!(delivered(&[hidden]), json!([["u", { "NAME": "-1.5E+3" }]]));
    for set in [r#""SYS_ID" = '1'"#, r#""NAME" = 1-"#] {
        assert_eq!(rewritten(&[Update(set)], |_| {}), Err(Code::Decode), "{set}");
    }
}

#[test]
fn a_write_to_hidden_storage_makes_the_document_unavailable() {
    for pieces in
        [&[Clob("SYS_NC00006$", "<a/>"), End][..], &[Update(r#""SYS_NC00006$" = '<a/>'"#)]]
    {
        let script = database();
        let mut watch = Watch::first(script.simulation(), |_| {});
        script.commit_pieces("T", pieces, || {});
        read(&mut watch).unwrap();
        let update = watch.records().into_iter().find(|it| it.hw.is_some()).unwrap();
        assert_eq!(update.states.unavailable, ["DOC"]);
    }
    assert_eq!(rewritten(&[Update(r#""SYS_STUDENT_ID" = '1'"#)], |_| {}), Err(Code::Decode));
}

#[test]
fn a_table_with_an_excluded_bfile_column_is_captured() {
    for (excluded, expected) in [(r".*\.F", Ok(json!([["c", {}]]))), ("x", Err(Code::Decode))] {
        let script = Script::without_dictionary(1);
        script.create_typed_table("T", &[("F", "BFILE", 0)]);
        let columns = ColumnFilter::new(&[excluded.to_owned()], false).unwrap();
        let watch = Watch::open(script.simulation(), Box::new(plain(&script)), None, |it| {
            it.columns = columns
        });
        script.commit_pieces("T", &[Insert(r#"("ID","F") values (1,BFILENAME('D','a)'))"#)], || {});
        assert_eq!(watch.and_then(|mut it| read(&mut it).map(|()| changes(&it))), expected);
    }
}

#[test]
fn rows_of_a_dropped_table_stop_only_if_it_may_have_been_captured() {
    let anonymous: fn(&mut RedoRow) =
        |row| row.object.number *= u64::from(row.operation != Operation::Ddl);
    let with_its_user: fn(&mut RedoRow) = |row| {
        if row.sql_redo.as_ref().is_some_and(|sql| sql.starts_with("DROP")) {
            (row.table, row.sql_redo) = (None, Some("drop user staging cascade".to_owned()));
        }
    };
    // A captured table changes without a statement that names it, as in an online redefinition.
    let unexplained: fn(&mut RedoRow) = |row| {
        if row.sql_redo.as_ref().is_some_and(|sql| sql.starts_with("TRUNCATE")) {
            row.operation = Operation::Other(4);
        }
    };
    let swapped: fn(&mut RedoRow) = |row| {
        if row.sql_redo.as_ref().is_some_and(|sql| sql.starts_with("CREATE TABLE SHOP.T3")) {
            row.table = Some("INTERIM".to_owned());
        }
    };
    let (continues, stops) = (Ok(json!([["c", {}]])), Err(Code::DictionaryUnavailable));
    for (filled, dropped, rewrite, expected) in [
        ("OTHER", &["OTHER"][..], (|_| {}) as fn(&mut RedoRow), &continues),
        ("OTHER", &["OTHER"], anonymous, &continues),
        ("OTHER", &["OTHER", "T2"], |_| {}, &continues),
        ("OTHER", &["OTHER", "T2"], anonymous, &stops),
        ("OTHER", &["OTHER"], with_its_user, &stops),
        ("OTHER", &["OTHER"], unexplained, &stops),
        ("OTHER", &["OTHER"], swapped, &stops),
        ("T2", &["T2"], |_| {}, &stops),
    ] {
        let script = Script::without_dictionary(1);
        ["T1", "T2", "OTHER"].iter().for_each(|table| script.create_table(table, &[]));
        let captured = TableFilter::new(&[r"SHOP\.T\d".to_owned()], &[], false).unwrap();
        let mut first = Watch::first(script.simulation(), |it| it.tables = captured.clone());
        read(&mut first).unwrap();
        script.commit(&insert(filled, &[]));
        script.commit(&insert("T1", &[]));
        // The DDL is beyond the step that finds the row.
        (0..4).for_each(|_| script.simulation().switch_log(RedoThread(1)));
        (0..30).for_each(|_| script.commit(&[]));
        script.create_table("T3", &[]);
        script.truncate("T1");
        dropped.iter().for_each(|table| script.drop_table(table));
        let session = Box::new(Watched::rewriting(script.simulation().session(), rewrite));
        let offset = Some(first.offset());
        let mut watch =
            Watch::open(script.simulation(), session, offset, |it| it.tables = captured).unwrap();
        let outcome = (0..4).try_for_each(|_| read(&mut watch)).map(|()| changes(&watch));
        assert_eq!(&outcome, expected, "{filled} {dropped:?}");
    }
}

/// Runs a transaction that writes a value in `pieces`, and returns the records that the engine
/// wrote before the commit.
///
/// The engine journals the transaction immediately. It reads the redo after each piece, except
/// after the first `unread` pieces.
fn journaled(script: &Script, pieces: &[Piece<'_>], mut unread: usize) -> Vec<SourceRecord> {
    let mut watch = Watch::first(script.simulation(), |it| {
        (it.journal.threshold, it.journal.chunk_bytes) = (Duration::ZERO, 1 << 20);
    });
    script.commit_pieces("T", pieces, || match unread {
        0 => read(&mut watch).unwrap(),
        _ => unread -= 1,
    });
    watch.records()
}

#[test]
fn a_journal_that_lost_its_last_chunk_stops_the_commit() {
    let script = database();
    let log = journaled(&script, &[RENAMED, DOCUMENT, End, ESSAY, End, RENAMED], 0);
    let outcome = |edit: fn(&mut EngineStart, &mut Journal)| {
        let mut watch = restart(&script, &log, plain(&script), edit)?;
        read(&mut watch).map(|()| changes(&watch).as_array().unwrap().len())
    };
    assert_eq!(outcome(|_, _| {}), Ok(4));
    assert_eq!(outcome(|_, journal| journal.0.truncate(2)), Err(Code::JournalCorruption));
    // An offset written by version 0.1.0.
    assert_eq!(
        outcome(|start, _| drop(start.offset.as_mut().unwrap().0.remove("journaled_chunks"))),
        Ok(4)
    );
}

#[test]
fn pieces_that_are_in_the_journal_and_are_read_again_arrive_once() {
    read_journaled_pieces_again(End);
    read_journaled_pieces_again(Update(""));
}

fn read_journaled_pieces_again(last: Piece<'_>) {
    let script = database();
    let log = journaled(&script, &[ESSAY, End, DOCUMENT, last], 3);
    let mut watch = restart(&script, &log, plain(&script), |start, _| {
        // Another open transaction could hold the position here, inside the chunk.
        let offset = start.offset.as_mut().unwrap();
        let first =
            offset.0["journaled_xids"].as_str().unwrap().split('/').nth(3).unwrap().to_owned();
        offset.set("resume_rs_id", first);
        offset.set("resume_ssn", 1);
        offset.0.remove("journaled_chunks");
    })
    .unwrap();
    read(&mut watch).unwrap();
    assert_eq!(
        changes(&watch),
        json!([["u", { "ESSAY": "it's long" }], ["u", { "DOC": "<a></a>" }]])
    );
}

#[test]
fn a_stored_description_without_the_invisible_columns_is_extended() {
    let script = Script::without_dictionary(1);
    script.create_table("T", &["SECRET".to_owned()]);
    let mut first = Watch::first(script.simulation(), |_| {});
    script.commit(&insert("T", &[]));
    // A mismatch needs a later sample of the SCN, which proves that no DDL is still to be mined.
    script.settle();
    read(&mut first).unwrap();
    script.commit(&insert("T", &["SECRET"]));
    let outcome = |invisible: Vec<String>| {
        let mut session = plain(&script);
        session.invisible = invisible;
        let mut watch = restart(&script, &first.records(), session, |start, _| {
            start.tables[0].notes.as_mut().unwrap()["columns"].as_array_mut().unwrap().pop();
        })?;
        read(&mut watch).map(|()| changes(&watch))
    };
    assert_eq!(outcome(vec!["SECRET".to_owned()]), Ok(json!([["c", { "SECRET": "7" }]])));
    assert_eq!(outcome(Vec::new()), Err(Code::SchemaMismatch));
}

#[test]
fn a_move_to_just_after_an_added_column_continues() {
    let script = Script::without_dictionary(1);
    script.create_table("T", &[]);
    let mut first = Watch::first(script.simulation(), |_| {});
    read(&mut first).unwrap();
    script.add_column("T", "ADDED");
    let scn = script.simulation().scn().0;
    script.commit(&insert("T", &["ADDED"]));
    let mut watch = restart(&script, &first.records(), plain(&script), |start, _| {
        let offset = start.offset.as_mut().unwrap();
        offset.0.retain(|field, _| !field.starts_with("resume_"));
        offset.set("resume_scn", scn);
    })
    .unwrap();
    assert_eq!(read(&mut watch).map(|()| changes(&watch)), Ok(json!([["c", { "ADDED": "7" }]])));
}

#[test]
fn a_commit_without_its_thread_is_accepted() {
    let threadless = |row: &mut RedoRow| {
        if row.operation == Operation::Commit {
            row.at.thread = RedoThread(0);
        }
    };
    assert_eq!(rewritten(&[], threadless), Ok(json!([])));
    assert_eq!(rewritten(&[RENAMED], threadless), Ok(json!([["u", { "NAME": "b" }]])));
}

#[test]
fn a_large_object_without_text_is_unavailable() {
    let update = Update(r#""NAME" = 'b', "STORY" = Unsupported Type"#);
    assert_eq!(delivered(&[update]), json!([["u", { "NAME": "b" }]]));
}

#[test]
fn a_dropped_table_is_noticed_through_the_driver_without_containers() {
    let script = Script::without_dictionary(1);
    script.create_table("T", &[]);
    let mut first = Watch::first(script.simulation(), |_| {});
    read(&mut first).unwrap();
    script.commit(&insert("T", &[]));
    script.drop_table("T");
    script.commit(&[]);
    let served = Served::new(script.simulation(), &Wire::SOUND);
    let mut watch =
        Watch::open(script.simulation(), served.session().unwrap(), Some(first.offset()), |_| {})
            .unwrap();
    assert_eq!((0..4).try_for_each(|_| read(&mut watch)), Err(Code::DictionaryUnavailable));
}

#[test]
fn the_end_of_a_statement_is_found_after_the_table_has_a_new_segment() {
    use highwater_oracle_sim::Ddl;
    for ddl in [Ddl::Truncate, Ddl::Move] {
        let script = database();
        let served = Served::new(script.simulation(), &Wire::SOUND);
        let mut watch =
            Watch::open(script.simulation(), served.session().unwrap(), None, |_| {}).unwrap();
        script.define("T", &ddl);
        // The simulator omits the object number from every second such row.
        (0..8).for_each(|_| script.commit_pieces("T", &[Clob("STORY", "text"), End, UNDO], || {}));
        (0..3).for_each(|_| read(&mut watch).unwrap());
        assert_eq!(changes(&watch), json!([]), "{ddl:?}");
    }
}
