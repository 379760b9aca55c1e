//! Tests of connecting and logging on.

use std::net::Ipv4Addr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use highwater_oracle_double::{Double, ListenerConfig};
use highwater_testkit::Certificate;
use oracledb::ErrorKind;

use crate::script::Script;
use crate::{address, config, connect, failure, one, ora, profiles, start};

#[test]
fn each_profile_has_its_version_and_logon_round_trips() {
    for (double, (release, answers)) in profiles().map(start).iter().zip([(19, 5), (23, 3)]) {
        let mut connection = connect(double).unwrap();
        assert_eq!((connection.version().unwrap().0, double.messages()), (release, answers));
        assert_eq!(connection.service_name().unwrap(), "ORCL");
        connection.close().unwrap();
    }
}

#[test]
fn a_wrong_password_or_user_is_denied() {
    for double in profiles().map(start) {
        let right = config(&address(&double, "SID=ORCL"));
        assert_eq!(ora(oracledb::connect(right.clone().set_password("Secret"))), 1017);
        assert_eq!(ora(oracledb::connect(right.set_user("scott"))), 1017);
    }
}

#[test]
fn clients_connect_by_service_name_or_sid() {
    for double in profiles().map(start) {
        let by = |name| oracledb::connect(config(&address(&double, name)));
        assert_eq!(one(&by("SID=ORCL").unwrap()).unwrap(), 1);
        assert!(matches!(failure(by("SID=XE")).kind(), ErrorKind::InvalidSid(..)));
        assert!(matches!(failure(by("SERVICE_NAME=XE")).kind(), ErrorKind::InvalidServiceName(..)));
    }
}

#[test]
fn the_backend_may_deny_a_session() {
    for usual in profiles() {
        let double = start(ListenerConfig { services: vec!["CLOSED".to_owned()], ..usual });
        assert_eq!(ora(oracledb::connect(config(&address(&double, "SID=closed")))), 1109);
    }
}

#[test]
fn a_redirect_is_followed() {
    for usual in profiles() {
        let instance = start(usual.clone());
        let redirect = Some((Ipv4Addr::LOCALHOST, instance.port()).into());
        let listener = start(ListenerConfig { redirect, ..usual });
        assert_eq!((one(&connect(&listener).unwrap()).unwrap(), listener.messages()), (1, 1));
    }
}

#[test]
fn tls_serves_a_client_that_trusts_it() {
    highwater_testkit::crypto_provider().install_default().unwrap();
    let folder = tempfile::tempdir().unwrap();
    let certificate = Certificate::self_signed(&["localhost"]);
    std::fs::write(folder.path().join("ewallet.pem"), &certificate.cert).unwrap();
    for usual in profiles() {
        let double = start(ListenerConfig { tls: Some(certificate.server_config()), ..usual });
        let stranger = config(&format!("tcps://localhost:{}/ORCL?retry_delay=0", double.port()));
        let trusting = stranger.clone().set_wallet_location(folder.path().to_str().unwrap());
        let connection = oracledb::connect(trusting).unwrap();
        assert_eq!(connection.query("select * from late", &[]).unwrap().flatten().count(), 1);
        assert_eq!(connection.query("select * from lobs", &[]).unwrap().flatten().count(), 3);
        assert!(oracledb::connect(stranger).is_err());
    }
}

#[test]
fn driver_panics_on_an_11g_verifier_or_native_encryption() {
    for usual in profiles() {
        let old = ListenerConfig { only_11g_verifier: true, ..usual.clone() };
        for double in [old, ListenerConfig { native_encryption: true, ..usual }].map(start) {
            assert!(catch_unwind(AssertUnwindSafe(|| connect(&double).is_ok())).is_err());
        }
    }
}

#[test]
fn dropping_a_double_closes_its_connections() {
    let double = start(ListenerConfig::default());
    let connection = connect(&double).unwrap();
    drop(double);
    assert!(one(&connection).is_err());
}

#[test]
fn dropping_a_double_stops_its_listener() {
    let backend = Arc::new(Script::default());
    drop(Double::start(ListenerConfig::default(), backend.clone()).unwrap());
    assert_eq!(Arc::strong_count(&backend), 1);
}
