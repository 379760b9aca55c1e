//! Fuzz targets (rule T5), one function per parser, run by `testing/fuzz`. Each accepts arbitrary
//! bytes. A panic or disproportionate memory use is a bug.

use crate::config::properties;
use crate::security::{jaas, scram};
use crate::{Mechanism, Security};

/// A fuzz target's name and function.
pub type FuzzEntry = (&'static str, fn(&[u8]));

/// All fuzz targets of this crate.
pub const ENTRIES: &[FuzzEntry] = &[
    ("java-properties", java_properties),
    ("client-config", client_config),
    ("jaas-config", jaas_config),
    ("scram-answers", scram_answers),
];

/// Checks that parsed properties survive a round trip with every character escaped.
fn java_properties(input: &[u8]) {
    let Ok(text) = std::str::from_utf8(input) else { return };
    let Ok(read) = properties::parse(text) else { return };
    let escaped = |text: &str| -> String {
        text.encode_utf16().map(|unit| format!("\\u{unit:04x}")).collect()
    };
    let lines = read.iter().map(|(key, value)| format!("{}={}\n", escaped(key), escaped(value)));
    assert_eq!(properties::parse(&lines.collect::<String>()), Ok(read));
}

fn client_config(input: &[u8]) {
    let Ok(text) = std::str::from_utf8(input) else { return };
    match Security::parse(text) {
        Ok(security) => drop(format!("{security:?}")),
        Err(error) => assert!(!error.problems.is_empty()),
    }
}

fn jaas_config(input: &[u8]) {
    let Ok(text) = std::str::from_utf8(input) else { return };
    let oauth = jaas::parse_oauth(text);
    if let Ok(login) = jaas::parse(text) {
        assert!(oauth.is_err());
        assert!(!login.username.is_empty());
        assert_ne!(login.fits(Mechanism::Plain), login.fits(Mechanism::ScramSha512));
    }
}

/// Runs the client side of the SCRAM login in RFC 7677's example. The input supplies the server's
/// first and final messages, one per line.
fn scram_answers(input: &[u8]) {
    let Ok(text) = std::str::from_utf8(input) else { return };
    let (first, last) = text.split_once('\n').unwrap_or((text, ""));
    let (begun, _) = scram::begin(Mechanism::ScramSha256, "user", "rOprNGfwEbeRWgbNEkqO");
    // Iteration counts are bounded, but high ones would dominate the fuzzing time.
    if scram::rounds(first).is_some_and(|rounds| rounds > 5_000) {
        return;
    }
    if let Ok((proved, _)) = begun.prove("pencil", first) {
        let _ = proved.check(last);
    }
}
