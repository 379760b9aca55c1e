//! Scripted Oracle test doubles for the Python and JavaScript drivers
//! (`testing/peers/oracle_drivers/drivers.py`).
//!
//! `scripted_oracle FOLDER` writes a wallet into the folder and prints one line per profile: the
//! release, a plaintext port, a TLS port and a redirecting port. It serves until its standard input
//! ends.

mod script;

use std::error::Error;
use std::io::{self, Write};
use std::net::Ipv4Addr;
use std::sync::Arc;

use highwater_oracle_double::{Double, ListenerConfig, Profile};

fn main() -> Result<(), Box<dyn Error>> {
    let folder = std::env::args().nth(1).ok_or("usage: scripted_oracle FOLDER")?;
    let certificate = highwater_testkit::Certificate::self_signed(&["localhost"]);
    std::fs::write(format!("{folder}/ewallet.pem"), &certificate.cert)?;
    let tls = certificate.server_config();
    let start = |listening| Double::start(listening, Arc::new(script::Script::default()));
    let mut doubles = Vec::new();
    for (release, profile) in [(19, Profile::V19), (23, Profile::V23)] {
        let usual = ListenerConfig { profile, ..ListenerConfig::default() };
        let plain = start(usual.clone())?;
        let secure = start(ListenerConfig { tls: Some(Arc::clone(&tls)), ..usual.clone() })?;
        let redirect = Some((Ipv4Addr::LOCALHOST, plain.port()).into());
        let sending_on = start(ListenerConfig { redirect, ..usual })?;
        writeln!(
            io::stdout(),
            "{release} {} {} {}",
            plain.port(),
            secure.port(),
            sending_on.port()
        )?;
        doubles.extend([plain, secure, sending_on]);
    }
    io::copy(&mut io::stdin(), &mut io::sink())?;
    Ok(())
}
