//! Tests a third-party Kafka client over TLS with each authentication method. `make compat` covers
//! authentication without TLS.

use std::process::Command;

use highwater_access::SubjectRules;
use highwater_broker::ClientCertificates;
use highwater_testkit::Authority;

use crate::support::certificates::Folder;
use crate::support::users::TestUsers;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "installs a Python client with librdkafka"]
async fn confluent_kafka_python_over_tls() {
    let (authority, other) = (Authority::new("ca"), Authority::new("other"));
    let folder = Folder::new(&authority);
    folder.write("other-ca.pem", &other.pem());
    for (name, pair) in
        [("client", authority.client("svc")), ("expired", authority.expired_client("svc"))]
    {
        folder.write(&format!("{name}.pem"), &pair.cert);
        folder.write(&format!("{name}.key"), &pair.key);
    }
    let grants = ["all topic mine", "describe topic theirs", "read group ann"];
    let users = TestUsers::new().with("ann", &grants).with("svc", &grants);
    let server = users
        .server_with(|config| {
            config.tls = Some(folder.tls(ClientCertificates::Optional));
            config.subjects = SubjectRules::parse("RULE:CN=([a-z]+),O=test/$1/").unwrap();
        })
        .await;
    server.topic("mine");
    server.topic("theirs");
    let mut command = Command::new("python3");
    command.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../.."));
    command.args(["-B", "-m", "testing.peers.kafka_clients.clients"]);
    command.args(["confluent-kafka-python", "secure_confluent_kafka.py"]);
    command.arg(server.broker.local_addr().to_string()).arg(folder.ca().parent().unwrap());
    // Cargo points the loader at the librdkafka that it built, but this client bundles its own.
    command.env_remove("LD_LIBRARY_PATH");
    let output = tokio::task::spawn_blocking(move || command.output().unwrap()).await.unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
