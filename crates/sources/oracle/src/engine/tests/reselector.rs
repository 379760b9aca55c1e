use super::{database_with, layouts_with, update};
use crate::engine::lob_reselect::{LobQuery, Reselector};
use crate::engine::state::tests::settings;
use crate::mining::fake::error;
use crate::schema::sample;
use crate::{Change, ColumnLayout, ErrorClass, LobColumn, LobValue, Scn};

const SAME_KEY: &str = r#""ID" = '1' where "ID" = '1'"#;
const NEW_KEY: &str = r#""ID" = '2' where "ID" = '1'"#;

fn reselector() -> Reselector {
    Reselector::new(settings(&[("cdc.lob.mode", "reselect")]))
}

fn plan(reselector: &Reselector, change: &Change, may_lack_rows: bool) -> Option<LobQuery> {
    let layouts =
        layouts_with(ColumnLayout { type_name: "CLOB".to_owned(), ..sample::column("DOC") });
    reselector.plan(&layouts, change, || may_lack_rows).unwrap()
}

#[test]
fn an_unchanged_value_is_omitted_only_if_consumers_have_it_under_the_same_key() {
    let mut reselector = reselector();
    assert!(plan(&reselector, &update(SAME_KEY), false).is_some());

    reselector.omits_unchanged_lobs = true;
    assert!(plan(&reselector, &update(SAME_KEY), false).is_none());
    assert!(plan(&reselector, &update(SAME_KEY), true).is_some());
    assert!(plan(&reselector, &update(NEW_KEY), false).is_some());
}

#[test]
fn a_value_is_read_as_of_the_commit() {
    let reselector = reselector();
    let mut database = database_with("text");
    let mut change = update(SAME_KEY);
    let query = plan(&reselector, &change, false).unwrap();

    assert_eq!(reselector.reselect(&mut database, &mut change, query, Scn(200)), Ok(true));
    assert_eq!(change.lobs[0].value, LobValue::Text("text".to_owned()));
    assert_eq!(database.table_reads, [Scn(200)]);
}

#[test]
fn expired_undo_loses_only_a_value_that_the_update_wrote() {
    let reselector = reselector();
    let mut database = database_with("text");
    database.table = Err(error(1555, ErrorClass::SnapshotTooOld));
    let mut change = update(SAME_KEY);
    let query = plan(&reselector, &change, false).unwrap();
    assert_eq!(reselector.reselect(&mut database, &mut change, query, Scn(200)), Ok(true));

    change.lobs.push(LobColumn {
        column: "DOC".to_owned(),
        value: LobValue::Unavailable,
        last: change.at,
    });
    let query = plan(&reselector, &change, false).unwrap();
    assert_eq!(reselector.reselect(&mut database, &mut change, query, Scn(200)), Ok(false));
}

#[test]
fn expired_undo_loses_an_xml_document_under_any_of_its_names() {
    let reselector = reselector();
    let layouts =
        layouts_with(ColumnLayout { type_name: "XMLTYPE".to_owned(), ..sample::column("DOC") });
    let mut database = database_with("<a/>");
    database.table = Err(error(1555, ErrorClass::SnapshotTooOld));
    let mut in_pieces = update(SAME_KEY);
    in_pieces.lobs.push(LobColumn {
        column: "SYS_NC00003$".to_owned(),
        value: LobValue::Unavailable,
        last: in_pieces.at,
    });

    for (mut change, is_complete) in [
        (update(SAME_KEY), true),
        (update(r#""DOC" = '<a/>' where "ID" = '1'"#), false),
        (update(r#""SYS_NC00003$" = '<a/>' where "ID" = '1'"#), false),
        (in_pieces, false),
    ] {
        let query = reselector.plan(&layouts, &change, || false).unwrap().unwrap();
        let result = reselector.reselect(&mut database, &mut change, query, Scn(200));
        assert_eq!(result, Ok(is_complete), "{}", change.sql);
    }
}

#[test]
fn a_change_lacks_an_xml_document_that_it_writes_only_through_a_hidden_column() {
    let layouts =
        layouts_with(ColumnLayout { type_name: "XMLTYPE".to_owned(), ..sample::column("DOC") });
    let in_pieces = |column: &str, value: LobValue| {
        let mut change = update(SAME_KEY);
        change.lobs.push(LobColumn { column: column.to_owned(), value, last: change.at });
        change
    };
    let document = || LobValue::Text("<a/>".to_owned());

    for (change, is_lacking) in [
        (update(SAME_KEY), false),
        (update(r#""DOC" = '<a/>' where "ID" = '1'"#), false),
        (update(r#""SYS_NC00003$" = '<a/>' where "ID" = '1'"#), true),
        (in_pieces("DOC", document()), false),
        (in_pieces("DOC", LobValue::Unavailable), true),
        (in_pieces("SYS_NC00003$", document()), true),
    ] {
        let result = reselector().lacks_written_lob(&layouts, &change);
        assert_eq!(result, Ok(is_lacking), "{change:?}");
    }
}
