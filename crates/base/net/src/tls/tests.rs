//! Handshakes in memory with unusual certificates and keys.

use std::sync::Arc;

use highwater_testkit::{Authority, Certificate, KeyType, Oddity, PrivateKey};

use super::p521::P521;
use super::rustls::crypto::aws_lc_rs;
use super::rustls::sign::{CertifiedKey, Signer, SigningKey, SingleCertAndKey};
use super::rustls::version::{TLS12, TLS13};
use super::rustls::{
    CertificateError, ClientConnection, Connection, Error, RootCertStore, ServerConfig,
    ServerConnection, SignatureAlgorithm, SignatureScheme, SupportedProtocolVersion,
};
use super::{Verification, certificate_defect, client_config};

type Version = &'static SupportedProtocolVersion;

const BAD_SIGNATURE: Result<(), Error> =
    Err(Error::InvalidCertificate(CertificateError::BadSignature));

fn server(version: Version, shown: &Certificate, key: Arc<dyn SigningKey>) -> ServerConfig {
    let key = CertifiedKey::new(vec![shown.cert_der()], key);
    ServerConfig::builder_with_provider(super::provider())
        .with_protocol_versions(&[version])
        .unwrap()
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(key)))
}

fn key_of(certificate: &Certificate) -> Arc<dyn SigningKey> {
    aws_lc_rs::sign::any_supported_type(&certificate.key_der()).unwrap()
}

fn transfer(from: &mut Connection, to: &mut Connection) -> Result<(), Error> {
    let mut bytes = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut bytes).unwrap();
    }

    let mut unread = bytes.as_slice();
    while !unread.is_empty() {
        to.read_tls(&mut unread).unwrap();
        to.process_new_packets()?;
    }
    Ok(())
}

/// Returns the client's result.
fn handshake(verification: Verification, server: ServerConfig) -> Result<(), Error> {
    let config = Arc::new(client_config(verification, None)?);
    let mut client = Connection::from(ClientConnection::new(config, "db".try_into().unwrap())?);
    let mut server = Connection::from(ServerConnection::new(Arc::new(server)).unwrap());
    for _ in 0..3 {
        transfer(&mut client, &mut server).unwrap();
        transfer(&mut server, &mut client)?;
    }

    assert!(!client.is_handshaking() && !server.is_handshaking());
    Ok(())
}

fn defect(result: Result<(), Error>) -> &'static str {
    let Err(Error::InvalidCertificate(error)) = &result else { panic!("{result:?}") };
    certificate_defect(error).unwrap_or_else(|| panic!("{error:?}"))
}

#[test]
fn any_certificate_encrypts_if_the_server_has_its_key() {
    let authority = Authority::new("ca");
    for key_type in [KeyType::Rsa(2048), KeyType::Ecdsa(256), KeyType::Ecdsa(384), KeyType::Ed25519]
    {
        let key = PrivateKey::new(key_type);
        let stranger = authority.unusual("db", &PrivateKey::new(key_type), Oddity::Version1);
        for oddity in Oddity::ALL {
            let shown = authority.unusual("db", &key, oddity);
            for version in [&TLS12, &TLS13] {
                let results = [&shown, &stranger].map(|owner| {
                    handshake(Verification::None, server(version, &shown, key_of(owner)))
                });
                assert_eq!(results, [Ok(()), BAD_SIGNATURE], "{key_type:?} {oddity:?} {version:?}");
            }
        }
    }
}

#[test]
fn verifying_modes_reject_an_old_certificate_and_name_the_cause() {
    let authority = Authority::new("ca");
    let key = PrivateKey::new(KeyType::Ecdsa(256));
    let mut roots = RootCertStore::empty();
    roots.add(authority.der()).unwrap();

    for version in [&TLS12, &TLS13] {
        for (oddity, cause) in [
            (Oddity::Version1, "version 1"),
            (Oddity::Version2, "version 1 or 2"),
            (Oddity::CriticalExtension, "critical extension"),
            (Oddity::Authority, "CA certificate"),
            (Oddity::Sha1, "SHA-1"),
        ] {
            let shown = authority.unusual("db", &key, oddity);
            for verify in [Verification::Chain, Verification::Full] {
                let server = server(version, &shown, key_of(&shown));
                let found = defect(handshake(verify(roots.clone()), server));
                assert!(found.contains(cause), "{oddity:?}: {found}");
            }
        }

        // The oddity is the only reason for a rejection.
        let shown = authority.unusual("db", &key, Oddity::NoExtensions);
        let server = server(version, &shown, key_of(&shown));
        assert_eq!(handshake(Verification::Chain(roots.clone()), server), Ok(()));
    }
}

/// Signs with `openssl`, in a scheme that the client must have offered.
#[derive(Clone)]
struct OpenSslSigner {
    key: Arc<PrivateKey>,
    scheme: SignatureScheme,
}

