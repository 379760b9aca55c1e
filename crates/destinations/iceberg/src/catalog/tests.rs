use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_connector::{AllowedPaths, ConfigDef, Problem};

use super::*;
use crate::format::{Field, PREVIOUS_VERSIONS, Snapshot, Type};

/// Reads the settings of a URL, and allows what the URL names.
fn target(url: &str, settings: &[(&str, &str)]) -> Result<Target, Problem> {
    let mut url = TargetUrl::parse(url).unwrap();
    url.settings.extend(settings.iter().map(|(key, value)| (key.to_string(), value.to_string())));
    let allowed = url.allowed(AllowedPaths::new("worker.allowed_paths", url.folders.clone()));
    Target::read(&ConfigDef::new(keys()).parse(&url.settings, &[]).unwrap(), &allowed)
}

pub(crate) fn in_folder(folder: &Path) -> Arc<dyn Catalog> {
    fs::create_dir_all(folder).unwrap();
    target(&format!("iceberg:{}", folder.display()), &[]).unwrap().connect().unwrap()
}

struct Lake {
    folder: tempfile::TempDir,
    catalog: Arc<dyn Catalog>,
}

impl Lake {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        Self { catalog: in_folder(folder.path()), folder }
    }

    fn create(&self, name: &str) -> LoadedTable {
        let fields = vec![Field::new(7, "id", Type::Long, true)];
        let schema = Schema { schema_id: 0, fields, identifier_field_ids: vec![7] };
        self.catalog
            .create(&TableName::new("n", name), &schema, &Design::default(), &Properties::new())
            .unwrap()
    }

    /// Adds a snapshot, and returns false after a conflict.
    fn append(&self, base: &LoadedTable) -> bool {
        let snapshot = Snapshot {
            snapshot_id: Snapshot::new_id(),
            sequence_number: base.metadata.last_sequence_number + 1,
            ..Snapshot::default()
        };
        match self
            .catalog
            .commit(
                base,
                &base.metadata.requirements_of_version(),
                &[Update::AddSnapshot(snapshot)],
            )
            .unwrap()
        {
            Commit::Committed(_) => true,
            Commit::Conflict => false,
            Commit::Unknown(error) => panic!("{error}"),
        }
    }

    fn path(&self, relative: &str) -> PathBuf {
        self.folder.path().join(relative)
    }
}

#[test]
fn each_race_has_one_winner_and_a_stalled_writer_loses() {
    let lake = Lake::new();
    let stalled = lake.create("t");
    for _ in 0..PREVIOUS_VERSIONS + 3 {
        let base = lake.create("t");
        let won = std::thread::scope(|scope| {
            [(); 3].map(|()| scope.spawn(|| lake.append(&base))).map(|racer| racer.join().unwrap())
        });
        assert_eq!(won.iter().filter(|won| **won).count(), 1);
    }
    assert!(!lake.append(&stalled));
    assert_eq!(lake.create("t").metadata.snapshots.len(), PREVIOUS_VERSIONS + 3);
    assert_eq!(fs::read_dir(lake.path("n/t/metadata")).unwrap().count(), PREVIOUS_VERSIONS + 2);
}

#[test]
fn a_load_finishes_a_commit_that_crashed_after_its_link() {
    let lake = Lake::new();
    assert!(lake.append(&lake.create("t")));
    let table = lake.create("t");
    let folder = lake.path("n/t/metadata");
    fs::hard_link(folder.join("v2.metadata.json"), folder.join(".staged")).unwrap();
    for hint in ["1", "", "2\n", "9"] {
        fs::write(folder.join("version-hint.text"), hint).unwrap();
        assert_eq!(lake.catalog.load_existing(&table.name).unwrap(), table);
        assert_eq!(fs::read(folder.join("version-hint.text")).unwrap(), b"2");
    }
}

#[test]
fn odd_names_get_folders_of_their_own() {
    let lake = Lake::new();
    let names = ["", ".", "..", "../x", "a b", "a~20b", "a%20b", "~", "é表", "a\0#?"];
    for name in names {
        lake.create(name);
    }
    assert_eq!(fs::read_dir(lake.path("n")).unwrap().count(), names.len());
    assert!(lake.path("n/~2e~2e~2fx").is_dir() && lake.path("n/é表").is_dir());
}

#[test]
fn a_commit_does_not_reach_a_dropped_or_recreated_table() {
    let lake = Lake::new();
    let dropped = lake.create("t");
    for _ in 0..2 {
        lake.catalog.drop_table(&dropped.name).unwrap();
    }
    assert!(!lake.append(&dropped));
    lake.create("t");
    assert!(!lake.append(&dropped));
}

#[test]
fn a_moved_table_is_rejected() {
    let lake = Lake::new();
    lake.create("t");
    fs::rename(lake.path("n/t"), lake.path("n/u")).unwrap();
    let error = lake.catalog.load(&TableName::new("n", "u")).unwrap_err();
    assert!(error.to_string().contains("moved or copied"), "{error}");
}

