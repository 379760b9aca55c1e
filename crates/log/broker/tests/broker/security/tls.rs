//! TLS: accepted and rejected certificates, and certificate reloading.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use highwater_access::SubjectRules;
use highwater_broker::{ClientCertificates, Tls, TlsFiles};
use highwater_protocol::{ErrorCode, MetadataRequest};
use highwater_testkit::{Authority, Certificate};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::support::certificates::{Folder, HOSTS, connector, secured};
use crate::support::client::{Client, SOON, fetch, large, plain};
use crate::support::server::Server;
use crate::support::users::TestUsers;

fn ignored(_: std::path::PathBuf) -> ClientCertificates {
    ClientCertificates::Ignored
}

async fn with_tls(folder: &Folder) -> Server {
    Server::start_with(|config| config.tls = Some(folder.tls(ignored))).await
}

async fn client(server: &Server, connector: &TlsConnector) -> Client<TlsStream<TcpStream>> {
    Client::over(secured(server, connector).await.unwrap())
}

/// Returns true if a request over a new TLS connection gets a response.
async fn is_answered(server: &Server, connector: &TlsConnector) -> bool {
    let Ok(stream) = secured(server, connector).await else { return false };
    let mut client = Client::over(stream);
    // In TLS 1.3 a client learns only after the handshake that its certificate was rejected.
    client.try_send(9, &MetadataRequest::default()).await;
    client.frame().await.is_some()
}

#[tokio::test]
async fn records_are_produced_and_fetched_over_tls() {
    let folder = Folder::new(&Authority::new("ca"));
    let server = with_tls(&folder).await;
    server.topic_with("t", 1, &[("max.message.bytes", "6000000")]);
    for only_12 in [false, true] {
        let mut client = client(&server, &connector(&folder.ca(), None, only_12)).await;
        assert!(client.produce(9, "t", plain(&[1, 2, 3])).await.error_code.is_ok());
        assert!(client.produce(9, "t", large(5_000_000)).await.error_code.is_ok());
        let mut request = fetch("t", 3);
        request.topics[0].partitions[0].partition_max_bytes = 8 << 20;
        let answer = client.fetch(11, &request).await;
        assert!(answer.records.unwrap().into_bytes().len() > 5_000_000, "TLS 1.2 alone: {only_12}");
    }
}

#[tokio::test]
async fn client_that_trusts_another_ca_fails_the_handshake() {
    let (folder, other) = (Folder::new(&Authority::new("ca")), Folder::new(&Authority::new("x")));
    let server = with_tls(&folder).await;
    assert!(secured(&server, &connector(&other.ca(), None, false)).await.is_err());
    assert!(is_answered(&server, &connector(&folder.ca(), None, false)).await);
}

#[tokio::test]
async fn tls_and_plaintext_mismatch_closes_the_connection() {
    let folder = Folder::new(&Authority::new("ca"));
    let server = with_tls(&folder).await;
    let mut plaintext = server.client().await;
    plaintext.try_send(9, &MetadataRequest::default()).await;
    let mut rest = Vec::new();
    // Expect a TLS alert or nothing.
    let _ = timeout(SOON, plaintext.stream.read_to_end(&mut rest)).await.expect("it ends soon");
    assert!(rest.len() < 64, "{rest:?}");

    let plain_server = Server::start().await;
    assert!(secured(&plain_server, &connector(&folder.ca(), None, false)).await.is_err());
}

#[tokio::test]
async fn incomplete_handshake_times_out() {
    let folder = Folder::new(&Authority::new("ca"));
    let server = Server::start_with(|config| {
        config.tls = Some(folder.tls(ignored));
        config.limits.login = Duration::from_millis(300);
        config.limits.connections = 16;
    })
    .await;
    let mut strangers = Vec::new();
    for number in 0..200_usize {
        let mut stranger = TcpStream::connect(server.broker.local_addr()).await.unwrap();
        // Send a truncated ClientHello or noise.
        let hello = [0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3];
        let sent = if number % 3 == 0 { &[0xa5; 11] } else { &hello };
        let _ = stranger.write_all(&sent[..number % 12]).await;
        strangers.push(stranger);
    }
    let began = Instant::now();
    assert!(is_answered(&server, &connector(&folder.ca(), None, false)).await);
    for stranger in &mut strangers {
        let mut rest = Vec::new();
        let _ = timeout(SOON, stranger.read_to_end(&mut rest)).await.expect("it ends soon");
    }
    assert!(began.elapsed() < SOON);
}

