use proptest::prelude::*;

use super::*;
use crate::connectors_dir::files::Stamp;
use crate::plugins::Properties;
use crate::storage::{TargetState, config_records};

fn properties(name: &str, version: u8) -> Properties {
    [("name", name.to_owned()), ("connector.class", "Fake".to_owned()), ("v", version.to_string())]
        .map(|(key, value)| (key.to_owned(), value))
        .into()
}

fn wants(name: &str, version: u8) -> FileState {
    let properties = properties(name, version);
    let target = TargetState::Started;
    FileState::Read(Ok(Declaration {
        ambiguities: Vec::new(),
        name: name.to_owned(),
        properties,
        target,
    }))
}

fn look(files: &[(&str, FileState)]) -> FolderScan {
    let entry =
        |(name, found): &(&str, FileState)| ((*name).to_owned(), (Stamp::default(), found.clone()));
    FolderScan { files: files.iter().map(entry).collect() }
}

/// Applies the changes to `state`, as a worker would.
fn apply(state: &mut ConfigState, changes: Vec<Change>) {
    for change in changes {
        match change {
            Change::Put(declaration, mark) => {
                let Declaration { name, properties, target, .. } = declaration;
                state.apply_written(&[config_records::put_mark("c", &name, Some(&mark))]);
                state.apply_written(&config_records::put_connector(
                    "c",
                    &name,
                    &properties,
                    target,
                    &[],
                ));
            }
            Change::Delete(name) => {
                state.apply_written(&config_records::delete("c", &name, state.tasks(&name)));
                state.apply_written(&[config_records::put_mark("c", &name, None)]);
            }
            Change::Release(name) => {
                state.apply_written(&[config_records::put_mark("c", &name, None)])
            }
        }
    }
}

fn made_by_hand(name: &str) -> ConfigState {
    let mut state = ConfigState::default();
    let target = TargetState::Started;
    state.apply_written(&config_records::put_connector(
        "c",
        name,
        &properties(name, 0),
        target,
        &[],
    ));
    state
}

/// Applies the changes that follow from each scan, in order.
fn follow(state: &mut ConfigState, looks: &[FolderScan]) {
    let mut before = None;
    for look in looks {
        let changes = changes(state, before, look);
        apply(state, changes);
        before = Some(look);
    }
}

fn versions(state: &ConfigState) -> Vec<(&str, &str)> {
    state.names().map(|name| (name, state.properties(name).unwrap()["v"].as_str())).collect()
}

#[test]
fn connectors_are_created_updated_and_deleted_with_their_files() {
    let mut state = ConfigState::default();
    let both = look(&[("a", wants("a", 1)), ("b", wants("b", 1))]);
    follow(&mut state, std::slice::from_ref(&both));
    assert_eq!(versions(&state), [("a", "1"), ("b", "1")]);
    assert_eq!(changes(&state, None, &both), []);
    let changed = look(&[("a", wants("a", 2))]);
    follow(&mut state, &[both.clone(), changed.clone()]);
    assert_eq!(versions(&state), [("a", "2"), ("b", "1")], "one look is not enough to lose b");
    follow(&mut state, &[changed.clone(), changed]);
    assert_eq!(versions(&state), [("a", "2")]);
    assert_eq!(state.marks().len(), 1);
}

#[test]
fn a_folder_without_files_deletes_nothing() {
    let mut state = ConfigState::default();
    follow(&mut state, &[look(&[("a", wants("a", 1))])]);
    follow(&mut state, &[look(&[]), look(&[]), look(&[])]);
    assert_eq!(versions(&state), [("a", "1")]);
}

#[test]
fn manually_deleted_connector_is_released_despite_an_empty_folder() {
    let mut state = ConfigState::default();
    follow(&mut state, &[look(&[("a", wants("a", 1))])]);
    let deleted = config_records::delete("c", "a", state.tasks("a"));
    state.apply_written(&deleted);
    follow(&mut state, &[look(&[])]);
    assert_eq!(state.mark("a"), None);
}

