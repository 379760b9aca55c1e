//! Tests of connection methods, and of protection against driver hangs and panics.

use std::net::TcpListener;
use std::time::{Duration, Instant};

use highwater_oracle::{ErrorClass, SessionError};
use highwater_oracle_double::{Fault, ListenerConfig, Profile};
use highwater_oracle_sim::SimulationSettings;
use highwater_testkit::Certificate;

use crate::rig::{Rig, open};

/// A delay that outlasts any test.
const FROZEN: Fault = Fault::Delay(Duration::from_secs(300));

fn rig(listening: ListenerConfig) -> Rig {
    Rig::new(SimulationSettings::default(), listening)
}

fn refusal(rig: &Rig, more: &[(&str, &str)]) -> SessionError {
    rig.session(more).err().unwrap()
}

#[test]
fn a_database_is_found_by_service_sid_redirect_and_the_second_address_of_a_list() {
    let rig = rig(ListenerConfig::default());
    let port = rig.double.port();
    let scan = self::rig(ListenerConfig {
        redirect: Some(([127, 0, 0, 1], port).into()),
        ..ListenerConfig::default()
    });
    let address = |port| format!("(ADDRESS=(PROTOCOL=TCP)(HOST=127.0.0.1)(PORT={port}))");
    for url in [
        format!("127.0.0.1:{port}/ORCL"),
        format!("jdbc:oracle:thin:@127.0.0.1:{port}:ORCL"),
        format!("127.0.0.1:{}/ORCL", scan.double.port()),
        format!(
            "(DESCRIPTION=(ADDRESS_LIST={}{})(CONNECT_DATA=(SERVICE_NAME=ORCL)))",
            address(1),
            address(port)
        ),
    ] {
        let mut session = rig.session(&[("cdc.database.url", &url)]).unwrap();
        assert_eq!(session.current_scn(), Ok(rig.simulation.scn()), "{url}");
    }
    assert!(scan.instance.heard().is_empty());
}

#[test]
fn tls_trusts_only_the_wallet() {
    let [own, other] = [(); 2].map(|()| Certificate::self_signed(&["localhost"]));
    let rig = rig(ListenerConfig { tls: Some(own.server_config()), ..ListenerConfig::default() });
    let wallet = [("cdc.database.wallet.location", rig.folder.path().to_str().unwrap())];
    assert_eq!(refusal(&rig, &wallet).class, ErrorClass::Unfit, "{}", refusal(&rig, &wallet));
    std::fs::write(rig.folder.path().join("ewallet.pem"), other.cert).unwrap();
    assert_eq!(refusal(&rig, &wallet).class, ErrorClass::Unfit, "{}", refusal(&rig, &wallet));
    std::fs::write(rig.folder.path().join("ewallet.pem"), own.cert).unwrap();
    assert_eq!(rig.session(&wallet).unwrap().current_scn(), Ok(rig.simulation.scn()));
}

#[test]
fn logon_errors_are_classified_and_contain_no_password() {
    let rig = rig(ListenerConfig::default());
    for (key, value, class) in [
        ("cdc.database.password", "hush", ErrorClass::Privilege),
        ("cdc.database.service", "DOWN", ErrorClass::Transient),
        ("cdc.database.port", "1", ErrorClass::Transient),
        ("cdc.database.url", "(DESCRIPTION=", ErrorClass::Unfit),
        ("cdc.database.pdbs", "PDB1", ErrorClass::Unfit),
    ] {
        let error = refusal(&rig, &[(key, value)]);
        assert_eq!(error.class, class, "{error}");
        assert!(!error.message.contains("hush") && !error.message.contains("secret"), "{error}");
    }
}

#[test]
fn driver_panic_at_logon_becomes_an_error_with_a_remedy() {
    for listening in [
        ListenerConfig { only_11g_verifier: true, ..ListenerConfig::default() },
        ListenerConfig { native_encryption: true, ..ListenerConfig::default() },
    ] {
        let error = refusal(&rig(listening), &[]);
        assert!(error.class == ErrorClass::Unfit && error.message.contains("use TLS"), "{error}");
    }
}

#[test]
fn logon_times_out_on_a_silent_port() {
    let (rig, silent) = (rig(ListenerConfig::default()), TcpListener::bind("127.0.0.1:0").unwrap());
    let mut settings =
        rig.settings(&[("cdc.database.port", &silent.local_addr().unwrap().port().to_string())]);
    settings.queries.timeout = Duration::from_millis(200);
    let error = open(&settings).err().unwrap();
    assert!(
        error.class == ErrorClass::Transient && error.message.contains("did not respond"),
        "{error}"
    );
}

#[test]
fn frozen_server_blocks_neither_calls_nor_drop() {
    let (rig, began) = (rig(ListenerConfig::default()), Instant::now());
    let mut settings = rig.settings(&[]);
    settings.queries.timeout = Duration::from_secs(5);
    // The timeout also applies to the logon, which may miss it on a busy machine.
    let mut session = (0..10).find_map(|_| open(&settings).ok()).unwrap();
    rig.double.plan(rig.double.messages(), FROZEN);
    assert_eq!(session.current_scn().unwrap_err().class, ErrorClass::Transient);
    assert!(session.current_scn().unwrap_err().message.ends_with("the connection was abandoned"));
    assert!((0..10).any(|_| session.reconnect().is_ok()));
    assert_eq!(session.current_scn(), Ok(rig.simulation.scn()));
    rig.double.plan(rig.double.messages(), FROZEN);
    drop(session);
    assert!(began.elapsed() < Duration::from_secs(120));
}

/// Checks that corrupting a byte of a server response never aborts the process. Some corruptions
/// make the driver panic while it decodes a number.
#[test]
#[ignore = "slow: CI runs the main path"]
fn no_damaged_byte_of_an_answer_ends_the_process() {
    highwater_testkit::in_own_process("no_damaged_byte_of_an_answer", damage_each_byte);
}

fn damage_each_byte() {
    let flip = |place: usize| {
        let rig = rig(ListenerConfig {
            profile: [Profile::V19, Profile::V23][place % 2],
            ..ListenerConfig::default()
        });
        let mut settings = rig.settings(&[]);
        settings.queries.timeout = Duration::from_secs(5);
        let Ok(mut session) = open(&settings) else { return None };
        rig.double.plan(rig.double.messages(), Fault::Flip(place));
        session.current_scn().err()
    };
    let errors: Vec<_> = std::thread::scope(|scope| {
        let threads: Vec<_> = (0..32)
            .map(|first| scope.spawn(move || Vec::from_iter((first..224).step_by(32).map(flip))))
            .collect();
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).flatten().collect()
    });
    assert!(
        errors
            .iter()
            .any(|error| error.message.contains("a query result contains a corrupt value")),
        "{errors:?}"
    );
}
