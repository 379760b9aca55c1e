//! Tests the guarantees of each TLS mode, and the errors when they cannot be met.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use highwater_connector::{ErrorKind, Retry};
use highwater_postgres::code;
use highwater_testkit::{Authority, Certificate, KeyType, Oddity, PostgresServer, PrivateKey};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::rig::Rig;

/// A temporary directory for certificates and keys.
struct Files(TempDir);

impl Files {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn put(&self, name: &str, content: impl AsRef<[u8]>) -> String {
        let path: PathBuf = self.0.path().join(name);
        std::fs::write(&path, content).unwrap();
        path.to_str().unwrap().to_owned()
    }
}

/// Enables TLS on the server with this certificate.
async fn serve(server: &PostgresServer, signed: &Certificate) {
    server.put("server.crt", &signed.cert);
    server.put("server.key", &signed.key);
    let admin = server.client("postgres").await;
    admin.batch_execute("alter system set ssl = on").await.unwrap();
    server.command("reload");
}

fn ways(rig: &mut Rig, mode: &str, root: &str, host: &str) {
    rig.set("database.sslmode", mode).set("database.sslrootcert", root);
    rig.set("database.hostname", host);
}

/// Returns the distinct `pg_stat_ssl.ssl` values of the task's connections, or `None` if it has
/// none.
async fn encrypted(rig: &Rig) -> Option<String> {
    rig.ask(
        "select string_agg(distinct s.ssl::text, ',') from pg_stat_ssl s
         join pg_stat_activity a using (pid)
         where a.application_name = 'highwater' and a.datname = current_database()",
    )
    .await
}

/// Stops the task, and waits until the server lists none of its connections.
async fn stopped(rig: &mut Rig) {
    rig.task.take().unwrap().stop().await;
    let gone = async {
        while encrypted(rig).await.is_some() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), gone).await.expect("connections end");
}

#[tokio::test]
async fn each_sslmode_enforces_its_checks() {
    let (server, files) = (PostgresServer::start(), Files::new());
    let (ours, theirs) = (Authority::new("ours"), Authority::new("theirs"));
    let (root, wrong) = (files.put("ours.pem", ours.pem()), files.put("theirs.pem", theirs.pem()));
    let mut rig = Rig::on(&server, "create table t(id int primary key)").await;
    rig.set("snapshot.mode", "no_data");

    // If the server has no TLS, `prefer` connects and the stricter modes fail.
    for mode in ["require", "verify-ca", "verify-full"] {
        ways(&mut rig, mode, &root, "localhost");
        let error = rig.refused().await;
        assert_eq!((error.code, error.retry), (code::TLS_UNAVAILABLE, Retry::Never), "{mode}");
    }
    ways(&mut rig, "prefer", "", "localhost");
    rig.started().await;
    assert_eq!(encrypted(&rig).await.as_deref(), Some("false"));
    stopped(&mut rig).await;

    // The result in each mode for a valid certificate, a wrong host, an expired one and an
    // untrusted CA.
    let good = ours.server(&["localhost"]);
    let elsewhere = ours.server(&["db.example.com"]);
    let expired = ours.expired_server(&["localhost"]);
    let refused = Some(code::TLS_CERTIFICATE);
    for (name, certificate, root, expected) in [
        ("good", &good, &root, [None, None, None, None]),
        ("another host", &elsewhere, &root, [None, None, None, refused]),
        ("expired", &expired, &root, [None, refused, refused, refused]),
        ("another authority", &good, &wrong, [None, refused, refused, refused]),
    ] {
        serve(&server, certificate).await;
        let modes =
            [("require", ""), ("require", root), ("verify-ca", root), ("verify-full", root)];
        for ((mode, root), expected) in modes.into_iter().zip(expected) {
            ways(&mut rig, mode, root, "localhost");
            let ended = rig.start().await.err();
            let told = ended.as_ref().map(|error| error.code);
            assert_eq!(told, expected, "{name}, {mode}, {root}: {ended:?}");
            match ended {
                Some(error) => assert_eq!(error.retry, Retry::Never, "{error}"),
                None => {
                    assert_eq!(encrypted(&rig).await.as_deref(), Some("true"), "{name}, {mode}");
                    stopped(&mut rig).await;
                }
            }
        }
    }

    // `prefer` encrypts if the server supports TLS, and `disable` never does.
    serve(&server, &elsewhere).await;
    for (mode, expected) in [("prefer", "true"), ("disable", "false")] {
        ways(&mut rig, mode, "", "127.0.0.1");
        rig.started().await;
        assert_eq!(encrypted(&rig).await.as_deref(), Some(expected), "{mode}");
        rig.settle().await;
        stopped(&mut rig).await;
    }
}

