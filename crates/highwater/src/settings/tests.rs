use super::*;

fn with(flags: ServerFlags, file: &str) -> Result<Settings, CommandError> {
    settings(&flags, read(file, Path::new("test.toml"))?, "test.toml")
}

fn refusal(file: &str) -> String {
    let failure = with(ServerFlags::default(), file).unwrap_err();
    assert_eq!(failure.code, "SETTINGS_INVALID");
    failure.what
}

fn flags(kafka_listen: &str) -> ServerFlags {
    ServerFlags { kafka_listen: Some(kafka_listen.parse().unwrap()), ..ServerFlags::default() }
}

#[test]
fn defaults_are_loopback() {
    let settings = with(ServerFlags::default(), "").unwrap();
    assert_eq!(settings.kafka_listen.to_string(), "127.0.0.1:9092");
    assert_eq!(settings.http_listen.to_string(), "127.0.0.1:8083");
    assert_eq!(settings.offset_flush_interval, Duration::from_secs(1));
}

#[test]
fn uncommenting_the_example_changes_nothing_with_or_without_a_cluster() {
    let example = include_str!("../../../../packaging/highwater.toml");
    let uncommented = example.replace("\n#", "\n").replace("\n ", "\n# ");
    assert!(uncommented.contains("\nadvertised_url = "));
    for kafka in [None, Some("a:1".to_owned())] {
        let flags = || ServerFlags { kafka: kafka.clone(), ..ServerFlags::default() };
        assert_eq!(with(flags(), &uncommented).unwrap(), with(flags(), "").unwrap());
    }
}

#[test]
fn a_changed_cluster_setting_is_rejected_without_a_cluster() {
    let what = refusal("[worker]\nsession_timeout_ms = 20000");
    assert!(
        what.contains("worker.session_timeout_ms applies only to servers that share"),
        "{what}"
    );
}

#[test]
fn allowed_paths_default_to_none_and_cannot_overlap_the_log() {
    assert!(with(ServerFlags::default(), "").unwrap().allowed_paths.is_empty());
    let of = |paths: &str| format!("data_dir = '/a/log'\nworker.allowed_paths = [{paths}]");
    let settings = with(ServerFlags::default(), &of("'/srv/in', '/srv/out'")).unwrap();
    assert_eq!(settings.allowed_paths, [PathBuf::from("/srv/in"), PathBuf::from("/srv/out")]);
    for paths in ["'/a'", "'/srv', '/a/log/topics'", "'/'"] {
        let what = refusal(&of(paths));
        assert!(what.contains("worker.allowed_paths") && what.contains("overlap"), "{what}");
    }
}

#[test]
fn a_flag_wins_over_the_file() {
    let flags = ServerFlags { data_dir: Some("/a".into()), ..ServerFlags::default() };
    assert_eq!(with(flags, "data_dir = '/b'").unwrap().data_dir, PathBuf::from("/a"));
    assert_eq!(
        with(ServerFlags::default(), "data_dir = '/b'").unwrap().data_dir,
        PathBuf::from("/b")
    );
}

#[test]
fn non_loopback_listener_requires_an_explicit_opt_in() {
    assert!(with(flags("0.0.0.0:9092"), "").unwrap_err().what.contains("not a loopback address"));
    let insecure = ServerFlags { insecure_listen: true, ..flags("0.0.0.0:9092") };
    assert!(with(insecure, "").unwrap_err().remedy.contains("--kafka-advertise"));
    let advertised = ServerFlags {
        insecure_listen: true,
        kafka_advertise: Some("db1.example:9092".to_owned()),
        ..flags("0.0.0.0:9092")
    };
    let advertise = with(advertised, "").unwrap().kafka_advertise;
    assert_eq!(advertise, Some(("db1.example".to_owned(), 9092)));
}

