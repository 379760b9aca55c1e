use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::symlink;

use tempfile::TempDir;

use super::*;

const FULL: &str = r#"{"name":"shop","config":{"connector.class":"Fake","tasks.max":2}}"#;

fn folder(files: &[(&str, &str)]) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    for (name, text) in files {
        put(&dir, name, text);
    }
    dir
}

/// Writes a file with an old modification time.
fn put(dir: &TempDir, name: &str, text: &str) {
    let path = dir.path().join(name);
    fs::write(&path, text).unwrap();
    age(&path, 60);
}

fn age(path: &Path, seconds: u64) {
    let then = SystemTime::now() - Duration::from_secs(seconds);
    File::options().append(true).open(path).unwrap().set_modified(then).unwrap();
}

fn look(dir: &TempDir) -> FolderScan {
    FolderScan::at(dir.path(), &FolderScan::default()).unwrap()
}

fn found(look: &FolderScan, file: &str) -> FileState {
    look.files[file].1.clone()
}

#[test]
fn hidden_files_and_other_extensions_are_ignored() {
    let names = [".hidden.json", "a.json~", ".a.json.swp", "a.txt", "README", ".json", "a.JSON"];
    let dir = folder(&names.map(|name| (name, FULL)));
    assert_eq!(look(&dir), FolderScan::default());
    // A mounted volume has links to files elsewhere.
    let remote = folder(&[("a.json", FULL)]);
    symlink(remote.path().join("a.json"), dir.path().join("a.json")).unwrap();
    assert!(matches!(found(&look(&dir), "a.json"), FileState::Read(Ok(_))));
    assert!(FolderScan::at(&dir.path().join("none"), &FolderScan::default()).is_err());
}

#[test]
fn non_file_entries_are_errors_that_do_not_affect_other_files() {
    let dir = folder(&[("good.json", FULL)]);
    fs::create_dir(dir.path().join("folder.json")).unwrap();
    symlink("nowhere", dir.path().join("dangling.json")).unwrap();
    symlink("loop.json", dir.path().join("loop.json")).unwrap();
    fs::write(dir.path().join(OsStr::from_bytes(b"z\xff.json")), FULL).unwrap();
    let look = look(&dir);
    let wanted = look.wanted();
    assert!(wanted.connectors.contains_key("shop"));
    let errors: Vec<_> = wanted.errors.keys().copied().collect();
    assert_eq!(errors, ["dangling.json", "folder.json", "loop.json", "z\u{fffd}.json"]);
}

#[test]
fn file_being_written_is_read_once_it_stops_changing() {
    let dir = folder(&[]);
    let path = dir.path().join("a.properties");
    // A half-written properties file parses as a complete one.
    fs::write(&path, "connector.class=Fake\n").unwrap();
    let first = look(&dir);
    assert_eq!(found(&first, "a.properties"), FileState::Unsettled);
    fs::write(&path, "connector.class=Fake\ntasks.max=2\n").unwrap();
    let second = FolderScan::at(dir.path(), &first).unwrap();
    assert_eq!(found(&second, "a.properties"), FileState::Unsettled);
    let third = FolderScan::at(dir.path(), &second).unwrap();
    let FileState::Read(Ok(read)) = found(&third, "a.properties") else { panic!("{third:?}") };
    assert_eq!(read.properties["tasks.max"], "2");
    // An old file is read immediately. A file dated in the future is read when two scans agree.
    age(&path, 60);
    assert_eq!(found(&look(&dir), "a.properties"), FileState::Read(Ok(read.clone())));
    let then = SystemTime::now() + Duration::from_secs(3600);
    File::options().append(true).open(&path).unwrap().set_modified(then).unwrap();
    let first = look(&dir);
    assert_eq!(found(&first, "a.properties"), FileState::Unsettled);
    let second = FolderScan::at(dir.path(), &first).unwrap();
    assert_eq!(found(&second, "a.properties"), FileState::Read(Ok(read)));
}

#[test]
fn invalid_file_does_not_affect_other_files() {
    let dir = folder(&[("a.json", FULL), ("b.json", "{"), ("c.properties", "a=1")]);
    fs::write(dir.path().join("d.json"), [0xff]).unwrap();
    age(&dir.path().join("d.json"), 60);
    put(&dir, "large.json", &" ".repeat(usize::try_from(MAX_FILE).unwrap() + 1));
    let look = look(&dir);
    let Wanted { connectors: wanted, errors } = look.wanted();
    assert_eq!(wanted.keys().copied().collect::<Vec<_>>(), ["shop"]);
    let files: Vec<_> = errors.keys().copied().collect();
    assert_eq!(files, ["b.json", "c.properties", "d.json", "large.json"]);
}

#[test]
fn two_files_defining_one_connector_are_both_errors() {
    let dir = folder(&[("a.json", FULL), ("b.json", FULL), ("c.json", FULL)]);
    let look = look(&dir);
    let Wanted { connectors: wanted, errors } = look.wanted();
    assert!(wanted.is_empty());
    assert_eq!(errors.len(), 3);
    assert_eq!(errors["b.json"], "connector shop is also defined in a.json");
}