#[tokio::test]
#[ignore = "slow: starts its own server"]
async fn old_certificates_encrypt_and_bind_the_channel_but_cannot_be_verified() {
    let server = PostgresServer::start();
    let files = Files::new();
    let ours = Authority::new("ours");
    let root = files.put("root.pem", ours.pem());
    let mut rig = Rig::on(&server, "create table t(id int primary key)").await;
    rig.set("database.channel.binding", "require");

    // The server demands a client certificate, which is of version 1 too.
    let client = ours.unusual("postgres", &PrivateKey::new(KeyType::Ecdsa(256)), Oddity::Version1);
    rig.set("database.sslcert", &files.put("client.pem", &client.cert));
    rig.set("database.sslkey", &files.put("client.key", &client.key));
    server.put("clients.pem", &ours.pem());
    server.put(
        "pg_hba.conf",
        "hostssl all all all scram-sha-256 clientcert=verify-ca\nhost all all all trust\n",
    );
    rig.sql("alter system set ssl_ca_file = 'clients.pem'").await;

    for (key_type, oddity, version, cause) in [
        (KeyType::Rsa(2048), Oddity::Version1, "TLSv1.2", "X.509 version 1"),
        (KeyType::Rsa(2048), Oddity::Version1, "TLSv1.3", "X.509 version 1"),
        (KeyType::Ecdsa(256), Oddity::CriticalExtension, "TLSv1.2", "critical extension"),
        (KeyType::Ecdsa(521), Oddity::Version1, "TLSv1.2", ""),
        (KeyType::Ecdsa(521), Oddity::Version1, "TLSv1.3", ""),
        (KeyType::RsaPss, Oddity::Version1, "TLSv1.3", ""),
    ] {
        rig.sql(&format!("alter system set ssl_max_protocol_version = '{version}'")).await;
        serve(&server, &ours.unusual("db", &PrivateKey::new(key_type), oddity)).await;

        // The system resolves 127.1, which is neither a DNS name nor a whole IP address.
        for (mode, host) in [("prefer", "127.1"), ("require", "127.0.0.1")] {
            ways(&mut rig, mode, "", host);
            rig.started().await;
            rig.settle().await;
            assert_eq!(encrypted(&rig).await.as_deref(), Some("true"), "{key_type:?} {version}");
            stopped(&mut rig).await;
        }

        for mode in ["require", "verify-ca", "verify-full"] {
            ways(&mut rig, mode, &root, "127.0.0.1");
            let error = rig.refused().await;
            assert!(error.retry == Retry::Never && error.what.contains(cause), "{error}");
        }
    }
}

#[tokio::test]
#[ignore = "slow: starts its own server"]
async fn a_failed_handshake_falls_back_to_clear_text_on_loopback() {
    let server = PostgresServer::start();
    let mut rig = Rig::on(&server, "create table t(id int primary key)").await;
    rig.sql("alter system set ssl_max_protocol_version = 'TLSv1.2'").await;
    let certificate = Certificate::self_signed(&["db"]);

    for (ciphers, falls_back) in [("ECDHE-ECDSA-AES128-SHA256", true), ("HIGH", false)] {
        rig.sql(&format!("alter system set ssl_ciphers = '{ciphers}'")).await;
        serve(&server, &certificate).await;
        rig.started().await;
        rig.settle().await;
        assert_eq!(encrypted(&rig).await, Some((!falls_back).to_string()));
        stopped(&mut rig).await;
    }
}