#[test]
fn storage_stays_inside_the_allowed_folders() {
    let lake = Lake::new();
    let outside = Lake::new();
    fs::write(outside.path("file"), "kept").unwrap();
    std::os::unix::fs::symlink(outside.path(""), lake.path("link")).unwrap();
    let sibling = lake.path("..").join(outside.folder.path().file_name().unwrap());
    let storage = lake.catalog.storage();
    for folder in [outside.path(""), lake.path("link"), sibling] {
        let folder = format!("file:{}", folder.display());
        let file = format!("{folder}/file");
        let errors = [
            storage.read(&file).err(),
            storage.open(&file).err(),
            storage.delete(&file).err(),
            storage.list(&folder).err(),
            storage.write(&format!("{folder}/new/file"), "x").err(),
        ];
        for error in errors {
            assert!(
                matches!(error, Some(Error::Rejected(why)) if why.contains("worker.allowed_paths"))
            );
        }
    }
    assert_eq!(fs::read_dir(outside.path("")).unwrap().count(), 1);
}

#[test]
fn an_unfinished_file_is_removed_and_a_finished_one_is_never_overwritten() {
    let lake = Lake::new();
    let storage = lake.catalog.storage();
    let file = lake.path("a/b").display().to_string();
    drop(storage.create(&file).unwrap());
    storage.write(&file, "first").unwrap();
    assert!(storage.write(&file, "second").is_err());
    assert!(!storage.publish(&file, "third".into()).unwrap());
    let reader = storage.open(&file).unwrap();
    assert_eq!(reader.read_range(1..5).unwrap(), "irst");
    assert!(reader.read_range(1..u64::MAX).is_err());
}

#[test]
fn a_url_names_what_must_be_allowed() {
    let folder = TargetUrl::parse("iceberg:./a/../lake/").unwrap();
    assert_eq!(folder.folders, [std::env::current_dir().unwrap().join("lake")]);
    assert!(folder.urls.is_empty() && folder.environment().is_empty());
    let bucket = TargetUrl::parse("iceberg:s3://b/p/?region=eu-west-1").unwrap();
    assert_eq!(bucket.urls, ["https://s3.eu-west-1.amazonaws.com"]);
    assert_eq!(bucket.table_location("n", "a b").unwrap(), "s3://b/p/n/a~20b");
    let rest =
        TargetUrl::parse("iceberg:https://c/api/?warehouse=w&endpoint=http%3A//s:1").unwrap();
    assert_eq!(rest.urls, ["https://c/api", "http://s:1"]);
    assert_eq!(rest.table_location("n", "t"), None);
}

#[test]
fn a_bad_url_is_rejected_without_being_quoted() {
    for url in [
        "",
        "//lake",
        "gs://b",
        "./lake?token=s3cret",
        "s3://key:s3cret@b",
        "s3://b/../c",
        "s3://b?region=a&region=b",
        "s3://b?endpoint=http://u:s3cret@s",
        "https://u:s3cret@c",
        "https://c?token=s3cret",
    ] {
        assert!(!TargetUrl::parse(&format!("iceberg:{url}")).unwrap_err().contains("s3cret"));
    }
}

#[test]
fn a_bad_setting_is_named() {
    let bucket = "iceberg:s3://b?endpoint=http://s";
    let rest = "iceberg:http://c?sigv4=glue";
    for (url, key, value, expected) in [
        (bucket, "iceberg.s3.access.key.id", "", "is required"),
        (bucket, "iceberg.s3.endpoint", "http://other", "is not named"),
        (bucket, "iceberg.s3.metadata.endpoint", "http://other", "is not named"),
        (bucket, "iceberg.s3.container.endpoint", "http://other", "is not named"),
        (
            "iceberg:s3://b?role-arn=r&token-file=/token",
            "iceberg.s3.sts.endpoint",
            "http://other",
            "is not named",
        ),
        ("iceberg:s3://b?role-arn=r", "iceberg.s3.token.file", "/token", "worker.allowed_paths"),
        (rest, "iceberg.catalog.headers", "Host=other", "NAME=VALUE"),
        (rest, "iceberg.catalog.location", "lake", "absolute"),
        (bucket, "iceberg.s3.region", "other/", "only letters"),
        (bucket, "iceberg.catalog.token", "t", "no effect"),
        (bucket, "iceberg.warehouse", "lake", "absolute"),
        (rest, "iceberg.catalog.uri", "http://other", "is not named"),
        (rest, "iceberg.catalog.token", "a\nb", "line breaks"),
        ("iceberg:/lake", "iceberg.warehouse", "/other", "worker.allowed_paths"),
    ] {
        let problem = target(url, &[(key, value)]).err().unwrap();
        assert!(problem.key == key && problem.message.contains(expected), "{problem:?}");
    }
}
