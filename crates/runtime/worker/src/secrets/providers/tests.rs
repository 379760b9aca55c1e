use std::fs;
use std::os::unix::fs::symlink;

use highwater_connector::KeyType;
use tempfile::TempDir;

use super::*;

const SECRET: &str = "s3cret-of-the-database";

fn environment(name: &str) -> Option<OsString> {
    match name {
        "PGPASSWORD" | "HOME" => Some(SECRET.into()),
        _ => None,
    }
}

/// Returns providers that allow a temporary folder and the variables PGPASSWORD and NONE.
fn providers() -> (TempDir, SecretProviders) {
    let dir = tempfile::tempdir().unwrap();
    let paths = AllowedPaths::new("the.paths", [dir.path().to_owned()]);
    let names = ["PGPASSWORD", "NONE"].map(str::to_owned);
    (dir, SecretProviders::new(paths, "the.names", names).with_environment(environment))
}

fn resolve(providers: &SecretProviders, value: &str) -> Result<String, String> {
    let given = Properties::from([("key".to_owned(), value.to_owned())]);
    match providers.resolve(&given) {
        Ok(mut resolved) => Ok(resolved.properties.remove("key").unwrap()),
        Err(mut problems) => {
            let problem = problems.remove(0);
            assert_eq!((problem.key.as_str(), problems.len()), ("key", 0));
            assert!(
                problem.message.starts_with(&format!("refers to {value}, which")),
                "{}",
                problem.message
            );
            assert!(!problem.message.contains(SECRET), "{}", problem.message);
            Err(problem.message)
        }
    }
}

#[test]
fn each_provider_resolves_its_references() {
    let (dir, providers) = providers();
    let at = |name: &str| dir.path().join(name).display().to_string();
    fs::write(at("db.properties"), format!("user=ann\npassword: {SECRET}\nlong=a\\\n b\n"))
        .unwrap();
    fs::write(at("whole"), format!("{SECRET}\r\n")).unwrap();
    fs::write(at("two"), "one\ntwo").unwrap();
    let file = at("db.properties");
    for (value, expected) in [
        (format!("${{file:{file}:password}}"), SECRET),
        (format!("${{file:{file}:long}}"), "ab"),
        (format!("${{file:{file}:user}}@x:${{file:{file}:user}}"), "ann@x:ann"),
        (format!("${{file:{}}}", at("whole")), SECRET),
        (format!("${{file:{}}}", at("two")), "one\ntwo"),
        (format!("${{dir:{}:two}}", dir.path().display()), "one\ntwo"),
        ("${env:PGPASSWORD}".to_owned(), SECRET),
        ("plain".to_owned(), "plain"),
        ("${vault:a:b}".to_owned(), "${vault:a:b}"),
        ("${env:PGPASSWORD".to_owned(), "${env:PGPASSWORD"),
    ] {
        assert_eq!(resolve(&providers, &value).unwrap(), expected, "{value}");
    }

    // As in Kafka Connect, the `dir` provider does not trim the file.
    let dir = format!("${{dir:{}:whole}}", dir.path().display());
    assert_eq!(resolve(&providers, &dir).unwrap(), format!("{SECRET}\r\n"));
}

