//! Tests password authentication, TLS and the preflight checks.

use highwater_connector::{Retry, Severity};
use highwater_mysql::code;
use highwater_testkit::Authority;
use highwater_testkit::mysql::Server;

use crate::pipeline::Pipeline;

const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1)";
const USER: [(&str, &str); 2] = [("database.user", "app"), ("database.password", "sé'cret")];
const CREATE: &str = "CREATE USER app@'127.0.0.1' IDENTIFIED BY 'sé''cret'";

#[tokio::test(flavor = "multi_thread")]
async fn the_preflight_names_everything_and_its_sql_is_enough() {
    let server = Server::start(&["--binlog-format=MIXED", "--binlog-row-metadata=MINIMAL"]);
    let child = "CREATE TABLE c (id INT PRIMARY KEY, CONSTRAINT parent FOREIGN KEY (id) REFERENCES t (id) ON DELETE CASCADE)";
    let mut pipeline = Pipeline::new(&server, &format!("{TABLE}; {child}; {CREATE}"), &USER);
    let findings = pipeline.findings().await;
    let errors: Vec<_> =
        findings.iter().filter(|it| it.severity == Severity::Error).map(|it| &*it.code).collect();
    assert_eq!(errors, [code::PRIVILEGE, code::SETTING, code::TABLE]);
    assert!(
        pipeline
            .failure()
            .await
            .what
            .contains("REPLICATION CLIENT, REPLICATION SLAVE; binlog_format")
    );
    for sql in findings.iter().filter_map(|it| it.sql.as_deref()) {
        pipeline.db.run(&format!("{sql} DO 0"));
    }
    pipeline.sync().await.unwrap();
    assert_eq!(pipeline.changes(), ["r t {id:1}"]);
    let logs_cascades =
        pipeline.db.run("SHOW VARIABLES LIKE 'innodb_native_foreign_keys'").len() == 1;
    let warnings = pipeline.findings().await.into_iter().filter(|it| it.severity > Severity::Note);
    let warnings: Vec<_> =
        warnings.map(|it| it.code == code::CASCADE && it.what.contains("parent")).collect();
    assert_eq!(warnings, Vec::from_iter((!logs_cascades).then_some(true)));
}

#[tokio::test(flavor = "multi_thread")]
async fn every_tls_mode_keeps_its_promise() {
    let (folder, authority) = (tempfile::tempdir_in("/tmp").unwrap(), Authority::new("test"));
    std::fs::set_permissions(&folder, std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
    let file = |name: &str, text: &str| {
        let path = folder.path().join(name).display().to_string();
        std::fs::write(&path, text).map(|()| path).unwrap()
    };
    let (own, client) = (authority.server(&["localhost"]), authority.client("client"));
    let (ca, other) = (file("ca", &authority.pem()), file("other", &Authority::new("other").pem()));
    let options =
        [("ca", ca.clone()), ("cert", file("cert", &own.cert)), ("key", file("key", &own.key))];
    let options = options.map(|(name, path)| format!("--ssl-{name}={path}"));
    let server = Server::start(&options.each_ref().map(String::as_str));
    let mut pipeline = Pipeline::new(
        &server,
        &format!("{TABLE}; {CREATE}; GRANT ALL ON *.* TO app@'127.0.0.1'"),
        &USER,
    );
    for (mode, host, roots, expected) in [
        ("disabled", "127.0.0.1", "", None),
        ("preferred", "127.0.0.1", "", None),
        ("verify_ca", "127.0.0.1", &ca, None),
        ("verify_ca", "127.0.0.1", &other, Some(code::TLS)),
        ("verify_identity", "127.0.0.1", &ca, Some(code::TLS)),
        ("verify_identity", "localhost", &ca, None),
    ] {
        [("ssl.mode", mode), ("hostname", host), ("ssl.truststore", roots)]
            .iter()
            .for_each(|(key, it)| pipeline.set(&format!("database.{key}"), it));
        // This empties the cache of caching_sha2_password, so that the whole exchange is needed.
        pipeline.db.run("FLUSH PRIVILEGES");
        assert_eq!(pipeline.sync().await.err().map(|it| it.code), expected, "{mode} to {host}");
    }
    pipeline.stop();
    pipeline.db.run("ALTER USER app@'127.0.0.1' REQUIRE X509");
    assert_eq!(pipeline.failure().await.code, code::LOGIN);
    pipeline.set("database.ssl.keystore", &file("client", &(client.cert + &client.key)));
    pipeline.sync().await.unwrap();
    pipeline.set("database.password", "wrong-secret");
    let error = pipeline.failure().await;
    assert!(
        error.code == code::LOGIN
            && error.retry == Retry::Never
            && !error.to_string().contains("wrong-secret")
    );
}