#[test]
fn connector_created_elsewhere_is_updated_but_not_deleted() {
    let mut state = made_by_hand("a");
    let file = ("x", wants("x", 1));
    follow(&mut state, &[look(&[("a", wants("a", 7)), file.clone()])]);
    assert_eq!(versions(&state), [("a", "7"), ("x", "1")]);
    assert!(!state.mark("a").unwrap().is_created_from_file);
    let gone = look(&[file]);
    follow(&mut state, &[gone.clone(), gone]);
    assert_eq!(versions(&state), [("a", "7"), ("x", "1")]);
    assert_eq!(state.mark("a"), None);
}

#[test]
fn invalid_file_keeps_its_connector() {
    let mut state = ConfigState::default();
    follow(&mut state, &[look(&[("a", wants("a", 1)), ("b", wants("b", 1))])]);
    let bad = look(&[("a", FileState::Read(Err("odd".to_owned()))), ("b", FileState::Unsettled)]);
    follow(&mut state, &[bad.clone(), bad.clone(), bad]);
    assert_eq!(versions(&state), [("a", "1"), ("b", "1")]);
    // Two files that define the same connector are both invalid, so the connector is unchanged.
    let twice = look(&[("a", wants("a", 2)), ("b", wants("a", 3))]);
    follow(&mut state, &[twice.clone(), twice]);
    assert_eq!(versions(&state), [("a", "1")], "b is wanted by no file any more");
}

#[test]
fn renamed_file_keeps_its_connector() {
    let mut state = ConfigState::default();
    follow(&mut state, &[look(&[("old", wants("a", 1))])]);
    let renamed = look(&[("new", wants("a", 1))]);
    follow(&mut state, &[renamed.clone(), renamed]);
    assert_eq!(versions(&state), [("a", "1")]);
    assert_eq!(
        *state.mark("a").unwrap(),
        FileMark { file: "new".to_owned(), is_created_from_file: true }
    );
}

#[test]
fn mark_without_a_connector_is_recovered_after_a_crash() {
    // The mark was written, but the connector was not.
    let mut state = ConfigState::default();
    let mark = FileMark { file: "a".to_owned(), is_created_from_file: true };
    state.apply_written(&[config_records::put_mark("c", "a", Some(&mark))]);
    follow(&mut state.clone(), &[look(&[("a", wants("a", 1))])]);
    let other = look(&[("b", wants("b", 1))]);
    follow(&mut state, &[other.clone(), other]);
    assert_eq!((state.mark("a"), versions(&state)), (None, vec![("b", "1")]));
}

fn any_look() -> impl Strategy<Value = FolderScan> {
    let found = prop_oneof![
        4 => (0..3_u8, 0..3_u8).prop_map(|(name, version)| wants(&format!("c{name}"), version)),
        1 => Just(FileState::Unsettled),
        1 => Just(FileState::Read(Err("odd".to_owned()))),
    ];
    let files = prop::collection::btree_map("f[0-3]", found, 0..4);
    files.prop_map(|files| FolderScan {
        files: files.into_iter().map(|(name, found)| (name, (Stamp::default(), found))).collect(),
    })
}

proptest! {
    #![proptest_config(highwater_testkit::config(256))]

    /// Checks that, after any sequence of folder changes, the connectors end up matching the files.
    /// Connectors that were not created from a file must still exist.
    #[test]
    fn connectors_converge_to_the_files(looks in prop::collection::vec(any_look(), 0..12)) {
        let mut state = made_by_hand("c0");
        let resting = look(&[("f1", wants("c1", 9)), ("f2", wants("other", 9))]);
        let rest = [resting.clone(), resting.clone(), resting.clone()];
        let mut all = looks;
        all.extend(rest);
        for at in 0..all.len() {
            let before = at.checked_sub(1).map(|before| &all[before]);
            let changes = changes(&state, before, &all[at]);
            apply(&mut state, changes);
        }
        let names: Vec<_> = state.names().collect();
        prop_assert_eq!(names, ["c0", "c1", "other"]);
        prop_assert_eq!(&state.properties("c1").unwrap()["v"], "9");
        prop_assert_eq!(changes(&state, Some(&resting), &resting), []);
    }
}