impl std::fmt::Debug for OpenSslSigner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?}", self.scheme)
    }
}

impl SigningKey for OpenSslSigner {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered.contains(&self.scheme).then(|| Box::new(self.clone()) as Box<dyn Signer>)
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        match self.scheme.to_array() {
            [_, 3] => SignatureAlgorithm::ECDSA,
            _ => SignatureAlgorithm::RSA,
        }
    }
}

impl Signer for OpenSslSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        const PSS: &str = "-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:-1";
        let options = match self.scheme.to_array() {
            [4, _] => "-sha256".to_owned(),
            [5, _] => "-sha384".to_owned(),
            [6, _] => "-sha512".to_owned(),
            [8, 4 | 9] => format!("-sha256 {PSS}"),
            [8, 10] => format!("-sha384 {PSS}"),
            _ => format!("-sha512 {PSS}"),
        };
        Ok(self.key.sign(&options, message))
    }

    fn scheme(&self) -> SignatureScheme {
        self.scheme
    }
}

fn signed_handshake(
    version: Version,
    shown: &Certificate,
    key: &Arc<PrivateKey>,
    scheme: u16,
) -> Result<(), Error> {
    let signer = OpenSslSigner { key: Arc::clone(key), scheme: scheme.into() };
    handshake(Verification::None, server(version, shown, Arc::new(signer)))
}

#[test]
fn unusual_keys_and_schemes_are_checked_too() {
    let cases: [(KeyType, Version, &[u16]); 6] = [
        (KeyType::Ecdsa(256), &TLS12, &[0x0403, 0x0503, 0x0603]),
        (KeyType::Ecdsa(384), &TLS12, &[0x0403, 0x0503, 0x0603]),
        (KeyType::Ecdsa(521), &TLS12, &[0x0403, 0x0503, 0x0603]),
        (KeyType::Ecdsa(521), &TLS13, &[0x0603]),
        (KeyType::Rsa(1024), &TLS12, &[0x0401, 0x0601]),
        (KeyType::RsaPss, &TLS13, &[0x0809, 0x080a, 0x080b]),
    ];
    for (key_type, version, schemes) in cases {
        let keys = [(); 2].map(|()| Arc::new(PrivateKey::new(key_type)));
        let shown = Authority::new("ca").unusual("db", &keys[0], Oddity::Version1);
        for &scheme in schemes {
            let results = keys.each_ref().map(|key| signed_handshake(version, &shown, key, scheme));
            assert_eq!(results, [Ok(()), BAD_SIGNATURE], "{key_type:?} {version:?} {scheme:#x}");
        }
    }
}

#[test]
fn a_short_rsa_key_with_pss_is_named() {
    let key = Arc::new(PrivateKey::new(KeyType::Rsa(1024)));
    let shown = Authority::new("ca").unusual("db", &key, Oddity::Version1);
    for version in [&TLS12, &TLS13] {
        assert!(defect(signed_handshake(version, &shown, &key, 0x0804)).contains("2048 bits"));
    }
}

#[test]
fn a_server_may_insist_on_p521_for_the_key_exchange() {
    let shown = Certificate::self_signed(&["db"]);
    for version in [&TLS12, &TLS13] {
        let mut provider = aws_lc_rs::default_provider();
        provider.kx_groups = vec![&P521];
        let server = ServerConfig::builder_with_provider(Arc::new(provider))
            .with_protocol_versions(&[version])
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![shown.cert_der()], shown.key_der());
        assert_eq!(handshake(Verification::None, server.unwrap()), Ok(()));
    }
}

#[test]
fn verifying_modes_accept_a_p521_key() {
    let authority = Authority::new("ca");
    let key = PrivateKey::new(KeyType::Ecdsa(521));
    let shown = authority.unusual("db", &key, Oddity::NoExtensions);
    let mut roots = RootCertStore::empty();
    roots.add(authority.der()).unwrap();

    for version in [&TLS12, &TLS13] {
        let server = server(version, &shown, key_of(&shown));
        assert_eq!(handshake(Verification::Chain(roots.clone()), server), Ok(()));
    }
}

#[test]
fn any_client_certificate_is_usable_with_its_own_key_only() {
    let authority = Authority::new("ca");
    for key_type in [KeyType::Rsa(2048), KeyType::Ecdsa(256)] {
        let key = PrivateKey::new(key_type);
        let stranger = authority.client("app");
        for oddity in Oddity::ALL {
            let own = authority.unusual("app", &key, oddity);
            let is_usable = [&own, &stranger].map(|owner| {
                let identity = (vec![own.cert_der()], owner.key_der());
                client_config(Verification::Full(RootCertStore::empty()), Some(identity)).is_ok()
            });
            assert_eq!(is_usable, [true, false], "{key_type:?} {oddity:?}");
        }
    }
}