#[tokio::test]
#[ignore = "slow: starts its own server"]
async fn prefer_connects_without_tls_if_only_that_is_allowed() {
    let server = PostgresServer::start();
    let mut rig = Rig::on(&server, "create table t(id int primary key)").await;
    server.put("pg_hba.conf", "local all all trust\nhostnossl all all all scram-sha-256\n");
    serve(&server, &Certificate::self_signed(&["db"])).await;

    rig.started().await;
    rig.settle().await;
    assert_eq!(encrypted(&rig).await.as_deref(), Some("false"));
    stopped(&mut rig).await;

    // The second attempt has the more useful error.
    rig.set("database.password", "wrong");
    let error = rig.refused().await;
    assert!(error.what.contains("password authentication failed"), "{error}");

    rig.set("database.sslmode", "require");
    let error = rig.refused().await;
    assert!(error.what.contains("no pg_hba.conf entry"), "{error}");
}

#[tokio::test]
async fn certificate_errors_name_the_cause() {
    let (server, files) = (PostgresServer::start(), Files::new());
    let ours = Authority::new("ours");
    let mut rig = Rig::on(&server, "create table t(id int primary key)").await;
    ways(&mut rig, "verify-full", &files.put("root.pem", ours.pem()), "127.0.0.1");

    serve(&server, &ours.server(&["db.example.com"])).await;
    let error = rig.refused().await;
    assert!(error.what.contains("127.0.0.1") && error.what.contains("db.example.com"), "{error}");
    assert!(error.remedy.contains("subject alternative name"), "{error}");
    assert!(error.kept.contains("no password was sent"), "{error}");

    rig.set("database.sslrootcert", &files.put("other.pem", Authority::new("other").pem()));
    let error = rig.refused().await;
    assert!(error.what.contains("not signed by a CA in database.sslrootcert"), "{error}");
}

#[tokio::test]
#[ignore = "slow: starts its own server"]
async fn a_client_certificate_logs_in_where_the_server_asks_for_one() {
    let (server, files) = (PostgresServer::start(), Files::new());
    let (ours, theirs) = (Authority::new("ours"), Authority::new("theirs"));
    let mut rig = Rig::on(&server, "create table t(id int primary key)").await;
    ways(&mut rig, "verify-full", &files.put("root.pem", ours.pem()), "127.0.0.1");
    rig.set("database.user", "open").set("database.password", "");
    server.put("clients.pem", &ours.pem());
    server.put(
        "pg_hba.conf",
        "hostssl all open 127.0.0.1/32 cert\nhost all all 127.0.0.1/32 scram-sha-256\n",
    );
    rig.sql("alter system set ssl_ca_file = 'clients.pem'").await;
    serve(&server, &ours.server(&["127.0.0.1"])).await;
    let with = |rig: &mut Rig, signed: &Certificate, key: &str| {
        rig.set("database.sslcert", &files.put("client.pem", &signed.cert));
        rig.set("database.sslkey", key);
    };

    assert_eq!(rig.refused().await.code, code::LOGIN, "without a certificate");

    let good = ours.client("open");
    let pem = files.put("key.pem", &good.key);
    // The DER format that pgjdbc uses.
    let der = good.key_der();
    let der = files.put("key.pk8", der.secret_der());
    for key in [&pem, &der] {
        with(&mut rig, &good, key);
        rig.started().await;
        rig.settle().await;
        rig.task.take().unwrap().stop().await;
    }

    let stranger = theirs.client("open");
    with(&mut rig, &stranger, &files.put("stranger.pem", &stranger.key));
    let error = rig.refused().await;
    assert_eq!((error.code, error.retry), (code::TLS_CLIENT, Retry::Never), "{error}");

    let other = ours.client("somebody");
    with(&mut rig, &other, &files.put("other.pem", &other.key));
    assert_eq!(rig.refused().await.code, code::LOGIN, "a certificate of another user");

    // A key of another certificate.
    with(&mut rig, &good, &files.put("other.pem", &other.key));
    assert_eq!(rig.refused().await.code, code::TLS_FILES);
}

