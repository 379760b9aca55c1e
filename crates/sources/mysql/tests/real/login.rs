//! Tests password authentication, TLS and the preflight checks.

use highwater_connector::{Retry, Severity};
use highwater_mysql::code;
use highwater_testkit::mysql::Server;
use highwater_testkit::{Authority, Certificate, KeyType, Oddity, PrivateKey};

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

/// A folder of certificates that the server's user can read.
struct Files(tempfile::TempDir);

impl Files {
    fn new() -> Self {
        let folder = tempfile::tempdir_in("/tmp").unwrap();
        let readable = std::os::unix::fs::PermissionsExt::from_mode(0o755);
        std::fs::set_permissions(&folder, readable).unwrap();
        Self(folder)
    }

    fn put(&self, name: &str, text: &str) -> String {
        let path = self.0.path().join(name).display().to_string();
        std::fs::write(&path, text).map(|()| path).unwrap()
    }

    /// Starts a server with this certificate, which trusts the clients of the CA file.
    fn serve(&self, own: &Certificate, ca: &str) -> Server {
        Server::start(&[
            &format!("--ssl-ca={ca}"),
            &format!("--ssl-cert={}", self.put("cert", &own.cert)),
            &format!("--ssl-key={}", self.put("key", &own.key)),
        ])
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: CI runs the main path"]
async fn version_1_certificates_encrypt_but_cannot_be_verified() {
    let files = Files::new();
    let authority = Authority::new("test");
    let ca = files.put("ca", &authority.pem());
    let [own, client] = ["db", "client"].map(|name| {
        authority.unusual(name, &PrivateKey::new(KeyType::Rsa(2048)), Oddity::Version1)
    });
    let server = files.serve(&own, &ca);

    // The account accepts only encrypted connections with a client certificate.
    let setup = format!("{TABLE}; {CREATE} REQUIRE X509; GRANT ALL ON *.* TO app@'127.0.0.1'");
    let mut pipeline = Pipeline::new(&server, &setup, &USER);
    pipeline.set("database.ssl.keystore", &files.put("client", &(client.cert + &client.key)));
    // The system resolves 127.1, which is neither a DNS name nor a whole IP address.
    for (mode, host) in [("preferred", "127.1"), ("required", "127.0.0.1")] {
        pipeline.set("database.ssl.mode", mode);
        pipeline.set("database.hostname", host);
        pipeline.sync().await.unwrap();
        pipeline.stop();
    }
    assert_eq!(pipeline.changes(), ["r t {id:1}"]);

    pipeline.set("database.ssl.truststore", &ca);
    for mode in ["verify_ca", "verify_identity"] {
        pipeline.set("database.ssl.mode", mode);
        let error = pipeline.failure().await;
        assert!(error.code == code::TLS && error.what.contains("X.509 version 1"), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_tls_mode_keeps_its_promise() {
    let files = Files::new();
    let authority = Authority::new("test");
    let client = authority.client("client");
    let ca = files.put("ca", &authority.pem());
    let other = files.put("other", &Authority::new("other").pem());
    let server = files.serve(&authority.server(&["localhost"]), &ca);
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
    pipeline.set("database.ssl.keystore", &files.put("client", &(client.cert + &client.key)));
    pipeline.sync().await.unwrap();
    pipeline.set("database.password", "wrong-secret");
    let error = pipeline.failure().await;
    assert!(
        error.code == code::LOGIN
            && error.retry == Retry::Never
            && !error.to_string().contains("wrong-secret")
    );
}
