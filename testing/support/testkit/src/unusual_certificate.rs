//! Certificates and keys that OpenSSL accepts, but that `rcgen` cannot create.
//!
//! The certificates are assembled here, because the fields that `openssl x509` writes depend on its version.

use std::io::Write as _;
use std::process::{Command, Stdio};

use crate::{Authority, Certificate};

const BOOLEAN: u8 = 0x01;
const INTEGER: u8 = 0x02;
const BIT_STRING: u8 = 0x03;
const OCTET_STRING: u8 = 0x04;
const OID: u8 = 0x06;
const UTF8_STRING: u8 = 0x0c;
const UTC_TIME: u8 = 0x17;
const SEQUENCE: u8 = 0x30;
const SET: u8 = 0x31;
const SUBJECT_UNIQUE_ID: u8 = 0x82;
const VERSION: u8 = 0xa0;
const EXTENSIONS: u8 = 0xa3;

const COMMON_NAME: &[u8] = &[0x55, 0x04, 0x03];
const BASIC_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 0x13];
/// 2.999.1, from the arc for examples.
const UNKNOWN_EXTENSION: &[u8] = &[0x88, 0x37, 0x01];
const ECDSA_WITH_SHA1: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 0x04, 0x01];
const ECDSA_WITH_SHA256: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 0x04, 0x03, 0x02];

/// The algorithm and size of a key.
#[derive(Clone, Copy, Debug)]
pub enum KeyType {
    /// RSA with this number of bits.
    Rsa(u32),
    /// RSA with 2,048 bits, for PSS signatures only.
    RsaPss,
    /// ECDSA on the NIST curve with this number of bits.
    Ecdsa(u32),
    /// Ed25519.
    Ed25519,
}

/// A private key that the program `openssl` has generated.
pub struct PrivateKey {
    pem: Vec<u8>,
    public_der: Vec<u8>,
}

impl PrivateKey {
    /// Generates a key.
    pub fn new(key_type: KeyType) -> Self {
        let algorithm = match key_type {
            KeyType::Rsa(bits) => format!("RSA -pkeyopt rsa_keygen_bits:{bits}"),
            KeyType::RsaPss => "RSA-PSS -pkeyopt rsa_keygen_bits:2048".to_owned(),
            KeyType::Ecdsa(bits) => format!("EC -pkeyopt ec_paramgen_curve:P-{bits}"),
            KeyType::Ed25519 => "ED25519".to_owned(),
        };
        let pem = openssl(&format!("genpkey -algorithm {algorithm}"), &[]);
        let public_der = openssl("pkey -pubout -outform DER", &pem);
        Self { pem, public_der }
    }

    /// Signs a message with these options of `openssl dgst`, such as `-sha256`.
    pub fn sign(&self, options: &str, message: &[u8]) -> Vec<u8> {
        let mut file = tempfile::NamedTempFile::new().expect("a new file");
        file.write_all(&self.pem).expect("the key is written");
        openssl(&format!("dgst -sign {} {options}", file.path().display()), message)
    }
}

/// The way in which a certificate differs from a usual one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Oddity {
    /// X.509 version 1, which `openssl x509 -req` wrote before OpenSSL 3.2.
    Version1,
    /// X.509 version 2, with a unique identifier.
    Version2,
    /// No extensions, and so no host name.
    NoExtensions,
    /// A critical extension that no library knows.
    CriticalExtension,
    /// The certificate of a CA, as `openssl req -x509` writes it.
    Authority,
    /// A negative serial number of more than the 20 bytes allowed.
    SerialNumber,
    /// An expiry time without seconds, and with an offset.
    LocalTime,
    /// SHA-1 as the signature's algorithm. The signature is invalid, because some systems refuse to make one.
    Sha1,
}

impl Oddity {
    /// Every oddity.
    pub const ALL: [Self; 8] = [
        Self::Version1,
        Self::Version2,
        Self::NoExtensions,
        Self::CriticalExtension,
        Self::Authority,
        Self::SerialNumber,
        Self::LocalTime,
        Self::Sha1,
    ];