/// A client certificate authenticates the user that the subject rules map it to.
#[tokio::test]
async fn a_client_certificate_names_its_user() {
    let authority = Authority::new("ca");
    let folder = Folder::new(&authority);
    let users = TestUsers::new().with("ann", &["write topic t"]).with("bob", &[]);
    let server = users
        .server_with(|config| {
            config.tls = Some(folder.tls(ClientCertificates::Optional));
            config.subjects = SubjectRules::parse("RULE:CN=([a-z]+),O=test/$1/").unwrap();
        })
        .await;
    server.topic("t");
    for (name, code) in [("ann", ErrorCode::NONE), ("bob", ErrorCode::TOPIC_AUTHORIZATION_FAILED)] {
        let pair = authority.client(name);
        let mut client = client(&server, &connector(&folder.ca(), Some(&pair), false)).await;
        assert_eq!(client.produce(9, "t", plain(&[1])).await.error_code, code, "{name}");
        // The client can still log in as another user.
        client.log_in("ann").await;
        assert!(client.produce(9, "t", plain(&[1])).await.error_code.is_ok());
    }
    // A client without a certificate uses SASL. A certificate whose subject matches no rule is
    // rejected.
    let mut without = client(&server, &connector(&folder.ca(), None, false)).await;
    without.log_in("ann").await;
    let pair = authority.client("4711");
    assert!(!is_answered(&server, &connector(&folder.ca(), Some(&pair), false)).await);
}

#[tokio::test]
async fn required_client_certificate_must_be_valid() {
    let authority = Authority::new("ca");
    let folder = Folder::new(&authority);
    let server = Server::start_with(|config| {
        config.tls = Some(folder.tls(ClientCertificates::Required));
    })
    .await;
    let answered = async |pair: Option<&Certificate>, only_12| {
        is_answered(&server, &connector(&folder.ca(), pair, only_12)).await
    };
    for only_12 in [false, true] {
        assert!(answered(Some(&authority.client("ann")), only_12).await);
        assert!(!answered(None, only_12).await);
        assert!(!answered(Some(&authority.expired_client("ann")), only_12).await);
        assert!(!answered(Some(&Authority::new("x").client("ann")), only_12).await);
    }
}