#[test]
fn forbidden_or_missing_secret_is_rejected_without_leaking() {
    let (dir, providers) = providers();
    let outside = tempfile::tempdir().unwrap();
    fs::write(outside.path().join("key"), SECRET).unwrap();
    let at = |name: &str| dir.path().join(name).display().to_string();
    symlink(outside.path().join("key"), at("link")).unwrap();
    symlink(outside.path(), at("folder")).unwrap();
    let _listener = std::os::unix::net::UnixListener::bind(at("pipe")).unwrap();
    fs::write(at("no-text"), [0xff, 0xfd]).unwrap();
    fs::write(at("large"), vec![b'a'; usize::try_from(MAX_FILE_BYTES).unwrap() + 1]).unwrap();
    fs::write(at("odd"), format!("a=1\nb={SECRET}\\uzz\n")).unwrap();
    fs::write(at("db.properties"), format!("password={SECRET}\n")).unwrap();
    let dir = dir.path().display();
    let outside = outside.path().display();
    for (value, why) in [
        ("${env:HOME}".to_owned(), "the server setting the.names does not list HOME"),
        ("${env:NONE}".to_owned(), "variable is not set"),
        ("${env:/etc:PGPASSWORD}".to_owned(), "cannot have a path"),
        (format!("${{file:{outside}/key}}"), "the.paths"),
        (format!("${{dir:{outside}:key}}"), "the.paths"),
        ("${file:/etc/passwd:root}".to_owned(), "the.paths"),
        ("${file:/dev/zero}".to_owned(), "the.paths"),
        (format!("${{file:{dir}/link}}"), "which resolves to"),
        (format!("${{dir:{dir}/folder:key}}"), "which resolves to"),
        (format!("${{dir:{dir}:../key}}"), "not a valid file name"),
        (format!("${{dir:{dir}:..}}"), "not a valid file name"),
        (format!("${{dir:{dir}:}}"), "not a valid file name"),
        (format!("${{dir:{dir}:folder/key}}"), "not a valid file name"),
        (format!("${{file:{dir}/pipe}}"), "not a regular file"),
        (format!("${{file:{dir}/none:a}}"), "No such file"),
        (format!("${{file:{dir}/db.properties:user}}"), "has no key user"),
        (format!("${{file:{dir}/no-text}}"), "is not UTF-8"),
        (format!("${{file:{dir}/large}}"), "larger than 1048576 bytes"),
        (format!("${{file:{dir}/odd:b}}"), "line 2"),
    ] {
        let error = resolve(&providers, &value).unwrap_err();
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn all_unresolvable_references_are_reported_together() {
    let (_dir, providers) = providers();
    let given = [("a", "${env:A}"), ("b", "${env:PGPASSWORD}"), ("c", "${env:C}")];
    let given = given.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    let problems = providers.resolve(&given).err().unwrap();
    let keys: Vec<_> = problems.iter().map(|problem| problem.key.as_str()).collect();
    assert_eq!(keys, ["a", "c"]);
}

#[test]
fn keys_that_define_names_cannot_be_references() {
    let (_dir, providers) = providers();
    for key in LITERAL_KEYS {
        let given = Properties::from([(key.to_owned(), "a,${env:PGPASSWORD}".to_owned())]);
        let problems = providers.resolve(&given).err().unwrap();
        assert_eq!((problems.len(), problems[0].key.as_str()), (1, key));
        assert!(
            problems[0].message.ends_with("specify the value directly"),
            "{}",
            problems[0].message
        );
    }
}

#[test]
fn resolved_secrets_are_redacted() {
    let (_dir, providers) = providers();
    let given = Properties::from([("port".to_owned(), "1${env:PGPASSWORD}".to_owned())]);
    let Resolved { properties, redactor } = providers.resolve(&given).unwrap();
    let message = KeyType::Boolean.check(&properties["port"]).unwrap_err();
    assert!(message.contains(SECRET) && !redactor.text(&message).contains(SECRET), "{message}");
}

#[test]
fn debug_output_contains_no_secret() {
    let (_dir, providers) = providers();
    assert!(!format!("{providers:?}").contains(SECRET));
}

#[test]
fn a_url_with_the_old_address_names_a_setting_that_passes() {
    let mut providers = SecretProviders::new(AllowedPaths::new("none", []), "none", ["P".into()])
        .with_environment(|_| Some("s3cret".into()));
    read_logins_with(&mut providers, |key, _, config| match config {
        Some(_) => Err("it has moved".to_owned()),
        None => Ok([(key.to_owned(), "s3cret".to_owned())].into()),
    });
    let resolve = |value: &str| providers.resolve(&[("key".to_owned(), value.to_owned())].into());

    let problems = resolve("${url-login:mysql://u@old/d?password=${env:P}}").err().unwrap();
    let remedy = "${url-password:mysql://u@old/d?password=${env:P}}";
    assert!(problems[0].message.ends_with(&format!("'key={remedy}'")));
    assert!(resolve(remedy).is_ok());
}
