//! Tests of authentication, and of TLS, proxies and the response size limit over real sockets.

use std::sync::Arc;

use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use base64::prelude::*;
use highwater_connector::text::{row_data, show_row_data};
use highwater_connector::{AllowedPaths, SourceConnector as _};
use highwater_servicenow::Instances;
use highwater_servicenow_sim::{Fault, converse, row, serve};
use highwater_testkit::Certificate;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::{RootCertStore, ServerConfig};

use crate::source_rig::{PAGE, Source};
use crate::world::{OAUTH, World, wait};

#[tokio::test(start_paused = true)]
#[ignore = "slow: CI runs the main path"]
async fn token_is_renewed_before_expiry_and_after_revocation() {
    for (grant, renewal) in
        [("client_credentials", "client_credentials"), ("password", "refresh_token")]
    {
        let world = World::new(1);
        world.instance().fail_once(PAGE, Fault::Revoked);
        let source = Source::run(&world, &format!("{OAUTH}; snow.oauth.grant.type={grant}")).await;
        wait(4_000_000).await;
        let asked = world.requests("oauth_token.do");
        assert!(asked[0].body.starts_with(&format!("grant_type={grant}&")));
        assert!(asked[1..].iter().all(|it| it.body.starts_with(&format!("grant_type={renewal}&"))));
        assert!((4..15).contains(&asked.len()), "{}", asked.len());
        assert_eq!(world.requests("").iter().filter(|entry| entry.status == 401).count(), 1);
        assert!(source.error().is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn secrets_echoed_in_a_response_are_masked() {
    let echo = r#"{"error":"open-sesame client-sesame Y29ubmVjdDpvcGVuLXNlc2FtZQ=="}"#;
    let world = World::meddled(1, Box::new(move |_, answer| *answer.body_mut() = echo.into()));
    let error =
        Source::run(&world, "snow.oauth.client.secret=client-sesame").await.error().unwrap();
    assert!(show_row_data(&error.what).ends_with("******** ******** ********"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_wrong_password_costs_one_failed_login() {
    let tables = "snow.tables=t,p,c; snow.table.p.name=problem; snow.table.p.topic=p; \
                  snow.table.c.name=task; snow.table.c.topic=c";
    for login in ["", &format!("{OAUTH}; snow.oauth.grant.type=password")] {
        let world = World::new(1);
        world.fill(1, 1, "open");
        world.instance().switches.latency_ms = 50;
        world.instance().switches.lockout = Some(2);
        let wrong =
            Source::run(&world, &format!("{tables}; {login}; snow.auth.password=old")).await;
        assert_eq!(wrong.error().unwrap().code, "SNOW_LOGIN_REFUSED");
        assert_eq!(world.instance().failed_logins, 1);
        // A restart tries again, because the user may have been unlocked.
        let right = format!("{tables}; {login}");
        world.instance().failed_logins = 2;
        assert!(Source::run(&world, &right).await.error().is_some());
        world.instance().failed_logins = 0;
        assert_eq!(Source::run(&world, &right).await.records().len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn an_api_key_or_a_jwt_logs_in() {
    let (world, [known, other]) =
        (World::new(1), [(); 2].map(|()| Certificate::self_signed(&["a"])));
    world.fill(1, 1, "open");
    let (algorithm, der) = (&ECDSA_P256_SHA256_FIXED_SIGNING, known.key_der());
    let pair = EcdsaKeyPair::from_pkcs8(algorithm, der.secret_der()).unwrap();
    world.instance().switches.jwt_public_key = BASE64_STANDARD.encode(pair.public_key());
    let jwt = format!("{OAUTH}; snow.oauth.grant.type=jwt_bearer; snow.oauth.jwt.private.key");
    let cases = [
        ("snow.auth.type=api_key; snow.auth.api.key=key-sesame".to_owned(), None),
        ("snow.auth.type=api_key; snow.auth.api.key=old".to_owned(), Some("SNOW_LOGIN_REFUSED")),
        (format!("{jwt}={}", known.key), None),
        (format!("{jwt}={}", other.key), Some("SNOW_LOGIN_REFUSED")),
    ];
    for (keys, error) in cases {
        let source = Source::run(&world, &format!("snow.auth.password=; {keys}")).await;
        // The second token needs a new assertion.
        world.instance().fail_once(PAGE, Fault::Revoked);
        wait(20_000).await;
        assert_eq!(
            (source.error().map(|it| it.code), source.records().len()),
            (error, error.is_none().into())
        );
    }
    let source = Source::new(&world, &format!("{jwt}=sesame"));
    assert!(!source.connector.problems(&source.config())[0].message.contains("sesame"));
}

async fn listen() -> (TcpListener, u16) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    (listener, port)
}

fn over_http(folder: &TempDir) -> World {
    let mut world = World::new(1);
    world.instances = Instances::new(AllowedPaths::new("allowed.paths", [folder.path().into()]));
    world.fill(50, 10, "open");
    world
}

/// Starts a simulated ServiceNow server with mutual TLS, and returns its port. The server presents
/// `server.pem` and requires the client certificate `client.pem`.
async fn with_mutual_tls(world: &World, folder: &TempDir) -> u16 {
    let [server, client] = ["server", "client"].map(|name| {
        let made = Certificate::self_signed(&["127.0.0.1", "acme.test"]);
        let pem = made.cert.clone() + &made.key;
        std::fs::write(folder.path().join(format!("{name}.pem")), pem).unwrap();
        made
    });
    let mut roots = RootCertStore::empty();
    roots.add(client.cert_der()).unwrap();
    let provider = Arc::new(highwater_testkit::crypto_provider());
    let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone());
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_client_cert_verifier(verifier.build().unwrap())
        .with_single_cert(vec![server.cert_der()], server.key_der());
    let (acceptor, simulator) =
        (TlsAcceptor::from(Arc::new(config.unwrap())), world.simulator.clone());
    let (listener, port) = listen().await;
    tokio::spawn(async move {
        loop {
            if let Ok(socket) = acceptor.accept(listener.accept().await.unwrap().0).await {
                tokio::spawn(converse(socket, simulator.clone()));
            }
        }
    });
    port
}

/// Starts an HTTP proxy and returns its port. The proxy requires the login `me:secret`, and
/// forwards connections for `acme.test` to port `to`.
async fn proxy(to: u16) -> u16 {
    let (listener, port) = listen().await;
    tokio::spawn(async move {
        loop {
            let (mut client, mut head) = (listener.accept().await.unwrap().0, String::new());
            while !head.ends_with("\r\n\r\n") {
                head.push(client.read_u8().await.unwrap().into());
            }
            let is_known =
                head.starts_with("CONNECT acme.test:443") && head.contains("Basic bWU6c2VjcmV0");
            let status = if is_known { 200 } else { 407 };
            client.write_all(format!("HTTP/1.1 {status} -\r\n\r\n").as_bytes()).await.unwrap();
            let mut instance = TcpStream::connect(("127.0.0.1", to)).await.unwrap();
            tokio::spawn(
                async move { tokio::io::copy_bidirectional(&mut client, &mut instance).await },
            );
        }
    });
    port
}

#[tokio::test]
async fn mutual_tls_works_directly_and_through_a_proxy() {
    let folder = TempDir::new().unwrap();
    let (world, path) = (over_http(&folder), folder.path().display());
    let port = with_mutual_tls(&world, &folder).await;
    let proxied = format!(
        "snow.url=https://acme.test; snow.http.proxy.url=http://127.0.0.1:{}",
        proxy(port).await
    );
    let good = format!(
        "snow.url=https://127.0.0.1:{port}; snow.retry.max.attempts=1; \
         snow.tls.truststore.path={path}/server.pem; snow.tls.keystore.path={path}/client.pem"
    );
    let cases = [
        ("", "Ok([])"),
        (
            &format!("{proxied}; snow.http.proxy.username=me; snow.http.proxy.password=secret"),
            "Ok([])",
        ),
        (&proxied, "proxy auth"),
        ("snow.tls.keystore.path=", "SNOW_UNAVAILABLE"),
        ("snow.tls.truststore.path=", "invalid peer certificate"),
        ("snow.tls.keystore.path=/etc/passwd", "allowed.paths"),
    ];
    for (keys, expected) in cases {
        let source = Source::new(&world, &format!("{good}; {keys}"));
        let examined = format!("{:?}", source.connector.examine(&source.config(), None).await);
        assert!(examined.contains(expected), "{keys}: {examined}");
    }
}

#[tokio::test]
async fn truncated_or_oversized_response_is_requested_again() {
    let (folder, (listener, port)) = (TempDir::new().unwrap(), listen().await);
    let world = over_http(&folder);
    tokio::spawn(serve(listener, world.simulator.clone()));
    for fault in [Fault::CutInAnswer, Fault::Cut, Fault::Status(302)] {
        world.instance().fail_once(PAGE, fault);
    }
    let keys = "snow.http.max.response.bytes=3000; snow.retry.initial.backoff.ms=1";
    let mut source = Source::new(&world, &format!("snow.url=http://127.0.0.1:{port}; {keys}"));
    source.start(1);
    let began = std::time::Instant::now();
    while source.records().len() < 50 {
        assert!(
            source.error().is_none() && began.elapsed().as_secs() < 120,
            "{:?}",
            source.error()
        );
        wait(20).await;
    }
    assert!(world.requests(PAGE).len() > 50 / 7 && world.requests("login.do").is_empty());
    assert!(world.instance().faults.iter().all(|it| it.times == 0), "a fault did not fire");
}

#[tokio::test]
async fn a_row_that_exceeds_the_response_limit_is_named_or_skipped() {
    let (folder, (listener, port)) = (TempDir::new().unwrap(), listen().await);
    let world = over_http(&folder);
    tokio::spawn(serve(listener, world.simulator.clone()));
    let time = world.instance().rows("incident")[0]["sys_updated_on"].clone();
    let cells = row([("sys_updated_on", &*time), ("description", &"x".repeat(9_000))]);
    world.instance().write("incident", "0", cells, 0);
    let keys = format!(
        "snow.url=http://127.0.0.1:{port}; snow.http.max.response.bytes=8000; t.batch.size=8"
    );
    for behavior in ["fail", "skip"] {
        let mut source =
            Source::new(&world, &format!("{keys}; snow.source.bad.row.behavior={behavior}"));
        source.start(1);
        let began = std::time::Instant::now();
        while source.error().is_none()
            && (source.records().len() < 50 || source.warnings().is_empty())
        {
            assert!(began.elapsed().as_secs() < 120);
            wait(20).await;
        }
        assert_eq!(source.error().is_some(), behavior == "fail");
        let message = source.error().map_or_else(|| source.warnings(), |error| error.what);
        assert!(message.contains(&format!("row {} exceeds", row_data(0))), "{message}");
    }
}
