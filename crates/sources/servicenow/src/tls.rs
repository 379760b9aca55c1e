//! Reads a connector's trust store and key store.

use std::fmt::Display;
use std::fs::OpenOptions;
use std::io::Read as _;

use highwater_connector::{AllowedPaths, Config, Problem};
use highwater_net::tls::rustls::RootCertStore;
use highwater_net::tls::rustls::pki_types::CertificateDer;
use highwater_net::tls::{self, ClientConfig, Verification, pem};

use crate::keys::{KEYSTORE, KEYSTORE_TYPE, TRUSTSTORE, TRUSTSTORE_TYPE};

const CONVERSION_HINT: &str = "convert a Java keystore with: keytool -importkeystore -srckeystore STORE \
    -destkeystore store.p12 -deststoretype PKCS12 && openssl pkcs12 -in store.p12 -nodes -out store.pem";

/// Rejects a keystore or truststore file whose configured type is not PEM.
///
/// The type is not checked if no file is configured. Configurations from OSO's ServiceNow connector
/// often have the default type `JKS` without a file.
pub(crate) fn check_types(config: &Config) -> Result<(), Problem> {
    for (path, kind) in [(TRUSTSTORE, TRUSTSTORE_TYPE), (KEYSTORE, KEYSTORE_TYPE)] {
        if config.given(path).is_some() && config.text(kind) != "PEM" {
            return Err(Problem::new(kind, format!("must be PEM; {CONVERSION_HINT}")));
        }
    }
    Ok(())
}

pub(crate) fn client_config(
    config: &Config,
    allowed: &AllowedPaths,
) -> Result<ClientConfig, Problem> {
    let mut roots = RootCertStore::empty();
    match read(config, TRUSTSTORE, allowed)? {
        Some(pem) => _ = roots.add_parsable_certificates(certificates(TRUSTSTORE, &pem)?),
        None => roots = tls::system_roots(),
    }
    let identity = match read(config, KEYSTORE, allowed)? {
        Some(pem) => {
            let chain = certificates(KEYSTORE, &pem)?;
            Some((
                chain,
                pem::private_key(&pem)
                    .ok_or_else(|| missing_pem_item(KEYSTORE, "unencrypted key"))?,
            ))
        }
        None => None,
    };
    tls::client_config(Verification::Full(roots), identity).map_err(|it| unusable(KEYSTORE, it))
}

fn read(config: &Config, key: &str, allowed: &AllowedPaths) -> Result<Option<Vec<u8>>, Problem> {
    let Some(path) = config.given(key) else { return Ok(None) };
    let file = allowed.open(path.as_ref(), OpenOptions::new().read(true));
    let mut pem = Vec::new();
    file.and_then(|file| file.take(pem::MAX_FILE_BYTES).read_to_end(&mut pem))
        .map_err(|it| unusable(key, it))?;
    Ok(Some(pem))
}

fn certificates(key: &str, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, Problem> {
    pem::certificates(pem).map_err(|_| missing_pem_item(key, "certificate"))
}

fn missing_pem_item(key: &str, what: &str) -> Problem {
    Problem::new(key, format!("contains no {what} in PEM format; {CONVERSION_HINT}"))
}

fn unusable(key: &str, error: impl Display) -> Problem {
    Problem::new(key, format!("cannot be used: {error}"))
}
