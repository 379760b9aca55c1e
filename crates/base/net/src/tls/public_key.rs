//! Reads the public key of any X.509 certificate.
//!
//! `rustls` reads a key only from a certificate that it could verify, which excludes version 1.

use tokio_rustls::rustls::CertificateError;
use x509_parser::asn1_rs::{Any, Class, FromBer as _, FromDer as _};
use x509_parser::x509::SubjectPublicKeyInfo;

/// The serial number, the signature algorithm, the issuer, the validity and the subject (RFC 5280,
/// section 4.1).
const FIELDS_BEFORE_KEY: usize = 5;

/// Returns a DER certificate's key. The other fields are not interpreted, so they may be malformed.
pub(super) fn public_key(certificate: &[u8]) -> Result<SubjectPublicKeyInfo<'_>, CertificateError> {
    find_key(certificate).ok_or(CertificateError::BadEncoding)
}

fn find_key(der: &[u8]) -> Option<SubjectPublicKeyInfo<'_>> {
    let (_, certificate) = Any::from_ber(der).ok()?;
    let (_, signed) = Any::from_ber(certificate.data).ok()?;

    // Version 1 has no version field.
    let (after_first, first) = Any::from_ber(signed.data).ok()?;
    let mut fields =
        if first.class() == Class::ContextSpecific { after_first } else { signed.data };
    for _ in 0..FIELDS_BEFORE_KEY {
        (fields, _) = Any::from_ber(fields).ok()?;
    }
    SubjectPublicKeyInfo::from_der(fields).ok().map(|(_, key)| key)
}

#[cfg(test)]
mod tests {
    use highwater_testkit::Certificate;

    use super::*;

    #[test]
    fn a_damaged_certificate_causes_no_panic() {
        let whole = Certificate::self_signed(&["db"]).cert_der().to_vec();
        assert!(public_key(&whole).is_ok());

        for at in 0..whole.len() {
            assert!(public_key(&whole[..at]).is_err());
            for byte in [0, 0x1f, 0x30, 0x80, 0x88, 0xff] {
                let mut damaged = whole.clone();
                damaged[at] = byte;
                let _ = public_key(&damaged);
            }
        }
    }
}