    fn version(self) -> Vec<u8> {
        match self {
            Self::Version1 => Vec::new(),
            Self::Version2 => der(VERSION, &[&der(INTEGER, &[&[1]])]),
            _ => der(VERSION, &[&der(INTEGER, &[&[2]])]),
        }
    }

    fn fields_after_key(self) -> Vec<u8> {
        match self {
            Self::Version2 => der(SUBJECT_UNIQUE_ID, &[&[0, 7]]),
            Self::CriticalExtension => critical_extension(UNKNOWN_EXTENSION, &[]),
            Self::Authority => critical_extension(BASIC_CONSTRAINTS, &der(BOOLEAN, &[&[0xff]])),
            _ => Vec::new(),
        }
    }
}

impl Authority {
    /// Issues an unusual certificate with the subject `CN=NAME`, for a server or a client.
    pub fn unusual(&self, name: &str, key: &PrivateKey, oddity: Oddity) -> Certificate {
        let serial: &[u8] = if oddity == Oddity::SerialNumber { &[0x80; 24] } else { &[1] };
        let algorithm = if oddity == Oddity::Sha1 { ECDSA_WITH_SHA1 } else { ECDSA_WITH_SHA256 };
        let algorithm = der(SEQUENCE, &[&der(OID, &[algorithm])]);
        let expiry = if oddity == Oddity::LocalTime { "4901010000+0100" } else { "490101000000Z" };
        let validity = ["200101000000Z", expiry].map(|time| der(UTC_TIME, &[time.as_bytes()]));

        let fields: [&[u8]; 8] = [
            &oddity.version(),
            &der(INTEGER, &[serial]),
            &algorithm,
            &distinguished_name(self.name()),
            &der(SEQUENCE, &[&validity.concat()]),
            &distinguished_name(name),
            &key.public_der,
            &oddity.fields_after_key(),
        ];
        let signed = der(SEQUENCE, &fields);
        let signature = der(BIT_STRING, &[&[0], &self.signature(&signed)]);

        let base64 = text(openssl("base64", &der(SEQUENCE, &[&signed, &algorithm, &signature])));
        let cert = format!("-----BEGIN CERTIFICATE-----\n{base64}-----END CERTIFICATE-----\n");
        Certificate { cert, key: text(key.pem.clone()) }
    }
}

fn distinguished_name(name: &str) -> Vec<u8> {
    let value = der(UTF8_STRING, &[name.as_bytes()]);
    der(SEQUENCE, &[&der(SET, &[&der(SEQUENCE, &[&der(OID, &[COMMON_NAME]), &value])])])
}

fn critical_extension(oid: &[u8], members: &[u8]) -> Vec<u8> {
    let value = der(OCTET_STRING, &[&der(SEQUENCE, &[members])]);
    let extension = der(SEQUENCE, &[&der(OID, &[oid]), &der(BOOLEAN, &[&[0xff]]), &value]);
    der(EXTENSIONS, &[&der(SEQUENCE, &[&extension])])
}

fn der(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let header = match u16::try_from(content.len()).expect("a small element").to_be_bytes() {
        [0, length @ ..0x80] => vec![tag, length],
        [0, length] => vec![tag, 0x81, length],
        [high, low] => vec![tag, 0x82, high, low],
    };
    [header, content].concat()
}

fn text(bytes: Vec<u8>) -> String {
    String::from_utf8(bytes).expect("PEM is ASCII")
}

fn openssl(arguments: &str, input: &[u8]) -> Vec<u8> {
    let mut command = Command::new("openssl");
    command.args(arguments.split(' '));
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("openssl is installed");
    child.stdin.take().expect("the input is piped").write_all(input).expect("openssl reads");

    let output = child.wait_with_output().expect("openssl ends");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "openssl {arguments}: {errors}");
    output.stdout
}