#[test]
fn non_loopback_listener_is_allowed_with_tls_and_users() {
    let file = |guard: &str| format!("[kafka]\nlisten = '192.0.2.1:9092'\n{guard}");
    let whole = "tls.cert = 'c'\ntls.key = 'k'\n[access]\nusers_file = 'u'";
    assert!(with(ServerFlags::default(), &file(whole)).is_ok());
    for part in ["tls.cert = 'c'\ntls.key = 'k'", "[access]\nusers_file = 'u'"] {
        assert!(refusal(&file(part)).contains("not have both TLS and authentication"), "{part}");
    }
}

#[test]
fn inconsistent_security_settings_are_rejected_with_their_key() {
    for (file, parts) in [
        ("[kafka.tls]\ncert = 'c'", ["kafka.tls.cert", "requires kafka.tls.key"]),
        ("[kafka.tls]\nkey = 'k'", ["kafka.tls.key", "requires kafka.tls.cert"]),
        ("[kafka.tls]\nclient_auth = 'required'", ["client_auth", "requires kafka.tls.cert"]),
        (
            "[kafka.tls]\ncert = 'c'\nkey = 'k'\nclient_auth = 'required'",
            ["client_auth", "requires kafka.tls.client_ca"],
        ),
        (
            "[kafka.tls]\ncert = 'c'\nkey = 'k'\nclient_auth = 'optional'\nclient_ca = 'a'",
            ["client_auth", "requires access.users_file"],
        ),
        ("[kafka.tls]\nprincipal_rules = 'x'", ["principal_rules", "must start with RULE:"]),
        ("[kafka.sasl]\nmechanisms = ['GSSAPI']", ["sasl.mechanisms", "SCRAM-SHA-512"]),
    ] {
        let what = refusal(file);
        assert!(parts.iter().all(|part| what.contains(part)), "{what}");
    }
}

#[test]
fn an_advertised_host_is_a_name_or_an_address() {
    for (text, host) in [("Db1.example:1", "db1.example"), ("[fe80::1]:1", "fe80::1")] {
        let flags = ServerFlags {
            kafka_advertise: Some(text.to_owned()),
            http_advertise: Some(text.to_owned()),
            ..ServerFlags::default()
        };
        let settings = with(flags, "").unwrap();
        assert_eq!(settings.kafka_advertise, Some((host.to_owned(), 1)));
        assert_eq!(settings.allowed.hosts, [host]);
    }
    for text in ["db1.example", ":1", "fe80::1", ""] {
        assert!(host_and_port(text).is_err(), "{text}");
    }
    assert!(advertised_host("a b").is_err());
}

#[test]
fn unknown_key_is_rejected_with_a_suggestion() {
    let what = refusal("[kafka]\nlistn = '127.0.0.1:1'");
    assert!(what.contains("kafka.listn is not known; did you mean kafka.listen?"), "{what}");
}

#[test]
fn invalid_value_error_has_the_key_value_and_expected_form() {
    for (file, parts) in [
        ("[kafka]\nlisten = 9092", ["kafka.listen", "9092", "such as 127.0.0.1:9092"]),
        ("insecure_listen = 'yes'", ["insecure_listen", "yes", "true or false"]),
        ("shutdown_timeout_ms = 5", ["shutdown_timeout_ms", "5", "from 1000 to 3600000"]),
        ("[logging]\nformat = 'xml'", ["logging.format", "xml", "text, json"]),
        ("[logging]\nlevel = 'a=b=c'", ["logging.level", "a=b=c", "must be one of off,"]),
        ("[logging]\nlevel = 'warning'", ["logging.level", "warning", "not a log level"]),
        ("data_dir = '/a'\n[archive]\ndir = '/a/b'", ["archive.dir", "/a/b", "not overlap"]),
        ("data_dir = '/a/b'\n[backup]\ndir = '/a'", ["backup.dir", "/a", "not overlap"]),
        ("[http]\nallowed_hosts = [1]", ["http.allowed_hosts", "list", "strings"]),
    ] {
        let what = refusal(file);
        assert!(parts.iter().all(|part| what.contains(part)), "{what}");
    }
}