/// Returns the certificate that the server presents.
async fn shown(server: &Server, folder: &Folder) -> Vec<u8> {
    let stream = secured(server, &connector(&folder.ca(), None, false)).await.unwrap();
    stream.get_ref().1.peer_certificates().unwrap()[0].to_vec()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificate_reloads_under_load_and_invalid_files_are_ignored() {
    let authority = Authority::new("ca");
    let folder = Folder::new(&authority);
    let tls = folder.tls(ignored);
    let server = Server::start_with(|config| config.tls = Some(Arc::clone(&tls))).await;
    let first = shown(&server, &folder).await;

    let (stop, served) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
    let address = server.broker.local_addr();
    let load: Vec<_> = (0..4)
        .map(|_| {
            let (stop, served) = (Arc::clone(&stop), Arc::clone(&served));
            let connector = connector(&folder.ca(), None, false);
            tokio::spawn(async move {
                while !stop.load(Ordering::Relaxed) {
                    let stream = TcpStream::connect(address).await.unwrap();
                    let name = "127.0.0.1".try_into().unwrap();
                    let mut client = Client::over(connector.connect(name, stream).await.unwrap());
                    let answer = client.call(9, &MetadataRequest::default()).await;
                    assert_eq!(answer.brokers.len(), 1);
                    served.fetch_add(1, Ordering::Relaxed);
                }
            })
        })
        .collect();

    folder.put(&authority.server(HOSTS));
    assert_eq!(tls.refresh(), Ok(false), "it has to stand still first");
    assert_eq!(tls.refresh(), Ok(true));
    let second = shown(&server, &folder).await;
    assert_ne!(first, second);

    // Try a certificate for another key, then an invalid key file, then a missing one.
    let ends = tls.ends();
    folder.write("cert.pem", &authority.server(HOSTS).cert);
    assert_eq!(tls.refresh(), Ok(false));
    assert_eq!(tls.refresh().unwrap_err().code(), "TLS_PAIR_INVALID");
    assert_eq!(tls.refresh(), Ok(false), "told once");
    assert!(tls.fault().is_some());
    folder.write("key.pem", "nonsense");
    assert_eq!(tls.refresh(), Ok(false));
    assert_eq!(tls.refresh().unwrap_err().code(), "TLS_FILE");
    std::fs::remove_file(folder.path("key.pem")).unwrap();
    assert_eq!(tls.refresh(), Ok(false));
    assert_eq!(tls.refresh().unwrap_err().code(), "TLS_FILE");
    assert_eq!((shown(&server, &folder).await, tls.ends()), (second, ends));

    folder.put(&authority.server(HOSTS));
    assert_eq!(tls.refresh(), Ok(false));
    assert_eq!(tls.refresh(), Ok(true));
    assert_eq!(tls.fault(), None);

    let before = served.load(Ordering::Relaxed);
    let began = Instant::now();
    while served.load(Ordering::Relaxed) < before + 20 {
        assert!(began.elapsed() < SOON);
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    stop.store(true, Ordering::Relaxed);
    for task in load {
        task.await.unwrap();
    }
}

#[test]
fn unusable_tls_file_errors_name_the_file() {
    let authority = Authority::new("ca");
    let folder = Folder::new(&authority);
    let load = || {
        Tls::load(TlsFiles {
            cert: folder.path("cert.pem"),
            key: folder.path("key.pem"),
            clients: ClientCertificates::Required(folder.path("ca.pem")),
        })
        .map(drop)
    };
    assert!(load().is_ok());
    folder.write("ca.pem", "nonsense");
    assert!(load().unwrap_err().to_string().contains("ca.pem: contains no PEM certificate"));
    let padded = format!("{}{}", authority.pem(), " ".repeat(4 << 20));
    folder.write("ca.pem", &padded);
    assert!(load().unwrap_err().to_string().contains("ca.pem: is larger than 4 MiB"));
    std::fs::remove_file(folder.path("ca.pem")).unwrap();
    let pipe = std::process::Command::new("mkfifo").arg(folder.path("ca.pem")).status();
    assert!(pipe.unwrap().success());
    assert!(load().unwrap_err().to_string().contains("ca.pem: is not a regular file"));
    std::fs::remove_file(folder.path("ca.pem")).unwrap();
    folder.write("ca.pem", &authority.pem());
    folder.write("key.pem", &authority.server(HOSTS).key);
    assert!(load().unwrap_err().to_string().contains("key.pem"));
    let pair = authority.server(HOSTS);
    folder.write("key.pem", &format!("{}s3cret", pair.key.replace("PRIVATE", "PRIVAT")));
    let said = load().unwrap_err().to_string();
    assert!(said.contains("no PEM private key") && !said.contains("s3cret"), "{said}");
}

/// Checks that, by default, a broker listens on a non-loopback address only if both TLS and
/// authentication are enabled (rule A2).
#[tokio::test]
async fn non_loopback_address_requires_tls_and_authentication() {
    let folder = Folder::new(&Authority::new("ca"));
    let users = TestUsers::new().with("ann", &[]);
    for (tls, login, good) in
        [(false, false, false), (true, false, false), (false, true, false), (true, true, true)]
    {
        let server = Server::start().await;
        let mut config = highwater_broker::BrokerConfig::new("0.0.0.0:0".parse().unwrap());
        config.advertise = Some(highwater_broker::Endpoint { host: "h".to_owned(), port: 1 });
        config.tls = tls.then(|| folder.tls(ignored));
        if login {
            config.access = users.access();
        }
        let started = server.another(config).await;
        assert_eq!(started.is_ok(), good, "TLS {tls}, login {login}");
        if let Err(error) = started {
            assert_eq!(error.code(), "KAFKA_LISTENER_UNGUARDED");
        }
    }
}