#[tokio::test]
async fn invalid_tls_files_are_named_without_their_contents() {
    // The shared server has no TLS, and the files are read only if the server offers it.
    let tls = PostgresServer::start();
    serve(&tls, &Authority::new("ours").server(&["127.0.0.1"])).await;
    let mut rig = Rig::on(&tls, "create table t(id int primary key)").await;
    let files = Files::new();
    let secret = files.put("secret", "root:x:0:0:hush");
    for path in ["/nowhere/root.pem", "/dev/zero", "/proc", &secret] {
        ways(&mut rig, "verify-ca", path, "127.0.0.1");
        let error = rig.refused().await;
        assert_eq!((error.code, error.kind), (code::TLS_FILES, ErrorKind::Configuration));
        assert!(error.what.contains(path) && !error.to_string().contains("hush"), "{error}");
    }
    ways(&mut rig, "prefer", "", "127.0.0.1");
    rig.set("database.sslcert", &secret).set("database.sslkey", &secret);
    assert_eq!(rig.refused().await.code, code::TLS_FILES, "prefer is no reason to ignore a file");
}

#[tokio::test]
async fn channel_binding_defeats_a_man_in_the_middle() {
    let server = PostgresServer::start();
    let (ours, theirs) = (Authority::new("ours"), Authority::new("theirs"));
    serve(&server, &ours.server(&["127.0.0.1"])).await;
    let mut rig = Rig::on(&server, "create table t(id int primary key)").await;
    let port = man_in_the_middle(&theirs, &ours, server.port).await;
    ways(&mut rig, "require", "", "127.0.0.1");
    rig.set("database.port", &port.to_string());
    let error = rig.refused().await;
    assert_eq!(error.code, code::LOGIN, "{error}");
    assert!(error.what.contains("channel binding"), "{error}");
}

#[tokio::test]
async fn sslmode_is_ignored_on_a_unix_socket() {
    let mut rig = Rig::new("create table t(id int primary key)").await;
    ways(&mut rig, "require", "", &PostgresServer::shared().dir);
    rig.started().await;
}

/// Starts a proxy that terminates TLS with its own certificate and opens a new TLS connection to
/// the server. Returns its port.
async fn man_in_the_middle(own: &Authority, trusted: &Authority, server: u16) -> u16 {
    let provider = Arc::new(highwater_testkit::crypto_provider());
    let here = own.server(&["127.0.0.1"]).server_config();
    let mut roots = RootCertStore::empty();
    roots.add(trusted.der()).unwrap();
    let there = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        let (acceptor, connector) = (TlsAcceptor::from(here), TlsConnector::from(Arc::new(there)));
        while let Ok((mut client, _)) = listener.accept().await {
            let mut upstream = TcpStream::connect(("127.0.0.1", server)).await.unwrap();
            let mut request = [0; 8];
            client.read_exact(&mut request).await.unwrap();
            upstream.write_all(&request).await.unwrap();
            let answer = upstream.read_u8().await.unwrap();
            client.write_u8(answer).await.unwrap();
            let mut client = acceptor.accept(client).await.unwrap();
            let name = ServerName::try_from("127.0.0.1").unwrap();
            let mut upstream = connector.connect(name, upstream).await.unwrap();
            let _ = copy_bidirectional(&mut client, &mut upstream).await;
        }
    });
    port
}