#[test]
fn all_problems_are_named_at_once() {
    let what = refusal("a = 1\nshutdown_timeout_ms = 'x'");
    assert!(what.contains("a is not known") && what.contains("shutdown_timeout_ms"), "{what}");
}

#[test]
fn invalid_toml_is_reported_by_line_without_quoting_it() {
    let what = refusal("data_dir = 'a'\npassword = s3cret s3cret\n");
    assert!(what.contains("line 2") && !what.contains("s3cret"), "{what}");
}

#[test]
fn apache_kafka_replaces_the_embedded_log() {
    let flags = || ServerFlags { kafka: Some("a:1,b:2".to_owned()), ..ServerFlags::default() };
    let settings = with(flags(), "").unwrap();
    assert_eq!(settings.kafka_cluster.as_ref().unwrap().addresses, "a:1,b:2");
    assert!(settings.text().contains("Kafka at a:1,b:2") && !settings.text().contains("data"));
    let file = "data_dir = 'd'\n[kafka]\nlisten = '127.0.0.1:1'\n[log]\ntotal_max_bytes = -1";
    let what = with(flags(), file).unwrap_err().what;
    assert!(what.contains("data_dir, kafka.listen, log.total_max_bytes can be set only"), "{what}");
    assert!(refusal("[kafka]\nconfig = 'x'").contains("kafka.bootstrap"));
    let bare = ServerFlags { kafka: Some("a".to_owned()), ..ServerFlags::default() };
    assert!(with(bare, "").unwrap_err().what.contains("--kafka a is not HOST:PORT"));
    let missing = ServerFlags { kafka_config: Some("/no/file".into()), ..flags() };
    assert_eq!(with(missing, "").unwrap_err().code, "KAFKA_CONFIG_INVALID");
}

#[test]
fn coordinator_settings_have_defaults_and_can_be_overridden() {
    let ours = |file: &str| with(ServerFlags::default(), file).unwrap().coordinators;
    assert_eq!(ours(""), CoordinatorConfig::default());
    let set = ours(
        "[kafka.groups]\nmax_size = 7\n[kafka.offsets]\nretention_minutes = 2\n[kafka.transactions]\nmax_timeout_ms = 5",
    );
    assert_eq!((set.groups.max_size, set.groups.offsets_retention_ms), (7, 120_000));
    assert_eq!(set.transactions.max_timeout, Duration::from_millis(5));
    let what = refusal("[kafka.groups]\nmin_session_timeout_ms = 2000000");
    assert!(what.contains("kafka.groups.max_session_timeout_ms"), "{what}");
}

#[test]
fn two_listeners_on_one_address_are_rejected() {
    let what = refusal("[kafka]\nlisten = '127.0.0.1:8083'");
    assert!(what.contains("--kafka-listen and --http-listen"), "{what}");
}

/// Checks that any settings file yields either settings or an error, never a panic (rule T5).
#[test]
fn arbitrary_settings_file_never_panics() {
    use highwater_fuzz::trial::{Memory, Trial};
    use highwater_fuzz::{Entry, corpus};
    fn run(input: &[u8]) {
        let Ok(text) = std::str::from_utf8(input) else { return };
        let path = Path::new("highwater.toml");
        let _ = read(text, path)
            .and_then(|values| settings(&ServerFlags::default(), values, "highwater.toml"));
    }
    let inputs = corpus::read("server-settings").unwrap();
    let inputs: Vec<_> = inputs.into_iter().map(|(_, input)| input).collect();
    let trial = Trial {
        entry: Entry { name: "server-settings", run },
        memory: Memory::UNKNOWN,
        room: 0,
        failures: std::env::temp_dir().join("highwater-fuzz"),
    };
    let time = Duration::from_millis(200);
    let outcome = inputs.iter().try_for_each(|input| trial.run(input));
    outcome.and_then(|()| trial.mutate(1, &inputs, time)).unwrap();
}
